/* Merges of runs: which are due, and their steps.
 *
 * Neighbouring runs of like weight are merged, eight or more; and all of them into the oldest, once
 * they have over half its weight, with what they have deleted or made smaller. Both go on in steps,
 * after each of which the list says how far they are. */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/iterator/merging_iterator.h"
#include "node/lsm/output/run_writer.h"
#include "os/files.h"
#include "os/fs.h"
#include "os/throttle.h"

enum { PLAN_SOME, PLAN_ALL };
enum { RUNS_MANY = 16, RUNS_CROWDED = 20, RUNS_BEHIND = 24 };
enum { FAN = 8 };
/* All runs are merged when the newer ones weigh so many hundredths of the oldest. Shortly before,
 * it is not worth merging these among themselves. */
enum { IDLE_PERCENT = 12, BUSY_PERCENT = 56, SOON_PERCENT = 30 };
/* Only a compaction of rows finds dead values, and it moves no value. The values of the oldest run
 * therefore raise its threshold only a little. */
enum { BLOB_PERCENT = 10, BLOB_BEHIND_PERCENT = 20 };
/* A step writes so much of what it merges, and at most so many files: the room that a merge
 * needs. */
enum { STEP_SHARE = 8, STEP_FILES = 4 };
/* A merge that is not behind rests between its turns, some times as long as these take. */
enum { REST_LEAST_US = 1000, REST_MOST_US = 16000 };

/* Tombstones slow down walks however little they weigh. Each one justifies rewriting this many
 * bytes of SSTables, which also bounds the write amplification of a delete. */
enum { IDLE_TOMBSTONE_BYTES = 1024, BUSY_TOMBSTONE_BYTES = 64, DENSE_TOMBSTONES_MIN = 4096 };

struct merge_step {
    struct rows *rows;
    struct row_list *list; /* with a reference */
    struct clears clears;  /* a copy */
    struct merge_plan *plan;
    bool rewrites_all;   /* also where no newer run has rows */
    bool is_last;        /* of the plan's steps */
    unsigned most_files; /* to write */
    struct run_writer writer;
    struct list_change change;
};

/* ---- what is due ---- */

/* A partly compacted file counts in full, because it takes all its space until it is dropped. */
static uint64_t weight_of(const struct row_list *list, unsigned run) {
    uint64_t weight = 0;
    for (unsigned i = list->runs[run]; i < list->runs[run + 1]; i++) {
        weight += list->parts[i].file->rows.about.bytes;
    }
    return weight;
}

/* Returns the size of the values in blob files that the run refers to. */
static uint64_t blob_bytes_of(const struct row_list *list, unsigned run) {
    uint64_t bytes = 0;
    for (unsigned i = list->runs[run]; i < list->runs[run + 1]; i++) {
        bytes += list->parts[i].file->rows.about.apart_bytes;
    }
    return bytes;
}

static uint64_t share_of_oldest(const struct row_list *list, unsigned row_percent,
                                unsigned blob_percent) {
    unsigned oldest = list->n_runs - 1;
    return (weight_of(list, oldest) * row_percent + blob_bytes_of(list, oldest) * blob_percent) /
           100;
}

static uint64_t number_of(const struct row_list *list, unsigned run) {
    return list->parts[list->runs[run]].run;
}

/* The merge begins where the newer runs do: what the oldest has before stays as it is, unless rows
 * there were cleared. */
static void begin_plan(struct rows *rows, unsigned which, unsigned newest, unsigned oldest) {
    const struct row_list *list = rows->list;
    struct merge_plan *plan = &rows->plans[which];
    struct slice since = {0};
    plan->newest = number_of(list, newest);
    plan->oldest = number_of(list, oldest);
    for (unsigned run = newest; run < oldest && rows->clears.n == 0 && !plan->rewrites_oldest;
         run++) {
        struct slice from = buffer_slice(&list->parts[list->runs[run]].from);
        since = run == newest || slice_compare(from, since) < 0 ? from : since;
    }
    const struct row_part *part = row_list_find(list, oldest, since);
    plan->since.size = 0;
    buffer_append_slice(&plan->since, part != NULL ? buffer_slice(&part->from) : since);
}

