/* CLUSTER ARCHIVE: committed entries for `invoke-kv archive`, and what it reports. Entries in
 * memory are answered at once. Older ones are read in the background, a piece for one reader at a
 * time: until it is there the answer is nil, and the reader asks again. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "backup/format/archive.h"
#include "base/mem.h"
#include "node/process/logging.h"
#include "node/server/backups.h"
#include "node/server/log_ranges.h"
#include "node/server/places.h"
#include "os/fs.h"
#include "protocol/resp.h"

enum {
    PIECE = 1 << 20, /* bytes of an answer, unless a single entry is larger */
    PIECE_ENTRIES = 1024,
    FORGOTTEN_MS = 2000, /* a piece that its reader has not fetched makes room for another */
    /* A follower's estimate of cluster time may be ahead of its leader's by this. */
    CLOCK_SLACK_MS = 100,
    /* An archiver is too old if it omits the same shard this many times, and for this long. */
    OUTDATED_REPORTS = 3,
    OUTDATED_MS = 10000,
    /* A refusal expires, in case a current archiver was merely slow to learn of a split. */
    REFUSAL_MS = 30000
};

/* --- reading ---------------------------------------------------------------------------------- */

static void put_entry(struct buffer *out, uint64_t index, const struct log_entry *entry) {
    struct archive_entry archived = {.index = index,
                                     .term = entry->term,
                                     .kind = (enum archive_kind)entry->kind,
                                     .payload = payload_slice(entry->payload)};
    archive_put_entry(out, &archived);
    payload_unref(entry->payload);
}

/* The same everywhere once it is committed, so that it can be archived from any node. */
static uint64_t committed(const struct server *server, unsigned shard) {
    uint64_t commit = group_commit(server->groups[shard]);
    uint64_t last = log_state(server->log, shard).last;
    return commit < last ? commit : last;
}

static bool retains(const struct server *server, unsigned shard) {
    return server_retains_for_archive(server) && !server->archive.gave_way[shard];
}

static bool retains_unarchived(const struct server *server, unsigned shard) {
    uint64_t last = committed(server, shard);
    return retains(server, shard) && last > server->archive.archived[shard] &&
           last >= log_state(server->log, shard).first;
}

/* A former replica serves the entries that it retains: the new replicas may not have them. */
static bool has_log(const struct server *server, unsigned shard) {
    return !group_is_installing(server->groups[shard]) &&
           (!server_is_far(server, shard) || retains_unarchived(server, shard));
}

static void was_read(void *data, enum error_code code, uint64_t first, struct log_entry *entries,
                     unsigned n) {
    struct server *server = data;
    struct archive_piece *piece = &server->archive.piece;
    for (unsigned i = 0; i < n; i++) {
        put_entry(&piece->bytes, first + i, &entries[i]);
    }
    piece->code = code;
    piece->is_reading = false;
    piece->since_ms = server_now(server);
}

static void begin_reading(struct server *server, unsigned shard, uint64_t index) {
    struct archive_piece *piece = &server->archive.piece;
    uint64_t left = committed(server, shard) - index + 1;
    buffer_free(&piece->bytes);
    piece->shard = shard;
    piece->first = index;
    piece->is_reading = true;
    log_read(server->log, shard, index, left < PIECE_ENTRIES ? (unsigned)left : PIECE_ENTRIES,
             PIECE, was_read, server);
}

/* From the piece that was read in the background; false: it is not there yet. */
static bool take_piece(struct server *server, unsigned shard, uint64_t index, struct buffer *out,
                       struct error *error) {
    struct archive_piece *piece = &server->archive.piece;
    uint64_t now_ms = server_now(server);
    if (piece->is_reading) {
        return false;
    }
    if (piece->first != index || piece->shard != shard) {
        if (piece->first == 0 || now_ms >= piece->since_ms + FORGOTTEN_MS) {
            begin_reading(server, shard, index);
        }
        return false;
    }
    if (piece->code != ERROR_NONE) {
        (void)error_set(error, piece->code, "cannot read entry %" PRIu64 " of shard %u: %s", index,
                        shard, error_describe(piece->code));
    }
    buffer_free(out);
    *out = piece->bytes;
    *piece = (struct archive_piece){.first = 0};
    return true;
}

static void put_cached(const struct server *server, unsigned shard, uint64_t index,
                       struct buffer *out) {
    struct log_entry entry;
    uint64_t last = committed(server, shard);
    for (; index <= last && out->size < PIECE && log_cached(server->log, shard, index, &entry);
         index++) {
        put_entry(out, index, &entry);
    }
}

