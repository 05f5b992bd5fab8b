/* The queues, and the lifetime of the runs in them. */
#include "base/crc32c.h"
#include "base/mem.h"
#include "node/scripts/scripts_internal.h"
#include "protocol/resp.h"

static uint32_t script_queue_hash(struct slice project, bool is_read_only) {
    return crc32c(is_read_only, project.data, project.size);
}

struct script_queue *script_queue_find(struct scripts *scripts, unsigned shard,
                                       struct slice project, bool is_read_only) {
    uint32_t hash = script_queue_hash(project, is_read_only);
    HASH_EACH_MATCH(struct script_queue, queue, &scripts->queues, link, hash) {
        if (queue->is_read_only == is_read_only && queue->shard == shard &&
            slice_equal(script_queue_project(queue), project)) {
            return queue;
        }
    }
    return NULL;
}

struct script_queue *script_queue_get(struct scripts *scripts, unsigned shard, struct slice project,
                                      bool is_read_only) {
    struct script_queue *queue = script_queue_find(scripts, shard, project, is_read_only);
    if (queue != NULL) {
        return queue;
    }
    queue = mem_zalloc(1, sizeof *queue + project.size);
    queue->scripts = scripts;
    queue->shard = shard;
    queue->is_read_only = is_read_only;
    queue->name_size = project.size;
    memcpy(queue->name, project.data, project.size);
    list_init(&queue->state_link);
    list_init(&queue->waiting);
    list_init(&queue->proposed);
    list_init(&queue->batch);
    list_init(&queue->finished);
    hash_table_insert(&scripts->queues, &queue->link, script_queue_hash(project, is_read_only));
    list_push(&scripts->waiting, &queue->state_link);
    return queue;
}

static void release_run(struct run *run) {
    list_remove(&run->link);
    buffer_free(&run->script.command);
    buffer_free(&run->requested);
    buffer_free(&run->failure);
    mem_free(run->calls);
    mem_free(run);
}

void script_queue_release_finished(struct script_queue *queue) {
    while (!list_empty(&queue->finished)) {
        release_run(LIST_ENTRY(queue->finished.next, struct run, link));
    }
}

void script_queue_free(struct script_queue *queue) {
    ASSERT(list_empty(&queue->waiting) && list_empty(&queue->proposed) &&
           list_empty(&queue->batch) && queue->n_reads == 0);
    script_queue_release_finished(queue);
    router_release_hold(&queue->hold);
    hash_table_remove(&queue->scripts->queues, &queue->link);
    list_remove(&queue->state_link);
    result_free(&queue->rows_read);
    result_free(&queue->sources_result);
    payload_unref(queue->effects);
    mem_free(queue->batch_sources);
    buffer_free(&queue->names);
    mem_free(queue);
}

void script_queue_set_state(struct script_queue *queue, enum script_queue_state state) {
    struct scripts *scripts = queue->scripts;
    scripts->n_reading -= queue->state == SCRIPT_QUEUE_READING;
    scripts->n_reading += state == SCRIPT_QUEUE_READING;
    scripts->n_reading_in_shard[queue->shard] -= queue->state == SCRIPT_QUEUE_READING;
    scripts->n_reading_in_shard[queue->shard] += state == SCRIPT_QUEUE_READING;
    if (queue->is_long && state != SCRIPT_QUEUE_READING && state != SCRIPT_QUEUE_RUNNING) {
        queue->is_long = false;
        scripts->n_long--;
    }
    queue->state = state;
    list_move(state == SCRIPT_QUEUE_WAITING ? &scripts->waiting : &scripts->busy,
              &queue->state_link);
}

uint64_t run_bytes(const struct run *run) {
    return SCRIPTS_CALL_OVERHEAD_BYTES + run->script.command.size;
}

void script_queue_charge(struct script_queue *queue, int64_t bytes) {
    struct scripts *scripts = queue->scripts;
    queue->bytes += (uint64_t)bytes;
    scripts->waiting_bytes += (uint64_t)bytes;
    memory_charger_add(&scripts->options.charger, script_queue_project(queue), MEMORY_SCRIPTS,
                       bytes);
}

void run_free(struct script_queue *queue, struct run *run) {
    script_queue_charge(queue, -(int64_t)run_bytes(run));
    if (run->was_batched && queue->state != SCRIPT_QUEUE_WAITING) {
        list_move(&queue->finished, &run->link);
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

void run_answer(struct script_queue *queue, struct run *run, struct result *result) {
    if (run->op != NULL) {
        run->op->run.seen_index = queue->read_index;
        run->op->shard = queue->read_index > 0 ? queue->read_shard : run->op->shard;
    }
    send_result(queue->scripts, run, result);
    run_free(queue, run);
}

void run_refuse(struct script_queue *queue, struct run *run, enum error_code code,
                const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    run_answer(queue, run, &result);
}

void run_fail(struct script_queue *queue, struct run *run, enum error_code code, const char *text) {
    if (run->once.size > 0) {
        resp_write_error(&run->failure, error_prefix(code), text);
    } else {
        run_refuse(queue, run, code, text);
    }
}

bool run_is_wanted(const struct script_queue *queue, const struct run *run) {
    return run->op != NULL || router_wants_script(queue->scripts->options.router, &run->script);
}

void requeue_runs(struct script_queue *queue, struct list_node *from) {
    struct list_node *others = queue->waiting.next;
    while (from != &queue->batch) {
        struct list_node *next = from->next;
        list_remove(from);
        list_insert_before(others, from);
        from = next;
    }
}

void script_queue_requeue_proposed(struct script_queue *queue) {
    list_splice_tail(&queue->proposed, &queue->waiting);
    list_splice_tail(&queue->waiting, &queue->proposed);
}

void script_queue_drop_unwanted(struct script_queue *queue, struct list_node *runs) {
    LIST_EACH_SAFE(struct run, run, runs, link) {
        if (!run_is_wanted(queue, run)) {
            run_free(queue, run);
        }
    }
}

void script_queue_end_batch(struct script_queue *queue) {
    router_release_hold(&queue->hold);
    payload_unref(queue->effects);
    queue->effects = NULL;
    requeue_runs(queue, queue->batch.next);
    script_queue_release_finished(queue);
    script_queue_set_state(queue, SCRIPT_QUEUE_WAITING);
}
