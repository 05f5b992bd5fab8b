#include "node/backup/exporter.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "node/disk/removal.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum { CHUNK_BYTES = 1 << 20, IDLE_TIMEOUT_MS = 30000 };

enum backup_state { BACKUP_PINNING, BACKUP_CHECKSUMMING, BACKUP_READY, BACKUP_FAILED };

struct backup {
    uv_loop_t *loop;
    uv_work_t work;
    struct exporter *exporter; /* NULL once the export is abandoned */
    struct shard *held;        /* the snapshot's shard; NULL during shutdown */
    enum backup_state state;
    uint64_t ticket;
    unsigned shard;
    bool working; /* `work` is in flight */
    uint64_t last_request_ms;
    struct snapshot_file *file;
    uint64_t size;
    uint64_t wall_ms; /* of the last entry */
    struct machine_state machine;
    uint32_t *crcs; /* CRC-32C of the database, then of each part */
    struct error error;

    uint8_t *chunk; /* PIECE bytes */
    uint64_t chunk_offset;
    size_t chunk_size; /* 0 if no piece is ready */
};

struct exporter {
    const struct local_node *local;
    struct shards *shards;
    const struct locator *locator;
    struct ledger *ledger;
    struct archive *archive;
    struct backup *backup; /* the export in progress, or NULL */
};

struct exporter *exporter_new(const struct local_node *local, struct shards *shards,
                              const struct locator *locator, struct ledger *ledger,
                              struct archive *archive) {
    struct exporter *exporter = mem_zalloc(1, sizeof *exporter);
    exporter->local = local;
    exporter->shards = shards;
    exporter->locator = locator;
    exporter->ledger = ledger;
    exporter->archive = archive;
    return exporter;
}

static void backup_free(struct backup *backup) {
    remove_snapshot_async(backup->loop, backup->file);
    mem_free(backup->crcs);
    mem_free(backup->chunk);
    mem_free(backup);
}

/* If `stops` is set, the shard will be gone when the work in flight completes. */
static void drop_backup(struct exporter *exporter, bool stops) {
    struct backup *backup = exporter->backup;
    exporter->backup = NULL;
    if (backup == NULL) {
        return;
    }
    if (backup->state == BACKUP_PINNING || backup->working) {
        backup->exporter = NULL; /* the completion callback frees it */
        backup->held = stops ? NULL : backup->held;
    } else {
        backup_free(backup);
    }
}

void exporter_close(struct exporter *exporter) {
    drop_backup(exporter, true);
}

void exporter_update(struct exporter *exporter, uint64_t now_ms) {
    if (exporter->backup != NULL && now_ms >= exporter->backup->last_request_ms + IDLE_TIMEOUT_MS) {
        say_warn("backup download timed out", "shard=%u detail=%s", exporter->backup->shard,
                 "the backup client stopped reading, so its snapshot was released; check that "
                 "client's output");
        drop_backup(exporter, false);
    }
}

/* --- on the thread pool ----------------------------------------------------------------------- */

static uint32_t checksum_range(struct backup *backup, uint64_t offset, uint64_t size) {
    uint32_t crc = 0;
    while (size > 0 && backup->error.code == ERROR_NONE) {
        size_t some = size < CHUNK_BYTES ? (size_t)size : CHUNK_BYTES;
        if (snapshot_file_read(backup->file, offset, backup->chunk, some, &backup->error) ==
            ERROR_NONE) {
            crc = crc32c(crc, backup->chunk, some);
        }
        offset += some;
        size -= some;
    }
    return crc;
}

/* Computes the checksum of each file, which can be slow. */
static void checksum_work(uv_work_t *work) {
    struct backup *backup = work->data;
    const struct bundle_parts *parts = snapshot_file_parts(backup->file);
    uint64_t offset = snapshot_file_database_size(backup->file);
    backup->crcs[0] = checksum_range(backup, 0, offset);
    for (unsigned i = 0; i < parts->n; i++) {
        backup->crcs[i + 1] = checksum_range(backup, offset, parts->items[i].size);
        offset += parts->items[i].size;
    }
}

/* A piece never crosses a file boundary, because the client may skip the next file. */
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
    uint64_t left = end_of_file_at(backup, backup->chunk_offset) - backup->chunk_offset;
    size_t size = left < CHUNK_BYTES ? (size_t)left : CHUNK_BYTES;
    enum error_code code =
        snapshot_file_read(backup->file, backup->chunk_offset, backup->chunk, size, &backup->error);
    backup->chunk_size = code == ERROR_NONE ? size : 0;
}