/* Neighbouring runs that are newer than those that are being merged into the oldest. */
static bool plan_some(struct rows *rows) {
    const struct row_list *list = rows->list;
    uint64_t above = rows->plans[PLAN_ALL].newest;
    uint64_t weights[RUNS_MAX + 1];
    unsigned n = 0;
    unsigned from;
    unsigned to;
    while (n + 1 < list->n_runs && n < RUNS_MAX && number_of(list, n) > above) {
        weights[n] = weight_of(list, n);
        n++;
    }
    /* Nearly so many of each of several sizes would be behind, with nothing to merge. */
    unsigned fan = (unsigned)THRESHOLD(FAN) / (list->n_runs < THRESHOLD(RUNS_CROWDED) ? 1 : 2);
    if (!row_list_alike(weights, n, fan, UINT64_MAX, &from, &to)) {
        return false;
    }
    begin_plan(rows, PLAN_SOME, from, to - 1);
    return true;
}

/* A partly compacted file may not refer to its values any more. */
static uint64_t doubtful_blob_bytes(const struct row_list *list) {
    uint64_t bytes = 0;
    for (unsigned i = list->runs[list->n_runs - 1]; i < list->n_parts; i++) {
        const struct sorted_about *about = &list->parts[i].file->rows.about;
        if (!slice_equal(buffer_slice(&list->parts[i].from), buffer_slice(&about->first))) {
            bytes += about->apart_bytes;
        }
    }
    return bytes;
}

/* Includes new values, since each may hide an old one. A row with a changed expiry refers to an
 * old value instead, so only those values count that the oldest run does not account for. */
static uint64_t weight_of_newer(const struct rows *rows) {
    const struct row_list *list = rows->list;
    uint64_t weight = 0;
    uint64_t referenced = 0;
    for (unsigned run = 0; run + 1 < list->n_runs; run++) {
        weight += weight_of(list, run);
        referenced += blob_bytes_of(list, run);
    }
    if (referenced == 0) {
        return weight;
    }
    uint64_t stored = row_list_blob_totals(list).live_bytes;
    uint64_t old = blob_bytes_of(list, list->n_runs - 1);
    /* Doubt may start a compaction, but must not cause backpressure while one is running. */
    old -= rows->plans[PLAN_ALL].newest == 0 ? doubtful_blob_bytes(list) : 0;
    uint64_t added = stored > old ? stored - old : 0;
    return weight + (added < referenced ? added : referenced);
}

uint64_t rows_clears_done(const struct row_list *list) {
    uint64_t done = UINT64_MAX;
    for (unsigned i = 0; i < list->n_parts; i++) {
        uint64_t clears = list->parts[i].file->clears;
        done = clears < done ? clears : done;
    }
    return done;
}

static bool is_dense(uint64_t tombstones, uint64_t bytes, bool is_idle) {
    return tombstones >= THRESHOLD(DENSE_TOMBSTONES_MIN) &&
           tombstones * (is_idle ? IDLE_TOMBSTONE_BYTES : BUSY_TOMBSTONE_BYTES) >= bytes;
}

/* Compares the tombstones of the newer runs with the SSTables that a compaction would read. Blob
 * files do not count, because it does not touch them. */
static bool are_newer_runs_dense(const struct rows *rows, bool is_idle) {
    const struct row_list *list = rows->list;
    unsigned n_newer = list->runs[list->n_runs - 1];
    struct slice low = {0};
    struct slice high = {0};
    uint64_t tombstones = 0;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < list->n_parts; i++) {
        const struct sorted_about *about = &list->parts[i].file->rows.about;
        struct slice from = buffer_slice(&list->parts[i].from);
        struct slice last = buffer_slice(&about->last);
        if (i < n_newer) {
            low = i == 0 || slice_compare(from, low) < 0 ? from : low;
            high = slice_compare(last, high) > 0 ? last : high;
            tombstones += about->marks;
        }
        bool overlaps = slice_compare(last, low) >= 0 && slice_compare(from, high) <= 0;
        bytes += overlaps || rows->clears.n > 0 ? about->bytes : 0;
    }
    return is_dense(tombstones, bytes, is_idle);
}

