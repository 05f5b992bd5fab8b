/* The receiving end of a snapshot stream. Chunks arrive in order and are written one at a time on
 * the thread pool; each acknowledgement tells how much was written. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "os/fs.h"
#include "raft/snapshot/snapshot_internal.h"

/* Syncing at this interval keeps the final sync short, and prevents a backlog of dirty pages from
 * delaying the log's syncs. */
#define SYNC_EVERY (16 * MIB)

enum { STAGED_MODE = 0600, PATH_SIZE = 4096 };

enum receiver_state {
    RECEIVER_RECEIVING,
    RECEIVER_COMPLETE, /* verified and synced; DONE is not sent yet */
    RECEIVER_RECEIVED, /* waiting for on_received */
    RECEIVER_FAILED,   /* the staged file is to be removed */
    RECEIVER_REMOVED   /* waiting for on_failed */
};

enum receiver_job { JOB_NONE, JOB_WRITE, JOB_SYNC, JOB_REMOVE };

struct arrived {
    struct payload *payload;
    uint32_t crc; /* checksum of the file up to the end of this chunk */
};

struct receiver {
    struct list_node node;
    struct snapshot_streams *streams;
    uint64_t from;
    uint16_t group;
    struct snapshot_id id;
    struct snapshot_info info; /* owns a copy of info.config */
    char *path;
    enum receiver_state state;
    struct arrived arrived[SNAPSHOT_WINDOW]; /* unwritten chunks; the first may be in a write job */
    unsigned n_arrived;
    uint64_t arrived_bytes; /* of the whole stream */
    uint64_t written_bytes;
    bool end_arrived;
    uint32_t end_crc;
    bool accept_due;
    bool ack_due;
    uint64_t last_sent_ms;           /* when the last reply was sent */
    uint64_t last_received_ms;       /* start of the current timeout period */
    char reason[ERROR_MESSAGE_SIZE]; /* why it failed */

    /* A deferred offer, which is handled when this stream has been freed. */
    struct buffer next_offer;
    uint64_t next_from;

    /* While a job runs, these belong to the thread pool. */
    enum receiver_job job;
    uv_work_t work;
    int fd;
    uint32_t crc;
    uint64_t unsynced_bytes;
    struct error error;
};

static bool is_receiving(const struct receiver *receiver) {
    return receiver->state == RECEIVER_RECEIVING;
}

static void receiver_fail(struct receiver *receiver, const char *reason) {
    if (receiver->state == RECEIVER_FAILED || receiver->state == RECEIVER_REMOVED) {
        return;
    }
    receiver->state = RECEIVER_FAILED;
    snprintf(receiver->reason, sizeof receiver->reason, "%s", reason);
    streams_wake(receiver->streams);
}

/* Fails the stream and notifies the sender. */
static void receiver_abort(struct receiver *receiver, enum error_code code, const char *reason) {
    streams_send_abort(receiver->streams, receiver->from, receiver->group, receiver->id, false,
                       code, reason);
    receiver_fail(receiver, reason);
}

/* ---- file work, on the thread pool ---- */

/* Preallocates the whole file, so that a full disk is detected before gigabytes are transferred.
 * Without preallocation support, a later write fails instead. The file may already exist so that
 * its blocks can be reused. */
static enum error_code open_staged(struct receiver *receiver) {
    receiver->fd = fs_open_to_overwrite(receiver->path, STAGED_MODE);
    if (receiver->fd < 0) {
        return error_set_errno(&receiver->error, errno, "cannot create %s", receiver->path);
    }
    uint64_t size = receiver->info.size;
    if (size > 0 && fs_allocate(receiver->fd, size) != 0 &&
        (errno == ENOSPC || errno == EDQUOT || errno == EFBIG)) {
        return error_set_errno(&receiver->error, errno == EFBIG ? ENOSPC : errno,
                               "cannot reserve disk space for an incoming snapshot of %llu bytes",
                               (unsigned long long)receiver->info.size);
    }
    return ERROR_NONE;
}

