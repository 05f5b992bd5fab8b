/* The types that all layers of the state machine share with its callers: see machine.h. */
#pragma once

#include "base/limits.h"
#include "base/threshold.h"
#include "node/lsm/row/work_meter.h"
#include "node/machine/codec/command.h"

enum {
    MACHINE_LEVEL_2 = 2,
    MACHINE_LEVEL_3 = 3,
    MACHINE_LEVEL_4 = 4,
    MACHINE_LEVEL_5 = 5,
    MACHINE_LEVEL_6 = 6,
    MACHINE_LEVEL_7 = 7,
    MACHINE_LEVEL_8 = 8,
    MACHINE_LEVEL_MAX = MACHINE_LEVEL_8
};
enum { MACHINE_PURGE_STEP = 4096 };
/* The highest value of machine_read_bytes(). The last result of a batch may exceed the limit. */
#define MACHINE_READ_BYTES (8 * MIB)
/* A step also ends once it has removed this many bytes, so that no batch takes seconds. */
#define MACHINE_PURGE_BYTES (64 * MIB)

/* The keys that have an expiry time: see catalog/expiring.h. */
struct expiring_keys {
    uint64_t count;
    uint64_t expiry_sum_s; /* the sum of their expiry times, in seconds */
};

static inline uint64_t expiring_average_ttl_ms(struct expiring_keys keys, uint64_t now_ms) {
    uint64_t at_ms = keys.count > 0 ? keys.expiry_sum_s / keys.count * 1000 : 0;
    return at_ms > now_ms ? at_ms - now_ms : 0;
}

struct machine_state {
    uint64_t applied_index;
    uint64_t applied_term;
    uint64_t config_index; /* index of the entry that `config` came from, 0 when none */
    uint64_t clock_ms;
    unsigned level;            /* feature level */
    unsigned split_steps;      /* slot_map_steps() of machine_slots() */
    uint64_t digest;           /* order-independent digest of all live rows and projects */
    uint64_t credentials;      /* the part of the digest that covers named credentials */
    uint64_t limits;           /* the sum of the digests of all projects' settings */
    uint64_t next_expiry_ms;   /* this replica's lower bound; 0 when nothing expires */
    uint64_t next_eviction_ms; /* when a leader should search for victims, or 0; not replicated */
    uint64_t keys;             /* in all projects, including expired keys that are not purged yet */
    uint64_t used_bytes;       /* the size of those keys and their values */
    uint64_t expired_keys;     /* purged since this replica was opened; not replicated */
    uint64_t evicted_keys;     /* counted in the same way */
    uint64_t page_bytes;       /* the size of the rows of companions and of usage */
    uint64_t garbage_ms;       /* when the last unfinished garbage row or receipt is due again */
    uint64_t projects;         /* includes the projects that hold scripts */
    uint64_t sessions;         /* idempotency sessions */
    uint64_t session_bytes;    /* their size, as counted toward the limit */
    uint64_t session_memory_bytes; /* their footprint; see exec/once/once_table.h */
    uint64_t unflushed_rows;       /* rows that the next flush writes */
    bool has_many_rows;            /* unflushed rows use much of the row memory */
    bool is_full;                  /* entries should wait for the running flush to free memory */
    uint64_t flushed_index;        /* of the last flush */
    uint64_t replay_us;            /* see machine_apply() */
    uint64_t change_us;            /* growth of replay_us if every unflushed row changes again */
    uint64_t unflushed_bytes; /* of the unflushed entries or pages, which predicts file growth */
    uint64_t memtable_bytes;  /* the memory of the unflushed rows */
    uint64_t logged_bytes;    /* of the unflushed entries alone */
    uint64_t grown_bytes;     /* the net growth of the live data since the last flush */
    bool lacks_space;         /* see machine_note_lack_of_space() */
    uint64_t stranded_bytes;  /* while lacks_space holds, the memory beyond that of is_full */
    int64_t wall_offset_ms;   /* see machine_set_wall_offset(); not replicated */

