/* The state that order.c keeps in requests, handles and the client. Loop thread only. */
#pragma once

#include "base/hash_table.h"
#include "base/list.h"

/* A request's position among the incomplete requests of its handle that use one key. */
struct claim {
    struct hash_node node; /* Only the key's last claim is in handle_order.last_claims. */
    struct claim *previous, *next;
    struct claim *write;     /* the nearest earlier claim of a write, or NULL */
    struct request *request; /* NULL if another claim of the request has the same key */
    struct slice key;        /* in the request's body */
    uint64_t after; /* the predecessor's sequence number that the current attempt names, or 0 */
};

enum order_scope {
    ORDER_NONE,    /* The request takes no part in the order. */
    ORDER_KEYS,    /* It uses the keys of its claims. */
    ORDER_PREFIX,  /* It scans the keys that begin with first_claim.key, and delays no request. */
    ORDER_ALL_KEYS /* It is a clear. */
};

struct order_entry {
    enum order_scope scope;
    bool is_exclusive;    /* It is a write, or a read that has been sent through the log. */
    bool may_be_numbered; /* It is a script or a read that gets a sequence number on demand. */
    bool is_logged_read;
    bool is_numbered_script;
    bool delays_no_write; /* It is a read that cannot go through the log. */
    bool has_later_write; /* It is a read, and a write of one of its keys waits for it. */
    bool is_held;         /* It waits for an earlier request, or is about to check again. */
    bool was_held;
    bool is_stalled;  /* An earlier request on one of its keys has used up the default timeout. */
    bool is_underway; /* An attempt has been routed, and has not failed. */
    bool is_named;    /* A later request has been sent with its current sequence number. */
    bool is_bulk;     /* It follows a predecessor into the lane for large writes. */
    uint32_t n_claims;
    uint32_t n_settled;          /* This many leading claims have nothing left to wait for. */
    uint32_t n_after;            /* the claims whose `after` is set */
    uint64_t position;           /* in the order of the handle's calls */
    uint64_t added_ms;           /* when it took that position */
    uint64_t progress_ms;        /* when a request that it waited for was last answered, or 0 */
    uint64_t attempt;            /* handle_order.counter when it was last routed, or 0 */
    struct list_node link;       /* in handle_order.requests, unless it is a scan */
    struct list_node clear_link; /* in handle_order.clears */
    struct list_node waiters;    /* the requests to check again when it is routed or completes */
    struct claim *claims;
    struct claim first_claim; /* saves an allocation */
};

struct handle_order {
    struct hash_table last_claims;
    struct list_node requests;
    struct list_node clears;
    uint64_t counter;
    uint64_t progress_ms; /* the latest progress_ms of its requests */
    size_t n_held;
    size_t n_logged_reads;
    size_t read_bytes; /* estimates the size of a logged read's result; 0 before the first one */
    bool is_probing;
};

enum order_support { ORDER_UNKNOWN, ORDER_SUPPORTED, ORDER_UNSUPPORTED };

struct client_order {
    enum order_support support; /* whether the cluster accepts ONCE ... AFTER */
    uint64_t next_probe_ms;
    bool has_woken; /* order.c has added requests to client->to_route */
};
