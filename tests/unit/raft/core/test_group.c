/* What of a Raft group is a function of its arguments. How replicas work together is tested on
 * whole servers: tests/sim/scenarios/. */
#include <string.h>

#include "base/mem.h"
#include "raft/core/group_internal.h"
#include "tests/unit/test.h"

/* --- rounds of reads -------------------------------------------------------------------------- */

static const uint64_t voters[] = {1, 2, 3, 4, 5};

static bool ack(struct read_index *reads, uint64_t node, uint64_t round) {
    return read_index_ack(reads, node, round, voters, 5, 1);
}

TEST(majority_confirms) {
    struct read_index reads = {0};
    assert_false(read_index_start(&reads)); /* nobody reads */
    assert_int_equal(read_index_join(&reads), 1);
    assert_int_equal(read_index_join(&reads), 1);
    assert_true(read_index_start(&reads));
    assert_false(read_index_start(&reads));
    assert_true(read_index_is_waiting(&reads));
    assert_false(ack(&reads, 2, 1));
    assert_false(ack(&reads, 2, 1)); /* the same voter counts once */
    assert_int_equal(reads.confirmed, 0);
    assert_true(ack(&reads, 5, 1));
    assert_int_equal(reads.confirmed, 1);
    assert_false(read_index_is_waiting(&reads));
    assert_false(ack(&reads, 4, 1)); /* late, changes nothing */
}

TEST(read_during_a_round_waits_for_the_next) {
    struct read_index reads = {0};
    assert_int_equal(read_index_join(&reads), 1);
    assert_true(read_index_start(&reads));
    assert_false(ack(&reads, 2, 1));
    assert_int_equal(read_index_join(&reads), 2);
    assert_true(read_index_start(&reads));
    assert_true(ack(&reads, 3, 1));
    assert_int_equal(reads.confirmed, 1);
    assert_false(ack(&reads, 2, 1)); /* an answer to the round before */
    assert_false(ack(&reads, 3, 1));
    assert_false(ack(&reads, 4, 1));
    assert_int_equal(reads.confirmed, 1);
}

TEST(a_reply_counts_for_earlier_rounds_but_not_for_later_ones) {
    struct read_index reads = {0};
    for (unsigned round = 1; round <= READ_INDEX_ROUNDS_MAX + 1; round++) {
        assert_int_equal(read_index_join(&reads), round);
        assert_int_equal(read_index_start(&reads), round <= READ_INDEX_ROUNDS_MAX);
    }
    assert_false(ack(&reads, 2, 3));
    assert_true(ack(&reads, 3, 2));
    assert_int_equal(reads.confirmed, 2);
    assert_true(read_index_start(&reads));
    assert_true(ack(&reads, 4, READ_INDEX_ROUNDS_MAX + 1));
    assert_int_equal(reads.confirmed, 3);
    assert_true(read_index_is_waiting(&reads));
}

static unsigned asked_first(const struct read_index *reads) {
    unsigned asked = 0;
    for (unsigned i = 0; i < 5; i++) {
        if (voters[i] != 1 && read_index_is_probed_first(reads, voters[i], voters, 5, 1)) {
            asked |= 1U << voters[i];
        }
    }
    return asked;
}

TEST(who_answers_is_asked_first) {
    struct read_index reads = {0};
    assert_int_equal(asked_first(&reads), 1U << 2 | 1U << 3); /* as many as a majority needs */
    (void)read_index_join(&reads);
    assert_true(read_index_start(&reads));
    assert_false(ack(&reads, 3, 1));
    assert_true(ack(&reads, 5, 1));
    assert_int_equal(asked_first(&reads), 1U << 3 | 1U << 5);
}

TEST(only_voters_count) {
    struct read_index reads = {0};
    (void)read_index_join(&reads);
    assert_true(read_index_start(&reads));
    assert_false(ack(&reads, 8, 1));
    assert_false(ack(&reads, 9, 1));
    assert_false(ack(&reads, 2, 1));
    assert_false(ack(&reads, 3, 2)); /* a round that was never asked */
    assert_int_equal(reads.confirmed, 0);
    /* More answers than there can be nodes do no harm. */
    for (uint64_t node = 100; node < 200; node++) {
        assert_false(ack(&reads, node, 1));
    }
}

TEST(leader_that_is_no_voter_does_not_count_itself) {
    struct read_index reads = {0};
    (void)read_index_join(&reads);
    assert_true(read_index_start(&reads));
    assert_false(read_index_ack(&reads, 2, 1, voters + 1, 3, 1));
    assert_true(read_index_ack(&reads, 3, 1, voters + 1, 3, 1));
}

TEST(lone_voter_confirms_itself) {
    struct read_index reads = {0};
    assert_false(read_index_check(&reads, voters, 1, 1));
    (void)read_index_join(&reads);
    assert_true(read_index_start(&reads));
    assert_true(read_index_check(&reads, voters, 1, 1));
    assert_int_equal(reads.confirmed, 1);
}

