/* How a node becomes part of a cluster: it founds one together with all others, or it waits with an
 * empty log until it is added to one that is there. And who the others are. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/prng.h"
#include "node/process/logging.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "node/server/splits.h"
#include "protocol/node_info.h"
#include "protocol/reason.h"

enum { SAY_AGAIN_MS = 10000 /* between two lines about a peer that is refused again and again */ };

/* --- the other nodes -------------------------------------------------------------------------- */

unsigned server_peer_addresses(const struct config *config, struct peer_address *addresses) {
    unsigned n = 0;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        const struct config_node *node = &config->nodes[i];
        if (node->id != config->node_id) {
            struct peer_address *to = &addresses[n++];
            *to = (struct peer_address){.id = node->id, .port = node->peer.port};
            snprintf(to->host, sizeof to->host, "%.*s", (int)sizeof to->host - 1, node->peer.host);
        }
    }
    return n;
}

const struct server_peer *server_seen(const struct server *server, uint64_t node) {
    for (unsigned i = 0; i < server->members.n_seen; i++) {
        if (server->members.seen[i].node == node) {
            return &server->members.seen[i];
        }
    }
    return NULL;
}

static void note_seen(struct server *server, uint64_t node, const struct peer_identity *identity) {
    struct server_peer *seen = NULL;
    for (unsigned i = 0; i < server->members.n_seen && seen == NULL; i++) {
        seen = server->members.seen[i].node == node ? &server->members.seen[i] : NULL;
    }
    if (seen == NULL && server->members.n_seen < LIMIT_NODES) {
        seen = &server->members.seen[server->members.n_seen++];
    }
    if (seen != NULL) {
        *seen = (struct server_peer){.node = node,
                                     .cluster_id = identity->cluster_id,
                                     .incarnation = identity->incarnation,
                                     .level = identity->level};
        snprintf(seen->release, sizeof seen->release, "%s", identity->release);
    }
}

/* False when a node that is still a member has no line in `fresh`. */
static bool keeps_members(const struct server *server, const struct config *fresh) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        struct group_server servers[LIMIT_NODES];
        unsigned n = group_servers(server_group_to_go_by(server, i), servers);
        for (unsigned k = 0; k < n; k++) {
            if (config_find_node(server->config, (uint32_t)servers[k].id) != NULL &&
                config_find_node(fresh, (uint32_t)servers[k].id) == NULL) {
                say_error("nodes not read again: a node without a line is still a member; take it "
                          "out first (invoke-kv cluster remove)",
                          "node=%llu shard=%u", (unsigned long long)servers[k].id, i);
                return false;
            }
        }
    }
    return true;
}

static void forget_unlisted(struct server *server) {
    for (unsigned i = 0; i < server->members.n_seen;) {
        if (config_find_node(server->config, (uint32_t)server->members.seen[i].node) == NULL) {
            server->members.seen[i] = server->members.seen[--server->members.n_seen];
        } else {
            i++;
        }
    }
}

void server_take_nodes(struct server *server, const struct config *fresh) {
    struct config *config = server->config;
    struct peer_address addresses[LIMIT_NODES];
    if (strcmp(fresh->cluster, config->cluster) != 0 || fresh->node_id != config->node_id ||
        fresh->shards != config->shards) {
        say_error("nodes not read again: cluster, node_id and shards cannot change", NULL);
        return;
    }
    if (!keeps_members(server, fresh)) {
        return;
    }
    memcpy(config->nodes, fresh->nodes, sizeof config->nodes);
    config->n_nodes = fresh->n_nodes;
    config->replicas = fresh->replicas;
    config->repair_after = fresh->repair_after;
    config->move_rate = fresh->move_rate;
    memcpy(config->zone, fresh->zone, sizeof config->zone);
    forget_unlisted(server);
    peers_set_nodes(server->peers, addresses, server_peer_addresses(config, addresses));
    for (unsigned i = 0; i < config->n_nodes; i++) {
        server->members.accepted[i] = peers_is_up(server->peers, config->nodes[i].id);
    }
    say_info("nodes read again", "nodes=%u", config->n_nodes);
}