/* A run with tombstones becomes the oldest when compaction leaves nothing of the runs before it. */
static bool is_oldest_run_dense(const struct row_list *list, bool is_idle) {
    uint64_t tombstones = 0;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < list->n_parts; i++) {
        const struct sorted_about *about = &list->parts[i].file->rows.about;
        tombstones += i >= list->runs[list->n_runs - 1] ? about->marks : 0;
        bytes += about->bytes;
    }
    return is_dense(tombstones, bytes, is_idle);
}

static bool plan_all(struct rows *rows, bool is_idle) {
    const struct row_list *list = rows->list;
    if (list->n_runs == 0) {
        return false;
    }
    uint64_t newer = clears_bytes(&rows->clears, rows_clears_done(list)) + weight_of_newer(rows) +
                     (rows->shrunk_bytes > 0 ? (uint64_t)rows->shrunk_bytes : 0);
    uint64_t threshold = share_of_oldest(list, is_idle ? IDLE_PERCENT : BUSY_PERCENT, BLOB_PERCENT);
    bool rewrites_oldest = is_oldest_run_dense(list, is_idle);
    if (!row_list_has_legacy_rows(list) && !rewrites_oldest &&
        !are_newer_runs_dense(rows, is_idle) && newer <= threshold) {
        return false;
    }
    rows->plans[PLAN_ALL].rewrites_oldest = rewrites_oldest;
    begin_plan(rows, PLAN_ALL, 0, list->n_runs - 1);
    rows->plans[PLAN_ALL].shrunk_bytes = rows->shrunk_bytes;
    return true;
}

static bool is_all_due_soon(const struct rows *rows) {
    const struct row_list *list = rows->list;
    return list->n_runs > 0 &&
           weight_of_newer(rows) > share_of_oldest(list, SOON_PERCENT, BLOB_PERCENT / 2);
}

static uint64_t newer_may_weigh(const struct row_list *list) {
    return list->n_runs > 0 ? weight_of(list, list->n_runs - 1) / 3 * 2 : 0;
}

static bool is_behind(const struct row_list *list, const struct rows *rows) {
    uint64_t most = newer_may_weigh(list) + rows->options.file_bytes;
    most += list->n_runs > 0 ? share_of_oldest(list, 0, BLOB_BEHIND_PERCENT) : 0;
    return list->n_runs >= RUNS_BEHIND || weight_of_newer(rows) > most;
}

bool rows_are_behind(struct rows *rows) {
    pthread_mutex_lock(&rows->lock);
    bool behind = is_behind(rows->list, rows) || value_merge_is_behind(rows);
    pthread_mutex_unlock(&rows->lock);
    return behind;
}

/* What gives back most room comes first, unless reads would have to look at too many runs. */
static struct merge_plan *choose(struct rows *rows, bool is_idle) {
    if (rows->plans[PLAN_SOME].newest != 0) {
        return &rows->plans[PLAN_SOME];
    }
    bool has_many = rows->list->n_runs >= THRESHOLD(RUNS_MANY);
    if (has_many && plan_some(rows)) {
        return &rows->plans[PLAN_SOME];
    }
    if (rows->plans[PLAN_ALL].newest != 0 || plan_all(rows, is_idle)) {
        return &rows->plans[PLAN_ALL];
    }
    return !is_all_due_soon(rows) && plan_some(rows) ? &rows->plans[PLAN_SOME] : NULL;
}

/* ---- a step ---- */

