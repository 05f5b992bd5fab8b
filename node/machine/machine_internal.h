/* Declarations that are private to the state machine. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/lsm/lsm.h"
#include "node/machine/catalog/projects.h"
#include "node/machine/catalog/token_table.h"
#include "node/machine/exec/once_table.h"
#include "node/machine/machine.h"
#include "node/machine/persist/ownership.h"
#include "node/machine/persist/tables.h"
#include "node/machine/scan/scan_cursors.h"

/* The state that a flush writes, captured when it began. */
struct flush {
    struct machine_state state;
    uint64_t replay_us; /* this and `bytes` are the machine's counters at that time */
    uint64_t bytes;
};

/* See expiry.c. Replicas may differ in all of this. */
struct expiry {
    uint64_t purged_ms;          /* the watermark */
    uint64_t saved_ms;           /* the watermark that the database has or is about to get */
    uint64_t batch_purges_at_ms; /* any batch from this time on has to purge something; 0: never */
    uint64_t overdue_ms;         /* see machine_read_overdue_ms() */
    /* For machine_plan_purge(). */
    uint64_t n_written;     /* expiring keys, since the previous search */
    uint64_t unlogged_work; /* of searches since the previous purge entry */
    bool has_backlog;
};

/* See machine_allow_pauses(). */
struct walk_step {
    bool may_pause;
    uint64_t key_bytes; /* of the multi-key reads in this step */
    bool has_paused;
    bool is_admitted;        /* The current command has begun to walk. */
    uint64_t skipped_before; /* lsm_tombstones_skipped() at that point */
    uint64_t work_before;    /* `work` at that point */
    uint64_t work;
    uint64_t work_limit; /* see key_walk_admit() */
    uint64_t projects;   /* one bit, chosen by ID, for each project that has walked */
};

/* The progress of KEYS commands that have paused: see listings.c. */
enum { LISTINGS_MAX = 32 };
struct listings {
    struct listing *items[LISTINGS_MAX];
    unsigned n;
    unsigned used; /* how often the current request has saved a listing */
    uint64_t step;
};

struct machine {
    unsigned shard;
    struct slot_map slots; /* meaningful only after a split */
    struct tables tables;
    struct lsm *lsm;
    struct projects projects;
    struct ownership *ownership;
    struct row_share share; /* memory that rows may use between calls */
    uint64_t rows_limit;    /* the enforced limit: see machine_hold_to_limit() */
    struct once once;
    struct tokens tokens;
    struct expiry expiry;
    struct machine_state state; /* as of the last applied entry */
    bool is_applying;
    struct row_share filters;
    bool only_reads; /* nothing on disk changes */
    bool is_in_memory;
    bool is_flushing;
    bool is_busy;                 /* the tables are being written: see ownership.h */
    struct flush flush;           /* the running flush */
    struct machine_state flushed; /* as of the last finished flush */
    struct buffer flushed_config;
    struct buffer flush_config; /* as of the running flush */
    uint64_t replay_us;         /* see machine_apply() */
    uint64_t unflushed_bytes;   /* of entries since the last flush */
    struct buffer config;
    unsigned level_max;    /* see machine_options */
    uint64_t read_time_ms; /* see machine_set_read_time() */

    struct scan_cursors cursors;
    struct walk_step walks;
    struct listings listings;
    struct machine_work *work;     /* see machine_count_work() */
    struct machine_events *events; /* NULL if events are not recorded */

    struct file_cache *files;      /* see machine_options */
    struct lsm_snapshot *pinned;   /* keeps the files of machine_export_open() from being deleted */
    struct recount *scrub_recount; /* used only by machine_scrub() */
    struct recount *legacy_recount; /* used only by old_form_verify_step() */
};

/* machine.c */

/* Allocates a machine. The caller opens its files. */
struct machine *machine_new(const struct machine_options *options);
/* Like machine_open(), but does not check for a received snapshot. */
enum error_code machine_open_file(struct machine **machine, const struct machine_options *options,
                                  struct error *error);
enum error_code machine_open_rows(struct machine *machine, const struct machine_options *options,
                                  struct error *error);
/* Opens the state that the export holds for reading, on any thread. The new machine takes over the
 * export's files, and must be closed before the shard's own machine. It is NULL on error. */
enum error_code machine_export_open(struct machine_export *export, struct machine **machine,
                                    struct error *error);
