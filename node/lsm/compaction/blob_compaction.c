/* Decides which blob files to compact. In order of priority, a step
 *
 * 1. collects the files with the largest share of garbage,
 * 2. joins small adjacent files, or
 * 3. continues to convert a legacy or oversized file into regular ones.
 *
 * A value becomes garbage when SSTable compaction drops its row (compaction.c). The garbage of a
 * file changes only as the result of a compaction step, so a step reads it without the lock. */
#include <sys/stat.h>

#include "base/threshold.h"
#include "node/lsm/compaction/blob_copy.h"
#include "os/fs.h"

/* An idle shard collects every file with more than IDLE_GARBAGE_PERCENT of garbage. A busy shard
 * waits until all files together have BUSY_GARBAGE_PERCENT, because the longer it waits, the less
 * it copies. */
enum { IDLE_GARBAGE_PERCENT = 10, BUSY_GARBAGE_PERCENT = 20, ALWAYS_COLLECT_PERCENT = 75 };
/* A step stops collecting once it has handled this many files, or copied this many full files or
 * this fraction of all values. Its copies need extra space until the step ends. */
enum { STEP_SOURCES = 16, STEP_FILES = 4, STEP_SIZE_DIVISOR = 8 };
enum { JOINED_FILES = 8 };
/* Joining frees no space, so it uses only this fraction of the free space. */
enum { JOIN_SPACE_DIVISOR = 4 };
/* Space is scarce if the disk has room for fewer files than this. */
enum { LOW_SPACE_FILES = 32 };
/* A conversion that frees no space leaves room for this many files. */
enum { HEADROOM_FILES = 4 };
/* Writes are slowed down once blob files exceed SPACE_LIMIT_PERCENT of the values of the oldest
 * run and have then grown by another 1/DEBT_DIVISOR. */
enum { SPACE_LIMIT_PERCENT = 145, DEBT_DIVISOR = 16 };

struct blob_step {
    struct lsm *lsm;
    struct lsm_version *version;
    bool is_idle;
    uint64_t file_bytes;
    uint64_t free_bytes;
    struct version_edit result;
};

static uint64_t smaller(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

static uint64_t with_page_overhead(uint64_t value_bytes) {
    return value_bytes + value_bytes / BLOB_OVERHEAD_DIVISOR;
}

static bool has_garbage(const struct lsm_file *file, unsigned percent) {
    return file->dead_bytes * 100 > file->values.value_bytes * percent;
}

/* A legacy file prevents incremental backups. An oversized file, as earlier releases wrote them,
 * could not be collected on a nearly full disk. */
static bool needs_conversion(const struct lsm_file *file, uint64_t file_bytes) {
    return file->number == LEGACY_FILE ||
           (file->values.value_bytes > 2 * file_bytes && file->values.first != file->values.last);
}

/* The size limit can grow during a conversion, whose source must still be left alone. */
static bool is_regular(const struct blob_step *step, const struct lsm_file *file) {
    const struct blob_copy *conversion = step->lsm->conversion;
    return !needs_conversion(file, step->file_bytes) &&
           (conversion == NULL || conversion->range.first != file->values.first);
}

static struct blob_totals regular_totals(const struct lsm_version *version, uint64_t file_bytes) {
    struct blob_totals totals = {0};
    for (unsigned i = 0; i < version->n_values; i++) {
        if (!needs_conversion(version->values[i], file_bytes)) {
            totals.bytes += version->values[i]->values.value_bytes;
            totals.live_bytes += blob_live_bytes(version->values[i]);
        }
    }
    return totals;
}

/* Returns an upper bound for the live values. Unlike the sizes in the manifest, it does not include
 * the rows of a legacy file. */
static uint64_t referenced_bytes(const struct lsm_version *version) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < version->n_parts; i++) {
        bytes += version->parts[i].file->sstable.meta.blob_bytes;
    }
    return bytes;
}

static bool exceeds_garbage_budget(struct blob_totals totals) {
    return totals.live_bytes * 100 < totals.bytes * (100 - BUSY_GARBAGE_PERCENT);
}

static enum error_code copy_files(struct blob_step *step, unsigned from, unsigned to,
                                  struct error *error) {
    bool is_done;
    struct blob_copy *copy = blob_copy_begin(step->lsm, step->version, from, to);
    enum error_code code =
        blob_copy_step(copy, step->version, UINT64_MAX, &step->result, &is_done, error);
    blob_copy_free(copy);
    return code;
}

/* ---- backpressure ---- */

/* Known garbage and new values, which may hide more, share one space limit. It exceeds the sum of
 * the thresholds for collection and for SSTable compaction, so one of them is due at the limit. */
