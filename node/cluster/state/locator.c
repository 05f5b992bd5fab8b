#include "node/cluster/state/locator.h"

#include <string.h>

#include "node/process/release.h"
#include "node/router/forward.h"
#include "os/clock.h"

/* PEER_MESSAGE_LEADERS: u8 replicas, u64 free bytes, u32+ zone; then for each shard but 0 that the
 * sender leads: u16 shard, u64 term, u64 commit, u64 bytes, u64 operations, u8 changing, u8
 * members, and for each member: u32 id, u8 votes. */
static_assert(LIMIT_NODES <= UINT8_MAX, "the number of members is a byte");

enum { LOAD_AVERAGE_WINDOW_MS = 300000 }; /* the window of the load average */

struct locator {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct disk_monitor *disk;
    struct router *router;
    bool needs_announcement;
    struct shard_set remote;
    struct placement map;
    uint64_t versions[LIMIT_SHARDS]; /* changes when a shard that is led here has news */
    uint64_t leading_since_ms[LIMIT_SHARDS];
    uint64_t last_leaders[LIMIT_SHARDS];
    uint64_t leader_changes[LIMIT_SHARDS];
    struct announcement announced[LIMIT_SHARDS];
};

struct locator *locator_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct disk_monitor *disk,
                            struct router *router) {
    struct locator *locator = mem_zalloc(1, sizeof *locator);
    locator->local = local;
    locator->shards = shards;
    locator->registry = registry;
    locator->disk = disk;
    locator->router = router;
    return locator;
}

const struct placement *locator_map(const struct locator *locator) {
    return &locator->map;
}

struct placement *locator_edit_map(struct locator *locator) {
    return &locator->map;
}

bool locator_is_remote(const struct locator *locator, unsigned shard) {
    return shard_set_has(&locator->remote, shard);
}

unsigned locator_count_local(const struct locator *locator) {
    return shards_count(locator->shards) - shard_set_count(&locator->remote);
}

const struct group *locator_membership_group(const struct locator *locator, unsigned shard) {
    return shards_group(locator->shards, locator_is_remote(locator, shard) ? 0 : shard);
}

enum presence locator_presence(const struct locator *locator, uint64_t node) {
    enum presence highest = ABSENT;
    for (unsigned i = 0; i < shards_count(locator->shards) && highest != VOTER; i++) {
        enum presence presence = member_presence(locator_membership_group(locator, i), node);
        highest = presence > highest ? presence : highest;
    }
    return highest;
}

/* A removed node keeps the last configuration that it received, in which it is marked as leaving. A
 * replacement may replay the same mark of its predecessor, whose data directory differs. */
bool locator_is_departing(const struct locator *locator) {
    const struct local_node *local = locator->local;
    const struct marks marks = member_marks(shards_group(locator->shards, 0), local->id);
    if (!marks.is_leaving || marks.directory != local->identity.incarnation) {
        return false;
    }
    const struct placement_node *node = placement_find(&locator->map, local->id);
    return !locator->map.is_enabled || node == NULL ||
           (shard_set_is_empty(&node->shards) && locator_count_local(locator) == 1);
}

uint64_t locator_leader(const struct locator *locator, unsigned shard) {
    if (!locator_is_remote(locator, shard)) {
        return group_leadership(shards_group(locator->shards, shard), clock_monotonic_ms()).leader;
    }
    const struct announcement *latest = &locator->announced[shard];
    bool is_recent =
        announcement_is_recent(locator->local->config, latest->heard_ms, clock_monotonic_ms());
    return is_recent && registry_is_connected(locator->registry, latest->leader) ? latest->leader
                                                                                 : 0;
}

uint64_t locator_leader_changes(const struct locator *locator, unsigned shard) {
    return locator->leader_changes[shard];
}

uint64_t locator_leading_since(const struct locator *locator, unsigned shard) {
    return locator->leading_since_ms[shard];
}

void locator_set_leading_since(struct locator *locator, unsigned shard, uint64_t since_ms) {
    locator->leading_since_ms[shard] = since_ms;
}

