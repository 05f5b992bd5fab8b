/* What a project may be called: 1 to LIMIT_PROJECT_CHARACTERS characters of valid UTF-8 without
 * control characters (U+0000 to U+001F, U+007F to U+009F), hence at most LIMIT_PROJECT_NAME bytes.
 * Names are compared byte by byte. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "node/machine/codec/project_kind.h"
#include "protocol/slot.h"

enum { PROJECT_NAME_MAX = LIMIT_PROJECT_NAME + 2, PROJECT_OF_USAGE_SIZE = 3 };

/* A malformed hidden name counts as a user's, and then fails project_name_check(). */
static inline enum project_kind project_kind_of(struct slice name) {
    if (name.size == 0 || name.data[0] >= PROJECT_KINDS) {
        return PROJECT_OF_USER;
    }
    unsigned traits = project_kinds[name.data[0]].traits;
    bool is_malformed = ((traits & KIND_NUMBERED) != 0 && name.size <= 2) ||
                        ((traits & KIND_NAMED_BY_SLOT) != 0 && name.size != PROJECT_OF_USAGE_SIZE);
    return is_malformed ? PROJECT_OF_USER : (enum project_kind)name.data[0];
}
/* Whether the project's kind has any of these traits. */
static inline bool project_name_has_trait(struct slice name, unsigned traits) {
    return (project_kinds[project_kind_of(name)].traits & traits) != 0;
}
static inline bool project_is_hidden(struct slice name) {
    return project_kind_of(name) != PROJECT_OF_USER;
}
/* Returns the number of a database or of its companion, and 0 for any other project. */
static inline unsigned project_database(struct slice name) {
    return project_is_hidden(name) && project_name_has_trait(name, KIND_NUMBERED) ? name.data[1]
                                                                                  : 0;
}
/* A replacement (node/machine/exec/stage.h) uses databases that clients cannot select. It stages
 * the keys of database n in DATABASE_STAGED + n, and keeps its lease in DATABASE_OF_LEASE. */
enum {
    DATABASE_STAGED = LIMIT_DATABASES,
    DATABASE_OF_LEASE = 2 * LIMIT_DATABASES,
    DATABASE_NUMBERS
};
/* Returns the name itself if the project has no owner. */
static inline struct slice project_owner(struct slice name) {
    if (!project_is_hidden(name) || !project_name_has_trait(name, KIND_OWNED)) {
        return name;
    }
    size_t prefix = project_name_has_trait(name, KIND_NUMBERED) ? 2 : 1;
    return slice_make(name.data + prefix, name.size - prefix);
}
static inline unsigned project_slot(struct slice name) {
    return project_is_hidden(name) && project_name_has_trait(name, KIND_NAMED_BY_SLOT)
               ? bytes_get_u16(name.data + 1) % SLOT_COUNT
               : slot_of(project_owner(name));
}
/* Builds the name of a project with KIND_OWNED in `bytes`. Only KIND_NUMBERED uses `database`. */
struct slice project_of_kind(enum project_kind kind, struct slice owner, unsigned database,
                             uint8_t bytes[PROJECT_NAME_MAX]);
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
/* Returns the name of a slot's usage records. A command with this name follows the slot's splits.
 */
struct slice project_of_slot(unsigned slot, uint8_t bytes[PROJECT_OF_USAGE_SIZE]);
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
