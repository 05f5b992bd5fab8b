/* The commands that change a queue.
 *
 * A claim is identified by its receipt, a random number from the gateway. A counter would repeat
 * after a job's ID is reused, a dead letter is retried or a backup is restored. */
#include "node/machine/types/queue.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/limits.h"

enum { BACKOFF_MAX_MS = 3600 * 1000, DOUBLINGS_MAX = 22, SHORT_ERROR_MAX = 100 };

/* ---- arguments ----
 *
 * The gateway has checked them, but a script process may send anything that decodes. */

static uint64_t next_in_range(struct operation *op, uint64_t min, uint64_t max) {
    uint64_t number = next_number(op);
    return (number >= min && number <= max) || OP_REFUSE(op, REFUSAL_QUEUE_ARGUMENT) ? number : min;
}

static uint64_t next_lease(struct operation *op) {
    return next_in_range(op, QUEUE_LEASE_MIN_MS, QUEUE_LEASE_MAX_MS);
}

static bool is_refused(const struct operation *op) {
    return op->result->kind == RESULT_ERROR;
}

static bool check_new_job(struct operation *op, struct slice id, struct slice payload) {
    bool fits = id.size > 0 && id.size <= QUEUE_ID_MAX && payload.size <= QUEUE_PAYLOAD_MAX;
    return (fits || OP_REFUSE(op, REFUSAL_QUEUE_ARGUMENT)) && !is_refused(op);
}

static void check_reply(struct operation *op) {
    if (op->result->data.size > keyspace_max_reply_size(op)) {
        OP_REFUSE(op, REFUSAL_TRANSACTION_SIZE, .numbers = {LIMIT_TRANSACTION_REPLY});
    }
}

/* ---- adding ---- */

void apply_qadd(struct operation *op) {
    struct queue queue;
    if (!queue_open(op, next_arg(op), &queue)) {
        return;
    }
    struct slice id = next_arg(op);
    struct queue_job job = {.section = QUEUE_SECTION_WAITING, .created_ms = queue.now_ms};
    job.time_ms = queue.now_ms + next_in_range(op, 0, QUEUE_DELAY_MAX_MS);
    job.attempts = (uint32_t)next_in_range(op, 1, QUEUE_ATTEMPTS_MAX);
    job.backoff_ms = next_in_range(op, 0, QUEUE_DELAY_MAX_MS);
    struct slice payload = next_arg(op);
    char generated[40];
    if (id.size == 0) { /* The time comes first, so that consecutive jobs share pages. */
        snprintf(generated, sizeof generated, "%011" PRIx64 "%016" PRIx64, queue.now_ms,
                 next_number(op));
        id = slice_of(generated);
    }
    if (!check_new_job(op, id, payload)) {
        return;
    }
    op->result->kind = RESULT_NIL;
    if (queue_insert(&queue, id, payload, &job)) {
        result_set_bulk(op->result, id);
        check_reply(op);
    }
}

/* A restored lease has no receipt, so it can only expire. */
static bool restore_next(struct operation *op, struct queue *queue) {
    static const enum queue_section sections[QUEUE_STATES] = {
        QUEUE_SECTION_WAITING, QUEUE_SECTION_WAITING, QUEUE_SECTION_LEASED, QUEUE_SECTION_DEAD};
    struct slice id = next_arg(op);
    struct slice payload = next_arg(op);
    struct queue_job job = {.section = sections[next_in_range(op, 0, QUEUE_DEAD)]};
    job.time_ms = next_in_range(op, 0, QUEUE_TIME_MAX_MS);
    job.attempt = (uint32_t)next_in_range(op, 0, QUEUE_ATTEMPTS_MAX);
    job.attempts = (uint32_t)next_in_range(op, 1, QUEUE_ATTEMPTS_MAX);
    job.backoff_ms = next_in_range(op, 0, QUEUE_DELAY_MAX_MS);
    job.created_ms = next_in_range(op, 0, QUEUE_TIME_MAX_MS);
    queue_set_error(&job, next_arg(op), QUEUE_ERROR_MAX);
    return check_new_job(op, id, payload) && queue_insert(queue, id, payload, &job);
}

/* Calls `change_next` until it has read all arguments. The result counts its successes. */
static void count_changes(struct operation *op,
                          bool (*change_next)(struct operation *op, struct queue *queue)) {
    struct queue queue;
    int64_t count = 0;
    if (!queue_open(op, next_arg(op), &queue)) {
        return;
    }
    while (op->args.rest.size > 0 && !is_refused(op)) {
        count += change_next(op, &queue);
    }
    if (!is_refused(op)) {
        result_set_integer(op->result, count);
    }
}

void apply_qrestore(struct operation *op) {
    count_changes(op, restore_next);
}

/* ---- claiming ---- */

/* Returns false if the job has no attempt left, and has become a dead letter instead. */
static bool claim(struct queue *queue, struct queue_job *job, uint64_t lease_ms, uint64_t receipt) {
    if (job->section == QUEUE_SECTION_LEASED) {
        queue_set_error(job, slice_of("the lease expired"), QUEUE_ERROR_MAX);
    }
    if (job->attempt >= job->attempts) {
        queue_save(queue, job, QUEUE_SECTION_DEAD, queue->now_ms);
        return false;
    }
    job->attempt++;
    job->receipt = receipt;
    queue_save(queue, job, QUEUE_SECTION_LEASED, queue->now_ms + lease_ms);
    return true;
}

static bool find_due(const struct queue *queue, struct queue_job *job) {
    uint64_t rank;
    return queue_next_due(queue, &rank) <= queue->now_ms && queue_at(queue, rank, job);
}

