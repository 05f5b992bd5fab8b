/* The Raft log of one node. All Raft groups share one append-only, segmented log, so that a single
 * fdatasync persists the pending entries, terms and votes of every group (group commit).
 *
 * Call all functions on the event loop. A dedicated log thread writes and syncs, and completions
 * run on the event loop in request order.
 *
 * A failed write or sync is fatal, because the state of the disk is unknown afterwards. A full disk
 * is the exception: it is detected while the next segment is prepared, before anything has been
 * acknowledged. See log_has_space().
 *
 * raft/log/log_format.h describes the format, and raft/README.md explains recovery. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"
#include "base/histogram.h"
#include "base/limits.h"
#include "base/payload.h"

struct uv_loop_s;
struct log;

struct log_options {
    const char *dir;       /* directory of the segments; created when missing */
    unsigned n_groups;     /* group count at bootstrap; see log_add_groups() */
    uint64_t segment_size; /* bytes, at least LIMIT_SEGMENT_SIZE_MIN, rounded up to 4 KiB */
    uint64_t cache_size;   /* bytes of recent entries kept in memory, all groups together */
    uint64_t identity;     /* random incarnation of the data directory, stamped into segments */
    /* Set if this node has had a log before. A missing log is then ERROR_CORRUPT, because a node
     * that lost its votes and entries must not participate under its old identity. */
    bool must_exist;
    uint64_t max_ahead_size; /* lowers LOG_AHEAD_SIZE, unless it is 0 */
    uint64_t backlog_size;   /* see log_is_backlogged(); 0 means no limit */
};

enum log_entry_kind {
    LOG_ENTRY_COMMAND = 1, /* same numbers as libraft's raft_entry_type */
    LOG_ENTRY_BARRIER = 2,
    LOG_ENTRY_CHANGE = 3
};

struct log_entry {
    uint64_t term;
    enum log_entry_kind kind;
    struct payload *payload; /* never NULL, may have size 0 */
};

/* Identifies an entry in a group's log. Index 0 means no entry. */
struct log_position {
    uint64_t index;
    uint64_t term;
};

/* Orders positions as Raft elections do: by term, then by index. */
static inline bool log_position_is_before(struct log_position a, struct log_position b) {
    return a.term != b.term ? a.term < b.term : a.index < b.index;
}

/* A group's persistent Raft state. If the group has no entries, first == last + 1. `first - 1` and
 * `base_term` then identify where its log was truncated or reset, and both are 0 for a new
 * group. */
struct log_group_state {
    uint64_t term;      /* current term */
    uint64_t voted_for; /* node id voted for in `term`, or 0 */
    uint64_t first;     /* index of the first retained entry */
    uint64_t last;      /* index of the last entry */
    uint64_t base_term; /* term of the entry at first - 1, 0 when unknown */
};

/* A durability request. The caller owns the memory until `done` has run. */
struct log_request {
    void (*done)(struct log_request *request);
    void *data;
    struct log_request *next; /* for the log's own use */
};

/* Opens or creates the log and replays it. A torn tail (an invalid record in the last, unsynced
 * batch) is discarded. An invalid record followed by later batches is ERROR_CORRUPT, reported with
 * its segment and offset. Segments of another data directory are ERROR_MISMATCH. On error, *log is
 * NULL. Completions run on `loop`. */
enum error_code log_open(struct log **log, struct uv_loop_s *loop,
                         const struct log_options *options, struct error *error);

/* Writes the pending requests, seals the tail and stops the log thread. `closed` runs on the event
 * loop after the last completion, and the log is freed when it returns. */
void log_close(struct log *log, void (*closed)(void *data), void *data);

/* Raises the number of groups to at least `n_groups`. New groups are empty, and adding them writes
 * nothing to disk. */
void log_add_groups(struct log *log, unsigned n_groups);
/* Returns the number of groups. After a restart, this includes added groups that have records on
 * disk. */
unsigned log_groups(const struct log *log);

struct log_group_state log_state(const struct log *log, unsigned group);

/* Returns the disk space used by the group's entries. */
uint64_t log_group_bytes(const struct log *log, unsigned group);

/* Looks up an entry's term and kind. Returns false if the log does not contain `index`. Also
 * returns the term of entry `first - 1` if it is known, with *kind set to 0. */
bool log_lookup(const struct log *log, unsigned group, uint64_t index, uint64_t *term,
                enum log_entry_kind *kind);

/* Returns the size of an entry's payload, or 0 if the log does not contain `index`. */
uint64_t log_entry_size(const struct log *log, unsigned group, uint64_t index);

