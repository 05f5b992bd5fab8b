/* A machine whose thread flushes while another one uses what is in memory. */
#include <pthread.h>
#include <stdatomic.h>

#include "base/prng.h"
#include "node/machine/persist/ownership.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/test.h"

enum { KEYS = 4000, CHANGES = 500, ROUNDS = 150, TOGETHER = 3 };

/* Less than all rows take, so that some have to go. */
#define ROWS_BYTES (KEYS * UINT64_C(180))

static struct ownership ownership;
static atomic_bool has_ended;

static void do_nothing(void *data) {
    (void)data;
}

static void add_random_writes(struct prng *prng, unsigned n) {
    char key[16];
    at(1000);
    for (unsigned i = 0; i < n; i++) {
        snprintf(key, sizeof key, "key-%u", (unsigned)prng_below(prng, KEYS));
        set("p", key, prng_below(prng, 2) == 0 ? "one" : "another");
    }
}

static void *own_machine(void *data) {
    struct prng prng;
    prng_seed(&prng, 1);
    (void)data;
    for (unsigned round = 0; round < ROUNDS; round++) {
        add_random_writes(&prng, CHANGES);
        ASSERT(fixture_try_apply_only(&f) == ERROR_NONE);
        ASSERT(machine_flush(f.machine, &f.error) == ERROR_NONE);
    }
    atomic_store(&has_ended, true);
    return NULL;
}

/* Some entries, which are looked at before the first of them is applied. */
static bool apply_borrowed(struct prng *prng) {
    if (!ownership_borrow(&ownership, true)) {
        return false;
    }
    bool can = true;
    struct prng again = *prng;
    for (unsigned i = 0; i < TOGETHER && can; i++) {
        add_random_writes(prng, 3);
        can = machine_changes_memory_only(f.machine, buffer_slice(&f.batch));
    }
    for (unsigned i = 0; i < TOGETHER && can; i++) {
        add_random_writes(&again, 3);
        ASSERT(fixture_try_apply_only(&f) == ERROR_NONE);
    }
    ownership_return(&ownership);
    return can;
}

/* No change is lost, and each flush holds the state of one entry. */
TEST_WITH(memory_is_used_while_the_database_flushes, setup, teardown) {
    struct prng prng;
    pthread_t owner;
    unsigned applied = 0;
    prng_seed(&prng, 2);
    ownership_init(&ownership, do_nothing, NULL);
    f.options.rows_bytes = ROWS_BYTES;
    f.options.ownership = &ownership;
    fixture_reopen(&f);
    assert_int_equal(pthread_create(&owner, NULL, own_machine, NULL), 0);
    while (!atomic_load(&has_ended)) {
        applied += apply_borrowed(&prng);
    }
    pthread_join(owner, NULL);
    print_message("%u times entries were applied beside %u commits\n", applied, ROUNDS);
    assert_true(applied > ROUNDS / 2);
    assert_int_equal(machine_state(f.machine).applied_index, ROUNDS + TOGETHER * applied);
    uint64_t digest = machine_state(f.machine).digest;
    fixture_recount(&f);
    fixture_reopen(&f);
    assert_true(machine_state(f.machine).digest == digest);
    ownership_destroy(&ownership);
    f.options.ownership = NULL;
}

/* Who waits for a job's turn does not overtake it, and nobody borrows what is being tidied. */
TEST(ownership_is_for_one_at_a_time) {
    struct ownership shared;
    ownership_init(&shared, do_nothing, NULL);
    assert_true(ownership_borrow(&shared, false));
    ownership_return(&shared);
    assert_false(ownership_borrow(&shared, true));
    ownership_begin_io(&shared);
    assert_true(ownership_borrow(&shared, true));
    ownership_return(&shared);
    ownership_end_io(&shared);
    assert_false(ownership_borrow(&shared, true));
    ownership_begin_maintenance(&shared);
    assert_false(ownership_borrow(&shared, false));
    ownership_begin_io(&shared);
    assert_true(ownership_borrow(&shared, false));
    ownership_return(&shared);
    assert_false(ownership_borrow(&shared, true)); /* its job has not begun yet */
    ownership_end_io(&shared);
    ownership_end_maintenance(&shared);
    assert_true(ownership_borrow(&shared, false));
    ownership_return(&shared);
    ownership_destroy(&shared);
}

int main(void) {
    return tests_run(NULL, NULL);
}
