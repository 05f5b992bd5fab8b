#include "node/cluster/join/join.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "node/cluster/join/initial_members.h"
#include "node/cluster/placement/controller.h"
#include "os/clock.h"
#include "protocol/health/node_info.h"

enum { LOG_EVERY_MS = 10000 };

struct join {
    struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    struct observer *observer;
    struct admission *admission;
    struct restore *restore;
    struct splitter *splitter;
    struct upgrade *upgrade;
    struct log_request bootstrap;
    bool is_bootstrapping; /* that request is in flight */
    bool is_new_cluster;
    uint64_t logged_ms;
};

struct join *join_new(struct local_node *local, struct shards *shards, struct registry *registry,
                      struct observer *observer, struct admission *admission,
                      struct restore *restore, struct splitter *splitter, struct upgrade *upgrade) {
    struct join *join = mem_zalloc(1, sizeof *join);
    join->local = local;
    join->shards = shards;
    join->registry = registry;
    join->observer = observer;
    join->admission = admission;
    join->restore = restore;
    join->splitter = splitter;
    join->upgrade = upgrade;
    return join;
}

/* Each shard's preferred leader campaigns without waiting for an election timeout. */
static void start_first_elections(struct join *join) {
    const struct cluster_view *view = observer_capture(join->observer);
    for (unsigned i = 0; i < view->n_shards && view->n_shards <= LIMIT_FEW_SHARDS; i++) {
        if (placement_preferred_leader(view, i) == view->self) {
            group_campaign_at_start(shards_group(join->shards, i), view->now_ms);
        }
    }
}

/* A directory that joined an existing cluster may still hold an outdated configuration. */
static bool is_joining(const struct join *join, unsigned shard) {
    const struct identity *identity = &join->local->identity;
    return identity->cluster_id == 0 || (identity->membership_state == IDENTITY_JOINING &&
                                         !shard_set_has(&identity->arrived, shard));
}

/* Editing a file must not turn a voter into a read replica, which could cost the quorum. The
 * reverse is allowed: a former read replica is promoted like any other standby. */
static enum error_code check_role(const struct join *join, unsigned shard, struct error *error) {
    uint64_t self = join->local->id;
    bool votes = !is_joining(join, shard) &&
                 !group_is_refilling(shards_group(join->shards, shard)) &&
                 member_presence(shards_group(join->shards, shard), self) == VOTER;
    if (join->local->config->role != CONFIG_ROLE_READER || !votes) {
        return ERROR_NONE;
    }
    return error_set(error, ERROR_INVALID,
                     "role = reader, but this node votes in shard %u: remove it first (invoke-kv "
                     "cluster remove %" PRIu64 "), empty its data directory, and add it again",
                     shard, self);
}

static bool start_groups(struct join *join, struct error *error) {
    uint64_t now_ms = clock_monotonic_ms();
    for (unsigned i = 0; i < join->local->config->shards; i++) {
        if (is_joining(join, i)) {
            group_begin_joining(shards_group(join->shards, i));
        }
        if (shard_is_halted(shards_get(join->shards, i))) {
            continue; /* Its group starts after the rebuild. */
        }
        struct machine_state state = workers_initial_state(shards_workers(join->shards), i);
        enum error_code code = group_start(
            shards_group(join->shards, i), now_ms, state.applied_index, state.applied_term,
            state.config_index, workers_initial_config(shards_workers(join->shards), i), error);
        code = code == ERROR_NONE ? check_role(join, i, error) : code;
        if (code != ERROR_NONE) {
            return false;
        }
    }
    if (join->is_new_cluster) {
        start_first_elections(join);
    }
    join->local->is_started = true;
    splitter_start_children(join->splitter);
    for (unsigned i = join->local->config->shards; i < shards_count(join->shards); i++) {
        if (group_is_started(shards_group(join->shards, i)) &&
            check_role(join, i, error) != ERROR_NONE) {
            return false;
        }
    }
    say_info("started", "node=%u cluster=%s shards=%u boot=%" PRIu64, join->local->id,
             join->local->config->cluster, shards_count(join->shards), join->local->identity.boot);
    return true;
}

void join_on_restored(struct join *join, uint64_t cluster_id) {
    struct peer_address addresses[LIMIT_NODES];
    struct error error = {0};
    unsigned n = registry_addresses(join->local->config, addresses);
    if (admission_set_cluster(join->admission, cluster_id, IDENTITY_MEMBER, &error) != ERROR_NONE ||
        !start_groups(join, &error)) {
        assert_fatal("cannot start: %s", error.message);
    }
    /* The links were accepted under the provisional id: both ends must check the final one. */
    peers_set_nodes(registry_peers(join->registry), addresses, 0);
    peers_set_nodes(registry_peers(join->registry), addresses, n);
}

static void on_bootstrapped(struct log_request *request) {
    struct join *join = request->data;
    struct error error;
    join->is_bootstrapping = false;
    if (join->local->is_closing) {
        return;
    }
    if (!start_groups(join, &error)) {
        assert_fatal("cannot start: %s", error.message);
    }
}

