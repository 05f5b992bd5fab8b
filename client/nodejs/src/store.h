/* The native state of a JavaScript store, which wraps one ikv_client. JavaScript refers to
 * projects, watches and requests by number, and assigns the request numbers itself. */
#pragma once

#include "queue.h"

#define NAPI_VERSION 8
#include <node_api.h>

/* Requests are allocated in chunks that never move, because callbacks receive their addresses. */
#define REQUEST_CHUNK 1024
#define REQUEST_CHUNKS 10240 /* covers the library's maximum of ten million requests */

struct request {
    struct store *store;
    uint32_t id;
};

struct watch {
    struct store *store;
    ikv_watch *handle;
    uint32_t id;
    struct event_share share;
    bool lost; /* events were dropped, and the gap has not been reported yet */
};

enum close_state { OPEN, CLOSING, CLOSED };

struct store {
    ikv_client *client;
    struct queue queue;
    struct event_share notices;
    /* Only the JavaScript thread uses the fields from here on, except under `close_lock`. */
    struct records taken;
    struct request *requests[REQUEST_CHUNKS];
    ikv_project **projects; /* closed projects leave NULL entries */
    uint32_t n_projects;
    struct watch **watches;
    uint32_t n_watches;
    uint32_t last_watch_id;

    napi_env env;
    napi_threadsafe_function wake;
    napi_ref deliver; /* function (count, text, extras) */
    napi_ref meta;    /* Float64Array of META_RECORDS * META_FIELDS */

    pthread_mutex_t close_lock; /* serializes close() with the environment's cleanup hook */
    enum close_state state;
    napi_async_work close_work;
    napi_deferred close_promise;
    struct environment *environment; /* NULL once the store has been released */
    struct store *next, *previous;   /* in the environment's list */
};

/* A reserved watch ID that marks the store's connection and leader notices. */
#define STORE_EVENTS 0xffffffffU

/* An option of the addon itself. Its number is above all values of enum ikv_option. */
#define OPTION_DEBUG 1000

#define META_FIELDS 4
#define META_RECORDS 1024

/* These numbers must match lib/protocol.js. */
enum operation {
    OP_GET = 1,
    OP_SET = 2,
    OP_HAS = 3,
    OP_DELETE = 4,
    OP_CLEAR = 5,
    OP_GET_MANY = 6,
    OP_SET_MANY = 7,
    OP_DELETE_MANY = 8,
    OP_INCREMENT = 9,
    OP_CAS = 10,
    OP_CAS_DELETE = 11,
    OP_GET_VERSION = 12,
    OP_TTL = 13,
    OP_LIST = 14,
    OP_USAGE = 15,
    OP_COMMAND = 16,
    OP_NODE_COMMAND = 17,
    OP_TRANSACTION = 18,
    OP_GET_BYTES = 19, /* GET whose value becomes a Buffer */
    /* COMMAND whose strings become Buffers, even inside arrays. FIELD_EXTRA = 1 selects
     * STRINGS_EXACT instead. */
    OP_COMMAND_BYTES = 20
};

/* JavaScript describes each operation with FIELDS doubles, and appends its bytes to a shared arena.
 * A simple operation stores its key and value there. An operation with an argument list prefixes
 * each argument with its size (4 bytes, little-endian). store_submit() overwrites FIELD_OP with 0
 * or an error code. */
enum field {
    FIELD_OP = 0,
    FIELD_ID = 1,
    FIELD_PROJECT = 2,
    FIELD_TIMEOUT = 3,
    FIELD_SIZE = 4,   /* size of the key, or number of arguments */
    FIELD_VALUE = 5,  /* size of the value */
    FIELD_NUMBER = 6, /* the TTL, increment or count */
    FIELD_EXTRA = 7,  /* SET flags or a version; for a transaction, 1 requests Buffers */
    FIELDS = 8
};

/* Submits `n` operations as one batch, and returns the number that were rejected. */
uint32_t store_submit(struct store *store, double *fields, uint32_t n, const char *arena,
                      size_t arena_size);

/* The functions below convert library values to JavaScript values. They return NULL if N-API
 * fails. */
napi_value value_text(napi_env env, const char *data, size_t size);
/* Strings are copied into Buffers if `as_bytes` is set. Unsafe integers become BigInts, and errors
 * inside arrays become {error: text}. */
napi_value value_convert(napi_env env, const ikv_value *value, bool as_bytes);
napi_value value_event(napi_env env, const struct event *event);
/* Returns a Number for a safe integer, and a BigInt otherwise. */
napi_value value_integer(napi_env env, int64_t integer);
bool value_is_safe(int64_t integer);
