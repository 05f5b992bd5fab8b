#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/config.h"
#include "node/config/secret_file.h"
#include "node/sessions/auth/credentials.h"
#include "tests/unit/test.h"

#define NODES                                                                                      \
    "node = 1 127.0.0.1:7101 127.0.0.1:7201\n"                                                     \
    "node = 2 127.0.0.1:7102 127.0.0.1:7202\n"                                                     \
    "node = 3 127.0.0.1:7103 127.0.0.1:7203\n"
#define MINIMAL "cluster = test\nnode_id = 2\ndata_dir = /tmp/x\n" NODES

static struct config config;
static struct error error;

static enum error_code parse_within(uint64_t memory_limit, const char *text) {
    config_init(&config);
    config.memory_limit = memory_limit;
    error.message[0] = '\0';
    enum error_code code = config_parse(&config, "node.conf", slice_of(text), &error);
    return code != ERROR_NONE ? code : config_finish(&config, &error);
}

static enum error_code parse(const char *text) {
    return parse_within(0, text);
}

static void assert_refused(const char *text, const char *message) {
    assert_int_not_equal(parse(text), ERROR_NONE);
    assert_string_equal(error.message, message);
}

TEST(minimal_file_takes_the_defaults) {
    assert_int_equal(parse(MINIMAL), ERROR_NONE);
    assert_string_equal(config.cluster, "test");
    assert_int_equal(config.node_id, 2);
    assert_int_equal(config.n_nodes, 3);
    assert_string_equal(config.listen.host, "127.0.0.1");
    assert_int_equal(config.listen.port, 7102);
    assert_int_equal(config.peer_listen.port, 7202);
    assert_int_equal(config.http_listen.port, 7301);
    assert_int_equal(config.shards, 8);
    assert_int_equal(config.heartbeat_ms, 50);
    assert_int_equal(config.election_ms, 500);
    assert_int_equal(config.request_timeout_ms, 5000);
    assert_int_equal(config.max_connections, LIMIT_CONNECTIONS_DEFAULT);
    assert_int_equal(config.max_value, LIMIT_VALUE_SIZE_DEFAULT);
    assert_int_equal(config.default_quota, LIMIT_QUOTA_DEFAULT);
    assert_int_equal(config.segment_size, LIMIT_SEGMENT_SIZE_DEFAULT);
    assert_int_equal(config.max_pipeline, 1024);
    assert_int_equal(config.max_memory_inflight, 256 * MIB);
    assert_int_equal(config.max_memory, 4 * GIB);
    assert_int_equal(config.max_output, 8 * MIB);
    assert_int_equal(config.max_connections_per_project, 0);
    assert_int_equal(config.requests_per_second, 0);
    assert_int_equal(config.idle_timeout_ms, 0);
    assert_int_equal(config.receive_timeout_ms, 30000);
    assert_int_equal(config.send_timeout_ms, 60000);
    assert_int_equal(config.trailing_entries, 4096);
    assert_int_equal(config.min_free_disk, 64 * MIB);
    assert_true(config.rebalance);
    assert_false(config.redirect);
    assert_false(config.insecure_listen);
    assert_int_equal(config.auth, CONFIG_AUTH_OFF);
    assert_int_equal(config.log_level, SAY_INFO);
    assert_int_equal(config_find_node(&config, 3)->peer.port, 7203);
    assert_null(config_find_node(&config, 4));
}

TEST(units_comments_and_overrides) {
    assert_int_equal(
        parse("# a comment\r\n\n  max_value=8 MiB # inline\r\nelection_ms = 2s\n"
              "heartbeat_ms = 100ms\nlog_level = debug\nrebalance = no\nredirect = yes\n"
              "log_cache = 4096KiB\n"
              "listen = [::1]:7000\n" MINIMAL),
        ERROR_NONE);
    assert_int_equal(config.max_value, 8 * MIB);
    assert_int_equal(config.election_ms, 2000);
    assert_int_equal(config.heartbeat_ms, 100);
    assert_int_equal(config.log_cache, 4 * MIB);
    assert_int_equal(config.log_level, SAY_DEBUG);
    assert_false(config.rebalance);
    assert_true(config.redirect);
    assert_string_equal(config.listen.host, "::1");
    char text[CONFIG_HOST_SIZE + 8];
    config_format_address(&config.listen, text, sizeof text);
    assert_string_equal(text, "[::1]:7000");

    assert_int_equal(config_set(&config, "max_value=1MiB", &error), ERROR_NONE);
    assert_int_equal(config.max_value, MIB);
    assert_int_not_equal(config_set(&config, "max_value=1TiB", &error), ERROR_NONE);
    assert_string_equal(error.message,
                        "--set max_value=1TiB: max_value = '1TiB': expected a size from 1 to "
                        "64MiB (units: KiB, MiB, GiB)");
}

TEST(files_as_people_save_them) {
    assert_int_equal(parse("\xEF\xBB\xBF"
                           "Data-Dir = \"/srv/my # data\"\r\n"
                           "NODE_ID = '2' # here\r\ncluster = test\r\n" NODES),
                     ERROR_NONE);
    assert_string_equal(config.data_dir, "/srv/my # data");
    assert_int_equal(config.node_id, 2);
}

