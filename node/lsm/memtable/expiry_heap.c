#include "node/lsm/memtable/expiry_heap.h"

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"

enum { CAPACITY_MIN = 4 };

/* A group exists as long as it has rows. */
struct expiry_group {
    struct hash_node node;
    uint64_t project;
    uint64_t epoch;
    uint32_t expiry_heap_position; /* as in struct memtable_row */
    bool is_cleared;
    struct expiry_min_heap rows;
};

struct expiry_heap_entry {
    uint64_t expires_at_ms;
    union {
        struct memtable_row *row;
        struct expiry_group *group;
    };
};

/* ---- heaps ---- */

static bool is_before(const struct expiry_min_heap *heap, struct expiry_heap_entry a,
                      struct expiry_heap_entry b) {
    if (a.expires_at_ms != b.expires_at_ms) {
        return a.expires_at_ms < b.expires_at_ms;
    }
    return heap->holds_groups ? a.group->project < b.group->project
                              : slice_compare(memtable_row_key(a.row), memtable_row_key(b.row)) < 0;
}

static uint32_t *position_of(const struct expiry_min_heap *heap, struct expiry_heap_entry entry) {
    return heap->holds_groups ? &entry.group->expiry_heap_position
                              : &entry.row->expiry_heap_position;
}

static void store(struct expiry_min_heap *heap, size_t at, struct expiry_heap_entry entry) {
    heap->entries[at] = entry;
    *position_of(heap, entry) = (uint32_t)at + 1;
}

static void sift(struct expiry_min_heap *heap, size_t at, struct expiry_heap_entry entry) {
    const struct expiry_heap_entry *entries = heap->entries;
    while (at > 0 && is_before(heap, entry, entries[(at - 1) / 2])) {
        store(heap, at, entries[(at - 1) / 2]);
        at = (at - 1) / 2;
    }
    for (size_t child = 2 * at + 1; child < heap->count; child = 2 * at + 1) {
        if (child + 1 < heap->count && is_before(heap, entries[child + 1], entries[child])) {
            child++;
        }
        if (!is_before(heap, entries[child], entry)) {
            break;
        }
        store(heap, at, entries[child]);
        at = child;
    }
    store(heap, at, entry);
}

static void resize(struct expiry_min_heap *heap, size_t capacity) {
    heap->capacity = capacity;
    heap->entries = mem_realloc(heap->entries, capacity * sizeof heap->entries[0]);
}

static void heap_put(struct expiry_min_heap *heap, struct expiry_heap_entry entry) {
    uint32_t position = *position_of(heap, entry);
    if (position == 0 && heap->count == heap->capacity) {
        resize(heap, heap->capacity == 0 ? CAPACITY_MIN : 2 * heap->capacity);
    }
    sift(heap, position > 0 ? position - 1 : heap->count++, entry);
}

static void heap_remove(struct expiry_min_heap *heap, uint32_t *position) {
    size_t at = *position - 1;
    ASSERT(at < heap->count && position_of(heap, heap->entries[at]) == position);
    *position = 0;
    if (at < --heap->count) {
        sift(heap, at, heap->entries[heap->count]);
    }
    if (heap->count >= CAPACITY_MIN && heap->count < heap->capacity / 4) {
        resize(heap, heap->capacity / 2);
    }
}

/* ---- groups ---- */

static uint64_t hash_of(uint64_t project, uint64_t epoch) {
    return digest_mix(project ^ (epoch << 32));
}

static struct expiry_group *find_group(const struct expiry_heap *due, uint64_t project,
                                       uint64_t epoch) {
    uint64_t hash = hash_of(project, epoch);
    HASH_EACH_MATCH(struct expiry_group, group, &due->all_groups, node, hash) {
        if (group->project == project && group->epoch == epoch) {
            return group;
        }
    }
    return NULL;
}

static struct expiry_group *add_group(struct expiry_heap *due, uint64_t project, uint64_t epoch) {
    struct expiry_group *group = mem_zalloc(1, sizeof *group);
    group->project = project;
    group->epoch = epoch;
    hash_table_insert(&due->all_groups, &group->node, hash_of(project, epoch));
    due->groups.holds_groups = true;
    return group;
}

static void free_group(struct expiry_heap *due, struct expiry_group *group) {
    hash_table_remove(&due->all_groups, &group->node);
    mem_free(group->rows.entries);
    mem_free(group);
}