/* The child of a split inherits its parent's level, even while it has no local state. */
unsigned locator_level(const struct locator *locator) {
    unsigned level = release_level();
    bool is_known = false;
    for (unsigned i = 0; i < locator->local->config->shards; i++) {
        const struct shard *replica = shards_get(locator->shards, i);
        if (!locator_is_remote(locator, i) && !shard_is_halted(replica)) {
            level = replica->state.level < level ? replica->state.level : level;
            is_known = true;
        }
    }
    return is_known ? level : shards_get(locator->shards, 0)->state.level;
}

bool locator_level_is_unsure(const struct locator *locator) {
    unsigned level = locator_level(locator);
    uint64_t now_ms = clock_monotonic_ms();
    if (shards_get(locator->shards, 0)->state.level > level) {
        return true; /* The other shards follow shard 0. */
    }
    for (unsigned i = 0; i < locator->local->config->shards; i++) {
        uint64_t fresh_ms = router_fresh_ms(locator->router, i);
        if (shards_get(locator->shards, i)->state.level == level &&
            !locator_is_remote(locator, i) && fresh_ms > 0 &&
            now_ms < fresh_ms + 2 * locator->local->config->election_ms) {
            return false;
        }
    }
    return true;
}

bool locator_is_catching_up(const struct locator *locator) {
    for (unsigned i = 0; i < locator->local->config->shards; i++) {
        if (!locator_is_remote(locator, i)) {
            return locator_level_is_unsure(locator);
        }
    }
    return false;
}

/* --- routing ---------------------------------------------------------------------------------- */

static bool lacks_replica(const struct locator *locator, unsigned shard) {
    const struct announcement *latest = &locator->announced[shard];
    const struct group *group = shards_group(locator->shards, shard);
    uint64_t self = locator->local->id;
    if (shard == 0 || locator->local->config->role == CONFIG_ROLE_READER ||
        group_role(group) == GROUP_LEADER || (!locator->map.is_enabled && latest->term == 0)) {
        return false;
    }
    /* A replica does not learn of its own removal from the log. */
    bool votes = latest->term > 0 ? announcement_has(latest, self, true)
                                  : member_presence(group, self) == VOTER;
    return !votes || group_is_joining(group) || group_is_refilling(group);
}

static bool is_in_own_zone(const struct locator *locator, uint64_t node) {
    const struct placement_node *placed = placement_find(&locator->map, node);
    return placed != NULL && placed->zone[0] != '\0' &&
           strcmp(placed->zone, locator->local->config->zone) == 0;
}

/* Replicas in this node's zone come first. Among equals the leader does, as it never lags. */
static void add_replica(const struct locator *locator, struct router_location *location,
                        uint64_t node) {
    if (node == locator->local->id || location->n_replicas == LIMIT_VOTERS) {
        return;
    }
    bool is_near = is_in_own_zone(locator, node);
    unsigned at = location->n_replicas++;
    for (; at > 0; at--) {
        bool other_is_near = is_in_own_zone(locator, location->replicas[at - 1]);
        if (is_near == other_is_near ? node != location->leader : other_is_near) {
            break;
        }
        location->replicas[at] = location->replicas[at - 1];
    }
    location->replicas[at] = node;
}

static void find_replicas(const struct locator *locator, unsigned shard,
                          struct router_location *location) {
    const struct announcement *latest = &locator->announced[shard];
    const struct placement *map = &locator->map;
    for (unsigned i = 0; i < latest->n_members; i++) {
        if (latest->members[i].votes) {
            add_replica(locator, location, latest->members[i].id);
        }
    }
    for (unsigned i = 0; i < map->n_nodes && latest->term == 0 && locator->map.is_enabled; i++) {
        if (shard_set_has(&map->nodes[i].shards, shard)) {
            add_replica(locator, location, map->nodes[i].id);
        }
    }
}