/* --- who may talk to this node ---------------------------------------------------------------- */

static void say_refused(struct server *server, uint64_t node, const struct error *error) {
    if (server_now(server) >= server->members.refused_said_ms + SAY_AGAIN_MS) {
        server->members.refused_said_ms = server_now(server);
        say_error("refused a peer", "node=%llu reason=%s", (unsigned long long)node,
                  error->message);
    }
}

static enum error_code adopt(struct server *server, uint64_t cluster_id,
                             enum identity_standing standing, struct error *error) {
    enum error_code code =
        identity_join(server->config->data_dir, &server->identity, cluster_id, standing, error);
    if (code == ERROR_NONE) {
        peers_set_cluster_id(server->peers, cluster_id);
    }
    return code;
}

static enum error_code check_cluster(struct server *server, uint64_t node,
                                     const struct peer_identity *identity, struct error *error) {
    uint64_t own = server->identity.cluster_id;
    uint64_t theirs = identity->cluster_id;
    bool is_restoring = server_is_restoring(server) || identity->is_restoring;
    if (is_restoring && (own == 0 || theirs == 0)) {
        return error_set(error, ERROR_BUSY,
                         "a node with an empty data directory can join only after a majority of "
                         "the restored nodes has started");
    }
    if (own == 0 && theirs != 0 && server->config->join) {
        say_info("found its cluster", "through_node=%llu cluster_id=%016llx",
                 (unsigned long long)node, (unsigned long long)theirs);
        return adopt(server, theirs, IDENTITY_JOINING, error);
    }
    if (own == 0 && theirs == 0 && server->config->role == CONFIG_ROLE_READER) {
        return error_set(error, ERROR_INVALID,
                         "node %u is a reader, and waits until there is a cluster; those who found "
                         "it do not wait for a reader whose `node` line ends with `reader`",
                         server->config->node_id);
    }
    if (is_restoring ? server_shares_restore(server, identity)
                     : own == 0 || theirs == 0 || own == theirs) {
        return ERROR_NONE;
    }
    char ids[64];
    snprintf(ids, sizeof ids, "ID %016llx, expected %016llx", (unsigned long long)theirs,
             (unsigned long long)own);
    return REFUSE(error, REASON_CLUSTER_MISMATCH, .node = node, .detail = ids);
}

static enum error_code check_incarnation(struct server *server, uint64_t node,
                                         const struct peer_identity *identity,
                                         struct error *error) {
    uint64_t incarnation = identity->incarnation;
    uint64_t known = 0;
    bool met = known_peers_get(&server->members.known_peers, node, &known);
    if (met && known == incarnation) {
        return ERROR_NONE;
    }
    if (!met || server_may_forget(server, node)) {
        enum error_code code =
            known_peers_set(&server->members.known_peers, node, incarnation, error);
        if (met && code == ERROR_NONE) {
            server_note_new_directory(server, node);
        }
        return code;
    }
    /* The members took it in while this node did not hear of it: see node/server/directories.c. */
    if (identity->named) {
        return ERROR_NONE;
    }
    return REFUSE(error, REASON_DIRECTORY_MISMATCH, .node = node);
}

static bool votes_somewhere(const struct server *server, uint64_t node) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (server_presence_of(server_group_to_go_by(server, i), node) == VOTER) {
            return true;
        }
    }
    return false;
}

/* A node that is taken out is forgotten, but its link may stay up, and over it the node may become
 * a member again as it is. Who votes has to be known: it must not come back without its disk. */
