#include "node/backup/archive.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "backup/format/archive.h"
#include "node/backup/log_ranges.h"
#include "node/replica/wall_time.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum {
    REPLY_BYTES_MAX = 1 << 20, /* maximum reply size, unless a single entry is larger */
    REPLY_ENTRIES_MAX = 1024,
    CHUNK_EXPIRY_MS = 2000, /* a piece that is not fetched within this time may be replaced */
    /* A follower's estimate of cluster time may be ahead of its leader's by this. */
    CLOCK_SLACK_MS = 100,
    /* A restore converts the covered time to wall time with the last logged lag. That lag may be
     * one step too small, and the restore subtracts another step. */
    RESTORE_SLACK_MS = CLOCK_SLACK_MS + 2 * WALL_TIME_LOG_STEP_MS,
    MARKER_SIZE = 24,
    MARKER_RETRY_MS = 1000,
    ARCHIVER_ACTIVE_MS = 15000, /* an archiver counts as running for this long after a report */
    /* An archiver is too old if it omits the same shard this many times, and for this long. */
    OUTDATED_REPORTS = 3,
    OUTDATED_MS = 10000,
    /* A refusal expires, in case a current archiver was merely slow to learn of a split. */
    REFUSAL_EXPIRY_MS = 30000
};

/* Entries that are read from the disk, for one archiver at a time. */
struct archive_chunk {
    unsigned shard;
    uint64_t first; /* first index, or 0 if the piece is unused */
    bool is_reading;
    uint64_t since_ms; /* when the read completed */
    enum error_code code;
    struct buffer bytes;
};

struct archive {
    const struct local_node *local;
    struct shards *shards;
    const struct locator *locator;
    const struct disk_monitor *disk;
    const struct router *router;
    struct ledger *ledger;
    struct log *log;
    struct local_path
        marker; /* stores `backup_target_id`, so that retention resumes after a restart */
    uint64_t marker_retry_ms; /* 0 if the marker is up to date */
    bool is_enabled;
    bool learns_from_peers;
    uint64_t backup_target_id;   /* identifies the backup target; 0: unknown */
    uint64_t writer;             /* the archiver that reported last, or 0 */
    uint64_t archiver_gap_count; /* the gap count in that archiver's last report */
    uint64_t gaps;
    uint64_t reported_ms;
    uint64_t archived_until_ms; /* everything committed before this time is archived */
    uint64_t waiting_bytes;
    uint64_t archived[LIMIT_SHARDS];
    bool is_abandoned[LIMIT_SHARDS]; /* unarchived entries are no longer retained */
    struct archive_chunk chunk;
};

struct archive *archive_new(const struct local_node *local, struct shards *shards,
                            const struct locator *locator, const struct disk_monitor *disk,
                            const struct router *router, struct ledger *ledger) {
    struct archive *archive = mem_zalloc(1, sizeof *archive);
    archive->local = local;
    archive->shards = shards;
    archive->locator = locator;
    archive->disk = disk;
    archive->router = router;
    archive->ledger = ledger;
    archive->log = shards_log(shards);
    archive->marker = local_path(local, "archived");
    return archive;
}

void archive_free(struct archive *archive) {
    buffer_free(&archive->chunk.bytes);
    mem_free(archive);
}

bool archive_is_active(const struct archive *archive) {
    return archive->is_enabled && clock_monotonic_ms() < archive->reported_ms + ARCHIVER_ACTIVE_MS;
}

uint64_t archive_last_archived(const struct archive *archive, unsigned shard) {
    return archive->archived[shard];
}

uint64_t archive_retained_bytes(const struct archive *archive) {
    return archive->waiting_bytes;
}

/* --- reading ---------------------------------------------------------------------------------- */

static void put_entry(struct buffer *out, uint64_t index, const struct log_entry *entry) {
    struct archive_entry archived = {.index = index,
                                     .term = entry->term,
                                     .kind = (enum archive_kind)entry->kind,
                                     .payload = payload_slice(entry->payload)};
    archive_put_entry(out, &archived);
    payload_unref(entry->payload);
}

