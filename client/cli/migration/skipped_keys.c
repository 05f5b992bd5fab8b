#include "client/cli/migration/skipped_keys.h"
#include "base/json.h"
#include "client/cli/units.h"

enum { NAMES_SHOWN = 5, NAME_BYTES = 64, NAME_BYTES_REPORTED = 200 };

#define SKIPPED_KEYS_MEMORY (16 * MIB)

static const struct {
    const char *name;  /* in JSON */
    const char *label; /* in text output */
} reasons[REDIS_KINDS] = {
    [REDIS_HASH] = {"hash", "hashes"},
    [REDIS_LIST] = {"list", "lists"},
    [REDIS_SET] = {"set", "sets"},
    [REDIS_ZSET] = {"zset", "sorted sets"},
    [REDIS_STREAM] = {"stream", "streams"},
    [REDIS_OTHER] = {"other", "module values"},
    [REDIS_BAD_KEY] = {"key", "keys that are empty or over 64 KiB"},
    [REDIS_BAD_VALUE] = {"value", "values larger than max_value, or members over 1 MiB"},
    [REDIS_NOT_KEYV] = {"keyv", "values that are not Keyv's JSON"},
    [REDIS_CONFLICT] = {"conflict", "keys in conflict, which would get the same name"}};

/* A set cannot remove a key, so each key in conflict has one of these states as its value. */
enum { CONFLICT_ENDED, CONFLICT_IN_SCAN, CONFLICT_LATER };

static bool is_listed(const struct key_set *keys, struct slice key) {
    return key_set_has(keys, key) &&
           (keys->value_size == 0 || *key_set_value(keys, key) != CONFLICT_ENDED);
}

void skipped_keys_add(struct skipped_keys *skipped_keys, enum redis_kind kind, struct slice key,
                      bool is_scanned) {
    struct key_set *keys = &skipped_keys->keys[kind];
    keys->value_size = kind == REDIS_CONFLICT;
    if (is_listed(keys, key)) {
        return;
    }
    skipped_keys->counts[kind]++;
    if (key_set_memory(keys) < SKIPPED_KEYS_MEMORY) {
        key_set_add(keys, key);
    }
    if (kind == REDIS_CONFLICT && key_set_has(keys, key)) {
        *key_set_value(keys, key) = is_scanned ? CONFLICT_IN_SCAN : CONFLICT_LATER;
    }
}

bool skipped_keys_end_conflict(struct skipped_keys *skipped_keys, struct slice key) {
    struct key_set *keys = &skipped_keys->keys[REDIS_CONFLICT];
    if (!is_listed(keys, key)) {
        return false;
    }
    bool was_scanned = *key_set_value(keys, key) == CONFLICT_IN_SCAN;
    *key_set_value(keys, key) = CONFLICT_ENDED;
    if (--skipped_keys->counts[REDIS_CONFLICT] == 0) {
        key_set_free(keys);
    }
    return was_scanned;
}

uint64_t skipped_keys_count(const struct skipped_keys *skipped_keys) {
    uint64_t count = 0;
    for (size_t i = 0; i < REDIS_KINDS; i++) {
        count += skipped_keys->counts[i];
    }
    return count;
}

/* Appends the first keys, truncated to `size` bytes each. */
static void put_names(const struct key_set *keys, size_t count, size_t size, struct buffer *out) {
    size_t at = 0;
    struct slice key;
    for (size_t i = 0; i < count && key_set_next(keys, &at, &key);) {
        if (!is_listed(keys, key)) {
            continue;
        }
        struct slice cut = slice_make(key.data, key.size < size ? key.size : size);
        while (cut.size < key.size && cut.size > 0 && (key.data[cut.size] & 0xC0) == 0x80) {
            cut.size--; /* do not split a UTF-8 character */
        }
        buffer_put_text(out, i++ > 0 ? ", " : "");
        json_append_string(out, utf8_is_valid(cut) ? cut : slice_of("(not UTF-8)"));
    }
}

void names_report(struct cli *cli, const struct key_set *names, const char *member,
                  const char *label) {
    struct buffer list = {0};
    if (names->count == 0) {
        return;
    }
    put_names(names, names->count, NAME_BYTES_REPORTED, &list);
    cli_note(cli, "%s: %.*s", label, (int)list.size, (const char *)list.data);
    if (cli->json && member != NULL) {
        json_open(&cli->out, member, '[');
        buffer_append_slice(&cli->out, buffer_slice(&list));
        json_close(&cli->out, ']');
    }
    buffer_free(&list);
}

void skipped_keys_print(const struct skipped_keys *skipped_keys, const struct cli *cli) {
    for (size_t i = 0; i < REDIS_KINDS; i++) {
        const struct key_set *keys = &skipped_keys->keys[i];
        char count[UNITS_TEXT_SIZE];
        struct buffer names = {0};
        if (keys->count > 0) {
            put_names(keys, NAMES_SHOWN, NAME_BYTES, &names);
            cli_note(cli, "skipped: %s (%s): %.*s%s", reasons[i].label,

                     units_format_count(skipped_keys->counts[i], count), (int)names.size,
                     (const char *)names.data,
                     skipped_keys->counts[i] > NAMES_SHOWN ? ", ..." : "");
        }
        buffer_free(&names);
    }
}

void skipped_keys_put(const struct skipped_keys *skipped_keys, struct cli *cli) {
    struct buffer *out = &cli->out;
    json_open(out, "left_out", '{');
    for (size_t i = 0; i < REDIS_KINDS; i++) {
        if (skipped_keys->counts[i] > 0) {
            json_open(out, reasons[i].name, '{');
            json_put_unsigned(out, "count", skipped_keys->counts[i]);
            json_open(out, "first", '[');
            put_names(&skipped_keys->keys[i], NAMES_SHOWN, NAME_BYTES, out);
            json_close(out, ']');
            json_close(out, '}');
        }
    }
    json_close(out, '}');
}

void skipped_keys_free(struct skipped_keys *skipped_keys) {
    for (size_t i = 0; i < REDIS_KINDS; i++) {
        key_set_free(&skipped_keys->keys[i]);
        skipped_keys->counts[i] = 0;
    }
}
