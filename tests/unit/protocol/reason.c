#include "protocol/health/reason.h"

#include "tests/unit/docs_table.h"

TEST(every_reason_is_recognized_by_new_and_released_programs) {
    for (unsigned code = REASON_STARTING; code < REASON_COUNT; code++) {
        struct error error;
        char line[2 * ERROR_MESSAGE_SIZE];
        bool is_reply = code >= REASON_LEVEL_REQUIRED;
        (void)REFUSE(&error, (enum reason_code)code, .name = "n", .detail = "d");
        snprintf(line, sizeof line, "%s%s%s", is_reply ? error_prefix(error.code) : "",
                 is_reply ? " " : "", error.message);
        assert_int_equal(reason_of(line), code);
        line[reason_strip_tag(line).size] = '\0';
        if (reason_table[code].legacy != NULL && reason_of(line) != code) {
            fail_msg("released programs would not recognize: %s", line);
        }
        assert_true(reason_table[code].advice != NULL || (is_reply && code < REASON_QUORUM_LOST));
    }
}

TEST(messages_map_to_codes) {
    static const char *const cases[][2] = {
        {"draining: this node stops", "stopping"},
        {"shard 700: no leader known (and 249 more like it)", "no_leader"},
        {"BUSY node 4 is being added; one change at a time: try again in a minute",
         "change_in_progress"},
        {"ERR node 4 is a reader, or no member", "not_drainable"},
        {"ERR 2 nodes would be left for 3 replicas: add one first", "too_few_nodes"},
        {"ERR unknown command 'ONCE', with args beginning with: '\xff' ", "unknown_command"},
        /* A project's name must not change the code. */
        {"NOPROJECT there is no project 'exists already'", "no_project"},
        {"NOPROJECT there is no project 'a [disk_full]'", "no_project"},
        {"ERR project 'NOPROJECT there is no a' exists already", "project_exists"},
        {"", ""},
        {"[", ""},
        {"[starting]", ""},
        {"a []", ""},
        {"a [starting", ""},
        {"a [start]", ""}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_string_equal(reason_table[reason_of(cases[i][0])].code, cases[i][1]);
    }
}

TEST(truncation_keeps_the_tag) {
    char text[36];
    const struct reason reason = {.code = REASON_NOT_VOTER, .node = 2, .shard = 3};
    reason_format(&reason, true, text, sizeof text);
    assert_string_equal(text, "node 2 d [not_voter node=2 shard=3]");
}

static void check_docs(const char *heading, unsigned first, unsigned end) {
    struct buffer rows = {0};
    for (unsigned code = first; code < end; code++) {
        const char *text = reason_table[code].text;
        buffer_printf(&rows, "| `%s` | ", reason_table[code].code);
        for (const char *verb; (verb = strstr(text, "{is|are}")) != NULL; text = verb + 8) {
            buffer_printf(&rows, "%.*sare", (int)(verb - text), text);
        }
        buffer_printf(&rows, "%s |\n", text);
    }
    docs_check_table("reasons.md", heading, buffer_slice(&rows));
    buffer_free(&rows);
}

TEST(every_code_is_documented) {
    check_docs("Code | Meaning |\n|---|---|\n", REASON_NONE + 1, REASON_STARTING);
    check_docs("not ready |\n|---|---|\n", REASON_STARTING, REASON_CLUSTER_MISMATCH);
    check_docs("refused |\n|---|---|\n", REASON_CLUSTER_MISMATCH, REASON_PLAN_STALE);
    check_docs("waits |\n|---|---|\n", REASON_PLAN_STALE, REASON_QUORUM_LOST);
    check_docs("Problem |\n|---|---|\n", REASON_QUORUM_LOST, REASON_COUNT);
}