static enum error_code write_fully(struct receiver *receiver, struct slice bytes) {
    if (fs_write_at(receiver->fd, receiver->written_bytes, bytes) != 0) {
        return error_set_errno(&receiver->error, errno, "cannot write %s", receiver->path);
    }
    return ERROR_NONE;
}

/* A failed sync is not fatal here, because the file is then discarded. */
static enum error_code sync_staged(struct receiver *receiver) {
    receiver->unsynced_bytes = 0;
    if (fs_sync(receiver->fd) != 0) {
        return error_set_errno(&receiver->error, errno, "cannot sync %s", receiver->path);
    }
    return ERROR_NONE;
}

static enum error_code write_chunk(struct receiver *receiver) {
    const struct arrived *chunk = &receiver->arrived[0];
    struct slice bytes = payload_slice(chunk->payload);
    receiver->crc = crc32c(receiver->crc, bytes.data, bytes.size);
    if (receiver->crc != chunk->crc) {
        return error_set(&receiver->error, ERROR_CORRUPT,
                         "checksum mismatch in the snapshot chunk that ends at offset %llu",
                         (unsigned long long)(receiver->written_bytes + bytes.size));
    }
    enum error_code code = write_fully(receiver, bytes);
    /* Start writeback now to avoid a burst at the next sync. */
    (void)fs_write_back(receiver->fd, receiver->written_bytes, bytes.size, SYNC_FILE_RANGE_WRITE);
    receiver->unsynced_bytes += bytes.size;
    if (code == ERROR_NONE && receiver->unsynced_bytes >= THRESHOLD(SYNC_EVERY)) {
        code = sync_staged(receiver);
    }
    return code;
}

static enum error_code finish_file(struct receiver *receiver) {
    if (receiver->crc != receiver->end_crc) {
        return error_set(&receiver->error, ERROR_CORRUPT, "snapshot file checksum mismatch");
    }
    if (fs_truncate(receiver->fd, receiver->written_bytes) != 0) {
        return error_set_errno(&receiver->error, errno, "cannot truncate %s", receiver->path);
    }
    enum error_code code = sync_staged(receiver);
    int fd = receiver->fd;
    receiver->fd = -1;
    if (close(fd) != 0 && code == ERROR_NONE) {
        code = error_set_errno(&receiver->error, errno, "cannot close %s", receiver->path);
    }
    return code;
}

static void remove_staged(struct receiver *receiver) {
    if (receiver->fd >= 0) {
        close(receiver->fd);
        receiver->fd = -1;
    }
    (void)fs_unlink(receiver->path); /* it may never have been created */
}

static void file_work(uv_work_t *work) {
    struct receiver *receiver = LIST_ENTRY(work, struct receiver, work);
    if (receiver->job == JOB_REMOVE) {
        remove_staged(receiver);
        return;
    }
    if (receiver->fd < 0 && open_staged(receiver) != ERROR_NONE) {
        return;
    }
    if (receiver->job == JOB_WRITE) {
        write_chunk(receiver);
    } else {
        finish_file(receiver);
    }
}

/* ---- event loop ---- */

static void receiver_pump(struct receiver *receiver);

static void drop_first_chunk(struct receiver *receiver) {
    ASSERT(receiver->n_arrived > 0);
    payload_unref(receiver->arrived[0].payload);
    receiver->n_arrived--;
    memmove(&receiver->arrived[0], &receiver->arrived[1],
            receiver->n_arrived * sizeof receiver->arrived[0]);
}

static void chunk_written(struct receiver *receiver) {
    receiver->written_bytes += receiver->arrived[0].payload->size;
    drop_first_chunk(receiver);
    receiver->ack_due = true;
}

