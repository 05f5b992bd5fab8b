/* Size-tiered compaction of SSTables, on the compaction thread.
 *
 * Eight or more adjacent runs of similar size are merged with each other. All runs are merged
 * into the oldest once the newer ones exceed half its size, counting the data that they delete
 * or shrink. A compaction advances through the keys in steps, and the manifest records each
 * step. It therefore needs little free space, and a restart keeps the completed steps. */
#include "base/threshold.h"
#include "node/lsm/iterator/merging_iterator.h"
#include "node/lsm/output/run_writer.h"
#include "os/fs.h"
#include "os/throttle.h"

enum { PLAN_PARTIAL, PLAN_FULL };
enum { RUNS_MANY = 16, RUNS_CROWDED = 20, RUNS_SLOWDOWN_TRIGGER = 24 };
enum { FAN = 8 };
/* A full compaction starts when the newer runs reach these percentages of the oldest. From
 * FULL_DUE_SOON_PERCENT on, merging only the newer runs is not worthwhile. */
enum { IDLE_TRIGGER_PERCENT = 12, BUSY_TRIGGER_PERCENT = 56, FULL_DUE_SOON_PERCENT = 30 };
/* Only a compaction of rows finds dead values, and it moves no value. The values of the oldest run
 * therefore raise its threshold only a little. */
enum { BLOB_PERCENT = 10, BLOB_BEHIND_PERCENT = 20 };
/* A step writes this fraction of its input, up to STEP_FILES files. This bounds the free space that
 * a compaction needs. */
enum { STEP_SIZE_DIVISOR = 8, STEP_FILES = 4 };
/* Unless it is behind, compaction pauses between slices of work, within these limits. */
enum { PAUSE_MIN_US = 1000, PAUSE_MAX_US = 16000 };

/* Tombstones slow down iterators however little they weigh. Each one justifies rewriting this many
 * bytes of SSTables, which also bounds the write amplification of a delete. */
enum { IDLE_TOMBSTONE_BYTES = 1024, BUSY_TOMBSTONE_BYTES = 64, DENSE_TOMBSTONES_MIN = 4096 };

struct compaction_step {
    struct lsm *lsm;
    struct lsm_version *version; /* with a reference */
    struct clears clears;        /* a copy */
    struct compaction_plan *plan;
    bool rewrites_all;   /* including ranges that no newer run overlaps */
    bool is_last;        /* this step completes the plan */
    unsigned most_files; /* to write */
    struct run_writer writer;
    struct version_edit edit;
};

/* ---- choosing a compaction ---- */

/* A partly compacted file counts in full, because it takes all its space until it is dropped. */
static uint64_t run_bytes(const struct lsm_version *version, unsigned run) {
    uint64_t weight = 0;
    for (unsigned i = version->runs[run]; i < version->runs[run + 1]; i++) {
        weight += version->parts[i].file->sstable.meta.bytes;
    }
    return weight;
}

/* Returns the size of the values in blob files that the run refers to. */
static uint64_t blob_bytes_of(const struct lsm_version *version, unsigned run) {
    uint64_t bytes = 0;
    for (unsigned i = version->runs[run]; i < version->runs[run + 1]; i++) {
        bytes += version->parts[i].file->sstable.meta.blob_bytes;
    }
    return bytes;
}

static uint64_t share_of_oldest(const struct lsm_version *version, unsigned row_percent,
                                unsigned blob_percent) {
    unsigned oldest = version->n_runs - 1;
    return (run_bytes(version, oldest) * row_percent +
            blob_bytes_of(version, oldest) * blob_percent) /
           100;
}

static uint64_t run_number(const struct lsm_version *version, unsigned run) {
    return version->parts[version->runs[run]].run;
}

/* The compaction starts at the first key of the newer runs. Earlier keys of the oldest run are left
 * alone, unless a project was cleared. */
static void begin_plan(struct lsm *lsm, unsigned which, unsigned newest, unsigned oldest) {
    const struct lsm_version *version = lsm->current;
    struct compaction_plan *plan = &lsm->plans[which];
    struct slice since = {0};
    plan->newest = run_number(version, newest);
    plan->oldest = run_number(version, oldest);
    for (unsigned run = newest; run < oldest && lsm->clears.n == 0 && !plan->rewrites_oldest;
         run++) {
        struct slice from = buffer_slice(&version->parts[version->runs[run]].from);
        since = run == newest || slice_compare(from, since) < 0 ? from : since;
    }
    const struct run_part *part = version_find(version, oldest, since);
    buffer_assign(&plan->since, part != NULL ? buffer_slice(&part->from) : since);
}

