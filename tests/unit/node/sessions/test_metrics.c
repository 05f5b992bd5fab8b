#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "node/metrics/metrics.h"
#include "protocol/commands/table.h"
#include "tests/unit/docs_table.h"
#include "tests/unit/test.h"

static struct status *status; /* too large for the stack */
static struct metrics_process process;
static struct buffer text;

static int setup(void **state) {
    (void)state;
    status = mem_zalloc(1, sizeof *status);
    status->shards = mem_zalloc(LIMIT_SHARDS, sizeof *status->shards);
    memset(&process, 0, sizeof process);
    process.build_id = "beef";
    status->node_id = 2;
    snprintf(status->cluster, sizeof status->cluster, "test");
    return 0;
}

static int teardown(void **state) {
    (void)state;
    buffer_free(&text);
    mem_free(status->shards);
    mem_free(status);
    return 0;
}

static const char *render(void) {
    text.size = 0;
    metrics_render(status, &process, &text);
    buffer_put_u8(&text, '\0');
    return (const char *)text.data;
}

static void expect_line(const char *line) {
    char whole[512];
    snprintf(whole, sizeof whole, "\n%s\n", line);
    if (strstr(render(), whole) == NULL) {
        fail_msg("no line '%s' in\n%s", line, (const char *)text.data);
    }
}

static void expect_none(const char *part) {
    if (strstr(render(), part) != NULL) {
        fail_msg("'%s' is in\n%s", part, (const char *)text.data);
    }
}

TEST_WITH(node_and_process, setup, teardown) {
    status->uptime_ms = 1234567;
    status->input_bytes = UINT64_MAX;
    process.cpu_ms = 1001;
    expect_line("# TYPE invokekv_input_bytes gauge");
    expect_line("invokekv_input_bytes 18446744073709551615");
    expect_line("invokekv_uptime_seconds 1234.567");
    expect_line("process_cpu_seconds_total 1.001");
    expect_line("invokekv_build_info{version=\"" IKV_VERSION
                "\",build_id=\"beef\",cluster=\"test\",node=\"2\"} 1");
}

TEST_WITH(certificates, setup, teardown) {
    expect_none("invokekv_certificate_expiry_time_seconds{");
    status->peers_certificate_s = 1900000000;
    expect_line("invokekv_certificate_expiry_time_seconds{use=\"peers\"} 1900000000");
    expect_none("use=\"clients\"");
}

TEST_WITH(shards, setup, teardown) {
    status->n_shards = 2;
    status->shards[1].role = STATUS_STANDBY;
    status->shards[1].term = 7;
    status->shards[1].has_staleness = true;
    status->shards[1].staleness_ms = 1500;
    expect_none("invokekv_cluster_time_offset_seconds{");
    status->shards[0].knows_time = status->shards[1].knows_time = true;
    status->shards[0].clock_offset_ms = -61001;
    status->shards[1].clock_offset_ms = 500;
    expect_line("invokekv_raft_role{shard=\"0\",role=\"leader\"} 1");
    expect_line("invokekv_raft_role{shard=\"1\",role=\"leader\"} 0");
    expect_line("invokekv_raft_role{shard=\"1\",role=\"standby\"} 1");
    expect_line("invokekv_raft_term{shard=\"1\"} 7");
    expect_line("invokekv_replica_staleness_seconds{shard=\"1\"} 1.500");
    expect_none("invokekv_replica_staleness_seconds{shard=\"0\"}");
    expect_line("invokekv_cluster_time_offset_seconds{shard=\"0\"} -61.001");
    expect_line("invokekv_cluster_time_offset_seconds{shard=\"1\"} 0.500");
    expect_none("shard=\"2\"");
}

TEST_WITH(lag_is_told_by_the_leader_of_the_others, setup, teardown) {
    status->n_shards = 2;
    status->n_nodes = 4;
    status->nodes[0] = (struct status_node){.id = 2, .connected = true};
    status->nodes[1] = (struct status_node){.id = 3, .connected = true};
    status->nodes[2] = (struct status_node){.id = 4};
    status->nodes[3] = (struct status_node){.id = 5};
    status->shards[0].last = 20;
    status->shards[0].n_members = 3;
    status->shards[0].members[0] = (struct status_member){.id = 2, .match = 20};
    status->shards[0].members[1] = (struct status_member){.id = 3, .match = 11};
    status->shards[0].members[2] = (struct status_member){.id = 4, .match = 20};
    status->shards[1].role = STATUS_FOLLOWER;
    expect_line("invokekv_raft_follower_lag_entries{shard=\"0\",node=\"3\"} 9");
    expect_line("invokekv_raft_follower_lag_entries{shard=\"0\",node=\"4\"} 0");
    expect_line("invokekv_raft_follower_lag_entries{shard=\"0\",node=\"5\"} 20");
    expect_none("follower_lag_entries{shard=\"1\"");
    expect_none("follower_lag_entries{shard=\"0\",node=\"2\"");
    expect_line("invokekv_peer_connected{node=\"3\"} 1");
    expect_none("invokekv_peer_connected{node=\"2\"}");
    status->replicas = 3;
    expect_line("invokekv_raft_follower_lag_entries{shard=\"0\",node=\"3\"} 9");
    expect_none("follower_lag_entries{shard=\"0\",node=\"5\"");
}

