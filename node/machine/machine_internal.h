/* What the files of the state machine share; nobody else includes this. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/lsm/lsm.h"
#include "node/machine/machine.h"
#include "node/machine/once_table.h"
#include "node/machine/ownership.h"
#include "node/machine/projects.h"
#include "node/machine/scan_cursors.h"
#include "node/machine/tables.h"
#include "node/machine/token_table.h"

/* What a flush holds: the state as of the entry that was the newest when it began. */
struct flush {
    struct machine_state state;
    uint64_t replay_us; /* of the machine, as they were there */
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
    struct slot_map slots; /* without splits it tells nothing */
    struct tables tables;
    struct lsm *lsm;
    struct projects projects;
    struct ownership *ownership;
    struct row_share share; /* memory that rows may take between two calls, ... */
    uint64_t rows_limit;    /* ... and where they are held to it: see machine_hold_to_limit() */
    struct once once;
    struct tokens tokens;
    struct expiry expiry;
    struct machine_state state; /* as of the last applied entry */
    bool is_applying;
    struct row_share filters;
    bool only_reads; /* nothing on disk changes */
    bool is_in_memory;
    bool is_flushing;
    bool is_busy;                 /* somebody writes the tables: see ownership.h */
    struct flush flush;           /* the one under way */
    struct machine_state flushed; /* of the last one */
    struct buffer flushed_config;
    struct buffer flush_config; /* of the one under way */
    uint64_t replay_us;         /* see machine_apply() */
    uint64_t unflushed_bytes;   /* of entries since the last flush */
    struct buffer config;
    unsigned level_max;    /* see machine_options */
    uint64_t read_time_ms; /* see machine_set_read_time() */

    struct scan_cursors cursors;
    struct walk_step walks;
    struct listings listings;
    struct machine_work *work;     /* see machine_count_work() */
    struct machine_events *events; /* NULL: nobody wants to know */

    struct file_cache *files;      /* see machine_options */
    struct lsm_snapshot *pinned;   /* keeps the files of machine_export_open() from being deleted */
    struct recount *scrub_recount; /* used only by machine_scrub() */
    struct recount *legacy_recount; /* used only by old_form_verify_step() */
};

/* machine.c */

/* Without files, for those who open them. */
struct machine *machine_new(const struct machine_options *options);
/* machine_open() without a look for a received database. */
enum error_code machine_open_file(struct machine **machine, const struct machine_options *options,
                                  struct error *error);
enum error_code machine_open_rows(struct machine *machine, const struct machine_options *options,
                                  struct error *error);
/* Opens the state that the export holds for reading, on any thread. The new machine takes over the
 * export's files, and must be closed before the shard's own machine. It is NULL on error. */
enum error_code machine_export_open(struct machine_export *export, struct machine **machine,
                                    struct error *error);
/* What machine_replace() was kept from doing, by a crash. */
enum error_code machine_finish_replacement(const struct machine_options *options,
                                           struct error *error);

/* replay_us grows by this with each entry and each row that it looks at, with so many bytes of
 * values, and with each row that was as in files and changes, be it stored there or new. */
enum {
    REPLAY_ENTRY_US = 2,
    REPLAY_LOOK_US = 1,
    REPLAY_BYTES_PER_US = 256,
    REPLAY_STORED_US = 1,
    REPLAY_NEW_US = 2
};

/* A flush without compactions; none is under way. */
enum error_code machine_flush_at_once(struct machine *machine, struct error *error);
/* The same with what compactions have done, unless all is flushed. */
enum error_code machine_flush_all(struct machine *machine, struct error *error);
/* machine_flush() of changes that no entry has made. */
enum error_code machine_flush_anyway(struct machine *machine, struct error *error);

/* Of all changed rows. */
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

/* Lets rows go that files have, as far as they take too much. */
void machine_hold_to_limit(struct machine *machine);
/* The same between commands, while the processor still has near what goes and what takes its room.
 */
void machine_make_room(struct machine *machine);
/* After files have come and gone: notes what their filters take, and what the next ones may. */
void machine_share_filters(struct machine *machine);

/* old_form.c */

/* Has the database at options->path, which no connection has open, become one of today's form. Its
 * rows stay where they are: compactions replace them in time. A crash leaves the old database or
 * the new one, whole. */
enum error_code old_form_convert(const struct machine_options *options, struct error *error);
/* Implements lsm_options.verify_legacy for the machine `data`. */
enum error_code old_form_verify_step(void *data, struct legacy_step step, bool *is_done,
                                     struct error *error);
