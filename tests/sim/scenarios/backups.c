/* The node's side of backups and log archiving when clients disappear, disks fill or power fails.
 */
#include <stdlib.h>
#include <string.h>

#include "node/replica/shard_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

static struct node *node;

static void write_values(unsigned n) {
    static const uint8_t value[32 * KIB];
    struct conn *conn = conn_open(1);
    for (unsigned i = 0; i < n; i++) {
        conn_send_value(conn, slice_make(value, sizeof value), "SET key");
        EXPECT_NEXT("OK", conn);
    }
}

static void bootstrap_node(void) {
    bootstrap_cluster(
        (struct cluster_options){.snapshot_log_bytes = 64 * KIB, .trailing_entries = 1});
    settle_levels();
    node = leader_of(0);
    node->host->disk->faults.survival_chance = 0;
}

static void lose_power(void) {
    node_kill(node, true);
    node_start(node);
    (void)leader_of(0);
}

/* --- backups ---------------------------------------------------------------------------------- */

static unsigned long long request_backup(void) {
    unsigned long long ticket = strtoull(call_node(1, "CLUSTER BACKUP FILES 0"), NULL, 10);
    EXPECT(ticket != 0);
    return ticket;
}

static bool has_snapshot(void) {
    return has_file(node->host->disk, ".snapshot");
}

static void expect_released(void) {
    UNTIL(shard_snapshot_pins(shards_get(node->server->shards, 0)) == 0 && !has_snapshot());
}

/* With the second seed, the file system has no hard links. */
SCENARIO_SEEDS(an_unfinished_backup_releases_its_files, 2) {
    bootstrap_node();
    node->host->disk->lacks_links = scenario_seed() == 2;
    write_values(1);

    /* The disk is full. */
    fail_jobs(node, 1u << JOB_PIN_SNAPSHOT);
    unsigned long long ticket = request_backup();
    UNTIL(text_starts_with(call_node(1, "CLUSTER BACKUP STATE %llu", ticket), "NOSPACE"));
    fail_jobs(node, 0);
    expect_released();

    /* The client cancels before the snapshot exists. */
    hold_jobs(node, true);
    EXPECT_ANSWER("OK", 1, "CLUSTER BACKUP END %llu", request_backup());
    hold_jobs(node, false);
    expect_released();

    /* The client disappears. */
    ticket = request_backup();
    UNTIL(strstr(call_node(1, "CLUSTER BACKUP STATE %llu", ticket), "ready") != NULL);
    EXPECT(has_snapshot());
    expect_released();

    /* The node stops, or is killed, while it writes the snapshot. */
    for (unsigned is_killed = 0; is_killed < 2; is_killed++) {
        (void)request_backup();
        UNTIL(has_snapshot());
        if (is_killed) {
            node_kill(node, false);
        } else {
            node_stop(node);
        }
        UNTIL(node->state == NODE_DOWN);
        verify_and_start(node);
        (void)leader_of(0);
        expect_released();
    }
    EXPECT_ANSWER("32768", 1, "STRLEN key");
}

static void search_report(void *data) {
    const char **text = data;
    struct buffer report = {0};
    ledger_write_report(node->server->ledger, &report);
    *text = memmem(report.data, report.size, *text, strlen(*text)) != NULL ? *text : NULL;
    buffer_free(&report);
}

static bool reports(const char *text) {
    run_in_node(node, search_report, &text);
    return text != NULL;
}

SCENARIO(a_verified_backup_clears_failures_and_survives_a_power_loss) {
    bootstrap_node();
    for (unsigned host = 0; host < 33; host++) {
        EXPECT_ANSWER("OK", 1, "CLUSTER BACKUP TROUBLE BACKUP host%u full", host);
        run_for_ms(1);
    }
    EXPECT(!reports("host0 full") && reports("host1 full") && reports("host32 full"));
    EXPECT_ANSWER("OK", 1, "CLUSTER BACKUP TROUBLE BACKUP host1 denied");
    EXPECT(!reports("host1 full") && reports("host1 denied"));
    EXPECT_ANSWER("OK", 1, "CLUSTER BACKUP PROVED 1234 1 1");
    EXPECT(!reports("trouble:"));
    run_for_ms(100);
    lose_power();
    EXPECT(reports("backup_proved_s:1234"));
}

/* --- archiving -------------------------------------------------------------------------------- */

/* An archiver reports that it has stored nothing yet, and then dies. */
static void report_to(unsigned target) {
    EXPECT_ANSWER("OK", 1, "CLUSTER ARCHIVE REPORT 1 0 0 %u 0", target);
}

static uint64_t first_index(void) {
    return log_state(shards_log(node->server->shards), 0).first;
}

static bool retains_log(void) {
    uint64_t last = log_state(shards_log(node->server->shards), 0).last;
    write_values(12);
    run_for_ms(2000);
    return first_index() <= last + 1;
}

SCENARIO_SEEDS(archive_retention_survives_a_power_loss, 4) {
    bootstrap_node();
    report_to(7);
    lose_power();
    EXPECT(retains_log());
    report_to(8);
    lose_power();
    EXPECT(strstr(call_node(1, "CLUSTER ARCHIVE STATE"), "place, 8,") != NULL);
    EXPECT_ANSWER("OK", 1, "CLUSTER BACKUP FORGET");
    lose_power();
    EXPECT(!retains_log());
}

SCENARIO(archive_retention_is_saved_after_a_disk_error) {
    bootstrap_node();
    run_for_ms(15000); /* The node is idle, so the next disk call belongs to the command. */
    for (unsigned forgets = 0; forgets < 2; forgets++) {
        node->host->disk->calls_until_failure = 1;
        if (forgets) {
            EXPECT_ANSWER("OK", 1, "CLUSTER BACKUP FORGET");
        } else {
            report_to(7);
        }
        EXPECT(node->host->disk->calls_until_failure == 0);
        run_for_ms(2000);
        lose_power();
        EXPECT(retains_log() == !forgets);
        run_for_ms(15000);
    }
}

SCENARIO_SEEDS(archive_retention_ends_at_its_limit_or_before_the_disk_is_full, 2) {
    bootstrap_node();
    report_to(7);
    EXPECT(retains_log());
    uint64_t first = first_index();
    if (scenario_seed() == 1) {
        node->config.archive_log = 128 * KIB;
    } else {
        node->host->disk->capacity = node->host->disk->used + 9 * MIB;
    }
    run_for_ms(2000);
    EXPECT(!retains_log() && first_index() > first);
    lose_power();
    EXPECT_ANSWER("32768", 1, "STRLEN key");
}
