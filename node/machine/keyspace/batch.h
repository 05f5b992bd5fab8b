/* The internals of batches, which only the keyspace uses. A command that opens a collection outside
 * a batch gets an implicit one, which commits when its handler returns. */
#pragma once

#include "node/machine/keyspace/companion.h"

enum { STAGED_EVENTS_MAX = 8 };

struct collection {
    struct collection *next;      /* in the batch */
    struct collection *next_used; /* by the running handler */
    struct staged_key *staged;
    uint8_t type;
    bool is_used;
    bool is_notified;
    bool replaces;       /* see collection_replace(); reset once that is staged */
    bool is_copy;        /* the same, but never reset */
    struct buffer value; /* the stored head, or empty for a new collection */
    struct page_set pages;
    struct forest *forest;
};

struct staged_key {
    struct hash_node node;
    struct staged_key *next;
    struct key stored;
    struct key current; /* after the writes so far */
    bool has_value;     /* `value` or `collection` replaces the stored value */
    bool is_due;        /* see BATCH_EXPIRES_AT_COMMIT */
    uint8_t n_events;
    uint8_t events[STAGED_EVENTS_MAX]; /* from collection_notify() */
    struct slice value;                /* points into a command, or to `copy` */
    struct buffer copy;
    struct collection *collection; /* the current contents, if they have been opened */
};

struct write_batch {
    /* Most batches have one key, which needs neither an allocation nor the table. */
    struct staged_key first;
    struct staged_key *last; /* NULL while the batch is empty */
    struct hash_table others;
    struct collection *collections;
    struct collection *used;
    const struct staged_key *notified_first; /* see collection_notify_first(); may be NULL */
    int64_t growth;                          /* of the project's usage */
    /* The growth has passed the quota check. Another check could purge further keys. */
    bool is_checked;
    bool is_implicit;
    bool waives_quota;    /* for the running handler */
    uint64_t work;        /* what remained of the budget when the batch began */
    uint64_t lookup_work; /* what its lookups were charged */
    enum batch_expiry expiry;
};

/* Adds a key to the batch if it is new. Appends the key's string or stored head unless `value` is
 * NULL or its collection is open. */
struct staged_key *batch_find(struct operation *op, struct slice name, struct buffer *value);
/* Records a key's new state, of which `after` has the existence, type, size and expiry time. */
void batch_stage(struct operation *op, struct staged_key *staged, struct key after);
