#include "protocol/cluster_health.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

const struct health_question health_now = {.lag_max = 10000};
const struct health_question health_to_spare = {.lag_max = 1000, .is_about_members = true};

const char *health_name(enum health health) {
    static const char *const names[] = {"good", "degraded", "down"};
    return names[health];
}

/* --- cures ------------------------------------------------------------------------------------ */

/* The first part that the problem holds decides. Those of backups quote others, who may say
 * anything, and so come first. */
static const struct cure {
    enum { WARNING, CRITICAL } severity;
    const char *part;
    const char *cure;
} cures[] = {
    {WARNING, "backups fail on",
     "Mend that, then try on that host: invoke-kv backup --check "
     "/etc/invoke-kv/backup.conf"},
    {WARNING, "archiving fails on",
     "Mend that, then try on that host: invoke-kv backup --check "
     "/etc/invoke-kv/backup.conf"},
    {WARNING, "corrupt backup",
     "Check the storage of the backup target, then run: invoke-kv backup --remove-corrupt "
     "/etc/invoke-kv/backup.conf"},
    {WARNING, "proved backup",
     "Look at invoke-kv-backup.timer and its journal on each host. If no backups "
     "are wanted: invoke-kv backup --forget /etc/invoke-kv/backup.conf"},
    {WARNING, "is not archived", "Look at the journal of invoke-kv-archive on each host."},
    {WARNING, "another cluster of this name",
     "One side was restored or recovered: the other joins with an empty data directory (runbook: a "
     "node lost its disk)."},
    {CRITICAL, "lost its disk",
     "Replace the node: invoke-kv cluster replace ID, then start it empty."},
    {WARNING, "rebuild this node",
     "Replace the node: invoke-kv cluster replace ID, then start it empty."},
    {WARNING, "neighbouring levels", "Upgrade the node with the older release."},
    {WARNING, "the cluster uses level", "Upgrade the node with the older release."},
    {CRITICAL, "has expired",
     "Put a new certificate in the place of the old one, and reload the node."},
    {WARNING, "certificate",
     "Put a new certificate in the place of the old one, and reload the node."},
    {CRITICAL, "be read or written",
     "Start one of them, or repair the network: half of the nodes or more are down or cut off. "
     "Wipe nothing, it may hold the only copy."},
    {CRITICAL, "can be written", "Make room on the disks, enlarge them, or delete keys."},
    {WARNING, "no leader known",
     "It passes after an election; if it stays, start the nodes that are down, or "
     "repair the network."},
    {CRITICAL, "disk nearly full", "Make room on the disk, enlarge it, or delete keys."},
    {CRITICAL, "replicas differ",
     "Keep all data directories, and replace the node whose digest in the log "
     "differs from the other two."},
    {WARNING, "waiting until all other nodes", "A first start: start the other nodes."},
    {WARNING, "no member of the cluster", "Take it in: invoke-kv cluster add ID."},
    {WARNING, "`node` line", "Write the missing `node` line into the configuration, and reload."},
    {WARNING, "is down",
     "Start it: systemctl start invoke-kv. The last line of its journal says why it "
     "stopped."},
    {WARNING, "tells the others nothing",
     "Look at its journal: it may hang, or its links may be refused."},
    {WARNING, "cannot talk to each other", "Open the port for nodes (7201) between them."},
    {WARNING, "cannot reach node", "Open the port for nodes (7201) between them."},
    {WARNING, "refuse", "The reason stands there; the runbook has a row for it."},
    {WARNING, "has been splitting",
     "It waits for a leader of the shard and of shard 0, for room on the disks of its voters, or "
     "for "
     "a change of its members to end."},
    {WARNING, "is splitting", "Wait: it ends by itself."},
    {WARNING, "is at work", "Wait: it ends by itself."},
    {WARNING, "are changing", "Wait: it ends by itself."},
    {WARNING, "the leadership of", "No action is needed. Requests wait for the new leader."},
    {WARNING, " moving", "Wait: it ends by itself. invoke-kv cluster plan shows what is to come."},
    {WARNING, "fewer than",
     "Wait: copies are made by themselves. If not, invoke-kv cluster plan says why."},
    {WARNING, "does not vote yet", "Wait: it votes once it has caught up."},
    {WARNING, "installing a snapshot", "Wait: it ends by itself."},
    {WARNING, "starting", "Wait: it ends by itself."},
    {WARNING, "draining", "Wait: it stops, and hands its shards over."},
    {WARNING, "behind",
     "It catches up by itself; if not, its disk or link is slow: look for `a snapshot did "
     "not arrive` in its journal."},
    {WARNING, "other members than",
     "Wait; if it stays, give the command again: invoke-kv cluster add or remove."},
};