/* Restores the order of the groups after this one has changed, and frees it if it is empty. */
static void reorder_group(struct expiry_heap *due, struct expiry_group *group) {
    if (group->rows.count > 0 && !group->is_cleared) {
        uint64_t first_ms = group->rows.entries[0].expires_at_ms;
        heap_put(&due->groups,
                 (struct expiry_heap_entry){.expires_at_ms = first_ms, .group = group});
    } else if (group->expiry_heap_position != 0) {
        heap_remove(&due->groups, &group->expiry_heap_position);
    }
    if (group->rows.count == 0) {
        free_group(due, group);
    }
}

/* ---- the index ---- */

void expiry_heap_free(struct expiry_heap *due) {
    HASH_EACH(struct expiry_group, group, &due->all_groups, node) {
        free_group(due, group);
    }
    hash_table_free(&due->all_groups);
    mem_free(due->groups.entries);
    *due = (struct expiry_heap){0};
}

void expiry_heap_remove(struct expiry_heap *due, struct memtable_row *row) {
    if (row->expiry_heap_position == 0) {
        return;
    }
    struct expiry_group *group = find_group(due, row->project, row->epoch);
    bool was_first = row->expiry_heap_position == 1;
    ASSERT(group != NULL);
    heap_remove(&group->rows, &row->expiry_heap_position);
    if (was_first) {
        reorder_group(due, group);
    }
}

void expiry_heap_update(struct expiry_heap *due, struct memtable_row *row) {
    if (!row->row.exists || row->row.expires_at_ms == 0) {
        expiry_heap_remove(due, row);
        return;
    }
    struct expiry_group *group = find_group(due, row->project, row->epoch);
    bool was_first = row->expiry_heap_position == 1;
    group = group != NULL ? group : add_group(due, row->project, row->epoch);
    heap_put(&group->rows,
             (struct expiry_heap_entry){.expires_at_ms = row->row.expires_at_ms, .row = row});
    if (was_first || row->expiry_heap_position == 1) {
        reorder_group(due, group);
    }
}

void expiry_heap_clear(struct expiry_heap *due, uint64_t project, uint64_t epoch) {
    struct expiry_group *group = find_group(due, project, epoch);
    if (group != NULL) {
        group->is_cleared = true;
        reorder_group(due, group);
    }
}

struct memtable_row *expiry_heap_first(const struct expiry_heap *due) {
    return due->groups.count > 0 ? due->groups.entries[0].group->rows.entries[0].row : NULL;
}

struct memtable_row *expiry_heap_first_of(const struct expiry_heap *due, uint64_t project,
                                          uint64_t epoch) {
    const struct expiry_group *group = find_group(due, project, epoch);
    return group != NULL ? group->rows.entries[0].row : NULL;
}

struct collector {
    uint64_t until_ms;
    struct memtable_row **rows;
    size_t n;
    size_t max;
};

/* Visits children before their parent, because entries near the leaves are the cheapest to remove.
 * The recursion is as deep as the two heaps together. */
static void collect(const struct expiry_min_heap *heap, size_t at, struct collector *collector) {
    if (at >= heap->count || heap->entries[at].expires_at_ms > collector->until_ms ||
        collector->n == collector->max) {
        return;
    }
    collect(heap, 2 * at + 2, collector);
    collect(heap, 2 * at + 1, collector);
    if (heap->holds_groups) {
        collect(&heap->entries[at].group->rows, 0, collector);
    } else if (collector->n < collector->max) {
        collector->rows[collector->n++] = heap->entries[at].row;
    }
}

size_t expiry_heap_collect(const struct expiry_heap *due, uint64_t until_ms,
                           struct memtable_row **rows, size_t max) {
    struct collector collector = {.until_ms = until_ms, .rows = rows, .max = max};
    collect(&due->groups, 0, &collector);
    return collector.n;
}

size_t expiry_heap_collect_of(const struct expiry_heap *due, uint64_t project, uint64_t epoch,
                              uint64_t until_ms, struct memtable_row **rows, size_t max) {
    const struct expiry_group *group = find_group(due, project, epoch);
    struct collector collector = {.until_ms = until_ms, .rows = rows, .max = max};
    if (group != NULL) {
        collect(&group->rows, 0, &collector);
    }
    return collector.n;
}
