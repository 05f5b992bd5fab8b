/* Transfers snapshots in checksummed chunks, for followers that cannot catch up from the log.
 *
 * The receiver acknowledges the bytes that it has written. At most SNAPSHOT_WINDOW chunks are
 * unacknowledged, which bounds memory on both sides. Chunks use PEER_PRIORITY_BULK, and file I/O
 * runs in libuv's thread pool. The receiver writes to a staging file, and verifies and syncs it
 * before reporting success.
 *
 * Either side may abort at any time. A dropped message, a lost link or SNAPSHOT_STALL_MS without a
 * message fails the stream on both sides and removes the staging file. Transfers cannot be resumed.
 *
 * Event loop only. on_offer may run inside snapshot_streams_receive(); other callbacks never run
 * inside a function of this header. Callbacks may call any of these functions.
 * raft/snapshot/snapshot_message.h describes the messages. */
#pragma once

#include "raft/transport/peers.h"

enum { SNAPSHOT_CHUNK = 1 << 20, SNAPSHOT_WINDOW = 4, SNAPSHOT_STALL_MS = 10000 };

/* Message types that belong to this layer: hand such messages to snapshot_streams_receive(). */
enum { PEER_MESSAGE_SNAPSHOT_FIRST = 32, PEER_MESSAGE_SNAPSHOT_LAST = 39 };

struct snapshot_streams;

/* Snapshot metadata, which is sent in the OFFER message. */
struct snapshot_info {
    uint64_t leader_term; /* the sender's term, or 0 if the sender does not lead */
    uint64_t index;       /* last log index that the file contains */
    uint64_t term;        /* its term */
    uint64_t config_index;
    struct slice config; /* encoded Raft configuration */
    uint64_t size;       /* file size in bytes */
};

/* Supplies the data to send, which must not change during the transfer. */
struct snapshot_source {
    void *data;
    /* A blocking read. It runs in the thread pool, one call at a time. Every read except the last
     * has SNAPSHOT_CHUNK bytes. */
    enum error_code (*read)(void *data, uint64_t offset, uint8_t *bytes, size_t size,
                            struct error *error);
    void (*close)(void *data); /* on the loop, before on_sent */
    uint64_t bytes_per_s;      /* rate limit of at least SNAPSHOT_CHUNK, or 0 for none */
};

struct snapshot_callbacks {
    void *data;
    /* A peer offers a snapshot. To accept it, write the staging file's name to `path` and return
     * true. Each group receives one snapshot at a time. A newer offer from the same node, or from a
     * leader with a higher term, aborts the current transfer first. */
    bool (*on_offer)(void *data, uint64_t from, uint16_t group, const struct snapshot_info *info,
                     char *path, size_t path_size);
    /* The file is complete, verified and synced. The callee now owns it. */
    void (*on_received)(void *data, uint64_t from, uint16_t group, const struct snapshot_info *info,
                        const char *path);
    /* An incoming transfer failed, and its staging file was removed. */
    void (*on_failed)(void *data, uint64_t from, uint16_t group, const char *reason);
    /* An outgoing transfer ended. ERROR_NONE means that the peer has verified the whole file. */
    void (*on_sent)(void *data, uint64_t to, uint16_t group, enum error_code code,
                    const char *reason);
};

struct snapshot_progress {
    bool sending;
    bool receiving;
    uint64_t done_bytes;
    uint64_t total_bytes;
};

struct snapshot_streams *snapshot_streams_new(struct uv_loop_s *loop, struct peers *peers,
                                              const struct snapshot_callbacks *callbacks);
/* Aborts all streams without running their callbacks, removes staging files, and stops using
 * `peers`. `closed` runs on the event loop after the last file operation. */
void snapshot_streams_close(struct snapshot_streams *streams, void (*closed)(void *data),
                            void *data);

/* Starts sending info->size bytes. Takes ownership of `source` and copies `info`. Returns false
 * without taking ownership if an earlier stream for this peer and group has not reached on_sent
 * yet. Otherwise on_sent runs exactly once. Its code is ERROR_NOSPACE if the peer's disk is full,
 * ERROR_BUSY if the peer declined, and ERROR_IO after a lost link or a timeout. */
bool snapshot_streams_send(struct snapshot_streams *streams, uint64_t to, uint16_t group,
                           const struct snapshot_source *source, const struct snapshot_info *info);
/* Aborts an outgoing stream with ERROR_STALE, for example after losing leadership. */
void snapshot_streams_cancel(struct snapshot_streams *streams, uint64_t to, uint16_t group);

/* Handles a snapshot message and takes ownership of its attachments. */
void snapshot_streams_receive(struct snapshot_streams *streams, uint64_t from,
                              struct peer_message *message);
/* Fails all streams with `node`. Call it when either link to that peer goes down. */
void snapshot_streams_link_lost(struct snapshot_streams *streams, uint64_t node);

/* Returns the combined progress of the group's streams. */
struct snapshot_progress snapshot_streams_progress(const struct snapshot_streams *streams,
                                                   uint16_t group);
