/* The commands that inspect a queue. */
#include "base/number.h"
#include "node/machine/types/queue.h"

/* The order tree consists of five runs of jobs in one state. The second run of due jobs are those
 * whose lease has expired. */
enum { RUNS = 5 };
static const enum queue_state run_states[RUNS] = {QUEUE_DUE, QUEUE_DELAYED, QUEUE_DUE, QUEUE_ACTIVE,
                                                  QUEUE_DEAD};

struct runs {
    uint64_t starts[RUNS + 1];
};

static struct runs runs_of(const struct queue *queue) {
    struct runs runs = {0};
    for (unsigned i = 1; i < RUNS; i++) {
        runs.starts[i] =
            queue_rank(queue, (enum queue_section)(i / 2), i % 2 == 0 ? 0 : queue->now_ms + 1);
    }
    runs.starts[RUNS] = tree_count(queue->order);
    return runs;
}

static int64_t count_in_state(const struct runs *runs, enum queue_state state) {
    uint64_t count = 0;
    for (unsigned i = 0; i < RUNS; i++) {
        count += run_states[i] == state ? runs->starts[i + 1] - runs->starts[i] : 0;
    }
    return (int64_t)count;
}

static void add_field(struct result *result, const char *name, int64_t number) {
    result_add_bulk(result, slice_of(name));
    result_add_integer(result, number);
}

void read_qinfo(struct operation *op) {
    static const char *const names[] = {QUEUE_STATE_NAMES};
    struct queue queue;
    if (!queue_open(op, next_arg(op), &queue)) {
        return;
    }
    const struct runs runs = runs_of(&queue);
    result_begin_element(op->result);
    result_add_map(op->result, QUEUE_STATES + 2);
    for (enum queue_state state = QUEUE_DUE; state < QUEUE_STATES; state++) {
        add_field(op->result, names[state], count_in_state(&runs, state));
    }
    uint64_t due_ms = queue_next_due(&queue, NULL);
    bool is_due = due_ms <= queue.now_ms;
    int64_t left_ms = is_due ? 0 : (int64_t)(due_ms - queue.now_ms);
    add_field(op->result, "oldest_due_age_ms", is_due ? (int64_t)(queue.now_ms - due_ms) : -1);
    add_field(op->result, "next_due_in_ms", due_ms != UINT64_MAX ? left_ms : -1);
}

void read_qprobe(struct operation *op) {
    struct queue queue;
    if (!queue_open(op, next_arg(op), &queue)) {
        return;
    }
    uint64_t due_ms = queue_next_due(&queue, NULL);
    if (due_ms <= queue.now_ms) {
        const struct runs runs = runs_of(&queue);
        result_set_integer(op->result, count_in_state(&runs, QUEUE_DUE));
    } else {
        result_set_integer(op->result, due_ms != UINT64_MAX ? (int64_t)(queue.now_ms - due_ms) : 0);
    }
}

void read_qget(struct operation *op) {
    struct queue queue;
    struct queue_job job;
    op->result->kind = RESULT_NIL;
    if (queue_open(op, next_arg(op), &queue) && queue_find(&queue, next_arg(op), &job)) {
        result_begin_element(op->result);
        queue_add_job(&queue, &job, QUEUE_PAYLOAD_MAX, op->result);
    }
}

/* Returns the first rank from `rank` on whose job has this state, or UINT64_MAX. */
static uint64_t skip_to_state(const struct runs *runs, uint64_t rank, uint64_t state) {
    for (unsigned i = 0; i < RUNS; i++) {
        uint64_t first = rank > runs->starts[i] ? rank : runs->starts[i];
        if ((state == QUEUE_STATES || state == run_states[i]) && first < runs->starts[i + 1]) {
            return first;
        }
    }
    return UINT64_MAX;
}

/* A cursor is the position of the next job, in hexadecimal. */
static void add_cursor(const struct queue *queue, uint64_t rank, struct result *result) {
    struct queue_job job;
    char text[2 * QUEUE_POSITION_SIZE + 1];
    if (queue_at(queue, rank, &job)) {
        hex_encode(job.position, sizeof job.position, text);
        result_add_bulk(result, slice_of(text));
    } else {
        result_add_nil(result);
    }
}

void read_qlist(struct operation *op) {
    enum { READ_BYTES_MAX = 16 * QUEUE_PAYLOAD_MAX }; /* A truncated payload is read in full. */
    struct slice key = next_arg(op);
    uint64_t count = next_number(op);
    uint64_t payload_max = next_number(op);
    uint64_t state = next_number(op);
    struct slice cursor = next_arg(op);
    uint8_t position[QUEUE_POSITION_SIZE] = {0};
    struct queue queue;
    if (cursor.size > 0 && !hex_decode(cursor, position, sizeof position)) {
        OP_REFUSE(op, REFUSAL_QUEUE_CURSOR);
        return;
    }
    if (!queue_open(op, key, &queue)) {
        return;
    }
    const struct runs runs = runs_of(&queue);
    uint64_t rank =
        skip_to_state(&runs, tree_rank(queue.order, slice_make(position, sizeof position)), state);
    struct result page = {0};
    struct queue_job job;
    uint32_t n = 0;
    for (uint64_t read_bytes = 0; n < count && page.data.size < QUEUE_PAGE_BYTES &&
                                  read_bytes < READ_BYTES_MAX && queue_at(&queue, rank, &job);
         n++) {
        read_bytes += queue_add_job(&queue, &job, payload_max, &page);
        rank = skip_to_state(&runs, rank + 1, state);
    }
    result_begin_array(op->result, 2);
    add_cursor(&queue, rank, op->result);
    result_add_array(op->result, n);
    buffer_append_slice(&op->result->data, buffer_slice(&page.data));
    result_free(&page);
}