static void read_entries(struct server *server, unsigned shard, uint64_t index, struct buffer *out,
                         int version, struct error *error) {
    if (shard >= server->n_shards || !has_log(server, shard)) {
        (void)error_set(error, ERROR_INVALID, "this node holds no shard %u now", shard);
        return;
    }
    uint64_t first = log_state(server->log, shard).first;
    if (index < first || index > committed(server, shard)) {
        (void)error_set(error, ERROR_INVALID,
                        "shard %u has entries %" PRIu64 " to %" PRIu64 " here, not %" PRIu64, shard,
                        first, committed(server, shard), index);
        return;
    }
    struct buffer entries = {0};
    put_cached(server, shard, index, &entries);
    if (entries.size > 0 || take_piece(server, shard, index, &entries, error)) {
        resp_write_bulk(out, buffer_slice(&entries));
    } else {
        resp_write_null(out, version);
    }
    buffer_free(&entries);
}

/* --- state ------------------------------------------------------------------------------------ */

/* A leader that is cut off stays one for up to two election timeouts, in which the others may elect
 * another: it goes by what a majority has answered, but those that still hear it do not know. */
static uint64_t doubt_ms(const struct server *server, unsigned shard) {
    return group_role(server->groups[shard]) == GROUP_LEADER ? 0 : 2 * server->config->election_ms;
}

/* For how long this node may lack something that was committed elsewhere. */
static uint64_t age_ms(const struct server *server, unsigned shard, uint64_t now_ms) {
    uint64_t fresh_ms = router_fresh_ms(server->router, shard);
    return now_ms - (fresh_ms > 0 ? fresh_ms : server->started_ms) + doubt_ms(server, shard);
}

/* What was acknowledged before this cluster time is committed as far as this node knows; 0: it
 * cannot tell. */
static uint64_t covered_ms(const struct server *server, unsigned shard) {
    uint64_t fresh_ms = router_fresh_time_ms(server->router, shard);
    uint64_t before_ms = doubt_ms(server, shard) + CLOCK_SLACK_MS;
    return fresh_ms > before_ms ? fresh_ms - before_ms : 0;
}

static void write_state(const struct server *server, struct buffer *out, int version) {
    const struct server_archive *archive = &server->archive;
    uint64_t now_ms = server_now(NULL);
    char id[17];
    snprintf(id, sizeof id, "%016" PRIx64, server->identity.cluster_id);
    resp_write_map(out, 7, version);
    resp_write_text_field(out, "cluster", server->config->cluster);
    resp_write_text_field(out, "cluster_id", id);
    resp_write_number_field(out, "writer", archive->writer);
    resp_write_number_field(out, "place", archive->place);
    /* Of the newest report; without one, since the start. */
    uint64_t heard_ms = archive->reported_ms > 0 ? archive->reported_ms : server->started_ms;
    resp_write_number_field(out, "silence_ms", now_ms - heard_ms);
    resp_write_number_field(out, "checks_reports", 1);
    resp_write_bulk(out, slice_of("shards"));
    resp_write_array(out, server->n_shards);
    for (unsigned i = 0; i < server->n_shards; i++) {
        bool is_whole = has_log(server, i);
        bool is_far = server_is_far(server, i);
        const struct split *split = slot_map_split(&server->slots, i);
        resp_write_array(out, split != NULL ? 6 : 4);
        resp_write_integer(out, is_far && !is_whole ? 1 : (int64_t)log_state(server->log, i).first);
        resp_write_integer(out, is_whole ? (int64_t)committed(server, i) : 0);
        /* A former replica cannot know what has been committed since it left. */
        resp_write_integer(out, is_whole && !is_far ? (int64_t)covered_ms(server, i) : 0);
        resp_write_integer(out,
                           is_whole && is_far ? INT64_MAX : (int64_t)age_ms(server, i, now_ms));
        if (split != NULL) {
            resp_write_integer(out, split->parent);
            resp_write_integer(out, (int64_t)split->index);
        }
    }
}

/* --- what the log keeps ----------------------------------------------------------------------- */

/* A file in the data directory says that the cluster has an archive, and the number of its place:
 * after a restart, the log waits for it before anybody has reported. */
static void marker_path(const struct server *server, char path[CONFIG_PATH_SIZE + 16]) {
    snprintf(path, CONFIG_PATH_SIZE + 16, "%s/archived", server->config->data_dir);
}

bool server_retains_for_archive(const struct server *server) {
    return server->archive.is_on && server->config->archive_log > 0;
}

bool server_archive_needs_log(const struct server *server, unsigned shard) {
    const struct archive_piece *piece = &server->archive.piece;
    return retains_unarchived(server, shard) || (piece->is_reading && piece->shard == shard);
}

