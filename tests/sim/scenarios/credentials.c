/* Named credentials on nodes that are partitioned, restarted or without a quorum. */
#include <stdio.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

struct auth_command {
    char text[160];
};

static struct conn *sign_in(unsigned node, const char *command) {
    struct conn *conn = conn_open(node);
    EXPECT_OF("OK", conn, "%s", command);
    return conn;
}

static struct conn *start(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .auth = true});
    settle_levels();
    return sign_in(leader_of(0)->id, "AUTH admin " CLUSTER_ADMIN_SECRET);
}

static struct auth_command create(struct conn *admin, const char *name, const char *options) {
    struct auth_command auth;
    conn_send(admin, "CREDENTIAL CREATE %s %s", name, options);
    snprintf(auth.text, sizeof auth.text, "AUTH %s %s", name, conn_next_reply(admin));
    return auth;
}

SCENARIO_SEEDS(credentials_survive_a_power_failure_without_a_quorum, 3) {
    struct conn *admin = start();
    struct node *leader = leader_of(0);
    struct node *survivor = other_node(leader->id, 0);
    struct auth_command revoked = create(admin, "former", "ADMIN");
    run_for_ms(20000);
    EXPECT_OF("1", admin, "CREDENTIAL REVOKE former");
    struct auth_command valid = create(admin, "prometheus", "MONITOR");
    struct auth_command expired = create(admin, "guest", "MONITOR EXPIRES 20000");
    run_for_ms(2000); /* less than the delay of an ordinary flush */
    node_kill(other_node(leader->id, survivor->id), true);
    node_kill(leader, true);
    node_kill(survivor, true);
    run_for_ms(30000);
    node_start(survivor);
    run_for_ms(2000);
    EXPECT(text_starts_with(call_node(survivor->id, "%s", expired.text), "NOLEADER"));
    EXPECT(text_starts_with(call_node(survivor->id, "%s", revoked.text), "NOLEADER"));
    EXPECT_ANSWER("OK", survivor->id, "%s", valid.text);
}

SCENARIO_SEEDS(credentials_expire_during_a_partition_and_are_revoked_after_it, 3) {
    struct conn *admin = start();
    struct node *isolated = other_node(leader_of(0)->id, 0);
    struct auth_command revoked = create(admin, "former", "PLATFORM");
    struct conn *former = sign_in(isolated->id, revoked.text);
    struct auth_command expiring = create(admin, "guest", "MONITOR EXPIRES 10000");
    struct conn *guest = sign_in(isolated->id, expiring.text);
    partition_network(bit(isolated));
    EXPECT_OF("1", admin, "CREDENTIAL REVOKE former");
    run_for_ms(9000);
    EXPECT_OF("PONG", guest, "PING");
    run_for_ms(1500);
    EXPECT_OF("gone", guest, "PING");
    EXPECT_OF("PONG", former, "PING");
    partition_network(0);
    settle_cluster();
    run_for_ms(100);
    EXPECT_OF("gone", former, "PING");
    EXPECT(text_starts_with(call_node(isolated->id, "%s", revoked.text), "WRONGPASS"));
    EXPECT_OF("[]", admin, "CREDENTIAL LIST");
}

static bool is_rebuild_request(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REBUILD;
}

static void quarantine(void *replica) {
    shard_quarantine(replica, GROUP_CORRUPT, "testing", "injected");
}

SCENARIO(credentials_are_revoked_on_a_node_whose_shard_0_is_corrupt) {
    struct conn *admin = start();
    struct node *node = other_node(leader_of(0)->id, 0);
    struct auth_command revoked = create(admin, "former", "PLATFORM");
    struct conn *former = sign_in(node->id, revoked.text);
    lose_messages(is_rebuild_request);
    node->may_have_bit_rot = true;
    run_in_node(node, quarantine, shards_get(node->server->shards, 0));
    run_for_ms(1000);
    EXPECT_OF("PONG", former, "PING");
    EXPECT_OF("1", admin, "CREDENTIAL REVOKE former");
    run_for_ms(1000);
    EXPECT_OF("gone", former, "PING");
    EXPECT(text_starts_with(call_node(node->id, "%s", revoked.text), "WRONGPASS"));
}

/* An ordinary Redis client sends its commands without waiting for the reply to AUTH. */
SCENARIO(a_login_that_times_out_leaves_no_project_selected) {
    struct conn *admin = start();
    struct node *node = other_node(leader_of(0)->id, 0);
    conn_send(admin, "PROJECT CREATE other TOKEN READWRITE");
    struct auth_command by_token;
    snprintf(by_token.text, sizeof by_token.text, "AUTH other %s", conn_next_reply(admin));
    EXPECT_OF("OK", admin, "PROJECT CREATE default");
    struct conn *conns[2];
    for (size_t i = 0; i < sizeof conns / sizeof conns[0]; i++) {
        conns[i] = sign_in(node->id, "AUTH service " CLUSTER_SERVICE_SECRET);
    }
    partition_network(bit(node));
    conn_send(conns[0], "%s", by_token.text);
    conn_send(conns[1], "%s", create(admin, "host", "PLATFORM").text);
    for (size_t i = 0; i < sizeof conns / sizeof conns[0]; i++) {
        conn_send(conns[i], "SET k v");
        EXPECT(text_starts_with(conn_next_reply(conns[i]), "NOLEADER"));
        EXPECT(text_starts_with(conn_next_reply(conns[i]), "NOPROJECT no project is selected"));
    }
    partition_network(0);
    settle_cluster();
    EXPECT_OF("OK", conns[0], "%s", by_token.text);
    EXPECT_OF("OK", conns[0], "SET k v");
    EXPECT_OF("nil", admin, "GET k");
}
