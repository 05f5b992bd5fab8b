/* The vocabulary of the WRITE and READ rows in the command table. */
#pragma once

#include "protocol/commands/bits.h"
#include "protocol/commands/collections.h"
#include "protocol/commands/stream.h"

enum command_kind {
#define WRITE(name, number, ...) COMMAND_##name = (number),
#define READ(name, number, ...) COMMAND_##name = (number),
#include "protocol/commands/all.def"
};

/* The log stores these numbers. */
enum stage_action { STAGE_BEGIN = 0, STAGE_USE = 1, STAGE_OVERDRAW = 2, STAGE_ABORT = 3 };

/* Rows store these numbers. */
enum key_type {
    KEY_STRING = 0,
    KEY_LIST = 1,
    KEY_HASH = 2,
    KEY_SET = 3,
    KEY_ZSET = 4,
    KEY_STREAM = 5,
    KEY_QUEUE = 6,
    KEY_ANY = 255
};

/* Returns the name that TYPE reports. */
static inline const char *key_type_name(enum key_type type) {
    static const char *const names[] = {"string", "list", "hash", "set", "zset", "stream", "queue"};
    return type <= KEY_QUEUE ? names[type] : "unknown";
}

enum operation_trait {
    /* Arguments. */
    TRAIT_EXPIRES = 1 << 0,      /* accepts an expiry */
    TRAIT_NEEDS_EXPIRY = 1 << 1, /* requires one, unless a flag removes the expiry */
    TRAIT_CONDITIONAL = 1 << 2,  /* requires IFEQ or IFVER */
    TRAIT_NESTS = 1 << 3,        /* ends with nested operations */
    TRAIT_WATCHES = 1 << 4,      /* has watched keys before them */

    /* Nesting. By default, an operation may be in a transaction, and a write may be in ONCE. */
    TRAIT_STANDALONE = 1 << 5, /* may be nested only where another trait allows it */
    TRAIT_IN_ONCE = 1 << 6,
    TRAIT_IN_ATOMIC = 1 << 7,
    TRAIT_IN_SCRIPT = 1 << 8,    /* may be among the logged effects of a script */
    TRAIT_RUNS_SCRIPT = 1 << 30, /* makes the leader run the whole request in a script process */
    TRAIT_NO_SCRIPT = 1 << 25,   /* needs state that a script process does not have */

    /* Scope and effect. */
    TRAIT_PROJECTLESS = 1 << 9,  /* applies to the shard, not to a project */
    TRAIT_ADMINISTERS = 1 << 10, /* manages projects or tokens, so project tokens are refused */
    TRAIT_ANY_TOKEN = 1 << 11,   /* accepts project tokens nevertheless */
    TRAIT_UNCOUNTED = 1 << 12,   /* does not count toward the project's request rate */
    TRAIT_GROWS = 1 << 13,       /* may enlarge the state, so a nearly full disk refuses it */
    TRAIT_CLEARS = 1 << 14,      /* deletes all keys, which the audit log records */
    TRAIT_MAINTAINS = 1 << 28,   /* also runs in a read-only or suspended project */
    TRAIT_PUBLISHES = 1 << 15,   /* sends a message and changes no key */
    TRAIT_WORKER_POP = 1 << 26,  /* is the pop behind a blocking command, without a receipt */

    /* Cost. */
    TRAIT_IN_MEMORY = 1 << 16,   /* may run on the event loop if its keys are cached and small */
    TRAIT_READS_VALUE = 1 << 17, /* an in-memory write that reads the old value */
    TRAIT_WALKS = 1 << 19, /* iterates over keys, which would stall a transaction that writes */
    TRAIT_SEEKS = 1 << 20, /* may skip many tombstones; see call_queue() */
    TRAIT_HAS_RECEIPT = 1 << 29, /* also writes the receipt that its first argument names */

    /* Result. */
    TRAIT_RETURNS_VALUE = 1 << 21, /* a write that returns a key's value */
    TRAIT_RETURNS_FLOAT = 1 << 22,
    TRAIT_INTEGER_IS_HIT = 1 << 27,   /* a read that returns nil, not 0, if it finds nothing */
    TRAIT_RETURNS_INTEGERS = 1 << 23, /* a write whose array is no larger than its arguments */
    TRAIT_RETURNS_VERSIONS = 1 << 24  /* no write may follow it in the same log entry */
};

/* The last `n` arguments repeat as a group, and occur at least once. */
#define REPEATS(n) ((unsigned long long)(n) << 32)
/* Older releases do not know the operation, so it is refused below this feature level. */
#define SINCE_LEVEL(level) ((unsigned long long)(level) << 40)

/* Each flag applies only to the commands named with it. Other commands may reuse its bit. */
enum command_flags {
    COMMAND_FLAG_NX = 1,       /* SET, SET_MANY, RENAME: only when the key is missing;
                                * EXPIRE: only when it has no expiry */
    COMMAND_FLAG_XX = 2,       /* SET: only when the key exists; EXPIRE: only when it has one */
    COMMAND_FLAG_GET = 4,      /* SET returns the old value */
    COMMAND_FLAG_KEEPTTL = 8,  /* SET keeps the expiry that the key has */
    COMMAND_FLAG_ROUND_S = 16, /* PTTL and EXPIRETIME round to seconds, as in Redis */
    COMMAND_FLAG_IFEQ = 32,  /* SET, DELETE_MATCHING, CHECK: only when the value equals the one that
                              * follows as one more argument */
    COMMAND_FLAG_IFVER = 64, /* the same with the version, a number; 0: the key is missing */
    COMMAND_FLAG_COUNT = 128,   /* SET returns 1 or 0 instead of OK or nil */
    COMMAND_FLAG_GT = 4,        /* EXPIRE: only to a later time; no expiry is the latest */
    COMMAND_FLAG_LT = 8,        /* EXPIRE: only to an earlier time */
    COMMAND_FLAG_PERSIST = 4,   /* GETEX removes the expiry */
    COMMAND_FLAG_REPLACE = 4,   /* COPY overwrites */
    COMMAND_FLAG_MOVE = 8,      /* COPY_TO_DATABASE deletes the source */
    COMMAND_FLAG_REVERSE = 1,   /* BROWSE_RANGE goes backwards */
    COMMAND_FLAG_VALUES = 4,    /* BROWSE_RANGE also returns values */
    COMMAND_FLAG_TENTATIVE = 1, /* ONCE does not store an empty result; from feature level 5 on */
    COMMAND_FLAG_SCRIPTS = 1,   /* GRANT_CREDIT is for scripts */
    COMMAND_FLAG_URGENT = 2,    /* GRANT_CREDIT must not be denied */
    COMMAND_FLAG_LARGE = 4,     /* GRANT_CREDIT admits a large write; needs feature level 7 */
    COMMAND_FLAG_TOKEN = 1      /* PROJECT_CREATE adds a token, whose arguments follow */
};

enum { COMMAND_CONDITIONS = COMMAND_FLAG_IFEQ | COMMAND_FLAG_IFVER };