void apply_qtake(struct operation *op) {
    struct slice key = next_arg(op);
    uint64_t count = next_in_range(op, 1, QUEUE_BATCH_MAX);
    uint64_t lease_ms = next_lease(op);
    uint64_t receipt = next_in_range(op, 1, INT64_MAX);
    struct queue queue;
    if (is_refused(op) || !queue_open(op, key, &queue)) {
        return;
    }
    keyspace_waive_quota(op);
    char digits[24];
    snprintf(digits, sizeof digits, "%" PRIu64, receipt);
    result_begin_array(op->result, 2);
    result_add_bulk(op->result, slice_of(digits));
    size_t jobs_at = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n_taken = 0, n_dead = 0;
    struct queue_job job;
    while (n_taken < count && n_dead < QUEUE_BATCH_MAX &&
           op->result->data.size < QUEUE_PAGE_BYTES && find_due(&queue, &job)) {
        if (claim(&queue, &job, lease_ms, receipt)) {
            queue_add_job(&queue, &job, QUEUE_PAYLOAD_MAX, op->result);
            n_taken++;
        } else {
            n_dead++;
        }
    }
    result_close(op->result, jobs_at, n_taken);
    if (n_taken == 0) {
        result_free(op->result);
        op->result->kind = RESULT_NIL;
    }
    check_reply(op);
}

/* ---- settling ---- */

/* Reads an ID and a receipt, and returns whether that claim still holds its lease. */
static bool next_held(struct operation *op, const struct queue *queue, struct queue_job *job) {
    struct slice id = next_arg(op);
    uint64_t receipt = next_number(op);
    bool is_held = receipt != 0 && queue_find(queue, id, job) && job->receipt == receipt &&
                   queue_state_of(queue, job) == QUEUE_ACTIVE;
    op->has_failed_condition = op->has_failed_condition || !is_held;
    return is_held;
}

void apply_qack(struct operation *op) {
    struct queue queue;
    if (!queue_open(op, next_arg(op), &queue)) {
        return;
    }
    result_begin_array(op->result, op->command->n_args / 2);
    while (op->args.rest.size > 0) {
        struct queue_job job;
        bool is_held = next_held(op, &queue, &job);
        if (is_held) {
            queue_remove(&queue, &job);
        }
        result_add_integer(op->result, is_held);
    }
}

static uint64_t backoff_of(const struct queue_job *job) {
    if (job->backoff_ms >= BACKOFF_MAX_MS) {
        return job->backoff_ms;
    }
    uint32_t doublings = job->attempt - 1;
    uint64_t delay_ms = job->backoff_ms << (doublings < DOUBLINGS_MAX ? doublings : DOUBLINGS_MAX);
    return delay_ms < BACKOFF_MAX_MS ? delay_ms : BACKOFF_MAX_MS;
}

static bool fail_next(struct operation *op, struct queue *queue) {
    struct queue_job job;
    bool is_held = next_held(op, queue, &job);
    uint64_t delay_ms = next_number(op);
    struct slice error = next_arg(op);
    if (!is_held) {
        return false;
    }
    /* A full project must be able to record failures, but not to store much data that way. */
    keyspace_waive_quota(op);
    queue_set_error(&job, error,
                    keyspace_has_quota_left(op, QUEUE_ERROR_MAX) ? QUEUE_ERROR_MAX
                    : keyspace_has_allowance_left(op)            ? SHORT_ERROR_MAX
                                                                 : 0);
    if (job.attempt >= job.attempts) {
        queue_save(queue, &job, QUEUE_SECTION_DEAD, queue->now_ms);
    } else {
        queue_save(queue, &job, QUEUE_SECTION_WAITING,
                   queue->now_ms + (delay_ms <= QUEUE_DELAY_MAX_MS ? delay_ms : backoff_of(&job)));
    }
    return true;
}

void apply_qfail(struct operation *op) {
    count_changes(op, fail_next);
}

static bool extend_next(struct operation *op, struct queue *queue) {
    struct queue_job job;
    bool is_held = next_held(op, queue, &job);
    uint64_t lease_ms = next_lease(op);
    if (is_held) {
        queue_save(queue, &job, QUEUE_SECTION_LEASED, queue->now_ms + lease_ms);
    }
    return is_held;
}

void apply_qextend(struct operation *op) {
    count_changes(op, extend_next);
}

/* ---- managing ---- */

static bool cancel_next(struct operation *op, struct queue *queue) {
    struct queue_job job;
    bool exists = queue_find(queue, next_arg(op), &job);
    if (exists) {
        queue_remove(queue, &job);
    }
    return exists;
}

void apply_qcancel(struct operation *op) {
    count_changes(op, cancel_next);
}

static bool make_due(struct queue *queue, struct queue_job *job) {
    enum queue_state state = queue_state_of(queue, job);
    if (state != QUEUE_DEAD && state != QUEUE_DELAYED) {
        return false;
    }
    job->attempt = state == QUEUE_DEAD ? 0 : job->attempt;
    queue_save(queue, job, QUEUE_SECTION_WAITING, queue->now_ms);
    return true;
}

static bool retry_next(struct operation *op, struct queue *queue) {
    struct queue_job job;
    return queue_find(queue, next_arg(op), &job) && make_due(queue, &job);
}

void apply_qretry(struct operation *op) {
    count_changes(op, retry_next);
}

void apply_qretry_dead(struct operation *op) {
    struct queue queue;
    if (!queue_open(op, next_arg(op), &queue)) {
        return;
    }
    struct queue_job job;
    int64_t count = 0;
    while (count < QUEUE_BATCH_MAX &&
           queue_at(&queue, queue_rank(&queue, QUEUE_SECTION_DEAD, 0), &job) &&
           make_due(&queue, &job)) {
        count++;
    }
    result_set_integer(op->result, count);
}