TEST(change_of_term_confirms_nothing) {
    struct read_index reads = {0};
    uint64_t first = read_index_join(&reads);
    assert_true(read_index_start(&reads));
    assert_false(ack(&reads, 2, first));
    uint64_t second = read_index_join(&reads);
    read_index_reset(&reads);
    assert_true(reads.confirmed < first);
    assert_false(read_index_is_waiting(&reads));
    assert_false(read_index_start(&reads)); /* nobody waits in the new term */
    assert_false(ack(&reads, 3, first));
    assert_false(ack(&reads, 3, second));
    assert_false(ack(&reads, 4, second));
    assert_true(reads.confirmed < first);
    uint64_t third = read_index_join(&reads);
    assert_true(third > second);
    assert_true(read_index_start(&reads));
    assert_false(ack(&reads, 2, third));
    assert_false(ack(&reads, 3, second)); /* answers from before the change do not count */
    assert_true(ack(&reads, 3, third));
    assert_int_equal(reads.confirmed, third);
}

/* --- entries that wait to be sent ------------------------------------------------------------- */

static void assert_waits(const struct append_queue *queue, uint64_t start, uint64_t prev,
                         uint64_t n) {
    assert_false(append_queue_is_empty(queue));
    assert_int_equal(queue->start, start);
    assert_int_equal(queue->prev, prev);
    assert_int_equal(queue->n, n);
}

TEST(what_was_sent_is_gone) {
    struct append_queue queue = {0};
    assert_true(append_queue_is_empty(&queue));
    append_queue_push(&queue, 7, 5);
    append_queue_advance(&queue, 2);
    assert_waits(&queue, 7, 9, 3);
    append_queue_advance(&queue, 3);
    assert_true(append_queue_is_empty(&queue));
}

TEST(following_entries_become_one_range) {
    struct append_queue queue = {0};
    append_queue_push(&queue, 7, 5);
    append_queue_advance(&queue, 1);
    append_queue_push(&queue, 12, 3);
    append_queue_push(&queue, 15, 1);
    assert_waits(&queue, 7, 8, 8);
}

TEST(repetition_sends_nothing_twice) {
    struct append_queue queue = {0};
    append_queue_push(&queue, 7, 5);
    append_queue_advance(&queue, 2);
    append_queue_push(&queue, 7, 5);
    assert_waits(&queue, 7, 9, 3);
    append_queue_push(&queue, 7, 8);
    assert_waits(&queue, 7, 9, 6);
    append_queue_push(&queue, 7, 1); /* less than what was sent already */
    assert_waits(&queue, 7, 9, 6);
}

TEST(another_place_replaces_what_waits) {
    struct append_queue queue = {0};
    append_queue_push(&queue, 7, 5);
    append_queue_push(&queue, 3, 2); /* back, after a rejection */
    assert_waits(&queue, 3, 3, 2);
    append_queue_push(&queue, 20, 4); /* forward, the follower has the rest */
    assert_waits(&queue, 20, 20, 4);
    append_queue_clear(&queue);
    assert_true(append_queue_is_empty(&queue));
    append_queue_push(&queue, 0, 1); /* an emptied queue remembers nothing */
    assert_waits(&queue, 0, 0, 1);
}

/* --- configurations --------------------------------------------------------------------------- */

TEST(configurations_are_checked) {
    struct group_server servers[2] = {{.id = 1, .address = "a:1", .voter = true},
                                      {.id = 2, .address = "b:1", .voter = false}};
    struct payload *good = group_encode_config(servers, 2);
    assert_true(group_config_is_valid(payload_slice(good)));
    /* In memory of its exact size, so that reading beyond is noticed. */
    for (size_t size = 0; size < good->size; size++) {
        uint8_t *cut = mem_dup(good->data, size + 1);
        cut = mem_realloc(cut, size > 0 ? size : 1);
        (void)group_config_is_valid(slice_make(cut, size));
        if (size < good->size - 7) {
            assert_false(group_config_is_valid(slice_make(cut, size)));
        }
        mem_free(cut);
    }
    struct payload *bad = payload_copy(payload_slice(good));
    bad->data[0] = 2; /* version */
    assert_false(group_config_is_valid(payload_slice(bad)));
    bad->data[0] = 1;
    bytes_put_u64(bad->data + 1, UINT64_MAX);
    assert_false(group_config_is_valid(payload_slice(bad)));
    bytes_put_u64(bad->data + 1, 0);
    assert_false(group_config_is_valid(payload_slice(bad)));
    bytes_put_u64(bad->data + 1, 2);
    assert_true(group_config_is_valid(payload_slice(bad)));
    bad->data[1 + 8 + 8 + 4] = 9; /* role */
    assert_false(group_config_is_valid(payload_slice(bad)));
    payload_unref(bad);
    servers[0].voter = false;
    struct payload *voterless = group_encode_config(servers, 2);
    assert_false(group_config_is_valid(payload_slice(voterless)));
    payload_unref(voterless);
    payload_unref(good);
}
