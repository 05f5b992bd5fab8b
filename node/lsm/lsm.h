/* The rows of a shard in sorted files that never change.
 *
 * Rows are changed in memory (memtable.h). A commit writes those that changed, in the order of
 * their keys, into files of their own, and merges join such files in the background. So a SET of a
 * random key costs a few times its own bytes, however many keys there are: a table that is changed
 * in place writes a page for it.
 *
 * FILES. `PATH-rows-N` is an SQLite database with packed blocks of rows (block.h, sstable.h).
 * Values above ROW_PACKED_MAX stand apart in `PATH-values-N` (blob_file.h), by numbers that stay
 * with them: merges of rows never move them. The database of an earlier release can be the oldest
 * file, until merges have replaced it (rows_adopt()).
 *
 * RUNS. The files that one commit or one merge wrote are a run: their ranges of keys do not
 * overlap. The newest run that knows a key decides; a deleted row leaves a mark, which lives until
 * it reaches the oldest run. A filter for each file spares most looks into files that do not have a
 * key.
 *
 * THE LIST of runs and files stands in the shard's own small database, beside the applied index and
 * the small tables, and changes in one transaction with them. Its commit is the only moment that
 * counts:
 *
 *     | step                                  | a crash after it leaves                   |
 *     |---------------------------------------|-------------------------------------------|
 *     | a commit or merge writes files        | files that no list names: the start       |
 *     |                                       | removes them                              |
 *     | they are synced, then their directory | the same                                  |
 *     | the transaction with the list commits | the new state, whole                      |
 *     | files that no list names any more are | the new state, and perhaps files that no  |
 *     | renamed and overwritten, or cut piece | list names                                |
 *     | by piece and removed (removals.c)     |                                           |
 *
 * The transaction has to be durable once it is committed (`synchronous` = FULL), since files that
 * the list before it named are removed then. Numbers of files are not used again while a file has
 * one, and a random number in each file and in the list tells a file that took another's name.
 *
 * MERGES (merge.c) take neighbouring runs of a size together, and all of them into the oldest run
 * once they have over half its weight. A merge goes step by step through the keys: after each step
 * the list says from which key on the old files still count, and files that are passed go. So it
 * needs little room, and goes on after a restart where it was.
 *
 * THREADS. The shard's thread, the owner, calls what is not said to be for others.
 * rows_commit_write(), rows_merge(), rows_open_spares() and rows_snapshot_*() may run on a thread
 * each, beside it and each other. */
#pragma once

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/lsm/file/bundle.h"
#include "node/lsm/row/row.h"
#include "os/throttle.h"

/* Longer values stand apart from their rows. */
enum { ROW_PACKED_MAX = 4096 };

struct file_cache;
struct rows;
struct rows_spares;

struct rows_options {
    /* What the names of the files begin with; NULL: the rows stand in memory alone, and there are
     * no commits, merges and snapshots. */
    const char *path;
    sqlite3 *shard;        /* has the list; stays open as long as the rows, synchronous = FULL */
    uint64_t filter_bytes; /* memory for filters and indexes of files */
    uint64_t file_bytes;   /* at which a run goes on in the next file; half of it among few */
    bool defers_filters;   /* see rows_load_filter() */
    bool only_reads;       /* nothing on disk changes */
    /* NULL, or opening takes from these what it can; only with `defers_filters`. */
    struct rows_spares *spares;
    struct throttle *throttle; /* of rows_commit_write(); may be NULL */
    struct file_cache *files;  /* NULL selects a small private cache */
};

/* Opens the files that the list names, and removes others. No transaction may be open. On error
 * nothing is left open. ERROR_CORRUPT names a file that is missing or damaged. */
enum error_code rows_open(struct rows **rows, const struct rows_options *options,
                          struct error *error);
/* Has the rows of a database of the old form, which no WAL belongs to, be the oldest: merges
 * replace them in time. Before anything is written; they are there after the next commit of the
 * list, and then the old name of the file may go. */
enum error_code rows_adopt(struct rows *rows, const char *old, struct error *error);
/* Adds a row whose value stands in that database under this number. Only memory changes until the
 * next commit. */