static enum error_code set_variable(const char *variable) {
    char *environment[] = {(char *)"HOME=/root", (char *)variable, NULL};
    return config_set_environment(&config, environment, &error);
}

TEST(environment) {
    assert_int_equal(parse("shards = 4\n" MINIMAL), ERROR_NONE);
    assert_int_equal(set_variable("INVOKE_KVD_SHARDS=16"), ERROR_NONE);
    assert_int_equal(config.shards, 16);
    assert_int_equal(set_variable("INVOKE_KVD_SHARDS="), ERROR_NONE);
    assert_int_equal(config.shards, 16);
    assert_int_equal(set_variable("INVOKE_KVD_NODE=7 a:1 a:2, 8 b:1 b:2,\n9 c:1 c:2\n"),
                     ERROR_NONE);
    assert_int_equal(config.n_nodes, 3);
    assert_int_equal(config_find_node(&config, 9)->peer.port, 2);
    assert_null(config_find_node(&config, 1));
    assert_int_equal(set_variable("INVOKE_KVD_PORT_7101_TCP=tcp://10.0.0.1:7101"), ERROR_NONE);
    assert_int_equal(set_variable("INVOKE_KVD_SERVICE_TOKEN_FILE=/t"), ERROR_NONE);
    assert_string_equal(config.service_token_file, "/t");
    assert_int_not_equal(set_variable("INVOKE_KVD_SHARD=3"), ERROR_NONE);
    assert_string_equal(error.message,
                        "$INVOKE_KVD_SHARD: unknown key 'SHARD'; did you mean 'shards'?");
    assert_int_not_equal(set_variable("INVOKE_KVD_NODE=1 a"), ERROR_NONE);
    assert_non_null(strstr(error.message, "$INVOKE_KVD_NODE: node = '1 a': the client address"));
}

TEST(bad_lines_name_place_key_value_and_range) {
    assert_refused("\nshard = 3\n", "node.conf:2: unknown key 'shard'; did you mean 'shards'?");
    assert_refused("lisetn = 127.0.0.1:1\n",
                   "node.conf:1: unknown key 'lisetn'; did you mean 'listen'?");
    assert_refused("shards\n", "node.conf:1: expected `key = value`");
    assert_refused("shards = 1025\n",
                   "node.conf:1: shards = '1025': expected a number from 1 to 1024");
    assert_refused("shards = 0\n", "node.conf:1: shards = '0': expected a number from 1 to 1024");
    assert_refused("shards = -1\n", "node.conf:1: shards = '-1': expected a number from 1 to 1024");
    assert_refused("shards = 4 KiB\n",
                   "node.conf:1: shards = '4 KiB': expected a number from 1 to 1024");
    assert_refused("max_value = 99999999999999999999\n",
                   "node.conf:1: max_value = '99999999999999999999': expected a size from 1 to "
                   "64MiB (units: KiB, MiB, GiB)");
    assert_refused("max_value = 18446744073709551615GiB\n",
                   "node.conf:1: max_value = '18446744073709551615GiB': expected a size from 1 to "
                   "64MiB (units: KiB, MiB, GiB)");
    assert_refused("listen = localhost:70000\n",
                   "node.conf:1: listen = 'localhost:70000': expected HOST:PORT with a port of 1 "
                   "to 65535");
    assert_refused("listen = localhost\n",
                   "node.conf:1: listen = 'localhost': expected HOST:PORT with a port of 1 to "
                   "65535");
    assert_refused("rebalance = maybe\n", "node.conf:1: rebalance = 'maybe': expected yes or no");
    assert_refused("log_level = loud\n",
                   "node.conf:1: log_level = 'loud': expected error, warn, info or debug");
    assert_refused("cluster = a b\n",
                   "node.conf:1: cluster = 'a b': expected 1 to 64 letters, digits, dots, "
                   "underscores or hyphens");
    assert_refused("cluster = a\n\ncluster = b\n",
                   "node.conf:3: cluster = 'b': the key was already set in line 1");
}

TEST(bad_nodes) {
    assert_refused(
        "node = 1 a:1 b:2\nnode = 1 c:1 d:2\n",
        "node.conf:2: node = '1 c:1 d:2': this id was already assigned to node 1 in line "
        "1");
    assert_refused("node = 1 a:1 b:2\nnode = 2 a:1 d:2\n",
                   "node.conf:2: node = '2 a:1 d:2': an address was already assigned to node 1 in "
                   "line 1");
    assert_refused("node = 0 a:1 b:2\n",
                   "node.conf:1: node = '0 a:1 b:2': expected ID CLIENT_HOST:PORT "
                   "PEER_HOST:PORT; the id is a number from 1 to 4294967295");
    assert_refused("node = 1 a:0 b:2\n",
                   "node.conf:1: node = '1 a:0 b:2': the client address must be HOST:PORT with a "
                   "port of 1 to 65535");
    assert_refused("node = 1 a:1\n",
                   "node.conf:1: node = '1 a:1': the peer address must be HOST:PORT with a port "
                   "of 1 to 65535, and nothing but `reader` may follow it");
    assert_refused("node = 1 a:1 b:2 writer\n",
                   "node.conf:1: node = '1 a:1 b:2 writer': the peer address must be HOST:PORT "
                   "with a port of 1 to 65535, and nothing but `reader` may follow it");
}

