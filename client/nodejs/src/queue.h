/* Passes replies and events from the client's thread to the JavaScript thread.
 *
 * The JavaScript thread takes all queued records at once and delivers them in batches. Short ASCII
 * values are copied into one buffer, so that many replies need only one JavaScript string. For
 * other values, the record keeps the reply, which is converted individually. */
#pragma once

#include <invoke_kv.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* These numbers must match lib/protocol.js. */
enum record_kind {
    RECORD_NIL = 0,
    RECORD_TEXT = 1, /* a string in the shared text buffer */
    RECORD_STATUS = 2,
    RECORD_INTEGER = 3,
    RECORD_REPLY = 4, /* a value that is converted individually */
    RECORD_ERROR = 5,
    RECORD_EVENT = 6,  /* a watch event or a notice */
    RECORD_RESENT = 7, /* a request's retry count, which precedes its reply */
    RECORD_BYTES = 8   /* delivered as RECORD_REPLY, with Buffers instead of strings */
};

struct record {
    uint32_t id; /* the request ID or the watch ID */
    enum record_kind kind;
    int64_t integer;  /* the value of RECORD_INTEGER or RECORD_RESENT */
    size_t at, size;  /* the offset and length of RECORD_TEXT in the text buffer */
    ikv_reply *reply; /* owned by the record; in a RECORD_ERROR, NULL means IKV_ERR_NOMEM */
    struct event *event;
};

/* A copy of an ikv_event. */
struct event {
    int type;
    int error;
    uint64_t index;
    size_t kind_size, key_size, message_size;
    char bytes[]; /* the kind, key and message, concatenated */
};

struct records {
    struct record *items;
    size_t n, capacity;
    char *text;
    size_t text_size, text_capacity;
};

struct queue {
    pthread_mutex_t lock;
    struct records pending; /* the client's thread appends here while it holds `lock` */
    size_t event_bytes;     /* memory of the events in `pending` */
    uint64_t generation;    /* counts the calls of queue_take() */
    bool wakeup_pending;    /* a wake-up of the JavaScript thread is pending */
};

/* The part of `event_bytes` that one watch has queued. It starts zeroed. */
struct event_share {
    uint64_t generation;
    size_t bytes;
};

/* Limits the queued watch events. Further events are dropped, and the watch reports a gap. */
#define QUEUE_EVENT_BYTES_MAX ((size_t)16 << 20)
/* A watch that has queued less than this is exempt, so that a busy project causes no gap in the
 * watches of a quiet one. */
#define QUEUE_EVENT_SHARE_BYTES ((size_t)64 << 10)
/* ASCII values up to this size are copied into the shared text buffer. */
#define QUEUE_TEXT_VALUE_MAX 16384

/* How the strings of a reply reach JavaScript. */
enum string_form {
    STRINGS_AS_TEXT,
    STRINGS_AS_BYTES,
    STRINGS_EXACT /* as bytes, except that a reply of one short ASCII string is text */
};

void queue_init(struct queue *queue);
void queue_destroy(struct queue *queue);

/* Queues a reply from its callback, and takes ownership of it if necessary. Aborts if out of
 * memory, because a lost reply would leave its caller waiting forever. */
void queue_push_reply(struct queue *queue, uint32_t id, ikv_reply *reply, enum string_form form);

/* Queues a copy of the event. Returns false if the event was dropped. */
bool queue_push_event(struct queue *queue, uint32_t id, struct event_share *share,
                      const ikv_event *event);

/* Returns true if the caller must wake the JavaScript thread, because records are queued and no
 * wake-up is pending. */
bool queue_claim_wakeup(struct queue *queue);

/* Swaps the queued records with `emptied`, whose memory the queue reuses. */
void queue_take(struct queue *queue, struct records *emptied);

/* Frees the replies and events from index `first` on, and empties the list. */
void records_drop(struct records *records, size_t first);
void records_destroy(struct records *records);