static const struct cure *find_cure(const char *problem) {
    for (size_t i = 0; i < sizeof cures / sizeof cures[0]; i++) {
        if (strstr(problem, cures[i].part) != NULL) {
            return &cures[i];
        }
    }
    return NULL;
}

/* --- judging ---------------------------------------------------------------------------------- */

enum {
    NAMES_SIZE = 640, /* a list of all nodes, or of all of few shards */
    NAMED_OF_MANY = 10
};

struct judging {
    const struct cluster_info *cluster;
    const struct health_question *question;
    health_tell tell;
    void *data;
    unsigned replicas; /* 0: every node has every shard */
    enum health health;
    const char *refusal; /* the reason told last: the next node may have the same */
    /* What was told as the cause of an outage is told once: */
    bool is_leaderless; /* nodes that are down, and that others know no leader */
    bool is_full;       /* disks */
    /* What is judged now concerns a reader, without which the cluster is as well as with it. */
    bool is_of_reader;
    /* Of the problem that is found next: */
    unsigned n_down;
    const uint64_t *down;
};

__attribute__((format(printf, 3, 4))) static void found(struct judging *judging, enum health health,
                                                        const char *format, ...) {
    char text[INFO_REASON + 2 * NAMES_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    health = judging->is_of_reader ? HEALTH_GOOD : health;
    judging->health = health > judging->health ? health : judging->health;
    if (judging->tell != NULL) {
        const struct cure *cure = find_cure(text);
        const struct health_problem problem = {
            .health = health,
            .is_critical = cure != NULL && cure->severity == CRITICAL && !judging->is_of_reader,
            .text = text,
            .cure = cure != NULL ? cure->cure : "",
            .n_down = judging->n_down,
            .down = judging->down};
        judging->tell(judging->data, &problem);
    }
    judging->n_down = 0;
}

/* For the name of the node that is judged. */
static const char *kind_of(const struct judging *judging) {
    return judging->is_of_reader ? ", a reader," : "";
}

/* Of any shard, in the eyes of its leader. True as well when no leader tells, or of placed
 * shards not that of shard 0, the only one that has all members. */
static bool is_member(const struct cluster_info *cluster, uint64_t id) {
    bool is_told = false;
    if (cluster_replicas(cluster) > 0 && cluster_leader(cluster, 0) == NULL) {
        return true;
    }
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        const struct node_info *leader = cluster_leader(cluster, i);
        if (cluster_member(cluster, i, id) != NULL) {
            return true;
        }
        is_told = is_told || (leader != NULL && node_info_shard(leader, i)->n_members > 0);
    }
    return !is_told;
}

/* --- outages ---------------------------------------------------------------------------------- */

struct numbers {
    unsigned n;
    uint64_t list[INFO_SHARDS > INFO_NODES ? INFO_SHARDS : INFO_NODES];
    char text[NAMES_SIZE];
};

/* "node 2", "shards 1, 4 and 7". */
static const char *name_all(struct numbers *numbers, const char *one) {
    size_t size = sizeof numbers->text;
    size_t used = (size_t)snprintf(numbers->text, size, "%s%s ", one, numbers->n == 1 ? "" : "s");
    for (unsigned i = 0; i < numbers->n && used < size; i++) {
        const char *before = i == 0 ? "" : i + 1 == numbers->n ? " and " : ", ";
        used += (size_t)snprintf(numbers->text + used, size - used, "%s%" PRIu64, before,
                                 numbers->list[i]);
    }
    return numbers->text;
}

