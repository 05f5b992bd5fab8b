/* Large replies and log entries share the link from a leader to a follower. */
#include <stdio.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/scenario.h"

enum { SHARD = 0, OTHER_SHARD = 3, SHARDS = 4, READERS = 48 };

static const uint8_t value[1 << 20];
static struct node *leader, *gateway;
static struct conn *readers[READERS];

static struct conn *connect_in_shard(const struct node *node, const char *prefix, unsigned shard) {
    unsigned number = 0;
    char project[16];
    do {
        snprintf(project, sizeof project, "%s%u", prefix, number++);
    } while (slot_shard(slot_of(slice_of(project)), SHARDS) != shard);
    struct conn *conn = conn_open(node->id);
    EXPECT_OF("OK", conn, "AUTH %s x", project);
    return conn;
}

static void send_large_write(struct conn *conn) {
    conn_send_value(conn, slice_make(value, sizeof value), "SET k");
}

/* The third node is down, so every commit needs the slow link. */
static void start_with_election(uint64_t bytes_per_s, uint64_t election_ms) {
    bootstrap_cluster((struct cluster_options){
        .n_nodes = 3, .n_shards = SHARDS, .election_ms = election_ms, .rebalance = true});
    settle_levels();
    UNTIL(leader_of(SHARD) == leader_of(OTHER_SHARD));
    leader = leader_of(SHARD);
    gateway = other_node(leader->id, 0);
    for (unsigned i = 0; i < READERS; i++) {
        readers[i] = connect_in_shard(gateway, "loud", SHARD);
    }
    send_large_write(readers[0]);
    EXPECT_NEXT("OK", readers[0]);
    node_kill(other_node(leader->id, gateway->id), false);
    net_path(leader->id, gateway->id)->bytes_per_s = bytes_per_s;
}

static void start(uint64_t bytes_per_s) {
    start_with_election(bytes_per_s, 0);
}

static uint64_t queued_bytes(void) {
    return peers_queued_bytes(leader->server->peers, gateway->id);
}

static void fill_link_with_replies(unsigned n_each) {
    for (unsigned i = 0; i < n_each * READERS; i++) {
        conn_send(readers[i % READERS], "GET k");
    }
    UNTIL(queued_bytes() > ROUTER_REPLY_QUEUE);
}

static unsigned count_replies(void) {
    unsigned n = 0;
    for (unsigned i = 0; i < READERS; i++) {
        n += conn_unread_replies(readers[i]);
    }
    return n;
}

static void expect_replies(unsigned n_each) {
    for (unsigned i = 0; i < n_each * READERS; i++) {
        EXPECT_NEXT("", readers[i % READERS]);
    }
}

SCENARIO(large_replies_on_a_slow_link_delay_neither_small_reads_nor_other_shards) {
    start(32 * MIB);
    struct conn *quiet = connect_in_shard(gateway, "quiet", SHARD);
    struct conn *elsewhere = connect_in_shard(gateway, "quiet", OTHER_SHARD);
    fill_link_with_replies(1);
    unsigned before = count_replies();
    EXPECT_OF("nil", quiet, "GET k");
    EXPECT_OF("OK", elsewhere, "SET k v");
    EXPECT(count_replies() - before < READERS / 4);
    expect_replies(1);
}

/* These entries stay behind the replies that are already queued, but not behind later ones. */
SCENARIO(a_stream_of_large_replies_does_not_starve_entries) {
    start(32 * MIB);
    struct conn *quiet = connect_in_shard(gateway, "quiet", SHARD);
    struct conn *elsewhere = connect_in_shard(leader, "quiet", OTHER_SHARD);
    fill_link_with_replies(4);
    conn_send(quiet, "SET k v");
    send_large_write(elsewhere);
    EXPECT_NEXT("OK", quiet);
    EXPECT_NEXT("OK", elsewhere);
    EXPECT(count_replies() < READERS / 2); /* A fence would also empty the queue, but later. */
    expect_replies(4);
}

SCENARIO_SEEDS(a_stream_of_large_entries_starves_neither_replies_nor_other_shards, 2) {
    enum { WRITES = 10 };
    static const uint8_t huge[12 << 20];
    unsigned flooded = scenario_seed() == 1 ? SHARD : OTHER_SHARD, other = OTHER_SHARD - flooded;
    start(32 * MIB);
    struct conn *writer = connect_in_shard(leader, "writer", flooded);
    struct conn *elsewhere = connect_in_shard(leader, "quiet", other);
    uint64_t term = group_term(group_of(leader, other));
    for (unsigned i = 0; i < WRITES; i++) {
        conn_send_value(writer, slice_make(huge, sizeof huge), "SET k");
    }
    UNTIL(queued_bytes() > ROUTER_REPLY_QUEUE / 2);
    EXPECT_OF("OK", elsewhere, "SET small v");
    EXPECT(conn_unread_replies(writer) == 0);
    conn_send(readers[0], "GET k");
    send_large_write(elsewhere);
    EXPECT_NEXT("", readers[0]);
    EXPECT_NEXT("OK", elsewhere);
    EXPECT(conn_unread_replies(writer) < WRITES / 2);
    EXPECT(group_term(group_of(leader, other)) == term);
}

/* The window cannot know the size of these replies. The last one in the link's queue arrives after
 * more than a request's timeout. */
SCENARIO(a_first_burst_of_large_reads_stops_no_other_project) {
    start(3 * MIB);
    struct conn *quiet = connect_in_shard(gateway, "quiet", SHARD);
    const struct route *route = &gateway->server->router->routes[SHARD];
    uint64_t fences = route->forwarding.fences;
    fill_link_with_replies(1);
    while (count_replies() < READERS) {
        unsigned before = count_replies();
        EXPECT_OF("nil", quiet, "GET k");
        EXPECT(count_replies() - before <= 3);
    }
    EXPECT(route->forwarding.fences == fences);
    expect_replies(1);
}

/* The link slows down until a reply takes longer than ROUTER_SILENCE_MS, which causes a fence. */
SCENARIO(fences_do_not_multiply_the_replies_on_a_slow_link) {
    start_with_election(14 * MIB, 4000);
    struct conn *quiet = connect_in_shard(gateway, "quiet", SHARD);
    fill_link_with_replies(3);
    net_path(leader->id, gateway->id)->bytes_per_s = MIB / 4 * 3;
    UNTIL(gateway->server->router->routes[SHARD].forwarding.is_broken);
    net_path(leader->id, gateway->id)->bytes_per_s = 14 * MIB;
    while (count_replies() < 3 * READERS) {
        EXPECT_OF("OK", quiet, "SET k v");
    }
    EXPECT(gateway->server->router->routes[SHARD].forwarding.fences > 0);
    EXPECT(leader->server->router->forwarded_reads == 0 && queued_bytes() < MIB);
    expect_replies(3);
}
