/* An open state machine: its layers, files and memory. */
#pragma once

#include "node/machine/exec/executor.h"
#include "node/machine/machine.h"
#include "node/machine/persist/ownership.h"
#include "node/machine/persist/tables.h"

/* The state that a flush writes, captured when it began. */
struct flush {
    struct machine_state state;
    uint64_t replay_us; /* this and `bytes` are the machine's counters at that time */
    uint64_t bytes;
};

struct machine {
    struct catalog catalog;
    struct keyspace keyspace;
    struct scans scans;
    struct executor executor;

    struct tables tables;
    struct ownership *ownership;
    struct row_share share; /* memory that rows may use between calls */
    uint64_t rows_limit;    /* the enforced limit: see machine_enforce_memory_limit() */
    struct row_share filters;
    bool only_reads; /* nothing on disk changes */
    bool is_in_memory;
    /* The stored digests are not checked yet, or their repair is not flushed: see digest_repair.h.
     */
    bool may_have_wrong_digests;
    bool is_flushing;
    bool lacks_space;
    bool is_busy;                 /* the tables are being written: see ownership.h */
    struct flush flush;           /* the running flush */
    struct machine_state flushed; /* as of the last finished flush */
    struct buffer flushed_config;
    struct buffer flush_config; /* as of the running flush */
    uint64_t unflushed_bytes;   /* of entries since the last flush */

    struct file_cache *files;      /* see machine_options */
    struct lsm_snapshot *pinned;   /* keeps the files of machine_export_open() from being deleted */
    struct recount *scrub_recount; /* used only by machine_scrub() */
    struct recount *legacy_recount; /* used only by legacy_format_verify_step() */
};

/* Allocates a machine. The caller opens its files. */
struct machine *machine_new(const struct machine_options *options);
/* Like machine_abandon(), for a machine that has no unfinished recounts. */
void machine_free(struct machine *machine);
/* Opens the LSM tree for writing. See lsm_options for `verify_legacy`. */
enum error_code machine_open_rows(struct machine *machine, const struct machine_options *options,
                                  enum error_code (*verify_legacy)(void *,
                                                                   struct legacy_verify_step,
                                                                   bool *, struct error *),
                                  struct error *error);
/* Evicts cached rows while the rows exceed their memory limit. */
void machine_enforce_memory_limit(struct machine *machine);
/* Updates the Bloom filters' memory usage and limit after the set of files has changed. */
void machine_update_filter_budget(struct machine *machine);
