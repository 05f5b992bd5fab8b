/* What nodes tell of themselves and of each other, and whether that makes a healthy cluster. Lines
 * of what is critical begin with "!". */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/health/cluster_health.h"
#include "tests/unit/test.h"

enum { NODES = 3, SHARDS = 2, TEXT = 4000 };

/* Three nodes that are well; node 1 leads shard 0, node 2 shard 1. */
static const char *const reports[NODES] = {
    "ready:1\r\norder:\r\ninvoke_kv_version:0.1.0\r\nuptime_in_seconds:61\r\ndisk_has_space:1\r\n"
    "node_id:1\r\ndigest_mismatches:0\r\nnode1:address=a:1,connected=1\r\n"
    "node2:address=a:2,connected=1\r\nnode3:address=a:3,connected=1\r\n"
    "shard0:role=leader,leader=1,term=3,commit=20000,applied=20000,keys=4,bytes=5,voters=3,clock=9,"
    "unknown=7\r\n"
    "shard1:role=follower,leader=2,term=2,commit=5,applied=5,voters=3\r\n"
    "members0:changing=0,1=0,2=3,3=0\r\n",
    "ready:1\r\nnode_id:2\r\nnode1:connected=1\r\nnode2:connected=1\r\nnode3:connected=1\r\n"
    "shard0:role=follower,leader=1,term=3,commit=19000,applied=19000,voters=3\r\n"
    "shard1:role=leader,leader=2,term=2,commit=6,applied=6,voters=3\r\n"
    "members1:changing=0,1=0,2=0,3=0\r\n",
    "ready:1\r\nnode_id:3\r\nnode1:connected=1\r\nnode2:connected=1\r\nnode3:connected=1\r\n"
    "shard0:role=follower,leader=1,term=3,commit=20000,applied=20000,voters=3\r\n"
    "shard1:role=follower,leader=2,term=2,commit=6,applied=6,voters=3\r\n",
};

static struct node_info nodes[NODES + 1];
static struct cluster_info cluster;
static char told[TEXT];

static int setup(void **state) {
    (void)state;
    for (unsigned i = 0; i <= NODES; i++) {
        node_info_free(&nodes[i]);
    }
    memset(nodes, 0, sizeof nodes);
    cluster = (struct cluster_info){.n_nodes = NODES, .n_shards = SHARDS, .nodes = nodes};
    for (unsigned i = 0; i < NODES; i++) {
        nodes[i].is_up = true;
        snprintf(nodes[i].reason, sizeof nodes[i].reason, "gone");
        node_info_parse(&nodes[i], slice_of(reports[i]));
    }
    return 0;
}

/* Says more, or something else, in the name of a node. */
static void says(unsigned id, const char *text) {
    node_info_parse(&nodes[id - 1], slice_of(text));
}

static void add_line(void *data, const struct health_problem *problem) {
    (void)data;
    size_t size = strlen(told);
    snprintf(told + size, sizeof told - size, "%s%s\n", problem->is_critical ? "!" : "",
             problem->text);
    if (problem->advice == NULL) {
        fail_msg("no advice for: %s", problem->text);
    }
}

static void assert_health(enum health health, const struct health_criteria *question,
                          const char *problems) {
    told[0] = '\0';
    assert_int_equal(cluster_health(&cluster, question, add_line, NULL), health);
    assert_string_equal(told, problems);
    assert_int_equal(cluster_health(&cluster, question, NULL, NULL), health);
}

TEST_WITH(all_is_well, setup, NULL) {
    uint64_t lag = 0;
    assert_string_equal(nodes[0].version, "0.1.0");
    assert_int_equal(nodes[0].uptime_s, 61);
    assert_int_equal(node_info_shard(&nodes[0], 0)->clock_ms, 9);
    assert_ptr_equal(cluster_leader(&cluster, 0), &nodes[0]);
    /* As the leader sees it, and what the node has yet to apply of what it knows. */
    assert_true(cluster_lag(&cluster, &nodes[1], 0, &lag));
    assert_int_equal(lag, 3);
    assert_health(HEALTH_GOOD, &health_for_status, "");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
}