/* Snapshots, splits and a stop wait for the end of a step, so a slow one is short. And only its end
 * gives room back. */
static unsigned files_of_step(const struct merge_step *step, uint64_t merged_bytes) {
    uint64_t share = step->writer.pause_us > REST_LEAST_US ? 0 : merged_bytes / STEP_SHARE;
    uint64_t room = fs_free_bytes(step->rows->path) / 2;
    uint64_t files = (share < room ? share : room) / step->writer.file_bytes;
    return files < 1 ? 1 : files > STEP_FILES ? STEP_FILES : (unsigned)files;
}

static void add_runs(struct merge_step *step, struct join *join) {
    const struct row_list *list = step->list;
    uint64_t bytes = 1;
    for (unsigned run = 0; run < list->n_runs; run++) {
        uint64_t number = number_of(list, run);
        if (number > step->plan->newest || number < step->plan->oldest) {
            continue;
        }
        join_add_run(join, list, run);
        step->writer.is_oldest = run + 1 == list->n_runs;
        for (unsigned i = list->runs[run]; i < list->runs[run + 1]; i++) {
            bytes += list->parts[i].file->rows.about.bytes;
        }
    }
    step->rewrites_all = step->clears.n > 0 || step->plan->rewrites_oldest ||
                         (step->writer.is_oldest && row_list_has_legacy_rows(list));
    step->most_files = files_of_step(step, bytes);
    step->writer.expected_bytes = bytes;
}

/* Steps end with a full file: those of one size can take each other's place. */
static bool has_written_enough(const struct merge_step *step) {
    return step->change.n_files + 1 >= step->most_files && run_writer_is_full(&step->writer);
}

static enum error_code take_row(struct merge_step *step, const struct packed_row *row,
                                struct error *error) {
    struct row_place place = place_decode(row->key);
    if (clears_have(&step->clears, place.project, place.epoch)) {
        dead_add(&step->change.dead, &row->row);
        return ERROR_NONE;
    }
    /* In the oldest run marks of deleted rows have nothing to hide. */
    return row->row.exists || !step->writer.is_oldest
               ? run_writer_add(&step->writer, row, &step->change, error)
               : ERROR_NONE;
}

static enum error_code merge(struct merge_step *step, struct error *error) {
    struct join join = {.rows = step->rows, .dead = &step->change.dead};
    add_runs(step, &join);
    enum error_code code = join_begin(&join, buffer_slice(&step->change.since), false, error);
    /* The values that the first row hides do not count, so that every step makes progress. */
    size_t most_dead = dead_count(&step->change.dead) + THRESHOLD(STEP_DEAD_VALUES);
    while (code == ERROR_NONE && join.row != NULL && !has_written_enough(step) &&
           dead_count(&step->change.dead) < most_dead &&
           (step->rewrites_all || !join_is_through(&join))) {
        code = take_row(step, join.row, error);
        code = code == ERROR_NONE ? join_next(&join, error) : code;
    }
    step->change.is_whole = join.row == NULL;
    step->is_last = join.row == NULL || (!step->rewrites_all && join_is_through(&join));
    if (join.row != NULL) {
        buffer_append_slice(&step->change.until, join.row->key);
    }
    join_free(&join);
    return code == ERROR_NONE ? run_writer_end(&step->writer, &step->change, error) : code;
}

/* Takes the step's files into account, or removes them after an error. */
static void end_step(struct merge_step *step, bool is_done) {
    struct rows *rows = step->rows;
    struct row_file *gone = NULL;
    if (!is_done) {
        run_writer_abandon(&step->writer);
        rows_drop_change(rows, &step->change);
    }
    pthread_mutex_lock(&rows->lock);
    /* After a mass deletion, collecting now would copy values that the next steps find dead. */
    rows->is_blob_turn =
        dead_count(&step->change.dead) < THRESHOLD(STEP_DEAD_VALUES) || value_merge_is_behind(rows);
    if (is_done) {
        step->plan->newest = step->is_last ? 0 : step->plan->newest;
        rows->shrunk_bytes -= step->is_last ? step->plan->shrunk_bytes : 0;
        step->plan->since.size = 0;
        buffer_append_slice(&step->plan->since, buffer_slice(&step->change.until));
        rows->step_bytes = step->writer.bytes + step->writer.file_bytes;
        rows->merged = step->change;
        rows->has_merged = true;
    }
    row_list_unref(step->list, &gone);
    pthread_mutex_unlock(&rows->lock);
    rows_bury(rows, gone);
    clears_free(&step->clears);
}

