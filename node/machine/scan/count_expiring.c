/* Counts the expiring keys of a shard that was stored without counts: see catalog/expiring.h. */
#include "node/machine/catalog/expiring.h"
#include "node/machine/keyspace/key_walk.h"

/* The unit of work is one key. */
enum { STEP_WORK = 2048, PROJECT_WORK = 16 };

/* Returns whether it has reached the end of the project. */
static bool count_project(const struct operation *outer, struct project *project, unsigned *work) {
    struct catalog *catalog = outer->context->catalog;
    struct buffer *next = &catalog->expiring.key;
    struct buffer from = {0};
    struct operation op = *outer;
    op.project = project;
    buffer_assign(&from, buffer_slice(next));
    struct key_walk walk = key_walk_begin(&op, buffer_slice(&from), (struct slice){0});
    while (*work < STEP_WORK && key_walk_next(&walk)) {
        expiring_add(catalog, project, expiring_of_key(walk.expires_at_ms));
        buffer_assign(next, walk.key);
        buffer_put_u8(next, 0);
        *work = key_walk_should_stop(&op) ? STEP_WORK : *work + 1;
    }
    key_walk_end(&walk);
    buffer_free(&from);
    return *work < STEP_WORK && op.context->code == ERROR_NONE;
}

void read_count_expiring(struct operation *op) {
    struct catalog *catalog = op->context->catalog;
    const struct projects *projects = &catalog->projects;
    struct expiring_progress *progress = &catalog->expiring;
    for (unsigned work = 0; work < STEP_WORK && catalog->state.is_counting_expiring;
         work += PROJECT_WORK) {
        struct project *project = projects_by_rows_id(projects, progress->rows_id);
        if (project != NULL && expiring_applies_to(project) && project->keys > 0 &&
            !count_project(op, project, &work)) {
            return;
        }
        size_t next = projects_index_after(projects, progress->rows_id);
        buffer_free(&progress->key);
        catalog->state.is_counting_expiring = next < projects->count;
        progress->rows_id = next < projects->count ? projects->by_id[next]->id : 0;
    }
}
