#include <stdio.h>

#include "node/commands/admin/topology.h"
#include "protocol/slot.h"
#include "tests/unit/test.h"

#define TAIL "994ad156ee3a2d4ba78d86fed381c5dd"
#define ID1 "00000001" TAIL
#define ID2 "00000002" TAIL
#define ID3 "00000003" TAIL

/* Three nodes and two shards, seen by node 2: shard 1 is led by node 3. */
static struct status three_nodes(void) {
    static struct status_shard shards[2];
    memset(shards, 0, sizeof shards);
    struct status status = {
        .cluster = "test", .node_id = 2, .n_nodes = 3, .n_shards = 2, .shards = shards};
    static const char *hosts[] = {"10.0.0.1", "kv2.example", "::1"};
    for (unsigned i = 0; i < 3; i++) {
        status.nodes[i].id = i + 1;
        status.nodes[i].connected = true;
        snprintf(status.nodes[i].client.host, CONFIG_HOST_SIZE, "%s", hosts[i]);
        status.nodes[i].client.port = (uint16_t)(7101 + i);
        status.nodes[i].peer.port = (uint16_t)(7201 + i);
    }
    status.shards[0].leader = 1;
    status.shards[1].leader = 3;
    status.shards[1].term = 7;
    status.shards[1].commit = 50;
    status.shards[1].state.applied_index = 48;
    return status;
}

static struct buffer text;

/* Takes what was written. */
static const char *taken(void) {
    static char copy[8192];
    assert_true(text.size < sizeof copy);
    memcpy(copy, text.data, text.size);
    copy[text.size] = '\0';
    buffer_free(&text);
    return copy;
}

static unsigned slot(const char *key) {
    return slot_of_key(slice_of(key));
}

/* As CLUSTER KEYSLOT of a Redis server. */
TEST(key_slots) {
    assert_int_equal(slot(""), 0);
    assert_int_equal(slot("123456789"), 0x31C3);
    assert_int_equal(slot("foo"), 12182);
    assert_int_equal(slot("{foo}.bar"), slot("foo"));
    assert_int_equal(slot("a{foo}{bar}"), slot("foo"));
    assert_int_equal(slot("a{{foo}}"), slot("{foo"));
    assert_int_not_equal(slot("{}foo"), slot("foo"));
    assert_int_equal(slot("{}{foo}"), 2263); /* an empty tag: all of the key */
    assert_int_not_equal(slot("{foo"), slot("foo"));
    assert_int_not_equal(slot("foo}"), slot("foo"));
    assert_int_equal(slot_of_key(slice_make("x{\0}y", 5)), 0); /* CRC16 of one NUL */
}

TEST(node_ids) {
    char a[TOPOLOGY_NODE_ID_SIZE + 1], b[TOPOLOGY_NODE_ID_SIZE + 1];
    topology_node_id("test", 1, a);
    assert_string_equal(a, ID1); /* never changes: clients know nodes by it */
    topology_node_id("test", UINT32_MAX, b);
    assert_string_equal(b, "ffffffff" TAIL);
    topology_node_id("tesu", 1, b);
    assert_string_not_equal(a, b);
    assert_int_equal(strlen(b), TOPOLOGY_NODE_ID_SIZE);
}

TEST(a_leader_out_of_reach_is_none) {
    struct status status = three_nodes();
    assert_int_equal(topology_leader(&status, 0), 1);
    assert_int_equal(topology_leader(&status, 1), 3);
    status.nodes[2].connected = false;
    assert_int_equal(topology_leader(&status, 1), 0);
    status.shards[1].leader = 0;
    assert_int_equal(topology_leader(&status, 1), 0);
    status.shards[1].leader = 9; /* not among the configuration's nodes */
    assert_int_equal(topology_leader(&status, 1), 0);
}

TEST(slots) {
    struct status status = three_nodes();
    topology_write_slots(&text, &status, 1, 2);
    assert_string_equal(taken(), "*1\r\n*5\r\n:0\r\n:16383\r\n"
                                 "*4\r\n$3\r\n::1\r\n:7103\r\n$40\r\n" ID3 "\r\n*0\r\n"
                                 "*4\r\n$8\r\n10.0.0.1\r\n:7101\r\n$40\r\n" ID1 "\r\n*0\r\n"
                                 "*4\r\n$11\r\nkv2.example\r\n:7102\r\n$40\r\n" ID2 "\r\n*0\r\n");
    status.nodes[0].connected = false;
    topology_write_slots(&text, &status, 1, 3);
    assert_string_equal(taken(), "*1\r\n*4\r\n:0\r\n:16383\r\n"
                                 "*4\r\n$3\r\n::1\r\n:7103\r\n$40\r\n" ID3 "\r\n%0\r\n"
                                 "*4\r\n$11\r\nkv2.example\r\n:7102\r\n$40\r\n" ID2 "\r\n%0\r\n");
    /* Nobody to be seen leads: this node takes commands and keeps them for a while. */
    status.nodes[2].connected = false;
    topology_write_slots(&text, &status, 1, 2);
    assert_string_equal(taken(), "*1\r\n*3\r\n:0\r\n:16383\r\n"
                                 "*4\r\n$11\r\nkv2.example\r\n:7102\r\n$40\r\n" ID2 "\r\n*0\r\n");
}

