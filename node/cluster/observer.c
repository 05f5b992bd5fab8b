#include "node/cluster/observer.h"

#include "node/backup/unarchived.h"
#include "os/clock.h"

struct observer {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    const struct changes *changes;
    const struct archive *archive;
    const struct disk_monitor *disk;
    const struct fitness *fitness;
    const struct fences *fences;
    struct cluster_view view;
};

struct observer *observer_new(const struct local_node *local, struct shards *shards,
                              struct registry *registry, const struct locator *locator,
                              const struct changes *changes, const struct archive *archive,
                              const struct disk_monitor *disk, const struct fitness *fitness,
                              const struct fences *fences) {
    struct observer *observer = mem_zalloc(1, sizeof *observer);
    observer->local = local;
    observer->shards = shards;
    observer->registry = registry;
    observer->locator = locator;
    observer->changes = changes;
    observer->archive = archive;
    observer->disk = disk;
    observer->fitness = fitness;
    observer->fences = fences;
    return observer;
}

void observer_free(struct observer *observer) {
    for (unsigned i = 0; i < observer->view.n_shards; i++) {
        mem_free(observer->view.shards[i].members);
    }
    mem_free(observer);
}

static bool declines_shards(const struct observer *observer, uint64_t id) {
    bool is_requested = observer->view.now_ms < observer->view.change.balance_until_ms;
    return fitness_peer_declines_shards(observer->fitness, id, is_requested);
}

static void capture_node(struct observer *observer, uint64_t id) {
    const struct peer_record *peer = registry_get(observer->registry, id);
    struct view_node *node = &observer->view.nodes[observer->view.n_nodes++];
    uint64_t known = peer->handshake.incarnation;
    (void)known_peers_get(registry_directories(observer->registry), id, &known);
    *node = (struct view_node){.id = id,
                               .is_connected = registry_is_connected(observer->registry, id),
                               .is_reader = registry_is_reader(observer->registry, id),
                               .is_unrecognized = known != peer->handshake.incarnation,
                               .declines_shards = declines_shards(observer, id),
                               .votes_slowly = fitness_votes_slowly(observer->fitness, id),
                               .handshake = peer->handshake,
                               .heard_ms = peer->heard_ms,
                               .is_refused =
                                   peer_refusal_is_current(&peer->refused, observer->view.now_ms),
                               .refused_directory = peer->refused_directory,
                               .report = buffer_slice(&peer->report),
                               .timer = peer->timer,
                               .settings = peer->settings};
    if (id == observer->local->id) {
        node->is_connected = true;
        node->handshake = local_handshake(observer->local);
    }
}

static void capture_member(const struct observer *observer, unsigned shard,
                           struct view_member *to) {
    const struct group *group = shards_group(observer->shards, shard);
    const struct marks marks = marks_read_member(to->address);
    enum group_peer_role role = group_peer_role(group, to->id);
    to->is_leaving = marks.is_leaving;
    to->is_drained = marks.is_drained;
    to->is_wiped = !registry_recognizes(observer->registry, shard, to->id);
    to->is_fenced = fence_list_has(fences_list(observer->fences), marks.directory);
    to->is_joining = group_peer_is_joining(group, to->id);
    to->reads_only =
        role == GROUP_PEER_READ_REPLICA || (role == GROUP_PEER_UNKNOWN && marks.is_reader);
    to->may_lead = group_peer_space(group, to->id) == GROUP_SPACE_FINE &&
                   !group_peer_lags(group, to->id) && !declines_shards(observer, to->id);
    to->is_caught_up = group_is_caught_up(group, to->id, observer->view.now_ms);
    to->membership = marks.membership;
    to->directory = marks.directory;
    to->match = group_match_index(group, to->id);
}

static void capture_shard(const struct observer *observer, unsigned shard, struct view_shard *to) {
    const struct shard *replica = shards_get(observer->shards, shard);
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(replica->group, servers);
    to->leader = locator_leader(observer->locator, shard);
    to->announced = locator_announcement(observer->locator, shard);
    to->is_remote = locator_is_remote(observer->locator, shard);
    to->is_leader = group_role(replica->group) == GROUP_LEADER;
    to->is_ready = shard_is_ready(replica);
    to->is_changing = group_has_pending_config(replica->group);
    to->is_transferring = to->is_leader && group_is_transferring(replica->group);
    to->condition = replica->condition;
    to->is_flushing = shard_is_flushing(replica);
    to->has_proposed_split = shard_has_proposed_split(replica);
    to->quorum_has_space = to->is_ready && group_quorum_has_space(replica->group);
    to->leading_since_ms = locator_leading_since(observer->locator, shard);
    to->commit = group_commit_index(replica->group);
    to->file_bytes = replica->room.file_bytes;
    to->state = &replica->state;
    if (to->members == NULL || n > to->n_members) {
        to->members = mem_realloc(to->members, (n + 1) * sizeof *to->members);
    }
    to->n_members = n;
    for (unsigned i = 0; i < n; i++) {
        to->members[i] = (struct view_member){
            .id = servers[i].id, .address = servers[i].address, .is_voter = servers[i].voter};
        if (shard == 0 || to->is_leader) {
            capture_member(observer, shard, &to->members[i]);
        }
    }
}

static void capture_nodes(struct observer *observer) {
    struct cluster_view *view = &observer->view;
    view->n_nodes = 0;
    VIEW_EACH_MEMBER(member, view, 0) {
        capture_node(observer, member->id);
    }
    for (unsigned i = 0; i < view->config->n_nodes; i++) {
        if (!view_has_member(view, 0, view->config->nodes[i].id)) {
            capture_node(observer, view->config->nodes[i].id);
        }
    }
    /* This parses all reports, so it is done only where it can decide a removal. */
    for (unsigned i = 0; i < view->n_nodes && view->shards[0].is_leader; i++) {
        struct view_node *node = &view->nodes[i];
        const struct placement_node *placed = placement_find(view->map, node->id);
        if (!view->map->is_enabled || placed == NULL || shard_set_is_empty(&placed->shards)) {
            node->has_unarchived = unarchived_delays_removal(observer->archive, view, node->id);
        }
    }
}

const struct cluster_view *observer_capture(struct observer *observer) {
    struct cluster_view *view = &observer->view;
    const struct group *root = shards_group(observer->shards, 0);
    struct group_contact contact;
    view->now_ms = clock_monotonic_ms();
    view->self = observer->local->id;
    view->config = observer->local->config;
    view->slots = shards_slots(observer->shards);
    view->map = locator_map(observer->locator);
    view->change = *changes_current(observer->changes);
    view->level = locator_level(observer->locator);
    view->is_started = observer->local->is_started;
    view->is_stopping = observer->local->is_stopping;
    view->is_joining = group_is_joining(root);
    view->is_disk_tight = disk_usage(observer->disk)->is_tight;
    view->has_root_leader_contact = group_contact(root, &contact) &&
                                    view->now_ms <= contact.at_ms + 2 * view->config->election_ms;
    view->n_shards = shards_count(observer->shards);
    for (unsigned i = 0; i < view->n_shards; i++) {
        capture_shard(observer, i, &view->shards[i]);
    }
    capture_nodes(observer);
    return view;
}
