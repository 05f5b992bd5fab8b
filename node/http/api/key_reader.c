#include "node/http/api/keys.h"

enum {
    READ_KEYS = 200,         /* maximum keys per transaction */
    READ_BYTES = 1024 * 1024 /* maximum size of their values */
};

void key_reader_add(struct key_reader *reading, struct slice key, uint64_t size) {
    buffer_put_bytes(&reading->keys, key);
    buffer_put_u64(&reading->keys, size);
}

void key_reader_free(struct key_reader *reading) {
    buffer_free(&reading->keys);
}

static struct reader rest_of(const struct key_reader *reading) {
    struct slice keys = buffer_slice(&reading->keys);
    return reader_make(slice_make(keys.data + reading->at, keys.size - reading->at));
}

/* Queues one transaction for as many keys as fit in a small reply, and returns their number. */
static unsigned queue_reads(struct key_reader *reading) {
    struct link *link = &reading->exchange->link;
    struct reader keys = rest_of(reading);
    uint64_t bytes = 0;
    unsigned n = 0;
    link_send_strings(link, "MULTI");
    while (!reader_done(&keys) && n < (reading->reads_one_by_one ? 1 : READ_KEYS)) {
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

static bool fetch_batch(struct key_reader *reading) {
    unsigned n = queue_reads(reading);
    reading->has_failed = !api_exec(reading->exchange, 2 * n, &reading->results);
    if (!reading->has_failed) {
        (void)reply_next(&reading->results);
        reading->n_results = n;
    }
    return !reading->has_failed;
}

static bool read_metadata_only(struct key_reader *reading, struct key_read *read) {
    reading->has_failed = !key_read_metadata(reading->exchange, read->key, &read->metadata);
    return !reading->has_failed;
}

/* Returns false for an error, which usually means that other values have filled the reply. */
static bool parse_result(struct key_reader *reading, struct key_read *read) {
    struct reply first = reply_next(&reading->results);
    bool is_single = reading->n_results == 1 && reading->reads_one_by_one;
    reading->n_results--;
    if (first.kind == REPLY_ERROR) {
        reading->has_failed = is_single;
        reading->reads_one_by_one = true;
        reading->n_results = 0;
        return is_single && api_fail_reply(reading->exchange, first.text);
    }
    if (first.kind == REPLY_ARRAY) {
        struct reply value = reply_next(&reading->results);
        if (value.kind == REPLY_NIL) { /* The key has become a collection. */
            reading->n_results = 0;
            return read_metadata_only(reading, read);
        }
        read->value = value.text;
        read->has_value = read->value.size <= reading->value_max;
        read->metadata.size = (int64_t)read->value.size;
        read->metadata.version = reply_next(&reading->results).integer;
    }
    read->metadata.ttl_ms = reply_next(&reading->results).integer;
    return true;
}

bool key_reader_next(struct key_reader *reading, struct key_read *read) {
    *read = (struct key_read){.has_value = false};
    while (!reading->has_failed && reading->at < reading->keys.size) {
        struct reader keys = rest_of(reading);
        read->key = reader_bytes(&keys);
        bool is_large = reader_u64(&keys) > reading->value_max;
        bool is_ready =
            reading->n_results == 0 && is_large
                ? read_metadata_only(reading, read)
                : (reading->n_results > 0 || fetch_batch(reading)) && parse_result(reading, read);
        if (is_ready) {
            reading->at += sizeof(uint32_t) + read->key.size + sizeof(uint64_t);
            return true;
        }
    }
    return false;
}
