#include "node/cluster/heal/healer.h"

#include "base/checked.h"
#include "node/router/forward.h"
#include "node/worker/quarantine_dir.h"
#include "os/clock.h"
#include "protocol/health/node_info.h"

enum {
    REQUEST_INTERVAL_MS = 500,
    ASK_LEADER_FOR_MS = 10000,     /* how long the leader is asked before the other replicas are */
    ASK_EACH_SOURCE_FOR_MS = 2000, /* how long each of them is asked */
    FIRST_LEADER_PAUSE_MS = 10000, /* how long a corrupt leader first waits for an offer */
    PAUSE_DOUBLINGS = 6,
    SERVE_TO_PAUSE_RATIO = 6, /* After a pause in vain, it serves for this many times as long. */
    COPIES_NEEDED_TO_DISCARD = 2,
    CATCH_UP_INTERVAL_MS = 600000, /* A replica that gets no snapshot applies its log this often. */
    CATCH_UP_DISK_TIGHT_MS = 60000,
    NO_SPACE_MS = 10000,        /* The source reads all of its files for each offer. */
    FIRST_SOURCE_BAN_MS = 2000, /* how long sources of corrupt snapshots are first left out */
    SOURCE_BAN_DOUBLINGS = 11,
    PRUNE_INTERVAL_MS = 60000,
    PRUNE_DISK_TIGHT_MS = 1000
};

struct rebuild {
    bool is_pending;
    uint64_t waiting_since_ms;
    uint64_t requested_ms;
    uint64_t no_space_until_ms;
    uint64_t source;
    /* See pause_leader(). */
    uint64_t pause_until_ms;
    uint64_t next_pause_ms;
    unsigned pauses;
    /* See update_rejected_sources(). */
    uint32_t rejected[LIMIT_NODES];
    unsigned n_rejected;
    unsigned rejections;
    uint64_t rejected_until_ms;
};

/* The replicas of a shard on the connected peers. */
struct copies {
    enum shard_repair repair;
    unsigned n_current; /* healthy, and at least as recent as the quarantined replica */
    bool leader_is_source;
    unsigned n_sources;
    uint64_t sources[LIMIT_NODES];
};

struct healer {
    struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    struct locator *locator;
    const struct disk_monitor *disk;
    struct splitter *splitter;
    const struct router *router;
    const struct snapshot_streams *streams;
    uint64_t quarantine_dir_bytes; /* in the quarantine directory */
    uint64_t pruned_ms;            /* 0 if pruning is due */
    bool is_pruning;
    uint64_t pruning_bytes; /* the limit, and then the result; owned by the thread pool */
    struct rebuild rebuilds[LIMIT_SHARDS];
};

struct healer *healer_new(struct local_node *local, struct shards *shards,
                          struct registry *registry, struct locator *locator,
                          const struct disk_monitor *disk, struct splitter *splitter,
                          const struct router *router, const struct snapshot_streams *streams) {
    struct healer *healer = mem_zalloc(1, sizeof *healer);
    healer->local = local;
    healer->shards = shards;
    healer->registry = registry;
    healer->locator = locator;
    healer->disk = disk;
    healer->splitter = splitter;
    healer->router = router;
    healer->streams = streams;
    return healer;
}

static bool can_provide_snapshot(const struct healer *healer, uint64_t node) {
    return node != 0 && node != healer->local->id && registry_is_connected(healer->registry, node);
}

/* A corrupt leader sends no snapshots, so only a follower that its log reaches can catch up. */
static bool may_become_current(const struct healer *healer, unsigned shard, uint64_t node) {
    const struct group *group = shards_group(healer->shards, shard);
    if (group_role(group) == GROUP_LEADER) {
        uint64_t match = group_match_index(group, node);
        return match > 0 && match + 1 >= log_state(shards_log(healer->shards), shard).first;
    }
    return !group_is_started(group) || member_presence(group, node) != ABSENT ||
           node == locator_leader(healer->locator, shard);
}

static bool is_rejected(const struct rebuild *rebuild, uint64_t node) {
    for (unsigned i = 0; i < rebuild->n_rejected; i++) {
        if (rebuild->rejected[i] == node) {
            return true;
        }
    }
    return false;
}