static bool exceeds_space_limit(const struct lsm *lsm) {
    const struct lsm_version *version = lsm->current;
    struct blob_totals regular = regular_totals(version, blob_file_bytes(lsm));
    uint64_t dead = regular.bytes - regular.live_bytes;
    if (dead == 0 || version->n_runs == 0) {
        return false;
    }
    uint64_t allowed = 0;
    for (unsigned i = version->runs[version->n_runs - 1]; i < version->n_parts; i++) {
        const struct sstable_meta *meta = &version->parts[i].file->sstable.meta;
        allowed += meta->bytes + meta->blob_bytes * SPACE_LIMIT_PERCENT / 100;
    }
    return dead + smaller(version_blob_totals(version).live_bytes, referenced_bytes(version)) >
           allowed;
}

/* Only growth counts, because a mass deletion must not slow down other clients. */
void blob_compaction_note_manifest(struct lsm *lsm, uint64_t previous_bytes) {
    uint64_t debt = lsm->blob_debt_bytes + version_blob_totals(lsm->current).bytes;
    lsm->blob_debt_bytes = exceeds_space_limit(lsm) ? debt - smaller(debt, previous_bytes) : 0;
}

bool blob_compaction_is_behind(const struct lsm *lsm) {
    return lsm->blob_debt_bytes > lsm->options.file_bytes / 2 &&
           lsm->blob_debt_bytes > version_blob_totals(lsm->current).bytes / DEBT_DIVISOR;
}

/* ---- collecting garbage ---- */

static bool is_hard_linked(const struct lsm *lsm, const struct lsm_file *file) {
    struct stat info;
    char *path = lsm_file_path(lsm, FILE_BLOB, file->number);
    bool has_other_name = stat(path, &info) == 0 && info.st_nlink > 1;
    mem_free(path);
    return has_other_name;
}

/* Returns 0 if the copy does not fit, since every attempt would fill the disk.
 *
 * After a split, a file is freed only when both shards have copied their parts of it. If space is
 * scarce, both parts must therefore fit, and both shards take shared files last and oldest first.
 */
static uint64_t collection_priority(const struct blob_step *step, const struct lsm_file *file) {
    enum { PRIORITY_MIN = 1, PRIORITY_SCALE = 1000 };
    if (with_page_overhead(blob_live_bytes(file)) > step->free_bytes) {
        return 0;
    }
    if (step->free_bytes / LOW_SPACE_FILES < step->file_bytes && blob_live_bytes(file) > 0 &&
        is_hard_linked(step->lsm, file)) {
        return with_page_overhead(file->values.value_bytes) <= step->free_bytes ? PRIORITY_MIN : 0;
    }
    return PRIORITY_MIN + file->dead_bytes * PRIORITY_SCALE / (file->values.value_bytes + 1);
}

static bool choose_to_collect(const struct blob_step *step, struct blob_totals totals,
                              unsigned *chosen) {
    unsigned percent = step->is_idle                    ? IDLE_GARBAGE_PERCENT
                       : exceeds_garbage_budget(totals) ? BUSY_GARBAGE_PERCENT
                                                        : ALWAYS_COLLECT_PERCENT;
    uint64_t highest = 0;
    for (unsigned i = 0; i < step->version->n_values; i++) {
        const struct lsm_file *file = step->version->values[i];
        bool is_due = is_regular(step, file) && has_garbage(file, percent) &&
                      !version_edit_replaces(&step->result, file);
        uint64_t priority = is_due ? collection_priority(step, file) : 0;
        if (priority > highest) {
            highest = priority;
            *chosen = i;
        }
    }
    return highest > 0;
}

/* The manifest cannot change during a flush, so under heavy writes there may be only one step per
 * flush. A step therefore collects several files, unless space is scarce. */
static enum error_code collect_garbage(struct blob_step *step, bool *did_work,
                                       struct error *error) {
    struct blob_totals totals = regular_totals(step->version, step->file_bytes);
    uint64_t max_bytes = smaller(smaller(totals.bytes, step->free_bytes) / STEP_SIZE_DIVISOR,
                                 STEP_FILES * step->file_bytes);
    uint64_t copied_bytes = 0;
    size_t n_dead = 0;
    unsigned at = 0;
    enum error_code code = ERROR_NONE;
    for (unsigned n = 0;
         code == ERROR_NONE && n < THRESHOLD(STEP_SOURCES) && copied_bytes <= max_bytes &&
         n_dead < THRESHOLD(STEP_DEAD_VALUES) && choose_to_collect(step, totals, &at);
         n++) {
        struct lsm_file *file = step->version->values[at];
        uint64_t assumed_bytes = file->dead_bytes;
        *did_work = true;
        code = blob_recount_garbage(step->lsm, file, error);
        if (code != ERROR_NONE || file->dead_bytes != assumed_bytes) {
            totals.live_bytes += assumed_bytes - file->dead_bytes;
            continue;
        }
        code = copy_files(step, at, at, error);
        step->free_bytes -= with_page_overhead(blob_live_bytes(file));
        totals.bytes -= file->values.value_bytes - blob_live_bytes(file);
        copied_bytes += blob_live_bytes(file);
        n_dead += dead_count(&file->dead);
    }
    return code;
}

/* ---- joining ---- */

