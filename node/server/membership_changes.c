/* What operators want to become of the cluster: nodes are added, removed and replaced, leaderships
 * moved. A change is told to all nodes, so that it reaches whoever leads shard 0, whose
 * configuration remembers it from then on: who is a member, under which data directory, and who is
 * to go. The other shards follow that. What has not come so far within a minute is given up, and
 * asking for a change again is harmless. At feature level 1 every leader acts on it by itself. */
#include <string.h>

#include "node/process/logging.h"
#include "node/router/forward.h"
#include "node/server/cluster.h"
#include "node/server/places.h"
#include "protocol/reason.h"

enum {
    CHANGE_LASTS_MS = 60000, /* then what was not done by it is given up */
    CHANGE_TOLD_MS = 20000,  /* the change is repeated to the others for so long ... */
    CHANGE_TELL_MS = 1000,   /* ... and after each of these intervals: a link may be dead unseen */
    DISMISS_MS = 5000,       /* between two dismissals, and how long one holds */
    PAUSE_MS = 600000,       /* after CLUSTER TRANSFER leaderships stay where they are */
    BALANCE_MS = 30000       /* after CLUSTER REBALANCE they are handed back for so long */
};

/* Among the numbers of enum cluster_change, in the same message: nobody asks for it, and releases
 * that do not know it take no notice. */
enum { DISMISSAL = CLUSTER_REBALANCE + 1 };

static const char *word_of(enum cluster_change kind) {
    static const char *const words[] = {[CLUSTER_ADD] = "added",
                                        [CLUSTER_REMOVE] = "removed",
                                        [CLUSTER_REPLACE] = "replaced",
                                        [CLUSTER_DRAIN] = "drained"};
    return words[kind];
}

/* --- carrying out a change -------------------------------------------------------------------- */

static void end_change(struct server *server, const char *what) {
    struct server_change *change = &server->members.change;
    say_info(what, "node=%llu", (unsigned long long)change->node);
    change->kind = CLUSTER_CHANGE_NONE;
    if (!change->tells_done) {
        change->tells = CLUSTER_CHANGE_NONE;
    }
}

/* Whatever the node promised under this directory is void now. Should another one have been let in
 * since, that one stays known: a link with it may be up, and asks no more who it is. */
static bool forget(struct server *server, uint64_t node, uint64_t incarnation) {
    struct error error = {0};
    uint64_t known = 0;
    if (!known_peers_get(&server->members.known_peers, node, &known) || known != incarnation ||
        known_peers_forget(&server->members.known_peers, node, &error) == ERROR_NONE) {
        return true;
    }
    say_error("cannot forget a node", "reason=%s", error.message);
    return false;
}

/* The node is out of all shards. What others have not heard of yet is only that: to take it out
 * once more would hit its new self. */
static void bring_in(struct server *server) {
    struct server_change *change = &server->members.change;
    change->brings_in = true;
    change->until_ms = server_now(server) + CHANGE_LASTS_MS;
    if (change->tells == CLUSTER_REPLACE && change->tells_node == change->node) {
        change->tells_done = true;
        change->tells = change->tells_incarnation != 0 ? CLUSTER_REPLACE : CLUSTER_CHANGE_NONE;
    }
    say_info("ready for the replaced node", "node=%llu", (unsigned long long)change->node);
}

enum server_presence server_former_presence(const struct server *server, const struct group *group,
                                            uint64_t id) {
    bool is_later = server_membership_of(group, id) > server->members.change.membership;
    return is_later ? ABSENT : server_presence_of(group, id);
}

static bool is_member(const struct server *server, uint64_t node) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (server_presence_of(server_group_to_go_by(server, i), node) != ABSENT) {
            return true;
        }
    }
    return false;
}

