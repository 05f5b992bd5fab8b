/* The identity of a data directory, and the known incarnations of its peers.
 *
 * A node that lost its disk may have cast a vote or stored a required copy of an acknowledged
 * write, so it must not rejoin empty under its old identity. Each data directory therefore has a
 * random ID, called its incarnation. Peers remember it and refuse any other incarnation with the
 * same node ID.
 *
 * The binary files are little-endian, are replaced atomically, and end with a CRC-32C of their
 * contents:
 *
 *   identity  "IKVIDENT"  version u32  shards u32  node id u64  incarnation u64
 *             cluster name: size u32, bytes  cluster id u64  standing u8
 *             if joining: the `arrived` bitmap, one u64 per 64 shards
 *             for each shard with a floor: shard u32  index u64  term u64          CRC-32C u32
 *   boot      "IKVBOOT\n" version u32  incarnation u64  boot u64   CRC-32C u32
 *   peers     "IKVPEERS"  version u32  incarnation u64  count u32
 *             count times (node id u64, incarnation u64)          CRC-32C u32
 *   lock      locked with flock() by the process that uses the directory; holds its pid as text
 *
 * These functions block, so they are meant for startup and for rare events, such as the first
 * contact with a new or replaced peer. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"
#include "base/shard_set.h"
#include "raft/log/log.h"

enum { IDENTITY_CLUSTER_MAX = 128 };

enum identity_membership {
    IDENTITY_MEMBER,         /* joined an existing cluster, or was restored */
    IDENTITY_INITIAL_MEMBER, /* an initial member, which writes each shard's first log entry */
    IDENTITY_JOINING,        /* still joining; its logs may predate its membership */
    IDENTITY_RESTORING /* holds a backup; the cluster id is provisional until the first start */
};

struct identity {
    char cluster[IDENTITY_CLUSTER_MAX + 1];
    uint64_t node_id;
    uint64_t incarnation;
    /* Distinguishes clusters with the same name, such as a restored cluster and the surviving nodes
     * of the original. It is 0 until the node joins a cluster. */
    uint64_t cluster_id;
    enum identity_membership membership_state;
    struct shard_set arrived; /* while joining, the shards whose current membership is known */
    /* The last log position of each replica that this node has discarded; see group_discard_log().
     */
    struct log_position floors[LIMIT_SHARDS];
    unsigned n_shards;
    uint64_t boot; /* number of completed starts; see identity_increment_boot() */
};

/* Locks the directory, creating it if necessary. ERROR_LOCKED reports the holder's pid. The lock is
 * held until *fd is closed or the process exits. */
enum error_code identity_lock(const char *dir, int *fd, struct error *error);

/* Reads the identity of `dir`, or creates one if the directory has no data. Fails with
 * ERROR_MISMATCH if the cluster, node or shard count differs. Fails with ERROR_CORRUPT if the file
 * is corrupt, or is missing although there is data, and with ERROR_VERSION if a newer release wrote
 * it. */
enum error_code identity_open(const char *dir, const char *cluster, uint64_t node_id,
                              unsigned n_shards, struct identity *identity, struct error *error);

/* Reads the identity without modifying the directory. Fails with ERROR_INVALID if there is none. */
enum error_code identity_read(const char *dir, struct identity *identity, struct error *error);

/* Durably sets the cluster ID and membership state. On error, `identity` is unchanged. */
enum error_code identity_join(const char *dir, struct identity *identity, uint64_t cluster_id,
                              enum identity_membership membership_state, struct error *error);

/* Durably records that a joining node knows the current membership of `shards`. The node becomes
 * IDENTITY_MEMBER once this holds for all shards. On error, `identity` is unchanged. */
enum error_code identity_mark_joined(const char *dir, struct identity *identity,
                                     const struct shard_set *shards, struct error *error);

/* Durably records the last log position of a replica that is about to be discarded. On error,
 * `identity` is unchanged. */
enum error_code identity_set_floor(const char *dir, struct identity *identity, unsigned shard,
                                   struct log_position floor, struct error *error);

/* Durably increments identity->boot. Call it after log_open(), so that `boot > 0` implies that the
 * log exists and can be used as log_options.must_exist at the next start. */
enum error_code identity_increment_boot(const char *dir, struct identity *identity,
                                        struct error *error);

struct known_peers {
    char *dir;
    uint64_t incarnation; /* this node's own incarnation */
    unsigned n;
    struct {
        uint64_t node_id;
        uint64_t incarnation;
    } known[LIMIT_NODES * 4];
};

/* Loads the known peers. A missing file yields an empty list. Fails with ERROR_CORRUPT,
 * ERROR_VERSION or ERROR_MISMATCH (the file belongs to another directory), and then leaves nothing
 * to free. */
enum error_code known_peers_load(const char *dir, const struct identity *identity,
                                 struct known_peers *peers, struct error *error);
void known_peers_free(struct known_peers *peers);
/* Returns false if the peer is unknown. */
bool known_peers_get(const struct known_peers *peers, uint64_t node_id, uint64_t *incarnation);
/* Durably adds or replaces a peer's incarnation. On error, `peers` is unchanged, and the file has
 * either the old or the new list. Fails with ERROR_TOOBIG if the list is full. */
enum error_code known_peers_set(struct known_peers *peers, uint64_t node_id, uint64_t incarnation,
                                struct error *error);
/* Durably clears the list of known peers. */
enum error_code known_peers_forget_all(struct known_peers *peers, struct error *error);
/* Forgets a peer that was removed from the cluster. Durable when it returns ERROR_NONE. */
enum error_code known_peers_forget(struct known_peers *peers, uint64_t node_id,
                                   struct error *error);