/* `n` lines from node `first` on. */
static void add_nodes(char text[8192], int first, int n, const char *end) {
    for (int i = first; i < first + n; i++) {
        char line[64];
        snprintf(line, sizeof line, "node = %d h%d:1 h%d:2%s\n", i, i, i, end);
        strcat(text, line);
    }
}

TEST(as_many_nodes_as_there_may_be) {
    char text[8192] = "";
    add_nodes(text, 1, 101, "");
    assert_refused(text, "node.conf:101: node = '101 h101:1 h101:2': a cluster has at most 100 "
                         "voting nodes and 32 read replicas");
    text[0] = '\0';
    add_nodes(text, 1, 33, " reader");
    assert_refused(text, "node.conf:33: node = '33 h33:1 h33:2 reader': a cluster has at most 100 "
                         "voting nodes and 32 read replicas");
    strcpy(text, "cluster = a\nnode_id = 2\ndata_dir = /x\ninsecure_listen = yes\n");
    add_nodes(text, 1, 16, "");
    add_nodes(text, 101, 32, " reader");
    assert_int_equal(parse(text), ERROR_NONE);
    add_nodes(text, 17, 84, "");
    assert_int_equal(parse(text), ERROR_INVALID);
    assert_non_null(strstr(error.message, "a shard can have at most 16; set replicas = 3"));
    strcat(text, "replicas = 2\n");
    assert_int_equal(parse(text), ERROR_INVALID);
    assert_non_null(strstr(error.message, "too few to survive a node failure"));
    text[strlen(text) - 2] = '3';
    assert_int_equal(parse(text), ERROR_NONE);
    assert_int_equal(config.n_nodes, LIMIT_NODES);
    assert_int_equal(config_count_nodes(&config, CONFIG_ROLE_READER), LIMIT_READ_REPLICAS);
    assert_int_equal(config.role, CONFIG_ROLE_VOTER);
    assert_false(config.join);
}

#define READS "node = 4 127.0.0.1:7104 127.0.0.1:7204"

TEST(a_reader_says_so_in_either_place) {
    static const char *const files[] = {"role = reader\n" READS "\n", READS " reader\n",
                                        "role = reader\n" READS " READER\n"};
    char text[1024];
    for (size_t i = 0; i < 3; i++) {
        snprintf(text, sizeof text, "cluster = a\nnode_id = 4\ndata_dir = /x\n" NODES "%s",
                 files[i]);
        assert_int_equal(parse(text), ERROR_NONE);
        assert_int_equal(config.role, CONFIG_ROLE_READER);
        assert_int_equal(config_find_node(&config, 4)->role, CONFIG_ROLE_READER);
        assert_int_equal(config_find_node(&config, 1)->role, CONFIG_ROLE_VOTER);
        assert_true(config.join);
    }
    assert_refused("role = voter\ncluster = a\nnode_id = 4\ndata_dir = /x\n" NODES READS
                   " reader\n",
                   "node.conf:1: role = 'voter' conflicts with the `node` line of node 4, which "
                   "ends in `reader`");
    assert_refused("role = reader\ncluster = a\nnode_id = 4\ndata_dir = /x\n" READS "\n",
                   "node.conf:1: role = 'reader': a read replica needs at least one "
                   "`node` line for a voter");
}

TEST(checks_across_keys) {
    assert_refused("cluster = a\nnode_id = 1\n" NODES,
                   "node.conf: the key 'data_dir' is missing; expected a path of at most 1023 "
                   "bytes");
    assert_refused("cluster = a\nnode_id = 7\ndata_dir = /x\n" NODES,
                   "node.conf:2: node_id = '7': no `node` line has this id; add `node = 7 "
                   "CLIENT_HOST:PORT PEER_HOST:PORT`");
    assert_refused("election_ms = 199\n" MINIMAL,
                   "node.conf:1: election_ms = '199': must be at least 4 times heartbeat_ms (50 "
                   "ms), so at least 200 ms");
    assert_refused("http_listen = 127.0.0.1:7102\n" MINIMAL,
                   "node.conf:1: http_listen = '127.0.0.1:7102': the same address as listen");
    assert_int_not_equal(parse("peer_listen = 0.0.0.0:7202\n" MINIMAL), ERROR_NONE);
    assert_non_null(strstr(error.message, "node.conf:1: peer_listen = '0.0.0.0:7202': not a "
                                          "loopback address"));
    assert_int_equal(parse("peer_listen = 0.0.0.0:7202\ninsecure_listen = yes\n" MINIMAL),
                     ERROR_NONE);
}