static bool has_many_shards(const struct cluster_info *cluster) {
    return cluster->n_shards > LIMIT_FEW_SHARDS;
}

/* Of many, "shards 1, 4, 7 and 240 more". */
static const char *name_shards(const struct cluster_info *cluster, struct numbers *shards) {
    if (!has_many_shards(cluster) || shards->n <= NAMED_OF_MANY) {
        return name_all(shards, "shard");
    }
    size_t size = sizeof shards->text;
    size_t used = (size_t)snprintf(shards->text, size, "shards");
    for (unsigned i = 0; i < NAMED_OF_MANY; i++) {
        used += (size_t)snprintf(shards->text + used, size - used, "%s %" PRIu64, i > 0 ? "," : "",
                                 shards->list[i]);
    }
    snprintf(shards->text + used, size - used, " and %u more", shards->n - NAMED_OF_MANY);
    return shards->text;
}

/* Without a majority for a shard its keys are out of reach, and each node says so in its way. */
static void judge_leaders(struct judging *judging, const bool *votes) {
    const struct cluster_info *cluster = judging->cluster;
    struct numbers shards = {0};
    struct numbers down = {0};
    const char *reason = "";
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (cluster_leader(cluster, i) == NULL && !cluster_has_unseen_leader(cluster, i) &&
            !cluster_is_changing_leader(cluster, i)) {
            shards.list[shards.n++] = i;
        }
    }
    for (unsigned i = 0; i < cluster->n_nodes && shards.n > 0; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (votes[i] && !node->is_up && !cluster_reaches(cluster, node->id)) {
            reason = down.n == 0 ? node->reason : reason;
            down.list[down.n++] = node->id;
        }
    }
    if (shards.n == 0) {
        return;
    }
    bool is_all = shards.n == cluster->n_shards;
    const char *of = is_all ? "" : " of ";
    const char *which = is_all ? "" : name_shards(cluster, &shards);
    judging->n_down = down.n;
    judging->down = down.list;
    if (down.n == 0) {
        found(judging, HEALTH_DOWN, "no key%s%s can be read or written: no node leads", of, which);
    } else {
        found(judging, HEALTH_DOWN, "no key%s%s can be read or written: %s %s down (%s)", of, which,
              name_all(&down, "node"), down.n == 1 ? "is" : "are", reason);
    }
    judging->is_leaderless = true;
}

/* Requests only pause during a leader change, but it is the wrong moment to stop a node. */
static void judge_leader_changes(struct judging *judging) {
    struct numbers shards = {0};
    for (unsigned i = 0; i < judging->cluster->n_shards; i++) {
        if (cluster_is_changing_leader(judging->cluster, i)) {
            shards.list[shards.n++] = i;
        }
    }
    if (shards.n > 0) {
        found(judging, judging->question->is_about_members ? HEALTH_DEGRADED : HEALTH_GOOD,
              "the leadership of %s is moving to another node",
              name_shards(judging->cluster, &shards));
    }
}

static bool is_full(const struct node_info *node) {
    return node->is_up && strstr(node->unready, "disk nearly full") != NULL;
}

/* One node that is full refuses the writes of the shards that it leads; of a majority, all. */
static void judge_disks(struct judging *judging, const bool *votes) {
    const struct cluster_info *cluster = judging->cluster;
    struct numbers full = {0};
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        n += votes[i];
        if (votes[i] && is_full(&cluster->nodes[i])) {
            full.list[full.n++] = cluster->nodes[i].id;
        }
    }
    if (2 * full.n > n) {
        found(judging, HEALTH_DEGRADED, "no key can be written: the disk%s of %s %s nearly full",
              full.n == 1 ? "" : "s", name_all(&full, "node"), full.n == 1 ? "is" : "are");
        judging->is_full = true;
    }
}

