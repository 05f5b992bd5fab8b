#include "node/http/api/keys.h"

enum {
    READ_KEYS = 200,         /* maximum keys per transaction */
    READ_BYTES = 1024 * 1024 /* maximum size of their values */
};

void key_reading_add(struct key_reading *reading, struct slice key, uint64_t size) {
    buffer_put_bytes(&reading->keys, key);
    buffer_put_u64(&reading->keys, size);
}

void key_reading_free(struct key_reading *reading) {
    buffer_free(&reading->keys);
}

static struct reader rest_of(const struct key_reading *reading) {
    struct slice keys = buffer_slice(&reading->keys);
    return reader_make(slice_make(keys.data + reading->at, keys.size - reading->at));
}

/* Queues one transaction for as many keys as fit in a small reply, and returns their number. */
static unsigned ask(struct key_reading *reading) {
    struct link *link = &reading->exchange->link;
    struct reader keys = rest_of(reading);
    uint64_t bytes = 0;
    unsigned n = 0;
    link_say(link, "MULTI");
    while (!reader_done(&keys) && n < (reading->goes_singly ? 1 : READ_KEYS)) {
        struct slice key = reader_bytes(&keys);
        uint64_t size = reader_u64(&keys);
        const struct slice getver[] = {slice_of("GETVER"), key};
        const struct slice pttl[] = {slice_of("PTTL"), key};
        /* A request always has 512 KiB for keys, and this one contains each key twice. */
        bytes += size + 4 * key.size;
        if (n > 0 && (bytes > READ_BYTES || size > reading->value_max)) {
            break;
        }
        link_send(link, 2, getver);
        link_send(link, 2, pttl);
        n++;
    }
    return n;
}

static bool take_answers(struct key_reading *reading) {
    unsigned n = ask(reading);
    reading->has_failed = !api_exec(reading->exchange, 2 * n, &reading->answers);
    if (!reading->has_failed) {
        (void)reply_next(&reading->answers);
        reading->n_answers = n;
    }
    return !reading->has_failed;
}

/* Returns false for an error, which usually means that other values have filled the reply. */
static bool take_answer(struct key_reading *reading, struct key_read *read) {
    struct reply first = reply_next(&reading->answers);
    bool is_single = reading->n_answers == 1 && reading->goes_singly;
    reading->n_answers--;
    if (first.kind == REPLY_ERROR) {
        reading->has_failed = is_single;
        reading->goes_singly = true;
        reading->n_answers = 0;
        return is_single && api_fail_reply(reading->exchange, first.text);
    }
    if (first.kind == REPLY_ARRAY) {
        read->value = reply_next(&reading->answers).text;
        read->has_value = read->value.size <= reading->value_max;
        read->facts.size = (int64_t)read->value.size;
        read->facts.version = reply_next(&reading->answers).integer;
    }
    read->facts.left_ms = reply_next(&reading->answers).integer;
    return true;
}

static bool look_at(struct key_reading *reading, struct key_read *read) {
    reading->has_failed = !key_look_at(reading->exchange, read->key, &read->facts);
    return !reading->has_failed;
}

bool key_reading_next(struct key_reading *reading, struct key_read *read) {
    *read = (struct key_read){.has_value = false};
    while (!reading->has_failed && reading->at < reading->keys.size) {
        struct reader keys = rest_of(reading);
        read->key = reader_bytes(&keys);
        bool is_large = reader_u64(&keys) > reading->value_max;
        bool is_told =
            reading->n_answers == 0 && is_large
                ? look_at(reading, read)
                : (reading->n_answers > 0 || take_answers(reading)) && take_answer(reading, read);
        if (is_told) {
            reading->at += sizeof(uint32_t) + read->key.size + sizeof(uint64_t);
            return true;
        }
    }
    return false;
}
