/* Looks up commands in the command table. A `struct verb` is a command as clients name it, whereas
 * a `struct command` is an operation that the state machine executes. Thread-safe. */
#pragma once

#include "base/bytes.h"
#include "protocol/commands/operation.h"

enum verb_flag {
    /* Permissions. By default, any token suffices, and VERB_WRITE requires a read-write token. */
    VERB_NO_AUTH = 1 << 0, /* allowed before AUTH */
    VERB_SERVICE = 1 << 1, /* requires the service or admin role */
    VERB_ADMIN = 1 << 2,   /* requires the admin role */
    /* These grant a command to further roles. `monitor` and `backup` can run nothing else. */
    VERB_PLATFORM = 1 << 3, /* platform, which also has the rights of a service */
    VERB_MONITOR = 1 << 4,  /* monitor and backup; the reply must not contain keys or values */
    VERB_BACKUP = 1 << 5,   /* backup */
    VERB_GUEST = 1 << 6,    /* Node.js guests; it must act only on the current project's keys */
    VERB_AUDITED = 1 << 7,  /* appears in the audit log, like the commands with VERB_ADMIN */

    /* Ordering within a connection. */
    VERB_WRITE = 1 << 8,    /* submits writes, and waits for earlier reads */
    VERB_READONLY = 1 << 9, /* submits reads */
    VERB_SCRIPT = 1 << 10,  /* runs a script, concurrently only with other scripts */
    VERB_SETTLED = 1 << 11, /* waits for all earlier operations */
    VERB_BLOCKS = 1 << 12,  /* may wait for another client's write */

    /* Contexts. A command with keys is allowed in MULTI and in scripts without these flags. */
    VERB_CONTROL = 1 << 13, /* runs immediately, even between MULTI and EXEC */
    /* Allowed in MULTI, and in ONCE if it writes. The handler may only reply, or call
     * call_submit() or call_submit_query(). */
    VERB_QUEUED = 1 << 14,
    VERB_IN_SCRIPT = 1 << 15,
    VERB_SUBSCRIBED = 1 << 16, /* allowed on a RESP2 connection that has subscriptions */
    /* Goes to the shard but touches no key. As in Redis, any node accepts it without a redirect,
     * and COMMAND reports it as neither a read nor a write. */
    VERB_NO_KEYSPACE = 1 << 17,
    VERB_CONTAINER = 1 << 18, /* has subcommands */

    VERB_UNMETERED = 1 << 23, /* does not count toward the project's usage */

    VERB_CLUSTER_MODE = 1 << 28, /* refused if the session sees a standalone server */
    /* Its arguments may be secret or may name another project, so the slow log and MONITOR hide
     * them. VERB_ADMIN and VERB_SERVICE imply this. */
    VERB_PRIVATE = 1 << 29,
    VERB_SETS_CONTEXT = 1 << 30, /* later commands rely on it; see node/sessions/context.h */
    VERB_OBSERVES = 1 << 24,     /* reports on the project without being a read */

    /* Hints for clients. */
    VERB_FAST = 1 << 19,
    VERB_CONNECTION = 1 << 20, /* uses the connection's state, so shared connections refuse it */
    VERB_ONE_TIME = 1 << 21,   /* writes no keys, but must not be retried */
    VERB_OWN = 1 << 22         /* does not exist in Redis */
};

/* The positions of a command's keys in argv. Unused fields are 0. */
struct key_positions {
    int16_t first;
    int16_t last; /* counts from the end if negative */
    uint8_t step;
    uint8_t numkeys;   /* this argument gives the number of further keys, which follow it */
    uint8_t streams;   /* STREAMS is at or after this position, and is followed by keys and IDs */
    bool are_channels; /* cluster clients route by these arguments, but they name no keys */
};

/* A COMMAND row of all.def. */
struct verb {
    const char *name;
    int arity;
    unsigned flags; /* enum verb_flag */
    struct key_positions keys;
    const char *group;
    const char *syntax;
    const char *summary;
    enum command_kind operation; /* 0 for RUNS */
    uint8_t operation_flags;
    unsigned row;           /* the position in all.def */
    unsigned index;         /* the position in verb_table() */
    unsigned n_subcommands; /* they directly follow their container in verb_table() */
};

enum {
    VERB_COUNT = sizeof((char[]){
#define COMMAND(...) 0,
#include "protocol/commands/all.def"
    })
};

/* Returns all VERB_COUNT commands and subcommands, sorted by name. */
const struct verb *verb_table(void);
/* Finds a top-level command, ignoring case. Returns NULL if it is unknown. */
const struct verb *verb_find(struct slice name);
const struct verb *verb_find_subcommand(const struct verb *container, struct slice name);
/* Returns the subcommand that argv names, or otherwise `verb`, which may be NULL. */
const struct verb *verb_resolve_subcommand(const struct verb *verb, unsigned argc,
                                           const struct slice *argv);
/* Returns whether `argc` satisfies the command's arity. */
bool verb_accepts_argc(const struct verb *verb, unsigned argc);
/* Returns whether the command itself operates on named keys. A script only declares its keys. */
bool verb_has_keys(const struct verb *verb);
bool verb_may_be_queued(const struct verb *verb);
/* Returns whether the command reads named keys in one step, so that ONCE ... AFTER can run it. */
bool verb_is_keyed_read(const struct verb *verb);

/* An iterator over a command's keys: first those at fixed positions, then the counted ones. */
struct verb_keys {
    unsigned next, end, step;
    unsigned counted_next, counted_end;
};

/* Returns false if numkeys or STREAMS is invalid. The iterator then omits the counted keys. */
bool verb_keys_begin(struct verb_keys *keys, const struct verb *verb, unsigned argc,
                     const struct slice *argv);
/* Returns the position of the next key in argv, or 0 at the end. */
unsigned verb_keys_next(struct verb_keys *keys);