#define SHARDS_NODE(header, id, port, host, role, offset, health)                                  \
    header "$2\r\nid\r\n$40\r\n" id "\r\n$4\r\nport\r\n:" port "\r\n$2\r\nip\r\n" host             \
           "\r\n$8\r\nendpoint\r\n" host "\r\n$4\r\nrole\r\n" role                                 \
           "\r\n$18\r\nreplication-offset\r\n:" offset "\r\n$6\r\nhealth\r\n" health "\r\n"

TEST(shards) {
    struct status status = three_nodes();
    status.nodes[0].connected = false;
    topology_write_shards(&text, &status, 1, 2);
    assert_string_equal(
        taken(),
        "*1\r\n*4\r\n$5\r\nslots\r\n*2\r\n:0\r\n:16383\r\n$5\r\nnodes\r\n*3\r\n" SHARDS_NODE(
            "*14\r\n", ID3, "7103", "$3\r\n::1", "$6\r\nmaster", "50", "$6\r\nonline")
            SHARDS_NODE("*14\r\n", ID1, "7101", "$8\r\n10.0.0.1", "$7\r\nreplica", "50",
                        "$4\r\nfail") SHARDS_NODE("*14\r\n", ID2, "7102", "$11\r\nkv2.example",
                                                  "$7\r\nreplica", "48", "$6\r\nonline"));
    status.n_nodes = 2;
    status.nodes[0].connected = true;
    topology_write_shards(&text, &status, 0, 3);
    assert_string_equal(
        taken(),
        "*1\r\n%2\r\n$5\r\nslots\r\n*2\r\n:0\r\n:16383\r\n$5\r\nnodes\r\n*2\r\n" SHARDS_NODE(
            "%7\r\n", ID1, "7101", "$8\r\n10.0.0.1", "$6\r\nmaster", "0", "$6\r\nonline")
            SHARDS_NODE("%7\r\n", ID2, "7102", "$11\r\nkv2.example", "$7\r\nreplica", "0",
                        "$6\r\nonline"));
}

TEST(nodes) {
    struct status status = three_nodes();
    status.nodes[0].connected = false;
    topology_write_nodes(&text, &status, 1);
    assert_string_equal(taken(),
                        ID1 " 10.0.0.1:7101@7201 slave,fail? " ID3 " 0 0 7 disconnected\n" ID2
                            " kv2.example:7102@7202 myself,slave " ID3 " 0 0 7 connected\n" ID3
                            " ::1:7103@7203 master - 0 0 7 connected 0-16383\n");
    status.nodes[2].connected = false;
    topology_write_nodes(&text, &status, 1);
    assert_string_equal(taken(),
                        ID1 " 10.0.0.1:7101@7201 slave,fail? " ID2 " 0 0 7 disconnected\n" ID2
                            " kv2.example:7102@7202 myself,master - 0 0 7 connected 0-16383\n" ID3
                            " ::1:7103@7203 slave,fail? " ID2 " 0 0 7 disconnected\n");
}

TEST(the_longest_host_fits) {
    struct status status = three_nodes();
    memset(status.nodes[2].client.host, 'h', CONFIG_HOST_SIZE - 1);
    status.nodes[2].id = UINT32_MAX;
    status.shards[1].leader = UINT32_MAX;
    status.shards[1].term = UINT64_MAX;
    status.nodes[2].client.port = UINT16_MAX;
    status.nodes[2].peer.port = UINT16_MAX;
    topology_write_nodes(&text, &status, 1);
    assert_non_null(strstr(taken(), "hhh:65535@65535 master - 0 0 18446744073709551615 connected "
                                    "0-16383\n"));
}