/* Committed entries are identical on all replicas, so any node can serve them. */
static uint64_t last_committed_index(const struct archive *archive, unsigned shard) {
    uint64_t commit = group_commit_index(shards_group(archive->shards, shard));
    uint64_t last = log_state(archive->log, shard).last;
    return commit < last ? commit : last;
}

static bool retains_shard_log(const struct archive *archive, unsigned shard) {
    return archive_is_retaining(archive) && !archive->is_abandoned[shard];
}

static bool retains_unarchived(const struct archive *archive, unsigned shard) {
    uint64_t last = last_committed_index(archive, shard);
    return retains_shard_log(archive, shard) && last > archive->archived[shard] &&
           last >= log_state(archive->log, shard).first;
}

/* A former replica serves the entries that it retains: the new replicas may not have them. */
static bool has_log(const struct archive *archive, unsigned shard) {
    return !group_is_installing(shards_group(archive->shards, shard)) &&
           (!locator_is_remote(archive->locator, shard) || retains_unarchived(archive, shard));
}

static void on_read(void *data, enum error_code code, uint64_t first, struct log_entry *entries,
                    unsigned n) {
    struct archive *archive = data;
    struct archive_chunk *chunk = &archive->chunk;
    for (unsigned i = 0; i < n; i++) {
        put_entry(&chunk->bytes, first + i, &entries[i]);
    }
    chunk->code = code;
    chunk->is_reading = false;
    chunk->since_ms = clock_monotonic_ms();
}

static void begin_reading(struct archive *archive, unsigned shard, uint64_t index) {
    struct archive_chunk *chunk = &archive->chunk;
    uint64_t left = last_committed_index(archive, shard) - index + 1;
    buffer_free(&chunk->bytes);
    chunk->shard = shard;
    chunk->first = index;
    chunk->is_reading = true;
    log_read(archive->log, shard, index,
             left < REPLY_ENTRIES_MAX ? (unsigned)left : REPLY_ENTRIES_MAX, REPLY_BYTES_MAX,
             on_read, archive);
}

/* Takes the entries that were read in the background. Returns false if they are not ready. */
static bool take_chunk(struct archive *archive, unsigned shard, uint64_t index, struct buffer *out,
                       struct error *error) {
    struct archive_chunk *chunk = &archive->chunk;
    uint64_t now_ms = clock_monotonic_ms();
    if (chunk->is_reading) {
        return false;
    }
    if (chunk->first != index || chunk->shard != shard) {
        if (chunk->first == 0 || now_ms >= chunk->since_ms + CHUNK_EXPIRY_MS) {
            begin_reading(archive, shard, index);
        }
        return false;
    }
    if (chunk->code != ERROR_NONE) {
        (void)error_set(error, chunk->code, "cannot read entry %" PRIu64 " of shard %u: %s", index,
                        shard, error_describe(chunk->code));
    }
    buffer_free(out);
    *out = chunk->bytes;
    *chunk = (struct archive_chunk){.first = 0};
    return true;
}

static void put_cached_entries(const struct archive *archive, unsigned shard, uint64_t index,
                               struct buffer *out) {
    struct log_entry entry;
    uint64_t last = last_committed_index(archive, shard);
    for (; index <= last && out->size < REPLY_BYTES_MAX &&
           log_cached(archive->log, shard, index, &entry);
         index++) {
        put_entry(out, index, &entry);
    }
}