/* Completes a machine_replace() that a crash interrupted. */
enum error_code machine_finish_replacement(const struct machine_options *options,
                                           struct error *error);

/* The cost model of replay_us: per entry, per row lookup, per value byte, and for the first change
 * to a stored or a new row since the last flush. */
enum {
    REPLAY_ENTRY_US = 2,
    REPLAY_LOOK_US = 1,
    REPLAY_BYTES_PER_US = 256,
    REPLAY_STORED_US = 1,
    REPLAY_NEW_US = 2
};

/* Flushes without compacting. No other flush may be running. */
enum error_code machine_flush_at_once(struct machine *machine, struct error *error);
/* Flushes and saves the results of compactions, unless everything is flushed. */
enum error_code machine_flush_all(struct machine *machine, struct error *error);
/* Like machine_flush(), for changes that were not made by a log entry. */
enum error_code machine_flush_anyway(struct machine *machine, struct error *error);

/* Returns the replay cost of changing all unflushed rows. */
uint64_t machine_change_us(const struct machine *machine);

/* Counts work toward the current job. Other shards may run before this returns. */
static inline void machine_meter_work(struct machine *machine, uint64_t us) {
    work_meter_add(machine->work != NULL ? &machine->work->meter : NULL, us);
}

/* The same, and counts it toward replay_us if an entry is being applied. */
static inline void machine_note_work(struct machine *machine, uint64_t us, uint64_t bytes) {
    machine_meter_work(machine, us + bytes / REPLAY_BYTES_PER_US);
    if (machine->is_applying) {
        machine->replay_us += us + bytes / REPLAY_BYTES_PER_US;
    }
}

/* Evicts cached rows while the rows exceed their memory limit. */
void machine_hold_to_limit(struct machine *machine);
/* Evicts between commands, so that the freed memory is reused while it is in the CPU cache. */
void machine_make_room(struct machine *machine);
/* Updates the Bloom filters' memory usage and limit after the set of files has changed. */
void machine_share_filters(struct machine *machine);

/* old_form.c */

/* Converts the closed legacy database at options->path to the current format. Its rows stay in
 * place until compactions replace them. A crash leaves either the complete old database or the
 * complete new one. */
enum error_code old_form_convert(const struct machine_options *options, struct error *error);
/* Implements lsm_options.verify_legacy for the machine `data`. */
enum error_code old_form_verify_step(void *data, struct legacy_step step, bool *is_done,
                                     struct error *error);
/* Loads a read-only machine from a legacy file whose tables are already open. */
enum error_code old_form_load(struct machine *machine, const char *path, struct error *error);

/* recount.c */

/* Begins a recount of a machine that is open only for reading. The recount takes ownership of the
 * machine, even on error, when *recount is NULL. */
enum error_code recount_begin(struct recount **recount, struct machine *machine,
                              struct error *error);
/* Reads about *bytes of rows, and sets *bytes to the amount read. After the last step or an error,
 * the function frees the recount and sets *recount to NULL. */
enum error_code recount_step(struct recount **recount, uint64_t *bytes, struct error *error);
/* Frees an unfinished recount and sets *recount to NULL, which it may be already. */
void recount_cancel(struct recount **recount);

/* load.c */

/* Reads everything that is kept in memory from the tables. */
enum error_code machine_load(struct machine *machine, struct error *error);
/* ERROR_MISMATCH unless the meta row names this cluster and shard. */
enum error_code machine_check_identity(struct machine *machine,
                                       const struct machine_options *options, struct error *error);

/* child.c: called after loading. A child shard that has never flushed applies its SPLIT entry. */

enum error_code child_apply_birth(struct machine *machine, struct error *error);

/* splits.c */

enum error_code splits_load(struct machine *machine, struct error *error);
/* Returns true and fills the result if the command's project has moved to another shard. */
bool splits_refuse(const struct machine *machine, const struct command *command,
                   struct result *result);
/* Whether a SPLIT entry with this list would take effect on this shard. */
bool splits_is_due(const struct machine *machine, const struct slot_map *told);
/* Adopts the cluster's list unless the machine knows more, and drops other shards' projects. */
void splits_catch_up(struct machine *machine, const struct slot_map *known);

/* rows.c: one key of a project. */

/* Looks the key up. A NULL project has no keys. An expired key is missing, and while an entry is
 * being applied, the lookup purges it. */