static void watch_leaving(struct server *server) {
    struct server_change *change = &server->members.change;
    for (unsigned i = 0; i < server->n_shards; i++) {
        const struct group *group = server_group_to_go_by(server, i);
        enum server_presence presence = server_former_presence(server, group, change->node);
        /* A leader takes a standby out as well: it knows how much log the former self had. */
        bool leads = group_role(group) == GROUP_LEADER;
        bool gone = presence == ABSENT || (change->kind == CLUSTER_REPLACE && presence == STANDBY &&
                                           !leads && !server->places.is_placed);
        if (!group_is_changing(group) && gone) {
            shard_set_add(&change->out, i);
        }
    }
    if (server->places.is_placed && server_is_leaving(server, change->node)) {
        change->until_ms = server_now(server) + CHANGE_LASTS_MS; /* its shards take their time */
    }
    if (shard_set_count(&change->out) != server->n_shards) {
        return;
    }
    /* Taken out and back meanwhile, as it was: it has to stay known. */
    bool is_back = change->kind == CLUSTER_REMOVE && is_member(server, change->node);
    if (!is_back && !forget(server, change->node, change->incarnation)) {
        return;
    }
    if (change->kind == CLUSTER_REMOVE) {
        end_change(server, "a node was removed");
        return;
    }
    bring_in(server);
}

static void watch_coming(struct server *server) {
    const struct group *root = server->groups[0];
    uint64_t node = server->members.change.node;
    if (!group_is_changing(root) && server_presence_of(root, node) != ABSENT &&
        !server_is_leaving(server, node) && !server_is_drained(server, node)) {
        end_change(server, "a node is a member of the cluster");
    }
}

static void watch_draining(struct server *server) {
    if (!group_is_changing(server->groups[0]) &&
        server_is_drained(server, server->members.change.node)) {
        end_change(server, "a node gives its shards to others");
    }
}

static void watch_change(struct server *server, uint64_t now_ms) {
    struct server_change *change = &server->members.change;
    if (change->kind == CLUSTER_REMOVE || (change->kind == CLUSTER_REPLACE && !change->brings_in)) {
        watch_leaving(server);
    } else if (change->kind == CLUSTER_DRAIN) {
        watch_draining(server);
    } else if (change->kind != CLUSTER_CHANGE_NONE) {
        watch_coming(server);
    }
    if (change->kind != CLUSTER_CHANGE_NONE && now_ms >= change->until_ms) {
        say_warn("this took too long and is given up; give the command again", "node=%llu to_be=%s",
                 (unsigned long long)change->node, word_of(change->kind));
        change->kind = CLUSTER_CHANGE_NONE;
    }
}

/* --- telling ---------------------------------------------------------------------------------- */

void server_dismiss(struct server *server, uint64_t node, uint64_t now_ms) {
    struct server_change *change = &server->members.change;
    if (now_ms < change->dismissed_ms + DISMISS_MS) {
        return;
    }
    struct buffer header = {0};
    buffer_put_u64(&header, node);
    buffer_put_u64(&header, 0);
    buffer_put_u8(&header, DISMISSAL);
    buffer_put_u64(&header, 0);
    buffer_put_u64(&header, 0);
    buffer_put_u8(&header, 0);
    struct peer_message message = {.type = PEER_MESSAGE_CHANGE, .header = buffer_slice(&header)};
    (void)peers_send(server->peers, node, PEER_PRIORITY_NORMAL, &message);
    buffer_free(&header);
    change->dismissed_ms = now_ms;
}

static void tell(struct server *server, enum cluster_change kind, uint64_t node, uint64_t number) {
    const struct server_change *change = &server->members.change;
    const struct config *config = server->config;
    struct buffer header = {0};
    buffer_put_u64(&header, node);
    buffer_put_u64(&header, number);
    buffer_put_u8(&header, (uint8_t)kind);
    buffer_put_u64(&header, change->tells_incarnation);
    buffer_put_u64(&header, change->tells_membership);
    buffer_put_u8(&header, kind == CLUSTER_REPLACE && change->tells_done);
    struct peer_message message = {.type = PEER_MESSAGE_CHANGE, .header = buffer_slice(&header)};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        if (config->nodes[i].id != config->node_id) {
            (void)peers_send(server->peers, config->nodes[i].id, PEER_PRIORITY_NORMAL, &message);
        }
    }
    buffer_free(&header);
}