TEST(many_shards_share_the_memory) {
    assert_int_equal(parse("shards = 32\n" MINIMAL), ERROR_NONE);
    assert_int_equal(config.shard_cache, 64 * MIB);
    assert_int_equal(parse("shards = 64\n" MINIMAL), ERROR_NONE);
    assert_int_equal(config.shard_cache, 32 * MIB);
    assert_int_equal(config.feed_history, 4 * MIB);
    assert_int_equal(parse("shards = 64\nmax_memory = 2GiB\nfeed_history = 8MiB\n" MINIMAL),
                     ERROR_NONE);
    assert_int_equal(config.shard_cache, 7 * MIB);
    assert_int_equal(config.feed_history, 8 * MIB);
    assert_int_equal(parse("shards = 1024\n" MINIMAL), ERROR_NONE);
    assert_int_equal(config.shard_cache, 2 * MIB);
    assert_int_equal(config.feed_history, 256 * KIB);
    assert_int_equal(parse("shards = 64\nshard_cache = 64MiB\n" MINIMAL), ERROR_INVALID);
}

TEST(the_defaults_fit_the_memory_of_the_process) {
    for (uint64_t limit = 512 * MIB; limit < 64 * GIB; limit += limit / 7) {
        assert_int_equal(parse_within(limit, MINIMAL), ERROR_NONE);
        assert_true(config_needed_memory(&config) <= limit);
        assert_true(config.feed_history / 4 >= LIMIT_MESSAGE_SIZE);
        assert_int_equal(parse_within(2 * limit, "shards = 1024\n" MINIMAL), ERROR_NONE);
        assert_true(config_needed_memory(&config) <= 2 * limit);
    }
    assert_int_equal(config.max_memory, 4 * GIB);
    assert_int_equal(parse_within(768 * MIB, "max_memory = 512MiB\n" MINIMAL), ERROR_NONE);
    assert_int_equal(config_budget_bytes(&config), 192 * MIB);
    assert_int_equal(config_needed_memory(&config), 768 * MIB);
}

/* Returns the memory for the node's own limits, all reached at once, and for its scripts. */
static uint64_t sum_of_limits(uint64_t limit, unsigned n_nodes, unsigned replicas) {
    assert_int_equal(parse_within(limit, MINIMAL), ERROR_NONE);
    config.n_nodes = n_nodes;
    config.replicas = replicas;
    uint64_t sum = config_cluster_bytes(&config) + config.script_memory;
    assert_true(sum <= config_needed_memory(&config));
    return sum;
}

TEST(the_limits_together_fit_the_memory_of_the_process) {
    for (uint64_t limit = 640 * MIB; limit < 64 * GIB; limit += limit / 7) {
        uint64_t sum = sum_of_limits(limit, 3, 0);
        assert_true(sum + config_budget_bytes(&config) <= limit);
        assert_true(sum_of_limits(limit, 5, 0) <= limit);
        assert_true(limit < 2 * GIB || sum_of_limits(limit, 9, 3) <= limit);
    }
    assert_true(sum_of_limits(512 * MIB, 3, 0) <= 512 * MIB);
    assert_true(sum_of_limits(GIB, 8, 0) <= GIB);
    assert_true(sum_of_limits(GIB, 4, 3) <= GIB);
    assert_int_equal(config_script_queue_bytes(&config), 64 * MIB);
    assert_int_equal(config_large_result_bytes(&config), 81 * MIB);
    assert_true(sum_of_limits(GIB, 16, 3) > GIB); /* The node warns. */
}

/* docs/configuration.md states this rule, because the peers' queues have a constant size. */
TEST(the_defaults_fit_with_any_number_of_nodes) {
    for (unsigned n_nodes = 1; n_nodes <= LIMIT_NODES; n_nodes++) {
        for (unsigned replicas = 0; replicas <= 3; replicas += 3) {
            uint64_t least = (n_nodes + (replicas > 0 ? 4 : 1)) * 128 * MIB;
            least = least > 512 * MIB ? least : 512 * MIB;
            for (uint64_t limit = least; limit < 64 * GIB; limit += limit / 7) {
                (void)sum_of_limits(limit, n_nodes, replicas);
                assert_true(config_needed_memory(&config) <= limit);
            }
        }
    }
}

TEST(settings_beyond_the_memory_of_the_process_stay_valid) {
    const char *texts[] = {"max_memory = 4GiB\n" MINIMAL, "shard_cache = 256MiB\n" MINIMAL,
                           "script_memory = 1GiB\n" MINIMAL, "max_memory_inflight = 2GiB\n" MINIMAL,
                           "max_memory = 0\nlog_cache = 1GiB\n" MINIMAL};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_int_equal(parse_within(GIB, texts[i]), ERROR_NONE);
        assert_true(config_needed_memory(&config) > GIB);
        assert_true(config_budget_bytes(&config) <= GIB / 4);
    }
}

