/* A cluster that was recovered by force refuses what clients hold from before the recovery. */
#include <stdio.h>
#include <string.h>

#include "backup/format/origin.h"
#include "tests/sim/faults/disaster.h"
#include "tests/sim/scenario.h"

enum { RECOVERIES = 3, HELD = 4, COMMAND_SIZE = 128 };

static const char *const errors[HELD] = {"BADTOKEN", "GONE", "NOSESSION", "ERR invalid cursor"};

static const char *ask(struct conn *conn, const char *command) {
    conn_send(conn, "%s", command);
    return conn_next_reply(conn);
}

/* Writes one command for each of the errors above. */
static void hold(char commands[HELD][COMMAND_SIZE]) {
    struct conn *conn = conn_open(1);
    EXPECT_OF("OK", conn, "SET held v");
    snprintf(commands[0], COMMAND_SIZE, "CONSISTENCY SESSION %s", ask(conn, "TOKEN"));
    const char *version = ask(conn, "GETVER held") + strlen("[v, ");
    snprintf(commands[1], COMMAND_SIZE, "WATCHKEYS held FROM %.*s", (int)strcspn(version, "]"),
             version);
    snprintf(commands[2], COMMAND_SIZE, "ONCE %s 1 INCR count", ask(conn, "ONCE OPEN"));
    const char *cursor = ask(conn, "PROJECT LIST COUNT 1") + strlen("[");
    snprintf(commands[3], COMMAND_SIZE, "PROJECT LIST CURSOR %.*s", (int)strcspn(cursor, ","),
             cursor);
}

static void expect_refused(char commands[HELD][COMMAND_SIZE], bool is_refused) {
    for (unsigned i = 0; i < HELD; i++) {
        const char *reply = ask(conn_open(1), commands[i]);
        if (text_starts_with(reply, errors[i]) != is_refused) {
            sim_fail("UNEXPECTED reply to %s: %s", commands[i], reply);
        }
    }
}

SCENARIO_SEEDS(forced_recoveries_refuse_the_tokens_and_cursors_of_all_earlier_clusters, 2) {
    char commands[RECOVERIES][HELD][COMMAND_SIZE];
    bootstrap_cluster((struct cluster_options){0});
    settle_levels();
    for (unsigned i = 0; i < 12; i++) {
        (void)call_node(1, "PROJECT CREATE project-%u", i);
    }
    UNTIL(strcmp(call_node(1, "CLUSTER SPLIT 0"), "1") == 0);
    UNTIL(strstr(call_node(1, "CLUSTER SPLITS"), "done") != NULL);
    for (unsigned n = 0; n < RECOVERIES; n++) {
        hold(commands[n]);
        expect_refused(commands[n], false);
        run_for_ms(kernel_random(100));
        /* These cluster IDs differ, but have the same tag. */
        disaster_recover_in_place(cluster_node(1), 1 + 2 * (uint64_t)ORIGIN_TAG_MAX * n);
        (void)leader_of(0);
        (void)leader_of(1);
        for (unsigned earlier = 0; earlier <= n; earlier++) {
            expect_refused(commands[earlier], true);
        }
    }
}
