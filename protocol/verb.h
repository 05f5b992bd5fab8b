/* What protocol/commands.h says of a command, beside what it does. */
#pragma once

enum verb_flag {
    /* Who may give it: without one of these a reader, of VERB_WRITE a writer. */
    VERB_NO_AUTH = 1 << 0, /* anybody, also before AUTH */
    VERB_SERVICE = 1 << 1, /* services and administrators */
    VERB_ADMIN = 1 << 2,   /* administrators */
    /* These grant a command to further roles. `monitor` and `backup` can run nothing else. */
    VERB_PLATFORM = 1 << 15, /* platform, which also has the rights of a service */
    VERB_MONITOR = 1 << 16,  /* monitor and backup; the reply must not contain keys or values */
    VERB_BACKUP = 1 << 17,   /* backup */
    VERB_AUDITED = 1 << 18,  /* appears in the audit log, like the commands with VERB_ADMIN */

    VERB_WRITE = 1 << 3,    /* submits writes: waits for earlier reads of the connection */
    VERB_READONLY = 1 << 4, /* submits reads */
    VERB_SCRIPT = 1 << 5,   /* runs a script: only others may be under way beside it */
    VERB_SETTLED = 1 << 6,  /* waits for all earlier operations of the connection */
    VERB_CONTROL = 1 << 7,  /* carried out at once between MULTI and EXEC, too */
    /* May be queued between MULTI and EXEC, as what has keys may. Anything else is refused there:
     * its handler must do no more than write a reply or call call_submit(). What may be queued and
     * writes may stand behind ONCE. */
    VERB_QUEUED = 1 << 8,
    /* Goes to the shard but touches no key. As in Redis, any node accepts it without a redirect,
     * scripts may call it, and COMMAND reports it as neither a read nor a write. */
    VERB_NO_KEYSPACE = 1 << 19,
    VERB_SUBSCRIBED = 1 << 9, /* allowed on a RESP2 connection that has subscriptions */
    VERB_CONTAINER = 1 << 14, /* has subcommands, which stand behind it */

    /* For clients. */
    VERB_FAST = 1 << 10,
    VERB_CONNECTION = 1 << 11, /* is about the connection: not for one that programs share */
    VERB_ONE_TIME = 1 << 12,   /* writes no keys, yet must not be sent again */
    VERB_OWN = 1 << 13         /* Redis has none of this name */
};