enum error_code row_find(struct machine *machine, const struct project *project, struct slice key,
                         struct row *row, struct error *error);
/* Like row_find(), and also copies the value, verified by its hash, into the empty `value`. */
enum error_code row_get(struct machine *machine, const struct project *project, struct slice key,
                        struct row *row, struct buffer *value, struct error *error);
/* Replaces `old`, which row_find() returned, and updates the totals. `event` is MACHINE_EVENT_SET
 * or MACHINE_EVENT_SET_TIMED. */
enum error_code row_put(struct machine *machine, struct project *project, struct slice key,
                        const struct row *old, struct slice value, uint64_t expires_at_ms,
                        uint64_t version, enum machine_event_kind event, struct error *error);
/* Changes only the expiry of the key, whose row_find() returned `old`. */
enum error_code row_touch(struct machine *machine, struct project *project, struct slice key,
                          const struct row *old, uint64_t expires_at_ms, uint64_t version,
                          struct error *error);
/* Removes the key whose row_find() returned `old`. */
enum error_code row_remove(struct machine *machine, struct project *project, struct slice key,
                           const struct row *old, struct error *error);
/* Purges the key if it exists and expires at or before `until_ms`. */
enum error_code row_purge(struct machine *machine, struct project *project, struct slice key,
                          uint64_t until_ms, struct error *error);

/* ahead.c: decodes upcoming commands and prefetches their rows. */

enum { AHEAD_MAX = 32 };
struct ahead {
    unsigned n;
    struct command_origin origins[AHEAD_MAX];
    struct command commands[AHEAD_MAX];
};

/* Decodes the next commands of the batch and subtracts them from its count. */
enum error_code ahead_next(const struct machine *machine, struct command_batch *batch,
                           bool may_wait, struct ahead *ahead, struct error *error);
/* Prefetches the rows of up to AHEAD_MAX commands. `may_wait` allows blocking disk reads. */
void ahead_fetch(const struct machine *machine, const struct command *commands, unsigned n,
                 bool may_wait);

/* key_walk.c: the keys of a project in their order. */

struct key_walk {
    struct machine *machine;
    const struct project *project;
    struct lsm_iterator *walk;
    uint64_t expires_at_ms; /* of the current key */
};

/* Counts `work`, in keys. Returns ERROR_BUSY if the command has to wait for a later step. */
enum error_code key_walk_admit(struct machine *machine, const struct project *project,
                               unsigned work, struct error *error);
/* Walks the keys in [from, end); an empty `end` means no limit. No row may be changed before
 * key_walk_end(). ERROR_BUSY from a walk means that the command has paused. */
void key_walk_begin(struct key_walk *walk, struct machine *machine, const struct project *project,
                    struct slice from, struct slice end);
/* The key lives until the next call. Expired keys are returned too, so that callers can count them
 * toward their limits: see expiry_has_passed(). */
enum error_code key_walk_next(struct key_walk *walk, struct slice *key, bool *found,
                              struct error *error);
void key_walk_end(struct key_walk *walk);
/* Whether the current command has skipped so many tombstones that it should end its page. A pause
 * cannot bound those in ranges that are too short or too many to be cached
 * (node/lsm/iterator/gaps.h). */
bool key_walk_should_stop(const struct machine *machine);
/* Sets `end` to the first string after all keys with the prefix, or empties it if there is none. */
void key_prefix_end(struct slice prefix, struct buffer *end);
/* Finds the last key in [from, end). `out` stays empty if there is none. */
enum error_code key_walk_last(struct machine *machine, const struct project *project,
                              struct slice from, struct slice end, struct buffer *out,
                              uint64_t *expires_at_ms, struct error *error);

/* listings.c */

/* Called once for each step of reads. Drops the listings that are no longer in use. */
void listings_age(struct machine *machine);
/* Must be called for each row that changes. `old` or `row` may be a missing row. */
void listings_update(struct machine *machine, const struct project *project, struct slice key,
                     const struct row *old, const struct row *row);
/* Called after a request that has used listings. Only a paused request keeps them reserved. */
void listings_end_request(struct machine *machine, bool has_paused);
bool listings_have_project(const struct listings *listings, const struct project *project);
void listings_free(struct listings *listings);

/* read.c */

/* Matching a pattern can cost its size times the key's. A page ends after this many steps of
 * glob_match_counted(). */
