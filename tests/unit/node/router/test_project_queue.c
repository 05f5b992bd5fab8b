/* Tests the order in which projects that wait for the same shard get their turns. */
#include "base/limits.h"
#include "node/router/schedule/project_queue.h"
#include "tests/unit/test.h"

enum { MANY = 1000, LOUD = 1, QUIET = 2, SMALL = 100 };

static void wait_all(struct project_queues *queue, struct op *ops, unsigned n, uint64_t project,
                     uint64_t bytes) {
    for (unsigned i = 0; i < n; i++) {
        ops[i] = (struct op){.submission = {.project = project, .bytes = bytes},
                             .is_write = true,
                             .routing.rank = i};
        list_init(&ops[i].link);
        project_queue_push(queue, &ops[i]);
    }
}

static struct op *take(struct project_queues *queue) {
    struct op *op = project_queue_pop(queue);
    assert_non_null(op);
    project_queue_leave(op);
    return op;
}

/* Takes until it is `op`; tells how many were before it. */
static unsigned take_until(struct project_queues *queue, const struct op *op) {
    unsigned before = 0;
    while (take(queue) != op) {
        before++;
    }
    return before;
}

TEST(one_project_keeps_its_order) {
    static struct op ops[MANY];
    struct project_queues queue = {0};
    list_init(&queue.turns);
    assert_null(project_queue_pop(&queue));
    wait_all(&queue, ops, MANY, LOUD, SMALL);
    for (unsigned i = 0; i < MANY; i++) {
        assert_true(project_queue_blocks(&queue, &ops[0]));
        assert_ptr_equal(take(&queue), &ops[i]);
    }
    assert_false(project_queue_blocks(&queue, &ops[0]));
    assert_int_equal(queue.by_project.count, 0);
}

TEST(flood_of_small_ones) {
    static struct op loud[MANY];
    struct op quiet[2];
    struct project_queues queue = {0};
    list_init(&queue.turns);
    wait_all(&queue, loud, MANY, LOUD, SMALL);
    take_until(&queue, &loud[MANY / 2]); /* what it had while it was alone counts for nothing */
    wait_all(&queue, quiet, 2, QUIET, SMALL);
    assert_in_range(take_until(&queue, &quiet[0]), 0, QUEUE_QUANTUM / QUEUE_OP_BYTES);
    assert_in_range(take_until(&queue, &quiet[1]), 0, QUEUE_QUANTUM / QUEUE_OP_BYTES);
    take_until(&queue, &loud[MANY - 1]);
    assert_int_equal(queue.by_project.count, 0);
}

/* Bytes are shared out, not operations: while one project sends a value of 1 MiB, another one sends
 * as much in small ones. */
TEST(large_ones_cost_turns) {
    static struct op loud[4];
    static struct op quiet[MANY];
    struct project_queues queue = {0};
    list_init(&queue.turns);
    wait_all(&queue, loud, 4, LOUD, MIB);
    wait_all(&queue, quiet, MANY, QUIET, SMALL);
    assert_in_range(take_until(&queue, &loud[0]), 0, 4);
    unsigned fair = MIB / (QUEUE_OP_BYTES + SMALL);
    assert_in_range(take_until(&queue, &loud[1]), fair - 8, fair + 8);
    take_until(&queue, &loud[3]);
    assert_int_equal(queue.by_project.count, 0);
}

/* One that cannot go yet loses neither its place nor its turn. */
TEST(give_back) {
    struct op loud[3];
    struct op quiet[1];
    struct project_queues queue = {0};
    list_init(&queue.turns);
    wait_all(&queue, loud, 3, LOUD, MIB);
    wait_all(&queue, quiet, 1, QUIET, MIB);
    for (unsigned i = 0; i < 10; i++) {
        assert_ptr_equal(project_queue_pop(&queue), &loud[0]);
        project_queue_put_back(&loud[0]);
    }
    take_until(&queue, &loud[0]);
    for (unsigned i = 0; i < 10; i++) { /* the last of its project */
        assert_ptr_equal(project_queue_pop(&queue), &quiet[0]);
        project_queue_put_back(&quiet[0]);
    }
    assert_ptr_equal(take(&queue), &quiet[0]);
    take_until(&queue, &loud[2]);
    assert_int_equal(queue.by_project.count, 0);
}

TEST(postponed_operations_return_to_their_places_in_any_order) {
    static const unsigned returning[] = {2, 0, 3, 1};
    struct op loud[6], quiet[1];
    struct project_queues queues = {0};
    list_init(&queues.turns);
    wait_all(&queues, loud, 6, LOUD, SMALL);
    struct project_queue *queue = loud[0].routing.queue;
    for (unsigned i = 0; i < 4; i++) {
        assert_ptr_equal(project_queue_pop(&queues), &loud[i]);
    }
    project_queue_set_state(queue, QUEUE_DRAINING, 0);
    for (unsigned i = 0; i < 4; i++) {
        project_queue_postpone(&loud[returning[i]]);
    }
    wait_all(&queues, quiet, 1, QUIET, SMALL);
    assert_ptr_equal(take(&queues), &quiet[0]);
    for (unsigned i = 0; i < 6; i++) {
        if (i % 3 == 0) {
            assert_null(project_queue_pop(&queues));
            project_queue_set_state(queue, i == 0 ? QUEUE_RESENDING : QUEUE_OPEN, 3);
        }
        assert_ptr_equal(take(&queues), &loud[i]);
    }
    assert_int_equal(queues.by_project.count, 0);
}

TEST(held_bytes_stop_the_writes_of_a_project_but_not_its_reads) {
    struct op writes[2], read = {.submission.project = LOUD};
    struct project_queues queues = {0};
    list_init(&queues.turns);
    wait_all(&queues, writes, 2, LOUD, QUEUE_HELD_BYTES);
    project_queue_set_held(project_queue_pop(&queues), true);
    project_queue_push(&queues, &read);
    assert_ptr_equal(take(&queues), &read);
    assert_null(project_queue_pop(&queues));
    project_queue_leave(&writes[0]);
    assert_ptr_equal(take(&queues), &writes[1]);
}
