/* Which data directory the id of a member stands for. A node that lost its disk may have promised
 * its vote, or held the second copy of an acknowledged write: it must not go on under its old
 * identity. So each group's configuration names the directories of its members, behind their
 * addresses: from feature level 2 on who counts in a group is an entry of that group's log, like
 * everything that nodes must agree on.
 *
 * A replica whose configuration names another directory takes entries from that node all the same,
 * since only they can tell it of the change. It gives it no vote and counts none of its answers
 * before it holds the entry that names it. Members without a name, as level 1 leaves them, are told
 * by what this node remembers (raft/identity.h). */
#include "node/process/logging.h"
#include "node/server/cluster.h"
#include "node/server/marks.h"
#include "node/server/state.h"
#include "raft/core/messages.h"

uint64_t server_directory_of(const struct group *group, uint64_t id) {
    return marks_directory(server_address_of(group, id));
}

bool server_voters_are_identified(const struct group *group) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers);
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].voter && server_directory_of(group, servers[i].id) == 0) {
            return false;
        }
    }
    return !group_is_changing(group);
}

bool server_counts(const struct server *server, unsigned shard, uint64_t node) {
    const struct server_peer *seen = server_seen(server, node);
    uint64_t named = server_directory_of(server->groups[shard], node);
    if (seen == NULL || named != 0) {
        return seen == NULL || seen->incarnation == named;
    }
    uint64_t known = 0;
    return !known_peers_get(&server->members.known_peers, node, &known) ||
           known == seen->incarnation;
}

static bool is_from_leader(uint8_t type) {
    return type == PEER_MESSAGE_APPEND || type == PEER_MESSAGE_PROBE;
}

bool server_takes(const struct server *server, uint64_t from, const struct peer_message *message) {
    return is_from_leader(message->type) || server_counts(server, message->group, from);
}

/* What a leader tells its followers is not for a directory that is none of them: it would take
 * itself for the member that its id was. */
bool server_may_tell(const struct server *server, uint64_t to, const struct peer_message *message) {
    bool leads = is_from_leader(message->type) || message->type == PEER_MESSAGE_TIMEOUT_NOW;
    return !leads || server_counts(server, message->group, to);
}

/* An id means the same member in this group and in shard 0's, whose members all groups follow. */
bool server_is_same_member(const struct server *server, unsigned shard, uint64_t id) {
    const struct group *root = server->groups[0];
    const struct group *group = server->groups[shard];
    uint64_t here = server_directory_of(group, id);
    uint64_t there = server_directory_of(root, id);
    return here != 0 && there != 0
               ? here == there
               : server_membership_of(group, id) == server_membership_of(root, id);
}

uint64_t server_directory_to_name(const struct server *server, unsigned shard, uint64_t id) {
    const struct server_peer *seen = server_seen(server, id);
    uint64_t known = 0;
    if (id == server->config->node_id) {
        return server->identity.incarnation;
    }
    if (shard != 0) {
        return server_is_same_member(server, shard, id) ? server_directory_of(server->groups[0], id)
                                                        : 0;
    }
    /* An answer tells that it is there: the link to a node that lost its disk may still look up. */
    bool is_lost = server->members.change.kind == CLUSTER_REPLACE &&
                   server->members.change.node == id && seen != NULL &&
                   seen->incarnation == server->members.change.incarnation;
    if (seen == NULL || is_lost || !peers_is_up(server->peers, id) ||
        group_match(server->groups[0], id) == 0) {
        return 0;
    }
    /* A node that was taken out is forgotten, and may come back over the link that it has. */
    bool is_other =
        known_peers_get(&server->members.known_peers, id, &known) && known != seen->incarnation;
    return is_other ? 0 : seen->incarnation;
}

/* No group goes by what this node remembers of `id` any more. */
static bool is_named_everywhere(const struct server *server, uint64_t id) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        const struct group *group = server_group_to_go_by(server, i);
        if (server_presence_of(group, id) != ABSENT && server_directory_of(group, id) == 0) {
            return false;
        }
    }
    return true;
}

void server_follow_directories(struct server *server) {
    struct group_server servers[LIMIT_NODES];
    const struct group *root = server->groups[0];
    uint64_t self = server->config->node_id;
    unsigned n = group_is_changing(root) ? 0 : group_servers(root, servers);
    peers_set_named(server->peers, server_directory_of(root, self) == server->identity.incarnation);
    for (unsigned i = 0; i < n; i++) {
        uint64_t id = servers[i].id;
        uint64_t named = server_directory_of(root, id);
        uint64_t known = 0;
        struct error error = {0};
        if (id == self || named == 0 ||
            (known_peers_get(&server->members.known_peers, id, &known) && known == named) ||
            !is_named_everywhere(server, id)) {
            continue;
        }
        if (known_peers_set(&server->members.known_peers, id, named, &error) != ERROR_NONE) {
            say_error("cannot remember a node", "reason=%s", error.message);
        }
    }
}