void rows_adopt_value(struct rows *rows, struct row_place place, uint64_t number, uint64_t size);
/* Opens the rows of such a database to read them, as they are. */
enum error_code rows_open_old_form(struct rows **rows, const char *path, struct error *error);
/* Removes all files of closed rows. */
enum error_code rows_remove_files(const char *path, struct error *error);
/* Gives them the names of another database's, durably. */
enum error_code rows_move_files(const char *from, const char *to, struct error *error);
/* The same, and they keep their own names too. */
enum error_code rows_share_files(const char *from, const char *to, struct error *error);
/* Copies the metadata of all SSTables for a shard that will share them. Thread-safe. */
struct rows_spares *rows_open_spares(struct rows *rows);
void rows_spares_free(struct rows_spares *spares);
/* What was not committed is gone. No merge, snapshot or commit may be under way. */
void rows_close(struct rows *rows);

/* ---- rows ---- */

/* What memory knows of the row, which may be that there is none; NULL: nothing. */
struct kept_row *rows_known(const struct rows *rows, struct row_place place);
/* Brings rows into memory, and near the processor, that are wanted next: up to ROW_CACHE_FETCH_MAX.
 * That takes far less than one after the other. Some may be left out. `seeds`: what digest_row()
 * takes for each. */
void rows_fetch(struct rows *rows, const struct row_place *places, const uint64_t *seeds,
                unsigned n, bool may_wait);

/* Finds the row, and keeps it in memory; *kept is NULL when there is none, which is kept in mind if
 * `keeps_absence`. It lives until the next change. */
enum error_code rows_find(struct rows *rows, struct row_place place, bool keeps_absence,
                          struct kept_row **kept, struct error *error);
/* Whether memory knows the row and its value, or does so now, without waiting for the disk. *kept
 * is what it knows. */
bool rows_bring(struct rows *rows, struct row_place place, struct kept_row **kept);
/* Appends the value of a row that was found. One that stands apart is kept in memory too, unless it
 * is too large, and *kept may move. */
enum error_code rows_value(struct rows *rows, struct kept_row **kept, struct buffer *value,
                           struct error *error);

/* Changes happen in memory, and files have them with the next commit. `is_stored`: there was a row
 * of this key; who did not look says so, and merges do not learn what room there is to win.
 * row->size is set from the value. */
void rows_put(struct rows *rows, struct row_place place, bool is_stored, const struct row *row,
              struct slice value);
void rows_remove(struct rows *rows, struct row_place place, bool is_stored);
/* A row that was found gets another version, expiry and hash; its value stays. */
void rows_touch(struct rows *rows, struct kept_row *kept, const struct row *row);
/* Ends all epochs of the project up to `epoch`: nobody asks for their rows any more, and merges
 * drop them. `bytes` is what they take, about. */
void rows_clear(struct rows *rows, uint64_t project, uint64_t epoch, uint64_t bytes);

/* A walk over the rows of all projects in the order of project, epoch and key. Rows must not change
 * during it. */
struct rows_walk;
struct rows_walk *rows_walk_begin(struct rows *rows, struct row_place from);
/* A walk within one project that reads nothing beyond `limit`. The lower of the two places is
 * inclusive, and the higher one is exclusive. */
struct rows_walk *rows_walk_range(struct rows *rows, struct row_place from, struct row_place limit);
/* While pauses are allowed, walks share a budget of about a millisecond of work, which each call
 * renews. A walk that exceeds it fails with ERROR_BUSY, and gets further when it is repeated. This
 * depends on the replica's files, so pauses must not be allowed while entries are applied. */
void rows_allow_pauses(struct rows *rows, bool is_allowed);
/* The number of tombstones that range walks have stepped over one by one. */
uint64_t rows_tombstones_skipped(const struct rows *rows);
/* The next row at or behind `from`, or the one before the place where the walk stands; *found is
 * false at the end. A walk goes one way only. Place and row live until the next call. */
enum error_code rows_walk_next(struct rows_walk *walk, bool *found, struct row_place *place,
                               struct row *row, struct error *error);
enum error_code rows_walk_previous(struct rows_walk *walk, bool *found, struct row_place *place,
                                   struct row *row, struct error *error);
/* Appends the value of the row where the walk stands. */
enum error_code rows_walk_value(struct rows_walk *walk, struct buffer *value, struct error *error);
void rows_walk_end(struct rows_walk *walk);

/* ---- commits ----
 *
 *     rows_commit_begin(rows);   the commit has the rows as they are now; the owner writes its
 *                                small tables into the transaction
 *     rows_commit_write(rows);   on any thread: the owner goes on meanwhile
 *     rows_commit_list(rows);    the last part of the transaction
 *     COMMIT
 *     rows_commit_end(rows, true);
 *
 * After an error, or a COMMIT that failed, rows_commit_end(rows, false): nothing is lost, and the
 * next commit has all rows. A merge wants the last three steps only. */
