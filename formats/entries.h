/* The forms that import reads; export writes the first two, and CSV.
 *
 *   object   {"key": value, ...}                        value: any JSON, stored as the text it is
 *
 *   lines    {"invoke_kv_lines": 1}                     first line; may be missing
 *            {"key": "k", "value": "v", "ttl_ms": 5000} one line for each key; value: the bytes as
 * a string. key_base64 and value_base64 in their places for what is not UTF-8. ttl_ms: what was
 * left; missing: no expiry
 *            {"invoke_kv_end": 2}                       last line: how many keys; wanted when the
 *                                                       first line is there, so that a file that
 * was cut off does not pass for a whole one
 *
 *   array    [{"key": "k", "value": "v"}, ...]         such objects, as `sqlite3 -json` writes them
 *
 *   Entries of other stores may stand in lines and arrays: Cloudflare's, for `wrangler kv bulk
 * put`, with expiration, expiration_ttl, base64 and metadata, and Deno KV's, see formats/deno.h.
 *
 *   wrangler an array of those, or what `wrangler kv bulk get` prints, with the words around it
 *
 *   tables   see formats/table.h
 *
 * The reader is fed by a function and holds one entry at a time. Pure but for that function. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "formats/deno.h"
#include "formats/table.h"
#include "formats/window.h"

/* A value in the file takes at most this: 64 MiB in which each byte is escaped. */
#define ENTRIES_TEXT_MAX (6 * LIMIT_VALUE_SIZE_MAX + 8 * MIB)

enum entries_form {
    ENTRIES_AUTO,
    ENTRIES_OBJECT,
    ENTRIES_LINES,
    ENTRIES_ARRAY,
    ENTRIES_TABLE,
    ENTRIES_WRANGLER
};

struct entry {
    struct slice key;
    struct slice value;
    int64_t ttl_ms;        /* 0: none */
    int64_t expires_ms;    /* in place of it: Unix time; 0: not said */
    bool has_expiry_field; /* the format records expiry itself, even if this entry has none */
    size_t namespace_size; /* of the key's prefix from a namespace column; 0 without one */
    uint64_t line;         /* where the entry starts in the file */
};

/* Makes a time to live of that moment. False: it is over. */
bool entry_settle(struct entry *entry, int64_t now_ms);

struct entries {
    struct window window;
    enum entries_form form; /* AUTO until the first entry */
    struct table table;     /* its form must be set where that of the entries is ENTRIES_TABLE */
    uint64_t count;         /* entries told ... */
    uint64_t n_converted;   /* ... of which so many held what JSON has no word for */
    uint64_t n_lossy;       /* wrangler values that contain U+FFFD in place of binary data */
    uint64_t n_refused;
    enum deno_members deno_members;
    bool has_header;
    bool is_open; /* object: behind {, array: behind [ */
    bool is_done;
    bool is_whole; /* the end of the object, or the last line with its count, was there */
    struct buffer key;
    struct buffer value;
    struct buffer inner; /* wrangler: an object within the object */
    size_t inner_at;
    char reason[160]; /* for a message */
};

void entries_init(struct entries *entries, enum entries_form form, window_read read, void *data);
void entries_free(struct entries *entries);

/* *found: an entry, whose slices are valid until the next call; false: the end. ERROR_IO: the
 * source failed; ERROR_INVALID or ERROR_TOOBIG: what it holds, with a message that names the line.
 * After an error, window.resume says whether the function may be called again.
 */
enum error_code entries_next(struct entries *entries, struct entry *entry, bool *found,
                             struct error *error);
/* Bytes of the source that are passed. */
uint64_t entries_passed(const struct entries *entries);

/* The Node.js package keeps unfinished uploads and the tickets of lock waiters in temporary keys
 * (client/nodejs/lib/internal-keys.js). They are not a project's data, so exports skip them. */
bool entries_is_internal_key(struct slice key);

/* ENTRIES_TABLE is CSV with a first row of names. */
void entries_write_header(struct buffer *out, enum entries_form form);
/* ERROR_INVALID: the form cannot hold it. */
enum error_code entries_write(struct buffer *out, enum entries_form form, const struct entry *entry,
                              bool is_first, struct error *error);
void entries_write_end(struct buffer *out, enum entries_form form, uint64_t count);
