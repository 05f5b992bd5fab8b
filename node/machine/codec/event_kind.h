/* The kinds of change feed events. Nodes exchange these numbers. */
#pragma once

enum machine_event_kind {
    MACHINE_EVENT_SET = 1,     /* a new string value */
    MACHINE_EVENT_DELETE = 2,  /* removed by a command, also by an expiry in the past */
    MACHINE_EVENT_EXPIRED = 3, /* removed because it expired */
    MACHINE_EVENT_EXPIRE = 4,  /* only its expiry time was set or changed */
    MACHINE_EVENT_PERSIST = 5, /* only its expiry time was removed */
    MACHINE_EVENT_CLEAR = 6,   /* all keys of the project were deleted; the key is empty */
    /* Internal: a token expired, was revoked, or was deleted with its project. The key is its ID as
     * a u64. */
    MACHINE_EVENT_REVOKED = 7, /* also for a suspended or deleted project; see events.h */
    /* Internal: the project's events in this log entry exceeded its limit. The key is empty. */
    MACHINE_EVENT_UNKNOWN = 8,
    /* MACHINE_EVENT_SET of a command that gave the key an expiry, too. */
    MACHINE_EVENT_SET_TIMED = 9,
    /* PUBLISH, from feature level 4 on. The key holds u32+ channel and u32+ message. */
    MACHINE_EVENT_MESSAGE = 10,
    MACHINE_EVENT_SHARDED_MESSAGE = 11, /* the same for SPUBLISH, from feature level 5 on */
    /* A collection changed in a way that has no keyspace notification. */
    MACHINE_EVENT_CHANGE = 12,
#define CHANGE(kind, number, name, class) MACHINE_EVENT_##kind = (number),
#include "node/machine/codec/changes.def"
    MACHINE_EVENT_END,

    /* From feature level 6 on, a kind can be recorded with one of these flags if watches and
     * keyspace notifications describe a command differently. */
    MACHINE_EVENT_FOR_WATCHES = 0x100,
    MACHINE_EVENT_FOR_SUBSCRIBERS = 0x200
};
