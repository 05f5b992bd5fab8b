/* Projects that wait for the same shard: who goes next. */
#include "node/router/schedule/fair_queue.h"
#include "tests/unit/test.h"

enum { MANY = 1000, LOUD = 1, QUIET = 2, SMALL = 100, MIB = 1 << 20 };

static void wait_all(struct fair_queue *queue, struct op *ops, unsigned n, uint64_t project,
                     uint64_t bytes) {
    for (unsigned i = 0; i < n; i++) {
        ops[i] = (struct op){.project = project, .bytes = bytes, .deadline_ms = i};
        list_init(&ops[i].link);
        fair_queue_push(queue, &ops[i]);
    }
}

/* Takes until it is `op`; tells how many were before it. */
static unsigned take_until(struct fair_queue *queue, const struct op *op) {
    unsigned before = 0;
    const struct op *taken = fair_queue_pop(queue);
    while (taken != op) {
        assert_non_null(taken);
        before++;
        taken = fair_queue_pop(queue);
    }
    return before;
}

TEST(one_project_keeps_its_order) {
    static struct op ops[MANY];
    struct fair_queue queue;
    fair_queue_init(&queue);
    assert_null(fair_queue_pop(&queue));
    wait_all(&queue, ops, MANY, LOUD, SMALL);
    for (unsigned i = 0; i < MANY; i++) {
        assert_true(fair_queue_has_project(&queue, LOUD));
        assert_ptr_equal(fair_queue_pop(&queue), &ops[i]);
    }
    assert_false(fair_queue_has_project(&queue, LOUD));
    assert_true(fair_queue_is_empty(&queue));
}

TEST(flood_of_small_ones) {
    static struct op loud[MANY];
    struct op quiet[2];
    struct fair_queue queue;
    fair_queue_init(&queue);
    wait_all(&queue, loud, MANY, LOUD, SMALL);
    take_until(&queue, &loud[MANY / 2]); /* what it had while it was alone counts for nothing */
    wait_all(&queue, quiet, 2, QUIET, SMALL);
    assert_in_range(take_until(&queue, &quiet[0]), 0, FAIR_QUEUE_QUANTUM / FAIR_QUEUE_OP_BYTES);
    assert_in_range(take_until(&queue, &quiet[1]), 0, FAIR_QUEUE_QUANTUM / FAIR_QUEUE_OP_BYTES);
    take_until(&queue, &loud[MANY - 1]);
    assert_true(fair_queue_is_empty(&queue));
}

/* Bytes are shared out, not operations: while one project sends a value of 1 MiB, another one sends
 * as much in small ones. */
TEST(large_ones_cost_turns) {
    static struct op loud[4];
    static struct op quiet[MANY];
    struct fair_queue queue;
    fair_queue_init(&queue);
    wait_all(&queue, loud, 4, LOUD, MIB);
    wait_all(&queue, quiet, MANY, QUIET, SMALL);
    assert_in_range(take_until(&queue, &loud[0]), 0, 4);
    unsigned fair = MIB / (FAIR_QUEUE_OP_BYTES + SMALL);
    assert_in_range(take_until(&queue, &loud[1]), fair - 8, fair + 8);
    take_until(&queue, &loud[3]);
    assert_true(fair_queue_is_empty(&queue));
}

/* One that cannot go yet loses neither its place nor its turn. */
TEST(give_back) {
    struct op loud[3];
    struct op quiet[1];
    struct fair_queue queue;
    fair_queue_init(&queue);
    wait_all(&queue, loud, 3, LOUD, MIB);
    wait_all(&queue, quiet, 1, QUIET, MIB);
    for (unsigned i = 0; i < 10; i++) {
        assert_ptr_equal(fair_queue_pop(&queue), &loud[0]);
        fair_queue_put_back(&queue, &loud[0]);
    }
    take_until(&queue, &loud[0]);
    for (unsigned i = 0; i < 10; i++) { /* the last of its project */
        assert_ptr_equal(fair_queue_pop(&queue), &quiet[0]);
        fair_queue_put_back(&queue, &quiet[0]);
    }
    assert_ptr_equal(fair_queue_pop(&queue), &quiet[0]);
    take_until(&queue, &loud[2]);
    assert_true(fair_queue_is_empty(&queue));
}

TEST(late_ones) {
    struct op loud[4];
    struct op quiet[2];
    struct fair_queue queue;
    struct list_node late;
    list_init(&late);
    fair_queue_init(&queue);
    wait_all(&queue, loud, 4, LOUD, SMALL);
    wait_all(&queue, quiet, 2, QUIET, SMALL);
    assert_int_equal(fair_queue_deadline(&queue, 9), 0);
    fair_queue_take_expired(&queue, 1, &late);
    assert_false(fair_queue_has_project(&queue, QUIET));
    assert_int_equal(fair_queue_deadline(&queue, 9), 2);
    assert_int_equal(fair_queue_deadline(&queue, 1), 1);
    assert_ptr_equal(fair_queue_pop(&queue), &loud[2]);
    fair_queue_take_expired(&queue, UINT64_MAX, &late);
    assert_true(fair_queue_is_empty(&queue));
    unsigned n = 0;
    for (const struct list_node *at = late.next; at != &late; at = at->next) {
        n++;
    }
    assert_int_equal(n, 5);
}