/* Plans a merge of adjacent runs that are newer than the inputs of any running full compaction. */
static bool plan_partial_compaction(struct lsm *lsm) {
    const struct lsm_version *version = lsm->current;
    uint64_t above = lsm->plans[PLAN_FULL].newest;
    uint64_t weights[RUNS_MAX + 1];
    unsigned n = 0;
    unsigned from;
    unsigned to;
    while (n + 1 < version->n_runs && n < RUNS_MAX && run_number(version, n) > above) {
        weights[n] = run_bytes(version, n);
        n++;
    }
    /* With just under FAN runs in each of several sizes, compaction would be behind but find
     * nothing to merge. */
    unsigned fan = (unsigned)THRESHOLD(FAN) / (version->n_runs < THRESHOLD(RUNS_CROWDED) ? 1 : 2);
    if (!pick_similar_sizes(weights, n, fan, UINT64_MAX, &from, &to)) {
        return false;
    }
    begin_plan(lsm, PLAN_PARTIAL, from, to - 1);
    return true;
}

/* A partly compacted file may not refer to its values any more. */
static uint64_t doubtful_blob_bytes(const struct lsm_version *version) {
    uint64_t bytes = 0;
    for (unsigned i = version->runs[version->n_runs - 1]; i < version->n_parts; i++) {
        const struct run_part *part = &version->parts[i];
        bytes += run_part_is_whole(part) ? 0 : part->file->sstable.meta.blob_bytes;
    }
    return bytes;
}

/* Includes new values, since each may hide an old one. A row with a changed expiry refers to an
 * old value instead, so only those values count that the oldest run does not account for. */
static uint64_t newer_runs_bytes(const struct lsm *lsm) {
    const struct lsm_version *version = lsm->current;
    uint64_t weight = 0;
    uint64_t referenced = 0;
    for (unsigned run = 0; run + 1 < version->n_runs; run++) {
        weight += run_bytes(version, run);
        referenced += blob_bytes_of(version, run);
    }
    if (referenced == 0) {
        return weight;
    }
    uint64_t stored = version_blob_totals(version).live_bytes;
    uint64_t old = blob_bytes_of(version, version->n_runs - 1);
    /* Uncertain bytes may start a compaction, but must not cause backpressure during one. */
    old -= lsm->plans[PLAN_FULL].newest == 0 ? doubtful_blob_bytes(version) : 0;
    uint64_t added = stored > old ? stored - old : 0;
    return weight + (added < referenced ? added : referenced);
}

uint64_t lsm_last_compacted_clear(const struct lsm_version *version) {
    uint64_t done = UINT64_MAX;
    for (unsigned i = 0; i < version->n_parts; i++) {
        uint64_t clears = version->parts[i].file->clears;
        done = clears < done ? clears : done;
    }
    return done;
}

static bool is_tombstone_dense(uint64_t tombstones, uint64_t bytes, bool is_idle) {
    return tombstones >= THRESHOLD(DENSE_TOMBSTONES_MIN) &&
           tombstones * (is_idle ? IDLE_TOMBSTONE_BYTES : BUSY_TOMBSTONE_BYTES) >= bytes;
}

/* Compares the tombstones of the newer runs with the SSTables that a compaction would read. Blob
 * files do not count, because it does not touch them. */
static bool are_newer_runs_dense(const struct lsm *lsm, bool is_idle) {
    const struct lsm_version *version = lsm->current;
    unsigned n_newer = version->runs[version->n_runs - 1];
    struct slice low = {0};
    struct slice high = {0};
    uint64_t tombstones = 0;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct sstable_meta *meta = &version->parts[i].file->sstable.meta;
        struct slice from = buffer_slice(&version->parts[i].from);
        struct slice last = buffer_slice(&meta->last);
        if (i < n_newer) {
            low = i == 0 || slice_compare(from, low) < 0 ? from : low;
            high = slice_compare(last, high) > 0 ? last : high;
            tombstones += meta->tombstones;
        }
        bool overlaps = slice_compare(last, low) >= 0 && slice_compare(from, high) <= 0;
        bytes += overlaps || lsm->clears.n > 0 ? meta->bytes : 0;
    }
    return is_tombstone_dense(tombstones, bytes, is_idle);
}

/* A run with tombstones becomes the oldest when compaction leaves nothing of the runs before it. */
static bool is_oldest_run_dense(const struct lsm_version *version, bool is_idle) {
    uint64_t tombstones = 0;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct sstable_meta *meta = &version->parts[i].file->sstable.meta;
        tombstones += i >= version->runs[version->n_runs - 1] ? meta->tombstones : 0;
        bytes += meta->bytes;
    }
    return is_tombstone_dense(tombstones, bytes, is_idle);
}

