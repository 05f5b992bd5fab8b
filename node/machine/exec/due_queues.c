/* Finds the queues of a shard that have due jobs.
 *
 * Queues are found by the prefix of their keys, so there is no index that a failover, a split or a
 * restore could invalidate. Each project caches the time before which none of its jobs is due, and
 * is skipped until then, or until one of its queues changes. */
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/dispatch.h"
#include "node/machine/keyspace/key_walk.h"
#include "node/machine/types/queue.h"

enum { PROJECT_KEYS_MAX = 1000, PAGE_LOOKUPS = 1000 };
static_assert(PROJECT_KEYS_MAX >= PAGE_LOOKUPS, "a project with more keys ends its page");

struct search {
    struct result entries;
    uint32_t n_entries;
    unsigned n_lookups;
    bool can_resume;    /* within a project */
    struct slice from;  /* the current project's first key to examine, or empty */
    struct buffer next; /* its first key that was not examined, or empty */
};

/* Appends the keys of the project's queues. Returns false if there are too many to examine. */
static bool list_queues(struct operation *op, struct search *search, struct buffer *keys) {
    const struct slice prefix = slice_of(QUEUE_PREFIX);
    struct buffer end = {0};
    key_prefix_end(prefix, &end);
    /* The cursor comes from a client, and may name a key before the prefix. */
    struct key_walk walk = key_walk_begin(
        op, slice_compare(search->from, prefix) > 0 ? search->from : prefix, buffer_slice(&end));
    unsigned n = 0;
    while (key_walk_next(&walk) && ++n <= PROJECT_KEYS_MAX) {
        if (walk.type == KEY_QUEUE && walk.key.size <= QUEUE_PREFIX_SIZE + QUEUE_NAME_MAX) {
            buffer_put_bytes(keys, walk.key);
        }
    }
    buffer_assign(&search->next, n > PROJECT_KEYS_MAX ? walk.key : (struct slice){0});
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

/* The time is known after an unbroken series of pages, during which no change has reset it. */
static void cache_earliest(struct project *project, const struct search *search,
                           uint64_t earliest_ms) {
    enum { SWEEPING = 1 };
    if (search->from.size == 0) {
        project->queue_sweep.earliest_ms = UINT64_MAX;
    } else if (project->no_jobs_until_ms != SWEEPING ||
               project->queue_sweep.next_key_hash != digest_bytes(project->seed, search->from)) {
        return;
    }
    if (earliest_ms < project->queue_sweep.earliest_ms) {
        project->queue_sweep.earliest_ms = earliest_ms;
    }
    project->queue_sweep.next_key_hash = digest_bytes(project->seed, buffer_slice(&search->next));
    project->no_jobs_until_ms = search->next.size > 0 ? SWEEPING : project->queue_sweep.earliest_ms;
}

/* Adds the project's name and its due queues, followed by nil if some will not be examined. */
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
    if (!is_complete && !search->can_resume) {
        result_add_nil(out);
        n++;
    }
    result_close(out, keys_at, n);
    search->n_entries += n > 0;
    if (n == 0 && operation_may_continue(op)) {
        out->data.size = entry_at;
        cache_earliest(op->project, search, earliest_ms);
    }
}

static void add_cursor(struct result *result, const struct search *search, uint64_t project_id,
                       bool is_last_project) {
    if (!search->can_resume || search->next.size == 0) {
        result_add_integer(result, is_last_project ? 0 : (int64_t)project_id);
        return;
    }
    struct buffer cursor = {0};
    buffer_put_u64(&cursor, project_id);
    buffer_append_slice(&cursor, buffer_slice(&search->next));
    result_add_bulk(result, buffer_slice(&cursor));
    buffer_free(&cursor);
}

void read_due_queues(struct operation *op) {
    const struct catalog *catalog = op->context->catalog;
    const struct projects *projects = &catalog->projects;
    uint64_t cursor_id = next_number(op);
    uint64_t limit = next_number(op);
    uint64_t now_ms = keyspace_now_ms(op), last_id = 0;
    struct search search = {.can_resume = op->command->kind == COMMAND_DUE_QUEUES_FROM};
    struct slice from = search.can_resume ? next_arg(op) : (struct slice){0};
    size_t at = projects_index_after(projects, cursor_id - (from.size > 0));
    struct operation in_project = *op;
    while (at < projects->count && search.n_entries < limit && search.n_lookups < PAGE_LOOKUPS &&
           operation_may_continue(op)) {
        struct project *project = projects->by_id[at++];
        last_id = project->id;
        if (project->no_jobs_until_ms <= now_ms && project->keys > 0 &&
            project_has_trait(project, KIND_LISTED)) {
            in_project.project = project;
            search.from = project->id == cursor_id ? from : (struct slice){0};
            add_due_queues(&in_project, &search);
        }
    }
    if (operation_may_continue(op)) {
        result_begin_array(op->result, catalog->slots.n_splits > 0 ? 3 : 2);
        add_cursor(op->result, &search, last_id, at == projects->count);
        result_add_array(op->result, search.n_entries);
        buffer_append_slice(&op->result->data, buffer_slice(&search.entries.data));
        if (catalog->slots.n_splits > 0) {
            result_add_integer(op->result, slot_map_shards(&catalog->slots));
        }
    }
    result_free(&search.entries);
    buffer_free(&search.next);
}
