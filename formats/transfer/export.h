/* Writes keys to an export file in bounded memory. Each key's value and TTL are read atomically.
 * A collection that needs several pages is checked by its version, and read again if it changes.
 *
 * The caller lists the keys. A node uses BROWSE, whose sizes keep the replies small, whereas the
 * command line uses SCAN, which every release and consistency level supports. */
#pragma once

#include "formats/entries.h"
#include "formats/transfer/page.h"

struct exporter_callbacks {
    /* Receives the file in parts of at least 1 MiB, except for the last one. */
    int (*write)(void *data, struct slice bytes);
    /* Reports an error reply, or else an entry that the format cannot hold. Never returns 0. */
    int (*fail)(void *data, bool is_reply, struct slice message);
    int (*after_batch)(void *data); /* optional */
    /* Optional. Receives the entries instead of `format`, and may append to the exporter's `out`.
     */
    int (*encode)(void *data, const struct entry *entry);
};

/* The caller sets the first five members and zeroes the others. */
struct exporter {
    struct runner *runner;
    const struct exporter_callbacks *callbacks;
    void *data;
    enum entries_format format;
    bool allows_torn; /* marks a collection that keeps changing, instead of failing */
    uint64_t n_keys;  /* exported so far */
    uint64_t bytes;   /* of their names and values */
    uint64_t n_dropped_expiries;
    uint64_t n_torn;
    uint64_t n_entries;   /* in the file, where each chunk counts */
    bool has_collections; /* one was found, so the server supports ELEMENTS */
    struct element_page page;
    struct buffer batch; /* length-prefixed keys that have not been read yet */
    size_t batch_keys;
    uint64_t batch_bytes;
    struct buffer out;
};

void exporter_begin(struct exporter *exporter);
/* `value_size` is an estimate, or 0 if it is unknown. */
int exporter_add(struct exporter *exporter, struct slice key, uint64_t value_size);
/* Exports an entry that the caller has read. */
int exporter_add_entry(struct exporter *exporter, const struct entry *entry);
/* Exports the keys that were added. Call this before changing runner->database. */
int exporter_flush(struct exporter *exporter);
int exporter_finish(struct exporter *exporter);
void exporter_free(struct exporter *exporter);
