#include "protocol/project_settings.h"

#include <inttypes.h>
#include <string.h>

#include "base/limits.h"
#include "base/number.h"

enum { DATABASE_SHIFT = 48, ID_SHIFT = 56 };
#define VALUE_MASK ((UINT64_C(1) << DATABASE_SHIFT) - 1)

const struct project_setting project_settings[PROJECT_SETTING_COUNT] = {
#define VALUES_NUMBER(min_, max_) .min = (min_), .max = (max_)
#define VALUES_CHOICE(words) .choices = (words)
#define VALUES_CHOICE_BY_DATABASE(words) .choices = (words), .is_by_database = true
#define FIXED(value) (value)
#define CONFIGURED(field) SETTING_UNSET
#define PROJECT_SETTING(id_, level_, name_, option_, values, default_, flags_, label_, help_)      \
    {.id = PROJECT_SETTING_##id_,                                                                  \
     .level = (level_),                                                                            \
     .name = (name_),                                                                              \
     .default_name = "default_" name_,                                                             \
     .option = (option_),                                                                          \
     .label = (label_),                                                                            \
     .help = (help_),                                                                              \
     .fixed_default = (default_),                                                                  \
     .flags = (flags_),                                                                            \
     VALUES_##values},
#define CUSTOM_SETTING(id_, level_, max_)                                                          \
    {.id = PROJECT_SETTING_##id_,                                                                  \
     .level = (level_),                                                                            \
     .max = (max_),                                                                                \
     .fixed_default = SETTING_UNSET,                                                               \
     .flags = SETTING_IN_CONFIG},
#include "protocol/project_settings.def"
};

const struct project_setting *project_setting_next(const struct project_setting *setting) {
    for (unsigned id = setting != NULL ? setting->id + 1 : 0; id < PROJECT_SETTING_COUNT; id++) {
        if (project_settings[id].name != NULL) {
            return &project_settings[id];
        }
    }
    return NULL;
}

const struct project_setting *project_setting_find(struct slice word, unsigned flags) {
    PROJECT_SETTINGS_EACH (setting) {
        if ((setting->flags & flags) == flags && (slice_equal_nocase(word, setting->option) ||
                                                  slice_equal_nocase(word, setting->name))) {
            return setting;
        }
    }
    return NULL;
}

/* Removes and returns the text before the separator, or all of it if there is none. */
static struct slice take_until(struct slice *text, char separator) {
    const uint8_t *end = text->size > 0 ? memchr(text->data, separator, text->size) : NULL;
    struct slice taken = end != NULL ? slice_make(text->data, (size_t)(end - text->data)) : *text;
    *text = end != NULL ? slice_make(end + 1, text->size - taken.size - 1) : slice_of("");
    return taken;
}

/* Returns an empty slice after the last choice. */
static struct slice choice_at(const struct project_setting *setting, int64_t position) {
    struct slice words = slice_of(setting->choices);
    for (; position > 0 && words.size > 0; position--) {
        (void)take_until(&words, ' ');
    }
    return take_until(&words, ' ');
}

static unsigned count_databases(const struct project_setting *setting) {
    return setting->is_by_database ? LIMIT_DATABASES : 1;
}

/* ---- records and changes ---- */

static uint64_t key_of(const struct project_setting *setting, unsigned database) {
    return (uint64_t)setting->id << ID_SHIFT | (uint64_t)(setting->is_by_database ? database : 0)
                                                   << DATABASE_SHIFT;
}

int64_t setting_get(const struct project_setting *setting, struct slice record, unsigned database) {
    for (size_t at = 0; at + sizeof(uint64_t) <= record.size; at += sizeof(uint64_t)) {
        uint64_t entry = bytes_get_u64(record.data + at);
        if ((entry & ~VALUE_MASK) == key_of(setting, database)) {
            return (int64_t)(entry & VALUE_MASK) - 1;
        }
    }
    return SETTING_UNSET;
}

void setting_add_change(const struct project_setting *setting, struct buffer *changes,
                        unsigned database, int64_t value) {
    bool is_implied = (setting->flags & SETTING_NOT_NULL) != 0 && value == setting->fixed_default;
    buffer_put_u64(changes, key_of(setting, database) |
                                (is_implied ? 0 : ((uint64_t)value + 1) & VALUE_MASK));
}

unsigned setting_changed_databases(const struct project_setting *setting, struct slice record) {
    unsigned databases = 0;
    for (unsigned i = 0; i < count_databases(setting); i++) {
        int64_t value = setting_get(setting, record, i);
        databases |= (unsigned)(value != SETTING_UNSET && value != setting->fixed_default) << i;
    }
    return databases;
}

bool setting_entry_read(struct reader *entries, struct setting_entry *entry) {
    uint64_t bits = reader_u64(entries);
    if (entries->failed || bits >> ID_SHIFT >= PROJECT_SETTING_COUNT) {
        return false;
    }
    const struct project_setting *setting = &project_settings[bits >> ID_SHIFT];
    int64_t value = (int64_t)(bits & VALUE_MASK) - 1;
    *entry = (struct setting_entry){setting, (uint8_t)(bits >> DATABASE_SHIFT), value};
    bool is_in_range = setting->choices != NULL ? choice_at(setting, value).size > 0
                                                : value >= setting->min && value <= setting->max;
    return entry->database < count_databases(setting) && (is_in_range || value == SETTING_UNSET);
}

static void merge_change(struct buffer *record, uint64_t change) {
    struct buffer merged = {0};
    struct reader old = reader_make(buffer_slice(record));
    while (old.rest.size >= sizeof change &&
           bytes_get_u64(old.rest.data) <= (change | VALUE_MASK)) {
        uint64_t entry = reader_u64(&old);
        if (entry < (change & ~VALUE_MASK)) {
            buffer_put_u64(&merged, entry);
        }
    }
    if ((change & VALUE_MASK) != 0) {
        buffer_put_u64(&merged, change);
    }
    buffer_append_slice(&merged, old.rest);
    buffer_free(record);
    *record = merged;
}

void settings_merge(struct buffer *record, struct slice changes) {
    for (size_t at = 0; at + sizeof(uint64_t) <= changes.size; at += sizeof(uint64_t)) {
        merge_change(record, bytes_get_u64(changes.data + at));
    }
}

/* ---- text ---- */

static enum error_code parse_choice(const struct project_setting *setting, struct slice text,
                                    int64_t *value, struct error *error) {
    for (*value = 0; choice_at(setting, *value).size > 0; ++*value) {
        char word[64];
        slice_to_text(choice_at(setting, *value), word, sizeof word);
        if (slice_equal_nocase(text, word)) {
            return ERROR_NONE;
        }
    }
    return error_set(error, ERROR_INVALID, "%s must be one of: %s", setting->option,
                     setting->choices);
}

enum error_code setting_parse_value(const struct project_setting *setting, struct slice text,
                                    int64_t *value, struct error *error) {
    uint64_t number;
    *value = SETTING_UNSET;
    if ((setting->flags & SETTING_NOT_NULL) == 0 && slice_equal_nocase(text, "default")) {
        return ERROR_NONE;
    }
    if (setting->choices != NULL) {
        return parse_choice(setting, text, value, error);
    }
    if (!number_parse_range(text, (uint64_t)setting->min, (uint64_t)setting->max, &number)) {
        return error_set(error, ERROR_INVALID,
                         "%s must be DEFAULT or a number from %" PRId64 " to %" PRId64,
                         setting->option, setting->min, setting->max);
    }
    *value = (int64_t)number;
    return ERROR_NONE;
}

void setting_format_value(const struct project_setting *setting, int64_t value,
                          struct buffer *out) {
    if (setting->choices != NULL) {
        buffer_append_slice(out, choice_at(setting, value));
    } else {
        buffer_printf(out, "%" PRId64, value);
    }
}

static enum error_code parse_list(const struct project_setting *setting, struct slice text,
                                  struct buffer *changes, struct error *error) {
    bool is_named[LIMIT_DATABASES] = {false};
    while (text.size > 0) {
        struct slice item = take_until(&text, ',');
        uint64_t database;
        int64_t value;
        if (!number_parse_range(take_until(&item, '='), 0, LIMIT_DATABASES - 1, &database) ||
            is_named[database]) {
            return error_set(error, ERROR_INVALID,
                             "%s must list DATABASE=VALUE for distinct databases from 0 to %d",
                             setting->option, LIMIT_DATABASES - 1);
        }
        enum error_code code = setting_parse_value(setting, item, &value, error);
        if (code != ERROR_NONE) {
            return code;
        }
        is_named[database] = true;
        setting_add_change(setting, changes, (unsigned)database, value);
    }
    return ERROR_NONE;
}

enum error_code setting_parse(const struct project_setting *setting, struct slice text,
                              struct buffer *changes, struct error *error) {
    bool is_list =
        setting->is_by_database && text.size > 0 && memchr(text.data, '=', text.size) != NULL;
    int64_t value = SETTING_UNSET;
    enum error_code code = is_list ? ERROR_NONE : setting_parse_value(setting, text, &value, error);
    for (unsigned i = 0; i < count_databases(setting) && code == ERROR_NONE; i++) {
        setting_add_change(setting, changes, i, value);
    }
    return is_list ? parse_list(setting, text, changes, error) : code;
}

void setting_format(const struct project_setting *setting, struct slice record,
                    struct buffer *out) {
    size_t start = out->size;
    for (unsigned database = 0; database < count_databases(setting); database++) {
        int64_t value = setting_get(setting, record, database);
        if (value == SETTING_UNSET) {
            continue;
        }
        if (setting->is_by_database) {
            buffer_printf(out, "%s%u=", out->size > start ? "," : "", database);
        }
        setting_format_value(setting, value, out);
    }
}
