/* The limits on the popped elements that a replica keeps for other gateways. */
#include "base/limits.h"
#include "node/router/outcomes/recent_pops.h"
#include "tests/unit/test.h"

static void add(struct recent_pops *pops, uint32_t node, uint64_t sequence, size_t size) {
    struct job_result result = {.request_id = {.node = node, .sequence = sequence},
                                .result.kind = RESULT_ARRAY,
                                .is_remote_pop = true};
    for (size_t i = 0; i < size; i++) {
        buffer_put_u8(&result.result.data, 'x');
    }
    recent_pops_add(pops, &(struct job){.applied.results = &result, .applied.n_results = 1});
    result_free(&result.result);
}

static uint64_t oldest_sequence(const struct recent_pops *pops, uint64_t node) {
    const struct list_node *first = list_first(recent_pops_of(pops, node));
    return LIST_ENTRY(first, const struct recent_pop, link)->result.request_id.sequence;
}

TEST(a_gateway_evicts_only_its_own_oldest_pops) {
    struct recent_pops *pops = recent_pops_new();
    add(pops, 1, 1, 10);
    for (uint64_t sequence = 1; sequence <= 10; sequence++) {
        add(pops, 2, sequence, RECENT_POPS_BYTES / 4);
    }
    add(pops, 2, 11, RECENT_POPS_BYTES);
    assert_int_equal(oldest_sequence(pops, 1), 1);
    assert_int_equal(oldest_sequence(pops, 2), 8);
    assert_int_equal(list_count(recent_pops_of(pops, 2)), 3);
    recent_pops_free(pops);
}

TEST(the_longest_idle_gateway_makes_room_for_a_new_one) {
    struct recent_pops *pops = recent_pops_new();
    for (uint32_t node = 1; node <= LIMIT_NODES; node++) {
        add(pops, node, 1, 10);
    }
    add(pops, 1, 2, 10);
    add(pops, LIMIT_NODES + 1, 1, 10);
    assert_non_null(recent_pops_of(pops, 1));
    assert_null(recent_pops_of(pops, 2));
    recent_pops_free(pops);
}