/* Most of the shard's voters have full disks; marks those in `is_cause`. */
static bool is_unwritable(const struct cluster_info *cluster, unsigned shard, bool *is_cause) {
    unsigned full[INFO_NODES];
    unsigned n_full = 0;
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct member_info *member = cluster_member(cluster, shard, cluster->nodes[i].id);
        bool votes = member != NULL && member->votes;
        n += votes;
        if (votes && is_full(&cluster->nodes[i])) {
            full[n_full++] = i;
        }
    }
    for (unsigned i = 0; i < n_full && 2 * n_full > n; i++) {
        is_cause[full[i]] = true;
    }
    return 2 * n_full > n;
}

/* Each shard has a majority of its own. A full node may be part of none, and so tells of itself. */
static void judge_placed_disks(struct judging *judging) {
    const struct cluster_info *cluster = judging->cluster;
    bool is_cause[INFO_NODES] = {false};
    struct numbers shards = {0};
    struct numbers full = {0};
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (is_unwritable(cluster, i, is_cause)) {
            shards.list[shards.n++] = i;
        }
    }
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        if (is_cause[i]) {
            full.list[full.n++] = cluster->nodes[i].id;
        }
    }
    if (shards.n > 0) {
        found(judging, HEALTH_DEGRADED,
              "no key of %s can be written: the disk%s of %s %s nearly full",
              name_shards(cluster, &shards), full.n == 1 ? "" : "s", name_all(&full, "node"),
              full.n == 1 ? "is" : "are");
    }
}

/* --- a node ----------------------------------------------------------------------------------- */

static bool is_linked(const struct node_info *from, uint64_t to) {
    const struct link_info *link = node_info_link(from, to);
    return link != NULL && link->is_up;
}

static void judge_silent(struct judging *judging, const struct node_info *node) {
    judging->n_down = 1;
    judging->down = &node->id;
    found(judging, HEALTH_DEGRADED,
          cluster_reaches(judging->cluster, node->id)
              ? "node %" PRIu64
                "%s tells the others nothing of itself, nor is it reached from here: %s"
              : "node %" PRIu64 "%s is down: %s",
          node->id, kind_of(judging), node->reason);
}

/* Its only complaint, or the first of its kind. */
static bool is_told_already(const struct judging *judging, const struct node_info *node) {
    return (judging->is_full && is_full(node)) ||
           (judging->is_leaderless && strstr(node->unready, "no leader known") != NULL);
}

static void judge_node(struct judging *judging, const struct node_info *node) {
    if (!node->is_up) {
        if (!judging->is_leaderless || cluster_reaches(judging->cluster, node->id)) {
            judge_silent(judging, node);
        }
        return;
    }
    bool is_unready = !node->is_ready && !is_told_already(judging, node);
    if (is_unready && node->n_unready > 1) {
        found(judging, HEALTH_DEGRADED, "node %" PRIu64 "%s is not ready: %s (1 of %u reasons)",
              node->id, kind_of(judging), node->unready, node->n_unready);
    } else if (is_unready) {
        found(judging, HEALTH_DEGRADED, "node %" PRIu64 "%s is not ready: %s", node->id,
              kind_of(judging), node->unready);
    }
    if (node->order[0] != '\0') {
        /* Where shards are placed these are moves, which may take hours and weaken nothing. */
        bool moves = judging->replicas > 0 && (strstr(node->order, "remove") != NULL ||
                                               strstr(node->order, "drain") != NULL);
        found(judging, moves ? HEALTH_GOOD : HEALTH_DEGRADED, "node %" PRIu64 " is at work: %s",
              node->id, node->order);
    }
}

/* --- two nodes -------------------------------------------------------------------------------- */

/* Why `node` refuses the other, by the word of either; NULL: it does not. */
static const char *refusal(const struct node_info *node, const struct node_info *other) {
    const struct link_info *own = node->is_up ? node_info_link(node, other->id) : NULL;
    const struct link_info *theirs = other->is_up ? node_info_link(other, node->id) : NULL;
    if (own != NULL && own->refuses[0] != '\0') {
        return own->refuses;
    }
    return theirs != NULL && theirs->refused_by[0] != '\0' ? theirs->refused_by : NULL;
}