/* The change was asked for here: tells it again to those whom it has not reached. */
static void repeat(struct server *server, uint64_t now_ms) {
    struct server_change *change = &server->members.change;
    if (change->tells == CLUSTER_CHANGE_NONE || now_ms < change->told_ms + CHANGE_TELL_MS) {
        return;
    }
    if (now_ms < change->tells_until_ms) {
        tell(server, change->tells, change->tells_node, change->number);
        change->told_ms = now_ms;
    } else {
        change->tells = CLUSTER_CHANGE_NONE;
    }
}

static void begin(struct server *server, enum cluster_change kind, uint64_t node,
                  uint64_t membership) {
    struct server_change *change = &server->members.change;
    uint64_t now_ms = server_now(server);
    if (kind == CLUSTER_TRANSFER) {
        change->balance_after_ms = now_ms + PAUSE_MS;
        change->balance_until_ms = 0;
        return;
    }
    if (kind == CLUSTER_REBALANCE) {
        change->balance_after_ms = 0;
        change->balance_until_ms = now_ms + BALANCE_MS;
        return;
    }
    say_info("an operator's change of members", "node=%llu to_be=%s", (unsigned long long)node,
             word_of(kind));
    change->kind = kind;
    change->node = node;
    change->membership = membership;
    change->incarnation = 0;
    (void)known_peers_get(&server->members.known_peers, node, &change->incarnation);
    change->until_ms = now_ms + CHANGE_LASTS_MS;
    change->out = (struct shard_set){0};
    change->brings_in = false;
}

/* --- asking for a change ---------------------------------------------------------------------- */

static bool has_shards(const struct server *server, uint64_t id) {
    const struct placement_node *node = placement_find(&server->places.map, id);
    return !server->places.is_placed || (node != NULL && (!shard_set_is_empty(&node->shards) ||
                                                          !shard_set_is_empty(&node->votes)));
}

/* All others that vote, or are to, have to be there to take one of them out safely. */
static enum error_code check_leaving(const struct server *server, uint64_t node,
                                     struct error *error) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[0], servers);
    unsigned stay = 0;
    for (unsigned i = 0; i < n && !server_is_reader(server, node); i++) {
        uint64_t id = servers[i].id;
        bool matters = id != node && !server_is_reader(server, id) && has_shards(server, id);
        stay += id != node && servers[i].voter;
        if (matters && id != server->config->node_id && !peers_is_up(server->peers, id)) {
            return REFUSE(error, REASON_REMOVAL_UNSAFE, .peer = id, .node = node);
        }
    }
    return stay > 0 || server_is_reader(server, node)
               ? ERROR_NONE
               : REFUSE(error, REASON_LAST_VOTER, .node = node);
}

static unsigned count_holders(const struct server *server) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[0], servers);
    unsigned holders = 0;
    for (unsigned i = 0; i < n; i++) {
        holders += server_is_reader(server, servers[i].id) ? 0 : 1;
    }
    return holders;
}

static enum error_code check_add(const struct server *server, uint64_t node, struct error *error) {
    const struct server_peer *seen = server_seen(server, node);
    struct group_server servers[LIMIT_NODES];
    if (is_member(server, node)) {
        return ERROR_NONE;
    }
    unsigned most = server_most_members(server);
    if (group_servers(server->groups[0], servers) >= most) {
        return REFUSE(error, REASON_TOO_MANY_MEMBERS, .limit = most,
                      .level = server->shards[0].state.level);
    }
    if (!server->places.is_placed && !server_is_reader(server, node) &&
        count_holders(server) >= LIMIT_VOTERS) {
        return REFUSE(error, REASON_TOO_MANY_VOTERS, .limit = LIMIT_VOTERS);
    }
    if (!peers_is_up(server->peers, node)) {
        return REFUSE(error, REASON_NODE_NOT_CONNECTED, .node = node);
    }
    if (seen != NULL && seen->cluster_id != 0 && seen->cluster_id != server->identity.cluster_id) {
        return REFUSE(error, REASON_FOREIGN_NODE, .node = node);
    }
    return ERROR_NONE;
}