static void on_job_done(uv_work_t *work, int status) {
    ASSERT(status == 0);
    struct receiver *receiver = LIST_ENTRY(work, struct receiver, work);
    enum receiver_job job = receiver->job;
    receiver->job = JOB_NONE;
    if (job == JOB_REMOVE) {
        receiver->state = RECEIVER_REMOVED;
        streams_wake(receiver->streams);
        return;
    }
    if (is_receiving(receiver)) {
        /* Restart the timeout, since the sender's window may have been full during the write. */
        receiver->last_received_ms = uv_now(receiver->streams->loop);
        if (receiver->error.code != ERROR_NONE) {
            receiver_abort(receiver, receiver->error.code, receiver->error.message);
        } else if (job == JOB_WRITE) {
            chunk_written(receiver);
        } else {
            receiver->state = RECEIVER_COMPLETE;
        }
    }
    receiver_pump(receiver);
}

static void start_job(struct receiver *receiver, enum receiver_job job) {
    ASSERT(receiver->job == JOB_NONE);
    receiver->job = job;
    int status = uv_queue_work(receiver->streams->loop, &receiver->work, file_work, on_job_done);
    ASSERT(status == 0);
}

static bool send_reply(struct receiver *receiver, enum snapshot_kind kind) {
    struct snapshot_message message = {
        .kind = kind, .id = receiver->id, .offset = receiver->written_bytes};
    if (!streams_send(receiver->streams, receiver->from, receiver->group, &message, NULL)) {
        return false;
    }
    receiver->last_sent_ms = uv_now(receiver->streams->loop);
    return true;
}

static void send_due_replies(struct receiver *receiver) {
    if (receiver->accept_due && send_reply(receiver, SNAPSHOT_ACCEPT)) {
        receiver->accept_due = false;
    }
    if (!receiver->accept_due && receiver->ack_due && send_reply(receiver, SNAPSHOT_ACK)) {
        receiver->ack_due = false;
    }
}

static void send_done(struct receiver *receiver) {
    bool is_sent = send_reply(receiver, SNAPSHOT_DONE);
    uint64_t now_ms = uv_now(receiver->streams->loop);
    /* The file is usable even if DONE cannot be sent. */
    if (is_sent || now_ms - receiver->last_received_ms > SNAPSHOT_STALL_MS ||
        !peers_is_up(receiver->streams->peers, receiver->from)) {
        receiver->state = RECEIVER_RECEIVED;
        streams_wake(receiver->streams);
    }
}

/* Sends pending replies and starts the next file operation. */
static void receiver_pump(struct receiver *receiver) {
    if (receiver->state == RECEIVER_FAILED && receiver->job == JOB_NONE) {
        start_job(receiver, JOB_REMOVE);
    } else if (receiver->state == RECEIVER_COMPLETE) {
        send_done(receiver);
    }
    if (!is_receiving(receiver)) {
        return;
    }
    send_due_replies(receiver);
    if (receiver->job != JOB_NONE) {
        return;
    }
    if (receiver->n_arrived > 0) {
        start_job(receiver, JOB_WRITE);
    } else if (receiver->end_arrived) {
        start_job(receiver, JOB_SYNC);
    }
}

static void check_timeout(struct receiver *receiver) {
    uint64_t now_ms = uv_now(receiver->streams->loop);
    if (receiver->job != JOB_NONE) {
        receiver->ack_due |= now_ms - receiver->last_sent_ms > SNAPSHOT_KEEPALIVE_MS;
    } else if (now_ms - receiver->last_received_ms > SNAPSHOT_STALL_MS) {
        receiver_abort(receiver, ERROR_IO, "the sender timed out");
    }
}

/* ---- messages ---- */

/* Returns the group's incoming stream from any peer, or NULL. */
static struct receiver *receiver_of_group(const struct snapshot_streams *streams, uint16_t group) {
    const struct list_node *list = &streams->receivers;
    LIST_EACH(struct receiver, receiver, list, node) {
        if (receiver->group == group) {
            return receiver;
        }
    }
    return NULL;
}