static struct copies find_copies(const struct healer *healer, unsigned shard) {
    const struct config *config = healer->local->config;
    uint64_t index = shard_rebuild_index(shards_get(healer->shards, shard));
    struct copies copies = {.repair = REPAIR_NO_COPY};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        const struct node_info *report = registry_report(healer->registry, id);
        if (registry_awaits_report(healer->registry, id)) {
            copies.repair = REPAIR_POSSIBLE; /* The peer may have a healthy copy. */
        }
        if (report == NULL || node_info_shard(report, shard)->corrupt != 0 ||
            is_rejected(&healer->rebuilds[shard], id)) {
            continue;
        }
        if (can_provide_snapshot(healer, id) && may_become_current(healer, shard, id)) {
            copies.sources[copies.n_sources++] = id;
            copies.leader_is_source |= id == locator_leader(healer->locator, shard);
        }
        uint64_t applied = node_info_shard(report, shard)->applied;
        if (applied > 0) {
            copies.repair = REPAIR_POSSIBLE;
            copies.n_current += applied >= index;
        }
    }
    return copies;
}

/* --- disk space ------------------------------------------------------------------------------- */

static void prune_on_pool(void *data) {
    struct healer *healer = data;
    healer->pruning_bytes =
        quarantine_dir_prune(healer->local->config->data_dir, healer->pruning_bytes);
}

static void on_pruned(void *data) {
    struct healer *healer = data;
    healer->quarantine_dir_bytes = healer->pruning_bytes;
    healer->is_pruning = false;
}

static void prune_quarantine(struct healer *healer, bool needs_space) {
    if (!healer->is_pruning && (healer->pruned_ms == 0 || healer->quarantine_dir_bytes > 0) &&
        local_log_is_due(&healer->pruned_ms,
                         needs_space ? PRUNE_DISK_TIGHT_MS : PRUNE_INTERVAL_MS)) {
        healer->is_pruning = true;
        healer->pruning_bytes = needs_space ? 0 : healer->local->config->quarantine_size;
        local_offload(healer->local, prune_on_pool, on_pruned, healer);
    }
}

/* A mostly intact copy is worth more than a fast rebuild while a single failure could destroy the
 * only other one. */
static void discard_if_safe(struct healer *healer, uint64_t from, unsigned shard, uint64_t size) {
    struct shard *replica = shards_get(healer->shards, shard);
    unsigned n_copies = find_copies(healer, shard).n_current;
    if (n_copies >= COPIES_NEEDED_TO_DISCARD && replica->room.file_bytes > 0 &&
        can_provide_snapshot(healer, from) &&
        disk_usage(healer->disk)->free_bytes +
                quarantine_dir_measure_unshared(shards_path(healer->shards, shard).text) >=
            size + healer->local->config->min_free_disk) {
        CHECKED_ASSERT(shard_is_quarantined(replica));
        shard_discard_files(replica);
        return;
    }
    say_warn("not enough disk space to rebuild a corrupt replica",
             "shard=%u bytes=%llu healthy_copies=%u detail=%s", shard, (unsigned long long)size,
             n_copies, "free disk space; the rebuild is retried automatically");
    healer->rebuilds[shard].no_space_until_ms = clock_monotonic_ms() + NO_SPACE_MS;
    healer->rebuilds[shard].pause_until_ms = 0;
}

bool healer_make_disk_space(struct healer *healer, uint64_t from, unsigned shard, uint64_t size) {
    const struct shard *replica = shards_get(healer->shards, shard);
    uint64_t held = replica->room.file_bytes;
    /* The log and the reserve may have taken some of the space that discarded files have left. */
    bool is_discarded = shard_is_halted(replica) && held == 0;
    if (disk_fits_snapshot(healer->disk, size, is_discarded ? size : held)) {
        return true;
    }
    if (healer->quarantine_dir_bytes > 0) {
        prune_quarantine(healer, true);
    } else if (shard_is_quarantined(replica)) {
        discard_if_safe(healer, from, shard, size);
    }
    return false;
}

/* --- requests --------------------------------------------------------------------------------- */

/* The leader is preferred, because it also retains the entries that follow its snapshot. But it may
 * be busy, and every replica's state is committed, so a rebuild needs neither a leader nor a
 * quorum. Only a replica that declines entries depends on the leader, whose snapshot can replace
 * its log. */
