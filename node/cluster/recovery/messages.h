/* The messages of a recovery. The coordinator sends a survey to every node, and each node answers
 * with an inventory. Fields are encoded in the order of their declaration. No I/O.
 *
 * Fields that are marked "extended" follow the lists of shards or steps. The fields about bad
 * entries are exchanged only between nodes whose release supports feature level 6. The level does
 * not have to be enabled, because these fields change no replicated state. */
#pragma once

#include "node/cluster/state/fences.h"

enum { INVENTORY_DIRECTORIES_MAX = 2 * LIMIT_NODES, INVENTORY_VOTERS_MAX = 2 * LIMIT_VOTERS };

enum replica_flags {
    REPLICA_LEADS = 1,
    REPLICA_CAMPAIGNS = 2,
    REPLICA_GRANTS_VOTES = 4,
    REPLICA_CORRUPT = 8,
    REPLICA_HALTED = 16,
    REPLICA_UNOPENED = 32,      /* It joins Raft after a rebuild at `applied` or later. */
    REPLICA_BEING_REPLACED = 64 /* Its state is being replaced. */
};

enum copy_checks {
    CHECK_REPLICA_VERIFIED = 1,
    CHECK_STAGED_VERIFIED = 2,
    CHECK_LOG_CONTINUES_STAGED = 4
};

struct shard_copy {
    struct log_position last; /* index 0 if there is no copy */
    uint64_t applied;
    uint64_t keys;    /* at `applied` */
    uint64_t time_ms; /* likewise */
};

struct shard_inventory {
    struct shard_copy replica;
    struct shard_copy staged;
    struct log_position floor;
    uint64_t term;      /* the highest that this node has heard of */
    uint64_t committed; /* likewise */
    uint8_t flags;
    uint8_t n_voters; /* in this replica's configuration */
    uint8_t n_reachable;
    uint32_t reachable[INVENTORY_VOTERS_MAX]; /* the voters that are connected with the right
                                                 directory */
    /* Extended. The log is described even if the replica's state is unusable. */
    uint64_t log_first;
    struct log_position log_last;
    uint64_t staged_bytes;
    uint8_t checks;
    struct bad_entry bad_entry; /* at which the replica has halted */
};

struct known_directory {
    uint32_t node;
    uint64_t directory; /* 0 for a member whose directory is not recorded yet */
    bool is_member;     /* It comes from shard 0's configuration. */
};

struct inventory {
    uint64_t round;
    uint32_t node;
    uint64_t directory;
    uint64_t ballot;
    uint64_t wall_ms;
    uint32_t split_steps;
    bool is_reader;
    bool is_restored;
    bool is_working;
    char failure[ERROR_MESSAGE_SIZE]; /* of a verification, or of the steps in `ballot` */
    uint16_t n_links;
    uint32_t links[LIMIT_NODES];
    uint16_t n_directories;
    struct known_directory directories[INVENTORY_DIRECTORIES_MAX];
    uint16_t n_shards; /* 0 if the node has no data */
    struct shard_inventory shards[LIMIT_SHARDS];
    /* Extended. */
    bool lacks_space; /* The fences or the steps are waiting for disk space. */
    bool cannot_verify;
    uint64_t free_bytes;
    bool knows_bad_entries;
    /* Not encoded. The node's release does not look for splits in logs and staged copies. */
    bool is_older;
};

enum recovery_source {
    SOURCE_NONE,
    SOURCE_EMPTY,
    SOURCE_REPLICA,
    SOURCE_CORRUPT_REPLICA,
    SOURCE_STAGED,
    SOURCE_PARENT,
    SOURCE_HALTED_REPLICA /* It discards the operation at which it has halted. */
};

enum recovery_mode {
    MODE_REBASE,    /* The shard restarts at the recovery point, with a single voter. */
    MODE_SUPERSEDE, /* The same, but corrupt replicas are still serving and have to halt. */
    MODE_REPAIR     /* Only the source's state is replaced. Raft continues as it is. */
};

/* A survey whose steps have no leader recovers nothing. It names an ancestor and then a descendant,
 * for which the node stages a copy of its replica of the ancestor. */
struct recovery_step {
    uint16_t shard;
    enum recovery_source source;
    uint32_t node;   /* has the source */
    uint32_t leader; /* becomes the only voter; differs from `node` if that node cannot vote */
    /* Extended. */
    enum recovery_mode mode;
    /* If not 0, the source is corrupt, and replays its log on top of an intact copy from this node:
     * its own staged copy, or the replica of a peer. */
    uint32_t base_node;
};

enum survey_kind {
    SURVEY_INSPECT,
    SURVEY_FENCE,   /* Promise the ballot, and enforce the fences before answering. */
    SURVEY_RECOVER, /* Carry out the steps once, if the ballot is still the promised one. */
    SURVEY_CLEAN_UP /* Delete the staged copies. */
};

struct survey {
    uint64_t round;
    enum survey_kind kind;
    uint64_t ballot;
    struct log_position point; /* from which the shards continue */
    uint16_t n_steps;
    struct recovery_step steps[LIMIT_SHARDS]; /* by ascending shard */
    /* Extended. */
    bool knows_bad_entries; /* encoded as a flag in `kind` */
    uint64_t max_age_ms;    /* An older verification has to be repeated. */
    struct shard_set to_verify;
    /* This is last, because it has no length. */
    struct fence_list fences;
};

/* The decoders return false if the message is malformed. */
void inventory_encode(const struct inventory *inventory, struct buffer *out);
bool inventory_decode(struct slice bytes, struct inventory *inventory);
void survey_encode(const struct survey *survey, struct buffer *out);
bool survey_decode(struct slice bytes, struct survey *survey);
