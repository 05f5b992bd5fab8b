/* Truncates the Raft log. It never removes an entry that has not been flushed, and retains older
 * ones for followers and for the archive. */
#include "base/threshold.h"
#include "node/replica/shard_internal.h"

enum {
    RECHECK_MS = 1000, /* the interval between checks while extra entries are retained */
    MAX_LAG_SHARES =
        8, /* A responsive follower gets a snapshot if it lags by this many log shares. */
    SHORT_BYTES = 1 << 20, /* This much log justifies a flush while the disk is nearly full. */
    LARGE_BYTES = 16 << 20 /* Smaller states retain no entries for unreachable followers. */
};

struct shard_retention {
    uint64_t bytes; /* of the entries that were applied since the last truncation */
    uint64_t entries;
    bool keeps_for_archive; /* Entries after `archived` are retained. */
    uint64_t archived;
    uint64_t missed_bytes; /* retained for an unreachable follower */
    bool must_recheck;     /* Retained entries may have become unnecessary by `recheck_ms`. */
    uint64_t recheck_ms;
};

void shard_retention_init(struct shard *shard) {
    shard->retention = mem_zalloc(1, sizeof *shard->retention);
}

void shard_retention_reset(struct shard *shard) {
    shard->options.replay->missed_bytes -= shard->retention->missed_bytes;
    shard->retention->missed_bytes = 0;
    shard->retention->must_recheck = false;
    shard_count_log_from(shard, 0);
}

void shard_count_entry(struct shard *shard, uint64_t size) {
    shard->retention->bytes += size;
    shard->options.replay->log_bytes += size;
    shard->options.replay->inflow.bytes += size;
    shard->retention->entries++;
}

uint64_t shard_untruncated_bytes(const struct shard *shard) {
    return shard->retention->bytes;
}

static uint64_t log_share(const struct shard *shard) {
    const struct replay_budget *replay = shard->options.replay;
    return shard_log_budget(replay, shard->options.snapshot_log_bytes) / replay->shards;
}

/* Returns the bytes of entries after which a flush is due. A flush costs about the same however
 * often its rows have changed, so a busy shard may also use the budget that other shards leave
 * unused. */
static uint64_t log_limit(const struct shard *shard) {
    const struct replay_budget *replay = shard->options.replay;
    uint64_t own = log_share(shard);
    uint64_t others = replay->log_bytes - shard->retention->bytes;
    uint64_t all = own * replay->shards;
    return others + own < all ? all - others : own;
}

uint64_t shard_log_cost(const struct shard *shard, uint64_t index) {
    enum { ENTRY_COST = 512 }; /* a minimum, so that many small entries cannot fill the memory */
    struct log_group_state log = log_state(shard->options.log, shard->options.number);
    uint64_t n = log.last + 1 - log.first;
    uint64_t behind = log.last > index ? log.last - index : 0;
    uint64_t mean = n > 0 ? log_group_bytes(shard->options.log, shard->options.number) / n + 1 : 0;
    return (behind < n ? behind : n) * (mean > ENTRY_COST ? mean : ENTRY_COST);
}

void shard_count_log_from(struct shard *shard, uint64_t durable_index) {
    uint64_t n = shard->retention->entries;
    uint64_t mean_bytes = n > 0 ? shard->retention->bytes / n : 0;
    uint64_t behind = shard_enqueued_index(shard) - durable_index;
    shard->retention->entries = behind < n ? behind : n;
    shard->options.replay->log_bytes -= shard->retention->bytes;
    shard->retention->bytes = shard->retention->entries * mean_bytes;
    shard->options.replay->log_bytes += shard->retention->bytes;
}

/* Returns the number of flushed entries that responsive followers still need, or 0 if it exceeds
 * `fits`. A snapshot would only delay a follower that lags by a few large values. */
static uint64_t needed_by_followers(const struct shard *shard, uint64_t durable_index,
                                    uint64_t fits) {
    uint64_t held = group_min_follower_match(shard->group);
    uint64_t lacks = held < durable_index ? durable_index - held : 0;
    return lacks <= fits ? lacks : 0;
}

/* Returns the number of flushed entries that the receiver of the latest snapshot will need. */
static uint64_t needed_after_snapshot(const struct shard *shard, uint64_t durable_index) {
    const struct log_hold hold = shard_snapshot_hold(shard);
    uint64_t match = group_match_index(shard->group, hold.follower);
    uint64_t from = match > hold.index ? match : hold.index;
    bool is_wanted = shard_now_ms(shard) < hold.until_ms && from < durable_index;
    return is_wanted ? durable_index - from : 0;
}

/* Returns the lowest match index among the followers that can catch up from the log. A follower
 * that has not replied to this leader may need the whole log, unless the log has already been
 * truncated past the start of this leadership. */
static uint64_t lowest_match(const struct shard *shard, uint64_t first) {
    struct group_server servers[LIMIT_NODES];
    unsigned n =
        group_role(shard->group) == GROUP_LEADER ? group_servers(shard->group, servers) : 0;
    uint64_t least = UINT64_MAX;
    for (unsigned i = 0; i < n; i++) {
        uint64_t match = group_match_index(shard->group, servers[i].id);
        uint64_t held = match == 0 && first <= shard_inherited_index(shard) + 1 ? first : match;
        if (servers[i].id != shard->options.self && held > 0 && held + 1 >= first && held < least) {
            least = held;
        }
    }
    return least;
}

