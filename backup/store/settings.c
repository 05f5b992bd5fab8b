#include "backup/store/settings.h"

#include <stdio.h>

#include "backup/store/stream.h"
#include "base/mem.h"
#include "base/nearest.h"
#include "base/number.h"
#include "base/redact.h"
#include "base/settings_text.h"

enum { SETTINGS_FILE_BYTES_MAX = 64 * 1024, KEEP_MAX = 1000 };

enum kind { TEXT, COUNT, TIME_OF_DAY, RATE, FLAG };

#define KEY(kind, field)                                                                           \
    { #field, kind, offsetof(struct backup_settings, field) }

/* Every key, with the field that it sets. */
static const struct key {
    const char *name;
    enum kind kind;
    size_t offset;
} keys[] = {
    KEY(TEXT, target),
    KEY(TEXT, key_file),
    KEY(TEXT, credentials),
    KEY(TEXT, client),
    KEY(TEXT, scratch),
    KEY(RATE, rate),
    {"at", TIME_OF_DAY, offsetof(struct backup_settings, at_minute)},
    KEY(COUNT, keep_daily),
    KEY(COUNT, keep_weekly),
    KEY(COUNT, keep_monthly),
    KEY(COUNT, keep_archive_days),
    KEY(FLAG, read_only),
};
enum { KEYS = sizeof keys / sizeof keys[0] };

static enum error_code parse_text_setting(struct slice value, char **to) {
    mem_free(*to);
    *to = value.size > 0 ? slice_dup(value) : NULL;
    return ERROR_NONE;
}

static enum error_code parse_count_setting(struct slice value, unsigned *to, struct error *error) {
    int64_t number;
    if (!number_parse_integer(value, &number) || number < 0 || number > KEEP_MAX) {
        return error_set(error, ERROR_INVALID, "expected a number from 0 to %d", KEEP_MAX);
    }
    *to = (unsigned)number;
    return ERROR_NONE;
}

static enum error_code parse_flag_setting(struct slice value, bool *to, struct error *error) {
    *to = slice_equal_nocase(value, "yes");
    return *to || slice_equal_nocase(value, "no")
               ? ERROR_NONE
               : error_set(error, ERROR_INVALID, "expected yes or no");
}

/* A number with KiB, MiB or GiB. */
static enum error_code parse_rate_setting(struct slice value, uint64_t *to, struct error *error) {
    static const char *const units[] = {"KiB", "MiB", "GiB"};
    int64_t number = 0;
    unsigned unit = 0;
    struct slice digits = value.size > 3 ? slice_make(value.data, value.size - 3) : value;
    while (unit < 3 && value.size > 3 &&
           !slice_equal_nocase(slice_make(value.data + value.size - 3, 3), units[unit])) {
        unit++;
    }
    bool good = value.size > 3 && unit < 3 &&
                number_parse_integer(settings_text_trim(digits), &number) && number > 0 &&
                number < 1 << 20;
    *to = (uint64_t)number << (10 * (unit + 1));
    return good ? ERROR_NONE
                : error_set(error, ERROR_INVALID, "expected bytes per second, such as 32MiB");
}

static unsigned digit(uint8_t c) {
    return c >= '0' && c <= '9' ? (unsigned)(c - '0') : 99;
}

/* 22:30, 3:00 or 22:30:00 */
static bool parse_clock(struct slice text, unsigned *minute) {
    const uint8_t *c = text.data;
    size_t colon = text.size > 1 && c[1] == ':' ? 1 : 2;
    size_t size = colon + 3;
    bool good = text.size == size ||
                (text.size == size + 3 && slice_equal(slice_make(c + size, 3), slice_of(":00")));
    if (!good || c[colon] != ':') {
        return false;
    }
    unsigned hours = colon == 1 ? digit(c[0]) : digit(c[0]) * 10 + digit(c[1]);
    unsigned minutes = digit(c[colon + 1]) * 10 + digit(c[colon + 2]);
    *minute = hours * 60 + minutes;
    return hours < 24 && minutes < 60;
}

/* YAML converts an unquoted 23:00 to 1380, and 23:00:00 to 82800. */
static bool parse_yaml_clock(int64_t number, unsigned *minute) {
    enum { MINUTES_PER_DAY = 24 * 60 };
    number = number >= 60 * 60 && number % 60 == 0 ? number / 60 : number;
    *minute = (unsigned)number;
    return number >= 60 && number < MINUTES_PER_DAY;
}

static enum error_code parse_time_setting(struct slice value, unsigned *to, struct error *error) {
    int64_t number;
    if (parse_clock(value, to)) {
        return ERROR_NONE;
    }
    if (!number_parse_integer(value, &number) || !parse_yaml_clock(number, to)) {
        return error_set(error, ERROR_INVALID, "expected a time of day such as 03:00 or 22:30");
    }
    unsigned hours = (unsigned)(number / 100);
    unsigned minutes = (unsigned)(number % 100);
    return hours >= 24 || minutes >= 60
               ? ERROR_NONE
               : error_set(error, ERROR_INVALID,
                           "ambiguous time: it may mean %02u:%02u, or %02u:%02u converted to a "
                           "number by YAML; write it with a colon, and quote it in YAML",
                           hours, minutes, *to / 60, *to % 60);
}

static enum error_code refuse_key(struct slice name, struct error *error) {
    struct nearest nearest = {.word = name};
    char names[256] = "";
    size_t size = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        const char *between = i == 0 ? "" : i + 1 < KEYS ? ", " : " and ";
        size += (size_t)snprintf(names + size, sizeof names - size, "%s%s", between, keys[i].name);
        nearest_try(&nearest, slice_of(keys[i].name));
    }
    const char *hint = nearest_hint(&nearest);
    return *hint != '\0'
               ? error_set(error, ERROR_INVALID, "unknown key%s", hint)
               : error_set(error, ERROR_INVALID, "unknown key; the valid keys are %s", names);
}