static bool judge_refusal(struct judging *judging, const struct node_info *node,
                          const struct node_info *other) {
    const char *reason = refusal(node, other);
    if (reason == NULL) {
        return false;
    }
    bool is_same = judging->refusal != NULL && strcmp(judging->refusal, reason) == 0;
    found(judging, HEALTH_DEGRADED, "node %" PRIu64 " refuses node %" PRIu64 "%s%s", node->id,
          other->id, is_same ? " as well" : ": ", is_same ? "" : reason);
    judging->refusal = reason;
    return true;
}

static void judge_pair(struct judging *judging, const struct node_info *a,
                       const struct node_info *b) {
    bool refused = judge_refusal(judging, a, b);
    refused = judge_refusal(judging, b, a) || refused;
    if (refused || !a->is_up || !b->is_up) {
        return;
    }
    bool there = is_linked(a, b->id);
    bool back = is_linked(b, a->id);
    if (!there && !back) {
        found(judging, HEALTH_DEGRADED,
              "nodes %" PRIu64 " and %" PRIu64 " cannot talk to each other", a->id, b->id);
    } else if (!there || !back) {
        found(judging, HEALTH_DEGRADED, "node %" PRIu64 " cannot reach node %" PRIu64,
              there ? b->id : a->id, there ? a->id : b->id);
    }
}

/* --- shards ----------------------------------------------------------------------------------- */

static bool has_members_of_root(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *root = cluster_leader(cluster, 0);
    const struct node_info *leader = cluster_leader(cluster, shard);
    if (root == NULL || node_info_shard(root, 0)->n_members == 0 ||
        node_info_shard(leader, shard)->n_members == 0) {
        return true; /* as far as is told */
    }
    bool same = node_info_shard(root, 0)->n_members == node_info_shard(leader, shard)->n_members;
    for (unsigned i = 0; i < node_info_shard(root, 0)->n_members && same; i++) {
        same = cluster_member(cluster, shard, node_info_shard(root, 0)->members[i].id) != NULL;
    }
    return same;
}

static bool is_listed(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        if (cluster->nodes[i].id == id) {
            return true;
        }
    }
    return false;
}

/* The list of nodes is one node's configuration, which may lack a line. */
static void judge_unlisted(struct judging *judging) {
    const struct node_info *root = cluster_leader(judging->cluster, 0);
    for (unsigned i = 0; root != NULL && i < node_info_shard(root, 0)->n_members; i++) {
        uint64_t id = node_info_shard(root, 0)->members[i].id;
        if (!is_listed(judging->cluster, id)) {
            found(judging, HEALTH_DEGRADED,
                  "node %" PRIu64 " is a member, and the node asked has no `node` line for it", id);
        }
    }
}

/* Of the shards that are gathered in it; they are forgotten then. */
static void tell_changes(struct judging *judging, struct numbers *changing, struct numbers *odd) {
    if (changing->n > 0) {
        found(judging, HEALTH_DEGRADED, "the members of %s are changing",
              name_shards(judging->cluster, changing));
    }
    if (odd->n > 0) {
        found(judging, HEALTH_DEGRADED, "%s %s other members than shard 0",
              name_shards(judging->cluster, odd), odd->n == 1 ? "has" : "have");
    }
    changing->n = 0;
    odd->n = 0;
}

/* A few are told of one by one, and many together. */
static void judge_equal_shards(struct judging *judging) {
    const struct cluster_info *cluster = judging->cluster;
    struct numbers changing = {0};
    struct numbers odd = {0};
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        const struct node_info *leader = cluster_leader(cluster, i); /* none: judge_leaders() */
        if (leader != NULL && node_info_shard(leader, i)->is_changing) {
            changing.list[changing.n++] = i;
        }
        if (leader != NULL && !has_members_of_root(cluster, i)) {
            odd.list[odd.n++] = i;
        }
        if (!has_many_shards(cluster)) {
            tell_changes(judging, &changing, &odd);
        }
    }
    tell_changes(judging, &changing, &odd);
}

