/* Every fixed bound of invoke-kv in one place. What an operator may change has its default here and
 * its range in node/config/config.c. */
#pragma once

#include <assert.h>
#include <stdint.h>

#define KIB ((uint64_t)1024)
#define MIB (1024 * KIB)
#define GIB (1024 * MIB)

enum {
    LIMIT_HOLDERS = 100, /* nodes of a cluster that may vote in shards ... */
    LIMIT_READERS = 32,  /* ... and that only hold copies */
    LIMIT_NODES = LIMIT_HOLDERS + LIMIT_READERS,
    LIMIT_VOTERS = 16,      /* of the former, where each of them votes in every shard */
    LIMIT_REPLICAS_MIN = 3, /* what `replicas` may be: fewer could not lose a node */
    LIMIT_REPLICAS = 9,
    LIMIT_SHARDS = 1024, /* Raft groups of a cluster */
    /* Up to so many are listed one by one, have files on every node, and are known to the releases
     * before feature level 3. */
    LIMIT_FEW_SHARDS = 64,
    LIMIT_PROJECT_NAME = 512,       /* bytes of a project's name ... */
    LIMIT_PROJECT_CHARACTERS = 128, /* ... and its characters */
    LIMIT_KEY_SIZE = 64 * 1024,     /* bytes of a key */
    LIMIT_PATTERN_SIZE = 1024       /* bytes of a pattern that keys are matched with */
};

/* A value: default and hard maximum, bytes. */
#define LIMIT_VALUE_SIZE_DEFAULT (16 * MIB)
#define LIMIT_VALUE_SIZE_MAX (64 * MIB)

/* One log entry: the largest value with its key and framing, or many small commands. */
#define LIMIT_ENTRY_SIZE (LIMIT_VALUE_SIZE_MAX + 1 * MIB)
/* Commands are batched into one entry up to this many bytes and this many commands. */
#define LIMIT_BATCH_SIZE (256 * KIB)
#define LIMIT_BATCH_COMMANDS 1024

/* RESP: arguments of one command, bytes of one inline command. */
#define LIMIT_RESP_ARGS 65536
#define LIMIT_RESP_INLINE (64 * KIB)

/* An answer of many values or keys; a longer one is refused in words. */
#define LIMIT_ANSWER_SIZE (64 * MIB)
/* ATOMIC: its parts. */
#define LIMIT_ATOMIC_PARTS 1000
/* KEYS and SCAN in a transaction count as so many arguments: they look at many keys. */
#define LIMIT_TRANSACTION_WALK 4096
/* The answers of a transaction together. Behind it come only numbers and errors, which fit into an
 * entry's size as well. */
#define LIMIT_TRANSACTION_ANSWER (60 * MIB)
/* KEYS: keys that it answers, and keys that it looks at. */
#define LIMIT_KEYS_ANSWERED 100000
#define LIMIT_KEYS_EXAMINED 1000000
#define LIMIT_KEYS_BYTES (1 * GIB) /* of the keys that it looks at */
/* SCAN: keys, and bytes of keys, that one call looks at in search of the place of its cursor. */
#define LIMIT_SEARCH_KEYS 100000
#define LIMIT_SEARCH_BYTES (64 * MIB)
/* SCAN: keys, and bytes of keys, that one call looks at whatever COUNT it names. */
#define LIMIT_SCAN_KEYS 10000
#define LIMIT_SCAN_BYTES (1 * MIB)

/* Sessions of exactly-once writes, of one shard; see docs/guarantees.md. Kept results count with
 * what keeping them takes; one result may pass a bound that was not reached before it. */
#define LIMIT_ONCE_SESSIONS 65536         /* shared by projects, see base/fair_share.h */
#define LIMIT_ONCE_SESSIONS_LEVEL_1 16384 /* at feature level 1, to whoever comes first */
#define LIMIT_ONCE_WINDOW 65536           /* sequence numbers from the lowest that is not done */
#define LIMIT_ONCE_SESSION_BYTES (4 * MIB)
#define LIMIT_ONCE_SHARD_BYTES (256 * MIB)   /* in memory, shared; at level 1 on disk as well */
#define LIMIT_ONCE_PROJECT_BYTES (256 * MIB) /* on disk, of one project */
#define LIMIT_ONCE_TTL_MIN_MS 1000
#define LIMIT_ONCE_TTL_MAX_MS (24 * 60 * 60 * 1000)
#define LIMIT_ONCE_TTL_DEFAULT_MS (10 * 60 * 1000)

/* Scripts: processor time of one, time of those that run in one go, time until the process that
 * runs them is ready, and its addresses. */
#define LIMIT_SCRIPT_MS 500
#define LIMIT_SCRIPT_WALL_MS 2000
#define LIMIT_SCRIPT_START_MS 10000
#define LIMIT_SCRIPT_PROCESS (1 * GIB)
/* One script, and the texts that a project has. */
#define LIMIT_SCRIPT_TEXT (512 * KIB)
#define LIMIT_SCRIPT_TEXTS (1 * MIB)

/* PUBLISH: bytes of a channel and its message, and the messages of one script. */
#define LIMIT_MESSAGE_SIZE (1 * MIB)
#define LIMIT_SCRIPT_MESSAGES 1000
/* PUBSUB CHANNELS and NUMPAT: the names that all nodes together report, and their bytes. */
#define LIMIT_CHANNELS_LISTED 100000
#define LIMIT_CHANNELS_BYTES (4 * MIB)

/* Log segment, bytes: default, and the least that a test may ask for. */
#define LIMIT_SEGMENT_SIZE_DEFAULT (64 * MIB)
#define LIMIT_SEGMENT_SIZE_MIN (1 * MIB)

#define LIMIT_QUOTA_DEFAULT (1 * GIB)
#define LIMIT_QUOTA_MAX ((uint64_t)1 << 50)
#define LIMIT_PROJECTS 100000
#define LIMIT_PROJECT_TOKENS 64
/* PROJECT LIST: names that one call answers, whatever COUNT it names. */
#define LIMIT_PROJECTS_LISTED 1000
#define LIMIT_CONNECTIONS_DEFAULT 10000
/* What `login_failures` and `requests_per_second` may be. */
#define LIMIT_LOGIN_FAILURES 1000
#define LIMIT_PROJECT_RATE 1000000

static_assert(LIMIT_VALUE_SIZE_DEFAULT <= LIMIT_VALUE_SIZE_MAX, "default within the maximum");
static_assert(LIMIT_BATCH_SIZE < LIMIT_ENTRY_SIZE, "a batch is an entry");