enum { READ_MATCH_STEPS = 4 << 20 };

/* Executes a read command with one of the handlers below. */
enum error_code read_command(struct machine *machine, const struct command *command,
                             struct result *result, struct error *error);

/* Returns the later of the shard's clock and the read time. */
uint64_t read_now_ms(const struct machine *machine);
/* Returns the TTL in milliseconds, -1 if the key never expires, or -2 if it is missing. */
int64_t read_time_left(const struct machine *machine, const struct row *row);

/* Declares the handler of each read command. A handler fills the result, and returns an error only
 * if a file could not be read. */
#define READ(name, number, traits, flags, args, function, ...)                                     \
    enum error_code function(struct machine *machine, const struct project *project,               \
                             const struct command *command, struct result *result,                 \
                             struct error *error);
#include "protocol/commands/all.def"

/* expiry.c */

/* Returns the earlier of two times, where 0 means never. */
static inline uint64_t expiry_earlier(uint64_t a_ms, uint64_t b_ms) {
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

static inline bool expiry_is_due(uint64_t expires_at_ms, uint64_t now_ms) {
    return expires_at_ms != 0 && expires_at_ms <= now_ms;
}

/* Whether a key or token has expired by the shard's clock. Records it if it is merely overdue: see
 * machine_read_overdue_ms(). */
static inline bool expiry_has_passed(struct machine *machine, uint64_t expires_at_ms) {
    if (expires_at_ms <= machine->state.clock_ms) {
        return expires_at_ms != 0;
    }
    if (expires_at_ms <= machine->read_time_ms) {
        machine->expiry.overdue_ms = expiry_earlier(machine->expiry.overdue_ms, expires_at_ms);
    }
    return false;
}

/* Starts a batch: advances the clock, and purges what every batch has to. */
enum error_code expiry_advance(struct machine *machine, uint64_t now_ms, struct error *error);
/* Updates state.next_expiry_ms. */
enum error_code expiry_settle(struct machine *machine, struct error *error);
/* Purges the project's expired keys until a write that adds `growth` bytes fits, or none is left.
 */
enum error_code expiry_reclaim(struct machine *machine, const struct project *project,
                               uint64_t growth, bool *fits, struct error *error);
/* Loads the watermark, after sessions and tokens; and has the next flush store it. */
enum error_code expiry_load(struct machine *machine, struct error *error);
void expiry_save(struct machine *machine);
/* Returns ERROR_CORRUPT. */
enum error_code expiry_index_is_corrupt(const struct machine *machine, struct error *error);

/* once.c: idempotency sessions. */

/* Removes a bounded number of sessions that have expired at `now_ms`. Sets *left_ms to the expiry
 * time of the first expired session that remains, or to 0. */
void once_purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms);
/* Ends every session. */
void once_close_sessions(struct machine *machine);

/* apply.c: enables the next feature level. */
void apply_next_level(struct machine *machine);
/* Adds, as closed, those sessions of `from` that the machine could otherwise adopt later. */
void once_take_tombstones(struct machine *machine, const struct machine *from);

/* once_rows.c: sessions in the tables. */

/* Loads all stored sessions into `once`, which need not be empty. */
enum error_code once_load(struct machine *machine, struct once *once, struct error *error);
/* Queues the changed sessions for the next flush. */
void once_save(struct machine *machine);
/* Counts the sessions in the shard's digest, after entries were applied. */
void once_settle(struct machine *machine);
/* Stores an encoded result for a sequence number that has none yet. */
void once_keep(struct machine *machine, struct once_session *session, uint64_t sequence,
               struct slice encoded);
/* Appends the encoded result to the empty buffer, checked against its hash. */
enum error_code once_recall(struct machine *machine, const struct once_session *session,
                            uint64_t sequence, const struct once_result *kept,
                            struct buffer *encoded, struct error *error);
/* Raises session->low and removes the results below it. */
void once_forget(struct machine *machine, struct once_session *session, uint64_t low);
/* Removes the session and its results. */
void once_remove(struct machine *machine, struct once_session *session);
/* Converts the large results of a legacy database to rows. */
void once_adopt_large(struct machine *machine);
/* Recounts the sessions from the tables. *large is the number of results stored as rows. */
enum error_code once_recount(struct machine *machine, uint64_t *large, struct error *error);