static bool choose_to_join(const struct blob_step *step, unsigned *from, unsigned *to) {
    unsigned n = step->version->n_values;
    uint64_t most = smaller(step->file_bytes, step->free_bytes / JOIN_SPACE_DIVISOR);
    uint64_t *newest_first = mem_zalloc(n + 1, sizeof *newest_first);
    unsigned begin = 0;
    unsigned end = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct lsm_file *file = step->version->values[i];
        newest_first[n - 1 - i] = is_regular(step, file) ? file->values.value_bytes : most + 1;
    }
    bool found = pick_similar_sizes(
        newest_first, n, n > THRESHOLD(BLOB_FILES_TARGET) ? 2 : (unsigned)THRESHOLD(JOINED_FILES),
        most, &begin, &end);
    mem_free(newest_first);
    *from = n - end;
    *to = n - 1 - begin;
    return found;
}

/* ---- converting ---- */

static bool frees_space(const struct blob_step *step, const struct lsm_file *file) {
    return has_garbage(file, step->is_idle ? IDLE_GARBAGE_PERCENT : BUSY_GARBAGE_PERCENT);
}

/* Returns the free space that the conversion must leave to clients. */
static uint64_t spare_bytes(const struct blob_step *step, const struct lsm_file *file) {
    return frees_space(step, file)
               ? 0
               : HEADROOM_FILES * smaller(step->file_bytes, file->values.value_bytes);
}

static bool should_convert(const struct blob_step *step, const struct lsm_file *file) {
    if (!needs_conversion(file, step->file_bytes) ||
        !(step->is_idle || file->number == LEGACY_FILE || frees_space(step, file))) {
        return false;
    }
    uint64_t live = smaller(blob_live_bytes(file), referenced_bytes(step->version));
    uint64_t needed = with_page_overhead(live) + spare_bytes(step, file);
    return needed + smaller(needed, step->lsm->conversion_margin_bytes) <= step->free_bytes;
}

/* The garbage in a legacy file is known only after its rows have been compacted. */
static struct blob_copy *begin_conversion(const struct blob_step *step) {
    for (unsigned i = 0; i < step->version->n_values && !version_has_legacy_rows(step->version);
         i++) {
        if (should_convert(step, step->version->values[i])) {
            return blob_copy_begin(step->lsm, step->version, i, i);
        }
    }
    return NULL;
}

/* Clients or other shards may use up the space meanwhile. The conversion then releases its output,
 * and the next attempt needs more free space, so that shards do not keep displacing each other. */
static enum error_code continue_conversion(struct blob_step *step, struct error *error) {
    struct lsm *lsm = step->lsm;
    struct blob_copy *copy = lsm->conversion;
    const struct lsm_file *source = version_blob_file(step->version, copy->range.first);
    bool has_space = step->free_bytes >= spare_bytes(step, source);
    bool is_done = false;
    enum error_code code = has_space ? blob_copy_step(copy, step->version, step->file_bytes,
                                                      &step->result, &is_done, error)
                                     : ERROR_NONE;
    bool has_failed = !has_space || code != ERROR_NONE;
    if (is_done || has_failed) {
        lsm->conversion_margin_bytes =
            has_failed ? lsm->conversion_margin_bytes + copy->copied_bytes : 0;
        blob_copy_free(copy);
        lsm->conversion = NULL;
    }
    return code;
}

/* ---- a step ---- */

static enum error_code run_step(struct blob_step *step, bool *did_work, struct error *error) {
    struct lsm *lsm = step->lsm;
    unsigned from = 0;
    unsigned to = 0;
    *did_work = false;
    enum error_code code = collect_garbage(step, did_work, error);
    if (*did_work) {
        return code;
    }
    *did_work = choose_to_join(step, &from, &to);
    if (*did_work) {
        return copy_files(step, from, to, error);
    }
    lsm->conversion = lsm->conversion != NULL ? lsm->conversion : begin_conversion(step);
    *did_work = lsm->conversion != NULL;
    return *did_work ? continue_conversion(step, error) : ERROR_NONE;
}

enum error_code blob_compact(struct lsm *lsm, bool is_idle, bool *did_work, struct error *error) {
    struct lsm_file *gone = NULL;
    struct blob_step step = {
        .lsm = lsm, .is_idle = is_idle, .free_bytes = fs_free_bytes(lsm->path)};
    pthread_mutex_lock(&lsm->lock);
    step.version = lsm->current;
    step.version->refs++;
    step.file_bytes = blob_file_bytes(lsm);
    pthread_mutex_unlock(&lsm->lock);
    enum error_code code = run_step(&step, did_work, error);
    if (code != ERROR_NONE) {
        lsm_discard_edit(lsm, &step.result);
    }
    pthread_mutex_lock(&lsm->lock);
    if (step.result.n_replaced > 0) {
        lsm->compacted = step.result;
        lsm->has_compacted = true;
    }
    version_unref(step.version, &gone);
    pthread_mutex_unlock(&lsm->lock);
    lsm_release_files(lsm, gone);
    return code;
}