void rows_commit_begin(struct rows *rows);
enum error_code rows_commit_write(struct rows *rows, struct error *error);
enum error_code rows_commit_list(struct rows *rows, struct error *error);
void rows_commit_end(struct rows *rows, bool is_committed);
/* What a merge did, or the end of a COMMIT that failed, waits for the last three steps. */
bool rows_wants_list(struct rows *rows);
/* What a commit has written can be forgotten once room is wanted. That many rows become so takes a
 * while: does a small part of it, and is false when nothing is left. */
bool rows_settle(struct rows *rows);

/* ---- merges ---- */

/* Does one step of what there is to do, on a thread of its own: merges, or removes a piece of a
 * file that is not needed any more. *did is false when there is nothing, or the last step waits for
 * a commit. After an error, such as a full disk, all is as before: try again later. `is_idle`
 * merges more, and keeps no file to use it again, so that little room is lost. */
enum error_code rows_merge(struct rows *rows, bool is_idle, bool *did, struct error *error);
/* On that thread: the next steps need not write faster, unless they are behind. 0: no such word. */
void rows_pace_merges(struct rows *rows, uint64_t bytes_per_s);

/* Commits should wait: merges have fallen so far behind that files take twice the room of the rows,
 * or reads have many runs to look at. */
bool rows_are_behind(struct rows *rows);

/* ---- memory ---- */

struct rows_memory {
    uint64_t bytes;         /* of all rows */
    uint64_t changed_bytes; /* of those that the next commit writes */
    uint64_t leaving_bytes; /* of those that the one under way does */
    uint64_t n_changed;
    uint64_t n_changed_stored; /* there was a row of the same key */
};
struct rows_memory rows_memory(const struct rows *rows);
/* Instead of options.filter_bytes, for files that are opened from now on. */
void rows_allow_filters(struct rows *rows, uint64_t bytes);
/* Loads index and filter of the next file that was opened without them; false: there is none. Until
 * then SQLite finds its rows. */
bool rows_load_filter(struct rows *rows);
/* Forgets what memory has of a row that was found and not changed. */
void rows_forget(struct rows *rows, struct kept_row *kept);
/* Lets rows go that files have, until all take so much, or no such row is left. */
void rows_shrink(struct rows *rows, uint64_t most_bytes);
/* The same amid the work for which rows were read: to look at them again is no second use. */
void rows_make_room(struct rows *rows, uint64_t most_bytes);

/* ---- figures ---- */

struct rows_figures {
    unsigned runs;
    unsigned files;
    uint64_t file_bytes;    /* of all files */
    uint64_t filter_bytes;  /* memory of filters */
    uint64_t written_bytes; /* to files since the start */
};
void rows_figures(struct rows *rows, struct rows_figures *figures);

/* ---- snapshots ---- */

/* The rows of the last commit. It keeps its files, and costs nothing else. */
struct rows_snapshot;
struct rows_snapshot *rows_snapshot_take(struct rows *rows);
void rows_snapshot_release(struct rows_snapshot *snapshot);
/* Writes all rows into the tables `kv` and `large` of a database of the old form, which the schema
 * makes. The transaction is the caller's. */
extern const char rows_old_form_schema[];
enum error_code rows_snapshot_export(struct rows_snapshot *snapshot, sqlite3 *to,
                                     struct error *error);
/* Whether the snapshot includes a file in the legacy single-file format. */
bool rows_snapshot_has_legacy_file(const struct rows_snapshot *snapshot);
/* Verifies the structure and the checksums of every file, including indexes and filters. The values
 * in a legacy file are covered only by the hashes of their rows, which a recount compares. */
enum error_code rows_snapshot_verify(struct rows_snapshot *snapshot, struct error *error);
/* Gives its files a second name each, beside the database at `path`, and adds them to `parts`.
 * False, and there are none: one is of the old form, or the file system has one name for a file. */
bool rows_snapshot_link(struct rows_snapshot *snapshot, const char *path,
                        struct bundle_parts *parts);
/* The same for all of its files, which are copied where they cannot have two names. */
enum error_code rows_snapshot_share(struct rows_snapshot *snapshot, const char *path,
                                    struct error *error);