void server_note_voters(struct server *server) {
    for (unsigned i = 0; i < server->members.n_seen; i++) {
        const struct server_peer *seen = &server->members.seen[i];
        struct error error = {0};
        uint64_t known = 0;
        if (!known_peers_get(&server->members.known_peers, seen->node, &known) &&
            peers_is_up(server->peers, seen->node) && votes_somewhere(server, seen->node) &&
            known_peers_set(&server->members.known_peers, seen->node, seen->incarnation, &error) !=
                ERROR_NONE) {
            say_error("cannot remember a node", "reason=%s", error.message);
        }
    }
}

bool server_check_peer(void *data, uint64_t node, const struct peer_identity *identity,
                       struct error *error) {
    struct server *server = data;
    enum error_code code = ERROR_NONE;
    if (!release_is_neighbour(release_level(), identity->level)) {
        code = REFUSE(error, REASON_RELEASE_INCOMPATIBLE, .node = node, .name = identity->release,
                      .level = identity->level, .peer = server->config->node_id,
                      .limit = release_level());
    }
    if (code == ERROR_NONE && identity->level < server_level_needed(server)) {
        code = REFUSE(error, REASON_RELEASE_TOO_OLD, .node = node, .name = identity->release,
                      .limit = identity->level, .level = server_level_needed(server));
    }
    code = code != ERROR_NONE ? code : check_incarnation(server, node, identity, error);
    code = code != ERROR_NONE ? code : check_cluster(server, node, identity, error);
    if (code != ERROR_NONE) {
        say_refused(server, node, error);
        server_note_refused(server, node, error->message);
        return false;
    }
    server_note_refused(server, node, "");
    note_seen(server, node, identity);
    return true;
}

/* --- founding --------------------------------------------------------------------------------- */

unsigned server_order_founders(const struct config *config, unsigned order[LIMIT_NODES]) {
    unsigned n = 0;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        if (config->nodes[i].role == CONFIG_ROLE_READER) {
            continue;
        }
        unsigned k = n++;
        for (; k > 0 && config->nodes[order[k - 1]].id > config->nodes[i].id; k--) {
            order[k] = order[k - 1];
        }
        order[k] = i;
    }
    return n;
}

/* The entry must be the same on every node, whatever the order in its file. */
struct payload *server_initial_config(const struct config *config) {
    struct group_server servers[LIMIT_NODES];
    char addresses[LIMIT_NODES][CONFIG_HOST_SIZE + 8];
    unsigned order[LIMIT_NODES];
    unsigned n = server_order_founders(config, order);
    for (unsigned i = 0; i < n; i++) {
        const struct config_node *node = &config->nodes[order[i]];
        config_format_address(&node->peer, addresses[i], sizeof addresses[i]);
        servers[i] = (struct group_server){.id = node->id, .address = addresses[i], .voter = true};
    }
    return group_encode_config(servers, n);
}

/* This directory was let into a cluster that was there, and may hold of the shard what is past. */
static bool is_joining(const struct server *server, unsigned shard) {
    const struct identity *identity = &server->identity;
    return identity->cluster_id == 0 ||
           (identity->standing == IDENTITY_JOINING && !shard_set_has(&identity->arrived, shard));
}

/* Others count on a voter: they would lose their majority to a line in its file. The other way is
 * open: a reader that is none any more gets a vote like every standby. */
static enum error_code check_role(const struct server *server, unsigned shard,
                                  struct error *error) {
    uint64_t self = server->config->node_id;
    bool votes = !is_joining(server, shard) && !group_is_refilling(server->groups[shard]) &&
                 server_presence_of(server->groups[shard], self) == VOTER;
    if (server->config->role != CONFIG_ROLE_READER || !votes) {
        return ERROR_NONE;
    }
    return error_set(error, ERROR_INVALID,
                     "role = reader, and this node votes in shard %u: take it out first "
                     "(invoke-kv cluster remove %llu), empty its data directory, and add it again",
                     shard, (unsigned long long)self);
}

