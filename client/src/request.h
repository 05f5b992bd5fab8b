/* Creates requests, submits them to the event loop, and retries or completes them. */
#pragma once

#include "client/src/client.h"
#include "client/src/text.h"
#include "client/src/value.h"

enum { REQUEST_BULK_SIZE = 256 * 1024 }; /* writes of at least this size use a separate lane */

enum request_state {
    REQUEST_NEW,      /* not routed yet */
    REQUEST_WAITING,  /* waiting in a list or for its timer */
    REQUEST_SENT,     /* in a pipeline's ring */
    REQUEST_COMPLETED /* the reply is set, and route.c will run the callback */
};

struct request {
    struct ikv_reply reply; /* must be first, because ikv_reply_free() frees the whole request */
    struct list_node link;  /* links the request into the list that it waits in */
    struct list_node active_link;
    struct timer timer;
    enum request_state state;
    ikv_client *client; /* set on submission */

    /* The creator of the request sets these fields. */
    struct ikv_project *project;         /* holds a reference; may be NULL */
    char node_name[CLIENT_ADDRESS_SIZE]; /* the target node, or empty for any node */
    bool is_write;                       /* route the request as a write */
    bool wants_idempotency; /* send as an idempotent write if the server supports that */
    bool retry_safe;        /* may be resent even if an earlier attempt was executed */
    bool no_retry;          /* fail instead of retrying if the connection fails */
    bool fails_on_busy;     /* do not retry after -BUSY, because another project may succeed */
    bool is_internal;       /* issued by the library, not by the application */
    bool is_blocking;       /* the callback only wakes a blocked caller */
    bool refuses_tokens;    /* a node command that would act on the project of a token */
    bool wants_topology;    /* ikv_topology(), which the client answers from its cache */
    /* Identifies the project that a node command names, or is 0. The command waits for that
     * project's shard, so it must not share a lane with the commands about other projects. */
    uint64_t named_project;
    uint32_t commands; /* number of commands in a transaction, or 0 for a single command */
    uint32_t argc;     /* number of arguments of a single command */
    const char *body;  /* encoded arguments, or whole commands of a transaction */
    size_t body_size;
    char *body_memory; /* the body's allocation, or NULL if the body follows the struct */
    uint64_t deadline_ms;
    bool has_default_timeout;
    ikv_callback callback;
    void *data;

    /* Routing and retry state. */
    enum purpose purpose;
    struct pipeline *pipeline; /* valid in the state REQUEST_SENT */
    uint64_t number;           /* identifies the request's entry in the pipeline's ring */
    bool control;              /* use the PURPOSE_CONTROL connection */
    bool to_leader;            /* retry this read on the leader, because a replica was stale */
    bool redirect;             /* ask the node to reply -MOVED instead of forwarding */
    uint64_t guessed_ms;       /* when the read was queued for a node that may not lead, or 0 */
    unsigned attempts;
    unsigned redirects;
    bool maybe_applied; /* an attempt ended with an unknown outcome */
    int last_error;     /* the error that caused the last retry; reported on timeout */

    /* The idempotency session and the sequence number of a write. */
    struct once *once; /* holds a reference; may be NULL */
    struct list_node once_link;
    uint64_t sequence;
    uint64_t numbered_at_age_ms;

    struct order_entry order;
};

/* Encodes a command as a request without validating it, and takes a reference to `project`. Returns
 * NULL if out of memory. */
struct request *request_new(struct ikv_project *project, size_t argc, const ikv_bytes *argv);
/* Creates a transaction request from `commands` encoded commands. Copies `body`. */
struct request *request_new_transaction(struct ikv_project *project, uint32_t commands,
                                        const void *body, size_t size);
/* Like request_new(), for a read that is sent once over the control connection of `node`. */
struct request *request_new_control(const struct node *node, struct ikv_project *project,
                                    size_t argc, const ikv_bytes *argv);
void request_free(struct request *request);
/* Appends a command as a complete RESP array. Returns false if out of memory. */
bool request_append_command(struct text *out, size_t argc, const ikv_bytes *argv);

/* Submits a request to the event loop. On failure, the caller still owns the request. */
int request_submit(ikv_client *client, struct request *request, uint32_t timeout_ms,
                   ikv_callback callback, void *data);
/* Checks the client's limits and sets the deadline, but does not queue the request. On IKV_OK,
 * returns with the client's mutex locked, and the caller must pass the request to the loop. */
int request_admit(ikv_client *client, struct request *request, uint32_t timeout_ms,
                  ikv_callback callback, void *data);

/* Only the thread that runs the loop may call the functions below. */

/* Submits a request of the library itself, which does not count against the client's limits. */
void request_submit_internal(ikv_client *client, struct request *request, uint64_t timeout_ms,
                             ikv_callback callback, void *data);
/* Fails a request that is not in a connection's ring. route.c runs the callback later. `text` may
 * be NULL. */
void request_end(struct request *request, int error, const char *text);
/* Fails a request that `refuses_tokens` because the node requires a login. */
void request_end_without_login(struct request *request);
/* Like request_end(), but keeps the reply that is already stored in the request. */
void request_end_answered(struct request *request);
/* Retries or fails a request whose connection was lost. `sent` means that the server may have
 * executed it. */
void request_on_connection_lost(struct request *request, bool sent, int error, const char *text);
/* Records the error to report if the request times out. */
void request_note_error(struct request *request, int error, const char *text);
/* Schedules the request to be routed again after `delay_ms`. */
void request_park(struct request *request, uint64_t delay_ms);
/* Schedules a retry with exponential backoff. `last_error` is the error to report if the request
 * times out first. */
void request_retry(struct request *request, int error, const char *text);
/* Moves the request to a wait list. The owner of the list must resume it. */
void request_wait(struct request *request, struct list_node *list);
/* Returns the project of a waiting request that is most likely to get a prompt answer to a shared
 * request, or NULL. */
struct ikv_project *request_pick_project(const struct list_node *waiting);
/* Runs the callback, and frees the request unless the callback took the reply. Only route.c calls
 * this. */
void request_call_back(struct request *request);
