/* CLUSTER BACKUP: a shard's snapshot for `invoke-kv backup`. Its files have names of their own, so
 * that however slowly it is fetched nobody waits. The file is read ahead, one piece, on libuv's
 * pool: a piece that is not there yet is answered nil, and asked for again. One backup of one shard
 * at a time; one that nobody asks for goes. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "node/process/logging.h"
#include "node/server/backups.h"
#include "node/server/disk.h"
#include "node/server/places.h"
#include "protocol/resp.h"

enum { PIECE = 1 << 20, IDLE_MS = 30000 };

enum backup_state { BACKUP_HOLDING, BACKUP_SUMMING, BACKUP_READY, BACKUP_FAILED };

struct backup {
    uv_loop_t *loop;
    uv_work_t work;
    struct server *server; /* NULL: the node stops, or nobody wants it any more */
    struct shard *held;    /* whose snapshot it is, NULL: the node stops */
    enum backup_state state;
    uint64_t ticket;
    unsigned shard;
    bool working; /* `work` is under way */
    uint64_t asked_ms;
    struct snapshot_file *file;
    uint64_t size;
    struct machine_state machine;
    uint32_t *crcs; /* CRC-32C of the database, then of each part */
    struct error error;

    uint8_t *piece; /* PIECE bytes */
    uint64_t piece_offset;
    size_t piece_size; /* 0: nothing is read */
};

static void backup_free(struct backup *backup) {
    server_remove_snapshot(backup->loop, backup->file);
    mem_free(backup->crcs);
    mem_free(backup->piece);
    mem_free(backup);
}

/* `stops`: the shard is not there any more when the work comes back. */
static void drop(struct server *server, bool stops) {
    struct backup *backup = server->backup;
    server->backup = NULL;
    if (backup == NULL) {
        return;
    }
    if (backup->state == BACKUP_HOLDING || backup->working) {
        backup->server = NULL; /* whoever comes back frees it */
        backup->held = stops ? NULL : backup->held;
    } else {
        backup_free(backup);
    }
}

void server_end_backup(struct server *server) {
    drop(server, true);
}

void server_update_backup(struct server *server, uint64_t now_ms) {
    if (server->backup != NULL && now_ms >= server->backup->asked_ms + IDLE_MS) {
        say_warn("a backup that nobody fetches is dropped", "shard=%u", server->backup->shard);
        drop(server, false);
    }
}

/* --- on libuv's pool -------------------------------------------------------------------------- */

static uint32_t sum_range(struct backup *backup, uint64_t offset, uint64_t size) {
    uint32_t crc = 0;
    while (size > 0 && backup->error.code == ERROR_NONE) {
        size_t some = size < PIECE ? (size_t)size : PIECE;
        if (snapshot_file_read(backup->file, offset, backup->piece, some, &backup->error) ==
            ERROR_NONE) {
            crc = crc32c(crc, backup->piece, some);
        }
        offset += some;
        size -= some;
    }
    return crc;
}

/* The checksum of each file, which may take a while. */
static void sum_work(uv_work_t *work) {
    struct backup *backup = work->data;
    const struct bundle_parts *parts = snapshot_file_parts(backup->file);
    uint64_t offset = snapshot_file_database_size(backup->file);
    backup->crcs[0] = sum_range(backup, 0, offset);
    for (unsigned i = 0; i < parts->n; i++) {
        backup->crcs[i + 1] = sum_range(backup, offset, parts->items[i].size);
        offset += parts->items[i].size;
    }
}

/* A piece ends with its file: the next one may not be wanted. */
static uint64_t end_of_file_at(const struct backup *backup, uint64_t offset) {
    const struct bundle_parts *parts = snapshot_file_parts(backup->file);
    uint64_t end = snapshot_file_database_size(backup->file);
    for (unsigned i = 0; i < parts->n && end <= offset; i++) {
        end += parts->items[i].size;
    }
    return end > offset ? end : backup->size;
}

static void read_work(uv_work_t *work) {
    struct backup *backup = work->data;
    uint64_t left = end_of_file_at(backup, backup->piece_offset) - backup->piece_offset;
    size_t size = left < PIECE ? (size_t)left : PIECE;
    enum error_code code =
        snapshot_file_read(backup->file, backup->piece_offset, backup->piece, size, &backup->error);
    backup->piece_size = code == ERROR_NONE ? size : 0;
}

