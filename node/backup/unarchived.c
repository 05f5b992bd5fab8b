#include "node/backup/unarchived.h"

#include "node/backup/log_ranges.h"

/* An unreachable node has no ranges: nothing waits for it, and nothing relies on it. */
static void read_ranges(const struct archive *archive, const struct cluster_view *view,
                        uint64_t node, struct log_ranges *ranges) {
    if (node == view->self) {
        struct buffer report = {0};
        archive_write_report(archive, &report);
        log_ranges_read(buffer_slice(&report), ranges);
        buffer_free(&report);
    } else if (view_node(view, node)->is_connected) {
        log_ranges_read(view_node(view, node)->report, ranges);
    }
}

/* The shards for which the node has unarchived entries that no remaining member has. */
static struct shard_set held_only_by(const struct archive *archive, const struct cluster_view *view,
                                     uint64_t node) {
    const struct view_member *members = view->shards[0].members;
    struct log_ranges own = {0};
    struct log_ranges others = {0};
    unsigned n = archive_is_retaining(archive) ? view->shards[0].n_members : 0;
    for (unsigned i = 0; i < n; i++) {
        if (members[i].id == node) {
            read_ranges(archive, view, node, &own);
        } else if (!members[i].is_leaving) {
            read_ranges(archive, view, members[i].id, &others);
        }
    }
    const struct shard_set shards = log_ranges_uncovered(&own, &others);
    log_ranges_free(&own);
    log_ranges_free(&others);
    return shards;
}

bool unarchived_delays_removal(const struct archive *archive, const struct cluster_view *view,
                               uint64_t node) {
    if (!view_member(view, 0, node)->is_leaving || view_is_leaving_unusable(view, node)) {
        return false;
    }
    const struct shard_set shards = held_only_by(archive, view, node);
    return !shard_set_is_empty(&shards);
}

/* Replication takes precedence over the archive. A delayed move also holds up repairs of other
 * shards, so nothing is delayed while any shard lacks a voter. */
struct shard_set unarchived_delayed_snapshots(const struct archive *archive,
                                              const struct cluster_view *view, uint64_t node) {
    const struct placement_node *placed = placement_find(view->map, node);
    struct shard_set delayed = {0};
    if (placed == NULL || !view->map->is_enabled ||
        placement_under_replicated(view->map, PLACEMENT_UNREACHABLE) > 0) {
        return delayed;
    }
    const struct shard_set shards = held_only_by(archive, view, node);
    SHARD_SET_EACH (shard, &shards) {
        if (shard != 0 && !shard_set_has(&placed->votes, shard)) {
            shard_set_add(&delayed, shard);
        }
    }
    return delayed;
}

static bool delays_move_to(const struct archive *archive, const struct cluster_view *view,
                           uint64_t node) {
    const struct placement_node *placed = placement_find(view->map, node);
    struct shard_set incoming = {0};
    for (unsigned i = 0; i < SHARD_SET_WORDS && placed != NULL; i++) {
        shard_set_put_word(&incoming, i, placed->shards.words[i] & ~placed->votes.words[i]);
    }
    if (shard_set_is_empty(&incoming)) {
        return false;
    }
    const struct shard_set delayed = unarchived_delayed_snapshots(archive, view, node);
    SHARD_SET_EACH (shard, &incoming) {
        if (shard_set_has(&delayed, shard)) {
            return true;
        }
    }
    return false;
}

void unarchived_explain_delay(const struct archive *archive, const struct cluster_view *view,
                              struct reason *why) {
    const struct view_member *members = view->shards[0].members;
    unsigned n = archive_is_retaining(archive) ? view->shards[0].n_members : 0;
    for (unsigned i = 0; i < n; i++) {
        bool is_removal = unarchived_delays_removal(archive, view, members[i].id);
        if (is_removal || delays_move_to(archive, view, members[i].id)) {
            why->code = is_removal ? REASON_REMOVAL_NEEDS_ARCHIVER : REASON_MOVE_NEEDS_ARCHIVER;
            why->node = members[i].id;
            return;
        }
    }
}