static void read_entries(struct archive *archive, unsigned shard, uint64_t index,
                         struct buffer *out, int version, struct error *error) {
    if (shard >= shards_count(archive->shards) || !has_log(archive, shard)) {
        (void)error_set(error, ERROR_INVALID, "this node has no replica of shard %u", shard);
        return;
    }
    uint64_t first = log_state(archive->log, shard).first;
    if (index < first || index > last_committed_index(archive, shard)) {
        (void)error_set(error, ERROR_INVALID,
                        "the log of shard %u on this node has entries %" PRIu64 " to %" PRIu64
                        ", which excludes the requested entry %" PRIu64,
                        shard, first, last_committed_index(archive, shard), index);
        return;
    }
    struct buffer entries = {0};
    put_cached_entries(archive, shard, index, &entries);
    if (entries.size > 0 || take_chunk(archive, shard, index, &entries, error)) {
        resp_write_bulk(out, buffer_slice(&entries));
    } else {
        resp_write_null(out, version);
    }
    buffer_free(&entries);
}

/* A partitioned leader keeps its role for up to two election timeouts, while another may be
 * elected. The leader notices this from its quorum, but the followers that still hear it do not. */
static uint64_t leader_uncertainty_ms(const struct archive *archive, unsigned shard) {
    return shards_is_leader(archive->shards, shard) ? 0 : 2 * archive->local->config->election_ms;
}

/* A restore from this node's copy of the shard's log reaches at least this close to `now_ms`. */
static uint64_t age_ms(const struct archive *archive, unsigned shard, uint64_t now_ms) {
    uint64_t fresh_ms = router_fresh_time_at_ms(archive->router, shard);
    return now_ms - (fresh_ms > 0 ? fresh_ms : archive->local->started_ms) +
           leader_uncertainty_ms(archive, shard) + RESTORE_SLACK_MS;
}

/* This node has all writes that were acknowledged before the returned cluster time; 0: unknown. */
static uint64_t covered_ms(const struct archive *archive, unsigned shard) {
    uint64_t fresh_ms = router_fresh_time_ms(archive->router, shard);
    uint64_t before_ms = leader_uncertainty_ms(archive, shard) + CLOCK_SLACK_MS;
    return fresh_ms > before_ms ? fresh_ms - before_ms : 0;
}

static void write_state(const struct archive *archive, struct buffer *out, int version) {
    uint64_t now_ms = clock_monotonic_ms();
    char id[17];
    snprintf(id, sizeof id, "%016" PRIx64, archive->local->identity.cluster_id);
    resp_write_map(out, 7, version);
    resp_write_text_field(out, "cluster", archive->local->config->cluster);
    resp_write_text_field(out, "cluster_id", id);
    resp_write_number_field(out, "writer", archive->writer);
    resp_write_number_field(out, "place", archive->backup_target_id);
    /* Without a report, the silence counts from the start of this process. */
    uint64_t heard_ms =
        archive->reported_ms > 0 ? archive->reported_ms : archive->local->started_ms;
    resp_write_number_field(out, "silence_ms", now_ms - heard_ms);
    resp_write_number_field(out, "checks_reports", 1);
    resp_write_array_field(out, "shards", shards_count(archive->shards));
    for (unsigned i = 0; i < shards_count(archive->shards); i++) {
        bool is_served = has_log(archive, i);
        bool is_remote = locator_is_remote(archive->locator, i);
        const struct split *split = slot_map_find_split(shards_slots(archive->shards), i);
        resp_write_array(out, split != NULL ? 6 : 4);
        resp_write_integer(out,
                           is_remote && !is_served ? 1 : (int64_t)log_state(archive->log, i).first);
        resp_write_integer(out, is_served ? (int64_t)last_committed_index(archive, i) : 0);
        /* A former replica cannot know what has been committed since it left. */
        resp_write_integer(out, is_served && !is_remote ? (int64_t)covered_ms(archive, i) : 0);
        resp_write_integer(out, is_served && is_remote ? INT64_MAX
                                                       : (int64_t)age_ms(archive, i, now_ms));
        if (split != NULL) {
            resp_write_integer(out, split->parent);
            resp_write_integer(out, (int64_t)split->index);
        }
    }
}

/* --- retention -------------------------------------------------------------------------------- */

