#include "node/machine/catalog/projects.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"

static void free_project(struct project *project) {
    mem_free(project->tokens);
    buffer_free(&project->settings);
    mem_free(project);
}

/* Frees the removed projects that are still on the dirty list. */
static void free_removed(struct projects *projects) {
    struct project *project = projects->dirty;
    while (project != NULL) {
        struct project *next = project->next_dirty;
        if (project->is_removed) {
            free_project(project);
        }
        project = next;
    }
}

void projects_free(struct projects *projects) {
    free_removed(projects);
    for (size_t i = 0; i < projects->count; i++) {
        free_project(projects->by_id[i]);
    }
    mem_free(projects->by_id);
    hash_table_free(&projects->by_name);
    *projects = (struct projects){0};
}

struct slice project_name(const struct project *project) {
    return slice_make(project->name, project->name_size);
}

static inline struct project *find(const struct projects *projects, uint64_t seed,
                                   struct slice name) {
    HASH_EACH_MATCH(struct project, project, &projects->by_name, node, seed) {
        if (slice_equal(project_name(project), name)) {
            return project;
        }
    }
    return NULL;
}

__attribute__((flatten)) struct project *projects_find(const struct projects *projects,
                                                       struct slice name) {
    return find(projects, digest_seed(name), name);
}

bool projects_have_duplicates(const struct projects *projects) {
    for (size_t i = 0; i < projects->count; i++) {
        const struct project *project = projects->by_id[i];
        if (projects_find(projects, project_name(project)) != project) {
            return true;
        }
    }
    return false;
}

struct project *projects_by_id(const struct projects *projects, uint64_t id) {
    size_t at = id > 0 ? projects_index_after(projects, id - 1) : projects->count;
    return at < projects->count && projects->by_id[at]->id == id ? projects->by_id[at] : NULL;
}

struct project *projects_by_rows_id(const struct projects *projects, uint64_t rows_id) {
    struct project *project = projects_by_id(projects, rows_id);
    return project == NULL || project->rows_id == rows_id
               ? project
               : projects_by_id(projects, project->rows_id);
}

size_t projects_index_after(const struct projects *projects, uint64_t id) {
    size_t low = 0;
    LOWER_BOUND(low, projects->count, i, projects->by_id[i]->id <= id);
    return low;
}

uint64_t project_total_keys(const struct project *project) {
    uint64_t keys = 0;
    for (const struct project *each = project->owner; each != NULL;
         each = project_next_live(each)) {
        keys += each->keys;
    }
    return keys;
}

/* Returns the owner of a database or the database of a companion, or NULL if there is none. */
static struct project *owning_project_or_database(const struct projects *projects,
                                                  struct slice name) {
    struct project *parent = projects_find(projects, project_owner(name));
    while (parent != NULL && project_name_has_trait(name, KIND_PAGE_ROWS) &&
           parent->database != project_database(name)) {
        parent = parent->next_database;
    }
    return parent;
}

/* Returns the pointer through which a database or companion is reached from its parent. */
static struct project **link_to(struct project *parent, const struct project *project) {
    struct project **link = &parent->next_database;
    while (*link != NULL && (*link)->database < project->database) {
        link = &(*link)->next_database;
    }
    return project->holds_pages ? &parent->pages : link;
}

static void link_to_owner(const struct projects *projects, struct project *project) {
    struct slice name = project_name(project);
    struct project *parent = owning_project_or_database(projects, name);
    project->database = (uint8_t)project_database(name);
    project->is_staged = project->database >= DATABASE_STAGED;
    project->is_internal |= project->is_staged;
    project->owner = project_has_trait(project, KIND_SHARES_OWNER) ? parent : project;
    struct project **link = link_to(parent, project);
    project->next_database = *link;
    *link = project;
}

static void unlink_from_owner(const struct projects *projects, const struct project *project) {
    struct project *parent = owning_project_or_database(projects, project_name(project));
    if (parent != NULL) {
        *link_to(parent, project) = project->next_database;
    }
}