static enum error_code take_value(struct backup_settings *settings, const struct assignment *line,
                                  struct error *error) {
    const struct key *key = keys;
    while (key < keys + KEYS && !settings_text_is_key(line->key, key->name)) {
        key++;
    }
    if (key == keys + KEYS) {
        return refuse_key(line->key, error);
    }
    void *field = (char *)settings + key->offset;
    switch (key->kind) {
    case TEXT:
        return parse_text_setting(line->value, field);
    case COUNT:
        return parse_count_setting(line->value, field, error);
    case TIME_OF_DAY:
        return parse_time_setting(line->value, field, error);
    case FLAG:
        return parse_flag_setting(line->value, field, error);
    case RATE:
        break;
    }
    return parse_rate_setting(line->value, field, error);
}

static enum error_code take(void *data, const struct assignment *line, struct error *error) {
    enum error_code code = take_value(data, line, error);
    /* A file with a base64 secret looks like a key that is followed by an equals sign. */
    return code == ERROR_NONE || redact_looks_random(line->key)
               ? code
               : error_wrap(error, "%.*s", (int)line->key.size, (const char *)line->key.data);
}

/* Extracts `client` and `target` from an invalid file, so that the caller can still report the
 * error to the cluster. */
static enum error_code take_reporting_settings(void *data, const struct assignment *line,
                                               struct error *error) {
    struct backup_settings *settings = data;
    (void)error;
    if (settings_text_is_key(line->key, "client")) {
        (void)parse_text_setting(line->value, &settings->client);
    } else if (settings_text_is_key(line->key, "target")) {
        (void)parse_text_setting(line->value, &settings->target);
    }
    return ERROR_NONE;
}

enum error_code backup_settings_parse(const char *name, struct slice file,
                                      struct backup_settings *settings, struct error *error) {
    *settings = (struct backup_settings){.rate = 32 << 20,
                                         .at_minute = 3 * 60,
                                         .keep_daily = 7,
                                         .keep_weekly = 4,
                                         .keep_monthly = 12};
    enum error_code code = settings_text_each(name, file, take, settings, error);
    if (code != ERROR_NONE) {
        (void)settings_text_each(name, file, take_reporting_settings, settings, NULL);
    }
    return code;
}

enum error_code backup_settings_read(const char *path, struct backup_settings *settings,
                                     struct error *error) {
    struct buffer text = {0};
    *settings = (struct backup_settings){0};
    enum error_code code = stream_read_file(path, SETTINGS_FILE_BYTES_MAX, &text, error);
    code = code == ERROR_NONE ? backup_settings_parse(path, buffer_slice(&text), settings, error)
                              : code;
    buffer_free(&text);
    return code;
}

void backup_settings_free(struct backup_settings *settings) {
    for (unsigned i = 0; i < KEYS; i++) {
        if (keys[i].kind == TEXT) {
            mem_free(*(char **)(void *)((char *)settings + keys[i].offset));
        }
    }
    *settings = (struct backup_settings){0};
}
