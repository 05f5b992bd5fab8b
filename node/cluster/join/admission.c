#include "node/cluster/join/admission.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/process/release.h"
#include "protocol/health/reason.h"

enum { LOG_EVERY_MS = 10000 };

struct admission {
    struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    struct changes *changes;
    const struct restore *restore;
    struct known_peers *known;
    uint64_t logged_ms;
};

struct admission *admission_new(struct local_node *local, struct shards *shards,
                                struct registry *registry, const struct locator *locator,
                                struct changes *changes, const struct restore *restore) {
    struct admission *admission = mem_zalloc(1, sizeof *admission);
    admission->local = local;
    admission->shards = shards;
    admission->registry = registry;
    admission->locator = locator;
    admission->changes = changes;
    admission->restore = restore;
    admission->known = registry_directories(registry);
    return admission;
}

/* False when a node that is still a member has no line in `fresh`. */
static bool config_lists_all_members(const struct admission *admission,
                                     const struct config *fresh) {
    for (unsigned i = 0; i < shards_count(admission->shards); i++) {
        struct group_server servers[LIMIT_NODES];
        unsigned n = group_servers(locator_membership_group(admission->locator, i), servers);
        for (unsigned k = 0; k < n; k++) {
            if (config_find_node(admission->local->config, (uint32_t)servers[k].id) != NULL &&
                config_find_node(fresh, (uint32_t)servers[k].id) == NULL) {
                say_error("node list not reloaded: the file omits a node that is still a member; "
                          "run invoke-kv cluster remove first",
                          "node=%" PRIu64 " shard=%u", servers[k].id, i);
                return false;
            }
        }
    }
    return true;
}

void admission_reload(struct admission *admission, const struct config *fresh) {
    struct config *config = admission->local->config;
    if (strcmp(fresh->cluster, config->cluster) != 0 || fresh->node_id != config->node_id ||
        fresh->shards != config->shards) {
        say_error("node list not reloaded: cluster, node_id and shards cannot change", NULL);
        return;
    }
    if (!config_lists_all_members(admission, fresh)) {
        return;
    }
    memcpy(config->nodes, fresh->nodes, sizeof config->nodes);
    config->n_nodes = fresh->n_nodes;
    config->replicas = fresh->replicas;
    config->repair_after = fresh->repair_after;
    config->move_rate = fresh->move_rate;
    memcpy(config->zone, fresh->zone, sizeof config->zone);
    registry_reload(admission->registry);
    say_info("node list reloaded", "nodes=%u", config->n_nodes);
}

enum error_code admission_set_cluster(struct admission *admission, uint64_t cluster_id,
                                      enum identity_membership membership_state,
                                      struct error *error) {
    enum error_code code =
        identity_join(admission->local->config->data_dir, &admission->local->identity, cluster_id,
                      membership_state, error);
    if (code == ERROR_NONE) {
        peers_set_cluster_id(registry_peers(admission->registry), cluster_id);
    }
    return code;
}

static enum error_code check_cluster(struct admission *admission, uint64_t node,
                                     const struct peer_identity *identity, struct error *error) {
    uint64_t own = admission->local->identity.cluster_id;
    uint64_t theirs = identity->cluster_id;
    bool is_restoring = local_is_restoring(admission->local) || identity->is_restoring;
    if (is_restoring && (own == 0 || theirs == 0)) {
        return error_set(error, ERROR_BUSY,
                         "a node with an empty data directory can join only after a majority of "
                         "the restored nodes has started");
    }
    if (own == 0 && theirs != 0 && admission->local->config->join) {
        say_info("learned the cluster ID from a peer",
                 "through_node=%" PRIu64 " cluster_id=%016" PRIx64, node, theirs);
        return admission_set_cluster(admission, theirs, IDENTITY_JOINING, error);
    }
    if (own == 0 && theirs == 0 && admission->local->config->role == CONFIG_ROLE_READER) {
        return error_set(error, ERROR_INVALID,
                         "node %u is a read replica and cannot bootstrap a cluster; on the other "
                         "nodes, end its `node` line with `reader`",
                         admission->local->id);
    }
    if (is_restoring ? restore_has_same_backup(admission->restore, identity)
                     : own == 0 || theirs == 0 || own == theirs) {
        return ERROR_NONE;
    }
    char ids[64];
    snprintf(ids, sizeof ids, "ID %016" PRIx64 ", expected %016" PRIx64, theirs, own);
    return REFUSE(error, REASON_CLUSTER_MISMATCH, .node = node, .detail = ids);
}

/* Whether no shard relies on the node's old data directory. A leader also relies on a standby,
 * because it remembers how much of the log the standby had. */
static bool may_forget_directory(const struct admission *admission, uint64_t node, uint64_t known) {
    /* A standby's replacement would otherwise end before shard 0 has removed the old directory. */
    if (member_marks(shards_group(admission->shards, 0), node).directory == known &&
        !registry_is_reader(admission->registry, node)) {
        return false;
    }
    if (locator_map(admission->locator)->is_enabled &&
        !registry_is_reader(admission->registry, node) &&
        member_marks(shards_group(admission->shards, 0), node).directory != 0) {
        return false; /* it may vote in remote shards */
    }
    for (unsigned i = 0; i < shards_count(admission->shards) && admission->local->is_started; i++) {
        const struct group *group = locator_membership_group(admission->locator, i);
        enum presence presence = member_presence(group, node);
        bool leads = group_role(group) == GROUP_LEADER;
        bool counts = presence == VOTER ||
                      (presence == STANDBY && leads && group_match_index(group, node) > 0);
        if (group_awaits_rebuild(group) || group_has_pending_config(group) || counts) {
            return false;
        }
    }
    return admission->local->is_started;
}

