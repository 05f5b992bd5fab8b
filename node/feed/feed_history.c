#include "node/feed/feed_history.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"

enum {
    BLOCK_BYTES_MIN = 512,
    BLOCKS_PER_PROJECT = 8,         /* the minimum, unless blocks would be below BLOCK_BYTES_MIN */
    BYTES_PER_EVICTED_COLUMN = 256, /* bytes of history per column of history->forgotten */
    EVENT_OVERHEAD = 16,            /* enough for the records of a typical event, without its key */
    ALLOCATION_OVERHEAD = 16        /* the approximate overhead of one allocation */
};

static struct feed_block *block_of(struct list_node *node) {
    return LIST_ENTRY(node, struct feed_block, link);
}

void feed_history_init(struct feed_history *history, size_t bytes) {
    *history = (struct feed_history){0};
    list_init(&history->by_age);
    for (unsigned i = 0; i < FEED_SIZE_CLASSES; i++) {
        list_init(&history->by_size[i]);
    }
    if (bytes == 0) {
        return;
    }
    history->n_evicted_columns = 1;
    while (history->n_evicted_columns * 2 <= bytes / BYTES_PER_EVICTED_COLUMN) {
        history->n_evicted_columns *= 2;
    }
    size_t size = 2 * history->n_evicted_columns * sizeof *history->evicted_indexes;
    history->evicted_indexes = mem_zalloc(1, size);
    ASSERT(size < bytes);
    history->limit = bytes - size;
}

void feed_history_lower_limit(struct feed_history *history, size_t bytes) {
    history->limit = bytes < history->limit ? bytes : history->limit;
}

void feed_history_free(struct feed_history *history) {
    feed_history_restart(history, history->begins);
    ASSERT(history->projects.count == 0 && history->bytes == 0);
    hash_table_free(&history->projects);
    mem_free(history->evicted_indexes);
}

/* --- projects --------------------------------------------------------------------------------- */

static struct slice name_of(const struct feed_project *project) {
    return slice_make(project->name, project->name_size);
}

static struct feed_project *find_project(const struct feed_history *history, uint64_t hash,
                                         struct slice name) {
    HASH_EACH_MATCH(struct feed_project, project, &history->projects, node, hash) {
        if (slice_equal(name_of(project), name)) {
            return project;
        }
    }
    return NULL;
}

/* Each of the two rows is indexed by its own half of the hash. */
static uint64_t *evicted_index_cell(const struct feed_history *history, uint64_t hash,
                                    unsigned which) {
    size_t at = (size_t)(hash >> (32 * which)) & (history->n_evicted_columns - 1);
    return &history->evicted_indexes[which * history->n_evicted_columns + at];
}

static void save_evicted_index(struct feed_history *history, const struct feed_project *project) {
    if (project->dropped > history->max_saved_evicted_index) {
        history->max_saved_evicted_index = project->dropped;
    }
    for (unsigned i = 0; i < 2; i++) {
        uint64_t *index = evicted_index_cell(history, project->node.hash, i);
        *index = project->dropped > *index ? project->dropped : *index;
    }
}

static uint64_t saved_evicted_index(const struct feed_history *history, uint64_t hash) {
    uint64_t one = *evicted_index_cell(history, hash, 0);
    uint64_t other = *evicted_index_cell(history, hash, 1);
    return one < other ? one : other;
}

struct feed_project *feed_history_project(struct feed_history *history, struct slice name) {
    uint64_t hash = digest_seed(name);
    struct feed_project *project = find_project(history, hash, name);
    if (project != NULL) {
        return project;
    }
    project = mem_zalloc(1, sizeof *project + name.size);
    list_init(&project->link);
    list_init(&project->blocks);
    project->dropped = saved_evicted_index(history, hash);
    project->name_size = name.size;
    if (name.size > 0) {
        memcpy(project->name, name.data, name.size);
    }
    hash_table_insert(&history->projects, &project->node, hash);
    return project;
}