bool archive_is_retaining(const struct archive *archive) {
    return archive->is_enabled && archive->local->config->archive_log > 0;
}

bool archive_needs_log(const struct archive *archive, unsigned shard) {
    const struct archive_chunk *chunk = &archive->chunk;
    return retains_unarchived(archive, shard) || (chunk->is_reading && chunk->shard == shard);
}

void archive_write_report(const struct archive *archive, struct buffer *out) {
    if (!archive->local->is_started || !archive_is_retaining(archive)) {
        return;
    }
    log_ranges_write_target(archive->backup_target_id, out);
    for (unsigned i = 0; i < shards_count(archive->shards); i++) {
        if (retains_shard_log(archive, i) && has_log(archive, i) &&
            last_committed_index(archive, i) > 0) {
            const struct log_range range = {.shard = i,
                                            .archived = archive->archived[i],
                                            .first = log_state(archive->log, i).first,
                                            .last = locator_is_remote(archive->locator, i)
                                                        ? last_committed_index(archive, i)
                                                        : LOG_RANGE_OPEN};
            log_ranges_write(&range, out);
        }
    }
}

/* A marker that cannot be read still enables retention, and the next report rewrites it. */
static void load_marker(struct archive *archive) {
    char text[MARKER_SIZE] = "";
    archive->is_enabled = access(archive->marker.text, F_OK) == 0 || errno != ENOENT;
    int file = archive->is_enabled ? open(archive->marker.text, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        (void)fs_read_at(file, 0, text, sizeof text - 1);
        (void)close(file);
    }
    archive->backup_target_id = strtoull(text, NULL, 10);
}

void archive_open(struct archive *archive) {
    archive->learns_from_peers = log_state(archive->log, 0).last == 0;
    load_marker(archive);
    for (unsigned i = 0; i < shards_count(archive->shards); i++) {
        shard_keep_for_archive(shards_get(archive->shards, i), archive_is_retaining(archive), 0);
    }
}

/* The child's entries begin after the split. */
void archive_add_child(struct archive *archive, unsigned child) {
    archive->archived[child] = slot_map_find_split(shards_slots(archive->shards), child)->index;
    shard_keep_for_archive(shards_get(archive->shards, child), archive_is_retaining(archive),
                           archive->archived[child]);
}

static bool write_marker(const struct archive *archive) {
    const char *path = archive->marker.text;
    char text[MARKER_SIZE];
    if (!archive->is_enabled) {
        return (fs_unlink(path) == 0 || errno == ENOENT) && fs_sync_parent(path) == 0;
    }
    snprintf(text, sizeof text, "%" PRIu64 "\n", archive->backup_target_id);
    return fs_replace(path, slice_of(text)) == 0;
}

/* A node that restarted without its marker would truncate entries that are not archived yet. */
static void save_marker(struct archive *archive) {
    bool is_saved = write_marker(archive);
    if (!is_saved && archive->marker_retry_ms == 0) {
        say_warn("cannot save the state of log archiving; retrying", "path=%s reason=%s",
                 archive->marker.text, strerror(errno));
    }
    archive->marker_retry_ms = is_saved ? 0 : clock_monotonic_ms() + MARKER_RETRY_MS;
}

static void enable_retention(struct archive *archive, uint64_t backup_target_id) {
    archive->is_enabled = true;
    archive->backup_target_id = backup_target_id;
    save_marker(archive);
}

/* A node that joins while no archiver runs must retain its log too. Only a new node believes its
 * peers, so that a peer that missed `backup --forget` cannot enable retention everywhere again. */
void archive_on_peer_report(struct archive *archive, struct slice report) {
    uint64_t backup_target_id;
    if (archive->learns_from_peers && !archive->is_enabled && archive->local->is_started &&
        log_ranges_read_target(report, &backup_target_id)) {
        enable_retention(archive, backup_target_id);
    }
}

