/* Finds the queues of a shard that have due jobs.
 *
 * Queues are found by the prefix of their keys, so there is no index that a failover, a split or a
 * restore could invalidate. Each project caches the time before which none of its jobs is due, and
 * is skipped until then, or until one of its queues changes. */
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/dispatch.h"
#include "node/machine/keyspace/key_walk.h"
#include "node/machine/types/queue.h"

enum { PROJECT_KEYS_MAX = 1000, PAGE_LOOKUPS = 1000 };

struct search {
    struct result entries;
    uint32_t n_entries;
    unsigned n_lookups;
};

/* Appends the keys of the project's queues. Returns false if there are too many to examine. */
static bool list_queues(struct operation *op, struct search *search, struct buffer *keys) {
    struct buffer end = {0};
    key_prefix_end(slice_of(QUEUE_PREFIX), &end);
    struct key_walk walk = key_walk_begin(op, slice_of(QUEUE_PREFIX), buffer_slice(&end));
    unsigned n = 0;
    while (key_walk_next(&walk) && ++n <= PROJECT_KEYS_MAX) {
        if (walk.type == KEY_QUEUE && walk.key.size <= QUEUE_PREFIX_SIZE + QUEUE_NAME_MAX) {
            buffer_put_bytes(keys, walk.key);
        }
    }
    key_walk_end(&walk);
    buffer_free(&end);
    search->n_lookups += key_walk_should_stop(op) ? PAGE_LOOKUPS : 1 + n;
    return n <= PROJECT_KEYS_MAX;
}

static uint64_t due_time_of(struct operation *op, struct slice key) {
    struct queue queue;
    uint64_t due_ms = queue_open(op, key, &queue) ? queue_next_due(&queue, NULL) : UINT64_MAX;
    keyspace_finish(op);
    return due_ms;
}

/* Adds the project's name and its due queues, followed by nil if it has unexamined ones. */
static void add_due_queues(struct operation *op, struct search *search) {
    struct result *out = &search->entries;
    struct buffer keys = {0};
    bool is_complete = list_queues(op, search, &keys);
    size_t entry_at = out->data.size;
    result_add_array(out, 2);
    result_add_bulk(out, project_name(op->project));
    size_t keys_at = result_open(out, RESULT_TAG_ARRAY);
    uint64_t n = 0, earliest_ms = UINT64_MAX;
    for (struct reader reader = reader_make(buffer_slice(&keys)); reader.rest.size > 0;) {
        struct slice key = reader_bytes(&reader);
        uint64_t due_ms = due_time_of(op, key);
        earliest_ms = due_ms < earliest_ms ? due_ms : earliest_ms;
        if (due_ms <= keyspace_now_ms(op)) {
            result_add_bulk(out, key);
            n++;
        }
    }
    buffer_free(&keys);
    if (!is_complete) {
        result_add_nil(out);
        n++;
    }
    result_close(out, keys_at, n);
    search->n_entries += n > 0;
    if (n == 0 && operation_may_continue(op)) {
        out->data.size = entry_at;
        op->project->no_jobs_until_ms = earliest_ms;
    }
}

void read_due_queues(struct operation *op) {
    const struct catalog *catalog = op->context->catalog;
    const struct projects *projects = &catalog->projects;
    size_t at = projects_index_after(projects, next_number(op));
    uint64_t limit = next_number(op);
    uint64_t now_ms = keyspace_now_ms(op), last_id = 0;
    struct search search = {0};
    struct operation in_project = *op;
    while (at < projects->count && search.n_entries < limit && search.n_lookups < PAGE_LOOKUPS &&
           operation_may_continue(op)) {
        struct project *project = projects->by_id[at++];
        last_id = project->id;
        if (project->no_jobs_until_ms <= now_ms && project->keys > 0 &&
            project_has_trait(project, KIND_LISTED)) {
            in_project.project = project;
            add_due_queues(&in_project, &search);
        }
    }
    if (operation_may_continue(op)) {
        result_begin_array(op->result, catalog->slots.n_splits > 0 ? 3 : 2);
        result_add_integer(op->result, at < projects->count ? (int64_t)last_id : 0);
        result_add_array(op->result, search.n_entries);
        buffer_append_slice(&op->result->data, buffer_slice(&search.entries.data));
        if (catalog->slots.n_splits > 0) {
            result_add_integer(op->result, slot_map_shards(&catalog->slots));
        }
    }
    result_free(&search.entries);
}
