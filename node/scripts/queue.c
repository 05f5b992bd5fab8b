/* The lanes, and the lifetime of the runs in them. */
#include "base/crc32c.h"
#include "base/mem.h"
#include "node/scripts/scripts_internal.h"
#include "protocol/resp.h"

static uint32_t lane_hash(struct slice project, bool is_read_only) {
    return crc32c(is_read_only, project.data, project.size);
}

struct lane *lane_find(struct scripts *scripts, unsigned shard, struct slice project,
                       bool is_read_only) {
    uint32_t hash = lane_hash(project, is_read_only);
    HASH_EACH_MATCH(struct lane, lane, &scripts->lanes, link, hash) {
        if (lane->is_read_only == is_read_only && lane->shard == shard &&
            slice_equal(lane_project(lane), project)) {
            return lane;
        }
    }
    return NULL;
}

struct lane *lane_get(struct scripts *scripts, unsigned shard, struct slice project,
                      bool is_read_only) {
    struct lane *lane = lane_find(scripts, shard, project, is_read_only);
    if (lane != NULL) {
        return lane;
    }
    lane = mem_zalloc(1, sizeof *lane + project.size);
    lane->scripts = scripts;
    lane->shard = shard;
    lane->is_read_only = is_read_only;
    lane->name_size = project.size;
    memcpy(lane->name, project.data, project.size);
    list_init(&lane->queued);
    list_init(&lane->waiting);
    list_init(&lane->proposed);
    list_init(&lane->batch);
    list_init(&lane->finished);
    hash_table_insert(&scripts->lanes, &lane->link, lane_hash(project, is_read_only));
    list_push(&scripts->queue, &lane->queued);
    return lane;
}

static void release_run(struct run *run) {
    list_remove(&run->link);
    buffer_free(&run->script.command);
    buffer_free(&run->requested);
    buffer_free(&run->failure);
    mem_free(run->calls);
    mem_free(run);
}

void lane_release_finished(struct lane *lane) {
    while (!list_empty(&lane->finished)) {
        release_run(LIST_ENTRY(lane->finished.next, struct run, link));
    }
}

void lane_free(struct lane *lane) {
    ASSERT(list_empty(&lane->waiting) && list_empty(&lane->proposed) && list_empty(&lane->batch) &&
           lane->n_reads == 0);
    lane_release_finished(lane);
    router_release_hold(&lane->hold);
    hash_table_remove(&lane->scripts->lanes, &lane->link);
    list_remove(&lane->queued);
    result_free(&lane->rows_read);
    result_free(&lane->sources_result);
    payload_unref(lane->effects);
    mem_free(lane->batch_sources);
    buffer_free(&lane->names);
    mem_free(lane);
}

void lane_set_state(struct lane *lane, enum lane_state state) {
    struct scripts *scripts = lane->scripts;
    scripts->n_reading -= lane->state == LANE_READING;
    scripts->n_reading += state == LANE_READING;
    scripts->n_reading_in_shard[lane->shard] -= lane->state == LANE_READING;
    scripts->n_reading_in_shard[lane->shard] += state == LANE_READING;
    if (lane->is_long && state != LANE_READING && state != LANE_RUNNING) {
        lane->is_long = false;
        scripts->n_long--;
    }
    lane->state = state;
    list_move(state == LANE_WAITING ? &scripts->queue : &scripts->busy, &lane->queued);
}

uint64_t run_bytes(const struct run *run) {
    return SCRIPTS_CALL_OVERHEAD_BYTES + run->script.command.size;
}

void run_free(struct lane *lane, struct run *run) {
    uint64_t bytes = run_bytes(run);
    lane->bytes -= bytes;
    lane->scripts->waiting_bytes -= bytes;
    if (run->was_batched && lane->state != LANE_WAITING) {
        list_move(&lane->finished, &run->link);
    } else {
        release_run(run);
    }
}

static void send_result(struct scripts *scripts, const struct run *run, struct result *result) {
    if (run->op != NULL) {
        run->op->done(run->op, result);
    } else {
        router_answer_script(scripts->options.router, &run->script, result);
    }
    result_free(result);
}

void run_refuse_unqueued(struct scripts *scripts, struct run *run, enum error_code code,
                         const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    send_result(scripts, run, &result);
    release_run(run);
}

void run_answer(struct lane *lane, struct run *run, struct result *result) {
    if (run->op != NULL) {
        run->op->seen_index = lane->read_index;
        run->op->shard = lane->read_index > 0 ? lane->read_shard : run->op->shard;
    }
    send_result(lane->scripts, run, result);
    run_free(lane, run);
}

void run_refuse(struct lane *lane, struct run *run, enum error_code code, const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    run_answer(lane, run, &result);
}

void run_fail(struct lane *lane, struct run *run, enum error_code code, const char *text) {
    if (run->once.size > 0) {
        resp_write_error(&run->failure, error_prefix(code), text);
    } else {
        run_refuse(lane, run, code, text);
    }
}

bool run_is_wanted(const struct lane *lane, const struct run *run) {
    return run->op != NULL || router_wants_script(lane->scripts->options.router, &run->script);
}

void requeue_runs(struct lane *lane, struct list_node *from) {
    struct list_node *others = lane->waiting.next;
    while (from != &lane->batch) {
        struct list_node *next = from->next;
        list_remove(from);
        list_insert_before(others, from);
        from = next;
    }
}

void lane_requeue_proposed(struct lane *lane) {
    list_splice_tail(&lane->proposed, &lane->waiting);
    list_splice_tail(&lane->waiting, &lane->proposed);
}

void lane_drop_unwanted(struct lane *lane, struct list_node *runs) {
    LIST_EACH_SAFE(struct run, run, runs, link) {
        if (!run_is_wanted(lane, run)) {
            run_free(lane, run);
        }
    }
}

void lane_end_batch(struct lane *lane) {
    router_release_hold(&lane->hold);
    payload_unref(lane->effects);
    lane->effects = NULL;
    requeue_runs(lane, lane->batch.next);
    lane_release_finished(lane);
    lane_set_state(lane, LANE_WAITING);
}
