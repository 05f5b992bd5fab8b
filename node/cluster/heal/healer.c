#include "node/cluster/heal/healer.h"

#include "node/router/forward.h"
#include "node/worker/quarantine_dir.h"
#include "os/clock.h"

/* PEER_MESSAGE_REBUILD: u16 shard, u32 source, u64 index. The sender's replica is quarantined, and
 * it asks the node `source` (0: nobody) for a snapshot at that index or later. The message goes to
 * all nodes, and is repeated until the replica has been rebuilt. */

enum {
    REQUEST_MS = 500,
    SOURCE_MS = 2000,     /* how long one source is asked, if the leader cannot be */
    CATCH_UP_MS = 600000, /* A replica that gets no snapshot applies its log this often. */
    CATCH_UP_TIGHT_MS = 60000,
    NO_SPACE_MS = 10000, /* The source reads all of its files for each offer. */
    PRUNE_MS = 60000,
    PRUNE_TIGHT_MS = 1000
};

struct rebuild {
    bool is_pending;
    uint64_t waiting_since_ms;
    uint64_t requested_ms;
    uint64_t paused_until_ms;
    uint64_t source;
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
    uint64_t kept_bytes; /* in the quarantine directory */
    uint64_t pruned_ms;  /* 0 if pruning is due */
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

/* Older releases neither answer rebuild requests nor verify the snapshots that they offer. */
static bool can_provide(const struct healer *healer, uint64_t node) {
    return node != 0 && node != healer->local->id &&
           registry_is_connected(healer->registry, node) &&
           registry_get(healer->registry, node)->handshake.level >= MACHINE_LEVEL_4;
}

/* --- disk space ------------------------------------------------------------------------------- */

static void prune_on_pool(void *data) {
    struct healer *healer = data;
    healer->pruning_bytes =
        quarantine_dir_prune(healer->local->config->data_dir, healer->pruning_bytes);
}

static void on_pruned(void *data) {
    struct healer *healer = data;
    healer->kept_bytes = healer->pruning_bytes;
    healer->is_pruning = false;
}

static void prune(struct healer *healer, bool needs_space) {
    if (!healer->is_pruning && (healer->pruned_ms == 0 || healer->kept_bytes > 0) &&
        local_is_due(&healer->pruned_ms, needs_space ? PRUNE_TIGHT_MS : PRUNE_MS)) {
        healer->is_pruning = true;
        healer->pruning_bytes = needs_space ? 0 : healer->local->config->quarantine_size;
        local_offload(healer->local, prune_on_pool, on_pruned, healer);
    }
}

bool healer_make_room(struct healer *healer, uint64_t from, unsigned shard, uint64_t size) {
    struct shard *replica = shards_get(healer->shards, shard);
    uint64_t held = replica->room.file_bytes;
    /* The log and the reserve may have taken some of the space that discarded files have left. */
    bool is_discarded = shard_is_halted(replica) && held == 0;
    if (disk_fits_snapshot(healer->disk, size, is_discarded ? size : held)) {
        return true;
    }
    if (healer->kept_bytes > 0) {
        prune(healer, true);
    } else if (shard_is_quarantined(replica) && held > 0 && can_provide(healer, from) &&
               disk_usage(healer->disk)->free_bytes + held >=
                   size + healer->local->config->min_free_disk) {
        shard_discard_files(replica);
    } else if (shard_is_quarantined(replica)) {
        say_warn("not enough disk space to rebuild a corrupt replica", "shard=%u bytes=%llu", shard,
                 (unsigned long long)size);
        healer->rebuilds[shard].paused_until_ms = clock_monotonic_ms() + NO_SPACE_MS;
    }
    return false;
}

/* --- requests --------------------------------------------------------------------------------- */

/* The leader is preferred, because it also retains the entries that follow its snapshot. But every
 * replica's state is committed, so a rebuild needs neither a leader nor a quorum. */
static uint64_t choose_source(const struct healer *healer, unsigned shard, uint64_t waited_ms) {
    const struct config *config = healer->local->config;
    const struct group *group = shards_group(healer->shards, shard);
    uint64_t leader = locator_leader(healer->locator, shard);
    uint64_t sources[LIMIT_NODES];
    unsigned n = 0;
    if (can_provide(healer, leader)) {
        return leader;
    }
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        if (can_provide(healer, id) &&
            (!group_is_started(group) || member_presence(group, id) != ABSENT)) {
            sources[n++] = id;
        }
    }
    return n > 0 && waited_ms >= SOURCE_MS ? sources[waited_ms / SOURCE_MS % n] : 0;
}

