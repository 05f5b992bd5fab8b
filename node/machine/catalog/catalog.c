#include "node/machine/catalog/catalog.h"

#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"

void catalog_free(struct catalog *catalog) {
    projects_free(&catalog->projects);
    slot_map_free(&catalog->slots);
    mem_free(catalog->tokens.heap);
    buffer_free(&catalog->config);
    buffer_free(&catalog->expiring.key);
    buffer_free(&catalog->statements);
}

struct project *catalog_add_project(struct catalog *catalog, struct slice name, uint64_t quota) {
    if (!projects_can_add(&catalog->projects, name)) {
        return NULL;
    }
    struct project *project = projects_add(&catalog->projects, name, catalog->projects.last_id + 1);
    project->quota = quota;
    projects_mark_dirty(&catalog->projects, project);
    catalog->state.digest += digest_project(project->seed, quota);
    return project;
}

void catalog_set_quota(struct catalog *catalog, struct project *project, uint64_t quota) {
    catalog->state.digest += digest_project(project->seed, quota);
    catalog->state.digest -= digest_project(project->seed, project->quota);
    project->quota = quota;
    projects_mark_dirty(&catalog->projects, project);
}

void catalog_retire_project(struct catalog *catalog, const struct project *project) {
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_PROJECT_REMOVE, SQL_NUMBER(project->id));
    catalog->state.digest -= digest_project(project->seed, project->quota);
}

bool catalog_owns(const struct catalog *catalog, struct slice project) {
    if (project_name_has_trait(project, KIND_IN_SHARD_0)) {
        return catalog->shard == 0;
    }
    return slot_map_owner(&catalog->slots, project_slot(project)) == catalog->shard;
}

bool catalog_refuse(const struct catalog *catalog, struct refusal refusal, struct result *result) {
    result_set_refusal(result, &refusal, catalog->state.level < MACHINE_LEVEL_5);
    return false;
}
