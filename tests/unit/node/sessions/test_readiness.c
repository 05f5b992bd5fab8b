#include <stdio.h>

#include "node/metrics/readiness.h"
#include "tests/unit/test.h"

static void expect_text(const struct status *status, const char *text) {
    struct buffer out = {0};
    readiness_write_text(status, false, &out);
    buffer_put_u8(&out, '\0');
    assert_string_equal((const char *)out.data, text);
    buffer_free(&out);
}

static void expect_json(const struct status *status, const char *text) {
    struct buffer out = {0};
    readiness_write_json(status, readiness_is_ready(status), &out);
    buffer_put_u8(&out, '\0');
    assert_string_equal((const char *)out.data, text);
    buffer_free(&out);
}

TEST(ready) {
    struct status status = {
        .taken_ms = 1, .n_shards = 2, .shards = (struct status_shard[2]){{.fault = SHARD_HEALTHY}}};
    assert_true(readiness_is_ready(&status));
    expect_text(&status, "ok\n");
    expect_json(&status, "{\"ready\":true,\"reasons\":[],\"shards\":[{\"shard\":0,\"ready\":true},"
                         "{\"shard\":1,\"ready\":true}]}\n");
}

TEST(every_reason_counts) {
    const struct status cases[] = {
        {.taken_ms = 0},
        {.taken_ms = 1, .is_stopping = true},
        {.taken_ms = 1, .is_joining = true},
        {.taken_ms = 1, .is_not_member = true},
        {.taken_ms = 1, .disk_is_low = true},
        {.taken_ms = 1, .digest_mismatches = 1},
        {.taken_ms = 1,
         .n_shards = 1,
         .shards = (struct status_shard[]){{.fault = SHARD_NO_LEADER}}},
        {.taken_ms = 1,
         .n_shards = 1,
         .shards = (struct status_shard[]){{.fault = SHARD_INSTALLING}}},
        {.taken_ms = 1, .n_shards = 1, .shards = (struct status_shard[]){{.fault = SHARD_BEHIND}}},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_false(readiness_is_ready(&cases[i]));
        assert_false(readiness_can_serve(&cases[i]));
    }
}

TEST(a_node_can_serve_during_a_partial_outage) {
    struct status_shard shards[2] = {{.fault = SHARD_NO_LEADER, .role = STATUS_FOLLOWER}};
    struct status status = {.taken_ms = 1, .n_shards = 2, .shards = shards, .n_nodes = 3};
    status.nodes[0].connected = true;
    status.nodes[1].connected = true;
    assert_false(readiness_can_serve(&status)); /* It has just started. */
    shards[0].staleness_ms = STATUS_STALE_MS;
    assert_true(readiness_can_serve(&status));
    assert_false(readiness_is_ready(&status));
    snprintf(status.refusal, sizeof status.refusal, "an old refusal");
    assert_true(readiness_can_serve(&status));
    shards[1].fault = SHARD_BEHIND;
    assert_false(readiness_can_serve(&status));
    shards[1].fault = SHARD_HEALTHY;
    status.nodes[1].connected = false;
    assert_false(readiness_can_serve(&status));
}

TEST(a_node_can_serve_while_a_shard_is_busy_everywhere) {
    struct status_shard shards[2] = {{.fault = SHARD_BEHIND, .apply_lag = 1}};
    struct status status = {.taken_ms = 1, .n_shards = 2, .shards = shards, .n_nodes = 1};
    status.nodes[0].connected = true;
    assert_true(readiness_can_serve(&status));
    assert_false(readiness_is_ready(&status));
    shards[0].is_excluded = true;
    assert_false(readiness_can_serve(&status));
}

TEST(reasons_in_words) {
    struct status status = {
        .taken_ms = 1,
        .is_stopping = true,
        .disk_is_low = true,
        .disk_free_bytes = 77,
        .n_shards = 4,
        .shards = (struct status_shard[]){{.fault = SHARD_NO_LEADER},
                                          {.fault = SHARD_HEALTHY},
                                          {.fault = SHARD_BEHIND, .staleness_ms = 12999},
                                          {.fault = SHARD_INSTALLING}}};
    expect_text(&status, "draining: this node is shutting down\n"
                         "disk nearly full: 77 bytes free; writes are refused\n"
                         "shard 0: no leader known\n"
                         "shard 2: replica far behind: its state is 12 s old\n"
                         "shard 3: installing a snapshot\n");
    expect_json(&status,
                "{\"ready\":false,\"reasons\":[\"draining: this node is shutting down\",\"disk "
                "nearly full: 77 "
                "bytes free; writes are refused\"],\"shards\":[{\"shard\":0,\"ready\":false,"
                "\"reason\":\"no leader known\"},{\"shard\":1,\"ready\":true},{\"shard\":2,"
                "\"ready\":false,\"reason\":\"replica far behind: its state is 12 s old\"},"
                "{\"shard\":3,\"ready\":false,\"reason\":\"installing a snapshot\"}],\"details\":["
                "{\"code\":\"stopping\",\"parameters\":{},\"text\":\"draining: this node is "
                "shutting down\"},"
                "{\"code\":\"disk_full\",\"parameters\":{\"bytes\":77},\"text\":\"disk nearly "
                "full: 77 bytes free; writes are refused\"},"
                "{\"code\":\"no_leader\",\"parameters\":{\"shard\":0},\"text\":\"shard 0: no "
                "leader known\"},"
                "{\"code\":\"replica_stale\",\"parameters\":{\"shard\":2,\"seconds\":12},\"text\":"
                "\"shard 2: replica far behind: its state is 12 s old\"},"
                "{\"code\":\"installing_snapshot\",\"parameters\":{\"shard\":3},\"text\":\"shard "
                "3: installing a snapshot\"}]}\n");
}

TEST(many_shards_are_summed_up) {
    static struct status_shard shards[1000];
    struct status status = {.taken_ms = 1, .n_shards = 1000, .shards = shards};
    expect_text(&status, "ok\n");
    for (unsigned i = 700; i < 950; i++) {
        shards[i].fault = SHARD_NO_LEADER;
    }
    shards[999].fault = SHARD_INSTALLING;
    expect_text(&status, "shard 700: no leader known (and 249 more)\n"
                         "shard 999: installing a snapshot\n");
}

/* The words of a peer may be anything. */
TEST(json_escapes) {
    struct status status = {.taken_ms = 1, .is_joining = true, .n_shards = 1};
    snprintf(status.refusal, sizeof status.refusal, "a \"b\" \\ \n \xff");
    expect_json(
        &status,
        "{\"ready\":false,\"reasons\":[\"waiting until all other nodes have accepted this "
        "one\",\"a peer refused this node: a \\\"b\\\" \\\\ \\n \"],\"shards\":[],\"details\":["
        "{\"code\":\"bootstrapping\",\"parameters\":{},\"text\":\"waiting until all other nodes "
        "have accepted this one\"},"
        "{\"code\":\"refused_by_peer\",\"parameters\":{\"detail\":\"a \\\"b\\\" \\\\ \\n \"},"
        "\"text\":\"a peer refused this node: a \\\"b\\\" \\\\ \\n \"}]}\n");
}
