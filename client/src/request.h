/* Requests: what one is, and how it is handed over and back. */
#pragma once

#include "client/src/client.h"
#include "client/src/text.h"
#include "client/src/value.h"

enum request_state {
    REQUEST_NEW,     /* not routed yet */
    REQUEST_WAITING, /* in a list, or until its timer fires */
    REQUEST_SENT,    /* in a connection's ring */
    REQUEST_OVER     /* its reply is set; route.c ends it */
};

struct request {
    struct ikv_reply reply; /* first: ikv_reply_free() frees the request */
    struct list_node link;  /* in the list that it waits in */
    struct list_node live_link;
    struct timer timer;
    enum request_state state;
    ikv_client *client; /* once handed over */

    /* Set by the maker. */
    struct ikv_project *project;      /* one reference, or NULL */
    char node_name[CLIENT_NAME_SIZE]; /* for that node only; "": any */
    bool is_write;                    /* picks the purpose */
    bool wants_once;                  /* to be numbered where the server can */
    bool retry_safe;                  /* changes nothing: may be sent again whatever became of it */
    bool no_retry;                    /* fails with its connection */
    bool ends_busy;                   /* -BUSY ends it: another project may fare better */
    bool is_internal;                 /* the library's own */
    bool is_waited_for;               /* the callback is the library's own */
    bool wants_topology;              /* ikv_topology(): answered by the client */
    uint32_t commands;                /* of a transaction; 0: a single command */
    uint32_t argc;                    /* of a single command */
    const char *body;                 /* encoded arguments, or whole commands of a transaction */
    size_t body_size;
    char *body_memory; /* to free, or NULL when it stands behind the struct */
    uint64_t deadline_ms;
    ikv_callback callback;
    void *data;

    /* Where it is. */
    struct connection *connection; /* REQUEST_SENT: over which */
    uint64_t number;               /* of its entry in the connection's ring */
    bool control;                  /* goes over the control purpose */
    bool to_leader;                /* a read that replicas are too old for */
    bool redirect;                 /* the node is to answer -MOVED instead of forwarding */
    unsigned attempts;
    unsigned redirects;
    bool maybe_done; /* an attempt ended with an unknown outcome */
    int why;         /* why it is sent again; kept for the deadline */

    /* Its number. */
    struct once *once; /* one reference, or NULL */
    struct list_node once_link;
    uint64_t sequence;
};

/* A request for a command, encoded. `project` gets a reference; NULL without memory. Checks
 * nothing. */
struct request *request_new(struct ikv_project *project, size_t argc, const ikv_bytes *argv);
/* One for `commands` encoded commands, which are copied. */
struct request *request_new_transaction(struct ikv_project *project, uint32_t commands,
                                        const void *body, size_t size);
void request_free(struct request *request);
/* Appends an encoded command, header and all; false without memory. */
bool request_append_command(struct text *out, size_t argc, const ikv_bytes *argv);

/* Hands a request to the client's thread. On failure the request still belongs to the caller. */
int request_submit(ikv_client *client, struct request *request, uint32_t timeout_ms,
                   ikv_callback callback, void *data);
/* The first half of that. With IKV_OK the client's mutex is locked, and the caller has to see to it
 * that the request reaches the loop. */
int request_admit(ikv_client *client, struct request *request, uint32_t timeout_ms,
                  ikv_callback callback, void *data);

/* The rest: the client's thread. */

/* For the library's own requests. */
void request_submit_internal(ikv_client *client, struct request *request, uint64_t timeout_ms,
                             ikv_callback callback, void *data);
/* It is over, and no connection knows it: route.c ends it, soon. `text` may be NULL. */
void request_end(struct request *request, int error, const char *text);
/* The same with the reply that it has. */
void request_end_answered(struct request *request);
/* The attempt ended without a reply; `sent`: it may have been carried out. Ends it, or has it
 * routed again. */
void request_lost(struct request *request, bool sent, int error, const char *text);
/* Why it is not done yet; told if the deadline comes first. */
void request_note_why(struct request *request, int error, const char *text);
/* Has it routed again, after a delay. */
void request_park(struct request *request, uint64_t delay_ms);
/* The same, when it was tried and failed: after a time that grows. `why` is the error it ends with
 * if the deadline comes first. */
void request_retry(struct request *request, int why, const char *text);
/* Into a list of those that somebody will have routed again. */
void request_wait(struct request *request, struct list_node *list);
/* Calls back; then the request is freed, unless the reply is kept. For route.c. */
void request_call_back(struct request *request);
