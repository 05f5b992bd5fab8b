/* What a Raft configuration says of a member behind its address, which nobody reads: nodes are
 * found by their ids. So it is replicated, durable and part of snapshots like the members
 * themselves. node/cluster/README.md has the meaning of each. Pure.
 *
 *     10.0.0.4:7201#812@00c0ffee12345678~!<=3:a5:eu-1 */
#pragma once

#include "base/bytes.h"
#include "base/shard_set.h"
#include "node/config/config.h"

enum { MARKS_ADDRESS_SIZE = CONFIG_HOST_SIZE + CONFIG_NAME_SIZE + LIMIT_SHARDS / 4 + 80 };

struct marks {
    struct slice head;   /* the address, with # and ... */
    uint64_t membership; /* ... this; 0: a founder */
    uint64_t directory;  /* @; 0: not named yet */
    bool is_reader;      /* ~ */
    /* In shard 0 only: */
    bool is_leaving; /* ! */
    bool is_drained; /* < */
    bool is_placed;  /* =, and then its part of the map: */
    unsigned replicas;
    struct shard_set shards;
    char zone[CONFIG_NAME_SIZE];
};

/* Points into `address`. NULL is that of nobody. */
struct marks marks_read(const char *address);
/* The same without its part of the map, which takes longer the more shards there are. */
struct marks marks_read_member(const char *address);
/* That alone, which is asked for each message. */
uint64_t marks_directory(const char *address);
void marks_write(const struct marks *marks, char address[MARKS_ADDRESS_SIZE]);
/* The address of a node that is added to a cluster. */
void marks_write_new_member(const struct config_node *node, uint64_t membership,
                            char address[MARKS_ADDRESS_SIZE]);