void server_write_archive_ranges(const struct server *server, struct buffer *out) {
    if (!server->started || !server_retains_for_archive(server)) {
        return;
    }
    log_ranges_write_target(server->archive.place, out);
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (retains(server, i) && has_log(server, i) && committed(server, i) > 0) {
            const struct log_range range = {.shard = i,
                                            .archived = server->archive.archived[i],
                                            .first = log_state(server->log, i).first,
                                            .last = server_is_far(server, i) ? committed(server, i)
                                                                             : LOG_RANGE_OPEN};
            log_ranges_write(&range, out);
        }
    }
}

void server_open_archive(struct server *server) {
    server->archive.learns_from_peers = log_state(server->log, 0).last == 0;
    char path[CONFIG_PATH_SIZE + 16];
    marker_path(server, path);
    FILE *file = fopen(path, "re");
    server->archive.is_on = file != NULL;
    if (file != NULL) {
        if (fscanf(file, "%" SCNu64, &server->archive.place) != 1) {
            server->archive.place = 0; /* the next report tells */
        }
        (void)fclose(file);
    }
    for (unsigned i = 0; i < server->n_shards; i++) {
        shard_keep_for_archive(&server->shards[i], server_retains_for_archive(server), 0);
    }
}

/* Its entries begin behind the split. */
void server_archive_child(struct server *server, unsigned child) {
    server->archive.archived[child] = slot_map_split(&server->slots, child)->index;
    shard_keep_for_archive(&server->shards[child], server_retains_for_archive(server),
                           server->archive.archived[child]);
}

static void turn_on(struct server *server, uint64_t place) {
    char path[CONFIG_PATH_SIZE + 16];
    marker_path(server, path);
    int file = fs_create(path, 0600);
    if (file >= 0) {
        (void)dprintf(file, "%" PRIu64 "\n", place);
        (void)close(file);
    }
    server->archive.is_on = true; /* without the file, until the next start */
    server->archive.place = place;
}

/* A node that joins while no archiver runs must retain its log too. Only a new node believes its
 * peers, so that a peer that missed `backup --forget` cannot enable retention everywhere again. */
void server_hear_archive(struct server *server, struct slice report) {
    uint64_t place;
    if (server->archive.learns_from_peers && !server->archive.is_on && server->started &&
        log_ranges_read_target(report, &place)) {
        turn_on(server, place);
    }
}

void server_forget_archive(struct server *server) {
    char path[CONFIG_PATH_SIZE + 16];
    marker_path(server, path);
    (void)fs_unlink(path);
    server->archive.is_on = false;
    server->archive.learns_from_peers = false;
    server->archive.place = 0;
    server->archive.whole_ms = 0;
}

/* Bytes of the log behind what is archived, beyond what is there without an archive. */
static uint64_t waiting_bytes(const struct server *server, unsigned shard) {
    uint64_t bytes = shard_log_cost(&server->shards[shard], server->archive.archived[shard]);
    bool has_left =
        server_is_far(server, shard) && !server_is_mapped(server, shard, server->config->node_id);
    uint64_t usual = has_left ? 0 : server->config->snapshot_log_bytes;
    return bytes > usual && !server->archive.gave_way[shard] ? bytes - usual : 0;
}

static void give_way(struct server *server, unsigned shard, const char *why) {
    if (server->archive.gave_way[shard]) {
        return;
    }
    server->archive.gave_way[shard] = true;
    say_warn("the log waits no longer to be archived", "shard=%u from=%" PRIu64 " reason=%s", shard,
             server->archive.archived[shard] + 1, why);
}

/* Long before clients are refused anything. */
static bool lacks_room(const struct server *server) {
    const struct config *config = server->config;
    return server->disk.is_short_of_room ||
           server->disk.free < 2 * config->min_free_disk + 2 * config->segment_size;
}

void server_update_archive(struct server *server) {
    struct server_archive *archive = &server->archive;
    uint64_t most = 0;
    unsigned longest = 0;
    archive->waiting_bytes = 0;
    for (unsigned i = 0; i < server->n_shards && server_retains_for_archive(server); i++) {
        uint64_t bytes = waiting_bytes(server, i);
        archive->waiting_bytes += bytes;
        longest = bytes > most ? i : longest;
        most = bytes > most ? bytes : most;
        if (bytes > 0 && lacks_room(server)) {
            give_way(server, i, "the disk is nearly full");
        }
    }
    /* It takes a moment until the log is cut, in which clients go on. */
    if (archive->waiting_bytes > server->disk.free / 2) {
        give_way(server, longest, "it takes a third of the disk's room");
    } else if (archive->waiting_bytes > server->config->archive_log) {
        give_way(server, longest, "archive_log is reached");
    }
    for (unsigned i = 0; i < server->n_shards; i++) {
        shard_keep_for_archive(&server->shards[i], retains(server, i), archive->archived[i]);
    }
}