/* Queues `n` entries for `group`, starting at index `first`, which must not leave a gap. Existing
 * entries at or after `first` are replaced, which is how Raft discards a conflicting suffix. The
 * log takes its own references to the payloads, and the entries are readable immediately. The
 * optional `request` completes when they and all earlier requests are durable. */
void log_append(struct log *log, unsigned group, uint64_t first, const struct log_entry *entries,
                unsigned n, struct log_request *request);

/* Queues the group's new term and vote. */
void log_set_vote(struct log *log, unsigned group, uint64_t term, uint64_t voted_for,
                  struct log_request *request);

/* Discards all entries of the group after a snapshot installation. The log continues after the
 * entry (`index`, `term`), or from the beginning if both are 0. The current term and vote are
 * kept. */
void log_reset(struct log *log, unsigned group, uint64_t index, uint64_t term,
               struct log_request *request);

/* Truncates the group's log up to and including `index`. The truncation is persisted lazily, so a
 * crash may undo it, but later entries are never lost. Segments that no group needs are removed or
 * recycled. */
void log_truncate_prefix(struct log *log, unsigned group, uint64_t index);

/* Runs the available completions. Called at the end of a loop iteration, so that the messages they
 * produce are sent in the same iteration. */
void log_run_completions(struct log *log);

/* Submits the pending requests to the log thread. Called once at the end of each loop iteration, so
 * that they share one sync. Requests of several iterations accumulate while a sync is in
 * progress. */
void log_submit_pending(struct log *log);

/* Returns true if recent syncs took a millisecond or more on average. */
bool log_syncs_slowly(const struct log *log);

/* Returns true if the records that wait for the disk exceed `times` log_options.backlog_size. */
bool log_is_backlogged(const struct log *log, unsigned times);

/* Returns a cached entry with a new payload reference, or false on a cache miss. Never reads the
 * disk. LOG_ENTRY_CHANGE entries are always cached. */
bool log_cached(const struct log *log, unsigned group, uint64_t index, struct log_entry *entry);

/* log_keep_cached_from() declares that the entries of `group` at and after `index` will be read
 * soon. They stay cached until the cache exceeds its size by LOG_AHEAD_SIZE. Otherwise a few large
 * concurrent writes would evict each other and be read back from disk to be applied and replicated.
 */
#define LOG_AHEAD_SIZE (112 * MIB)
void log_keep_cached_from(struct log *log, unsigned group, uint64_t index);

/* Reads entries [first, first + n) in the background. The result has at most `max_bytes` of
 * payload, but at least one entry. `done` runs on the event loop and takes ownership of the payload
 * references; the array is freed when it returns. On failure, `n` is 0. ERROR_CORRUPT reports a
 * corrupt record, and ERROR_INVALID a range that was overwritten, reset or truncated during the
 * read. Reads of several megabytes run one at a time, which bounds their memory. */
typedef void (*log_read_done)(void *data, enum error_code code, uint64_t first,
                              struct log_entry *entries, unsigned n);
void log_read(struct log *log, unsigned group, uint64_t first, unsigned n, uint64_t max_bytes,
              log_read_done done, void *data);

/* Returns false while the disk has no space for the next segment. The caller must then reject new
 * entries; terms and votes still fit into a reserve. The log retries the allocation every second.
 * Requests that were already accepted wait up to a minute for space, after which the process
 * exits. */
bool log_has_space(const struct log *log);
/* Returns true if `bytes` of small entries fit, even if log_has_space() is false. They may use the
 * space reserved for one large value, but not the reserve for terms and votes. */
bool log_has_space_for(const struct log *log, uint64_t bytes);

/* Declares that the disk is nearly full. The log then keeps only one spare file, and relocates the
 * remaining entries of mostly unused segments as early as possible. */
void log_set_disk_low(struct log *log, bool is_short);

/* Declares that some group cannot truncate its entries for a long time. The log then relocates them
 * even out of full segments, so that they do not retain all later segments. */
void log_set_stalled(struct log *log, bool is_stalled);

/* Returns true if the log has more than `max_segments` segments and live entries prevent the
 * removal of the oldest. *group is set to the group with the most entries there, whose log the
 * caller should truncate. */
bool log_pinned_by(const struct log *log, unsigned max_segments, unsigned *group);

struct log_stats {
    uint64_t segments;     /* segment files in use */
    uint64_t bytes;        /* total size of the segments in use */
    uint64_t cache_bytes;  /* payload bytes in the cache */
    uint64_t syncs;        /* fdatasync calls so far */
    uint64_t batches;      /* batches written */
    struct histogram sync; /* how long each fdatasync took */
    uint64_t queued_bytes; /* waiting for the log thread */

    uint64_t latest_batch_ms; /* the time to write and sync the latest batch or seal */
    uint64_t latest_batch_bytes;
};
struct log_stats log_stats(struct log *log);
