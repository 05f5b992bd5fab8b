/* Combines the reports of all nodes: see node_info.h. */
#include <string.h>

#include "base/mem.h"
#include "protocol/health/node_info.h"

void cluster_free(struct cluster_info *cluster) {
    for (unsigned i = 0; cluster->nodes != NULL && i < cluster->n_nodes; i++) {
        node_info_free(&cluster->nodes[i]);
    }
    mem_free(cluster->nodes);
    cluster->nodes = NULL;
}

struct node_info *cluster_find_node(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        if (cluster->nodes[i].id == id) {
            return &cluster->nodes[i];
        }
    }
    return NULL;
}

const struct node_info *cluster_leader(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *leader = NULL;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        bool leads = node->is_up && node_info_shard(node, shard)->leads;
        if (leads && (leader == NULL ||
                      node_info_shard(node, shard)->term > node_info_shard(leader, shard)->term)) {
            leader = node;
        }
    }
    return leader;
}

void cluster_count_shards(struct cluster_info *cluster, unsigned n_initial) {
    uint64_t n_all = n_initial;
    uint64_t n_old = n_initial;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->n_shards == n_initial + node->splits && node->n_shards <= INFO_SHARDS &&
            node->n_new <= node->splits) {
            uint64_t n = node->n_shards - node->n_new;
            n_old = n > n_old ? n : n_old;
            n_all = node->n_shards > n_all ? node->n_shards : n_all;
        }
    }
    cluster->n_shards = (unsigned)n_old;
    while (cluster->n_shards < n_all && cluster_leader(cluster, cluster->n_shards) != NULL) {
        cluster->n_shards++;
    }
    cluster->n_new = cluster->n_shards - (unsigned)n_old;
    cluster->n_new_leaderless = (unsigned)n_all - cluster->n_shards;
}

/* A partitioned node never learns that the split has finished. */
static bool is_split_done(const struct cluster_info *cluster, uint64_t child) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->splits > 0 && node->n_shards > child && node->split_child != child) {
            return true;
        }
    }
    return false;
}

const struct node_info *cluster_split_reporter(const struct cluster_info *cluster) {
    const struct node_info *first = NULL;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->is_up && node->split_child != 0 && !is_split_done(cluster, node->split_child) &&
            (first == NULL || node->split_age_s > first->split_age_s)) {
            first = node;
        }
    }
    return first;
}

static const struct member_info *find_member(const struct shard_info *shard, uint64_t id) {
    for (unsigned i = 0; shard != NULL && i < shard->n_members; i++) {
        if (shard->members[i].id == id) {
            return &shard->members[i];
        }
    }
    return NULL;
}

const struct member_info *cluster_member(const struct cluster_info *cluster, unsigned shard,
                                         uint64_t id) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    return leader != NULL ? find_member(node_info_shard(leader, shard), id) : NULL;
}

/* Returns the most recent report that lists the shard's members, or NULL. */
static const struct shard_info *known_members(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    const struct shard_info *best = leader != NULL ? node_info_shard(leader, shard) : NULL;
    for (unsigned i = 0; i < cluster->n_nodes && leader == NULL; i++) {
        const struct shard_info *own = node_info_shard(&cluster->nodes[i], shard);
        if (own->n_members > 0 && (best == NULL || own->commit > best->commit)) {
            best = own;
        }
    }
    return best != NULL && best->n_members > 0 ? best : NULL;
}

const struct member_info *cluster_known_member(const struct cluster_info *cluster, unsigned shard,
                                               uint64_t id) {
    return find_member(known_members(cluster, shard), id);
}

bool cluster_knows_members(const struct cluster_info *cluster, unsigned shard) {
    return known_members(cluster, shard) != NULL;
}

/* Shard 0 records drains, so the node with its best replica knows them. */
bool cluster_is_draining(const struct cluster_info *cluster, uint64_t id) {
    const struct shard_info *root = cluster_best_replica(cluster, 0);
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        for (unsigned k = 0; k < node->n_draining && node_info_shard(node, 0) == root; k++) {
            if (node->draining[k] == id) {
                return node->replicas > 0;
            }
        }
    }
    return false;
}

const struct shard_info *cluster_best_replica(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    const struct shard_info *best = leader != NULL ? node_info_shard(leader, shard) : NULL;
    for (unsigned i = 0; i < cluster->n_nodes && leader == NULL; i++) {
        const struct shard_info *own = node_info_shard(&cluster->nodes[i], shard);
        /* A report has the voters if it has the size. */
        bool has_size = cluster->nodes[i].is_up && own->voters > 0;
        if (has_size && own->applied > (best != NULL ? best->applied : 0)) {
            best = own;
        }
    }
    return best;
}

bool cluster_node_is_ready(const struct cluster_info *cluster, const struct node_info *node) {
    bool is_ready = node->is_ready;
    for (unsigned i = 0; i < cluster->n_shards && node->can_serve && !is_ready; i++) {
        is_ready = cluster_leader(cluster, i) == NULL || node_info_shard(node, i)->corrupt != 0;
    }
    return node->is_up && is_ready;
}

/* The leader of shard 0 is the first to know. */
unsigned cluster_replicas(const struct cluster_info *cluster) {
    const struct node_info *root = cluster_leader(cluster, 0);
    uint64_t replicas = root != NULL ? root->replicas : 0;
    for (unsigned i = 0; i < cluster->n_nodes && replicas == 0; i++) {
        replicas = cluster->nodes[i].is_up ? cluster->nodes[i].replicas : 0;
    }
    return replicas < INFO_NODES ? (unsigned)replicas : INFO_NODES;
}

