/* Projects that wait for the same shard: who goes next. */
#include "node/router/fair_queue.h"
#include "tests/unit/test.h"

enum { MANY = 1000, LOUD = 1, QUIET = 2, SMALL = 100, MIB = 1 << 20 };

static void wait_all(struct turns *turns, struct op *ops, unsigned n, uint64_t project,
                     uint64_t bytes) {
    for (unsigned i = 0; i < n; i++) {
        ops[i] = (struct op){.project = project, .bytes = bytes, .deadline_ms = i};
        list_init(&ops[i].link);
        turns_wait(turns, &ops[i]);
    }
}

/* Takes until it is `op`; tells how many were before it. */
static unsigned take_until(struct turns *turns, const struct op *op) {
    unsigned before = 0;
    const struct op *taken = turns_take(turns);
    while (taken != op) {
        assert_non_null(taken);
        before++;
        taken = turns_take(turns);
    }
    return before;
}

TEST(one_project_keeps_its_order) {
    static struct op ops[MANY];
    struct turns turns;
    turns_init(&turns);
    assert_null(turns_take(&turns));
    wait_all(&turns, ops, MANY, LOUD, SMALL);
    for (unsigned i = 0; i < MANY; i++) {
        assert_true(turns_has(&turns, LOUD));
        assert_ptr_equal(turns_take(&turns), &ops[i]);
    }
    assert_false(turns_has(&turns, LOUD));
    assert_true(turns_is_empty(&turns));
}

TEST(flood_of_small_ones) {
    static struct op loud[MANY];
    struct op quiet[2];
    struct turns turns;
    turns_init(&turns);
    wait_all(&turns, loud, MANY, LOUD, SMALL);
    take_until(&turns, &loud[MANY / 2]); /* what it had while it was alone counts for nothing */
    wait_all(&turns, quiet, 2, QUIET, SMALL);
    assert_in_range(take_until(&turns, &quiet[0]), 0, TURNS_QUANTUM / TURNS_OP_BYTES);
    assert_in_range(take_until(&turns, &quiet[1]), 0, TURNS_QUANTUM / TURNS_OP_BYTES);
    take_until(&turns, &loud[MANY - 1]);
    assert_true(turns_is_empty(&turns));
}

/* Bytes are shared out, not operations: while one project sends a value of 1 MiB, another one sends
 * as much in small ones. */
TEST(large_ones_cost_turns) {
    static struct op loud[4];
    static struct op quiet[MANY];
    struct turns turns;
    turns_init(&turns);
    wait_all(&turns, loud, 4, LOUD, MIB);
    wait_all(&turns, quiet, MANY, QUIET, SMALL);
    assert_in_range(take_until(&turns, &loud[0]), 0, 4);
    unsigned fair = MIB / (TURNS_OP_BYTES + SMALL);
    assert_in_range(take_until(&turns, &loud[1]), fair - 8, fair + 8);
    take_until(&turns, &loud[3]);
    assert_true(turns_is_empty(&turns));
}

/* One that cannot go yet loses neither its place nor its turn. */
TEST(give_back) {
    struct op loud[3];
    struct op quiet[1];
    struct turns turns;
    turns_init(&turns);
    wait_all(&turns, loud, 3, LOUD, MIB);
    wait_all(&turns, quiet, 1, QUIET, MIB);
    for (unsigned i = 0; i < 10; i++) {
        assert_ptr_equal(turns_take(&turns), &loud[0]);
        turns_give_back(&turns, &loud[0]);
    }
    take_until(&turns, &loud[0]);
    for (unsigned i = 0; i < 10; i++) { /* the last of its project */
        assert_ptr_equal(turns_take(&turns), &quiet[0]);
        turns_give_back(&turns, &quiet[0]);
    }
    assert_ptr_equal(turns_take(&turns), &quiet[0]);
    take_until(&turns, &loud[2]);
    assert_true(turns_is_empty(&turns));
}

TEST(late_ones) {
    struct op loud[4];
    struct op quiet[2];
    struct turns turns;
    struct list_node late;
    list_init(&late);
    turns_init(&turns);
    wait_all(&turns, loud, 4, LOUD, SMALL);
    wait_all(&turns, quiet, 2, QUIET, SMALL);
    assert_int_equal(turns_deadline(&turns, 9), 0);
    turns_take_late(&turns, 1, &late);
    assert_false(turns_has(&turns, QUIET));
    assert_int_equal(turns_deadline(&turns, 9), 2);
    assert_int_equal(turns_deadline(&turns, 1), 1);
    assert_ptr_equal(turns_take(&turns), &loud[2]);
    turns_take_late(&turns, UINT64_MAX, &late);
    assert_true(turns_is_empty(&turns));
    unsigned n = 0;
    for (const struct list_node *at = late.next; at != &late; at = at->next) {
        n++;
    }
    assert_int_equal(n, 5);
}
