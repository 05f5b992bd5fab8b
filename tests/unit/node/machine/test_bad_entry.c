/* Which operations of a log entry a discard removes. */
#include "node/machine/codec/bad_entry.h"
#include "tests/unit/node/machine/one_machine.h"

enum { SHARD = 3, INDEX = 70, OPERATION = 2 };

static void on_discard(unsigned shard, struct bad_entry discarded, const char *project) {
    assert_int_equal(shard, SHARD);
    assert_int_equal(discarded.index, INDEX);
    assert_int_equal(discarded.operation, OPERATION);
    assert_string_equal(project, "p");
}

/* A restore passes the same list to all shards, whose logs have the same indexes. */
TEST_WITH(a_discard_names_one_operation_of_one_entry_of_one_shard, setup, teardown) {
    struct discard_list list = {0};
    assert_true(discard_list_add(&list, (struct discard){INDEX, SHARD, OPERATION}));
    at(1);
    set("p", "kept", "v");
    set("p", "discarded", "v");
    const struct slice batch = buffer_slice(&f.batch);
    assert_null(bad_entry_discard(SHARD + 1, INDEX, batch, &list, on_discard));
    assert_null(bad_entry_discard(SHARD, INDEX + 1, batch, &list, on_discard));

    struct payload *rest = bad_entry_discard(SHARD, INDEX, batch, &list, on_discard);
    assert_non_null(rest);
    buffer_assign(&f.batch, payload_slice(rest));
    payload_unref(rest);
    apply_only();
    fixture_expect(&f, "p", "kept", "v");
    fixture_expect(&f, "p", "discarded", NULL);
}