static void release(const struct backup *backup) {
    if (backup->held != NULL) {
        shard_unpin_backup(backup->held);
    }
}

/* --- on the loop ------------------------------------------------------------------------------ */

/* False when nobody wants the backup any more; it is gone then. */
static bool come_back(struct backup *backup) {
    backup->working = false;
    if (backup->server == NULL) {
        backup_free(backup);
        return false;
    }
    if (backup->error.code != ERROR_NONE) {
        backup->state = BACKUP_FAILED;
        say_error("a backup failed", "shard=%u reason=%s", backup->shard, backup->error.message);
    }
    return true;
}

static void start_work(struct backup *backup, uv_loop_t *loop, uv_work_cb work,
                       uv_after_work_cb after) {
    backup->working = true;
    backup->work.data = backup;
    (void)uv_queue_work(loop, &backup->work, work, after);
}

static void was_read(uv_work_t *work, int status) {
    (void)status;
    (void)come_back(work->data);
}

static void read_piece(struct backup *backup, uint64_t offset) {
    backup->piece_offset = offset;
    backup->piece_size = 0;
    start_work(backup, backup->server->loop, read_work, was_read);
}

static void was_summed(uv_work_t *work, int status) {
    struct backup *backup = work->data;
    (void)status;
    if (come_back(backup) && backup->state == BACKUP_SUMMING) {
        backup->state = BACKUP_READY;
        read_piece(backup, 0);
    }
}

static void was_pinned(void *data, struct job *job) {
    struct backup *backup = data;
    backup->state = BACKUP_SUMMING;
    if (job->code != ERROR_NONE) {
        (void)error_set(&backup->error, job->code, "%s", job->error.message);
        (void)come_back(backup);
        return;
    }
    if (backup->server == NULL) {
        release(backup);
        backup_free(backup);
        return;
    }
    release(backup);
    backup->machine = job->committed;
    backup->file = job->snapshot_file;
    backup->size = snapshot_file_size(backup->file);
    backup->crcs = mem_zalloc(snapshot_file_parts(backup->file)->n + 1, sizeof *backup->crcs);
    job->snapshot_file = NULL;
    struct server *server = backup->server;
    start_work(backup, server->loop, sum_work, was_summed);
}

/* --- commands --------------------------------------------------------------------------------- */

static enum error_code begin(struct server *server, const struct backup_request *request,
                             struct buffer *out, struct error *error) {
    unsigned shard = request->shard;
    if (!server->started || server->stopping || shard >= server->n_shards ||
        server_is_far(server, shard)) {
        return error_set(error, ERROR_INVALID, "this node holds no shard %u now", shard);
    }
    if (server->backup != NULL && server->backup->state != BACKUP_FAILED) {
        return error_set(error, ERROR_BUSY, "another backup is under way at this node");
    }
    drop(server, false);
    struct backup *backup = mem_zalloc(1, sizeof *backup);
    backup->server = server;
    backup->loop = server->loop;
    backup->held = &server->shards[shard];
    backup->shard = shard;
    backup->ticket = server_now(server) | 1;
    backup->asked_ms = server_now(server);
    backup->piece = mem_alloc(PIECE);
    if (!shard_pin_backup(&server->shards[shard], request->kind == BACKUP_BEGIN, was_pinned,
                          backup)) {
        backup_free(backup);
        return error_set(error, ERROR_BUSY, "shard %u cannot hold a snapshot now; try again",
                         shard);
    }
    server->backup = backup;
    resp_write_integer(out, (int64_t)backup->ticket);
    return ERROR_NONE;
}

/* Of each: what its name has behind that of the database, size, salt, CRC-32C. */
static void write_parts(const struct backup *backup, struct buffer *out) {
    const struct bundle_parts none = {0};
    const struct bundle_parts *parts =
        backup->state == BACKUP_READY ? snapshot_file_parts(backup->file) : &none;
    resp_write_bulk(out, slice_of("parts"));
    resp_write_array(out, parts->n);
    for (unsigned i = 0; i < parts->n; i++) {
        const struct bundle_part *part = &parts->items[i];
        char *suffix = bundle_path("", part->kind, part->number);
        char salt[17];
        snprintf(salt, sizeof salt, "%016llx", (unsigned long long)part->salt);
        resp_write_array(out, 4);
        resp_write_bulk(out, slice_of(suffix));
        resp_write_integer(out, (int64_t)part->size);
        resp_write_bulk(out, slice_of(salt));
        resp_write_integer(out, backup->crcs[i + 1]);
        mem_free(suffix);
    }
}

