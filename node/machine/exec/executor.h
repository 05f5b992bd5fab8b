/* Executes log entries and reads on the layers below it. */
#pragma once

#include "node/machine/exec/check_sampling.h"
#include "node/machine/exec/credits.h"
#include "node/machine/exec/once/once_table.h"
#include "node/machine/scan/listings.h"

struct executor {
    struct catalog *catalog;
    struct keyspace *keyspace;
    struct scans *scans;
    struct once once;
    struct credits credits;
    uint64_t read_budget_bytes;
    unsigned level_max; /* see machine_options */
    struct check_sampling sampling;
    struct {
        bool has_begun;
        bool totals_were_sound;
        bool rows_were_sound;
        size_t next_project; /* the position in projects.by_id where the next recount begins */
    } entry_check;           /* see persist/entry_check.h */
};

struct apply_options {
    machine_result_cb on_result; /* may be NULL */
    void *data;
    /* Cached rows beyond this size are evicted between commands, so that the freed memory is reused
     * while it is in the CPU cache. UINT64_MAX disables that. */
    uint64_t rows_limit;
    uint64_t unflushed_limit; /* No further entry begins while the unflushed rows exceed this. */
    /* If checks_enabled(), this is called after each entry. It may be NULL. */
    void (*check)(struct executor *executor);
};

/* These implement the functions of machine.h and mirror.h with the corresponding names. */
enum error_code executor_apply(struct executor *executor, const struct machine_entry *entries,
                               unsigned n, const struct apply_options *options,
                               struct error *error);
enum error_code executor_execute(struct executor *executor, const struct command *command,
                                 uint64_t version, struct result *result, struct error *error);
enum error_code executor_read(struct executor *executor, const struct command *commands, unsigned n,
                              struct result *results, unsigned *n_done, struct error *error);
bool executor_reads_memory_only(const struct executor *executor, const struct slice *commands,
                                unsigned n);
bool executor_changes_memory_only(const struct executor *executor, struct slice batch);

/* Counts the sessions in the shard's digest, and updates state.next_expiry_ms. */
enum error_code executor_update_state(struct executor *executor, struct error *error);
/* Returns the replay cost of changing all unflushed rows. */
uint64_t executor_change_us(const struct executor *executor);