/* `replicas`, as far as there are nodes. */
static unsigned voters_wanted(const struct judging *judging) {
    const struct node_info *root = cluster_leader(judging->cluster, 0);
    unsigned n = 0;
    for (unsigned i = 0; root != NULL && i < node_info_shard(root, 0)->n_members; i++) {
        const struct member_info *member = &node_info_shard(root, 0)->members[i];
        n += member->votes || member->is_standby || member->is_copy;
    }
    return n > 0 && n < judging->replicas ? n : judging->replicas;
}

/* Copies are promoted before others leave, so that a move is no fault. Returns the voters. One
 * of many that moves is added to `moving`. */
static unsigned judge_move(struct judging *judging, unsigned number, const struct shard_info *shard,
                           struct numbers *moving) {
    struct numbers to;
    to.n = 0;
    unsigned n_voters = 0;
    for (unsigned i = 0; i < shard->n_members; i++) {
        n_voters += shard->members[i].votes;
        if (shard->members[i].is_standby) {
            to.list[to.n++] = shard->members[i].id;
        }
    }
    bool moves = to.n > 0 || shard->is_changing || n_voters > judging->replicas;
    if (moves && has_many_shards(judging->cluster)) {
        moving->list[moving->n++] = number;
    } else if (to.n > 0) {
        found(judging, HEALTH_GOOD, "shard %u is moving to %s", number, name_all(&to, "node"));
    } else if (moves) {
        found(judging, HEALTH_GOOD, "shard %u is moving", number);
    }
    return n_voters;
}

static void judge_placed_shards(struct judging *judging) {
    unsigned wanted = voters_wanted(judging);
    struct numbers lacking = {0};
    struct numbers moving = {0};
    for (unsigned i = 0; i < judging->cluster->n_shards; i++) {
        const struct node_info *leader = cluster_leader(judging->cluster, i);
        if (leader != NULL && node_info_shard(leader, i)->n_members > 0 &&
            judge_move(judging, i, node_info_shard(leader, i), &moving) < wanted) {
            lacking.list[lacking.n++] = i;
        }
    }
    if (moving.n > 0) {
        found(judging, HEALTH_GOOD, "%s %s moving", name_shards(judging->cluster, &moving),
              moving.n == 1 ? "is" : "are");
    }
    if (lacking.n > 0) {
        found(judging, HEALTH_DEGRADED, "%s %s fewer than %u voters",
              name_shards(judging->cluster, &lacking), lacking.n == 1 ? "has" : "have", wanted);
    }
}

static void judge_shards(struct judging *judging) {
    if (judging->replicas > 0) {
        judge_placed_shards(judging);
    } else {
        judge_equal_shards(judging);
    }
}

/* Of one node, in all shards. */
static void judge_replicas(struct judging *judging, const struct node_info *node) {
    const struct cluster_info *cluster = judging->cluster;
    unsigned n_voteless = 0;
    unsigned n_behind = 0;
    uint64_t worst = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        const struct member_info *member = cluster_member(cluster, i, node->id);
        bool is_voteless =
            member != NULL && !member->votes && !member->is_copy && !judging->is_of_reader;
        if (is_voteless && judging->replicas > 0) {
            continue; /* see judge_move() */
        }
        uint64_t lag = member != NULL ? member->behind : 0;
        n_voteless += is_voteless;
        (void)cluster_lag(cluster, node, i, &lag);
        n_behind += lag > judging->question->lag_max;
        worst = lag > worst ? lag : worst;
    }
    if (n_voteless > 0) {
        found(judging, HEALTH_DEGRADED, "node %" PRIu64 " does not vote yet in %u of %u shards",
              node->id, n_voteless, cluster->n_shards);
    }
    if (n_behind > 0) {
        found(judging, HEALTH_DEGRADED,
              "node %" PRIu64 "%s is behind in %u of %u shards, by up to %" PRIu64 " entries",
              node->id, kind_of(judging), n_behind, cluster->n_shards, worst);
    }
}

