#include "node/machine/persist/entry_check.h"

#include <inttypes.h>

#include "node/lsm/inspect.h"
#include "node/machine/catalog/expiring.h"
#include "node/machine/persist/tally.h"

/* What each entry may spend on the totals and on a recount, and what their parts cost. */
enum { TOTALS_CREDIT_NS = 2000, RECOUNT_CREDIT_NS = 8000 };
enum { PROJECT_NS = 40, ROW_NS = 100, FILE_NS = 150000, BYTES_PER_NS = 2, ONCE_BYTES_PER_NS = 8 };
/* A long recount could cause timeouts. A sample therefore ends once it has reached its cost, and
 * omits any project that alone costs more than PROJECT_NS_MAX. */
enum { SAMPLE_NS = 20000000, FIRST_SAMPLE_NS = 100000000, PROJECT_NS_MAX = 100000000 };

/* A range of projects.by_id, which wraps around. */
struct sample {
    size_t first;
    size_t count;
    uint64_t cost_ns;
};

struct entry_check {
    struct tally tally;
    enum error_code code;
    struct error error;
};

static uint64_t cost_ns(const struct project *project) {
    return project != NULL ? project->keys * ROW_NS + project->used_bytes / BYTES_PER_NS : 0;
}

/* A companion is recounted together with its database. */
static bool is_eligible(const struct project *project) {
    return !project->holds_pages && cost_ns(project) + cost_ns(project->pages) <= PROJECT_NS_MAX;
}

static struct sample next_sample(const struct executor *executor, uint64_t enough_ns) {
    const struct projects *projects = &executor->catalog->projects;
    struct sample sample = {.first = executor->entry_check.next_project};
    for (; sample.count < projects->count && sample.cost_ns < enough_ns; sample.count++) {
        const struct project *project =
            projects->by_id[(sample.first + sample.count) % projects->count];
        sample.cost_ns += is_eligible(project) ? cost_ns(project) + cost_ns(project->pages) : 0;
    }
    const struct lsm_extent extent = lsm_inspect_extent(executor->keyspace->lsm);
    /* The files also hold obsolete rows, whose projects are unknown. */
    uint64_t stored_ns = extent.stored_rows * ROW_NS;
    sample.cost_ns += extent.files * (uint64_t)FILE_NS + extent.cached_rows * ROW_NS +
                      (stored_ns < enough_ns ? stored_ns : enough_ns) +
                      executor->once.footprint / ONCE_BYTES_PER_NS;
    return sample;
}

static struct entry_check begin_check(const struct executor *executor, struct sample sample) {
    const struct projects *projects = &executor->catalog->projects;
    struct entry_check check = {.tally = tally_begin(executor, executor->keyspace->path)};
    for (size_t i = 0; i < projects->count; i++) {
        check.tally.projects[i].is_skipped = true;
    }
    for (size_t i = 0; i < sample.count; i++) {
        const struct project *project = projects->by_id[(sample.first + i) % projects->count];
        if (is_eligible(project)) {
            tally_sums_of(&check.tally, project)->is_skipped = false;
            tally_sums_of(&check.tally, project->pages != NULL ? project->pages : project)
                ->is_skipped = false;
        }
    }
    return check;
}

static bool wants_project(void *data, uint64_t rows_id) {
    const struct entry_check *check = data;
    const struct project *project =
        projects_by_rows_id(&check->tally.executor->catalog->projects, rows_id);
    return project != NULL ? !tally_sums_of(&check->tally, project)->is_skipped : rows_id != 0;
}

static void add_row(void *data, struct internal_key place, const struct row *row,
                    struct slice value) {
    struct entry_check *check = data;
    if (check->code == ERROR_NONE) {
        check->code = tally_add_row(&check->tally, place, row, value, &check->error);
    }
}