void feed_history_remove_if_unused(struct feed_history *history, struct feed_project *project) {
    if (project->audience != NULL || !list_empty(&project->blocks)) {
        return;
    }
    save_evicted_index(history, project);
    hash_table_remove(&history->projects, &project->node);
    mem_free(project);
}

uint64_t feed_history_oldest(const struct feed_history *history, struct slice name) {
    uint64_t hash = digest_seed(name);
    const struct feed_project *project = find_project(history, hash, name);
    uint64_t dropped = project != NULL ? project->dropped : saved_evicted_index(history, hash);
    return dropped > history->begins ? dropped : history->begins;
}

/* --- sizes ------------------------------------------------------------------------------------ */

/* A size class consists of the position of the highest set bit and the next two bits. */
static unsigned size_class(size_t bytes) {
    ASSERT(bytes >= 4);
    unsigned power = 63 - (unsigned)__builtin_clzll(bytes);
    unsigned size = 4 * power + (unsigned)(bytes >> (power - 2) & 3);
    ASSERT(size < FEED_SIZE_CLASSES);
    return size;
}

/* Sets the project's size and moves it to the matching size class. */
static void set_project_size(struct feed_history *history, struct feed_project *project,
                             size_t bytes) {
    size_t before = project->bytes;
    history->bytes += bytes - before;
    project->bytes = bytes;
    if (bytes == 0) {
        list_remove(&project->link);
        return;
    }
    unsigned size = size_class(bytes);
    if (before == 0 || size_class(before) != size) {
        list_move(&history->by_size[size], &project->link);
        history->largest = size > history->largest ? size : history->largest;
    }
}

/* Returns a project of the highest size class, which is within 25% of the largest project. */
static struct feed_project *largest_project(struct feed_history *history) {
    while (list_empty(&history->by_size[history->largest])) {
        ASSERT(history->largest > 0);
        history->largest--;
    }
    struct list_node *first = list_first(&history->by_size[history->largest]);
    return LIST_ENTRY(first, struct feed_project, link);
}

/* --- blocks ----------------------------------------------------------------------------------- */

static size_t block_cost(const struct feed_block *block) {
    return sizeof *block + block->bytes.capacity + 2 * ALLOCATION_OVERHEAD;
}

/* The memory of a project's entry and its hash bucket, without its blocks. */
static size_t entry_cost(const struct feed_project *project) {
    return sizeof *project + project->name_size + ALLOCATION_OVERHEAD + 2 * sizeof(void *);
}

/* Releases the unused capacity of the block's buffer. */
static void close_block(struct feed_history *history, struct feed_block *block) {
    size_t before = block_cost(block);
    block->bytes.data = mem_realloc(block->bytes.data, block->bytes.size);
    block->bytes.capacity = block->bytes.size;
    set_project_size(history, block->project, block->project->bytes - before + block_cost(block));
}

static struct feed_block *add_block(struct feed_history *history, struct feed_project *project) {
    struct feed_block *block = mem_zalloc(1, sizeof *block);
    block->project = project;
    list_push(&project->blocks, &block->link);
    list_init(&block->by_age);
    size_t bytes = project->bytes > 0 ? project->bytes : entry_cost(project);
    set_project_size(history, project, bytes + block_cost(block));
    return block;
}

/* A block is evicted as a whole, so it should be a small part of its project's history. */
static bool is_full(const struct feed_block *block) {
    size_t size = block->project->bytes / BLOCKS_PER_PROJECT;
    size = size > BLOCK_BYTES_MIN ? size : BLOCK_BYTES_MIN;
    return block->bytes.size >=
           (size < THRESHOLD(FEED_BLOCK_BYTES) ? size : THRESHOLD(FEED_BLOCK_BYTES));
}

/* The block that the project's next event belongs to. */
static struct feed_block *open_block(struct feed_history *history, struct feed_project *project) {
    if (list_empty(&project->blocks)) {
        return add_block(history, project);
    }
    struct feed_block *last = block_of(project->blocks.prev);
    if (!is_full(last)) {
        return last;
    }
    close_block(history, last);
    return add_block(history, project);
}