/* --- backups ---------------------------------------------------------------------------------- */

enum {
    MISSING_S = 6 * 3600,    /* no first backup takes longer */
    LATE_S = 36 * 3600,      /* one is made each day */
    ARCHIVE_LATE_S = 5 * 60, /* it is seconds behind */
    SPAN_SIZE = 32
};

static const char *span(uint64_t seconds, char text[SPAN_SIZE]) {
    uint64_t minutes = seconds / 60;
    if (minutes < 120) {
        snprintf(text, SPAN_SIZE, "%" PRIu64 " minute%s", minutes, minutes == 1 ? "" : "s");
    } else if (minutes < 48 * 60) {
        snprintf(text, SPAN_SIZE, "%" PRIu64 " hours", minutes / 60);
    } else {
        snprintf(text, SPAN_SIZE, "%" PRIu64 " days", minutes / (24 * 60));
    }
    return text;
}

/* The same one, told by another node. */
static bool is_told(const struct cluster_info *cluster, unsigned before,
                    const struct trouble_info *trouble) {
    for (unsigned i = 0; i < before; i++) {
        const struct node_info *node = &cluster->nodes[i];
        for (unsigned k = 0; k < node->n_troubles && node->is_up; k++) {
            if (strcmp(node->troubles[k].host, trouble->host) == 0 &&
                strcmp(node->troubles[k].task, trouble->task) == 0) {
                return true;
            }
        }
    }
    return false;
}

static void judge_troubles(struct judging *judging) {
    const struct cluster_info *cluster = judging->cluster;
    const char *reason = NULL;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        for (unsigned k = 0; k < node->n_troubles && node->is_up; k++) {
            const struct trouble_info *trouble = &node->troubles[k];
            if (is_told(cluster, i, trouble)) {
                continue;
            }
            if (strcmp(trouble->host, BACKUP_TARGET_HOST) == 0) {
                found(judging, HEALTH_DEGRADED, "%s", trouble->reason);
                continue;
            }
            bool is_same = reason != NULL && strcmp(reason, trouble->reason) == 0;
            bool is_first = reason == NULL && cluster_backups(cluster).is_missing;
            found(judging, HEALTH_DEGRADED, "%s%s on %s%s%s",
                  is_first ? "there is no backup yet: " : "",
                  strcmp(trouble->task, "archive") == 0 ? "archiving fails" : "backups fail",
                  trouble->host, is_same ? " as well" : ": ", is_same ? "" : trouble->reason);
            reason = trouble->reason;
        }
    }
}

static void judge_backups(struct judging *judging) {
    struct backup_summary backups = cluster_backups(judging->cluster);
    uint64_t behind_s = cluster_archive_age(judging->cluster);
    char age[SPAN_SIZE];
    judge_troubles(judging);
    if (backups.is_missing && backups.age_s > MISSING_S) {
        found(judging, HEALTH_DEGRADED, "there is no proved backup, though one is wanted for %s",
              span(backups.age_s, age));
    } else if (!backups.is_missing && backups.age_s > LATE_S) {
        found(judging, HEALTH_DEGRADED, "the newest proved backup was begun %s ago",
              span(backups.age_s, age));
    }
    if (behind_s > ARCHIVE_LATE_S) {
        found(judging, HEALTH_DEGRADED, "what was written in the last %s is not archived",
              span(behind_s, age));
    }
}

/* --- splits ----------------------------------------------------------------------------------- */

enum { SPLIT_SLOW_S = 3 /* most take less than one */, SPLIT_LATE_S = 5 * 60 };

