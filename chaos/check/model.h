/* The sequential models of what chaos/workload does. */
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

/* What the models know beside the operations. */
struct model_context {
    struct history *history; /* gets the texts that commands make of others */
    bool is_project;         /* the unit is a project, not a key */
    uint64_t early_ns;       /* how much too early a key may go, */
    uint64_t late_ns;        /* ... and how much too late; TIME_NEVER for any */
    uint64_t late_from;      /* ns: nothing needs to be gone before this time */
    uint64_t steady_late_ns; /* how late a key may go under one leader, even before `late_from` */
    double drift;            /* share of a time to live that clocks may be off */
    const struct doubt *doubts;
    size_t n_doubts;
    int64_t total; /* bank, quota: of this unit, from its "open" */
};

/* Commands on keys: where values are unique, where they are not, and on several keys at once. */
extern const struct model model_unique;
extern const struct model model_key;
extern const struct model model_store;
extern const struct model model_quota; /* a project: open, set, delete, info */
extern const struct model model_bank;  /* a project: open, transfer, read */

enum { MODEL_KEYS = 16 /* keys of a project that is checked as a whole */ };

struct op_times model_times(const struct op *op);
/* The number at the end of a key's name; MODEL_KEYS when there is none below that. */
unsigned model_key_slot(struct slice key);
