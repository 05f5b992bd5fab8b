/* Proposes a batch's effects, and learns which of its scripts had a conflict. */
#include "base/fair_share.h"
#include "base/threshold.h"
#include "node/scripts/scripts_internal.h"

void commit_hold_if_contended(struct script_queue *queue, const struct run *first) {
    struct router *router = queue->scripts->options.router;
    bool is_contended = first->tries > 0 || scripts_now(queue->scripts) < queue->contended_until_ms;
    if (is_contended && !queue->is_read_only) {
        router_hold(router, queue->shard, script_queue_project(queue), &queue->hold);
    }
}

/* A call is admitted by its own size, which says nothing about the size of its effects. */
bool commit_has_memory(const struct script_queue *queue) {
    const struct scripts *scripts = queue->scripts;
    uint64_t script_data_bytes = scripts->options.data_bytes;
    uint64_t limit = THRESHOLD(script_data_bytes), bytes = 0;
    if (queue->effects->size <= limit / SCRIPTS_EQUAL_PART_DIVISOR / scripts->queues.count) {
        return true;
    }
    HASH_EACH(const struct script_queue, other, &scripts->queues, link) {
        bytes += other != queue && other->effects != NULL ? other->effects->size : 0;
        bytes += other->index != 0 ? other->entry_bytes : 0;
    }
    /* The second half of the memory keeps the largest effects from displacing smaller ones. */
    return (bytes < limit || fair_share_allows(2 * limit, bytes, queue->effects->size)) &&
           !router_lacks_memory_for_script(scripts->options.router, script_queue_project(queue),
                                           queue->effects->size);
}

/* Returns true if run_is_wanted() equals `wanted` for any of the runs. */
static bool has_run_with_status(const struct script_queue *queue, const struct list_node *runs,
                                bool wanted) {
    LIST_EACH(const struct run, run, runs, link) {
        if (run_is_wanted(queue, run) == wanted) {
            return true;
        }
    }
    return false;
}

static void note_conflict(struct script_queue *queue, struct run *run) {
    run->tries++;
    queue->contended_until_ms = scripts_now(queue->scripts) + SCRIPTS_CONTENDED_MS;
}

/* The held writes directly follow the batch. Holding later ones right away lets the next batch
 * begin as soon as these entries are applied. */
static void let_writes_pass(struct script_queue *queue) {
    router_release_hold(&queue->hold);
    if (!list_empty(&queue->waiting)) {
        commit_hold_if_contended(queue, LIST_ENTRY(queue->waiting.next, struct run, link));
    }
}

/* Clears queue->effects once they are in the log. */
static void append_if_due(struct script_queue *queue) {
    struct router *router = queue->scripts->options.router;
    bool is_ahead = queue->ahead_ms > 0;
    if (is_ahead && router_time_ms(router, queue->shard) < queue->time_ms) {
        return;
    }
    uint64_t index;
    if (!router_propose_scripts(router, queue->shard, queue->effects,
                                is_ahead ? queue->time_ms : UINT64_MAX, &index)) {
        return;
    }
    /* A resent script has the request ID of its earlier attempt, whose conflict may have marked
     * it. */
    LIST_EACH(struct run, run, &queue->batch, link) {
        run->has_conflict = false;
    }
    queue->index = index;
    queue->entry_bytes = queue->effects->size;
    queue->was_held = queue->began_held && queue->hold.route != NULL;
    payload_unref(queue->effects);
    queue->effects = NULL;
}

/* Any other entry would move the shard's clock past the time of a batch that ran ahead. */
static void before_other_entry(struct router_hold *hold) {
    struct script_queue *queue = LIST_ENTRY(hold, struct script_queue, hold);
    if (queue->effects != NULL && !has_run_with_status(queue, &queue->batch, false)) {
        append_if_due(queue);
    }
}

static void check_and_append(struct script_queue *queue) {
    struct scripts *scripts = queue->scripts;
    struct router *router = scripts->options.router;
    if (has_run_with_status(queue, &queue->batch, false)) {
        script_queue_drop_unwanted(queue, &queue->batch);
        script_queue_end_batch(queue); /* the other effects may depend on the dropped scripts */
        return;
    }
    if (queue->needs_hold && queue->hold.route == NULL) {
        note_conflict(queue, script_queue_first(queue));
        script_queue_end_batch(queue);
        return;
    }
    struct result refusal = {0};
    if (router_refuses_script(router, queue->shard, queue->grows, &refusal)) {
        batch_refuse(queue, &refusal);
        result_free(&refusal);
        script_queue_end_batch(queue);
        return;
    }
    append_if_due(queue);
    queue->hold.before_proposal = queue->ahead_ms > 0 ? before_other_entry : NULL;
}