/* If every node had all of many shards, heartbeats would take most of their time. */
static bool starts_with_map(const struct config *config) {
    return config->shards > LIMIT_FEW_SHARDS && config->replicas > 0;
}

/* Returns NULL if this node is not an initial member of the shard. */
static struct payload *first_config(const struct config *config, unsigned shard) {
    bool is_held = true;
    struct payload *members = starts_with_map(config)
                                  ? initial_members_placed(config, shard, &is_held)
                                  : initial_members_all(config);
    if (!is_held) {
        payload_unref(members);
    }
    return is_held ? members : NULL;
}

static bool has_blank_group(const struct join *join) {
    for (unsigned i = 0; i < join->local->config->shards; i++) {
        if (group_is_blank(shards_group(join->shards, i))) {
            return true;
        }
    }
    return false;
}

/* With many shards, some stay empty here. Shard 0 is written last, so it marks completion. */
static bool lacks_bootstrap(const struct join *join) {
    return join->local->config->shards > LIMIT_FEW_SHARDS
               ? group_is_blank(shards_group(join->shards, 0))
               : has_blank_group(join);
}

static void write_bootstrap(struct join *join) {
    unsigned n = join->local->config->shards;
    unsigned first = n > LIMIT_FEW_SHARDS ? 1 : 0;
    unsigned last = 0;
    upgrade_on_bootstrap(join->upgrade);
    join->is_bootstrapping = true;
    join->is_new_cluster = true;
    join->bootstrap.done = on_bootstrapped;
    join->bootstrap.data = join;
    for (unsigned i = first; i < first + n; i++) {
        last = group_is_blank(shards_group(join->shards, i % n)) ? i % n : last;
    }
    for (unsigned i = first; i < first + n; i++) {
        struct group *group = shards_group(join->shards, i % n);
        struct payload *members =
            group_is_blank(group) ? first_config(join->local->config, i % n) : NULL;
        if (members != NULL) {
            group_bootstrap(group, members, i % n == last ? &join->bootstrap : NULL);
        }
        payload_unref(members);
    }
    log_submit_pending(shards_log(join->shards));
}

/* Derives the cluster id from the initial members' data directories; 0 until all are known. */
static uint64_t bootstrap_id(const struct join *join) {
    const struct config *config = join->local->config;
    unsigned order[LIMIT_NODES];
    struct prng prng;
    uint64_t id = config->shards | (uint64_t)(starts_with_map(config) ? config->replicas : 0) << 32;
    unsigned n = initial_members_order(config, order);
    for (unsigned i = 0; i < n; i++) {
        uint64_t node = config->nodes[order[i]].id;
        uint64_t incarnation = join->local->identity.incarnation;
        if (node != config->node_id &&
            !known_peers_get(registry_directories(join->registry), node, &incarnation)) {
            return 0;
        }
        prng_seed(&prng, id ^ node);
        prng_seed(&prng, prng_next(&prng) ^ incarnation);
        id = prng_next(&prng);
    }
    return id != 0 ? id : 1;
}

/* With many shards, the first entries depend on `replicas`, in which the nodes' files may differ.
 * Each initial member therefore reports the id that follows from its file, and waits until all
 * agree. The prefix "x" keeps the id from being parsed as a metric. */
static const char report_field[] = "founding";

void join_write_report(const struct join *join, struct buffer *out) {
    if (join->local->config->shards > LIMIT_FEW_SHARDS) {
        uint64_t id = join->local->identity.cluster_id;
        buffer_printf(out, "%s:x%016" PRIx64 "\r\n", report_field,
                      id != 0 ? id : bootstrap_id(join));
    }
}

/* Returns 0 if the node has not reported, or does not know all initial members yet. */
static uint64_t bootstrap_id_of(const struct join *join, uint64_t node) {
    struct slice report = buffer_slice(&registry_get(join->registry, node)->report);
    struct slice name, value;
    char text[20];
    while (node_info_line(&report, &name, &value)) {
        if (slice_equal(name, slice_of(report_field)) && value.size > 1) {
            snprintf(text, sizeof text, "%.*s", (int)value.size - 1, (const char *)value.data + 1);
            return strtoull(text, NULL, 16);
        }
    }
    return 0;
}

static bool members_agree(struct join *join, uint64_t own_id) {
    const struct config *config = join->local->config;
    for (unsigned i = 0; i < config->n_nodes && config->shards > LIMIT_FEW_SHARDS; i++) {
        const struct config_node *node = &config->nodes[i];
        bool is_initial = node->role == CONFIG_ROLE_VOTER && node->id != config->node_id;
        uint64_t theirs = is_initial ? bootstrap_id_of(join, node->id) : own_id;
        if (theirs != own_id && theirs != 0 && local_log_is_due(&join->logged_ms, LOG_EVERY_MS)) {
            /* The released manual tells operators to match this event. */
            say_error("cannot found the cluster", "node=%u detail=%s", node->id,
                      "cannot bootstrap the cluster: the `shards`, `replicas` or `node` settings "
                      "differ on that node; make them identical on all nodes");
        }
        if (theirs != own_id) {
            return false;
        }
    }
    return true;
}