static void send_request(const struct healer *healer, unsigned shard, uint64_t source) {
    struct buffer header = {0};
    buffer_put_u16(&header, (uint16_t)shard);
    buffer_put_u32(&header, (uint32_t)source);
    buffer_put_u64(&header, shard_rebuild_index(shards_get(healer->shards, shard)));
    registry_broadcast(healer->registry, MACHINE_LEVEL_4, PEER_PRIORITY_NORMAL,
                       PEER_MESSAGE_REBUILD, buffer_slice(&header));
    buffer_free(&header);
}

static void pursue_rebuild(struct healer *healer, unsigned shard, uint64_t now_ms) {
    struct rebuild *rebuild = &healer->rebuilds[shard];
    struct shard *replica = shards_get(healer->shards, shard);
    bool is_arriving = replica->is_replacing ||
                       snapshot_streams_progress(healer->streams, (uint16_t)shard).receiving;
    locator_locate(healer->locator, shard); /* A group that has not started reports no events. */
    if (is_arriving || !rebuild->is_pending) {
        rebuild->is_pending = true;
        rebuild->waiting_since_ms = now_ms;
    }
    uint64_t waited_ms = now_ms - rebuild->waiting_since_ms;
    if (waited_ms >= (disk_usage(healer->disk)->is_tight ? CATCH_UP_TIGHT_MS : CATCH_UP_MS)) {
        rebuild->waiting_since_ms = now_ms;
        shard_catch_up(replica);
    }
    /* A snapshot would hide the outcome of the writes that are being recalled. */
    uint64_t source = is_arriving || now_ms < rebuild->paused_until_ms ||
                              router_is_recalling(healer->router, shard)
                          ? 0
                          : choose_source(healer, shard, waited_ms);
    if (local_is_due(&rebuild->requested_ms, source == rebuild->source ? REQUEST_MS : 0)) {
        rebuild->source = source;
        send_request(healer, shard, source);
    }
}

void healer_update(struct healer *healer, uint64_t now_ms) {
    bool has_quarantined = false;
    SHARD_SET_EACH (i, shards_active(healer->shards)) {
        if (shard_is_quarantined(shards_get(healer->shards, i))) {
            has_quarantined = true;
            pursue_rebuild(healer, i, now_ms);
        } else if (healer->rebuilds[i].is_pending) {
            healer->rebuilds[i] = (struct rebuild){0};
            healer->pruned_ms = 0;
        }
    }
    log_set_stalled(shards_log(healer->shards), has_quarantined);
    prune(healer, disk_usage(healer->disk)->is_tight);
}

bool healer_receive(struct healer *healer, uint64_t from, struct slice header) {
    struct reader reader = reader_make(header);
    unsigned shard = reader_u16(&reader);
    uint32_t source = reader_u32(&reader);
    uint64_t min_index = reader_u64(&reader);
    if (!reader_done(&reader) || !healer->local->is_started ||
        shard >= shards_count(healer->shards)) {
        return reader_done(&reader);
    }
    struct shard *replica = shards_get(healer->shards, shard);
    shard_keep_outcomes_of(replica, from);
    /* The peer cannot learn of splits from its own replica. */
    if (shards_slots(healer->shards)->n_splits > 0 &&
        (source == healer->local->id || shards_is_leader(healer->shards, shard))) {
        splitter_send(healer->splitter, from);
    }
    if (source == healer->local->id && registry_recognizes(healer->registry, shard, from) &&
        splitter_may_send_snapshot(healer->splitter, shard, replica->state.applied_index)) {
        shard_send_rebuild(replica, from, min_index);
    }
    return true;
}

void healer_fill_status(const struct healer *healer, struct status *status) {
    status->quarantine_bytes = healer->kept_bytes;
    status->replicas_quarantined = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        status->shards[i].corruption = shards_get(healer->shards, i)->condition;
        status->replicas_quarantined += shard_is_quarantined(shards_get(healer->shards, i));
    }
}
