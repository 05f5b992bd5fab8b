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
enum { PROJECT_OF_SCRIPTS = 0x01, PROJECT_NAME_MAX = LIMIT_PROJECT_NAME + 1 };
static inline bool project_is_of_scripts(struct slice name) {
    return name.size > 0 && name.data[0] == PROJECT_OF_SCRIPTS;
}
/* Named credentials are tokens of hidden projects too: see node/machine/catalog/credentials.h.
 * These projects stay in shard 0, whatever their slot is. */
enum { PROJECT_OF_CREDENTIALS = 0x02 };
static inline bool project_is_of_credentials(struct slice name) {
    return name.size > 0 && name.data[0] == PROJECT_OF_CREDENTIALS;
}
/* See node/machine/catalog/notifications.h. */
enum { PROJECT_OF_SETTINGS = 0x03 };
static inline bool project_is_of_settings(struct slice name) {
    return name.size > 0 && name.data[0] == PROJECT_OF_SETTINGS;
}
static inline bool project_is_hidden(struct slice name) {
    return project_is_of_scripts(name) || project_is_of_credentials(name) ||
           project_is_of_settings(name);
}
/* Returns the project whose scripts or settings this project holds, or else the name itself. */
static inline struct slice project_owner(struct slice name) {
    return project_is_of_scripts(name) || project_is_of_settings(name)
               ? slice_make(name.data + 1, name.size - 1)
               : name;
}
/* Scripts and settings are in the same shard as their owner. */
static inline unsigned project_slot(struct slice name) {
    return slot_of(project_owner(name));
}
/* Returns the name of the hidden project that holds the scripts. The caller frees it. */
struct buffer project_of_scripts(struct slice project);

/* ERROR_TOOBIG: too long; ERROR_INVALID: empty, not UTF-8, or with a control character. */
enum error_code project_name_check(struct slice name, struct error *error);

/* A name for messages. A long one is truncated at a character boundary and ends in "...". */
enum { PROJECT_LABEL_SIZE = 132 };
struct project_label {
    char text[PROJECT_LABEL_SIZE];
};
struct project_label project_label(struct slice name);