/* The digest does not cover these counts, so a scrub does not compare them. */
static enum error_code compare_statistics(const struct tally *tally, struct error *error) {
    const struct catalog *catalog = tally->executor->catalog;
    struct machine_state sum = {0};
    for (size_t i = 0; i < catalog->projects.count; i++) {
        const struct project *project = catalog->projects.by_id[i];
        const struct project_sums *sums = &tally->projects[i];
        if (!sums->is_skipped && expiring_applies_to(project) &&
            !catalog->state.is_counting_expiring &&
            sums->expiring_keys != project->expiring.count) {
            return tally_mismatch_error(tally, error, "expiring keys of a project",
                                        sums->expiring_keys, project->expiring.count);
        }
        sum.page_bytes += project->is_internal ? project->used_bytes : 0;
        sum.expiring.count += project->is_internal ? 0 : project->expiring.count;
    }
    if (sum.page_bytes != catalog->state.page_bytes) {
        return tally_mismatch_error(tally, error, "bytes of pages", sum.page_bytes,
                                    catalog->state.page_bytes);
    }
    return sum.expiring.count == catalog->state.expiring.count
               ? ERROR_NONE
               : tally_mismatch_error(tally, error, "expiring keys", sum.expiring.count,
                                      catalog->state.expiring.count);
}

/* Returns whether the state is sound. Aborts if it was sound earlier and no longer is. */
static bool verify(struct entry_check *check, bool was_sound) {
    bool is_sound = check->code == ERROR_NONE &&
                    tally_compare(&check->tally, &check->error) == ERROR_NONE &&
                    compare_statistics(&check->tally, &check->error) == ERROR_NONE;
    if (!is_sound && was_sound) {
        assert_fatal("recount after entry %" PRIu64 ": %s",
                     check->tally.executor->catalog->state.applied_index, check->error.message);
    }
    return is_sound;
}

static void check_totals(struct executor *executor) {
    struct entry_check check = begin_check(executor, (struct sample){0});
    executor->entry_check.totals_were_sound =
        verify(&check, executor->entry_check.totals_were_sound);
    tally_end(&check.tally);
}

static void recount(struct executor *executor, struct sample sample) {
    const struct projects *projects = &executor->catalog->projects;
    struct entry_check check = begin_check(executor, sample);
    bool was_sound = executor->entry_check.rows_were_sound;
    once_check(&executor->once);
    for (size_t i = 0; i < projects->count; i++) {
        was_sound &= check.tally.projects[i].is_skipped || !projects->by_id[i]->is_unverified;
    }
    bool is_complete = lsm_inspect_rows(executor->keyspace->lsm,
                                        &(struct lsm_inspector){&check, wants_project, add_row});
    if ((is_complete || check.code != ERROR_NONE) && verify(&check, was_sound)) {
        executor->entry_check.rows_were_sound = true;
        for (size_t i = 0; i < projects->count; i++) {
            projects->by_id[i]->is_unverified &= check.tally.projects[i].is_skipped;
        }
    }
    executor->entry_check.next_project = sample.first + sample.count;
    tally_end(&check.tally);
}

static void examine_loaded_state(struct executor *executor) {
    const struct projects *projects = &executor->catalog->projects;
    for (size_t i = 0; i < projects->count; i++) {
        projects->by_id[i]->is_unverified = true;
    }
    check_totals(executor);
    recount(executor, next_sample(executor, FIRST_SAMPLE_NS));
}

void entry_check_run(struct executor *executor) {
    struct check_sampling *sampling = &executor->sampling;
    if (!executor->entry_check.has_begun) {
        executor->entry_check.has_begun = true;
        examine_loaded_state(executor);
        return;
    }
    sampling->totals_ns += TOTALS_CREDIT_NS;
    sampling->recount_ns += RECOUNT_CREDIT_NS;
    if (!sampling->checks_all_entries &&
        !check_credit_take(&sampling->totals_ns, executor->catalog->projects.count * PROJECT_NS)) {
        return;
    }
    check_totals(executor);
    const struct sample sample = next_sample(executor, SAMPLE_NS);
    if (sampling->checks_all_entries || check_credit_take(&sampling->recount_ns, sample.cost_ns)) {
        recount(executor, sample);
    }
}