TEST_WITH(requests, setup, teardown) {
    struct requests *requests = &status->requests;
    unsigned get = requests_verb_index(verb_find(slice_of("GET")));
    requests_count(requests, get, requests_result_index(slice_of("OK")), 80);
    requests_count(requests, get, requests_result_index(slice_of("NOLEADER")), 3000000);
    requests_count(requests, get, requests_result_index(slice_of("NOLEADER")), 60000000);
    expect_line("invokekv_requests_total{command=\"get\",result=\"OK\"} 1");
    expect_line("invokekv_requests_total{command=\"get\",result=\"NOLEADER\"} 2");
    expect_line("invokekv_request_duration_seconds_bucket{command=\"get\",le=\"5e-05\"} 0");
    expect_line("invokekv_request_duration_seconds_bucket{command=\"get\",le=\"0.0001\"} 1");
    expect_line("invokekv_request_duration_seconds_bucket{command=\"get\",le=\"2.5\"} 1");
    expect_line("invokekv_request_duration_seconds_bucket{command=\"get\",le=\"30\"} 2");
    expect_line("invokekv_request_duration_seconds_bucket{command=\"get\",le=\"+Inf\"} 3");
    expect_line("invokekv_request_duration_seconds_sum{command=\"get\"} 63.000080");
    expect_line("invokekv_request_duration_seconds_count{command=\"get\"} 3");
    expect_none("command=\"set\"");
    expect_line("invokekv_log_sync_duration_seconds_count 0");
}

TEST_WITH(names_of_projects_are_escaped, setup, teardown) {
    struct machine_top_entry entry = {.used_bytes = 5, .quota = 10, .keys = 1, .shard = 3};
    const char *name = "a\"b\\c\nd\xc3\xa9";
    entry.name_size = (unsigned)strlen(name);
    memcpy(entry.name, name, entry.name_size);
    status->top.most = 1;
    machine_top_add(&status->top, &entry);
    expect_line("invokekv_project_used_bytes{project=\"a\\\"b\\\\c\\nd\xc3\xa9\",shard=\"3\"} 5");
    expect_line("invokekv_project_quota_bytes{project=\"a\\\"b\\\\c\\nd\xc3\xa9\",shard=\"3\"} 10");
}

TEST_WITH(top_keeps_the_largest, setup, teardown) {
    struct machine_top *top = &status->top;
    uint64_t sum = 0;
    top->most = 3;
    for (unsigned i = 0; i < 50; i++) {
        struct machine_top_entry entry = {.used_bytes = i * 7 % 50};
        machine_top_add(top, &entry);
    }
    for (unsigned i = 0; i < top->n; i++) {
        sum += top->entries[i].used_bytes;
    }
    assert_int_equal(top->n, 3);
    assert_int_equal(sum, 47 + 48 + 49);
    top->most = 0;
    top->n = 0;
    struct machine_top_entry entry = {.used_bytes = 1};
    machine_top_add(top, &entry);
    assert_int_equal(top->n, 0);
}

TEST_WITH(words_of_replies, setup, teardown) {
    assert_string_equal(requests_result_name(requests_result_of(slice_of("+OK\r\n"))), "OK");
    assert_string_equal(requests_result_name(requests_result_of(slice_of("*0\r\n"))), "OK");
    assert_string_equal(requests_result_name(requests_result_of(slice_of("-ERR no\r\n"))), "ERR");
    assert_string_equal(requests_result_name(requests_result_of(slice_of("-MOVED 1 a:1\r\n"))),
                        "MOVED");
    assert_string_equal(requests_result_name(requests_result_of(slice_of("-NEW what\r\n"))),
                        "OTHER");
    assert_string_equal(requests_result_name(requests_result_of(slice_of(""))), "OK");
}

/* Every error that a result can carry is counted under a word of its own. */
TEST_WITH(every_error_has_its_word, setup, teardown) {
#define CHECK(symbol, number, prefix, description)                                                 \
    assert_string_equal(requests_result_name(requests_result_index(slice_of(prefix))), prefix);
    ERROR_LIST(CHECK)
#undef CHECK
}

