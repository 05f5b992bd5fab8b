#include "node/machine/catalog/top.h"

#include <string.h>

#include "base/assert.h"
#include "node/machine/catalog/evictor.h"
#include "node/machine/catalog/projects.h"
#include "node/machine/codec/project_name.h"

static void find_smallest(struct machine_top *top) {
    top->smallest = 0;
    for (unsigned i = 1; i < top->n; i++) {
        if (top->entries[i].used_bytes < top->entries[top->smallest].used_bytes) {
            top->smallest = i;
        }
    }
}

/* Returns the slot for a project of this size, or NULL if it is too small for the list. */
static struct machine_top_entry *slot_for(struct machine_top *top, uint64_t used_bytes) {
    if (top->n < top->most) {
        return &top->entries[top->n++];
    }
    bool fits = top->n > 0 && used_bytes > top->entries[top->smallest].used_bytes;
    return fits ? &top->entries[top->smallest] : NULL;
}

void machine_top_add(struct machine_top *top, const struct machine_top_entry *entry) {
    ASSERT(top->most <= MACHINE_TOP_MAX);
    struct machine_top_entry *slot = slot_for(top, entry->used_bytes);
    if (slot != NULL) {
        *slot = *entry;
        find_smallest(top);
    }
}

static void rank_project(struct machine_top *top, const struct project *project) {
    if (!project_has_trait(project, KIND_LISTED)) {
        return;
    }
    uint64_t used_bytes = project_total_bytes(project);
    uint64_t charged_bytes = project_charged_bytes(project);
    top->projects++;
    top->near_quota += charged_bytes >= project->quota - project->quota / 10 ? 1 : 0;
    if (used_bytes > project->quota && used_bytes > charged_bytes) {
        top->overfull_caches++;
        top->excess_bytes +=
            used_bytes - (charged_bytes > project->quota ? charged_bytes : project->quota);
    }
    struct machine_top_entry *slot = slot_for(top, used_bytes);
    if (slot == NULL) {
        return;
    }
    slot->used_bytes = used_bytes;
    slot->evictable_bytes = used_bytes - charged_bytes;
    slot->quota = project->quota;
    slot->keys = project_total_keys(project);
    slot->shard = top->shard;
    slot->name_size = (unsigned)project->name_size;
    memcpy(slot->name, project->name, project->name_size);
    find_smallest(top);
}

void top_step(const struct projects *projects, struct machine_top *top) {
    size_t at = projects_index_after(projects, top->after);
    size_t left = projects->count - at;
    size_t n = left < MACHINE_TOP_STEP ? left : MACHINE_TOP_STEP;
    ASSERT(top->most <= MACHINE_TOP_MAX);
    for (size_t i = at; i < at + n; i++) {
        rank_project(top, projects->by_id[i]);
        top->after = projects->by_id[i]->id;
    }
    top->done = n == left;
}