void rows_pace_merges(struct rows *rows, uint64_t bytes_per_s) {
    rows->merge_bytes_per_s = bytes_per_s;
}

static unsigned pause_us(const struct rows *rows) {
    uint64_t us = throttle_cost_us(SORTED_TURN_BYTES, rows->merge_bytes_per_s);
    return is_behind(rows->list, rows) ? 0
           : us < REST_LEAST_US        ? REST_LEAST_US
           : us > REST_MOST_US         ? REST_MOST_US
                                       : (unsigned)us;
}

static enum error_code merge_runs(struct rows *rows, struct merge_plan *plan, struct error *error) {
    struct merge_step step = {.rows = rows, .list = rows->list, .plan = plan};
    step.list->refs++;
    step.clears = clears_copy(&rows->clears);
    step.writer = (struct run_writer){.rows = rows,
                                      .file_bytes = run_file_bytes(rows),
                                      .clears = step.clears.number,
                                      .pause_us = pause_us(rows)};
    step.change = (struct list_change){
        .has_merged = true, .newest = plan->newest, .oldest = plan->oldest, .run = plan->oldest};
    buffer_append_slice(&step.change.since, buffer_slice(&plan->since));
    pthread_mutex_unlock(&rows->lock);
    enum error_code code = merge(&step, error);
    end_step(&step, code == ERROR_NONE);
    return code;
}

/* Files that wait to be used again have the room that newer runs may take, and do not; or what the
 * next step of a merge will take anyway. */
static uint64_t room_to_keep(struct rows *rows) {
    pthread_mutex_lock(&rows->lock);
    const struct row_list *list = rows->list;
    uint64_t most = newer_may_weigh(list);
    uint64_t newer = weight_of_newer(rows);
    bool goes_on = rows->plans[PLAN_SOME].newest != 0 || rows->plans[PLAN_ALL].newest != 0;
    uint64_t step = goes_on ? rows->step_bytes : 0;
    pthread_mutex_unlock(&rows->lock);
    return most > newer + step ? most - newer : step;
}

static enum error_code merge_rows(struct rows *rows, bool is_idle, bool *did, struct error *error) {
    pthread_mutex_lock(&rows->lock);
    struct merge_plan *plan = choose(rows, is_idle);
    *did = plan != NULL;
    if (plan != NULL) {
        return merge_runs(rows, plan, error);
    }
    pthread_mutex_unlock(&rows->lock);
    return ERROR_NONE;
}

/* SSTables and blob files take turns, so that neither starves while the other has much to do or
 * keeps failing for lack of space. */
enum error_code rows_merge(struct rows *rows, bool is_idle, bool *did, struct error *error) {
    rows_close_gone(rows);
    *did = rows_remove_piece(rows, is_idle ? 0 : room_to_keep(rows));
    pthread_mutex_lock(&rows->lock);
    bool has_merged = rows->has_merged;
    pthread_mutex_unlock(&rows->lock);
    if (*did || has_merged) {
        return ERROR_NONE;
    }
    bool blobs_first = rows->is_blob_turn;
    enum error_code code = blobs_first ? value_merge(rows, is_idle, did, error) : ERROR_NONE;
    rows->is_blob_turn = false;
    if (!*did) {
        code = merge_rows(rows, is_idle, did, error);
    }
    return *did || blobs_first ? code : value_merge(rows, is_idle, did, error);
}