void archive_stop_retention(struct archive *archive) {
    archive->is_enabled = false;
    archive->learns_from_peers = false;
    archive->backup_target_id = 0;
    archive->archived_until_ms = 0;
    save_marker(archive);
}

/* The bytes of log that are retained only because they are not archived. */
static uint64_t waiting_bytes(const struct archive *archive, unsigned shard) {
    uint64_t bytes = shard_log_cost(shards_get(archive->shards, shard), archive->archived[shard]);
    bool has_left = locator_is_remote(archive->locator, shard) &&
                    !placement_assigns(locator_map(archive->locator), shard, archive->local->id);
    uint64_t usual = has_left ? 0 : archive->local->config->snapshot_log_bytes;
    return bytes > usual && !archive->is_abandoned[shard] ? bytes - usual : 0;
}

static void abandon_retention(struct archive *archive, unsigned shard, const char *why) {
    if (archive->is_abandoned[shard]) {
        return;
    }
    archive->is_abandoned[shard] = true;
    say_warn("the log waits no longer to be archived",
             "shard=%u from=%" PRIu64 " reason=%s detail=%s", shard, archive->archived[shard] + 1,
             why,
             "unarchived log entries will be discarded, which leaves a gap in point-in-time "
             "recovery; check invoke-kv-archive");
}

/* This becomes true well before writes are refused. */
static bool lacks_space(const struct archive *archive) {
    const struct config *config = archive->local->config;
    return disk_usage(archive->disk)->is_tight ||
           disk_usage(archive->disk)->free_bytes <
               2 * config->min_free_disk + 2 * config->segment_size;
}

void archive_update(struct archive *archive) {
    uint64_t most = 0;
    unsigned longest = 0;
    if (archive->marker_retry_ms != 0 && clock_monotonic_ms() >= archive->marker_retry_ms) {
        save_marker(archive);
    }
    archive->waiting_bytes = 0;
    for (unsigned i = 0; i < shards_count(archive->shards) && archive_is_retaining(archive); i++) {
        uint64_t bytes = waiting_bytes(archive, i);
        archive->waiting_bytes += bytes;
        longest = bytes > most ? i : longest;
        most = bytes > most ? bytes : most;
        if (bytes > 0 && lacks_space(archive)) {
            abandon_retention(archive, i, "the disk is nearly full");
        }
    }
    /* Clients keep writing until the log is truncated, which takes a moment. */
    if (archive->waiting_bytes > disk_usage(archive->disk)->free_bytes / 2) {
        abandon_retention(archive, longest, "the log uses a third of the available space");
    } else if (archive->waiting_bytes > archive->local->config->archive_log) {
        abandon_retention(archive, longest, "the unarchived log has reached the archive_log limit");
    }
    for (unsigned i = 0; i < shards_count(archive->shards); i++) {
        shard_keep_for_archive(shards_get(archive->shards, i), retains_shard_log(archive, i),
                               archive->archived[i]);
    }
}

void archive_fill_status(const struct archive *archive, struct status *to) {
    uint64_t since_ms = archive->archived_until_ms > 0  ? archive->archived_until_ms
                        : archive_is_retaining(archive) ? archive->local->started_ms
                                                        : to->taken_ms;
    to->archive_age_ms = to->taken_ms - since_ms;
    to->archive_gaps = archive->gaps;
    to->archive_waiting_bytes = archive->waiting_bytes;
}

/* --- the archiver's reports ------------------------------------------------------------------- */

static void count_incomplete_report(struct incomplete_reports *reports, unsigned n_shards,
                                    uint64_t now_ms) {
    if (reports->n_shards != n_shards) {
        *reports = (struct incomplete_reports){.n_shards = n_shards, .first_ms = now_ms};
    }
    reports->count++;
    reports->last_ms = now_ms;
}

/* Archivers send no version, so an archiver that predates splits is recognized by its reports. */
static bool is_archiver_outdated(const struct incomplete_reports *reports, uint64_t now_ms) {
    return reports->count >= OUTDATED_REPORTS &&
           reports->last_ms >= reports->first_ms + OUTDATED_MS &&
           now_ms < reports->last_ms + REFUSAL_EXPIRY_MS;
}