/* Returns the number of entries to keep within `catch_up_log` and the free disk space. A leader
 * keeps those that an absent follower has missed, while they are smaller than a snapshot. A corrupt
 * replica without a healthy peer keeps all, because a repair replays them on top of a backup. */
static uint64_t retain_for_catch_up(struct shard *shard, uint64_t durable_index) {
    const struct shard_options *options = &shard->options;
    uint64_t first = log_state(options->log, options->number).first;
    bool may_replay = shard_is_quarantined(shard) && shard->repair == REPAIR_NO_COPY;
    uint64_t held = may_replay ? first : lowest_match(shard, first);
    uint64_t others = options->replay->missed_bytes - shard->retention->missed_bytes;
    uint64_t bytes = held < durable_index ? shard_log_cost(shard, held) : 0;
    bool beats_snapshot =
        shard->room.file_bytes >= THRESHOLD(LARGE_BYTES) && bytes <= shard->room.file_bytes;
    bool keeps = bytes > 0 && (may_replay || beats_snapshot) &&
                 others + bytes <= options->catch_up_log_bytes && !shard->disk_is_low &&
                 others + bytes <= options->port.snapshot_space_bytes(options->port.data) / 4;
    shard->retention->missed_bytes = keeps ? bytes : 0;
    options->replay->missed_bytes = others + shard->retention->missed_bytes;
    return keeps ? durable_index - held + 1 : 0; /* One more entry is needed to compare terms. */
}

/* Returns the number of flushed entries to retain. They are limited to the shard's share of the
 * log, or a multiple of it for responsive followers, so that large entries cannot make the log grow
 * without limit. */
static unsigned count_trailing(const struct shard *shard, uint64_t durable_index) {
    uint64_t trailing = shard->options.trailing_entries;
    uint64_t max_bytes = log_share(shard) / (shard->disk_is_low ? 16 : 1);
    if (shard->retention->entries > 0) {
        uint64_t mean_bytes = shard->retention->bytes / shard->retention->entries + 1;
        uint64_t fits = max_bytes / mean_bytes + 1;
        uint64_t lacks = needed_by_followers(shard, durable_index, MAX_LAG_SHARES * fits);
        trailing = fits < trailing ? fits : trailing;
        trailing = lacks > trailing ? lacks : trailing;
    }
    /* Dropping the first entry forces a new replica to start from a snapshot. Replicating the whole
     * log would be unthrottled and several times as expensive. */
    if (shard->is_placed && durable_index > 0 && trailing >= durable_index) {
        trailing = durable_index - 1;
    }
    uint64_t retained = needed_after_snapshot(shard, durable_index);
    trailing = retained > trailing ? retained : trailing;
    if (shard->retention->keeps_for_archive && shard->retention->archived < durable_index &&
        durable_index - shard->retention->archived > trailing) {
        trailing = durable_index - shard->retention->archived;
    }
    return trailing < UINT32_MAX ? (unsigned)trailing : UINT32_MAX;
}

/* Truncates the log up to the durable state. The group truncates only once per index, so entries
 * that are retained temporarily are treated as unflushed. A later call can then remove them without
 * a new flush. */
void shard_truncate_log(struct shard *shard) {
    if (shard_is_halted(shard) || shard->recovery.step == RECOVERY_AWAITING_BASE) {
        return;
    }
    const struct machine_state *durable = &shard->durable;
    unsigned trailing = count_trailing(shard, durable->applied_index);
    uint64_t for_catch_up = retain_for_catch_up(shard, durable->applied_index);
    trailing = for_catch_up > trailing ? (unsigned)for_catch_up : trailing;
    unsigned own = shard->options.trailing_entries;
    uint64_t kept = trailing > own ? trailing - own : 0;
    uint64_t index = durable->applied_index > kept ? durable->applied_index - kept : 0;
    if (durable->config_index > 0 && index >= durable->config_index) {
        group_compact_log(shard->group, shard_now_ms(shard), index, durable->config_index,
                          buffer_slice(&shard->durable_config), trailing < own ? trailing : own);
    }
    shard_count_log_from(shard, durable->applied_index);
    shard->retention->must_recheck = kept > 0 || for_catch_up > 0;
    shard->retention->recheck_ms = shard_now_ms(shard) + RECHECK_MS;
}

void shard_keep_for_archive(struct shard *shard, bool keeps, uint64_t archived) {
    if (shard->retention->keeps_for_archive && !keeps) {
        shard->retention->must_recheck = true;
        shard->retention->recheck_ms = 0;
    }
    shard->retention->keeps_for_archive = keeps;
    shard->retention->archived = archived;
}

void shard_recheck_retention(struct shard *shard, uint64_t now_ms) {
    if (shard->retention->must_recheck && now_ms >= shard->retention->recheck_ms) {
        shard_truncate_log(shard);
    }
}

bool shard_truncation_is_due(const struct shard *shard) {
    return shard->retention->bytes >= log_limit(shard) ||
           shard->retention->entries >= 16 * (uint64_t)shard->options.trailing_entries ||

           (shard->disk_is_low && shard->retention->bytes >= THRESHOLD(SHORT_BYTES));
}
