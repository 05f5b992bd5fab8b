/* The fixed limits of invoke-kv, and the defaults of configurable limits. node/config defines the
 * ranges of the configurable ones. Sizes are in bytes. */
#pragma once

#include <assert.h>
#include <stdint.h>

#define KIB ((uint64_t)1024)
#define MIB (1024 * KIB)
#define GIB (1024 * MIB)

enum {
    LIMIT_VOTING_NODES = 100, /* nodes that can vote in shards */
    LIMIT_READ_REPLICAS = 32, /* read replicas, which never vote */
    LIMIT_NODES = LIMIT_VOTING_NODES + LIMIT_READ_REPLICAS,
    LIMIT_VOTERS = 16,      /* voters per shard, and per cluster if every node has every shard */
    LIMIT_REPLICAS_MIN = 3, /* lowest `replicas` setting; fewer cannot survive a node failure */
    LIMIT_REPLICAS = 9,
    LIMIT_SHARDS = 1024, /* shards per cluster */
    /* Up to this many shards are listed individually, have files on every node, and are supported
     * by releases before feature level 3. */
    LIMIT_FEW_SHARDS = 64,
    LIMIT_PROJECT_NAME = 512,       /* length of a project name in bytes */
    LIMIT_PROJECT_CHARACTERS = 128, /* length of a project name in characters */
    LIMIT_PAGE_ELEMENTS = 50000,    /* in a reply of ELEMENTS */
    LIMIT_DATABASES = 16,           /* per project */
    LIMIT_KEY_SIZE = 64 * 1024,
    LIMIT_PATTERN_SIZE = 1024 /* size of a glob pattern for keys */
};

/* The default and the highest configurable limit on the size of a value. */
#define LIMIT_VALUE_SIZE_DEFAULT (16 * MIB)
#define LIMIT_VALUE_SIZE_MAX (64 * MIB)

/* A log entry holds the largest value with its key and framing, or many small commands. */
#define LIMIT_ENTRY_SIZE (LIMIT_VALUE_SIZE_MAX + 1 * MIB)
/* Commands are batched into one entry up to this many bytes and this many commands. */
#define LIMIT_BATCH_SIZE (256 * KIB)
#define LIMIT_BATCH_COMMANDS 1024

/* The number of arguments in a RESP command, and the size of an inline command. */
#define LIMIT_RESP_ARGS 65536
#define LIMIT_RESP_INLINE (64 * KIB)

/* A reply with multiple keys or values fails with an error if it would exceed this size. */
#define LIMIT_REPLY_SIZE (64 * MIB)
/* The total size of BITOP's sources. Replicas must agree on it, so a change needs a feature level.
 */
#define LIMIT_BITOP_BYTES (128 * MIB)
/* The work that one command, transaction or script may do on collections, in the units of
 * node/tree/forest.h. It decides results, so a change needs a feature level. */
#define LIMIT_COMMAND_WORK (64 * MIB)
/* The number of elements that a command on collections may return or search, the number and total
 * size of those that it may change or combine one by one, and the number of keys that it may
 * combine. A change needs a feature level. */
#define LIMIT_ELEMENTS_READ (1 << 21)
#define LIMIT_ELEMENTS_CHANGED (1 << 20)
#define LIMIT_ELEMENTS_BYTES (128 * MIB)
#define LIMIT_COMBINED_KEYS 10000
#define LIMIT_ATOMIC_PARTS 1000
/* In a transaction, KEYS and SCAN count as this many extra arguments, because they examine many
 * keys. */
#define LIMIT_TRANSACTION_SCAN_COST 4096
/* The total size of a transaction's results. Beyond it, only results without data are added. Very
 * many of those can exceed a peer message; see forward_result_fits(). */
#define LIMIT_TRANSACTION_REPLY (60 * MIB)
/* The number of keys that KEYS may return and may examine. */
#define LIMIT_KEYS_RETURNED 100000
#define LIMIT_KEYS_EXAMINED 1000000
#define LIMIT_KEYS_BYTES (1 * GIB) /* total size of the examined keys */
/* The number and total size of the keys that one SCAN examines to find its cursor position. */
#define LIMIT_CURSOR_SEARCH_KEYS 100000
#define LIMIT_CURSOR_SEARCH_BYTES (64 * MIB)
/* The number and total size of the keys that one SCAN examines, regardless of COUNT. */
#define LIMIT_SCAN_KEYS 10000
#define LIMIT_SCAN_BYTES (1 * MIB)