static enum error_code check_change(const struct server *server, enum cluster_change kind,
                                    uint64_t node, struct error *error) {
    const struct config *config = server->config;
    const struct server_change *change = &server->members.change;
    if (!server->started) {
        return REFUSE(error, REASON_NOT_JOINED);
    }
    if (kind == CLUSTER_REBALANCE) {
        return ERROR_NONE;
    }
    if (node == config->node_id) {
        return REFUSE(error, REASON_TARGET_IS_SELF, .node = node);
    }
    bool known = node <= UINT32_MAX && config_find_node(config, (uint32_t)node) != NULL;
    if (!known && !(kind == CLUSTER_REMOVE && is_member(server, node))) {
        return REFUSE(error, REASON_UNKNOWN_NODE, .node = node);
    }
    if (change->kind != CLUSTER_CHANGE_NONE && change->node != node) {
        return REFUSE(error, REASON_CHANGE_IN_PROGRESS, .node = change->node,
                      .name = word_of(change->kind));
    }
    if (kind == CLUSTER_ADD) {
        return check_add(server, node, error);
    }
    enum error_code code = server_check_places(server, kind, node, error);
    if (code != ERROR_NONE || kind == CLUSTER_DRAIN) {
        return code;
    }
    if (kind == CLUSTER_REPLACE && !server_is_reader(server, node) &&
        config_count_nodes(config, CONFIG_ROLE_VOTER) < 3) {
        return REFUSE(error, REASON_TOO_FEW_VOTERS);
    }
    return check_leaving(server, node, error);
}

static uint64_t newest_membership(const struct server *server, uint64_t node) {
    uint64_t newest = 0;
    for (unsigned i = 0; i < server->n_shards; i++) {
        uint64_t membership = server_membership_of(server_group_to_go_by(server, i), node);
        newest = membership > newest ? membership : newest;
    }
    return newest;
}

enum error_code server_change_members(struct server *server, enum cluster_change kind,
                                      uint64_t node, struct error *error) {
    struct server_change *change = &server->members.change;
    watch_change(server, server_now(server)); /* the one before may just have been done */
    enum error_code code = check_change(server, kind, node, error);
    if (code != ERROR_NONE) {
        return code;
    }
    uint64_t number =
        server->identity.incarnation + (server->identity.boot << 32) + ++change->given;
    if (kind == CLUSTER_REBALANCE) {
        tell(server, kind, node, number);
        begin(server, kind, node, 0);
        return ERROR_NONE;
    }
    change->tells_incarnation = 0;
    (void)known_peers_get(&server->members.known_peers, node, &change->tells_incarnation);
    change->tells_membership = newest_membership(server, node);
    change->tells_done = false;
    tell(server, kind, node, number);
    begin(server, kind, node, change->tells_membership);
    change->previous_number = change->number;
    change->number = number;
    change->tells = kind;
    change->tells_node = node;
    change->told_ms = server_now(server);
    change->tells_until_ms = change->told_ms + CHANGE_TOLD_MS;
    return ERROR_NONE;
}

