#include "node/cluster/placement/placer.h"

#include <inttypes.h>

#include "base/checked.h"
#include "node/cluster/placement/controller.h"
#include "os/clock.h"

enum {
    MOVES_PER_EDIT = 512, /* many replicas may be dropped at once */
    DELETES_AT_ONCE = 8   /* each one syncs the identity file on the event loop */
};

struct placer {
    struct local_node *local;
    struct shards *shards;
    struct locator *locator;
    struct observer *observer;
    const struct archive *archive;
    struct router *router;
    struct relay *relay;
    struct placement_move transfers[LIMIT_SHARDS];
};

struct placer *placer_new(struct local_node *local, struct shards *shards, struct locator *locator,
                          struct observer *observer, const struct archive *archive,
                          struct router *router, struct relay *relay) {
    struct placer *placer = mem_zalloc(1, sizeof *placer);
    placer->local = local;
    placer->shards = shards;
    placer->locator = locator;
    placer->observer = observer;
    placer->archive = archive;
    placer->router = router;
    placer->relay = relay;
    return placer;
}

/* Returns true if it has written to the disk. */
static bool delete_replica(struct placer *placer, unsigned shard,
                           const struct announcement *latest) {
    const struct log_position floor = {.index = latest->commit, .term = latest->term};
    struct shard *replica = shards_get(placer->shards, shard);
    struct identity *identity = &placer->local->identity;
    struct error error = {0};
    if (!shard_has_data(replica) || archive_needs_log(placer->archive, shard) ||
        !shard_may_remove(replica, floor) ||
        log_position_is_before(floor, identity->floors[shard])) {
        return false;
    }
    /* Every node keeps shard 0. Only a committed removal frees a node from another shard. */
    CHECKED_ASSERT(shard != 0 && floor.index > 0);
    CHECKED_ASSERT(!latest->is_changing && !announcement_has(latest, placer->local->id, false));
    if (identity_set_floor(placer->local->config->data_dir, identity, shard, floor, &error) !=
        ERROR_NONE) {
        say_warn("cannot delete a replica; retrying", "shard=%u reason=%s", shard, error.message);
        return true;
    }
    shard_remove(replica, floor);
    router_on_replica_removed(placer->router, shard);
    relay_on_replica_deleted(placer->relay, shard);
    return true;
}

void placer_update(struct placer *placer) {
    struct placement *map = locator_edit_map(placer->locator);
    placement_read(observer_capture(placer->observer), map);
    locator_announce(placer->locator);
    for (unsigned i = 0; i < shards_count(placer->shards); i++) {
        struct shard *replica = shards_get(placer->shards, i);
        shard_set_placed(replica, map->is_enabled && i != 0);
        locator_update_location(placer->locator, i);
        bool has_data = shard_has_data(replica) || replica->is_replacing;
        shards_set_active(placer->shards, i, has_data || !locator_is_remote(placer->locator, i));
    }
    const struct cluster_view *view = observer_capture(placer->observer);
    for (unsigned i = 0, n = 0; i < view->n_shards && n < DELETES_AT_ONCE; i++) {
        n += placement_may_delete(view, i) && delete_replica(placer, i, view->shards[i].announced);
    }
    shards_replay(placer->shards)->shards = locator_count_local(placer->locator);
}

void placer_balance_leaders(struct placer *placer) {
    const struct cluster_view *view = observer_capture(placer->observer);
    unsigned n = placement_transfers(view, placer->transfers);
    for (unsigned i = 0, left = placement_concurrent_moves(view->n_shards); i < n && left > 0;
         i++) {
        const struct placement_move *move = &placer->transfers[i];
        /* This delays the next attempt if the transfer is refused or fails. */
        locator_set_leading_since(placer->locator, move->shard, view->now_ms);
        if (group_transfer(shards_group(placer->shards, move->shard), view->now_ms, move->to)) {
            say_info("transferring leadership to the preferred node", "shard=%u to=%" PRIu64,
                     move->shard, move->to);
            left--;
        } else if (view->map->is_enabled) {
            return; /* the remaining transfers assume this one */
        }
    }
}

struct placement *placer_next_map(const struct cluster_view *view) {
    struct placement *next = placement_draft(view);
    struct placement_move move;
    unsigned left = next != NULL && placement_may_move(view) ? MOVES_PER_EDIT : 0;
    uint64_t until_ms = clock_monotonic_ms() + PLACER_PLANNING_MS;
    for (; left > 0 && clock_monotonic_ms() < until_ms && placement_next(next, &move); left--) {
        CHECKED_ASSERT(move.shard < next->n_shards && move.from != move.to);
        CHECKED_ASSERT(move.from == 0 || placement_assigns(next, move.shard, move.from));
        CHECKED_ASSERT(!placement_assigns(next, move.shard, move.to));
        placement_apply(next, &move);
        CHECKED_ASSERT(move.to == 0 || placement_assigns(next, move.shard, move.to));
        if (move.to != 0) {
            say_info("moving a replica", "shard=%u from=%" PRIu64 " to=%" PRIu64 " reason=%s",
                     move.shard, move.from, move.to, placement_reason_text(move.reason));
        }
    }
    return next;
}