TEST_WITH(links, setup, NULL) {
    says(1, "node3:connected=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance, "node 1 cannot reach node 3\n");
    says(3, "node1:connected=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "nodes 1 and 3 cannot reach each other\n");
    says(1, "node3:connected=1\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance, "node 3 cannot reach node 1\n");
}

TEST_WITH(a_node_that_is_short_of_memory_is_not_healthy, setup, NULL) {
    says(2, "memory_pressure:1\r\nused_memory_rss:408944640\r\nmaxmemory:536870912\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "node 2 refuses writes because it is short of memory: it uses 390 of 512 MiB\n");
    says(2, "memory_kind:1048576 rows\r\nmemory_kind:314572800 input\r\n"
            "memory_holder:209715200 my shop\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "node 2 refuses writes because it is short of memory: it uses 390 of 512 MiB, "
                  "with 300 MiB for input; the largest holder, with 200 MiB, is 'my shop'\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
}

TEST_WITH(a_wrong_clock_is_named, setup, NULL) {
    says(1, "wall_clock_ahead_s:-7200\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, ""); /* the others run an earlier release */
    says(2, "wall_clock_ahead_s:1\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "the clock of node 1 is 2 hours behind the clocks of the other nodes\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    /* The majority decides, even if cluster time has not followed it yet. */
    says(3, "wall_clock_ahead_s:-7200\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "the clock of node 2 is 2 hours ahead of the clocks of the other nodes\n");
    says(2, "wall_clock_ahead_s:-7140\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "");
}

TEST_WITH(node_states, setup, NULL) {
    assert_string_equal(cluster_node_state(&cluster, &nodes[2]), "up");
    nodes[2].is_ready = false;
    assert_string_equal(cluster_node_state(&cluster, &nodes[2]), "not ready");
    nodes[2].is_up = false;
    assert_string_equal(cluster_node_state(&cluster, &nodes[2]), "unresponsive");
    says(1, "node3:connected=0\r\n");
    says(2, "node3:connected=0\r\n");
    assert_string_equal(cluster_node_state(&cluster, &nodes[2]), "down");
}

TEST_WITH(refusals, setup, NULL) {
    says(1, "node3:connected=0\r\nrefuses:3 another directory, x = y\r\n");
    says(2, "refuses:3 another directory, x = y\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 1 refuses node 3: another directory, x = y\n"
                  "node 2 refuses node 3: same reason\n");
    /* Nobody can ask the refused one, and it leads nothing. */
    nodes[2].is_up = false;
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 3 is connected but unresponsive: gone\n"
                  "node 1 refuses node 3: another directory, x = y\n"
                  "node 2 refuses node 3: same reason\n");
    /* An older release does not tell whom it refuses: who is refused does. */
    assert_int_equal(setup(state), 0);
    says(3, "refused_by:1 too old\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance, "node 1 refuses node 3: too old\n");
}

TEST_WITH(own_word, setup, NULL) {
    says(2, "ready:0\r\nunready:draining\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status, "node 2 is not ready: draining\n");
    says(2, "unready:shard 1: no leader known\r\norder:remove 3\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "node 2 is not ready: draining (and 1 more)\nnode 2 is applying a membership "
                  "change: remove 3\n");
}

/* Node 1 is the first to know of shard 2. */
TEST_WITH(a_young_shard, setup, NULL) {
    says(1, "shards:3\r\nsplits:1\r\nshards_young:1\r\nshard2:role=candidate,leader=0\r\n");
    says(2, "shards:2\r\n");
    says(3, "shards:8\r\n"); /* of another founding */
    cluster_count_shards(&cluster, SHARDS);
    assert_int_equal(cluster.n_shards, 2);
    assert_health(HEALTH_GOOD, &health_for_status, "");
    const char *outage = "!shard 2 is unavailable: no leader is elected\n";
    assert_health(HEALTH_DOWN, &health_for_maintenance, outage);

    says(
        1,
        "shard2:role=leader,commit=20001,applied=20001\r\nmembers2:changing=0,1=0,2=20001,3=0\r\n");
    cluster_count_shards(&cluster, SHARDS);
    assert_int_equal(cluster.n_shards, 3);
    assert_string_equal(cluster_role(&nodes[1], 2), "standby");
    assert_health(HEALTH_GOOD, &health_for_status, "");

    says(1, "shards_young:0\r\n");
    cluster_count_shards(&cluster, SHARDS);
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "node 2 is behind in 1 of 3 shards, by up to 20001 entries\n");
    says(1, "shard2:role=candidate\r\n");
    cluster_count_shards(&cluster, SHARDS);
    assert_health(HEALTH_DOWN, &health_for_status, outage);
}

TEST_WITH(a_split_under_way, setup, NULL) {
    says(1, "shards:2\r\nsplit_child:2\r\nsplit_parent:1\r\nsplit_age_s:2\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "");
    says(1, "split_age_s:299\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "shard 1 is splitting: part of it moves to the new shard 2\n");
    says(2, "shards:2\r\nsplit_child:2\r\nsplit_parent:1\r\nsplit_age_s:420\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "shard 1 has been splitting for 7 minutes, which is longer than expected\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    says(3, "shards:3\r\nsplits:1\r\n"); /* the others have not heard of its end */
    assert_health(HEALTH_GOOD, &health_for_status, "");
}

/* They are told before they do harm. */
TEST_WITH(certificates, setup, NULL) {
    cluster.now_s = 1800000000;
    says(1, "clients_certificate_s:1801209601\r\npeers_certificate_s:1800864000\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "the certificate of node 1 for nodes expires in 10 days\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
}

TEST_WITH(a_node_that_could_not_start_again_blocks_maintenance, setup, NULL) {
    static const char clients[] = "!the certificate of node 2 for clients has expired\n";
    static const char peers[] = "!the certificate of node 2 for nodes has expired\n";
    static const struct {
        unsigned clients_s, peers_s, ca_s;
        enum health health;
        const char *problems;
    } cases[] = {{101, 101, 101, HEALTH_GOOD, ""},      {100, 101, 0, HEALTH_DEGRADED, clients},
                 {101, 100, 0, HEALTH_DEGRADED, peers}, {0, 100, 100, HEALTH_GOOD, peers},
                 {100, 101, 100, HEALTH_GOOD, clients}, {101, 101, 100, HEALTH_GOOD, ""}};
    cluster.now_s = 100;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        nodes[1].clients_certificate_s = cases[i].clients_s;
        nodes[1].peers_certificate_s = cases[i].peers_s;
        nodes[1].ca_expiry_s = cases[i].ca_s;
        assert_health(cases[i].health, &health_for_maintenance, cases[i].problems);
        assert_int_equal(cluster_health(&cluster, &health_for_status, NULL, NULL), cases[i].health);
    }
}

TEST_WITH(authorities, setup, NULL) {
    cluster.now_s = 1800000000;
    says(1, "peers_certificate_s:1807776001\r\nca_expiry_s:1807776001\r\n");
    says(2, "peers_certificate_s:1807776000\r\nca_expiry_s:1807776000\r\n");
    says(3, "peers_certificate_s:1800000000\r\nca_expiry_s:1800000000\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "!the certificate of node 3 for nodes has expired\n"
                  "a CA of node 2 expires in 90 days\n"
                  "!a CA of node 3 has expired\n");
}

TEST_WITH(backups, setup, NULL) {
    /* Nobody wants any, or all is well with them. */
    says(1, "backup_age_s:0\r\nbackup_is_missing:0\r\narchive_age_s:0\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "");
    says(1, "backup_age_s:80000\r\narchive_age_s:3\r\n");
    says(2, "backup_age_s:200000\r\narchive_age_s:900\r\n"); /* it was down, and has not heard */
    says(3, "backup_age_s:200000\r\nbackup_is_missing:1\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "");
    /* Late. */
    says(1, "backup_age_s:180000\r\narchive_age_s:660\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "the last verified backup started 2 days ago\n"
                  "writes of the last 11 minutes are not archived\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    /* None ever. */
    assert_int_equal(setup(state), 0);
    says(1, "backup_age_s:3600\r\nbackup_is_missing:1\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "");
    assert_true(cluster_backups(&cluster).is_missing);
    says(2, "backup_age_s:36000\r\nbackup_is_missing:1\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "there is no verified backup, although backups were enabled 10 hours ago\n");
}

/* Each once, whoever tells of it; and nothing of what a store answered steers a terminal. */
TEST_WITH(troubles_of_backups, setup, NULL) {
    const char *said =
        "trouble:backup kv1 no directory /srv/\xd0\xb1: \x1b[2J\xc2\x9b\xff 100%s\r\n"
        "trouble:backup kv2 full\r\ntrouble:backup kv3 full\r\n";
    says(1, said);
    says(2, said);
    says(2, "trouble:archive kv1 no access\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "backups fail on kv1: no directory /srv/\xd0\xb1: ?[2J??? 100%s\n"
                  "backups fail on kv2: full\nbackups fail on kv3: same reason\n"
                  "archiving fails on kv1: no access\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    assert_int_equal(setup(state), 0);
    says(3, "backup_age_s:60\r\nbackup_is_missing:1\r\ntrouble:backup kv1 full\r\n"
            "trouble:backup kv2 full\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "there is no backup yet: backups fail on kv1: full\n"
                  "backups fail on kv2: same reason\n");
}

TEST_WITH(replicas, setup, NULL) {
    says(1, "members0:changing=0,1=0,2=1001,3=standby\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 2 is behind in 1 of 2 shards, by up to 1001 entries\n"
                  "node 3 does not vote yet in 1 of 2 shards\n");
    says(1, "members0:changing=1,1=0,2=1001,3=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status, "the members of shard 0 are changing\n");
    /* On its disk, and not applied. */
    says(1, "members0:changing=0,1=0,2=0,3=0\r\n");
    says(3, "shard0:commit=20000,applied=9999\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "node 3 is behind in 1 of 2 shards, by up to 10001 entries\n");
}

TEST_WITH(members, setup, NULL) {
    /* Configured, and no member (yet): no reason not to stop another one. */
    says(1, "members0:changing=0,1=0,2=0\r\n");
    says(2, "members1:changing=0,1=0,2=0\r\n");
    nodes[2].is_up = false;
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    assert_health(HEALTH_DEGRADED, &health_for_status, "node 3 is not a member of the cluster\n");
    says(2, "members1:changing=0,1=0,2=0,4=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "the members of shard 1 differ from those of shard 0\n");
    says(1, "members0:changing=0,1=0,2=0,4=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 4 is a member, but the queried node has no `node` line for it\n");
}

/* A shard's leader refuses writes when its disk is full; most nodes' disks stop all of them. */
TEST_WITH(full_disks, setup, NULL) {
    const char *full = "ready:0\r\nunready:disk nearly full: 5 bytes free; writes are refused\r\n";
    says(2, full);
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "!node 2 is not ready: disk nearly full: 5 bytes free; writes are refused\n");
    says(1, full);
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "!all shards are read-only: nodes 1 and 2 are low on disk space\n");
}

TEST_WITH(codes_decide_in_a_mixed_cluster, setup, NULL) {
    says(1, "ready:0\r\nunready:reworded [disk_full bytes=5]\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status, "!node 1 is not ready: reworded\n");
    says(2, "ready:0\r\nunready:disk nearly full: 5 bytes free; writes are refused\r\n");
    says(3, "ready:0\r\nunready:disk nearly full [from_a_later_release]\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "!all shards are read-only: nodes 1 and 2 are low on disk space\n"
                  "node 3 is not ready: disk nearly full\n");
}

TEST_WITH(a_leadership_transfer_is_not_an_outage, setup, NULL) {
    const char *moving = "the leadership of shard 0 is moving to another node\n";
    const char *outage = "!shard 0 is unavailable: no leader is elected\n";
    says(1, "shard0:role=follower,leader=0,term=4\r\n");
    assert_health(HEALTH_DOWN, &health_for_status, outage);
    says(1, "shard0:successor=3\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, moving);
    assert_health(HEALTH_DEGRADED, &health_for_maintenance, moving);
    /* Node 3 has won, and its report is still on the way. */
    says(1, "shard0:leader=3,successor=0\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, moving);
    /* Node 3 has stepped down, and the report of node 1 is the outdated one. */
    says(3, "shard0:role=follower,leader=0,term=4\r\n");
    assert_health(HEALTH_DOWN, &health_for_status, outage);
    says(1, "shard0:leader=0,successor=3\r\n");
    nodes[2].is_up = false;
    assert_int_equal(cluster_health(&cluster, &health_for_status, NULL, NULL), HEALTH_DOWN);
}

TEST_WITH(a_learner_that_names_a_deposed_leader_does_not_hide_an_outage, setup, NULL) {
    says(1, "shard0:role=candidate,leader=0,term=4\r\n");
    says(2, "shard0:role=candidate,leader=0,term=4\r\n");
    says(3, "shard0:role=standby,leader=1,term=4\r\n");
    assert_health(HEALTH_DOWN, &health_for_status,
                  "!shard 0 is unavailable: no leader is elected\n");
}

TEST_WITH(silence, setup, NULL) {
    nodes[2].is_up = false;
    says(1, "node3:connected=0\r\n");
    says(2, "node3:connected=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance, "node 3 is down: gone\n");
    nodes[1].is_up = false;
    says(1, "node2:connected=0\r\n");
    assert_health(HEALTH_DOWN, &health_for_maintenance,
                  "!shard 1 is unavailable: quorum lost, nodes 2 and 3 are down (gone)\n");
    says(1, "ready:0\r\nunready:shard 0: no leader known\r\nunready:shard 1: no leader known\r\n"
            "shard0:role=follower,leader=0\r\n");
    assert_health(HEALTH_DOWN, &health_for_status,
                  "!all shards are unavailable: quorum lost, nodes 2 and 3 are down (gone)\n");
    assert_int_equal(setup(state), 0);
    nodes[1].is_up = false;
    nodes[2].is_up = false;
    says(1, "node3:connected=0\r\n");
    /* Others follow it: whoever cannot ask it knows no more. */
    says(1, "node2:connected=1\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 2 is connected but unresponsive: gone\n"
                  "node 3 is down: gone\n");
    /* Two that say that they lead: the newer term counts. */
    assert_int_equal(setup(state), 0);
    says(3, "shard0:role=leader,term=4\r\n");
    assert_ptr_equal(cluster_leader(&cluster, 0), &nodes[2]);
}

TEST_WITH(a_corrupt_replica_blocks_a_restart_unless_it_awaits_an_upgrade, setup, NULL) {
    says(3, "shard1:corrupt=1\r\n");
    assert_int_equal(cluster_health(&cluster, &health_for_maintenance, NULL, NULL), HEALTH_GOOD);
    assert_int_equal(cluster_health(&cluster, &health_for_status, NULL, NULL), HEALTH_DEGRADED);
    says(3, "ready:0\r\noutage:partial\r\nunready:corrupt [replica_quarantined shard=1]\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 3 has quarantined its corrupt copy of shard 1\n");
    assert_true(cluster_node_is_ready(&cluster, &nodes[2]));
}

TEST_WITH(corruption_degrades_a_shard_until_every_replica_has_halted, setup, NULL) {
    says(3, "recent_corruptions:3\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "node 3 has found corruption 3 times in 24 hours\n");
    says(3, "shard1:corrupt=2\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 3 has quarantined its corrupt copy of shard 1\n");
    says(1, "shard1:corrupt=2\r\n");
    says(2, "shard1:corrupt=1\r\n");
    assert_int_equal(cluster_health(&cluster, &health_for_status, add_line, NULL), HEALTH_DEGRADED);
    assert_non_null(strstr(told, "!shard 1 is corrupt on every replica that is up\n"));
    says(2, "shard1:corrupt=2\r\n");
    assert_int_equal(cluster_health(&cluster, &health_for_status, NULL, NULL), HEALTH_DOWN);
}

/* --- placed shards ---------------------------------------------------------------------------- */

/* A fourth node has a copy of shard 0, and shard 1 in the place of node 1. */
static int setup_placed(void **state) {
    (void)setup(state);
    cluster.n_nodes = 4;
    nodes[3].is_up = true;
    says(4, reports[2]);
    says(4, "node_id:4\r\nzone:7\r\nshard0:role=standby\r\n");
    for (unsigned id = 1; id <= 4; id++) {
        says(id, "replicas:3\r\nnode4:connected=1\r\n");
    }
    says(1, "members0:changing=0,1=0,2=0,3=0,4=copy+2\r\n"
            "shard1:role=none,commit=50000,applied=0\r\n");
    says(2, "members1:changing=0,2=0,3=0,4=0\r\nshard1:commit=50000,applied=50000\r\n");
    return 0;
}

TEST_WITH(nobody_misses_what_is_placed_elsewhere, setup_placed, NULL) {
    uint64_t lag = 0;
    assert_health(HEALTH_GOOD, &health_for_status, "");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    assert_string_equal(nodes[3].zone, "7");
    assert_int_equal(cluster_replicas(&cluster), 3);
    assert_false(cluster_node_has_shard(&cluster, &nodes[0], 1));
    assert_false(cluster_lag(&cluster, &nodes[0], 1, &lag));
    assert_true(cluster_node_has_shard(&cluster, &nodes[3], 0));
    assert_true(cluster_lag(&cluster, &nodes[3], 0, &lag));
    assert_int_equal(lag, 2);
    /* It has left, and does not know yet. */
    says(1, "shard1:role=follower,commit=5,applied=5\r\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    /* Every request is routed by shard 0: a copy of it has to keep up. */
    says(1, "members0:changing=0,1=0,2=0,3=0,4=copy+1001\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_maintenance,
                  "node 4 is behind in 1 of 2 shards, by up to 1001 entries\n");
}

TEST_WITH(without_a_leader_nodes_say_what_they_hold, setup_placed, NULL) {
    says(2, "shard1:role=candidate\r\n");
    assert_false(cluster_node_has_shard(&cluster, &nodes[0], 1));
    assert_true(cluster_node_has_shard(&cluster, &nodes[3], 1));
}

TEST_WITH(a_zone_with_a_majority_is_a_warning, setup_placed, NULL) {
    says(3, "zone:7\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "");
    says(2, "zone:8\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "shard 1 would lose quorum if zone 7 failed\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "");
    says(2, "members1:changing=0,1=0,2=0,3=0,4=0\r\n");
    assert_health(HEALTH_GOOD, &health_for_status, "shard 1 is moving\n");
}

TEST_WITH(a_move_is_a_note, setup_placed, NULL) {
    says(2, "members1:changing=0,1=standby,2=0,3=0,4=0\r\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "shard 1 is moving to node 1\n");
    assert_string_equal(cluster_role(&nodes[0], 1), "standby");
    says(1, "shard1:role=standby,commit=50000,applied=7\r\n");
    assert_health(HEALTH_GOOD, &health_for_maintenance, "shard 1 is moving to node 1\n");
    says(1, "shard1:role=follower,applied=50000\r\norder:remove 4\r\n");
    says(2, "members1:changing=0,1=0,2=0,3=0,4=0\r\n");
    assert_health(HEALTH_GOOD, &health_for_status,
                  "node 1 is applying a membership change: remove 4\nshard 1 is moving\n");
}

TEST_WITH(too_few_voters, setup_placed, NULL) {
    says(2, "members1:changing=0,1=standby,2=0,3=0\r\n");
    assert_health(
        HEALTH_DEGRADED, &health_for_maintenance,
        "shard 1 is moving to node 1\nshard 1 is under-replicated: fewer than 3 voters\n");
    /* No more than there are nodes. */
    says(1, "replicas:5\r\n");
    says(2, "members1:changing=0,2=0,3=0,4=0\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "shards 0 and 1 are under-replicated: fewer than 4 voters\n");
}

TEST_WITH(full_disks_stop_their_shards, setup_placed, NULL) {
    says(3, "ready:0\r\nunready:disk nearly full\r\n");
    says(4, "ready:0\r\nunready:disk nearly full\r\n");
    assert_health(HEALTH_DEGRADED, &health_for_status,
                  "!shard 1 is read-only: nodes 3 and 4 are low on disk space\n"
                  "!node 3 is not ready: disk nearly full\n"
                  "!node 4 is not ready: disk nearly full\n");
}

TEST_WITH(many_shards_are_told_of_together, setup, NULL) {
    char line[128];
    cluster.n_shards = 1000;
    says(1, "replicas:3\r\n");
    for (unsigned i = SHARDS; i < 700; i++) {
        snprintf(line, sizeof line, "shard%u:role=leader\r\nmembers%u:1=0,2=0,3=0%s\r\n", i, i,
                 i >= 698 ? ",4=standby" : "");
        says(1, line);
    }
    assert_health(HEALTH_DOWN, &health_for_status,
                  "!shards 700, 701, 702, 703, 704, 705, 706, 707, 708, 709 and 290 more "
                  "are unavailable: no leader is elected\n"
                  "shards 698 and 699 are moving\n");
}

TEST_WITH(without_shard_0_nobody_is_taken_for_a_stranger, setup, NULL) {
    says(1, "replicas:3\r\nshard0:role=candidate,leader=0\r\n");
    says(2, "shard0:leader=0\r\nmembers1:1=0,2=0\r\n");
    says(3, "shard0:leader=0\r\n");
    told[0] = '\0';
    assert_int_equal(cluster_health(&cluster, &health_for_status, add_line, NULL), HEALTH_DOWN);
    assert_null(strstr(told, "not a member"));
}