static void receiver_start(struct snapshot_streams *streams, uint64_t from, uint16_t group,
                           const struct snapshot_message *offer) {
    const struct snapshot_callbacks *callbacks = &streams->callbacks;
    char path[PATH_SIZE];
    if (!callbacks->on_offer(callbacks->data, from, group, &offer->info, path, sizeof path)) {
        streams_send_abort(streams, from, group, offer->id, false, ERROR_BUSY,
                           "the snapshot was declined by the receiving node");
        return;
    }
    if (streams->closing) {
        return; /* on_offer closed the streams */
    }
    struct receiver *receiver = mem_zalloc(1, sizeof *receiver);
    receiver->streams = streams;
    receiver->from = from;
    receiver->group = group;
    receiver->id = offer->id;
    receiver->info = offer->info;
    receiver->info.config.data = mem_dup(offer->info.config.data, offer->info.config.size);
    receiver->path = mem_strdup(path);
    receiver->fd = -1;
    receiver->accept_due = true;
    receiver->last_received_ms = uv_now(streams->loop);
    receiver->last_sent_ms = receiver->last_received_ms;
    list_push(&streams->receivers, &receiver->node);
    streams_wake(streams);
}

/* Defers an offer until the current stream no longer uses the staging file. */
static void defer_offer(struct receiver *receiver, uint64_t from,
                        const struct snapshot_message *offer) {
    receiver->next_offer.size = 0;
    snapshot_message_encode(offer, &receiver->next_offer);
    receiver->next_from = from;
}

static void on_offer(struct snapshot_streams *streams, uint64_t from, uint16_t group,
                     const struct snapshot_message *offer) {
    struct receiver *current = receiver_of_group(streams, group);
    if (current == NULL) {
        receiver_start(streams, from, group, offer);
        return;
    }
    if (from != current->from && offer->info.leader_term <= current->info.leader_term) {
        streams_send_abort(streams, from, group, offer->id, false, ERROR_BUSY,
                           "a snapshot from another node is already being received");
        return;
    }
    if (is_receiving(current)) {
        receiver_abort(current, ERROR_STALE, "the transfer was superseded by a newer snapshot");
    }
    defer_offer(current, from, offer);
}

static const char *check_chunk(const struct receiver *receiver,
                               const struct snapshot_message *message,
                               const struct payload *chunk) {
    if (receiver->end_arrived || message->offset != receiver->arrived_bytes) {
        return "a snapshot chunk is missing";
    }
    if (chunk->size == 0 || chunk->size > SNAPSHOT_CHUNK ||
        chunk->size > receiver->info.size - receiver->arrived_bytes) {
        return "a snapshot chunk has the wrong size";
    }
    if (receiver->n_arrived == SNAPSHOT_WINDOW) {
        return "the sender exceeded the flow control window";
    }
    return NULL;
}

static void on_chunk(struct receiver *receiver, const struct snapshot_message *message,
                     struct payload *chunk) {
    const char *problem = check_chunk(receiver, message, chunk);
    if (problem != NULL) {
        receiver_abort(receiver, ERROR_CORRUPT, problem);
        return;
    }
    receiver->arrived[receiver->n_arrived++] = (struct arrived){payload_ref(chunk), message->crc};
    receiver->arrived_bytes += chunk->size;
    receiver_pump(receiver);
}

static void on_end(struct receiver *receiver, const struct snapshot_message *message) {
    if (receiver->end_arrived || message->offset != receiver->info.size ||
        receiver->arrived_bytes != receiver->info.size) {
        receiver_abort(receiver, ERROR_CORRUPT, "the snapshot stream ended early");
        return;
    }
    receiver->end_arrived = true;
    receiver->end_crc = message->crc;
    receiver_pump(receiver);
}

/* Discards the deferred offer if `abort` refers to it. */
static void cancel_deferred_offer(struct receiver *receiver, const struct snapshot_message *abort) {
    struct snapshot_message offer;
    if (receiver->next_offer.size > 0 &&
        snapshot_message_decode(SNAPSHOT_OFFER, buffer_slice(&receiver->next_offer), &offer) &&
        snapshot_id_equal(offer.id, abort->id)) {
        receiver->next_offer.size = 0;
    }
}