/* Streams. Replicas must agree on these limits, so a change needs a feature level. A batch is what
 * XREAD, XREADGROUP or XAUTOCLAIM returns at a time. A full one and one more entry fit in a reply.
 */
#define LIMIT_STREAM_NAME 1024 /* of a group or a consumer */
#define LIMIT_STREAM_ENTRY (30 * MIB)
#define LIMIT_STREAM_BATCH 100000
#define LIMIT_STREAM_BATCH_BYTES (16 * MIB)

/* Per-shard limits on idempotency sessions; see docs/guarantees.md. The size of a stored result
 * includes its overhead. Limits are checked before each write, so one result can exceed them. */
#define LIMIT_ONCE_SESSIONS 65536         /* divided among projects; see base/fair_share.h */
#define LIMIT_ONCE_SESSIONS_LEVEL_1 16384 /* feature level 1 has no fair shares */
#define LIMIT_ONCE_WINDOW 65536    /* counted from the lowest unacknowledged sequence number */
#define LIMIT_ONCE_PREDECESSORS 64 /* sequence numbers in one AFTER */
#define LIMIT_ONCE_SESSION_BYTES (4 * MIB)
#define LIMIT_ONCE_SHARD_BYTES (256 * MIB)   /* memory of all projects; includes disk at level 1 */
#define LIMIT_ONCE_PROJECT_BYTES (256 * MIB) /* disk space per project */
#define LIMIT_ONCE_TTL_MIN_MS 1000
#define LIMIT_ONCE_TTL_MAX_MS (24 * 60 * 60 * 1000)
#define LIMIT_ONCE_TTL_DEFAULT_MS (10 * 60 * 1000)

/* The CPU time of a script below feature level 6, whose gateways do not wait for long scripts. */
#define LIMIT_SCRIPT_CPU_LEVEL_5_MS 500
/* A batch of scripts may take four times its limit on CPU time, and at least this long. */
#define LIMIT_SCRIPT_WALL_MS 2000
/* The startup time of a sandbox process, and the size of its address space. */
#define LIMIT_SCRIPT_START_MS 10000
#define LIMIT_SCRIPT_ADDRESS_SPACE (2 * GIB)
/* The scripts that a node runs at once, and the maximum of script_processes. */
#define LIMIT_SCRIPTS_RUNNING 8
#define LIMIT_SCRIPT_PROCESSES 4096
/* The source size of one script, and of all stored scripts of a project. */
#define LIMIT_SCRIPT_TEXT (512 * KIB)
#define LIMIT_SCRIPT_TEXTS (1 * MIB)
#define LIMIT_SCRIPT_TEXTS_LEVEL_5 (4 * MIB)

/* The combined size of a channel name and a message, and the messages that one script may
 * publish. */
#define LIMIT_MESSAGE_SIZE (1 * MIB)
#define LIMIT_SCRIPT_MESSAGES 1000
/* The number and total size of the names that PUBSUB CHANNELS and NUMPAT collect from all nodes. */
#define LIMIT_CHANNELS_LISTED 100000
#define LIMIT_CHANNELS_BYTES (4 * MIB)

/* The default size of a log segment, and the smallest size that tests may configure. */
#define LIMIT_SEGMENT_SIZE_DEFAULT (64 * MIB)
#define LIMIT_SEGMENT_SIZE_MIN (1 * MIB)

#define LIMIT_QUOTA_DEFAULT (1 * GIB)
#define LIMIT_QUOTA_MAX ((uint64_t)1 << 50)
#define LIMIT_PROJECTS 100000
#define LIMIT_PROJECT_TOKENS 64
/* The number of names that one PROJECT LIST returns, regardless of COUNT. */
#define LIMIT_PROJECTS_LISTED 1000
#define LIMIT_CONNECTIONS_DEFAULT 10000
/* The highest allowed values of `login_failures` and `requests_per_second`. */
#define LIMIT_LOGIN_FAILURES 1000
#define LIMIT_PROJECT_RATE 1000000

static_assert(LIMIT_VALUE_SIZE_DEFAULT <= LIMIT_VALUE_SIZE_MAX, "default within the maximum");
static_assert(LIMIT_BATCH_SIZE < LIMIT_ENTRY_SIZE, "a batch is an entry");