static void judge_split(struct judging *judging) {
    const struct node_info *node = cluster_open_split(judging->cluster);
    char age[SPAN_SIZE];
    if (node != NULL && node->split_age_s >= SPLIT_LATE_S) {
        found(judging, HEALTH_DEGRADED, "shard %" PRIu64 " has been splitting for %s",
              node->split_parent, span(node->split_age_s, age));
    } else if (node != NULL && node->split_age_s >= SPLIT_SLOW_S) {
        found(judging, HEALTH_GOOD, "shard %" PRIu64 " is splitting: its child is shard %" PRIu64,
              node->split_parent, node->split_child);
    }
}

/* Nodes tell at different times, so that a young shard seems to lack a leader or followers. That is
 * no fault, but reason enough not to stop a node now. */
static struct cluster_info with_judged_shards(const struct cluster_info *cluster,
                                              const struct health_question *question) {
    struct cluster_info judged = *cluster;
    judged.n_shards = question->is_about_members ? cluster->n_shards + cluster->n_unled
                                                 : cluster->n_shards - cluster->n_young;
    judged.n_young = 0;
    judged.n_unled = 0;
    return judged;
}

/* --- certificates ----------------------------------------------------------------------------- */

enum { CERTIFICATE_SOON_S = 14 * 86400 };

static void judge_certificate(struct judging *judging, const struct node_info *node,
                              const char *use, uint64_t until_s) {
    uint64_t now_s = judging->cluster->now_s;
    if (until_s > now_s && until_s <= now_s + CERTIFICATE_SOON_S) {
        found(judging, HEALTH_GOOD,
              "the certificate of node %" PRIu64 " for %s expires in %" PRIu64 " days", node->id,
              use, (until_s - now_s) / 86400);
    } else if (until_s > 0 && until_s <= now_s) {
        found(judging, HEALTH_GOOD, "the certificate of node %" PRIu64 " for %s has expired",
              node->id, use);
    }
}

static void judge_certificates(struct judging *judging) {
    for (unsigned i = 0; i < judging->cluster->n_nodes; i++) {
        const struct node_info *node = &judging->cluster->nodes[i];
        judge_certificate(judging, node, "clients", node->clients_certificate_s);
        judge_certificate(judging, node, "nodes", node->peers_certificate_s);
    }
}

static enum health judge(const struct cluster_info *cluster, const struct health_question *question,
                         health_tell tell, void *data) {
    struct judging judging = {.cluster = cluster,
                              .question = question,
                              .tell = tell,
                              .data = data,
                              .replicas = cluster_replicas(cluster)};
    bool counts[INFO_NODES] = {false};
    bool votes[INFO_NODES] = {false};
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        counts[i] = is_member(cluster, cluster->nodes[i].id);
        votes[i] = counts[i] && !cluster_is_reader(cluster, cluster->nodes[i].id);
    }
    judge_leaders(&judging, votes);
    judge_leader_changes(&judging);
    if (judging.replicas > 0) {
        judge_placed_disks(&judging);
    } else {
        judge_disks(&judging, votes);
    }
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        judging.is_of_reader = counts[i] && !votes[i];
        if (counts[i]) {
            judge_node(&judging, node);
            judge_replicas(&judging, node);
        } else if (!question->is_about_members) {
            found(&judging, HEALTH_DEGRADED, "node %" PRIu64 " is no member of the cluster",
                  node->id);
        }
    }
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        for (unsigned k = i + 1; k < cluster->n_nodes; k++) {
            judging.is_of_reader = !votes[i] || !votes[k];
            if (counts[i] && counts[k] && (votes[i] || votes[k])) {
                judge_pair(&judging, &cluster->nodes[i], &cluster->nodes[k]);
            }
        }
    }
    judging.is_of_reader = false;
    judge_unlisted(&judging);
    judge_shards(&judging);
    if (!question->is_about_members) {
        judge_split(&judging);
        judge_backups(&judging);
        judge_certificates(&judging);
    }
    return judging.health;
}

enum health cluster_health(const struct cluster_info *cluster,
                           const struct health_question *question, health_tell tell, void *data) {
    const struct cluster_info judged = with_judged_shards(cluster, question);
    return judge(&judged, question, tell, data);
}
