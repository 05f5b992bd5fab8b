#include "node/machine/persist/entry_check.h"

#include <inttypes.h>

#include "node/lsm/inspect.h"
#include "node/machine/catalog/expiring.h"
#include "node/machine/persist/tally.h"

/* What each entry may spend on the totals and on a recount, and what their parts cost. */
enum { TOTALS_CREDIT_NS = 2000, RECOUNT_CREDIT_NS = 8000 };
enum { PROJECT_NS = 40, ROW_NS = 100, FILE_NS = 150000, BYTES_PER_NS = 2 };
/* A longer recount could cause timeouts, so it covers only some of the projects. */
enum { RECOUNT_NS_MAX = 20000000 };

struct entry_check {
    struct tally tally;
    enum error_code code;
    struct error error;
};

static uint64_t cost_ns(const struct project *project) {
    return project != NULL ? project->keys * ROW_NS + project->used_bytes / BYTES_PER_NS : 0;
}

/* Successive recounts begin at different projects. A database needs its companion. */
static void select_projects(const struct tally *tally, uint64_t credit_ns) {
    const struct catalog *catalog = tally->executor->catalog;
    for (size_t i = 0; i < catalog->projects.count; i++) {
        const struct project *project =
            catalog->projects.by_id[(i + catalog->state.applied_index) % catalog->projects.count];
        if (!project->holds_pages &&
            !check_credit_take(&credit_ns, cost_ns(project) + cost_ns(project->pages))) {
            tally_sums_of(tally, project)->is_skipped = true;
            tally_sums_of(tally, project->pages != NULL ? project->pages : project)->is_skipped =
                true;
        }
    }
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

static bool is_recount_due(struct executor *executor, bool may_block) {
    const struct machine_state *state = &executor->catalog->state;
    const struct lsm_extent extent = lsm_inspect_extent(executor->keyspace->lsm);
    uint64_t cost = extent.files * (uint64_t)FILE_NS +
                    (extent.cached_rows + extent.stored_rows) * ROW_NS +
                    (state->used_bytes + state->page_bytes) / BYTES_PER_NS;
    return (may_block || extent.files == 0) &&
           (executor->sampling.checks_all_entries ||
            check_credit_take(&executor->sampling.recount_ns, cost));
}

void entry_check_run(struct executor *executor, bool may_block) {
    const struct catalog *catalog = executor->catalog;
    struct check_sampling *sampling = &executor->sampling;
    sampling->totals_ns += TOTALS_CREDIT_NS;
    sampling->recount_ns += RECOUNT_CREDIT_NS;
    if (!sampling->checks_all_entries &&
        !check_credit_take(&sampling->totals_ns, catalog->projects.count * PROJECT_NS)) {
        return;
    }
    struct entry_check check = {.tally = tally_begin(executor, executor->keyspace->path)};
    bool has_rows = is_recount_due(executor, may_block);
    if (has_rows) {
        select_projects(&check.tally, RECOUNT_NS_MAX);
        has_rows = lsm_inspect_rows(executor->keyspace->lsm,
                                    &(struct lsm_inspector){&check, wants_project, add_row});
    }
    for (size_t i = 0; i < catalog->projects.count && !has_rows; i++) {
        check.tally.projects[i].is_skipped = true;
    }
    bool is_sound = check.code == ERROR_NONE &&
                    tally_compare(&check.tally, &check.error) == ERROR_NONE &&
                    compare_statistics(&check.tally, &check.error) == ERROR_NONE;
    if (!is_sound && executor->was_sound) {
        assert_fatal("recount after entry %" PRIu64 ": %s", catalog->state.applied_index,
                     check.error.message);
    }
    executor->was_sound = executor->was_sound || (is_sound && has_rows);
    tally_end(&check.tally);
}