static uint64_t choose_source(const struct healer *healer, unsigned shard,
                              const struct copies *copies, uint64_t waited_ms) {
    const struct group *group = shards_group(healer->shards, shard);
    bool needs_leader = group_is_started(group) && group_declines_entries(group);
    if (copies->leader_is_source && (waited_ms < ASK_LEADER_FOR_MS || needs_leader)) {
        return locator_leader(healer->locator, shard);
    }
    return copies->n_sources > 0 && waited_ms >= ASK_EACH_SOURCE_FOR_MS
               ? copies->sources[waited_ms / ASK_EACH_SOURCE_FOR_MS % copies->n_sources]
               : 0;
}

/* Every snapshot would be outdated on arrival while a last-resort leader accepts writes, so it
 * pauses for its rebuild. The pauses are spaced in case no snapshot arrives, and they grow in case
 * the source needs more time to verify its files. Returns whether the leader pauses now. */
static bool pause_leader(struct rebuild *rebuild, unsigned shard, uint64_t now_ms) {
    if (now_ms >= rebuild->next_pause_ms) {
        uint64_t length_ms = (uint64_t)FIRST_LEADER_PAUSE_MS << rebuild->pauses;
        rebuild->pauses += rebuild->pauses < PAUSE_DOUBLINGS;
        rebuild->pause_until_ms = now_ms + length_ms;
        rebuild->next_pause_ms = rebuild->pause_until_ms + SERVE_TO_PAUSE_RATIO * length_ms;
        say_warn(
            "pausing a corrupt leader for its rebuild", "shard=%u detail=%s", shard,
            "the shard is unavailable while this node tries to fetch a healthy copy from a peer");
    }
    return now_ms < rebuild->pause_until_ms;
}

/* Such a replica is about to be deleted. */
static bool has_moved_away(const struct healer *healer, unsigned shard) {
    return locator_is_remote(healer->locator, shard) &&
           locator_leader(healer->locator, shard) != 0 &&
           !announcement_has(locator_announcement(healer->locator, shard), healer->local->id,
                             false);
}

void healer_request_snapshot(const struct registry *registry, unsigned shard, uint64_t source,
                             struct log_position least) {
    struct buffer header = {0};
    buffer_put_u16(&header, (uint16_t)shard);
    buffer_put_u32(&header, (uint32_t)source);
    buffer_put_u64(&header, least.index);
    buffer_put_u64(&header, least.term);
    registry_broadcast(registry, 0, PEER_PRIORITY_NORMAL, PEER_MESSAGE_REBUILD,
                       buffer_slice(&header));
    buffer_free(&header);
}

static void send_request(const struct healer *healer, unsigned shard, uint64_t source) {
    const struct log_group_state log = log_state(shards_log(healer->shards), shard);
    uint64_t index = shard_rebuild_index(shards_get(healer->shards, shard));
    const struct log_position least = {index, index + 1 == log.first ? log.base_term : 0};
    CHECKED_ASSERT(source != healer->local->id && !is_rejected(&healer->rebuilds[shard], source));
    healer_request_snapshot(healer->registry, shard, source, least);
}

/* A peer whose snapshot arrived corrupt could send the same one forever. It is asked again at
 * growing intervals, because the fault may also be in this node's disk. */
static void update_rejected_sources(struct healer *healer, unsigned shard, uint64_t now_ms) {
    struct rebuild *rebuild = &healer->rebuilds[shard];
    uint64_t source = shard_take_corrupt_source(shards_get(healer->shards, shard));
    if (source == 0 || is_rejected(rebuild, source) || rebuild->n_rejected == LIMIT_NODES) {
        rebuild->n_rejected = now_ms < rebuild->rejected_until_ms ? rebuild->n_rejected : 0;
        return;
    }
    uint64_t delay_ms = (uint64_t)FIRST_SOURCE_BAN_MS << rebuild->rejections;
    rebuild->rejections += rebuild->rejections < SOURCE_BAN_DOUBLINGS;
    rebuild->rejected[rebuild->n_rejected++] = (uint32_t)source;
    rebuild->rejected_until_ms = now_ms + delay_ms;
    if (find_copies(healer, shard).n_sources == 0) {
        say_error("no peer has an intact copy; pausing the rebuild",
                  "shard=%u retry_ms=%llu detail=%s", shard, (unsigned long long)delay_ms,
                  "keep all data directories, and see docs/corruption.md");
    }
}

