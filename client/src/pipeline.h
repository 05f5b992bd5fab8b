/* An ordered exchange of commands and replies: a lane, or a whole connection.
 *
 * A request waits in `pending` until it is written to the output, and then in the ring until its
 * reply arrives. Unless noted, functions that return bool return false if out of memory. */
#pragma once

#include "client/src/request.h"

enum entry_kind {
    ENTRY_REQUEST,
    ENTRY_HANDSHAKE_AUTH, /* the AUTH of the handshake; an error closes the connection */
    ENTRY_PING,           /* the PING of the handshake */
    ENTRY_MULTIPLEX,      /* the offer of lanes that completes the handshake */
    ENTRY_AUTHORISE,      /* an AUTH or PROJECT USE whose requests wait for its reply */
    ENTRY_USE,            /* selects a supported database, so it must succeed */
    ENTRY_SELECT,         /* finds out whether the server supports databases */
    ENTRY_SETTING,        /* a setting or a PING, whose errors are harmless */
    ENTRY_PRIMING_READ    /* a linearizable read that advances the session token; see
                             put_priming_read() */
};

/* A command or transaction that is waiting for its reply. */
struct entry {
    enum entry_kind kind;
    uint32_t replies;        /* number of replies still expected */
    uint64_t start;          /* offset of the command in the pipeline's output stream */
    struct request *request; /* for ENTRY_REQUEST; NULL if the request was abandoned */
    /* The name ID for ENTRY_AUTHORISE and ENTRY_SELECT, or the slot + 1 for ENTRY_PRIMING_READ. */
    uint64_t subject;
    size_t body_size; /* of the request */
};

struct pipeline {
    const ikv_client *client;
    struct connection *connection;
    struct ikv_watch *watch; /* the watch that reads the replies without the ring, or NULL */
    redisReader *reader;
    struct value_builder builder;
    uint64_t silent_since_ms; /* the last input, or the start of the wait for a reply */

    /* `out` is sent first, followed by `large_body`, a request body that is not copied to it. */
    struct text out;
    size_t out_offset;
    const char *large_body;
    size_t large_size;
    struct request *large_request; /* the request that owns `large_body` */
    char *large_memory;            /* owns the body if its request was abandoned */
    uint64_t sent;                 /* total bytes taken from the output */

    struct list_node pending;
    struct entry *ring; /* commands that await replies; the capacity is a power of two */
    size_t ring_capacity;
    uint64_t ring_head;      /* sequence number of the oldest entry */
    uint64_t ring_tail;      /* sequence number of the next entry to add */
    size_t body_bytes;       /* of the requests in the ring */
    char *transaction_error; /* the first error among the replies to the current transaction */
    char *reported_error;    /* keeps the last reported transaction_error allocated */
};

/* The pipeline must be zero-initialized. */
bool pipeline_init(struct pipeline *pipeline, const ikv_client *client,
                   struct connection *connection);
void pipeline_free(struct pipeline *pipeline);

static inline uint64_t pipeline_in_flight(const struct pipeline *pipeline) {
    return pipeline->ring_tail - pipeline->ring_head;
}

/* Writes a command of the library itself, and expects its reply. */
bool pipeline_put_internal(struct pipeline *pipeline, enum entry_kind kind, uint64_t subject,
                           unsigned argc, const char *const *argv);
/* Returns the first pending request if the pipeline has room for it, and otherwise NULL. */
struct request *pipeline_next_pending(const struct pipeline *pipeline, size_t max_output);
bool pipeline_put_request(struct pipeline *pipeline, struct request *request);
/* Returns the next bytes to send, which are empty if there is no output. */
struct slice pipeline_output(const struct pipeline *pipeline);
void pipeline_consume(struct pipeline *pipeline, size_t size);

/* Matches the reply in the builder with the oldest entry, which must exist. Returns whether that
 * was the entry's last reply. In that case, the entry has moved from the ring to *done. */
bool pipeline_match_reply(struct pipeline *pipeline, struct entry *done);
/* Returns the request that the next reply belongs to, or NULL. */
struct request *pipeline_oldest_request(struct pipeline *pipeline);
/* Empties the ring one request at a time, and then returns NULL. *is_sent tells whether any byte of
 * the request has left the pipeline. */
struct request *pipeline_pop_request(struct pipeline *pipeline, bool *is_sent);
/* Detaches a request from its ring entry, so that its reply will be discarded. */
void pipeline_orphan(struct request *request);