/* Routes around a quarantined replica. Its Raft group still knows the leader. */
static struct router_location locate_around_quarantine(const struct locator *locator,
                                                       unsigned shard) {
    const struct group *group = shards_group(locator->shards, shard);
    const struct group_leadership known = group_leadership(group, clock_monotonic_ms());
    struct router_location location = {.is_remote = true,
                                       .leader =
                                           known.leader != locator->local->id ? known.leader : 0,
                                       .term = known.term,
                                       .commit = known.commit};
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    for (unsigned i = 0; i < n; i++) {
        add_replica(locator, &location, voters[i]);
    }
    if (n == 0 && location.leader != 0) {
        add_replica(locator, &location, location.leader);
    }
    return location;
}

void locator_update_location(struct locator *locator, unsigned shard) {
    const struct announcement *latest = &locator->announced[shard];
    struct router_location location = {
        .is_remote = lacks_replica(locator, shard),
        .leader = latest->leader != locator->local->id ? latest->leader : 0,
        .term = latest->term,
        .commit = latest->commit};
    if (location.is_remote) {
        shard_set_add(&locator->remote, shard);
    } else {
        shard_set_remove(&locator->remote, shard);
        shards_set_active(locator->shards, shard, true);
    }
    find_replicas(locator, shard, &location);
    if (!location.is_remote && shard_is_bypassed(shards_get(locator->shards, shard))) {
        location = locate_around_quarantine(locator, shard);
    }
    router_set_location(locator->router, shard, &location);
    uint64_t leader = locator_leader(locator, shard);
    if (leader != 0 && leader != locator->last_leaders[shard]) {
        locator->leader_changes[shard] += locator->last_leaders[shard] != 0;
        locator->last_leaders[shard] = leader;
    }
}

/* --- announcements ---------------------------------------------------------------------------- */

const struct announcement *locator_announcement(const struct locator *locator, unsigned shard) {
    return &locator->announced[shard];
}

static bool read_settings(struct reader *reader, struct node_settings *settings) {
    settings->replicas = reader_u8(reader);
    settings->free_bytes = reader_u64(reader);
    struct slice zone = reader_bytes(reader);
    return !reader->failed && settings->replicas <= LIMIT_REPLICAS &&
           (zone.size == 0 || config_parse_name(zone, settings->zone));
}

static bool read_announcement(struct reader *reader, struct announcement *latest) {
    latest->term = reader_u64(reader);
    latest->commit = reader_u64(reader);
    latest->bytes = reader_u64(reader);
    latest->operations = reader_u64(reader);
    latest->is_changing = reader_u8(reader) != 0;
    latest->n_members = reader_u8(reader);
    for (unsigned i = 0; i < latest->n_members && i < LIMIT_NODES; i++) {
        latest->members[i].id = reader_u32(reader);
        latest->members[i].votes = reader_u8(reader) != 0;
    }
    return !reader->failed && latest->term > 0 && latest->commit > 0 &&
           latest->n_members <= LIMIT_NODES;
}

static void merge_announcement(struct announcement *known, struct announcement *fresh) {
    if (fresh->term < known->term ||
        (fresh->term == known->term && fresh->commit < known->commit)) {
        return;
    }
    uint64_t passed_ms = fresh->heard_ms - known->heard_ms;
    fresh->load = known->load;
    if (fresh->term == known->term && fresh->operations >= known->operations &&
        passed_ms < LOAD_AVERAGE_WINDOW_MS) {
        double more = (double)(fresh->operations - known->operations);
        fresh->load += (1000 * more - known->load * (double)passed_ms) / LOAD_AVERAGE_WINDOW_MS;
    }
    *known = *fresh;
}

