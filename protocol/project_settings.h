/* The table of project settings, their text form, and the record that holds a project's values.
 *
 * A record is a sequence of u64 entries in ascending order, one for each value that is set:
 *
 *     bits 56-63  the setting
 *     bits 48-55  the database, or 0 if the setting applies to the whole project
 *     bits 0-47   the value plus one
 *
 * A list of *changes* has the same entries in any order. There, SETTING_UNSET removes a value. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum project_setting_id {
#define PROJECT_SETTING(id, ...) PROJECT_SETTING_##id,
#define CUSTOM_SETTING(id, ...) PROJECT_SETTING_##id,
#include "protocol/project_settings.def"
    PROJECT_SETTING_COUNT
};

enum project_setting_flag {
    SETTING_IN_CONFIG = 1 << 0,  /* The project's own clients may change it with CONFIG SET. */
    SETTING_NODE_LIMIT = 1 << 1, /* It is shown as a limit per node, where 0 means unlimited. */
    SETTING_NOT_NULL = 1 << 2    /* Clients see its FIXED default as an ordinary value. */
};

enum { SETTING_UNSET = -1 };

struct project_setting {
    enum project_setting_id id;
    unsigned level;
    const char *name; /* NULL for a CUSTOM_SETTING */
    const char *default_name;
    const char *option;
    const char *label;
    const char *help;
    const char *choices; /* separated by spaces; NULL for a number */
    int64_t min, max;
    int64_t fixed_default; /* or SETTING_UNSET */
    unsigned flags;
    bool is_by_database;
};

extern const struct project_setting project_settings[PROJECT_SETTING_COUNT];

/* Iterates over the PROJECT_SETTING rows. Pass NULL to get the first. */
const struct project_setting *project_setting_next(const struct project_setting *setting);
#define PROJECT_SETTINGS_EACH(setting)                                                             \
    for (const struct project_setting *setting = project_setting_next(NULL); (setting) != NULL;    \
         (setting) = project_setting_next(setting))
/* Finds a setting that has all these flags by its option or name, ignoring case, or returns NULL.
 */
const struct project_setting *project_setting_find(struct slice word, unsigned flags);

/* Whether the value is a work limit above the default, which needs feature level 8. */
static inline bool setting_raises_work(const struct project_setting *setting, int64_t value) {
    return setting->id == PROJECT_SETTING_WORK && value > setting->fixed_default;
}

/* ---- records and changes ---- */

/* These two ignore `database` unless the setting has a value for each database. */
int64_t setting_get(const struct project_setting *setting, struct slice record, unsigned database);
void setting_add_change(const struct project_setting *setting, struct buffer *changes,
                        unsigned database, int64_t value);
/* Returns a bit for each database whose value differs from the FIXED default. */
unsigned setting_changed_databases(const struct project_setting *setting, struct slice record);

struct setting_entry {
    const struct project_setting *setting;
    unsigned database;
    int64_t value;
};
/* Returns false if the next entry is truncated, unknown or out of range. */
bool setting_entry_read(struct reader *entries, struct setting_entry *entry);
void settings_merge(struct buffer *record, struct slice changes);

/* ---- text ---- */

/* Parses a number, a choice, or `default` as SETTING_UNSET. */
enum error_code setting_parse_value(const struct project_setting *setting, struct slice text,
                                    int64_t *value, struct error *error);
void setting_format_value(const struct project_setting *setting, int64_t value, struct buffer *out);
/* Appends the changes that replace all of the setting's values. A setting by database takes one
 * value for all databases, or a list such as `1=yes,5=no`, which unsets the others. */
enum error_code setting_parse(const struct project_setting *setting, struct slice text,
                              struct buffer *changes, struct error *error);
/* The inverse of setting_parse(). Appends nothing if no value is set. */
void setting_format(const struct project_setting *setting, struct slice record, struct buffer *out);
