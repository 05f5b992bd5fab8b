/* Groups queued operations into batches, writes and syncs each batch, and starts new segments. The
 * writer is synchronous, does not use libuv, and runs on the log thread.
 *
 * A failed write or sync terminates the process. So does a lack of space for a new segment, once
 * the host has stopped waiting for it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/uio.h>

#include "base/histogram.h"
#include "raft/log/log.h"
#include "raft/log/log_files.h"
#include "raft/log/log_index.h"

enum log_op_type {
    LOG_OP_APPEND,
    LOG_OP_VOTE,
    LOG_OP_RESET,
    LOG_OP_TRUNCATE_PREFIX,
    LOG_OP_RELOCATE,
    LOG_OP_RETIRE
};

struct log_op_entry {
    struct payload *payload; /* the operation owns one reference */
    uint64_t term;
    struct log_location location; /* set when it is written */
    enum log_entry_kind kind;
};

/* A queued log operation. Its creator frees it with log_op_free(). */
struct log_op {
    struct log_op *next;
    struct log_request *request;
    enum log_op_type type;
    unsigned group;
    uint64_t index; /* first entry; vote: node id; retire: segment number */
    uint64_t term;
    uint64_t ticket;          /* identifies an append; see log_index_append() */
    uint64_t bytes;           /* contribution to the log's queued_bytes */
    struct log_location from; /* old location of a relocated entry */
    unsigned n;
    unsigned n_written;
    struct log_op_entry entries[];
};

struct log_op *log_op_new(enum log_op_type type, unsigned group, uint64_t index, uint64_t term,
                          unsigned n_entries);
/* Sets entry `k` of the operation and takes a reference to `payload`. */
void log_op_set_entry(struct log_op *op, unsigned k, uint64_t term, enum log_entry_kind kind,
                      struct payload *payload);
void log_op_free(struct log_op *op);

/* First-in first-out. */
struct log_op_list {
    struct log_op *first;
    struct log_op **end; /* where the next one is linked */
};
void log_op_list_init(struct log_op_list *list);
void log_op_list_push(struct log_op_list *list, struct log_op *op);
struct log_op *log_op_list_pop(struct log_op_list *list);
/* Moves everything in `from` to the end of `to`. */
void log_op_list_move(struct log_op_list *to, struct log_op_list *from);

struct log_writer_stats {
    uint64_t syncs;
    uint64_t batches;
    struct histogram sync;    /* sync durations in microseconds */
    uint64_t recent_sync_us;  /* their exponential moving average */
    uint64_t latest_batch_ms; /* the time to write and sync the latest batch */
    uint64_t latest_batch_bytes;
};

/* Callbacks to the writer's owner. They run on the log thread. */
struct log_writer_host {
    void *context;
    /* Supplies a prepared file, or returns false if there is none. */
    bool (*take_spare)(void *context, struct log_spare *spare);
    /* Waits briefly when the disk has no space for the next segment. Returns true to retry and
     * false to give up. If NULL, the writer never retries. */
    bool (*wait_for_space)(void *context);
    /* Reports a new segment. The host owns `file`, and must keep it open while it is the newest. */
    void (*segment_started)(void *context, uint32_t number, int file, uint64_t size);
    /* Reports that `ops` are durable, and passes their ownership to the host. */
    void (*completed)(void *context, struct log_op_list *ops);
};

/* The position of the next write. */
struct log_tail {
    uint32_t number;
    int file;
    uint64_t size;     /* segment size */
    uint64_t offset;   /* end of its last batch */
    uint64_t sequence; /* sequence number of the next batch */
    bool sealed;       /* no data has been written since the last seal */
};

struct log_writer;

/* Copies files->dir and the `n_groups` states. `n_groups` must be at least files->n_groups. */
struct log_writer *log_writer_new(const struct log_files *files, const struct log_writer_host *host,
                                  const struct log_tail *tail, const struct log_group_state *states,
                                  unsigned n_groups);
void log_writer_free(struct log_writer *writer);

/* Makes all of `ops` durable, in one batch or several, and completes them batch by batch. */
void log_writer_write(struct log_writer *writer, struct log_op_list *ops);
bool log_writer_sealed(const struct log_writer *writer);
/* Writes a seal record, which shows recovery that the last batch was synced. */
void log_writer_seal(struct log_writer *writer);
/* Bytes left in the current segment. */
uint64_t log_writer_free_bytes(const struct log_writer *writer);
struct log_writer_stats log_writer_stats(const struct log_writer *writer);