struct feed_block *feed_history_add(struct feed_history *history, struct feed_project *project,
                                    const struct machine_event *event, uint64_t now_ms,
                                    struct machine_event_cursor *at) {
    struct feed_block *block = open_block(history, project);
    size_t before = block_cost(block);
    ASSERT(event->index >= block->last_index);
    if (block->bytes.capacity == 0) { /* Many projects have only one recent event. */
        block->bytes.capacity = EVENT_OVERHEAD + event->key.size;
        block->bytes.data = mem_alloc(block->bytes.capacity);
    }
    *at = (struct machine_event_cursor){.offset = block->bytes.size, .index = block->last_index};
    machine_event_copy(&block->bytes, event, event->index != block->last_index);
    block->last_index = event->index;
    block->last_ms = now_ms;
    block->batch_index = history->batch_index;
    list_move(&history->by_age, &block->by_age);
    set_project_size(history, project, project->bytes - before + block_cost(block));
    return block;
}

struct feed_block *feed_history_next_to_evict(struct feed_history *history, uint64_t now_ms) {
    if (history->bytes <= history->limit) {
        return NULL;
    }
    struct feed_block *oldest = LIST_ENTRY(list_first(&history->by_age), struct feed_block, by_age);
    struct feed_project *project = largest_project(history);
    bool has_one = project->blocks.next == project->blocks.prev;
    /* If even the largest project has only one block, evict by age to spare its newest events. */
    return has_one || now_ms >= oldest->last_ms + FEED_EVICT_FIRST_AGE_MS
               ? oldest
               : block_of(list_first(&project->blocks));
}

static void note_dropped(struct feed_history *history, struct feed_project *project,
                         uint64_t index) {
    project->dropped = index > project->dropped ? index : project->dropped;
    history->dropped = index > history->dropped ? index : history->dropped;
}

static void drop_block(struct feed_history *history, struct feed_block *block) {
    struct feed_project *project = block->project;
    ASSERT(project->blocks.next == &block->link);
    note_dropped(history, project, block->last_index);
    list_remove(&block->link);
    list_remove(&block->by_age);
    set_project_size(history, project,
                     list_empty(&project->blocks) ? 0 : project->bytes - block_cost(block));
    buffer_free(&block->bytes);
    mem_free(block);
}

void feed_history_drop(struct feed_history *history, struct feed_block *block) {
    struct feed_project *project = block->project;
    drop_block(history, block);
    if (project->bytes > 0) { /* projects of the same size class take turns */
        list_move(&history->by_size[size_class(project->bytes)], &project->link);
    }
    feed_history_remove_if_unused(history, project);
}

void feed_history_record_gap(struct feed_history *history, struct feed_project *project,
                             uint64_t index) {
    while (!list_empty(&project->blocks)) {
        drop_block(history, block_of(list_first(&project->blocks)));
    }
    note_dropped(history, project, index);
    feed_history_remove_if_unused(history, project);
}

void feed_history_restart(struct feed_history *history, uint64_t index) {
    ASSERT(index >= history->begins);
    struct list_node *first;
    while ((first = list_first(&history->by_age)) != NULL) {
        feed_history_drop(history, LIST_ENTRY(first, struct feed_block, by_age));
    }
    history->begins = index;
    history->dropped = index > history->dropped ? index : history->dropped;
}

/* --- splits ----------------------------------------------------------------------------------- */

static uint64_t at_most(uint64_t index, uint64_t most) {
    return index < most ? index : most;
}

/* The tables may differ in size. A cell of the smaller one covers all cells of the larger one whose
 * positions have the same low bits. */
