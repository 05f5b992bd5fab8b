/* What a replica can say of the writes of nodes that have none, and from which entry on. */
#include "node/router/outcomes/outcomes.h"
#include "tests/unit/test.h"

enum { KEEP_MS = 1000, FAR = 9, BOOT = 4, TERM = 2 };

static struct {
    struct outcomes *outcomes;
    struct job_voters voters;
    uint64_t index;
    uint64_t now_ms;
} t;

enum { LARGE_BYTES = 1000 };
static int64_t charged[128]; /* by the first letter of the project */

static void charge(void *data, struct slice project, enum memory_kind kind, int64_t bytes) {
    (void)data;
    assert_int_equal(kind, MEMORY_FORWARDED);
    charged[project.data[0]] += bytes;
}

static int setup(void **state) {
    (void)state;
    memset(&t, 0, sizeof t);
    t.outcomes = outcomes_new(2, KEEP_MS, LARGE_BYTES, (struct memory_charger){.charge = charge});
    t.voters = (struct job_voters){{1, 2, 3}};
    return 0;
}

static int teardown(void **state) {
    (void)state;
    outcomes_free(t.outcomes);
    return 0;
}

/* One entry with a write of that node, whose result has `size` bytes. */
static void apply(uint32_t node, uint64_t sequence, size_t size) {
    struct job_result result = {.index = ++t.index,
                                .request_id = {.node = node, .boot = BOOT, .sequence = sequence},
                                .result.kind = RESULT_BULK,
                                .is_kept = !job_voters_have(&t.voters, node)};
    for (size_t i = 0; i < size; i++) {
        buffer_put_u8(&result.result.data, 'x');
    }
    const struct job job = {.shard = 1,
                            .apply.voters = t.voters,
                            .applied.results = &result,
                            .applied.n_results = 1,
                            .state = {.applied_index = t.index, .applied_term = TERM}};
    outcomes_cache_results(t.outcomes, &job, t.now_ms);
    result_free(&result.result);
}

struct recalled {
    uint64_t since;
    unsigned n;
    uint64_t last_index;
    enum error_code last_code;
};

static struct recalled recall(unsigned shard, uint32_t node, uint64_t boot, uint64_t lowest) {
    const struct gateway_request_id from = {.node = node, .boot = boot, .sequence = lowest};
    struct buffer records = {0};
    struct recalled all = {.since = outcomes_recall(t.outcomes, shard, from, &records).since};
    struct reader reader = reader_make(buffer_slice(&records));
    for (struct job_result one; outcomes_next(&reader, &one); result_free(&one.result)) {
        all.n++;
        all.last_index = one.index;
        all.last_code = one.result.code;
    }
    assert_false(reader.failed);
    buffer_free(&records);
    return all;
}

TEST_WITH(a_node_gets_its_own, setup, teardown) {
    apply(FAR, 1, 3);
    apply(FAR + 1, 2, 3);
    apply(FAR, 2, 3);
    assert_int_equal(recall(1, FAR, BOOT, 1).n, 2);
    assert_int_equal(recall(1, FAR, BOOT, 1).since, 0);
    assert_int_equal(recall(1, FAR, BOOT, 2).n, 1);
    assert_int_equal(recall(1, FAR, BOOT, 2).last_index, 3);
    assert_int_equal(recall(1, FAR, BOOT + 1, 1).n, 0);
    assert_int_equal(recall(0, FAR, BOOT, 1).n, 0);
}

/* "No record" means "not done" only behind `since`. */
TEST_WITH(what_is_forgotten_is_owned_up_to, setup, teardown) {
    apply(FAR, 1, 3);
    t.now_ms += KEEP_MS / 2;
    apply(FAR, 2, 3);
    outcomes_tick(t.outcomes, KEEP_MS);
    assert_int_equal(recall(1, FAR, BOOT, 1).n, 1);
    assert_int_equal(recall(1, FAR, BOOT, 1).since, 1);
    outcomes_restart(t.outcomes, 1, (struct log_position){.index = 50, .term = TERM});
    assert_int_equal(recall(1, FAR, BOOT, 1).since, 50);
}