bool projects_can_add(const struct projects *projects, struct slice name) {
    if (project_name_has_trait(name, KIND_NUMBERED)) {
        return project_database(name) < DATABASE_NUMBERS &&
               owning_project_or_database(projects, name) != NULL;
    }
    enum project_pool pool = project_kinds[project_kind_of(name)].pool;
    return pool == POOL_UNLIMITED || projects->n_in_pool[pool] < LIMIT_PROJECTS;
}

struct project *projects_add(struct projects *projects, struct slice name, uint64_t id) {
    ASSERT(id > 0);
    ASSERT(projects->count == 0 || id > projects->by_id[projects->count - 1]->id);
    ASSERT(name.size <= PROJECT_NAME_MAX);
    ASSERT(projects_can_add(projects, name));
    ARRAY_GROW(projects->by_id, projects->count, projects->capacity, 16);
    struct project *project = mem_zalloc(1, sizeof(*project) + name.size);
    project->id = id;
    project->rows_id = id;
    projects->last_id = id > projects->last_id ? id : projects->last_id;
    project->seed = digest_seed(project_replaced_by(name, (uint8_t[PROJECT_NAME_MAX]){0}));
    project->name_size = name.size;
    if (name.size > 0) {
        memcpy(project->name, name.data, name.size);
    }
    projects->by_id[projects->count++] = project;
    project->owner = project;
    project->kind = (uint8_t)project_kind_of(name);
    project->is_internal = project_has_trait(project, KIND_INTERNAL_ROWS);
    project->holds_pages = project_has_trait(project, KIND_PAGE_ROWS);
    if (project_has_trait(project, KIND_NUMBERED)) {
        link_to_owner(projects, project);
    }
    projects->n_in_pool[project_kinds[project->kind].pool]++;
    projects->n_unreported += project_has_trait(project, KIND_UNREPORTED);
    hash_table_insert(&projects->by_name, &project->node, digest_seed(name));
    return project;
}

void projects_mark_dirty(struct projects *projects, struct project *project) {
    if (project->is_dirty) {
        return;
    }
    project->is_dirty = true;
    project->next_dirty = projects->dirty;
    projects->dirty = project;
}

struct project *projects_take_dirty(struct projects *projects) {
    struct project *project;
    while ((project = projects->dirty) != NULL) {
        projects->dirty = project->next_dirty;
        if (!project->is_removed) {
            project->next_dirty = NULL;
            project->is_dirty = false;
            return project;
        }
        free_project(project);
    }
    return NULL;
}

/* The caller removes the project from by_id. */
static void release(struct projects *projects, struct project *project) {
    ASSERT(project->n_tokens == 0);
    hash_table_remove(&projects->by_name, &project->node);
    if (project_has_trait(project, KIND_NUMBERED)) {
        unlink_from_owner(projects, project);
    }
    projects->n_in_pool[project_kinds[project->kind].pool]--;
    projects->n_unreported -= project_has_trait(project, KIND_UNREPORTED);
    if (project->is_dirty) {
        project->is_removed = true;
    } else {
        free_project(project);
    }
}

void projects_remove(struct projects *projects, struct project *project) {
    size_t at = projects_index_after(projects, project->id - 1);
    ASSERT(projects->by_id[at] == project);
    projects->count--;
    memmove(&projects->by_id[at], &projects->by_id[at + 1],
            (projects->count - at) * sizeof projects->by_id[0]);
    release(projects, project);
}

void projects_remove_some(struct projects *projects, const bool *is_dropped) {
    size_t kept = 0;
    for (size_t i = 0; i < projects->count; i++) {
        if (is_dropped[i]) {
            release(projects, projects->by_id[i]);
        } else {
            projects->by_id[kept++] = projects->by_id[i];
        }
    }
    projects->count = kept;
}