enum error_code server_transfer(struct server *server, unsigned shard, uint64_t node,
                                struct error *error) {
    if (shard >= server->n_shards) {
        return REFUSE(error, REASON_UNKNOWN_SHARD, .shard = shard, .total = server->n_shards);
    }
    struct group *group = server->groups[shard];
    uint64_t leader = server_leader_of(server, shard);
    if (group_role(group) != GROUP_LEADER) {
        return leader == 0 ? REFUSE(error, REASON_NO_LEADER, .shard = shard)
                           : REFUSE(error, REASON_NOT_LEADER, .node = leader, .shard = shard);
    }
    if (node == server->config->node_id) {
        return ERROR_NONE;
    }
    if (node != 0 && server_presence_of(group, node) != VOTER) {
        return REFUSE(error, REASON_NOT_VOTER, .node = node, .shard = shard);
    }
    if (!group_transfer(group, server_now(server), node)) {
        return REFUSE(error, REASON_TRANSFER_BLOCKED, .shard = shard);
    }
    /* Else its preferred node would take it back within seconds. */
    tell(server, CLUSTER_TRANSFER, node, 0);
    begin(server, CLUSTER_TRANSFER, node, 0);
    return ERROR_NONE;
}

void server_note_new_directory(struct server *server, uint64_t node) {
    struct server_change *change = &server->members.change;
    if (change->node != node) {
        return;
    }
    if (change->kind == CLUSTER_REMOVE) {
        end_change(server, "a node was removed"); /* ... and comes back: it must not go again */
    } else if (change->kind == CLUSTER_REPLACE && !change->brings_in) {
        change->out = shard_set_all(server->n_shards);
        bring_in(server);
    }
}

/* All shards have taken the node out, as somebody saw who took part. */
static void receive_out(struct server *server, uint64_t node, uint64_t incarnation) {
    struct server_change *change = &server->members.change;
    uint64_t known = 0;
    bool knows_old =
        known_peers_get(&server->members.known_peers, node, &known) && known == incarnation;
    if (knows_old && forget(server, node, incarnation) && change->kind == CLUSTER_REPLACE &&
        change->node == node && !change->brings_in) {
        bring_in(server);
    }
}

/* The node that is sent away, or called back, may be who leads shard 0. */
static bool concerns_itself(const struct server *server, enum cluster_change kind) {
    const struct server_change *change = &server->members.change;
    uint64_t self = server->config->node_id;
    bool is_sent_away = server_is_drained(server, self) || server_is_leaving(server, self) ||
                        (change->kind != CLUSTER_CHANGE_NONE && change->node == self);
    return kind == CLUSTER_REMOVE || kind == CLUSTER_DRAIN || (kind == CLUSTER_ADD && is_sent_away);
}

void server_receive_change(struct server *server, uint64_t from,
                           const struct peer_message *message) {
    struct server_change *change = &server->members.change;
    struct reader reader = reader_make(message->header);
    uint64_t node = reader_u64(&reader);
    uint64_t number = reader_u64(&reader);
    uint8_t kind = reader_u8(&reader);
    uint64_t incarnation = reader_u64(&reader);
    uint64_t membership = reader_u64(&reader);
    uint8_t done = reader_u8(&reader);
    if (!reader_done(&reader) || kind < CLUSTER_ADD || kind > CLUSTER_DRAIN || done > 1 ||
        !server->started) {
        return;
    }
    if (kind == DISMISSAL) {
        change->yields_until_ms = server_now(server) + DISMISS_MS;
        return;
    }
    if (done == 1) {
        receive_out(server, node, incarnation);
        return;
    }
    if (kind == CLUSTER_TRANSFER || kind == CLUSTER_REBALANCE) {
        begin(server, (enum cluster_change)kind, node, 0);
        return;
    }
    if (number == change->number || number == change->previous_number || node == from ||
        node == 0 ||
        (node == server->config->node_id && !concerns_itself(server, (enum cluster_change)kind))) {
        return;
    }
    change->previous_number = change->number;
    change->number = number;
    change->tells = CLUSTER_CHANGE_NONE; /* a newer change takes the place of one asked for here */
    begin(server, (enum cluster_change)kind, node, membership);
}

void server_update_change(struct server *server, uint64_t now_ms) {
    repeat(server, now_ms);
    watch_change(server, now_ms);
}