static void copy_evicted_indexes(const struct feed_history *from, struct feed_history *to,
                                 uint64_t index) {
    size_t n = from->n_evicted_columns > to->n_evicted_columns ? from->n_evicted_columns
                                                               : to->n_evicted_columns;
    for (size_t i = 0; i < 2 * n && from->max_saved_evicted_index > 0; i++) {
        unsigned which = i >= n;
        uint64_t hash = (uint64_t)(i - which * n) << (32 * which);
        uint64_t dropped = at_most(*evicted_index_cell(from, hash, which), index);
        uint64_t *place = evicted_index_cell(to, hash, which);
        *place = dropped > *place ? dropped : *place;
    }
    to->max_saved_evicted_index = at_most(from->max_saved_evicted_index, index);
}

static void move_project(struct feed_history *from, struct feed_history *to,
                         struct feed_project *project) {
    size_t bytes = project->bytes;
    set_project_size(from, project, 0);
    hash_table_remove(&from->projects, &project->node);
    hash_table_insert(&to->projects, &project->node, project->node.hash);
    set_project_size(to, project, bytes);
}

void feed_history_move(struct feed_history *from, struct feed_history *to, uint64_t index,
                       bool (*should_move)(const void *data, struct slice project),
                       const void *data) {
    ASSERT(to->projects.count == 0);
    to->begins = at_most(from->begins, index);
    to->dropped = at_most(from->dropped, index);
    copy_evicted_indexes(from, to, index);
    HASH_EACH(struct feed_project, project, &from->projects, node) {
        if (should_move(data, name_of(project))) {
            move_project(from, to, project);
        }
    }
    LIST_EACH_SAFE(struct feed_block, block, &from->by_age, by_age) {
        if (should_move(data, name_of(block->project))) {
            list_move(&to->by_age, &block->by_age);
        }
    }
}

/* --- exporting to other nodes ----------------------------------------------------------------- */

static void export_gaps(const struct feed_history *history, uint64_t after, struct buffer *out) {
    HASH_EACH(const struct feed_project, project, &history->projects, node) {
        if (project->dropped > after) {
            const struct machine_event gap = {.index = project->dropped,
                                              .kind = MACHINE_EVENT_UNKNOWN};
            machine_event_put_project(out, name_of(project));
            machine_event_copy(out, &gap, true);
        }
    }
}

static void export_block(const struct feed_block *block, uint64_t after, struct buffer *out) {
    struct machine_event_cursor cursor = {0};
    struct machine_event event;
    uint64_t exported_index = 0;
    after = block->project->dropped > after ? block->project->dropped : after;
    while (machine_event_next(buffer_slice(&block->bytes), &cursor, &event)) {
        if (event.index <= after) {
            continue;
        }
        if (exported_index == 0) {
            machine_event_put_project(out, name_of(block->project));
        }
        machine_event_copy(out, &event, event.index != exported_index);
        exported_index = event.index;
    }
}

uint64_t feed_history_export(const struct feed_history *history, uint64_t after,
                             struct buffer *out) {
    const struct list_node *at = &history->by_age;
    after = history->begins > after ? history->begins : after;
    after = history->max_saved_evicted_index > after ? history->max_saved_evicted_index : after;
    if (history->dropped > after) {
        export_gaps(history, after, out);
    }
    while (at->prev != &history->by_age &&
           LIST_ENTRY(at->prev, const struct feed_block, by_age)->batch_index > after) {
        at = at->prev;
    }
    for (; at != &history->by_age; at = at->next) {
        export_block(LIST_ENTRY(at, const struct feed_block, by_age), after, out);
    }
    return after;
}

/* --- reading ---------------------------------------------------------------------------------- */

struct feed_block *feed_block_next(const struct feed_block *block) {
    return block->link.next == &block->project->blocks ? NULL : block_of(block->link.next);
}

struct feed_block *feed_block_after(const struct feed_project *project, uint64_t index) {
    struct list_node *node = project->blocks.next;
    while (node != &project->blocks && block_of(node)->last_index <= index) {
        node = node->next;
    }
    return node == &project->blocks ? NULL : block_of(node);
}