/* Loads a machine that only reads such a file, whose tables are open. */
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

/* child.c: behind loading. A child that has yet to flush applies its split. */

enum error_code child_apply_birth(struct machine *machine, struct error *error);

/* splits.c */

enum error_code splits_load(struct machine *machine, struct error *error);
/* True, with the result filled, when the command's project is another shard's by now. */
bool splits_refuse(const struct machine *machine, const struct command *command,
                   struct result *result);
/* An entry SPLIT with this list has an effect here. */
bool splits_is_due(const struct machine *machine, const struct slot_map *told);
/* Adopts the cluster's list unless the machine knows more, and drops other shards' projects. */
void splits_catch_up(struct machine *machine, const struct slot_map *known);

/* rows.c: one key of a project. */

/* Looks the key up. A NULL project has no keys. An expired key is missing, and while an entry is
 * being applied, the lookup purges it. */
enum error_code row_find(struct machine *machine, const struct project *project, struct slice key,
                         struct row *row, struct error *error);
/* The same, and puts the value, checked against its hash, into the empty buffer `value`. */
enum error_code row_get(struct machine *machine, const struct project *project, struct slice key,
                        struct row *row, struct buffer *value, struct error *error);
/* Writes the key in place of `old`, which row_find() returned, and keeps the counts. `event` is
 * what happened: MACHINE_EVENT_SET or _SET_TIMED. */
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

/* ahead.c: the next commands, and their rows near the processor. */

enum { AHEAD_MAX = 32 };
struct ahead {
    unsigned n;
    struct command_origin origins[AHEAD_MAX];
    struct command commands[AHEAD_MAX];
};

/* Decodes the next commands of the batch and takes them from its count. */
enum error_code ahead_next(const struct machine *machine, struct command_batch *batch,
                           bool may_wait, struct ahead *ahead, struct error *error);
/* For up to AHEAD_MAX commands that are carried out next. `may_wait`: for the disk. */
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

/* Carries out a read; see below. */
enum error_code read_command(struct machine *machine, const struct command *command,
                             struct result *result, struct error *error);

/* The shard's clock, as far as it is known to have moved. */
uint64_t read_now_ms(const struct machine *machine);
/* Milliseconds, -1: for ever, -2: there is no such key. */
int64_t read_time_left(const struct machine *machine, const struct row *row);

/* All reads. The result is filled; the return value is an error only when the file could not be
 * read. */
#define READ(name, number, traits, flags, args, function)                                          \
    enum error_code function(struct machine *machine, const struct project *project,               \
                             const struct command *command, struct result *result,                 \
                             struct error *error);
#include "protocol/commands.h"

/* expiry.c */

/* Of two times, where 0 stands for never. */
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

/* once.c: sessions of exactly-once writes. */

/* Removes sessions that have expired at `now_ms`, within the bounds of one step. *left_ms is the
 * expiry of the first that has expired and stays, 0 when none does. */
void once_purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms);
/* Ends every session. */
void once_close_sessions(struct machine *machine);

/* apply.c: enables the next feature level. */
void apply_next_level(struct machine *machine);
/* Adds, as closed, those sessions of `from` that the machine could otherwise adopt later. */
void once_take_tombstones(struct machine *machine, const struct machine *from);

/* once_rows.c: sessions in the tables. */

/* Reads all of them into `once`, which may hold others before. */
enum error_code once_load(struct machine *machine, struct once *once, struct error *error);
/* Notes what has changed for the next flush. */
void once_save(struct machine *machine);
/* Counts the sessions in the shard's digest, after entries were applied. */
void once_settle(struct machine *machine);
/* Keeps an encoded result under a number that has none. */
void once_keep(struct machine *machine, struct once_session *session, uint64_t sequence,
               struct slice encoded);
/* Appends the encoded result to the empty buffer, checked against its hash. */
enum error_code once_recall(struct machine *machine, const struct once_session *session,
                            uint64_t sequence, const struct once_result *kept,
                            struct buffer *encoded, struct error *error);
/* Raises session->low and removes what is kept below it. */
void once_forget(struct machine *machine, struct once_session *session, uint64_t low);
/* Removes the session and all that it keeps. */
void once_remove(struct machine *machine, struct once_session *session);
/* Results that stand in a database of the old form become rows. */
void once_adopt_large(struct machine *machine);
/* Counts everything again from the tables; *large is how many results are rows. */
enum error_code once_recount(struct machine *machine, uint64_t *large, struct error *error);