TEST(ceiling_of_memory) {
    assert_int_equal(parse("max_memory = 0\n" MINIMAL), ERROR_NONE);
    assert_refused("max_memory = 300MiB\nshard_cache = 64MiB\n" MINIMAL,
                   "node.conf:1: max_memory = '314572800': must be at least 920MiB, which is 1.5 "
                   "times the sum of log_cache, each shard's shard_cache and feed_history, "
                   "and a fixed overhead of 64MiB; raise max_memory or lower these settings");
    assert_int_not_equal(parse("shards = 64\nshard_cache = 1GiB\n" MINIMAL), ERROR_NONE);
    assert_non_null(strstr(error.message, "' (its highest default): must be at least"));
    assert_int_equal(parse("max_memory = 300MiB\nshard_cache = 2MiB\n" MINIMAL), ERROR_NONE);
    assert_int_equal(config.max_memory, 300 * MIB);
    assert_refused("requests_per_second = 1000001\n" MINIMAL,
                   "node.conf:1: requests_per_second = '1000001': expected a number from 0 to "
                   "1000000");
    assert_refused("receive_timeout_ms = 99\n" MINIMAL,
                   "node.conf:1: receive_timeout_ms = '99': expected a time from 100 ms to 3600000 "
                   "ms (units: ms, s)");
}

TEST(auth) {
    assert_int_equal(parse("auth = OFF\n" MINIMAL), ERROR_NONE);
    assert_int_equal(config.auth, CONFIG_AUTH_OFF);
    assert_int_equal(parse("auth = required\nadmin_token_file = /a\nlisten = 0.0.0.0:7102\n"
                           "service_token_file = /b\n" MINIMAL),
                     ERROR_NONE);
    assert_int_equal(config.auth, CONFIG_AUTH_REQUIRED);
    assert_string_equal(config.admin_token_file, "/a");
    assert_string_equal(config.service_token_file, "/b");
    /* It is clients that authenticate, not peers. */
    assert_int_not_equal(
        parse("auth = required\nadmin_token_file = /a\npeer_listen = 0.0.0.0:7202\n" MINIMAL),
        ERROR_NONE);
    assert_refused("auth = maybe\n" MINIMAL,
                   "node.conf:1: auth = 'maybe': expected off or required");
    assert_refused("auth = required\n" MINIMAL,
                   "node.conf:1: auth = 'required': nobody could create projects or tokens; set "
                   "admin_token_file, service_token_file or both");
    assert_refused("service_token_file = /a\n" MINIMAL,
                   "node.conf:1: service_token_file: has no effect while auth = off; set auth = "
                   "required");
}

#define TLS_FILES "tls_cert = /c\ntls_key = /k\n"
#define PEER_TLS_FILES "peer_tls_cert = /c\npeer_tls_key = /k\npeer_tls_ca = /a\n"

TEST(tls) {
    assert_int_equal(parse(MINIMAL), ERROR_NONE);
    assert_int_equal(config.tls, CONFIG_TLS_OFF);
    assert_int_equal(config.tls_clients, CONFIG_TLS_OFF);
    assert_int_equal(config.peer_tls, CONFIG_TLS_OFF);
    assert_int_equal(parse("tls = Optional\n" TLS_FILES MINIMAL), ERROR_NONE);
    assert_int_equal(config.tls, CONFIG_TLS_OPTIONAL);
    assert_int_equal(
        parse("tls = required\ntls_clients = required\ntls_ca = /a\n" TLS_FILES
              "peer_tls = required\npeer_listen = 0.0.0.0:7202\n" PEER_TLS_FILES MINIMAL),
        ERROR_NONE);
    assert_int_equal(config.tls, CONFIG_TLS_REQUIRED);
    assert_int_equal(config.tls_clients, CONFIG_TLS_REQUIRED);
    assert_int_equal(config.peer_tls, CONFIG_TLS_REQUIRED);
    assert_string_equal(config.tls_key, "/k");
    assert_string_equal(config.peer_tls_ca, "/a");
    assert_refused("tls = maybe\n" MINIMAL,
                   "node.conf:1: tls = 'maybe': expected off, optional or required");
    assert_refused("tls = required\ntls_cert = /c\n" MINIMAL,
                   "node.conf:1: tls is enabled: set tls_key as well, see docs/security.md");
    assert_refused("tls_key = /k\n" MINIMAL, "node.conf:1: tls_key: has no effect while tls = off");
    assert_refused("tls_clients = required\n" MINIMAL,
                   "node.conf:1: tls_clients: has no effect while tls = off");
    assert_refused("tls = required\ntls_clients = optional\n" TLS_FILES MINIMAL,
                   "node.conf:2: tls_clients is enabled: set tls_ca as well, see docs/security.md");
    assert_refused("tls = required\ntls_ca = /a\n" TLS_FILES MINIMAL,
                   "node.conf:2: tls_ca: has no effect while tls_clients = off");
    assert_refused(
        "peer_tls = required\npeer_tls_cert = /c\npeer_tls_key = /k\n" MINIMAL,
        "node.conf:1: peer_tls is enabled: set peer_tls_ca as well, see docs/security.md");
    /* Encrypted is not authenticated, and optional is not required. */
    assert_int_not_equal(parse("tls = required\nlisten = 0.0.0.0:7102\n" TLS_FILES MINIMAL),
                         ERROR_NONE);
    assert_int_not_equal(
        parse("peer_tls = optional\npeer_listen = 0.0.0.0:7202\n" PEER_TLS_FILES MINIMAL),
        ERROR_NONE);
}