/* Such an archiver ignores the replies to its reports. It logs an error for READ, and silently
 * stands by after an error for STATE, which it gets once another archiver has taken over. */
static enum error_code refuse_outdated(struct archive *archive,
                                       const struct archive_request *request, struct error *error) {
    static const char reason[] = "the archiver is too old: it ignores shards created by splits. "
                                 "Upgrade invoke-kv and restart invoke-kv-archive";
    const char *peer = request->peer;
    const char *port = strrchr(peer, ':');
    const struct backup_request failure = {
        .kind = BACKUP_FAILURE,
        .task = BACKUP_TASK_ARCHIVE,
        .host = port != NULL ? slice_make(peer, (size_t)(port - peer)) : slice_of(peer),
        .reason = slice_of(reason)};
    ledger_record_failure(archive->ledger, &failure, archive_is_active(archive));
    bool is_replaced = archive->reported_ms > request->incomplete->first_ms;
    bool is_refused =
        request->kind == ARCHIVE_READ || (request->kind == ARCHIVE_STATE && is_replaced);
    return is_refused ? error_set(error, ERROR_INVALID, "%s", reason) : ERROR_NONE;
}

static void take_report(struct archive *archive, const struct archive_request *request,
                        struct error *error) {
    uint64_t now_ms = clock_monotonic_ms();
    /* A report that omits a shard does not count as a heartbeat, so that another archiver takes
     * over. */
    if (request->n < shards_count(archive->shards)) {
        count_incomplete_report(request->incomplete, request->n, now_ms);
        (void)error_set(
            error, ERROR_INVALID,
            "the archiver's progress report is incomplete: the cluster has %u shards, not %u",
            shards_count(archive->shards), request->n);
        return;
    }
    *request->incomplete = (struct incomplete_reports){0};
    uint64_t known = archive->writer == request->writer ? archive->archiver_gap_count : 0;
    archive->gaps += request->gaps > known ? request->gaps - known : 0;
    if (request->gaps > known) {
        ledger_close_window(archive->ledger);
    }
    ledger_extend_window(archive->ledger, request->age_ms);
    archive->writer = request->writer;
    archive->archiver_gap_count = request->gaps;
    archive->reported_ms = now_ms;
    uint64_t archived_until_ms = now_ms > request->age_ms ? now_ms - request->age_ms : 1;
    if (archived_until_ms > archive->archived_until_ms) {
        archive->archived_until_ms = archived_until_ms;
    }
    for (unsigned i = 0; i < shards_count(archive->shards); i++) {
        archive->archived[i] = request->archived[i];
        archive->is_abandoned[i] =
            archive->is_abandoned[i] && request->archived[i] + 1 < log_state(archive->log, i).first;
    }
    if (!archive->is_enabled || archive->backup_target_id != request->target_id) {
        enable_retention(archive, request->target_id);
    }
    ledger_clear_failures(archive->ledger, BACKUP_TASK_ARCHIVE);
}

enum error_code archive_command(struct archive *archive, const struct archive_request *request,
                                struct buffer *out, int version, struct error *error) {
    if (!archive->local->is_started || archive->local->is_stopping) {
        return error_set(error, ERROR_INVALID, "this node is starting or shutting down");
    }
    if (is_archiver_outdated(request->incomplete, clock_monotonic_ms()) &&
        refuse_outdated(archive, request, error) != ERROR_NONE) {
        return error->code;
    }
    switch (request->kind) {
    case ARCHIVE_STATE:
        write_state(archive, out, version);
        break;
    case ARCHIVE_READ:
        read_entries(archive, request->shard, request->index, out, version, error);
        break;
    case ARCHIVE_REPORT:
        take_report(archive, request, error);
        resp_write_simple(out, "OK");
        break;
    }
    return error->code;
}
