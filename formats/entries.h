/* The formats that import reads. Export writes the first two, and CSV.
 *
 *   object    {"key": value, ...}                         any JSON value, stored as its text
 *   lines     {"invoke_kv_lines": 1}                      optional header
 *             {"key": "k", "value": "v", "ttl_ms": 5000}  one line per key
 *             {"invoke_kv_end": 2}                        trailer with the number of entries
 *   array     [{"key": "k", "value": "v"}, ...]           as `sqlite3 -json` writes it
 *   wrangler  an array of Cloudflare entries, or the full output of `wrangler kv bulk get`
 *   tables    see formats/table/table.h
 *
 * In lines, the value is a string. key_base64 and value_base64 hold data that is not UTF-8. ttl_ms
 * is the remaining TTL, and is absent if the key does not expire. A file with a header must have a
 * trailer, so that truncation is detected.
 *
 * A key outside database 0 has "db". A collection has "type", and "elements" (formats/elements.h)
 * instead of a value. A large one takes consecutive lines; see struct chunk. Releases without
 * collections refuse these members as unknown, and can still read a file that has only strings.
 *
 * Lines and arrays may also contain entries of Deno KV (formats/deno/deno.h), or of Cloudflare's
 * `wrangler kv bulk put` with expiration, expiration_ttl, base64 and metadata.
 *
 * The reader gets its input from a callback and holds one entry at a time. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "formats/deno/deno.h"
#include "formats/elements.h"
#include "formats/input/window.h"
#include "formats/table/table.h"

/* A value in the file takes at most this: 64 MiB in which each byte is escaped. */
#define ENTRIES_TEXT_MAX (6 * LIMIT_VALUE_SIZE_MAX + 8 * MIB)

enum entries_format {
    ENTRIES_AUTO,
    ENTRIES_OBJECT,
    ENTRIES_LINES,
    ENTRIES_ARRAY,
    ENTRIES_TABLE,
    ENTRIES_WRANGLER
};

/* Says which part of a collection an entry holds. It is zeroed for a string. */
struct chunk {
    const struct element_type *type;
    uint64_t number;   /* "chunk": counts from 0 */
    bool has_more;     /* "more": another chunk follows; the TTL of the last one applies */
    bool is_discarded; /* "discard": the key changed during the export, so ignore its chunks */
    bool is_torn;      /* "torn": the chunks come from different versions of the key */
};

static inline bool chunk_is_whole(const struct chunk *chunk) {
    return chunk->number == 0 && !chunk->has_more;
}

static inline bool chunk_completes_key(const struct chunk *chunk) {
    return !chunk->has_more && !chunk->is_discarded;
}

struct entry {
    struct slice key;
    struct slice value; /* or the encoded elements of a collection */
    struct chunk chunk;
    unsigned database;
    uint32_t key_form;      /* see formats/key_form.h */
    bool is_form_uncertain; /* it covers columns that may not belong to the source's key */
    uint32_t skipped_form;  /* covers those columns if `key_form` is certain; or else 0 */
    int64_t ttl_ms;         /* 0: none */
    int64_t expires_ms;     /* alternative to ttl_ms: a Unix time, or 0 if not given */
    bool has_expiry_field;  /* the format records expiry itself, even if this entry has none */
    size_t namespace_size;  /* of the key's prefix from a namespace column; 0 without one */
    uint64_t line;          /* where the entry starts in the file */
};

/* Converts expires_ms to a TTL. Returns false if the entry has expired. */
bool entry_resolve_expiry(struct entry *entry, int64_t now_ms);
/* Returns the size to which max_value applies. */
size_t entry_largest_value(const struct entry *entry);
/* Returns the bytes that the quota charges, which is an estimate for a collection. */
size_t entry_charged_bytes(const struct entry *entry);

enum { ENTRIES_POLICIES_SIZE = 512 };

struct entries {
    struct window window;
    enum entries_format format; /* AUTO until the first entry */
    struct table table;         /* the caller sets table.form for ENTRIES_TABLE */
    uint64_t count;             /* entries returned so far */
    uint64_t n_non_json_values; /* entries that contained a type that JSON lacks */
    uint64_t n_lossy;           /* wrangler values that contain U+FFFD in place of binary data */
    uint64_t n_absent;          /* keys for which wrangler found no value */
    uint64_t n_refused;
    char eviction_policies[ENTRIES_POLICIES_SIZE]; /* from the header, or empty */
    uint64_t n_torn;    /* collections that the export has marked as torn */
    struct chunk chunk; /* of the previous entry, whose key and database follow if it has more */
    struct buffer chunk_key;
    unsigned chunk_database;
    enum deno_members deno_members;
    bool has_header;
    bool is_open; /* the opening { or [ has been read */
    bool is_done;
    bool is_whole; /* the file's end marker has been read, so it is not truncated */
    struct buffer key;
    struct buffer value;
    struct buffer inner; /* wrangler: an object within the object */
    size_t inner_offset;
    char reason[160]; /* for a message */
};

void entries_init(struct entries *entries, enum entries_format format, window_read read,
                  void *data);
void entries_free(struct entries *entries);

/* Reads the next entry, which is valid until the next call. *found is false at the end. Returns
 * ERROR_IO if reading fails, and ERROR_INVALID or ERROR_TOOBIG, with the line number, for bad
 * input. After an error, window.resume says whether the function may be called again. */
enum error_code entries_next(struct entries *entries, struct entry *entry, bool *found,
                             struct error *error);
/* Returns the number of input bytes consumed. */
uint64_t entries_consumed(const struct entries *entries);

/* The Node.js package keeps unfinished uploads and the tickets of lock waiters in temporary keys
 * (client/nodejs/lib/internal-keys.js), and imports keep unfinished collections there. They are not
 * a project's data, so exports skip them. */
#define ENTRIES_INTERNAL_PREFIX "\0stream:"
bool entries_is_internal_key(struct slice key);

enum { ENTRIES_LABEL_BYTES = 48, ENTRIES_LABEL_SIZE = 96 };

/* Quotes, truncates and escapes a key for use in a message. Returns `text`. */
const char *entries_label(struct slice key, char text[ENTRIES_LABEL_SIZE]);

/* For output, ENTRIES_TABLE means CSV with a header row. */
void entries_write_header(struct buffer *out, enum entries_format format);
/* Returns ERROR_INVALID if the format cannot represent the entry. */
enum error_code entries_write(struct buffer *out, enum entries_format format,
                              const struct entry *entry, bool is_first, struct error *error);
/* Writes a header of ENTRIES_LINES with eviction policies, such as `1=allkeys-lru`. */
void entries_write_policy_header(struct buffer *out, struct slice policies);
void entries_write_end(struct buffer *out, enum entries_format format, uint64_t count);