static void start_empty(struct join *join) {
    struct error error;
    say_info("waiting to be added to the cluster", "node=%u detail=%s", join->local->id,
             "run invoke-kv cluster add with this node's ID, unless you already have");
    if (!start_groups(join, &error)) {
        assert_fatal("cannot start: %s", error.message);
    }
}

/* All initial members are connected. If one of them already belongs to a cluster, this node has
 * arrived late with an empty disk, and must not bootstrap that cluster again. */
static void bootstrap_or_join(struct join *join) {
    struct error error = {0};
    uint64_t own_id = bootstrap_id(join);
    uint64_t joined = own_id;
    if (own_id == 0) {
        return;
    }
    for (unsigned i = 0; i < join->local->config->n_nodes; i++) {
        uint64_t node = join->local->config->nodes[i].id;
        uint64_t theirs = registry_get(join->registry, node)->handshake.cluster_id;
        if (theirs != 0 && theirs != own_id) {
            joined = theirs;
        }
    }
    if (joined == own_id && !members_agree(join, own_id)) {
        return;
    }
    enum identity_membership membership_state =
        joined == own_id ? IDENTITY_INITIAL_MEMBER : IDENTITY_JOINING;
    if (admission_set_cluster(join->admission, joined, membership_state, &error) != ERROR_NONE) {
        say_error("cannot save the cluster id; retrying", "reason=%s", error.message);
        return;
    }
    if (joined == own_id) {
        say_info("joining the cluster", "cluster=%s node=%u", join->local->config->cluster,
                 join->local->id);
        write_bootstrap(join);
    } else {
        start_empty(join);
    }
}

void join_retry(struct join *join) {
    const struct config *config = join->local->config;
    if (join->local->is_started || join->is_bootstrapping) {
        return;
    }
    if (local_is_restoring(join->local)) {
        restore_update(join->restore);
        return;
    }
    for (unsigned i = 0; i < config->n_nodes; i++) {
        const struct config_node *node = &config->nodes[i];
        bool is_initial = node->role == CONFIG_ROLE_VOTER && node->id != config->node_id;
        if (is_initial && !registry_get(join->registry, node->id)->was_connected) {
            return;
        }
    }
    bootstrap_or_join(join);
}

void join_record_progress(struct join *join) {
    struct error error;
    struct shard_set known = {0};
    SHARD_SET_EACH (i, shards_active(join->shards)) {
        if (group_has_current_config(shards_group(join->shards, i))) {
            shard_set_add(&known, i);
        }
    }
    if (shard_set_is_empty(&known) || join->local->identity.membership_state != IDENTITY_JOINING) {
        return;
    }
    if (identity_mark_joined(join->local->config->data_dir, &join->local->identity, &known,
                             &error) != ERROR_NONE) {
        say_warn("cannot save the join progress; retrying", "reason=%s", error.message);
        return;
    }
    SHARD_SET_EACH (i, &known) {
        group_end_joining(shards_group(join->shards, i));
    }
}

static enum error_code check_logs(const struct join *join, struct error *error) {
    /* A joining replica may have applied what its log did not hold yet; it never voted on that. */
    bool joining = join->local->identity.cluster_id != 0 &&
                   join->local->identity.membership_state != IDENTITY_INITIAL_MEMBER;
    for (unsigned i = 0; i < join->local->config->shards && !joining; i++) {
        if (group_is_blank(shards_group(join->shards, i)) &&
            workers_initial_state(shards_workers(join->shards), i).applied_index > 0) {
            return error_set(error, ERROR_CORRUPT,
                             "shard %u has data but no log: the log directory was lost; replace "
                             "the node (docs/runbook.md#replacing-a-node)",
                             i);
        }
    }
    return ERROR_NONE;
}

/* The previous process decided to bootstrap, but ended before it had finished. */
static enum error_code resume_bootstrap(struct join *join, struct error *error) {
    if (join->local->config->shards > LIMIT_FEW_SHARDS &&
        bootstrap_id(join) != join->local->identity.cluster_id) {
        return error_set(error, ERROR_MISMATCH,
                         "the bootstrap was interrupted, and `replicas` or the `node` lines have "
                         "changed since: revert them until this node has started once");
    }
    write_bootstrap(join);
    return ERROR_NONE;
}

enum error_code join_start(struct join *join, struct error *error) {
    const struct config *config = join->local->config;
    enum error_code code = check_logs(join, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (local_is_restoring(join->local)) {
        restore_update(join->restore);
        return ERROR_NONE;
    }
    bool is_blank = lacks_bootstrap(join);
    if (is_blank && join->local->identity.membership_state == IDENTITY_INITIAL_MEMBER) {
        return resume_bootstrap(join, error);
    }
    if (!is_blank || join->local->identity.cluster_id != 0) {
        return start_groups(join, error) ? ERROR_NONE : error->code;
    }
    if (config->join) {
        start_empty(join);
        return ERROR_NONE;
    }
    join_retry(join);
    if (!join->local->is_started && !join->is_bootstrapping) {
        say_info("waiting for all other nodes to bootstrap the cluster", "nodes=%u",
                 config->n_nodes);
    }
    return ERROR_NONE;
}