TEST_WITH(every_verb_has_its_number, setup, teardown) {
    const struct verb *verbs = verb_table();
    assert_string_equal(requests_verb_name(requests_verb_index(NULL)), "unknown");
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        unsigned number = requests_verb_index(&verbs[i]);
        assert_int_equal(number, i + 1);
        assert_string_equal(requests_verb_name(number), verbs[i].name);
    }
    assert_int_equal(REQUESTS_VERBS, VERB_COUNT + 1);
}

/* --- INFO ------------------------------------------------------------------------------------- */

static const char *info(enum info_section section) {
    text.size = 0;
    metrics_write_info(status, section, &text);
    buffer_put_u8(&text, '\0');
    return (const char *)text.data;
}

TEST_WITH(figures_have_their_place_in_info, setup, teardown) {
    status->uptime_ms = 61001;
    status->port = 7101;
    assert_string_equal(info(SECTION_SERVER), "tcp_port:7101\r\nuptime_in_seconds:62\r\n");
    status->archive_gaps = 3;
    assert_non_null(strstr(info(SECTION_FIGURES), "\r\narchive_gaps_total:3\r\n"));
    const struct status_shard shard = {.leader = 2, .term = 7, .apply_lag = 1, .voters = 3};
    text.size = 0;
    metrics_write_shard_info(&shard, &text);
    buffer_put_u8(&text, '\0');
    assert_string_equal((const char *)text.data,
                        ",leader=2,term=7,commit=0,applied=0,last=0,voters=3,clock=0,keys=0,"
                        "bytes=0,sessions=0,session_bytes=0");
}

/* --- the page --------------------------------------------------------------------------------- */

TEST(the_page_has_this_table) {
    struct buffer table = {0};
    metrics_describe(&table);
    docs_check_table("metrics.md", "| metric, with its labels | meaning |\n|---|---|\n",
                     buffer_slice(&table));
    buffer_free(&table);
}

static unsigned count_lines(const char *begin) {
    unsigned n = 0;
    for (const char *at = render(); (at = strstr(at, begin)) != NULL; at++) {
        n += at[-1] == '\n';
    }
    return n;
}

TEST_WITH(many_shards_are_summed_up_and_the_wrong_ones_named, setup, teardown) {
    status->n_shards = 1000;
    for (unsigned i = 0; i < status->n_shards; i++) {
        status->shards[i] = (struct status_shard){.role = i % 4 == 0 ? STATUS_LEADER : STATUS_NONE,
                                                  .leader = 2,
                                                  .state.keys = 3,
                                                  .apply_lag = i % 7};
    }
    expect_line("invokekv_shard_keys{shard=\"all\"} 3000");
    expect_line("invokekv_raft_apply_lag_entries{shard=\"all\"} 6");
    expect_line("invokekv_shards{state=\"led\"} 250");
    assert_int_equal(count_lines("invokekv_shard_keys"), 1);
    assert_int_equal(count_lines("invokekv_raft_leader{"), 1);

    for (unsigned i = 100; i < 400; i++) {
        status->shards[i].fault = SHARD_BEHIND;
    }
    status->shards[999] = (struct status_shard){.role = STATUS_FOLLOWER, .fault = SHARD_NO_LEADER};
    expect_line("invokekv_raft_leader{shard=\"999\"} 0");
    expect_line("invokekv_shard_ready{shard=\"100\"} 0");
    expect_line("invokekv_shards{state=\"leaderless\"} 1");
    expect_line("invokekv_shards{state=\"unready\"} 301");
    assert_int_equal(count_lines("invokekv_raft_leader{"), 32);

    status->n_shards = LIMIT_FEW_SHARDS;
    assert_int_equal(count_lines("invokekv_shard_keys"), LIMIT_FEW_SHARDS);
    expect_none("shard=\"all\"");
}

TEST_WITH(a_shard_is_leaderless_only_if_readiness_says_so, setup, teardown) {
    status->n_shards = LIMIT_FEW_SHARDS + 1;
    for (unsigned i = 0; i < status->n_shards; i++) {
        status->shards[i] = (struct status_shard){.role = STATUS_FOLLOWER, .successor = 2};
    }
    expect_line("invokekv_shards{state=\"leaderless\"} 0");
    assert_int_equal(count_lines("invokekv_raft_leader{"), 1);

    status->shards[9] =
        (struct status_shard){.role = STATUS_STANDBY, .leader = 2, .fault = SHARD_NO_LEADER};
    expect_line("invokekv_shards{state=\"leaderless\"} 1");
    expect_line("invokekv_shard_ready{shard=\"9\"} 0");
}