static void write_file(const char *path, const char *text, mode_t mode) {
    FILE *out = fopen(path, "w");
    assert_non_null(out);
    fputs(text, out);
    fclose(out);
    assert_int_equal(chmod(path, mode), 0);
}

static void assert_file_refused(const char *reason) {
    struct credentials credentials;
    assert_int_not_equal(credentials_load(&credentials, &config, &error), ERROR_NONE);
    assert_non_null(strstr(error.message, "admin_token_file = '"));
    if (strstr(error.message, reason) == NULL) {
        fail_msg("%s", error.message);
    }
    assert_null(strstr(error.message, "0123456789"));
}

TEST(credential_files) {
    char dir[] = "/tmp/test_config.XXXXXX";
    char path[64];
    char long_secret[CREDENTIAL_SIZE_MAX + 2];
    struct credentials credentials;
    uint8_t digest[SECRET_DIGEST_SIZE];
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/admin", dir);
    config_init(&config);
    assert_int_equal(credentials_load(&credentials, &config, &error), ERROR_NONE);
    assert_false(credentials.required || credentials.has_admin || credentials.has_service);
    config.auth = CONFIG_AUTH_REQUIRED;
    snprintf(config.admin_token_file, sizeof config.admin_token_file, "%s", path);
    assert_file_refused("No such file or directory");
    write_file(path, "0123456789abcdef\n", 0640);
    assert_file_refused("other users can read or modify the file (mode 640); run chmod 600 on it");
    write_file(path, "0123456789abcdef\n", 0604);
    assert_file_refused("chmod 600");
    write_file(path, "0123456789abcdef\n", 0600);
    assert_int_equal(credentials_load(&credentials, &config, &error), ERROR_NONE);
    assert_true(credentials.required && credentials.has_admin && !credentials.has_service);
    secret_digest(slice_of("0123456789abcdef"), digest);
    assert_memory_equal(credentials.admin, digest, sizeof digest);
    static const char *const bad[] = {"",
                                      "\n",
                                      "0123456789abcde\n",
                                      "0123456789 abcdef\n",
                                      "0123456789abcdef\n0123456789abcdef\n",
                                      "0123456789abcd\xc3\xa4\n"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        write_file(path, bad[i], 0600);
        assert_file_refused("one secret of 16 to 256 printable characters");
    }
    memset(long_secret, 'x', sizeof long_secret - 1);
    long_secret[sizeof long_secret - 1] = '\0';
    write_file(path, long_secret, 0600);
    assert_file_refused("one secret of 16 to 256 printable characters");
    write_file(path, long_secret + 1, 0600);
    assert_int_equal(credentials_load(&credentials, &config, &error), ERROR_NONE);
    unlink(path);
    snprintf(config.admin_token_file, sizeof config.admin_token_file, "%s", dir);
    assert_file_refused("not a regular file");
    rmdir(dir);
}

TEST(credentials_of_the_service_manager) {
    char dir[] = "/tmp/test_config.XXXXXX";
    char path[64];
    struct credentials credentials;
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/admin", dir);
    config_init(&config);
    config.auth = CONFIG_AUTH_REQUIRED;
    snprintf(config.admin_token_file, sizeof config.admin_token_file, "credential:admin");
    unsetenv("CREDENTIALS_DIRECTORY");
    assert_file_refused("$CREDENTIALS_DIRECTORY is not set");
    assert_file_refused("LoadCredential=admin:PATH");
    setenv("CREDENTIALS_DIRECTORY", "relative", 1);
    assert_file_refused("$CREDENTIALS_DIRECTORY is not set");
    setenv("CREDENTIALS_DIRECTORY", dir, 1);
    assert_file_refused("'credential:admin': cannot open it: No such file");
    write_file(path, "0123456789abcdef\n", 0644);
    assert_file_refused("chmod 600");
    write_file(path, "0123456789abcdef\n", 0400);
    assert_int_equal(credentials_load(&credentials, &config, &error), ERROR_NONE);
    assert_true(credentials.has_admin);
    static const char *const bad[] = {"", "..", ".", "a/b", "/etc/passwd", "../admin"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        snprintf(config.admin_token_file, sizeof config.admin_token_file, "credential:%s", bad[i]);
        assert_file_refused("expected credential:NAME");
    }
    unlink(path);
    rmdir(dir);
    unsetenv("CREDENTIALS_DIRECTORY");
}