void server_archive_status(const struct server *server, struct status *to) {
    const struct server_archive *archive = &server->archive;
    uint64_t since_ms = archive->whole_ms > 0                ? archive->whole_ms
                        : server_retains_for_archive(server) ? server->started_ms
                                                             : to->taken_ms;
    to->archive_age_ms = to->taken_ms - since_ms;
    to->archive_gaps = archive->gaps;
    to->archive_waiting_bytes = archive->waiting_bytes;
}

/* --- reports ---------------------------------------------------------------------------------- */

static void count_incomplete(struct incomplete_reports *reports, unsigned n_shards,
                             uint64_t now_ms) {
    if (reports->n_shards != n_shards) {
        *reports = (struct incomplete_reports){.n_shards = n_shards, .first_ms = now_ms};
    }
    reports->count++;
    reports->last_ms = now_ms;
}

/* Archivers send no version, so an archiver that predates splits is recognized by its reports. */
static bool is_outdated(const struct incomplete_reports *reports, uint64_t now_ms) {
    return reports->count >= OUTDATED_REPORTS &&
           reports->last_ms >= reports->first_ms + OUTDATED_MS &&
           now_ms < reports->last_ms + REFUSAL_MS;
}

/* Such an archiver ignores the replies to its reports. It logs an error for READ, and silently
 * stands by after an error for STATE, which it gets once another archiver has taken over. */
static enum error_code refuse_outdated(struct server *server, const struct archive_request *request,
                                       struct error *error) {
    static const char reason[] = "the archiver is too old: it ignores shards created by splits. "
                                 "Upgrade invoke-kv and restart invoke-kv-archive";
    const char *peer = request->peer;
    const char *port = strrchr(peer, ':');
    const struct backup_request trouble = {
        .kind = BACKUP_TROUBLE,
        .task = BACKUP_TASK_ARCHIVE,
        .host = port != NULL ? slice_make(peer, (size_t)(port - peer)) : slice_of(peer),
        .reason = slice_of(reason)};
    server_note_backup_trouble(server, &trouble);
    bool is_replaced = server->archive.reported_ms > request->incomplete->first_ms;
    bool is_refused =
        request->kind == ARCHIVE_READ || (request->kind == ARCHIVE_STATE && is_replaced);
    return is_refused ? error_set(error, ERROR_INVALID, "%s", reason) : ERROR_NONE;
}

static void take_report(struct server *server, const struct archive_request *request,
                        struct error *error) {
    struct server_archive *archive = &server->archive;
    uint64_t now_ms = server_now(server);
    /* A report that omits a shard is no sign of life, so that another archiver takes over. */
    if (request->n < server->n_shards) {
        count_incomplete(request->incomplete, request->n, now_ms);
        (void)error_set(error, ERROR_INVALID, "the cluster has %u shards, not %u", server->n_shards,
                        request->n);
        return;
    }
    *request->incomplete = (struct incomplete_reports){0};
    uint64_t known = archive->writer == request->writer ? archive->writer_gaps : 0;
    archive->gaps += request->gaps > known ? request->gaps - known : 0;
    archive->writer = request->writer;
    archive->writer_gaps = request->gaps;
    archive->reported_ms = now_ms;
    uint64_t whole_ms = now_ms > request->age_ms ? now_ms - request->age_ms : 1;
    if (whole_ms > archive->whole_ms) {
        archive->whole_ms = whole_ms;
    }
    for (unsigned i = 0; i < server->n_shards; i++) {
        archive->archived[i] = request->archived[i];
        archive->gave_way[i] =
            archive->gave_way[i] && request->archived[i] + 1 < log_state(server->log, i).first;
    }
    if (!archive->is_on || archive->place != request->place) {
        turn_on(server, request->place);
    }
    server_end_backup_troubles(server, BACKUP_TASK_ARCHIVE);
}

enum error_code server_archive(void *data, const struct archive_request *request,
                               struct buffer *out, int version, struct error *error) {
    struct server *server = data;
    if (!server->started || server->stopping) {
        return error_set(error, ERROR_INVALID, "this node takes no part in its cluster now");
    }
    if (is_outdated(request->incomplete, server_now(NULL)) &&
        refuse_outdated(server, request, error) != ERROR_NONE) {
        return error->code;
    }
    switch (request->kind) {
    case ARCHIVE_STATE:
        write_state(server, out, version);
        break;
    case ARCHIVE_READ:
        read_entries(server, request->shard, request->index, out, version, error);
        break;
    case ARCHIVE_REPORT:
        take_report(server, request, error);
        resp_write_simple(out, "OK");
        break;
    }
    return error->code;
}