TEST_WITH(nothing_is_known_of_a_time_as_a_voter, setup, teardown) {
    apply(3, 1, 3);
    apply(FAR, 1, 3);
    assert_int_equal(recall(1, 3, BOOT, 1).since, 2);
    t.voters = (struct job_voters){{1, 2, 4}};
    apply(3, 2, 3);
    assert_int_equal(recall(1, 3, BOOT, 1).since, 2);
    assert_int_equal(recall(1, 3, BOOT, 1).n, 1);
    assert_int_equal(recall(1, FAR, BOOT, 1).since, 0);
}

TEST_WITH(bounds, setup, teardown) {
    enum { MANY = OUTCOMES_BYTES / OUTCOMES_RESULT_BYTES + 4 };
    apply(FAR, 1, OUTCOMES_RESULT_BYTES + 1);
    assert_int_equal(recall(1, FAR, BOOT, 1).last_code, ERROR_UNCERTAIN);
    for (unsigned i = 0; i < MANY; i++) {
        apply(FAR, 2 + i, OUTCOMES_RESULT_BYTES);
    }
    struct recalled kept = recall(1, FAR, BOOT, 1);
    assert_true(kept.n < OUTCOMES_BYTES / OUTCOMES_RESULT_BYTES);
    assert_int_equal(kept.since + kept.n, t.index);
}

static void note_sequence(void *mask, const struct job_result *result) {
    *(unsigned *)mask |= 1u << result->request_id.sequence;
}

static unsigned large_sequences(uint32_t node, uint64_t lowest) {
    unsigned mask = 0;
    outcomes_recall_large(t.outcomes, 1, (struct gateway_request_id){node, BOOT, lowest},
                          note_sequence, &mask);
    return mask;
}

static void cache_large(const char *project, unsigned sequence, size_t size) {
    static uint8_t data[2 * LARGE_BYTES];
    const struct job_result result = {.request_id = {FAR, BOOT, sequence},
                                      .result.data = {.data = data, .size = size}};
    outcomes_cache_large(t.outcomes, 1, slice_of(project), &result, sequence);
}

TEST_WITH(the_largest_holder_loses_its_large_results, setup, teardown) {
    cache_large("quiet", 0, 100);
    for (unsigned i = 1; i <= 4; i++) {
        cache_large("loud", i, 400);
    }
    assert_int_equal(large_sequences(FAR, 0), 1 | 8 | 16);
    cache_large("new", 5, 200);
    assert_int_equal(large_sequences(FAR, 0), 1 | 16 | 32);
    cache_large("huge", 6, 900);
    assert_int_equal(large_sequences(FAR, 0), 1 | 16 | 32);
    assert_true(charged['q'] == 100 && charged['l'] == 400 && charged['n'] == 200);
    outcomes_tick(t.outcomes, 2 * KEEP_MS);
    assert_true(charged['q'] == 0 && charged['l'] == 0 && charged['n'] == 0 && charged['h'] == 0);
    cache_large("huge", 7, 2 * LARGE_BYTES);
    assert_int_equal(large_sequences(FAR, 0), 128);
}

TEST_WITH(large_results_are_limited_by_size_and_age, setup, teardown) {
    for (unsigned i = 0; i < 3; i++) {
        cache_large("project", i, LARGE_BYTES / 2);
    }
    assert_int_equal(large_sequences(FAR, 0), 2 | 4);
    assert_int_equal(large_sequences(FAR, 2), 4);
    assert_int_equal(large_sequences(FAR + 1, 0), 0);
    outcomes_tick(t.outcomes, KEEP_MS + 1);
    assert_int_equal(large_sequences(FAR, 0), 4);
}
