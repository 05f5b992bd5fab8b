/* What a project may be called: 1 to LIMIT_PROJECT_CHARACTERS characters of valid UTF-8 without
 * control characters (U+0000 to U+001F, U+007F to U+009F), hence at most LIMIT_PROJECT_NAME bytes.
 * Names are compared byte by byte. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "protocol/slot.h"

/* A project's scripts are rows of a hidden project, whose name is this byte followed by the
 * project's name. Clients can neither name nor list it. */
enum { PROJECT_OF_SCRIPTS = 0x01, PROJECT_NAME_MAX = LIMIT_PROJECT_NAME + 2 };
static inline bool project_is_of_scripts(struct slice name) {
    return name.size > 0 && name.data[0] == PROJECT_OF_SCRIPTS;
}
/* Named credentials are tokens of hidden projects too: see node/machine/catalog/credentials.h.
 * These projects stay in shard 0, whatever their slot is. */
enum { PROJECT_OF_CREDENTIALS = 0x02 };
static inline bool project_is_of_credentials(struct slice name) {
    return name.size > 0 && name.data[0] == PROJECT_OF_CREDENTIALS;
}
/* See node/machine/catalog/settings.h. */
enum { PROJECT_OF_SETTINGS = 0x03 };
static inline bool project_is_of_settings(struct slice name) {
    return name.size > 0 && name.data[0] == PROJECT_OF_SETTINGS;
}
/* Database 0 is the project itself. Each other database is a hidden project, whose name is this
 * byte, a byte with the database's number, and the owner's name. */
enum { PROJECT_OF_DATABASE = 0x04 };
static inline bool project_is_database(struct slice name) {
    return name.size > 2 && name.data[0] == PROJECT_OF_DATABASE;
}
/* The pages of a database's collections are rows of its *companion*, which is named in the same way
 * with this byte. Database 0 has a companion too. */
enum { PROJECT_OF_PAGES = 0x05 };
static inline bool project_is_of_pages(struct slice name) {
    return name.size > 2 && name.data[0] == PROJECT_OF_PAGES;
}
/* The usage of all projects in a slot; see node/machine/exec/usage.h. The u16 slot follows. */
enum { PROJECT_OF_USAGE = 0x06, PROJECT_OF_USAGE_SIZE = 3 };
static inline bool project_is_of_usage(struct slice name) {
    return name.size == PROJECT_OF_USAGE_SIZE && name.data[0] == PROJECT_OF_USAGE;
}
static inline bool project_is_hidden(struct slice name) {
    return name.size > 0 && name.data[0] >= PROJECT_OF_SCRIPTS && name.data[0] <= PROJECT_OF_USAGE;
}
/* Returns the number of a database or of its companion, and 0 for any other project. */
static inline unsigned project_database(struct slice name) {
    return project_is_database(name) || project_is_of_pages(name) ? name.data[1] : 0;
}
/* A replacement (node/machine/exec/stage.h) uses databases that clients cannot select. It stages
 * the keys of database n in DATABASE_STAGED + n, and keeps its lease in DATABASE_OF_LEASE. */
enum {
    DATABASE_STAGED = LIMIT_DATABASES,
    DATABASE_OF_LEASE = 2 * LIMIT_DATABASES,
    DATABASE_NUMBERS
};
/* Returns the project whose scripts, settings, database or pages this project holds, or else the
 * name itself. */
static inline struct slice project_owner(struct slice name) {
    if (!project_is_hidden(name) || project_is_of_credentials(name) || project_is_of_usage(name)) {
        return name;
    }
    size_t prefix = project_is_database(name) || project_is_of_pages(name) ? 2 : 1;
    return slice_make(name.data + prefix, name.size - prefix);
}
/* Hidden projects are in the same shard as their owner. */
static inline unsigned project_slot(struct slice name) {
    return project_is_of_usage(name) ? bytes_get_u16(name.data + 1) % SLOT_COUNT
                                     : slot_of(project_owner(name));
}
/* Returns the name of the hidden project that holds the scripts, which all databases share. The
 * caller frees it. */
struct buffer project_of_scripts(struct slice project);
/* These return the name of a database or of a companion, which may point into `bytes`. `project`
 * may name any database of the owner. */
struct slice project_of_database(struct slice project, unsigned database,
                                 uint8_t bytes[PROJECT_NAME_MAX]);
struct slice project_of_pages(struct slice database, uint8_t bytes[PROJECT_NAME_MAX]);
/* Returns the database or companion that a staged one replaces, or else the name itself. */
struct slice project_replaced_by(struct slice name, uint8_t bytes[PROJECT_NAME_MAX]);
struct slice project_of_usage(struct slice project, uint8_t bytes[PROJECT_OF_USAGE_SIZE]);

/* ERROR_TOOBIG: too long; ERROR_INVALID: empty, not UTF-8, or with a control character. */
enum error_code project_name_check(struct slice name, struct error *error);

/* A name for messages, in which a database or companion appears as its owner. A long name is
 * truncated at a character boundary and ends in "...". */
enum { PROJECT_LABEL_SIZE = 132 };
struct project_label {
    char text[PROJECT_LABEL_SIZE];
};
struct project_label project_label(struct slice name);