/* --- on the event loop ------------------------------------------------------------------------ */

static void release(const struct backup *backup) {
    if (backup->held != NULL) {
        shard_unpin_backup(backup->held);
    }
}

/* Frees the backup and returns false if it was abandoned meanwhile. */
static bool finish_work(struct backup *backup) {
    backup->working = false;
    if (backup->exporter == NULL) {
        backup_free(backup);
        return false;
    }
    if (backup->error.code != ERROR_NONE) {
        backup->state = BACKUP_FAILED;
        say_error("a backup failed", "shard=%u reason=%s detail=%s", backup->shard,
                  backup->error.message,
                  "this node could not provide its snapshot of the shard; check whether the backup "
                  "client's retry succeeded");
    }
    return true;
}

static void start_work(struct backup *backup, uv_work_cb work, uv_after_work_cb after) {
    backup->working = true;
    backup->work.data = backup;
    (void)uv_queue_work(backup->loop, &backup->work, work, after);
}

static void on_read(uv_work_t *work, int status) {
    (void)status;
    (void)finish_work(work->data);
}

static void read_chunk(struct backup *backup, uint64_t offset) {
    backup->chunk_offset = offset;
    backup->chunk_size = 0;
    start_work(backup, read_work, on_read);
}

static void on_checksummed(uv_work_t *work, int status) {
    struct backup *backup = work->data;
    (void)status;
    if (finish_work(backup) && backup->state == BACKUP_CHECKSUMMING) {
        backup->state = BACKUP_READY;
        read_chunk(backup, 0);
    }
}

static void on_pinned(void *data, struct job *job) {
    struct backup *backup = data;
    backup->state = BACKUP_CHECKSUMMING;
    if (job->code != ERROR_NONE) {
        (void)error_set(&backup->error, job->code, "%s", job->error.message);
        (void)finish_work(backup);
        return;
    }
    if (backup->exporter == NULL) {
        release(backup);
        backup_free(backup);
        return;
    }
    release(backup);
    backup->machine = job->flushed;
    int64_t lag_ms = shard_applied_lag_ms(shards_get(backup->exporter->shards, job->shard));
    backup->wall_ms = backup->machine.clock_ms + (uint64_t)lag_ms;
    backup->file = job->snapshot.file;
    backup->size = snapshot_file_size(backup->file);
    backup->crcs = mem_zalloc(snapshot_file_parts(backup->file)->n + 1, sizeof *backup->crcs);
    job->snapshot.file = NULL;
    start_work(backup, checksum_work, on_checksummed);
}

static enum error_code begin_backup(struct exporter *exporter, const struct backup_request *request,
                                    struct buffer *out, struct error *error) {
    unsigned shard = request->shard;
    if (!exporter->local->is_started || exporter->local->is_stopping ||
        shard >= shards_count(exporter->shards) || locator_is_remote(exporter->locator, shard)) {
        return error_set(error, ERROR_INVALID, "this node has no replica of shard %u", shard);
    }
    if (exporter->backup != NULL && exporter->backup->state != BACKUP_FAILED) {
        return error_set(
            error, ERROR_BUSY,
            "another backup is in progress on this node; try again when it has finished");
    }
    drop_backup(exporter, false);
    struct backup *backup = mem_zalloc(1, sizeof *backup);
    backup->exporter = exporter;
    backup->loop = exporter->local->loop;
    backup->held = shards_get(exporter->shards, shard);
    backup->shard = shard;
    backup->ticket = clock_monotonic_ms() | 1;
    backup->last_request_ms = clock_monotonic_ms();
    backup->chunk = mem_alloc(CHUNK_BYTES);
    if (!shard_pin_backup(shards_get(exporter->shards, shard), request->kind == BACKUP_BEGIN,
                          on_pinned, backup)) {
        backup_free(backup);
        return error_set(error, ERROR_BUSY, "shard %u cannot take a snapshot now; try again",
                         shard);
    }
    exporter->backup = backup;
    resp_write_integer(out, (int64_t)backup->ticket);
    return ERROR_NONE;
}

/* Each part has its file name suffix, size, salt and CRC-32C. */
static void write_parts(const struct backup *backup, struct buffer *out) {
    const struct bundle_parts none = {0};
    const struct bundle_parts *parts =
        backup->state == BACKUP_READY ? snapshot_file_parts(backup->file) : &none;
    resp_write_array_field(out, "parts", parts->n);
    for (unsigned i = 0; i < parts->n; i++) {
        const struct bundle_part *part = &parts->items[i];
        char *suffix = bundle_path("", part->kind, part->number);
        char salt[17];
        snprintf(salt, sizeof salt, "%016" PRIx64, part->salt);
        resp_write_array(out, 4);
        resp_write_bulk(out, slice_of(suffix));
        resp_write_integer(out, (int64_t)part->size);
        resp_write_bulk(out, slice_of(salt));
        resp_write_integer(out, backup->crcs[i + 1]);
        mem_free(suffix);
    }
}