    uint64_t scripts; /* the part of `keys` that is cached scripts */
    struct expiring_keys expiring;
    bool is_counting_expiring; /* `expiring` does not cover all keys yet */

    uint64_t returned_elements; /* from receipts, since this replica was opened; not replicated */
    bool has_repaired_digests;  /* when this replica was opened; see persist/digest_repair.h */
};

enum machine_entry_kind {
    MACHINE_COMMANDS = 1, /* payload is a command batch */
    MACHINE_BARRIER = 2,  /* no payload */
    MACHINE_CONFIG = 3    /* payload is an encoded Raft configuration, kept as it is */
};

struct machine_entry {
    uint64_t index;
    uint64_t term;
    enum machine_entry_kind kind;
    struct slice payload;
};

/* Called during machine_apply() for each command of a batch, in order. The callee may move the
 * result's data out (and zero the buffer); what is left is freed. */
typedef void (*machine_result_cb)(void *data, uint64_t index, struct gateway_request_id request_id,
                                  struct result *result);

/* A project's part of a job: see budget_extra_work(). */
struct extra_work {
    struct slice project; /* points into a command of the job */
    uint64_t units;
    uint64_t us;       /* the estimated time, which a worker thread replaces with its measurement */
    bool lacks_permit; /* One of its reads has paused: see machine_work.acquire_permit. */
    bool has_client_read; /* A read job has done more than fetch rows for scripts. */
};

struct machine_work {
    struct work_meter meter;
    struct extra_work *extra; /* The owner frees this. */
    unsigned n_extra;
    unsigned extra_capacity;
    uint64_t paused_project; /* The reads of the project with this digest_seed() pause; may be 0. */
    /* Unless NULL, this is called before an entry or a read holds more than `unreserved_bytes`. It
     * may wait. It may return false only for a read, which then pauses. */
    bool (*acquire_permit)(struct machine_work *work);
    /* Unless NULL, this is called before machine_apply_until_full() stops at an entry. It may wait,
     * and returns true if the entry is to be applied anyway. */
    bool (*may_overfill)(struct machine_work *work, const struct machine_entry *entry);
    /* Unless NULL, the first is called before a request without a slot copies a value larger than
     * `unreserved_bytes`, and may wait. The second is called when a request with a slot ends, or
     * ends its turn because the third has returned true. The first two maintain `has_value_slot`.
     * See node/worker/value_slots.h. */
    void (*acquire_value_slot)(struct machine_work *work);
    void (*return_value_slot)(struct machine_work *work);
    bool (*is_value_slot_awaited)(const struct machine_work *work);
    bool has_value_slot;
    void *permit_data;
    uint64_t unreserved_bytes;
    /* The entry that is being applied, and its operation (from 1; 0 between operations). Other
     * threads and signal handlers read them. */
    _Atomic uint64_t index;
    _Atomic uint32_t operation;
};

/* Returns the size of the results at which a batch of reads ends, and also a job with several
 * batches. A job can therefore wait for a value slot with almost twice as much, which must fit into
 * its shard's share. Accepts NULL. */
static inline uint64_t machine_read_bytes(const struct machine_work *work) {
    uint64_t half_share = work != NULL ? work->unreserved_bytes / 2 : 0;
    uint64_t most = THRESHOLD(MACHINE_READ_BYTES);
    return half_share > 0 && half_share < most ? half_share : most;
}

static inline bool expiry_is_exact(const struct machine_state *state) {
    return state->level >= MACHINE_LEVEL_4;
}

/* Returns the earlier of two times, where 0 means never. */
static inline uint64_t expiry_earlier(uint64_t a_ms, uint64_t b_ms) {
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

static inline bool expiry_is_due(uint64_t expires_at_ms, uint64_t now_ms) {
    return expires_at_ms != 0 && expires_at_ms <= now_ms;
}

static inline enum error_code corruption_error(const char *path, const char *what,
                                               struct error *error) {
    return error_set(error, ERROR_CORRUPT, "%s is corrupt: %s; see docs/corruption.md", path, what);
}