TEST(info) {
    struct status status = three_nodes();
    topology_write_info(&text, &status, 1);
    assert_string_equal(
        taken(), "cluster_enabled:1\r\ncluster_state:ok\r\ncluster_slots_assigned:16384\r\n"
                 "cluster_slots_ok:16384\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
                 "cluster_known_nodes:3\r\ncluster_size:1\r\ncluster_current_epoch:7\r\n"
                 "cluster_my_epoch:7\r\ncluster_stats_messages_sent:0\r\n"
                 "cluster_stats_messages_received:0\r\n"
                 "total_cluster_links_buffer_limit_exceeded:0\r\n");
    status.shards[1].leader = 0;
    topology_write_info(&text, &status, 1);
    const char *words = taken();
    assert_non_null(strstr(words, "cluster_state:fail\r\n"));
    assert_non_null(strstr(words, "cluster_slots_ok:0\r\ncluster_slots_pfail:16384\r\n"));
}

TEST(map) {
    struct status status = three_nodes();
    status.nodes[0].connected = false;
    topology_write_map(&text, &status, &(struct slot_map){.n_bootstrap_shards = 2}, 3);
    assert_string_equal(taken(), "%5\r\n$7\r\ncluster\r\n$4\r\ntest\r\n$4\r\nself\r\n:2\r\n"
                                 "$6\r\nshards\r\n:2\r\n$5\r\nnodes\r\n*3\r\n"
                                 "*4\r\n:1\r\n$8\r\n10.0.0.1\r\n:7101\r\n:0\r\n"
                                 "*4\r\n:2\r\n$11\r\nkv2.example\r\n:7102\r\n:1\r\n"
                                 "*4\r\n:3\r\n$3\r\n::1\r\n:7103\r\n:1\r\n"
                                 "$7\r\nleaders\r\n*2\r\n:0\r\n:3\r\n");
    topology_write_map(&text, &status, &(struct slot_map){.n_bootstrap_shards = 2}, 2);
    assert_memory_equal(taken(), "*10\r\n", 5);
}

TEST(map_of_more_nodes_than_released_clients_take) {
    static struct status_shard shards[2];
    static struct status status = {
        .cluster = "test", .node_id = 70, .n_shards = 2, .shards = shards};
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        status.nodes[i] = (struct status_node){.id = i + 1, .client = {.host = "h", .port = 1}};
    }
    status.shards[0].leader = 100;
    status.shards[1].leader = 5;
    status.n_nodes = LIMIT_NODES;
    topology_write_map(&text, &status, &(struct slot_map){.n_bootstrap_shards = 2}, 3);
    const char *words = taken();
    assert_memory_equal(words, "%6\r\n", 4);
#define LISTED(id) "*4\r\n:" id "\r\n$1\r\nh\r\n:1\r\n:0\r\n"
    assert_non_null(
        strstr(words, "\nnodes\r\n*64\r\n" LISTED("70") LISTED("5") LISTED("100") LISTED("1")));
    assert_non_null(strstr(words, LISTED("62") "$7\r\nleaders\r\n"));
    assert_non_null(strstr(words, "\nmore_nodes\r\n*68\r\n" LISTED("63")));
    status.n_nodes = TOPOLOGY_NODES;
    topology_write_map(&text, &status, &(struct slot_map){.n_bootstrap_shards = 2}, 3);
    words = taken();
    assert_non_null(strstr(words, "\nnodes\r\n*64\r\n" LISTED("1") LISTED("2")));
    assert_null(strstr(words, "more_nodes"));
}

TEST(replicas_are_those_that_have_the_shard) {
    static struct status status;
    status = three_nodes();
    status.replicas = 3;
    status.shards[1].n_members = 2;
    status.shards[1].members[0] = (struct status_member){.id = 3, .is_voter = true};
    status.shards[1].members[1] = (struct status_member){.id = 1}; /* is being filled */
    topology_write_slots(&text, &status, 1, 2);
    assert_string_equal(taken(), "*1\r\n*3\r\n:0\r\n:16383\r\n"
                                 "*4\r\n$3\r\n::1\r\n:7103\r\n$40\r\n" ID3 "\r\n*0\r\n");
    topology_write_nodes(&text, &status, 1);
    assert_string_equal(taken(), ID2 " kv2.example:7102@7202 myself,master - 0 0 7 connected\n" ID3
                                     " ::1:7103@7203 master - 0 0 7 connected 0-16383\n");
    topology_write_info(&text, &status, 1);
    assert_non_null(strstr(taken(), "cluster_known_nodes:2\r\n"));
    status.shards[1].members[1].is_voter = true;
    topology_write_shards(&text, &status, 1, 2);
    const char *words = taken();
    assert_non_null(strstr(words, "$5\r\nnodes\r\n*2\r\n"));
    assert_non_null(strstr(words, ID1));
    assert_null(strstr(words, ID2));
}