TEST(who_may_read_a_secret) {
    const struct {
        uid_t owner;
        gid_t group;
        mode_t mode;
        uid_t user; /* who runs the node; its group is 7 */
        bool is_private;
    } cases[] = {
        {0, 0, 0600, 0, true},  {0, 0, 0400, 0, true},  {0, 0, 0640, 0, false},
        {0, 7, 0640, 0, false}, {5, 7, 0600, 5, true},  {5, 7, 0400, 5, true},
        {5, 7, 0440, 5, false}, {5, 7, 0600, 6, false}, {5, 7, 0600, 0, false},
        {0, 7, 0640, 5, true},  {0, 7, 0440, 5, true},  {0, 0, 0440, 5, true},
        {0, 8, 0640, 5, false}, {0, 7, 0660, 5, false}, {0, 7, 0644, 5, false},
        {0, 7, 0604, 5, false}, {0, 7, 0650, 5, false}, {0, 7, 0620, 5, false},
        {0, 7, 04640, 5, true}, {6, 7, 0640, 5, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct stat status = {
            .st_uid = cases[i].owner, .st_gid = cases[i].group, .st_mode = S_IFREG | cases[i].mode};
        if (secret_file_is_private(&status, cases[i].user, 7) != cases[i].is_private) {
            fail_msg("case %zu", i);
        }
    }
}

/* Every listener, in every form of an address. */
TEST(each_listener_keeps_to_loopback) {
    static const char *const keys[] = {"listen", "peer_listen", "http_listen"};
    static const char *const inside[] = {"127.0.0.1", "[::1]", "localhost"};
    static const char *const outside[] = {"0.0.0.0",          "[::]",        "192.0.2.1",
                                          "[::ffff:0.0.0.0]", "example.org", "[::ffff:127.0.0.1]"};
    char text[1024];
    for (unsigned k = 0; k < 3; k++) {
        for (unsigned i = 0; i < sizeof inside / sizeof inside[0]; i++) {
            snprintf(text, sizeof text, "%s = %s:7999\n" MINIMAL, keys[k], inside[i]);
            assert_int_equal(parse(text), ERROR_NONE);
        }
        for (unsigned i = 0; i < sizeof outside / sizeof outside[0]; i++) {
            snprintf(text, sizeof text, "%s = %s:7999\n" MINIMAL, keys[k], outside[i]);
            assert_int_equal(parse(text), ERROR_INVALID);
            assert_non_null(strstr(error.message, keys[k]));
            assert_non_null(strstr(error.message, "not a loopback address"));
            snprintf(text, sizeof text, "insecure_listen = yes\n%s = %s:7999\n" MINIMAL, keys[k],
                     outside[i]);
            assert_int_equal(parse(text), ERROR_NONE);
        }
    }
}

TEST(loopback) {
    const char *inside[] = {"127.0.0.1", "127.255.0.9", "::1", "0:0:0:0:0:0:0:1", "localhost"};
    const char *outside[] = {"0.0.0.0",
                             "10.0.0.1",
                             "::",
                             "128.0.0.1",
                             "127.0.0.300",
                             "127.1",
                             "127.0.0.1.nl",
                             "localhost.nl",
                             "::2",
                             "::127.0.0.1",
                             "::ffff:127.0.0.1",
                             "fe80::1",
                             "LOCALHOST.",
                             "ip6-localhost",
                             "::ffff:0.0.0.0",
                             "64:ff9b::7f01",
                             "1",
                             "2130706433"};
    struct config_address address = {.port = 1};
    for (unsigned i = 0; i < sizeof inside / sizeof inside[0]; i++) {
        snprintf(address.host, sizeof address.host, "%s", inside[i]);
        assert_true(config_is_loopback(&address));
    }
    for (unsigned i = 0; i < sizeof outside / sizeof outside[0]; i++) {
        snprintf(address.host, sizeof address.host, "%s", outside[i]);
        assert_false(config_is_loopback(&address));
    }
}

TEST(single) {
    assert_int_equal(config_default_single(&config, "/tmp", &error), ERROR_NONE);
    assert_int_equal(config_finish(&config, &error), ERROR_NONE);
    assert_int_equal(config.listen.port, 7101);
    assert_int_equal(config.peer_listen.port, 7201);
    assert_int_equal(config.http_listen.port, 7301);
    assert_string_equal(config.data_dir, "/tmp");
    char path[CONFIG_PATH_SIZE + 1];
    memset(path, 'a', sizeof path - 1);
    path[sizeof path - 1] = '\0';
    assert_int_equal(config_default_single(&config, path, &error), ERROR_TOOBIG);
}

TEST(data_dir) {
    char dir[] = "/tmp/test_config.XXXXXX";
    char file[64];
    assert_non_null(mkdtemp(dir));
    snprintf(file, sizeof file, "%s/node.conf", dir);
    config_init(&config);

    snprintf(config.data_dir, sizeof config.data_dir, "%s", dir);
    assert_int_equal(config_check_data_dir(&config, &error), ERROR_NONE);
    snprintf(config.data_dir, sizeof config.data_dir, "%s/new/", dir);
    assert_int_equal(config_check_data_dir(&config, &error), ERROR_NONE);
    snprintf(config.data_dir, sizeof config.data_dir, "%s/no/new", dir);
    assert_int_not_equal(config_check_data_dir(&config, &error), ERROR_NONE);
    assert_non_null(strstr(error.message, "it does not exist, and its parent cannot be used: No "
                                          "such file or directory"));

    FILE *out = fopen(file, "w");
    assert_non_null(out);
    fputs(MINIMAL, out);
    fclose(out);
    snprintf(config.data_dir, sizeof config.data_dir, "%s", file);
    assert_int_not_equal(config_check_data_dir(&config, &error), ERROR_NONE);
    assert_non_null(strstr(error.message, "this path is not a directory"));

    assert_int_equal(config_load(&config, file, &error), ERROR_NONE);
    assert_int_equal(config_finish(&config, &error), ERROR_NONE);
    unlink(file);
    assert_int_equal(config_load(&config, file, &error), ERROR_IO);
    assert_non_null(strstr(error.message, "No such file or directory"));
    assert_int_not_equal(config_load(&config, dir, &error), ERROR_NONE);
    rmdir(dir);
}

TEST(changes_are_told_by_when_they_count) {
    static struct config fresh;
    struct buffer names = {0};
    assert_int_equal(parse("slow_ms = 1s\nmax_connections = 5\n" MINIMAL), ERROR_NONE);
    fresh = config;
    /* As where the host allows fewer than the default. */
    fresh.max_pipeline--;
    config_write_changes(&config, &fresh, AT_START, &names);
    assert_int_equal(names.size, 0);
    assert_int_equal(parse("shards = 4\njoin = yes\nslow_ms = 1000\n" MINIMAL), ERROR_NONE);
    config_write_changes(&config, &fresh, AT_START, &names);
    assert_true(slice_equal(buffer_slice(&names), slice_of("max_connections")));
    names.size = 0;
    config_write_changes(&config, &fresh, AT_EMPTY_START, &names);
    assert_true(slice_equal(buffer_slice(&names), slice_of("join")));
    names.size = 0;
    config_write_changes(&config, &fresh, AT_FOUNDING, &names);
    assert_true(slice_equal(buffer_slice(&names), slice_of("shards")));
    buffer_free(&names);
}

/* The next line of a file of the source tree, without its end; NULL: no more. */
static char *next_line(FILE *file, char line[1024]) {
    char *text = fgets(line, 1024, file);
    if (text != NULL) {
        text[strcspn(text, "\n")] = '\0';
    }
    return text;
}

static FILE *open_source(const char *path) {
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    return file;
}

TEST(the_installed_example_is_valid) {
    char line[1024];
    struct buffer text = {0};
    FILE *file = open_source(SOURCE_DIR "/packaging/invoke-kvd.conf");
    while (next_line(file, line) != NULL) {
        if (line[0] == '#' && line[1] != ' ' && line[1] != '\0') {
            buffer_printf(&text, "%s\n", line + 1);
        }
    }
    fclose(file);
    buffer_put_u8(&text, '\0');
    if (parse((const char *)text.data) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
    assert_int_equal(config.n_nodes, 3);
    buffer_free(&text);
}

TEST(the_role_writes_keys_that_there_are) {
    char line[1024];
    unsigned found = 0;
    FILE *file = open_source(SOURCE_DIR "/ansible/roles/invoke_kv/templates/invoke-kvd.conf.j2");
    while (next_line(file, line) != NULL) {
        if (line[0] < 'a' || line[0] > 'z') {
            continue;
        }
        config_init(&config);
        if (config_set(&config, line, &error) != ERROR_NONE &&
            strstr(error.message, "unknown key") != NULL) {
            fail_msg("%s", error.message);
        }
        found++;
    }
    fclose(file);
    assert_true(found > 10);
}

/* Of a row "| `KEY` | VALUE: REMARK | ...". */
static void check_default(const char *row) {
    char name[64], value[64], assignment[160];
    struct buffer changed = {0};
    if (sscanf(row, "| `%63[^`]` | %63[^:| ]", name, value) == 2) {
        config_init(&config);
        struct config initial = config;
        snprintf(assignment, sizeof assignment, "%s=%s", name, value);
        if (config_set(&config, assignment, &error) != ERROR_NONE) {
            fail_msg("%s", error.message);
        }
        config_write_changes(&initial, &config, AT_START, &changed);
        config_write_changes(&initial, &config, AT_EMPTY_START, &changed);
        if (changed.size > 0) {
            fail_msg("the documentation has another default: %s", row);
        }
    }
}

TEST(defaults_stand_in_the_documentation) {
    char line[1024];
    glob_t pages;
    unsigned found = 0;
    assert_int_equal(glob(SOURCE_DIR "/docs/*.md", 0, NULL, &pages), 0);
    for (size_t i = 0; i < pages.gl_pathc; i++) {
        bool is_table = false;
        FILE *file = open_source(pages.gl_pathv[i]);
        while (next_line(file, line) != NULL) {
            if (is_table) {
                check_default(line);
                found++;
            }
            is_table = strncmp(line, "| key | default |", 17) == 0 || (is_table && line[0] == '|');
        }
        fclose(file);
    }
    globfree(&pages);
    assert_true(found > 10);
}

TEST(describe_lists_every_key) {
    struct buffer text = {0};
    config_describe(&text);
    buffer_put_u8(&text, 0);
    for (int i = 0; i < CONFIG_KEYS; i++) {
        char start[64];
        snprintf(start, sizeof start, "%s ", config_key_name((enum config_key)i));
        assert_non_null(strstr((char *)text.data, start));
    }
    buffer_free(&text);
}