void receiver_receive(struct snapshot_streams *streams, uint64_t from, uint16_t group,
                      const struct snapshot_message *message, struct payload *chunk) {
    if (message->kind == SNAPSHOT_OFFER) {
        on_offer(streams, from, group, message);
        return;
    }
    struct receiver *receiver = receiver_of_group(streams, group);
    if (receiver != NULL && message->kind == SNAPSHOT_ABORT && receiver->next_from == from) {
        cancel_deferred_offer(receiver, message);
    }
    if (receiver == NULL || receiver->from != from || !is_receiving(receiver) ||
        !snapshot_id_equal(receiver->id, message->id)) {
        return; /* the message belongs to an older stream */
    }
    receiver->last_received_ms = uv_now(streams->loop);
    if (message->kind == SNAPSHOT_CHUNK_DATA) {
        on_chunk(receiver, message, chunk);
    } else if (message->kind == SNAPSHOT_END) {
        on_end(receiver, message);
    } else {
        char reason[ERROR_MESSAGE_SIZE];
        snprintf(reason, sizeof reason, "node %llu: %s", (unsigned long long)from, message->reason);
        receiver_fail(receiver, reason);
    }
}

/* ---- for snapshot_stream_uv.c ---- */

void receivers_link_lost(struct snapshot_streams *streams, uint64_t node) {
    struct list_node *list = &streams->receivers;
    LIST_EACH(struct receiver, receiver, list, node) {
        if (receiver->next_from == node) {
            receiver->next_offer.size = 0;
        }
        if (receiver->from == node && is_receiving(receiver)) {
            receiver_fail(receiver, "the connection to the sender was lost");
        }
    }
}

void receivers_end_all(struct snapshot_streams *streams) {
    struct list_node *list = &streams->receivers;
    LIST_EACH(struct receiver, receiver, list, node) {
        receiver->next_offer.size = 0;
        receiver_fail(receiver, "closing");
    }
}

void receivers_tick(struct snapshot_streams *streams) {
    struct list_node *list = &streams->receivers;
    LIST_EACH(struct receiver, receiver, list, node) {
        if (is_receiving(receiver)) {
            check_timeout(receiver);
        }
        receiver_pump(receiver);
    }
}

static void receiver_free(struct receiver *receiver) {
    ASSERT(receiver->fd < 0 && receiver->job == JOB_NONE);
    while (receiver->n_arrived > 0) {
        drop_first_chunk(receiver);
    }
    buffer_free(&receiver->next_offer);
    mem_free((void *)receiver->info.config.data);
    mem_free(receiver->path);
    mem_free(receiver);
}

static void receiver_report(struct snapshot_streams *streams, struct receiver *receiver) {
    const struct snapshot_callbacks *callbacks = &streams->callbacks;
    if (streams->closing) {
        return;
    }
    if (receiver->state == RECEIVER_RECEIVED) {
        callbacks->on_received(callbacks->data, receiver->from, receiver->group, &receiver->info,
                               receiver->path);
    } else {
        callbacks->on_failed(callbacks->data, receiver->from, receiver->group, receiver->reason);
    }
}

static void take_next_offer(struct snapshot_streams *streams, struct receiver *receiver) {
    struct snapshot_message offer;
    if (!streams->closing && receiver->next_offer.size > 0 &&
        snapshot_message_decode(SNAPSHOT_OFFER, buffer_slice(&receiver->next_offer), &offer)) {
        on_offer(streams, receiver->next_from, receiver->group, &offer);
    }
}

bool receivers_reap(struct snapshot_streams *streams) {
    struct list_node *list = &streams->receivers;
    LIST_EACH(struct receiver, receiver, list, node) {
        if (receiver->state != RECEIVER_RECEIVED && receiver->state != RECEIVER_REMOVED) {
            continue;
        }
        list_remove(&receiver->node);
        receiver_report(streams, receiver);
        take_next_offer(streams, receiver);
        receiver_free(receiver);
        return true;
    }
    return false;
}

void receivers_progress(const struct snapshot_streams *streams, uint16_t group,
                        struct snapshot_progress *progress) {
    const struct receiver *receiver = receiver_of_group(streams, group);
    if (receiver != NULL && is_receiving(receiver)) {
        progress->receiving = true;
        progress->done_bytes += receiver->written_bytes;
        progress->total_bytes += receiver->info.size;
    }
}