/* All that this node knows, and so all that its copy has gone through. */
static void write_splits(const struct slot_map *slots, struct buffer *out) {
    struct buffer list = {0};
    slot_map_encode(slots, &list);
    resp_write_bulk(out, slice_of("splits"));
    resp_write_bulk(out, buffer_slice(&list));
    buffer_free(&list);
}

static void write_state(const struct backup *backup, struct buffer *out, int version) {
    static const char *const words[] = {"copying", "copying", "ready", "failed"};
    char digest[17];
    const struct slot_map *slots = &backup->server->slots;
    bool tells_splits = backup->state == BACKUP_READY && slots->n_splits > 0;
    resp_write_map(out, 11U + tells_splits, version);
    resp_write_bulk(out, slice_of("state"));
    resp_write_bulk(out, slice_of(words[backup->state]));
    resp_write_number_field(out, "size",
                            backup->file != NULL ? snapshot_file_database_size(backup->file) : 0);
    resp_write_number_field(out, "index", backup->machine.applied_index);
    resp_write_number_field(out, "term", backup->machine.applied_term);
    resp_write_number_field(out, "clock_ms", backup->machine.clock_ms);
    resp_write_number_field(out, "keys", backup->machine.keys);
    resp_write_number_field(out, "used_bytes", backup->machine.used_bytes);
    /* Until then it is the copying thread's. */
    resp_write_number_field(out, "crc32c", backup->state == BACKUP_READY ? backup->crcs[0] : 0);
    resp_write_bulk(out, slice_of("digest"));
    snprintf(digest, sizeof digest, "%016llx", (unsigned long long)backup->machine.digest);
    resp_write_bulk(out, slice_of(digest));
    write_parts(backup, out);
    resp_write_number_field(out, "level", backup->machine.level);
    if (tells_splits) {
        write_splits(slots, out);
    }
}

static void write_piece(struct backup *backup, uint64_t offset, struct buffer *out, int version) {
    bool here = !backup->working && backup->piece_size > 0 && backup->piece_offset == offset;
    uint64_t next = offset;
    if (here) {
        resp_write_bulk(out, slice_make(backup->piece, backup->piece_size));
        next = offset + backup->piece_size;
    } else {
        resp_write_null(out, version);
    }
    if (!backup->working && next < backup->size) {
        read_piece(backup, next);
    }
}

enum error_code server_backup(void *data, const struct backup_request *request, struct buffer *out,
                              int version, struct error *error) {
    struct server *server = data;
    struct backup *backup = server->backup;
    if (request->kind == BACKUP_BEGIN || request->kind == BACKUP_FILES) {
        return begin(server, request, out, error);
    }
    if (request->kind == BACKUP_PROVED || request->kind == BACKUP_PLAN ||
        request->kind == BACKUP_FORGET) {
        server_note_proved_backup(server, request);
        resp_write_simple(out, "OK");
        return ERROR_NONE;
    }
    if (request->kind == BACKUP_TROUBLE) {
        server_note_backup_trouble(server, request);
        resp_write_simple(out, "OK");
        return ERROR_NONE;
    }
    if (backup == NULL || backup->ticket != request->ticket) {
        return error_set(error, ERROR_INVALID, "this backup is not under way here (any more)");
    }
    backup->asked_ms = server_now(server);
    if (backup->state == BACKUP_FAILED) {
        (void)error_set(error, backup->error.code, "%s", backup->error.message);
        drop(server, false);
        return error->code;
    }
    if (request->kind == BACKUP_STATE) {
        write_state(backup, out, version);
    } else if (request->kind == BACKUP_END) {
        drop(server, false);
        resp_write_simple(out, "OK");
    } else if (backup->state != BACKUP_READY || request->offset >= backup->size) {
        return error_set(error, ERROR_INVALID, "there is nothing to read at %llu",
                         (unsigned long long)request->offset);
    } else {
        write_piece(backup, request->offset, out, version);
    }
    return ERROR_NONE;
}