bool cluster_node_has_shard(const struct cluster_info *cluster, const struct node_info *node,
                            unsigned shard) {
    if (cluster_replicas(cluster) == 0) {
        return true;
    }
    const struct shard_info *known = known_members(cluster, shard);
    return known != NULL ? find_member(known, node->id) != NULL : node_info_has_shard(node, shard);
}

/* The leader adds a learner before that node knows of it. */
const char *cluster_role(const struct node_info *node, unsigned shard) {
    const char *role = node_info_shard(node, shard)->role;
    bool is_unreported = role[0] == '\0' && (node->n_shards > LIMIT_FEW_SHARDS ||
                                             (node->n_shards > 0 && shard >= node->n_shards));
    return is_unreported || strcmp(role, "none") == 0 ? "standby" : role;
}

bool cluster_is_read_replica(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        const struct link_info *link = node_info_link(node, id);
        if (node->is_up && link != NULL && link->is_reader) {
            return true;
        }
    }
    return false;
}

/* Nodes report at different times, so only indexes from the same report can be compared. */
bool cluster_lag(const struct cluster_info *cluster, const struct node_info *node, unsigned shard,
                 uint64_t *lag) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    const struct member_info *member = cluster_member(cluster, shard, node->id);
    const struct shard_info *own = node_info_shard(node, shard);
    if (leader == NULL || !node->is_up || !node_info_has_shard(node, shard) ||
        (member == NULL && !cluster_node_has_shard(cluster, node, shard))) {
        return false;
    }
    if (shard >= cluster->n_shards - cluster->n_new && member != NULL &&
        member->behind >= node_info_shard(leader, shard)->commit) {
        return false; /* The child's first leader has not heard from this replica yet. */
    }
    uint64_t known = member != NULL ? own->commit : node_info_shard(leader, shard)->commit;
    *lag = known > own->applied ? known - own->applied : 0;
    *lag += member != NULL ? member->behind : 0;
    return true;
}

static bool has_better_backup_info(const struct node_info *node,
                                   const struct backup_summary *known) {
    if (!known->is_wanted || node->backup_is_missing != known->is_missing) {
        return !known->is_wanted || known->is_missing;
    }
    return known->is_missing ? node->backup_age_s > known->age_s
                             : node->backup_age_s < known->age_s;
}

static void keep_latest_time(uint64_t *to, uint64_t time_s) {
    *to = time_s > *to ? time_s : *to;
}

/* The latest times are correct, because nodes that are down miss the backup timer's reports. */
static void merge_backup_times(const struct cluster_info *cluster, struct backup_summary *backups) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->is_up) {
            keep_latest_time(&backups->verified_s, node->backup_verified_s);
            keep_latest_time(&backups->newest_s, node->backup_newest_s);
            keep_latest_time(&backups->next_s, node->backup_next_s);
        }
    }
    keep_latest_time(&backups->newest_s, backups->verified_s);
}

/* A node that was down when a backup was verified may know only older backups, or none. */
struct backup_summary cluster_backups(const struct cluster_info *cluster) {
    struct backup_summary best = {.is_wanted = false};
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->is_up && node->backup_age_s > 0 && has_better_backup_info(node, &best)) {
            best = (struct backup_summary){.is_wanted = true,
                                           .is_missing = node->backup_is_missing,
                                           .age_s = node->backup_age_s};
        }
    }
    merge_backup_times(cluster, &best);
    return best;
}

uint64_t cluster_archive_age(const struct cluster_info *cluster) {
    uint64_t age_s = UINT64_MAX;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->is_up && node->knows_archive && node->archive_age_s < age_s) {
            age_s = node->archive_age_s;
        }
    }
    return age_s == UINT64_MAX ? 0 : age_s;
}

bool cluster_has_link_to(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        const struct link_info *link = node->id != id ? node_info_link(node, id) : NULL;
        if (node->is_up && link != NULL && link->is_up) {
            return true;
        }
    }
    return false;
}

/* A replica that does not vote never campaigns, so it goes on naming a leader that is long gone. */
static uint64_t witnessed_leader(const struct shard_info *witness) {
    return strcmp(witness->role, "standby") == 0 || strcmp(witness->role, "reader") == 0
               ? 0
               : witness->leader;
}

bool cluster_has_unseen_leader(const struct cluster_info *cluster, unsigned shard) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        uint64_t leader = cluster->nodes[i].is_up
                              ? witnessed_leader(node_info_shard(&cluster->nodes[i], shard))
                              : 0;
        const struct node_info *node = cluster_find_node(cluster, leader);
        if (node != NULL && !node->is_up && cluster_has_link_to(cluster, leader)) {
            return true;
        }
    }
    return false;
}

static bool expects_to_lead(const struct shard_info *witness, const struct node_info *node,
                            unsigned shard) {
    const struct shard_info *own = node_info_shard(node, shard);
    bool is_outdated = own->term < witness->term ||
                       (own->term == witness->term && strcmp(own->role, "candidate") == 0);
    return witness->successor == node->id || (witnessed_leader(witness) == node->id && is_outdated);
}

bool cluster_is_changing_leader(const struct cluster_info *cluster, unsigned shard) {
    if (cluster_leader(cluster, shard) != NULL) {
        return false;
    }
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct shard_info *witness = node_info_shard(&cluster->nodes[i], shard);
        for (unsigned k = 0; k < cluster->n_nodes && cluster->nodes[i].is_up; k++) {
            if (cluster->nodes[k].is_up && expects_to_lead(witness, &cluster->nodes[k], shard)) {
                return true;
            }
        }
    }
    return false;
}