static void advance_rebuild(struct healer *healer, unsigned shard, uint64_t now_ms) {
    struct rebuild *rebuild = &healer->rebuilds[shard];
    struct shard *replica = shards_get(healer->shards, shard);
    bool is_arriving = replica->is_replacing ||
                       snapshot_streams_progress(healer->streams, (uint16_t)shard).receiving;
    locator_update_location(healer->locator,
                            shard); /* A group that has not started reports no events. */
    if (is_arriving || !rebuild->is_pending) {
        rebuild->is_pending = true;
        rebuild->waiting_since_ms = now_ms;
    }
    uint64_t waited_ms = now_ms - rebuild->waiting_since_ms;
    if (waited_ms >=
        (disk_usage(healer->disk)->is_tight ? CATCH_UP_DISK_TIGHT_MS : CATCH_UP_INTERVAL_MS)) {
        rebuild->waiting_since_ms = now_ms;
        shard_catch_up(replica);
    }
    update_rejected_sources(healer, shard, now_ms);
    const struct copies copies = find_copies(healer, shard);
    shard_set_repair(replica, copies.repair);
    bool is_wanted =
        !is_arriving && now_ms >= rebuild->no_space_until_ms && !has_moved_away(healer, shard);
    uint64_t source = is_wanted ? choose_source(healer, shard, &copies, waited_ms) : 0;
    bool would_serve = !shard_is_halted(replica) && group_is_last_resort(replica->group, now_ms);
    bool is_paused =
        would_serve && (is_arriving || (source != 0 && pause_leader(rebuild, shard, now_ms)));
    shard_set_paused(replica, is_paused);
    /* A snapshot would hide the outcome of the writes that are being recalled. */
    if ((would_serve && !is_paused) || router_is_recalling(healer->router, shard)) {
        source = 0;
    }
    if (local_log_is_due(&rebuild->requested_ms,
                         source == rebuild->source ? REQUEST_INTERVAL_MS : 0)) {
        rebuild->source = source;
        send_request(healer, shard, source);
    }
}

void healer_update(struct healer *healer, uint64_t now_ms) {
    bool has_quarantined = false;
    SHARD_SET_EACH (i, shards_active(healer->shards)) {
        if (shard_is_quarantined(shards_get(healer->shards, i))) {
            has_quarantined = true;
            advance_rebuild(healer, i, now_ms);
        } else if (healer->rebuilds[i].is_pending) {
            healer->rebuilds[i] = (struct rebuild){0};
            healer->pruned_ms = 0;
        }
    }
    log_set_stalled(shards_log(healer->shards), has_quarantined);
    prune_quarantine(healer, disk_usage(healer->disk)->is_tight);
}

bool rebuild_request_decode(struct slice header, struct rebuild_request *request) {
    struct reader reader = reader_make(header);
    request->shard = reader_u16(&reader);
    request->source = reader_u32(&reader);
    request->oldest.index = reader_u64(&reader);
    request->oldest.term = reader_u64(&reader);
    return reader_done(&reader);
}

bool healer_receive(struct healer *healer, uint64_t from, const struct rebuild_request *request) {
    if (!healer->local->is_started || request->shard >= shards_count(healer->shards)) {
        return false;
    }
    struct shard *replica = shards_get(healer->shards, request->shard);
    bool is_source = request->source == healer->local->id;
    shard_keep_outcomes_of(replica, from);
    /* The peer cannot learn of splits from its own replica. */
    if (shards_slots(healer->shards)->n_splits > 0 &&
        (is_source || shards_is_leader(healer->shards, request->shard))) {
        splitter_send_split_list(healer->splitter, from);
    }
    /* After a restart, this replica may need the peer's vote to learn what is committed. */
    if (is_source && registry_recognizes(healer->registry, request->shard, from)) {
        shard_note_committed(replica, request->oldest);
    }
    return is_source;
}

void healer_fill_status(const struct healer *healer, struct status *status) {
    status->quarantine_bytes = healer->quarantine_dir_bytes;
    status->replicas_quarantined = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        status->shards[i].corruption = shards_get(healer->shards, i)->condition;
        status->shards[i].suspect_index = shard_suspect_index(shards_get(healer->shards, i));
        status->shards[i].bad_entry = shards_get(healer->shards, i)->bad_entry;
        status->shards[i].bad_project = shards_get(healer->shards, i)->bad_project.name;
        status->replicas_quarantined += shard_is_quarantined(shards_get(healer->shards, i));
    }
}