static bool start_groups(struct server *server, struct error *error) {
    uint64_t now_ms = server_now(server);
    for (unsigned i = 0; i < server->config->shards; i++) {
        if (is_joining(server, i)) {
            group_begin_joining(server->groups[i]);
        }
        struct machine_state state = workers_initial_state(server->workers, i);
        enum error_code code =
            group_start(server->groups[i], now_ms, state.applied_index, state.applied_term,
                        state.config_index, workers_initial_config(server->workers, i), error);
        code = code == ERROR_NONE ? check_role(server, i, error) : code;
        if (code != ERROR_NONE) {
            return false;
        }
    }
    if (server->level.bootstrap_until_ms != 0) {
        server_start_first_elections(server);
    }
    server->started = true;
    server_note_births(server);
    for (unsigned i = server->config->shards; i < server->n_shards; i++) {
        if (group_is_started(server->groups[i]) && check_role(server, i, error) != ERROR_NONE) {
            return false;
        }
    }
    say_info("started", "node=%u cluster=%s shards=%u boot=%llu", server->config->node_id,
             server->config->cluster, server->n_shards, (unsigned long long)server->identity.boot);
    return true;
}

void server_start_restored(struct server *server, uint64_t cluster_id) {
    struct peer_address addresses[LIMIT_NODES];
    struct error error = {0};
    unsigned n = server_peer_addresses(server->config, addresses);
    if (adopt(server, cluster_id, IDENTITY_MEMBER, &error) != ERROR_NONE ||
        !start_groups(server, &error)) {
        assert_fatal("cannot start: %s", error.message);
    }
    server_note_restored_id(server);
    /* The links were accepted under the provisional id: both ends must check the final one. */
    peers_set_nodes(server->peers, addresses, 0);
    peers_set_nodes(server->peers, addresses, n);
}

static void bootstrapped(struct log_request *request) {
    struct server *server = request->data;
    struct error error;
    server->members.bootstrapping = false;
    if (server->closing) {
        return;
    }
    if (!start_groups(server, &error)) {
        assert_fatal("cannot start: %s", error.message);
    }
}

/* With all of many shards on all nodes, the nodes would do little but send heartbeats. */
static bool founds_with_map(const struct config *config) {
    return config->shards > LIMIT_FEW_SHARDS && config->replicas > 0;
}

/* NULL: this node is no founder of that shard. */
static struct payload *first_config(const struct config *config, unsigned shard) {
    bool is_held = true;
    struct payload *members = founds_with_map(config)
                                  ? server_restored_config(config, shard, &is_held)
                                  : server_initial_config(config);
    if (!is_held) {
        payload_unref(members);
    }
    return is_held ? members : NULL;
}

static bool has_blank(const struct server *server) {
    for (unsigned i = 0; i < server->config->shards; i++) {
        if (group_is_blank(server->groups[i])) {
            return true;
        }
    }
    return false;
}

/* Of many shards some stay blank here. Shard 0 is written last, and so tells that the rest is. */
static bool lacks_bootstrap(const struct server *server) {
    return server->config->shards > LIMIT_FEW_SHARDS ? group_is_blank(server->groups[0])
                                                     : has_blank(server);
}

static void write_bootstrap(struct server *server) {
    unsigned n = server->config->shards;
    unsigned first = n > LIMIT_FEW_SHARDS ? 1 : 0;
    unsigned last = 0;
    server_found_level(server);
    server->members.bootstrapping = true;
    server->members.bootstrap.done = bootstrapped;
    server->members.bootstrap.data = server;
    for (unsigned i = first; i < first + n; i++) {
        last = group_is_blank(server->groups[i % n]) ? i % n : last;
    }
    for (unsigned i = first; i < first + n; i++) {
        struct group *group = server->groups[i % n];
        struct payload *members =
            group_is_blank(group) ? first_config(server->config, i % n) : NULL;
        if (members != NULL) {
            group_bootstrap(group, members, i % n == last ? &server->members.bootstrap : NULL);
        }
        payload_unref(members);
    }
    log_kick(server->log);
}

