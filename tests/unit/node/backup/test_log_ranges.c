/* Which unarchived log entries exist on one node only. */
#include "node/backup/log_ranges.h"
#include "tests/unit/test.h"

#define RANGE(numbers) "archive_range:" numbers "\r\n"
#define OPEN "9223372036854775807"

/* A bit for each shard. */
static uint64_t uncovered(const char *own_report, const char *other_reports) {
    struct log_ranges own = {0};
    struct log_ranges others = {0};
    log_ranges_read(slice_of(own_report), &own);
    log_ranges_read(slice_of(other_reports), &others);
    const struct shard_set shards = log_ranges_uncovered(&own, &others);
    log_ranges_free(&own);
    log_ranges_free(&others);
    return shards.words[0];
}

TEST(several_nodes_cover_a_range_together) {
    assert_int_equal(uncovered(RANGE("1,9,5,30"), RANGE("1,9,21," OPEN) RANGE("1,9,10,20")), 0);
    assert_int_equal(uncovered(RANGE("1,9,5,30"), RANGE("1,9,22," OPEN) RANGE("1,9,10,20")), 2);
    assert_int_equal(uncovered(RANGE("1,9,5,30"), RANGE("1,9,11," OPEN)), 2);
    assert_int_equal(uncovered(RANGE("1,9,5,30"), RANGE("1,9,1,29")), 2);
    assert_int_equal(uncovered(RANGE("1,9,5,30") RANGE("2,9,5," OPEN), RANGE("2,9,1," OPEN)), 2);
}

TEST(archived_entries_need_no_copy) {
    assert_int_equal(uncovered(RANGE("0,30,5,30"), ""), 0);
    assert_int_equal(uncovered(RANGE("0,29,5,30"), ""), 1);
    assert_int_equal(uncovered(RANGE("0,0,5,30"), RANGE("0,30,40," OPEN)), 0);
}

TEST(malformed_lines_are_skipped) {
    assert_int_equal(uncovered(RANGE("1024,0,1,2") RANGE("1,0,1") RANGE("1,0,-1,2") RANGE("")
                                   RANGE("2,0,1,2"),
                               ""),
                     4);
}

TEST(a_report_reads_back) {
    struct buffer report = {0};
    uint64_t target = 0;
    log_ranges_write(&(struct log_range){.shard = 3, .archived = 4, .first = 2, .last = 5},
                     &report);
    assert_true(slice_equal(buffer_slice(&report), slice_of(RANGE("3,4,2,5"))));
    assert_false(log_ranges_read_target(buffer_slice(&report), &target));
    log_ranges_write_target(77, &report);
    assert_true(log_ranges_read_target(buffer_slice(&report), &target));
    assert_int_equal(target, 77);
    buffer_free(&report);
}
