/* Declarations shared by the routes that read and write keys. */
#pragma once

#include "formats/elements.h"
#include "node/http/api/api.h"

enum {
    KEYS_INLINE_VALUE_MAX = 1024 * 1024, /* a larger value is available only from /value */
    KEYS_BODY_MAX = 8 * 1024 * 1024,     /* limits a JSON body that contains values */
};

#define KEYS_KEY API_FIELD("key", TEXT, "the key", .is_required = true)
#define KEYS_TTL(...) API_FIELD("ttl_ms", NUMBER, __VA_ARGS__, .max = UINT64_C(1) << 53)

/* The response fields for a key's metadata. */
#define KEYS_TYPE                                                                                  \
    API_FIELD("type", TEXT, "hash, list, set, zset, stream or queue; omitted for a string"),       \
        API_FIELD("length", NUMBER, "number of members of a collection")
#define KEYS_METADATA                                                                              \
    API_FIELD("size", NUMBER, "size of the value in bytes"), API_FIELD("version", NUMBER, NULL),   \
        API_FIELD("ttl_ms", NUMBER, NULL, .may_be_null = true), KEYS_TYPE

/* --- key metadata --- */

struct key_metadata {
    int64_t size;
    int64_t ttl_ms;                  /* negative if the key does not expire */
    int64_t version;                 /* 0 if the key does not exist */
    const struct element_type *type; /* NULL for a string */
    int64_t length;                  /* of a collection */
};

struct key_read {
    struct slice key;
    bool has_value;
    struct slice value;
    struct key_metadata metadata; /* read atomically with the value */
};

/* Consumes an entry of a BROWSE reply. A folder has the version 0. */
struct key_read key_parse_entry(struct slice *reply);
bool key_refuse_missing(struct exchange *exchange);

/* Reads the metadata without the value. A missing key is not a failure. */
bool key_read_metadata(struct exchange *exchange, struct slice key, struct key_metadata *metadata);
/* Opens a JSON object for the key, which the caller closes. A NULL `value` is omitted. */
void key_put(struct buffer *out, struct slice key, const struct slice *value,
             const struct key_metadata *metadata);

/* --- scanning metadata --- */

#define KEYS_SURVEYED_DATABASE                                                                     \
    API_FIELD("db", NUMBER, "scan only this database; if omitted, scan all",                       \
              .max = LIMIT_DATABASES - 1)

struct key_survey {
    void (*visit)(void *data, unsigned database, const struct key_read *found);
    void *data;
    unsigned database;  /* where to continue */
    struct buffer next; /* the cursor; the caller frees it, also after a failure */
    bool is_done;
};

/* Sets the position. The cursor is empty, or `next` of an earlier survey. */
bool key_survey_seek(struct exchange *exchange, struct key_survey *survey, struct slice cursor);
/* Opens the project, and visits the keys with the parameter `prefix` in order, in the database `db`
 * or else in all. It stops after about half a second. */
bool key_survey_run(struct exchange *exchange, struct key_survey *survey);

/* --- writing a key --- */

struct key_change {
    struct slice key;
    struct slice value;
    bool has_ttl;    /* otherwise the key keeps its expiry */
    uint64_t ttl_ms; /* 0 means no expiry */
    bool has_version;
    uint64_t version;
    bool must_exist;
    bool has_tags; /* the condition came as If-Match or If-None-Match */
};

/* Reports that the precondition of a write has failed. */
bool key_refuse_changed(struct exchange *exchange, const struct key_change *change);

enum { KEY_SET_ARGUMENTS = 9 };
/* Builds a SET command and returns its argument count. `numbers` stores the numeric arguments. */
unsigned key_set_arguments(const struct key_change *change, struct slice argv[KEY_SET_ARGUMENTS],
                           struct api_number_text numbers[2]);

/* --- reading many keys --- */

/* Returns keys one at a time, but fetches them in batches, because a round trip for each key would
 * dominate the cost. */
struct key_reader {
    struct exchange *exchange;
    struct buffer keys; /* the names and sizes from key_reader_add() */
    size_t at;          /* offset of the next key */
    uint64_t value_max; /* larger values are omitted */
    unsigned n_results; /* received but not yet returned */
    struct slice results;
    bool reads_one_by_one; /* set after a value has grown and filled a reply */
    bool has_failed;       /* the error response is written */
};

/* `size` is the last known size of the key's value, or UINT64_MAX for a collection. */
void key_reader_add(struct key_reader *reading, struct slice key, uint64_t size);
/* Reads the next key, which is valid until the next call. Returns false at the end or on
 * failure. */
bool key_reader_next(struct key_reader *reading, struct key_read *read);
void key_reader_free(struct key_reader *reading);