/* The same on every founder: made from the data directories that found the cluster together. 0 when
 * not all of them are known. */
static uint64_t founded_id(const struct server *server) {
    const struct config *config = server->config;
    unsigned order[LIMIT_NODES];
    struct prng prng;
    uint64_t id = config->shards | (uint64_t)(founds_with_map(config) ? config->replicas : 0) << 32;
    unsigned n = server_order_founders(config, order);
    for (unsigned i = 0; i < n; i++) {
        uint64_t node = config->nodes[order[i]].id;
        uint64_t incarnation = server->identity.incarnation;
        if (node != config->node_id &&
            !known_peers_get(&server->members.known_peers, node, &incarnation)) {
            return 0;
        }
        prng_seed(&prng, id ^ node);
        prng_seed(&prng, prng_next(&prng) ^ incarnation);
        id = prng_next(&prng);
    }
    return id != 0 ? id : 1;
}

/* The first entries of many shards depend on `replicas`, which files may differ in. So each founder
 * tells the id that follows from its file, and waits until all tell the same. An "x" before it
 * keeps it from being taken for a figure. */
static const char founding[] = "founding";

void server_write_founding(const struct server *server, struct buffer *out) {
    if (server->config->shards > LIMIT_FEW_SHARDS) {
        uint64_t id = server->identity.cluster_id;
        buffer_printf(out, "%s:x%016" PRIx64 "\r\n", founding, id != 0 ? id : founded_id(server));
    }
}

/* 0: the node has not told, or does not know all founders yet. */
static uint64_t founding_of(const struct server *server, uint64_t node) {
    struct slice report = server_report_of(server, node);
    struct slice name, value;
    char text[20];
    while (node_info_line(&report, &name, &value)) {
        if (slice_equal(name, slice_of(founding)) && value.size > 1) {
            snprintf(text, sizeof text, "%.*s", (int)value.size - 1, (const char *)value.data + 1);
            return strtoull(text, NULL, 16);
        }
    }
    return 0;
}

static void say_founder_differs(struct server *server, uint32_t node) {
    if (server_now(server) >= server->members.founding_said_ms + SAY_AGAIN_MS) {
        server->members.founding_said_ms = server_now(server);
        say_error("cannot found the cluster: another node has other `shards`, `replicas` or `node` "
                  "lines; make them the same",
                  "node=%u", node);
    }
}

static bool founders_agree(struct server *server, uint64_t founded) {
    const struct config *config = server->config;
    for (unsigned i = 0; i < config->n_nodes && config->shards > LIMIT_FEW_SHARDS; i++) {
        const struct config_node *node = &config->nodes[i];
        bool founds = node->role == CONFIG_ROLE_VOTER && node->id != config->node_id;
        uint64_t theirs = founds ? founding_of(server, node->id) : founded;
        if (theirs != founded && theirs != 0) {
            say_founder_differs(server, node->id);
        }
        if (theirs != founded) {
            return false;
        }
    }
    return true;
}

static void start_blank(struct server *server) {
    struct error error;
    say_info("waits to be added to its cluster", "node=%u", server->config->node_id);
    if (!start_groups(server, &error)) {
        assert_fatal("cannot start: %s", error.message);
    }
}

/* All founders are there. When one belongs to a cluster already, this one is a
 * latecomer with an empty disk, and must not found that cluster a second time. */
static void found_or_join(struct server *server) {
    struct error error = {0};
    uint64_t founded = founded_id(server);
    uint64_t joined = founded;
    if (founded == 0) {
        return;
    }
    for (unsigned i = 0; i < server->members.n_seen; i++) {
        uint64_t theirs = server->members.seen[i].cluster_id;
        if (theirs != 0 && theirs != founded) {
            joined = theirs;
        }
    }
    if (joined == founded && !founders_agree(server, founded)) {
        return;
    }
    enum identity_standing standing = joined == founded ? IDENTITY_FOUNDER : IDENTITY_JOINING;
    if (adopt(server, joined, standing, &error) != ERROR_NONE) {
        say_error("cannot join, trying again", "reason=%s", error.message);
        return;
    }
    if (joined == founded) {
        say_info("joins", "cluster=%s node=%u", server->config->cluster, server->config->node_id);
        write_bootstrap(server);
    } else {
        start_blank(server);
    }
}

