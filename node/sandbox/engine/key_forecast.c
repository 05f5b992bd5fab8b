#include "node/sandbox/engine/key_forecast.h"

#include "base/limits.h"

enum { IDS_MIN = 64, PARTS_MAX = 8, SEPARATOR = ':' };

void key_forecast_clear(struct key_forecast *forecast) {
    buffer_free(&forecast->reply);
    buffer_free(&forecast->reference);
    buffer_free(&forecast->read);
    buffer_free(&forecast->neighbors);
    string_set_free(&forecast->ids);
}

static struct slice key_of(const struct command *command) {
    struct reader args = reader_make(command->args);
    return command_next_arg(&args);
}

static void observe_string(struct key_forecast *forecast, const struct command *command,
                           struct slice text) {
    if (text.size > 0 && text.size <= FORECAST_ID_BYTES && !command_is_write(command->kind) &&
        command_rules[command->kind].args[0] == 'k') {
        buffer_assign(&forecast->reference, text);
        forecast->read.size = 0;
        forecast->neighbors.size = 0;
        command_copy(&forecast->read, command);
    }
}

void key_forecast_observe(struct key_forecast *forecast, const struct command *command,
                          bool key_has_id, const struct result *result) {
    if (result->kind == RESULT_BULK && key_has_id) {
        observe_string(forecast, command, buffer_slice(&result->data));
        return;
    }
    struct reader reply = reader_make(buffer_slice(&result->data));
    uint8_t tag = result->kind == RESULT_ELEMENT ? reader_u8(&reply) : RESULT_TAG_NIL;
    bool is_list = result->kind == RESULT_ARRAY || tag == RESULT_TAG_ARRAY || tag == RESULT_TAG_SET;
    struct slice list = reply.rest;
    size_t count = is_list ? reader_u32(&reply) : 0;
    if (count >= IDS_MIN && list.size <= count * FORECAST_ID_BYTES) {
        key_forecast_clear(forecast);
        buffer_assign(&forecast->reply, list);
    }
}

void key_forecast_observe_keys(struct key_forecast *forecast, struct slice keys) {
    size_t count = bytes_get_u32(keys.data);
    if (count > 1 && keys.size <= count * FORECAST_ID_BYTES) {
        key_forecast_clear(forecast);
        buffer_assign(&forecast->reply, keys);
    }
}

static void build_index(struct key_forecast *forecast) {
    struct reader reply = reader_make(buffer_slice(&forecast->reply));
    uint32_t count = reader_u32(&reply);
    forecast->ids = string_set_make(count);
    for (uint32_t i = 0; i < count && reader_u8(&reply) == RESULT_TAG_BULK; i++) {
        (void)string_set_add(&forecast->ids, reader_bytes(&reply));
    }
    buffer_free(&forecast->reply);
}

/* An ID may span several parts of the key. The search starts at the end, because a prefix may
 * happen to contain a numeric ID. */
bool key_forecast_match(struct key_forecast *forecast, struct slice key,
                        struct key_pattern *pattern) {
    if (forecast->reply.size > 0) {
        build_index(forecast);
    }
    if (forecast->ids.count == 0) {
        return false;
    }
    size_t ends[PARTS_MAX + 1] = {key.size};
    for (unsigned n = 1; n <= PARTS_MAX && ends[n - 1] > 0; n++) {
        const uint8_t *separator = memrchr(key.data, SEPARATOR, ends[n - 1]);
        ends[n] = separator != NULL ? (size_t)(separator - key.data) : 0;
        size_t start = ends[n] + (separator != NULL);
        for (unsigned i = 0; i < n; i++) {
            uint32_t position;
            if (string_set_find(&forecast->ids, slice_make(key.data + start, ends[i] - start),
                                &position)) {
                *pattern = (struct key_pattern){slice_make(key.data, start),
                                                slice_make(key.data + ends[i], key.size - ends[i]),
                                                position};
                return true;
            }
        }
    }
    *pattern = (struct key_pattern){0}; /* A scanned key may have any number of parts. */
    return string_set_find(&forecast->ids, key, &pattern->position);
}

bool key_forecast_match_reference(struct key_forecast *forecast, struct slice key,
                                  struct key_pattern *source, struct key_pattern *pattern) {
    struct slice text = buffer_slice(&forecast->reference);
    for (size_t end = key.size; text.size > 0 && end >= text.size; end--) {
        size_t start = end - text.size;
        if ((end == key.size || key.data[end] == SEPARATOR) &&
            (start == 0 || key.data[start - 1] == SEPARATOR) &&
            slice_equal(slice_make(key.data + start, text.size), text)) {
            const struct command read = command_view(buffer_slice(&forecast->read));
            *pattern = (struct key_pattern){.prefix = slice_make(key.data, start),
                                            .suffix = slice_make(key.data + end, key.size - end)};
            return key_forecast_match(forecast, key_of(&read), source);
        }
    }
    return false;
}

struct command key_forecast_read(const struct key_forecast *forecast, struct slice key,
                                 struct buffer *args) {
    struct command read = command_view(buffer_slice(&forecast->read));
    struct reader others = reader_make(read.args);
    (void)command_next_arg(&others);
    buffer_put_bytes(args, key);
    buffer_append_slice(args, others.rest);
    read.args = buffer_slice(args);
    return read;
}

bool key_pattern_fill(const struct key_pattern *pattern, struct slice id, struct buffer *key) {
    buffer_assign(key, pattern->prefix);
    buffer_append_slice(key, id);
    buffer_append_slice(key, pattern->suffix);
    return key->size > 0 && key->size <= LIMIT_KEY_SIZE;
}

bool key_forecast_build(const struct key_forecast *forecast, const struct key_pattern *pattern,
                        uint32_t position, struct buffer *key) {
    return position < forecast->ids.count &&
           key_pattern_fill(pattern, string_set_at(&forecast->ids, position), key);
}
