/* Sequential models of the workloads in chaos/workload. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "chaos/check/history.h"
#include "chaos/check/search.h"

enum { MODEL_TEXT = 240 };

/* Why expiry may be imprecise during a period: see docs/replication.md. */
enum doubt_kind {
    DOUBT_WRONG_CLOCKS, /* keys that lived then may expire at any time, or never */
    DOUBT_WALLS_COUNT,  /* wall clocks may have set the time: earlier keys may expire early */
    DOUBT_NEW_LEADER    /* or a feature level below 4: `late_ns` applies, not `steady_late_ns` */
};

struct doubt {
    uint64_t from; /* ns */
    uint64_t to;
    enum doubt_kind kind;
};

/* The parameters of a model. */
struct model_context {
    struct history *history; /* also stores the values that commands compute */
    bool is_project;         /* the unit is a project, not a key */
    uint64_t early_ns;       /* how early a key may expire */
    uint64_t late_ns;        /* how late a key may expire; TIME_NEVER for no limit */
    uint64_t late_from;      /* No key has to expire before this time, in ns. */
    /* How late a key may expire under one leader, even before `late_from`. */
    uint64_t steady_late_ns;
    double drift; /* allowed clock error, as a fraction of the TTL */
    const struct doubt *doubts;
    size_t n_doubts;
    int64_t total; /* the total from the "open" of a bank or quota project */
};

/* Models of key commands: with unique values, with arbitrary values, and on multiple keys. */
extern const struct model model_unique;
extern const struct model model_key;
extern const struct model model_store;
extern const struct model model_collections; /* like model_store, with collections as values */
extern const struct model model_quota;       /* a project: open, set, delete, info */
extern const struct model model_bank;        /* a project: open, transfer, read */

enum { MODEL_KEYS = 16 /* keys of a project that is checked as a whole */ };

struct op_times model_times(const struct op *op);
/* Returns the number at the end of a key, or MODEL_KEYS if it is missing or too large. */
unsigned model_key_slot(struct slice key);

/* Applies an update or a query to the values of its keys, where 0 is a missing key. Returns whether
 * its reply matches. */
bool model_collection_step(struct texts *texts, const struct op *op, uint32_t *value,
                           uint32_t *other);
void model_collection_describe(struct slice value, struct buffer *out);