/* A new data directory founds a cluster only after every other node has accepted it. Were fewer
 * enough, two nodes that lost their disks could form an empty cluster while the third, which
 * remembers everything, is down. */
void server_try_start(struct server *server) {
    const struct config *config = server->config;
    if (server->started || server->members.bootstrapping) {
        return;
    }
    if (server_is_restoring(server)) {
        server_update_restore(server);
        return;
    }
    for (unsigned i = 0; i < config->n_nodes; i++) {
        const struct config_node *node = &config->nodes[i];
        bool founds = node->role == CONFIG_ROLE_VOTER && node->id != config->node_id;
        if (founds && !server->members.accepted[i]) {
            return;
        }
    }
    found_or_join(server);
}

void server_note_arrival(struct server *server) {
    struct error error;
    struct shard_set known = {0};
    SHARD_SET_EACH (i, &server->present) {
        if (group_knows_present(server->groups[i])) {
            shard_set_add(&known, i);
        }
    }
    if (shard_set_is_empty(&known) || server->identity.standing != IDENTITY_JOINING) {
        return;
    }
    if (identity_arrive(server->config->data_dir, &server->identity, &known, &error) !=
        ERROR_NONE) {
        say_warn("cannot note that this node has arrived, trying again", "reason=%s",
                 error.message);
        return;
    }
    SHARD_SET_EACH (i, &known) {
        group_arrive(server->groups[i]);
    }
}

static enum error_code check_joined(const struct server *server, struct error *error) {
    /* A joining replica may have applied what its log did not hold yet; it never voted on that. */
    bool joining =
        server->identity.cluster_id != 0 && server->identity.standing != IDENTITY_FOUNDER;
    for (unsigned i = 0; i < server->config->shards && !joining; i++) {
        if (group_is_blank(server->groups[i]) &&
            workers_initial_state(server->workers, i).applied_index > 0) {
            return error_set(error, ERROR_CORRUPT,
                             "shard %u has data but no log: the log directory was lost; rebuild "
                             "this node from its peers (docs/runbook.md)",
                             i);
        }
    }
    return ERROR_NONE;
}

/* It had been decided, and then the process ended. */
static enum error_code resume_founding(struct server *server, struct error *error) {
    if (server->config->shards > LIMIT_FEW_SHARDS &&
        founded_id(server) != server->identity.cluster_id) {
        return error_set(error, ERROR_MISMATCH,
                         "the first start was cut short, and `replicas` or the `node` lines have "
                         "changed since: set them back until this node has started once");
    }
    write_bootstrap(server);
    return ERROR_NONE;
}

enum error_code server_start_or_join(struct server *server, struct error *error) {
    const struct config *config = server->config;
    enum error_code code = check_joined(server, error);
    if (code != ERROR_NONE) {
        return code;
    }
    server_note_restored_id(server);
    if (server_is_restoring(server)) {
        server_update_restore(server);
        return ERROR_NONE;
    }
    bool is_blank = lacks_bootstrap(server);
    if (is_blank && server->identity.standing == IDENTITY_FOUNDER) {
        return resume_founding(server, error);
    }
    if (!is_blank || server->identity.cluster_id != 0) {
        return start_groups(server, error) ? ERROR_NONE : error->code;
    }
    if (config->join) {
        start_blank(server);
        return ERROR_NONE;
    }
    server_try_start(server);
    if (!server->started && !server->members.bootstrapping) {
        say_info("waiting for all other nodes", "nodes=%u", config->n_nodes);
    }
    return ERROR_NONE;
}
