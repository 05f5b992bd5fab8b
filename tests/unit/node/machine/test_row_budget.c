/* What machines take of the memory that a node has for rows. */
#include "node/machine/keyspace/row_budget.h"
#include "tests/unit/node/machine/machine_fixture.h"

enum { OWN = 1000, MACHINES = 4 };

struct shared {
    struct row_budget budget;
    struct row_share shares[MACHINES];
};

static void begin(struct shared *shared) {
    *shared = (struct shared){.budget.total_bytes = OWN * MACHINES};
    for (unsigned i = 0; i < MACHINES; i++) {
        shared->shares[i] = (struct row_share){.budget = &shared->budget, .own_bytes = OWN};
    }
}

/* Machine i grows, or shrinks, to its limit. */
static uint64_t fill(struct shared *shared, unsigned i) {
    uint64_t limit = row_share_limit(&shared->shares[i]);
    row_share_update(&shared->shares[i], limit);
    return limit;
}

TEST(a_machine_alone_takes_what_others_leave) {
    struct shared shared;
    (void)state;
    begin(&shared);
    row_share_update(&shared.shares[1], OWN / 2);
    assert_int_equal(fill(&shared, 0), OWN * MACHINES - OWN / 2);
    assert_false(row_budget_is_contested(&shared.budget));
    struct row_share alone = {.own_bytes = OWN};
    row_share_update(&alone, OWN);
    assert_int_equal(row_share_limit(&alone), OWN);
}

/* Whoever comes later has its own part at once, and soon as much as the first. */
TEST(machines_that_want_more_get_as_much_as_each_other) {
    struct shared shared;
    (void)state;
    begin(&shared);
    assert_int_equal(fill(&shared, 0), OWN * MACHINES);
    assert_int_equal(fill(&shared, 1), OWN);
    assert_true(row_budget_is_contested(&shared.budget));
    for (unsigned i = 0; i < 2 * MACHINES; i++) {
        (void)fill(&shared, i % 2);
    }
    assert_int_equal(shared.shares[0].taken_bytes, OWN * MACHINES / 2);
    assert_int_equal(shared.shares[1].taken_bytes, OWN * MACHINES / 2);
    for (unsigned i = 0; i < 4 * MACHINES; i++) {
        (void)fill(&shared, i % MACHINES);
    }
    for (unsigned i = 0; i < MACHINES; i++) {
        assert_int_equal(shared.shares[i].taken_bytes, OWN);
    }
    assert_int_equal(atomic_load(&shared.budget.taken_bytes), OWN * MACHINES);
}

TEST(what_a_machine_gives_back_others_may_take) {
    struct shared shared;
    (void)state;
    begin(&shared);
    (void)fill(&shared, 0);
    (void)fill(&shared, 1);
    row_share_update(&shared.shares[0], 0);
    assert_int_equal(fill(&shared, 1), OWN * MACHINES);
    row_share_update(&shared.shares[1], 0);
    assert_int_equal(atomic_load(&shared.budget.taken_bytes), 0);
    assert_int_equal(atomic_load(&shared.budget.n_at_baseline), 0);
}

static void set_value(struct fixture *f, size_t size) {
    static uint8_t value[3 << 20];
    batch_begin(&f->batch, 1, FIXTURE_QUOTA);
    batch_set(&f->batch, "p", slice_of("k"), slice_make(value, size), 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply_only(f);
}

TEST(idle_machines_cannot_all_borrow_the_same_memory) {
    struct row_budget budget = {.total_bytes = MACHINES * MIB};
    struct fixture machines[MACHINES];
    for (unsigned i = 0; i < MACHINES; i++) {
        fixture_make(&machines[i]);
        machines[i].options.rows_bytes = MIB;
        machines[i].options.rows_budget = &budget;
        fixture_reopen(&machines[i]);
        set_value(&machines[i], 1);
    }
    for (unsigned i = 0; i < MACHINES; i++) {
        set_value(&machines[i], 3 * MIB);
        assert_int_equal(machine_state(machines[i].machine).is_full, i > 0);
    }
    for (unsigned i = 0; i < MACHINES; i++) {
        fixture_destroy(&machines[i]);
    }
}