bool locator_receive(struct locator *locator, uint64_t from, struct slice bytes) {
    struct reader reader = reader_make(bytes);
    struct node_settings settings = {.heard_ms = clock_monotonic_ms()};
    struct shard_set fresh = {0};
    if (!read_settings(&reader, &settings)) {
        return false;
    }
    if (registry_recognizes(locator->registry, 0, from)) {
        registry_get_or_create(locator->registry, from)->settings = settings;
    }
    while (reader.rest.size > 0) {
        struct announcement latest = {.leader = from, .heard_ms = settings.heard_ms};
        unsigned shard = reader_u16(&reader);
        if (!read_announcement(&reader, &latest) || shard == 0 || shard >= LIMIT_SHARDS) {
            return false;
        }
        merge_announcement(&locator->announced[shard], &latest);
        shard_set_add(&fresh, shard);
    }
    for (unsigned i = 1; i < shards_count(locator->shards); i++) {
        struct announcement *latest = &locator->announced[i];
        if (latest->leader == from) {
            if (!shard_set_has(&fresh, i)) {
                latest->leader = 0;
                latest->successor_until_ms =
                    settings.heard_ms + 2 * locator->local->config->election_ms;
            }
            locator_update_location(locator, i);
        }
    }
    return true;
}

/* A leader knows the outcome of all earlier writes once it has applied an entry of its term. */
static bool may_announce(const struct locator *locator, unsigned shard) {
    const struct shard *replica = shards_get(locator->shards, shard);
    /* The map is unknown while shard 0 cannot be opened, but other nodes rely on announcements. */
    bool is_placed =
        locator->map.is_enabled || (locator->local->config->replicas > 0 &&
                                    !group_is_started(shards_group(locator->shards, 0)));
    return is_placed && shard != 0 && shard_is_ready(replica) &&
           replica->state.applied_term == group_term(replica->group);
}

void locator_on_shard_event(struct locator *locator, unsigned shard) {
    const struct shard *replica = shards_get(locator->shards, shard);
    uint64_t fresh = may_announce(locator, shard)
                         ? replica->state.applied_term + replica->state.config_index
                         : 0;
    if (fresh != locator->versions[shard]) {
        locator->versions[shard] = fresh;
        locator->needs_announcement = true;
    }
}

void locator_on_connected(struct locator *locator) {
    /* Before its disk is measured, the node would announce that it is full. */
    locator->needs_announcement =
        locator->local->is_started && disk_usage(locator->disk)->total_bytes > 0;
}

static void put_announcement(const struct locator *locator, unsigned shard, struct buffer *out) {
    const struct group *group = shards_group(locator->shards, shard);
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers);
    buffer_put_u16(out, (uint16_t)shard);
    buffer_put_u64(out, group_term(group));
    buffer_put_u64(out, group_commit_index(group));
    buffer_put_u64(out, shards_get(locator->shards, shard)->room.file_bytes);
    buffer_put_u64(out, router_leader_ops(locator->router, shard));
    buffer_put_u8(out, group_has_pending_config(group));
    buffer_put_u8(out, (uint8_t)n);
    for (unsigned i = 0; i < n; i++) {
        buffer_put_u32(out, (uint32_t)servers[i].id);
        buffer_put_u8(out, servers[i].voter);
    }
}

void locator_announce(struct locator *locator) {
    const struct config *config = locator->local->config;
    struct buffer header = {0};
    locator->needs_announcement = false;
    if (locator->local->is_closing || config->role == CONFIG_ROLE_READER ||
        (!locator->map.is_enabled && config->replicas == 0)) {
        return;
    }
    uint64_t free_bytes = disk_usage(locator->disk)->free_bytes;
    uint64_t reserve = 2 * config->min_free_disk;
    buffer_put_u8(&header, (uint8_t)config->replicas);
    buffer_put_u64(&header, free_bytes > reserve ? free_bytes - reserve : 0);
    buffer_put_bytes(&header, slice_of(config->zone));
    for (unsigned i = 0; i < shards_count(locator->shards); i++) {
        if (may_announce(locator, i)) {
            put_announcement(locator, i, &header);
        }
    }
    registry_broadcast(locator->registry, 0, PEER_PRIORITY_URGENT, PEER_MESSAGE_LEADERS,
                       buffer_slice(&header));
    (void)locator_receive(locator, config->node_id, buffer_slice(&header));
    buffer_free(&header);
}

void locator_flush(struct locator *locator) {
    if (locator->needs_announcement) {
        locator_announce(locator);
    }
}