/* The splits that this node knows of include all that the snapshot has gone through. */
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
    const struct slot_map *slots = shards_slots(backup->exporter->shards);
    bool has_splits = backup->state == BACKUP_READY && slots->n_splits > 0;
    resp_write_map(out, 12U + has_splits, version);
    resp_write_text_field(out, "state", words[backup->state]);
    resp_write_number_field(out, "size",
                            backup->file != NULL ? snapshot_file_database_size(backup->file) : 0);
    resp_write_number_field(out, "index", backup->machine.applied_index);
    resp_write_number_field(out, "term", backup->machine.applied_term);
    resp_write_number_field(out, "clock_ms", backup->machine.clock_ms);
    resp_write_number_field(out, "keys", backup->machine.keys);
    resp_write_number_field(out, "used_bytes", backup->machine.used_bytes);
    /* The thread pool owns the checksums until the backup is ready. */
    resp_write_number_field(out, "crc32c", backup->state == BACKUP_READY ? backup->crcs[0] : 0);
    resp_write_bulk(out, slice_of("digest"));
    snprintf(digest, sizeof digest, "%016" PRIx64, backup->machine.digest);
    resp_write_bulk(out, slice_of(digest));
    write_parts(backup, out);
    resp_write_number_field(out, "wall_ms", backup->wall_ms);
    resp_write_number_field(out, "level", backup->machine.level);
    if (has_splits) {
        write_splits(slots, out);
    }
}

static void write_chunk(struct backup *backup, uint64_t offset, struct buffer *out, int version) {
    bool here = !backup->working && backup->chunk_size > 0 && backup->chunk_offset == offset;
    uint64_t next = offset;
    if (here) {
        resp_write_bulk(out, slice_make(backup->chunk, backup->chunk_size));
        next = offset + backup->chunk_size;
    } else {
        resp_write_null(out, version);
    }
    if (!backup->working && next < backup->size) {
        read_chunk(backup, next);
    }
}

enum error_code exporter_command(struct exporter *exporter, const struct backup_request *request,
                                 struct buffer *out, int version, struct error *error) {
    struct backup *backup = exporter->backup;
    if (request->kind == BACKUP_BEGIN || request->kind == BACKUP_FILES) {
        return begin_backup(exporter, request, out, error);
    }
    if (request->kind == BACKUP_SHOW) {
        ledger_write_listing(exporter->ledger, out, version);
        return ERROR_NONE;
    }
    if (request->kind == BACKUP_VERIFIED || request->kind == BACKUP_PLAN ||
        request->kind == BACKUP_LIST || request->kind == BACKUP_FORGET) {
        if (request->kind == BACKUP_FORGET) {
            archive_stop_retention(exporter->archive);
        }
        ledger_record(exporter->ledger, request);
        resp_write_simple(out, "OK");
        return ERROR_NONE;
    }
    if (request->kind == BACKUP_FAILURE) {
        bool is_resolved =
            request->task == BACKUP_TASK_ARCHIVE && archive_is_active(exporter->archive);
        ledger_record_failure(exporter->ledger, request, is_resolved);
        resp_write_simple(out, "OK");
        return ERROR_NONE;
    }
    if (backup == NULL || backup->ticket != request->ticket) {
        return error_set(error, ERROR_INVALID,
                         "this backup is not in progress on this node; start a new backup");
    }
    backup->last_request_ms = clock_monotonic_ms();
    if (backup->state == BACKUP_FAILED) {
        (void)error_set(error, backup->error.code, "%s", backup->error.message);
        drop_backup(exporter, false);
        return error->code;
    }
    if (request->kind == BACKUP_STATE) {
        write_state(backup, out, version);
    } else if (request->kind == BACKUP_END) {
        drop_backup(exporter, false);
        resp_write_simple(out, "OK");
    } else if (backup->state != BACKUP_READY || request->offset >= backup->size) {
        return error_set(error, ERROR_INVALID,
                         "offset %" PRIu64 " is not available in the backup snapshot",
                         request->offset);
    } else {
        write_chunk(backup, request->offset, out, version);
    }
    return ERROR_NONE;
}