/* The next batch can run while this one commits, because its sandbox still has the rows that this
 * one wrote, and verifies them later. That pays only if the next batch is about as large. It is not
 * possible if the next batch needs new sources or a new sandbox, or if other writes come between.
 */
static uint64_t overlap_threshold(const struct script_queue *queue) {
    uint64_t bytes = 0;
    if (queue->project_id == 0 || queue->n_stored > 0 || queue->was_held || queue->needs_hold ||
        queue->hold.route != NULL || queue->ahead_ms > 0) {
        return UINT64_MAX;
    }
    LIST_EACH(const struct run, run, &queue->proposed, link) {
        bytes += run_bytes(run);
    }
    return bytes + bytes / 4 * 3; /* queue->bytes includes the proposed batch. */
}

void commit_propose(struct script_queue *queue) {
    if (!list_empty(&queue->proposed)) {
        if (queue->index == 0) {
            script_queue_end_batch(queue);
        }
        return;
    }
    if (queue->effects != NULL) {
        check_and_append(queue);
    }
    if (queue->state == SCRIPT_QUEUE_READY_TO_PROPOSE && queue->effects == NULL) {
        let_writes_pass(queue);
        list_splice_tail(&queue->proposed, &queue->batch);
        queue->overlap_bytes = overlap_threshold(queue);
        script_queue_release_finished(queue);
        script_queue_set_state(queue, SCRIPT_QUEUE_WAITING);
    }
}

/* If the first script has a conflict despite a hold, one of its keys has expired during the run.
 * The shard's clock cannot wait for one project. The retry therefore runs as of a time by which it
 * should have finished, and its entry waits for that time and carries it. */
static uint64_t next_ahead_ms(const struct script_queue *queue) {
    enum { MARGIN_MS = 5 };
    const struct run *first = LIST_ENTRY(queue->proposed.next, const struct run, link);
    if (!queue->has_level_5 || !queue->was_held || !first->has_conflict) {
        return 0;
    }
    uint64_t ahead_ms = queue->duration_ms + queue->duration_ms / 2 + MARGIN_MS;
    uint64_t max_ms = script_queue_wall_limit_ms(queue) / 4 * 3;
    return ahead_ms < max_ms ? ahead_ms : max_ms;
}

void commit_settle(struct script_queue *queue) {
    if (list_empty(&queue->proposed) || queue->index == 0 ||
        (router_applied(queue->scripts->options.router, queue->shard) < queue->index &&
         has_run_with_status(queue, &queue->proposed, true))) {
        return;
    }
    queue->index = 0;
    queue->ahead_ms = next_ahead_ms(queue);
    if (queue->state == SCRIPT_QUEUE_RUNNING && queue->request != 0 && !queue->is_signaled) {
        queue->until_ms = scripts_now(queue->scripts) +
                          script_queue_wall_limit_ms(queue); /* It has waited for this. */
    }
    LIST_EACH_SAFE(struct run, run, &queue->proposed, link) {
        if (!run->has_conflict || !run_is_wanted(queue, run)) {
            run_free(queue, run);
        } else {
            note_conflict(queue, run);
        }
    }
}

static void mark_conflict(struct list_node *runs, struct gateway_request_id request_id) {
    LIST_EACH(struct run, run, runs, link) {
        const struct gateway_request_id *own = &run->script.request_id;
        run->has_conflict =
            run->has_conflict || (own->sequence == request_id.sequence &&
                                  own->node == request_id.node && own->boot == request_id.boot);
    }
}

void commit_collect_conflicts(struct scripts *scripts) {
    struct gateway_request_id request_id;
    while (router_take_lost_script(scripts->options.router, &request_id)) {
        HASH_EACH(struct script_queue, queue, &scripts->queues, link) {
            mark_conflict(&queue->proposed, request_id);
            mark_conflict(&queue->batch, request_id); /* See before_other_entry(). */
        }
    }
}