static bool plan_full_compaction(struct lsm *lsm, bool is_idle) {
    const struct lsm_version *version = lsm->current;
    if (version->n_runs == 0) {
        return false;
    }
    uint64_t newer = clears_bytes(&lsm->clears, lsm_last_compacted_clear(version)) +
                     newer_runs_bytes(lsm) +
                     (lsm->shrunk_bytes > 0 ? (uint64_t)lsm->shrunk_bytes : 0);
    uint64_t threshold = share_of_oldest(
        version, is_idle ? IDLE_TRIGGER_PERCENT : BUSY_TRIGGER_PERCENT, BLOB_PERCENT);
    bool rewrites_oldest = is_oldest_run_dense(version, is_idle);
    if (!version_has_legacy_rows(version) && !rewrites_oldest &&
        !are_newer_runs_dense(lsm, is_idle) && newer <= threshold) {
        return false;
    }
    lsm->plans[PLAN_FULL].rewrites_oldest = rewrites_oldest;
    begin_plan(lsm, PLAN_FULL, 0, version->n_runs - 1);
    lsm->plans[PLAN_FULL].shrunk_bytes = lsm->shrunk_bytes;
    return true;
}

static bool is_full_compaction_near(const struct lsm *lsm) {
    const struct lsm_version *version = lsm->current;
    return version->n_runs > 0 &&
           newer_runs_bytes(lsm) >
               share_of_oldest(version, FULL_DUE_SOON_PERCENT, BLOB_PERCENT / 2);
}

static uint64_t max_newer_runs_bytes(const struct lsm_version *version) {
    return version->n_runs > 0 ? run_bytes(version, version->n_runs - 1) / 3 * 2 : 0;
}

static bool is_behind(const struct lsm_version *version, const struct lsm *lsm) {
    uint64_t most = max_newer_runs_bytes(version) + lsm->options.file_bytes;
    most += version->n_runs > 0 ? share_of_oldest(version, 0, BLOB_BEHIND_PERCENT) : 0;
    return version->n_runs >= RUNS_SLOWDOWN_TRIGGER || newer_runs_bytes(lsm) > most;
}

bool lsm_compaction_is_behind(struct lsm *lsm) {
    pthread_mutex_lock(&lsm->lock);
    bool behind = is_behind(lsm->current, lsm) || blob_compaction_is_behind(lsm);
    pthread_mutex_unlock(&lsm->lock);
    return behind;
}

/* Prefers the compaction that frees the most space, unless reads must search too many runs. */
static struct compaction_plan *choose_plan(struct lsm *lsm, bool is_idle) {
    if (lsm->plans[PLAN_PARTIAL].newest != 0) {
        return &lsm->plans[PLAN_PARTIAL];
    }
    bool has_many = lsm->current->n_runs >= THRESHOLD(RUNS_MANY);
    if (has_many && plan_partial_compaction(lsm)) {
        return &lsm->plans[PLAN_PARTIAL];
    }
    if (lsm->plans[PLAN_FULL].newest != 0 || plan_full_compaction(lsm, is_idle)) {
        return &lsm->plans[PLAN_FULL];
    }
    return !is_full_compaction_near(lsm) && plan_partial_compaction(lsm) ? &lsm->plans[PLAN_PARTIAL]
                                                                         : NULL;
}

/* ---- a step ---- */

/* Snapshots, splits and shutdown wait for the end of a step, so a throttled step is kept short.
 * Disk space is also freed only when a step ends. */
static unsigned files_of_step(const struct compaction_step *step, uint64_t merged_bytes) {
    uint64_t share = step->writer.pause_us > PAUSE_MIN_US ? 0 : merged_bytes / STEP_SIZE_DIVISOR;
    uint64_t room = fs_free_bytes(step->lsm->path) / 2;
    uint64_t files = (share < room ? share : room) / step->writer.file_bytes;
    return files < 1 ? 1 : files > STEP_FILES ? STEP_FILES : (unsigned)files;
}

static void add_runs(struct compaction_step *step, struct merging_iterator *merger) {
    const struct lsm_version *version = step->version;
    uint64_t bytes = 1;
    for (unsigned run = 0; run < version->n_runs; run++) {
        uint64_t number = run_number(version, run);
        if (number > step->plan->newest || number < step->plan->oldest) {
            continue;
        }
        merging_iterator_add_run(merger, version, run);
        step->writer.is_oldest = run + 1 == version->n_runs;
        for (unsigned i = version->runs[run]; i < version->runs[run + 1]; i++) {
            bytes += version->parts[i].file->sstable.meta.bytes;
        }
    }
    step->rewrites_all = step->clears.n > 0 || step->plan->rewrites_oldest ||
                         (step->writer.is_oldest && version_has_legacy_rows(version));
    step->most_files = files_of_step(step, bytes);
    step->writer.expected_bytes = bytes;
}

