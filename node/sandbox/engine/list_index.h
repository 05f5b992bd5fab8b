/* Indexes the lists that a script keeps searching.
 *
 * Job queues call LREM or LPOS once per job, which takes quadratic time. Once the searches of a
 * list have cost several times as much as reading it, the script therefore indexes its elements.
 * LREM then becomes LREMAT, so the replicas do not search either. Any other change invalidates the
 * index, and an element that occurs more than once is still searched for. */
#pragma once

#include "node/sandbox/engine/working_set.h"

enum { LIST_INDEXES_MAX = 32 };

struct list_index {
    struct batch_row *key; /* The index is valid while this row has `is_indexed`. */
    uint64_t search_work;  /* of the searches that the index has not answered */
    uint64_t built_at_work;
    uint64_t bytes;
    uint32_t length; /* when the index was built */
    struct string_set elements;
    uint32_t *positions; /* at that time, by the number in `elements` */
    uint32_t *removed;   /* a Fenwick tree that counts the removals by position */
};

/* The indexes of one script. A zero-initialized struct has none. */
struct list_indexes {
    struct list_index lists[LIST_INDEXES_MAX];
    unsigned count;
    uint64_t bytes;
    struct buffer args;
};

/* Has the effect of working_set_execute(). It may replace the command with an equivalent one for
 * the replicas, which is valid until the next call. */
void list_indexes_execute(struct list_indexes *indexes, struct working_set *set,
                          struct command *command, uint64_t site, struct result *result);
/* Must follow each script, before its batch ends. */
void list_indexes_clear(struct list_indexes *indexes);
