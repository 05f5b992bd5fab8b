/* Proposes a batch's effects, and learns which of its scripts had a conflict. */
#include "node/scripts/scripts_internal.h"

void commit_hold_if_contended(struct lane *lane, const struct run *first) {
    struct router *router = lane->scripts->options.router;
    bool is_contended = first->tries > 0 || scripts_now(lane->scripts) < lane->contended_until_ms;
    if (is_contended && !lane->is_read_only) {
        router_hold(router, lane->shard, lane_project(lane), &lane->hold);
    }
}

/* Returns true if run_is_wanted() equals `wanted` for any of the runs. */
static bool has_run_with_status(const struct lane *lane, const struct list_node *runs,
                                bool wanted) {
    LIST_EACH(const struct run, run, runs, link) {
        if (run_is_wanted(lane, run) == wanted) {
            return true;
        }
    }
    return false;
}

static void note_conflict(struct lane *lane, struct run *run) {
    run->tries++;
    lane->contended_until_ms = scripts_now(lane->scripts) + SCRIPTS_CONTENDED_MS;
}

/* The held writes directly follow the batch. Holding later ones right away lets the next batch
 * begin as soon as these entries are applied. */
static void let_writes_pass(struct lane *lane) {
    router_release_hold(&lane->hold);
    if (!list_empty(&lane->waiting)) {
        commit_hold_if_contended(lane, LIST_ENTRY(lane->waiting.next, struct run, link));
    }
}

/* Clears lane->effects once they are in the log. */
static void append_if_due(struct lane *lane) {
    struct router *router = lane->scripts->options.router;
    bool is_ahead = lane->ahead_ms > 0;
    if (is_ahead && router_time_ms(router, lane->shard) < lane->time_ms) {
        return;
    }
    uint64_t index;
    if (!router_propose_scripts(router, lane->shard, lane->effects,
                                is_ahead ? lane->time_ms : UINT64_MAX, &index)) {
        return;
    }
    /* A resent script has the request ID of its earlier attempt, whose conflict may have marked
     * it. */
    LIST_EACH(struct run, run, &lane->batch, link) {
        run->has_conflict = false;
    }
    lane->index = index;
    lane->was_held = lane->began_held && lane->hold.route != NULL;
    payload_unref(lane->effects);
    lane->effects = NULL;
}

/* Any other entry would move the shard's clock past the time of a batch that ran ahead. */
static void before_other_entry(struct router_hold *hold) {
    struct lane *lane = LIST_ENTRY(hold, struct lane, hold);
    if (lane->effects != NULL && !has_run_with_status(lane, &lane->batch, false)) {
        append_if_due(lane);
    }
}

static void check_and_append(struct lane *lane) {
    struct scripts *scripts = lane->scripts;
    struct router *router = scripts->options.router;
    if (has_run_with_status(lane, &lane->batch, false)) {
        lane_drop_unwanted(lane, &lane->batch);
        lane_end_batch(lane); /* the other effects may depend on the dropped scripts */
        return;
    }
    if (lane->needs_hold && lane->hold.route == NULL) {
        note_conflict(lane, lane_first(lane));
        lane_end_batch(lane);
        return;
    }
    struct result refusal = {0};
    if (router_refuses_script(router, lane->shard, lane->grows, &refusal)) {
        batch_refuse(lane, &refusal);
        result_free(&refusal);
        lane_end_batch(lane);
        return;
    }
    append_if_due(lane);
    lane->hold.before_proposal = lane->ahead_ms > 0 ? before_other_entry : NULL;
}

/* The next batch can run while this one commits, because its sandbox still has the rows that this
 * one wrote, and verifies them later. That pays only if the next batch is about as large. It is not
 * possible if the next batch needs new sources or a new sandbox, or if other writes come between.
 */
static uint64_t overlap_threshold(const struct lane *lane) {
    uint64_t bytes = 0;
    if (lane->project_id == 0 || lane->n_stored > 0 || lane->was_held || lane->needs_hold ||
        lane->hold.route != NULL || lane->ahead_ms > 0) {
        return UINT64_MAX;
    }
    LIST_EACH(const struct run, run, &lane->proposed, link) {
        bytes += run_bytes(run);
    }
    return bytes + bytes / 4 * 3; /* lane->bytes includes the proposed batch. */
}

void commit_propose(struct lane *lane) {
    if (!list_empty(&lane->proposed)) {
        if (lane->index == 0) {
            lane_end_batch(lane);
        }
        return;
    }
    if (lane->effects != NULL) {
        check_and_append(lane);
    }
    if (lane->state == LANE_READY_TO_PROPOSE && lane->effects == NULL) {
        let_writes_pass(lane);
        list_splice_tail(&lane->proposed, &lane->batch);
        lane->overlap_bytes = overlap_threshold(lane);
        lane_release_finished(lane);
        lane_set_state(lane, LANE_WAITING);
    }
}

/* If the first script has a conflict despite a hold, one of its keys has expired during the run.
 * The shard's clock cannot wait for one project. The retry therefore runs as of a time by which it
 * should have finished, and its entry waits for that time and carries it. */
static uint64_t next_ahead_ms(const struct lane *lane) {
    enum { MARGIN_MS = 5 };
    const struct run *first = LIST_ENTRY(lane->proposed.next, const struct run, link);
    if (!lane->has_level_5 || !lane->was_held || !first->has_conflict) {
        return 0;
    }
    uint64_t ahead_ms = lane->duration_ms + lane->duration_ms / 2 + MARGIN_MS;
    uint64_t max_ms = lane_wall_limit_ms(lane) / 4 * 3;
    return ahead_ms < max_ms ? ahead_ms : max_ms;
}

void commit_settle(struct lane *lane) {
    if (list_empty(&lane->proposed) || lane->index == 0 ||
        (router_applied(lane->scripts->options.router, lane->shard) < lane->index &&
         has_run_with_status(lane, &lane->proposed, true))) {
        return;
    }
    lane->index = 0;
    lane->ahead_ms = next_ahead_ms(lane);
    if (lane->state == LANE_RUNNING && lane->request != 0 && !lane->is_signaled) {
        lane->until_ms =
            scripts_now(lane->scripts) + lane_wall_limit_ms(lane); /* It has waited for this. */
    }
    LIST_EACH_SAFE(struct run, run, &lane->proposed, link) {
        if (!run->has_conflict || !run_is_wanted(lane, run)) {
            run_free(lane, run);
        } else {
            note_conflict(lane, run);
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
        HASH_EACH(struct lane, lane, &scripts->lanes, link) {
            mark_conflict(&lane->proposed, request_id);
            mark_conflict(&lane->batch, request_id); /* See before_other_entry(). */
        }
    }
}