/* A step ends with a full file, because files of equal size are easy to recycle. */
static bool has_written_enough(const struct compaction_step *step) {
    return step->edit.n_files + 1 >= step->most_files && run_writer_is_full(&step->writer);
}

static enum error_code write_or_drop_row(struct compaction_step *step,
                                         const struct sstable_row *row, struct error *error) {
    struct internal_key place = internal_key_decode(row->key);
    if (clears_have(&step->clears, place.project, place.epoch)) {
        dead_values_add(&step->edit.dead, &row->row);
        return ERROR_NONE;
    }
    /* The oldest run needs no tombstones, because no older rows exist. */
    return row->row.exists || !step->writer.is_oldest
               ? run_writer_add(&step->writer, row, &step->edit, error)
               : ERROR_NONE;
}

static enum error_code merge(struct compaction_step *step, struct error *error) {
    struct merging_iterator merger = {.lsm = step->lsm, .dead = &step->edit.dead};
    add_runs(step, &merger);
    enum error_code code =
        merging_iterator_seek(&merger, buffer_slice(&step->edit.since), false, error);
    /* The values that the first row hides do not count, so that every step makes progress. */
    size_t most_dead = dead_count(&step->edit.dead) + THRESHOLD(STEP_DEAD_VALUES);
    while (code == ERROR_NONE && merger.row != NULL && !has_written_enough(step) &&
           dead_count(&step->edit.dead) < most_dead &&
           (step->rewrites_all || !merging_iterator_only_oldest(&merger))) {
        code = write_or_drop_row(step, merger.row, error);
        code = code == ERROR_NONE ? merging_iterator_next(&merger, error) : code;
    }
    step->edit.is_whole = merger.row == NULL;
    step->is_last =
        merger.row == NULL || (!step->rewrites_all && merging_iterator_only_oldest(&merger));
    if (merger.row != NULL) {
        buffer_append_slice(&step->edit.until, merger.row->key);
    }
    merging_iterator_free(&merger);
    return code == ERROR_NONE ? run_writer_end(&step->writer, &step->edit, error) : code;
}

/* The rows of a legacy file have no block checksums, so the step that drops the file verifies that
 * it has not changed since it was adopted. */
static enum error_code verify_dropped_legacy_file(const struct compaction_step *step,
                                                  struct error *error) {
    const struct lsm_version *version = step->version;
    for (unsigned i = 0; i < version->n_parts && step->writer.is_oldest; i++) {
        const struct lsm_file *file = version->parts[i].file;
        if (file->number == LEGACY_FILE &&
            (step->edit.is_whole || slice_compare(buffer_slice(&file->sstable.meta.last),
                                                  buffer_slice(&step->edit.until)) < 0)) {
            uint64_t checksum = file->sstable.meta.salt;
            char *path = lsm_file_path(step->lsm, FILE_SSTABLE, LEGACY_FILE);
            enum error_code code = legacy_table_check(path, &checksum, NULL, error);
            mem_free(path);
            return code;
        }
    }
    return ERROR_NONE;
}

/* Records the step's output, or removes it after an error. */
static void end_step(struct compaction_step *step, bool is_done) {
    struct lsm *lsm = step->lsm;
    struct lsm_file *gone = NULL;
    if (!is_done) {
        run_writer_abandon(&step->writer);
        lsm_discard_edit(lsm, &step->edit);
    }
    pthread_mutex_lock(&lsm->lock);
    /* After a mass deletion, collecting now would copy values that the next steps find dead. */
    lsm->is_blob_turn = dead_count(&step->edit.dead) < THRESHOLD(STEP_DEAD_VALUES) ||
                        blob_compaction_is_behind(lsm);
    if (is_done) {
        step->plan->newest = step->is_last ? 0 : step->plan->newest;
        lsm->shrunk_bytes -= step->is_last ? step->plan->shrunk_bytes : 0;
        buffer_assign(&step->plan->since, buffer_slice(&step->edit.until));
        lsm->step_bytes = step->writer.bytes + step->writer.file_bytes;
        lsm->compacted = step->edit;
        lsm->has_compacted = true;
    }
    /* On a full disk, the step may fit only if it includes the deletions in later runs. */
    if (!is_done && run_number(lsm->current, 0) > step->plan->newest) {
        step->plan->newest = 0;
    }
    version_unref(step->version, &gone);
    pthread_mutex_unlock(&lsm->lock);
    lsm_release_files(lsm, gone);
    clears_free(&step->clears);
}