static enum error_code check_incarnation(struct admission *admission, uint64_t node,
                                         const struct peer_identity *identity,
                                         struct error *error) {
    uint64_t incarnation = identity->incarnation;
    uint64_t known = 0;
    bool met = known_peers_get(admission->known, node, &known);
    if (met && known == incarnation) {
        return ERROR_NONE;
    }
    if (!met || may_forget_directory(admission, node, known)) {
        enum error_code code = known_peers_set(admission->known, node, incarnation, error);
        if (met && code == ERROR_NONE) {
            changes_on_new_directory(admission->changes, node);
        }
        return code;
    }
    /* The cluster may have replaced the node while this one was offline; see registry.h. */
    if (identity->named) {
        return ERROR_NONE;
    }
    return REFUSE(error, REASON_DIRECTORY_MISMATCH, .node = node);
}

/* A peer must support every level that it may meet in a log. */
static unsigned required_level(const struct admission *admission) {
    unsigned level = 1;
    for (unsigned i = 0; i < shards_count(admission->shards); i++) {
        const struct shard *shard = shards_get(admission->shards, i);
        unsigned asked = shard_proposed_level(shard);
        level = shard->state.level > level ? shard->state.level : level;
        level = asked > level ? asked : level;
    }
    return level;
}

bool admission_check(struct admission *admission, uint64_t node,
                     const struct peer_identity *identity, struct error *error) {
    enum error_code code = ERROR_NONE;
    if (identity->is_stale) {
        return true; /* The transport refuses it, and the record must describe the live process. */
    }
    if (!release_is_compatible(release_level(), identity->level)) {
        code = REFUSE(error, REASON_RELEASE_INCOMPATIBLE, .node = node, .name = identity->release,
                      .level = identity->level, .peer = admission->local->id,
                      .limit = release_level());
    }
    if (code == ERROR_NONE && identity->level < required_level(admission)) {
        code = REFUSE(error, REASON_RELEASE_TOO_OLD, .node = node, .name = identity->release,
                      .limit = identity->level, .level = required_level(admission));
    }
    code = code != ERROR_NONE ? code : check_incarnation(admission, node, identity, error);
    code = code != ERROR_NONE ? code : check_cluster(admission, node, identity, error);
    struct peer_record *peer = registry_get_or_create(admission->registry, node);
    peer->refused_directory = code != ERROR_NONE ? identity->incarnation : 0;
    peer_refusal_set(&peer->refused, code != ERROR_NONE ? error->message : "");
    if (code == ERROR_NONE) {
        peer->has_handshake = true;
        peer->handshake = *identity;
    } else if (local_log_is_due(&admission->logged_ms, LOG_EVERY_MS)) {
        say_error("refused a peer", "node=%" PRIu64 " reason=%s", node, error->message);
    }
    return code == ERROR_NONE;
}

/* Whether no group depends any longer on the directory that this node remembers for `id`. */
static bool is_recorded_everywhere(const struct admission *admission, uint64_t id) {
    for (unsigned i = 0; i < shards_count(admission->shards); i++) {
        const struct group *group = locator_membership_group(admission->locator, i);
        if (member_presence(group, id) != ABSENT && member_marks(group, id).directory == 0) {
            return false;
        }
    }
    return true;
}

static void save_peer_directory(struct admission *admission, uint64_t id, uint64_t directory) {
    struct error error = {0};
    if (known_peers_set(admission->known, id, directory, &error) != ERROR_NONE) {
        say_error("cannot save a peer's identity", "reason=%s", error.message);
    }
}

/* A replacement can connect before its predecessor is removed. If this node then misses the end of
 * that removal, only a new handshake makes it forget the old directory. A directory that shard 0
 * records is excluded, because admission_update() would restore it. */
static bool needs_new_handshake(const struct admission *admission, const struct peer_record *peer) {
    uint64_t known = 0;
    return peer->has_handshake && known_peers_get(admission->known, peer->id, &known) &&
           known != peer->handshake.incarnation &&
           registry_is_connected(admission->registry, peer->id) &&
           member_marks(shards_group(admission->shards, 0), peer->id).directory == 0 &&
           may_forget_directory(admission, peer->id, known);
}

void admission_update(struct admission *admission) {
    const struct local_node *local = admission->local;
    const struct group *root = shards_group(admission->shards, 0);
    struct group_server members[LIMIT_NODES];
    uint64_t known = 0;
    for (unsigned i = 0; i < local->config->n_nodes; i++) {
        const struct peer_record *peer =
            registry_get(admission->registry, local->config->nodes[i].id);
        /* A removed node is forgotten, but may become a voter again over its open connection. */
        if (peer->has_handshake && !known_peers_get(admission->known, peer->id, &known) &&
            registry_is_connected(admission->registry, peer->id) &&
            locator_presence(admission->locator, peer->id) == VOTER) {
            save_peer_directory(admission, peer->id, peer->handshake.incarnation);
        } else if (needs_new_handshake(admission, peer)) {
            peers_reconnect(registry_peers(admission->registry), peer->id);
        }
    }
    peers_set_listed_as_member(registry_peers(admission->registry),
                               member_marks(root, local->id).directory ==
                                   local->identity.incarnation);
    unsigned n = group_has_pending_config(root) ? 0 : group_servers(root, members);
    for (unsigned i = 0; i < n; i++) {
        uint64_t id = members[i].id;
        uint64_t recorded = marks_directory(members[i].address);
        bool is_known = known_peers_get(admission->known, id, &known) && known == recorded;
        if (id != local->id && recorded != 0 && !is_known &&
            is_recorded_everywhere(admission, id)) {
            save_peer_directory(admission, id, recorded);
        }
    }
}