void lsm_set_compaction_rate(struct lsm *lsm, uint64_t bytes_per_s) {
    lsm->compaction_bytes_per_s = bytes_per_s;
}

static unsigned pause_us(const struct lsm *lsm) {
    uint64_t us = throttle_cost_us(SSTABLE_SLICE_BYTES, lsm->compaction_bytes_per_s);
    return is_behind(lsm->current, lsm) ? 0
           : us < PAUSE_MIN_US          ? PAUSE_MIN_US
           : us > PAUSE_MAX_US          ? PAUSE_MAX_US
                                        : (unsigned)us;
}

static enum error_code compact_runs(struct lsm *lsm, struct compaction_plan *plan,
                                    struct error *error) {
    struct compaction_step step = {.lsm = lsm, .version = lsm->current, .plan = plan};
    step.version->refs++;
    step.clears = clears_copy(&lsm->clears);
    step.writer = (struct run_writer){.lsm = lsm,
                                      .file_bytes = run_file_bytes(lsm),
                                      .clears = step.clears.number,
                                      .pause_us = pause_us(lsm)};
    step.edit = (struct version_edit){
        .has_compacted = true, .newest = plan->newest, .oldest = plan->oldest, .run = plan->oldest};
    buffer_append_slice(&step.edit.since, buffer_slice(&plan->since));
    pthread_mutex_unlock(&lsm->lock);
    enum error_code code = merge(&step, error);
    code = code == ERROR_NONE ? verify_dropped_legacy_file(&step, error) : code;
    end_step(&step, code == ERROR_NONE);
    return code;
}

/* Returns how many bytes of obsolete files to keep for recycling: the amount by which the newer
 * runs may still grow, or the output of the next compaction step if that is larger. */
static uint64_t recycle_budget_bytes(struct lsm *lsm) {
    pthread_mutex_lock(&lsm->lock);
    const struct lsm_version *version = lsm->current;
    uint64_t most = max_newer_runs_bytes(version);
    uint64_t newer = newer_runs_bytes(lsm);
    bool goes_on = lsm->plans[PLAN_PARTIAL].newest != 0 || lsm->plans[PLAN_FULL].newest != 0;
    uint64_t step = goes_on ? lsm->step_bytes : 0;
    pthread_mutex_unlock(&lsm->lock);
    return most > newer + step ? most - newer : step;
}

static enum error_code merge_rows(struct lsm *lsm, bool is_idle, bool *did_work,
                                  struct error *error) {
    const struct lsm_options *options = &lsm->options;
    pthread_mutex_lock(&lsm->lock);
    /* The checksum of a legacy file cannot reveal corruption from before its adoption. */
    if (options->verify_legacy != NULL && !lsm->are_legacy_rows_verified &&
        version_has_legacy_rows(lsm->current)) {
        const struct legacy_verify_step step = {.kind = FILE_SSTABLE, .bytes = options->file_bytes};
        pthread_mutex_unlock(&lsm->lock);
        *did_work = true;
        return options->verify_legacy(options->data, step, &lsm->are_legacy_rows_verified, error);
    }
    struct compaction_plan *plan = choose_plan(lsm, is_idle);
    *did_work = plan != NULL;
    if (plan != NULL) {
        return compact_runs(lsm, plan, error);
    }
    pthread_mutex_unlock(&lsm->lock);
    return ERROR_NONE;
}

/* SSTables and blob files take turns, so that neither starves while the other has much to do or
 * keeps failing for lack of space. */
enum error_code lsm_compact(struct lsm *lsm, bool is_idle, bool *did_work, struct error *error) {
    lsm_close_obsolete(lsm);
    *did_work = lsm_remove_obsolete_step(lsm, is_idle ? 0 : recycle_budget_bytes(lsm));
    pthread_mutex_lock(&lsm->lock);
    bool has_compacted = lsm->has_compacted;
    pthread_mutex_unlock(&lsm->lock);
    if (*did_work || has_compacted) {
        return ERROR_NONE;
    }
    bool blobs_first = lsm->is_blob_turn;
    enum error_code code = blobs_first ? blob_compact(lsm, is_idle, did_work, error) : ERROR_NONE;
    lsm->is_blob_turn = false;
    if (!*did_work) {
        code = merge_rows(lsm, is_idle, did_work, error);
    }
    return *did_work || blobs_first ? code : blob_compact(lsm, is_idle, did_work, error);
}
