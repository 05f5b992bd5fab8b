/* A project's notify-keyspace-events setting.
 *
 * settings.h stores the flags. Each event carries the flags that were off when it was applied, so
 * every node filters it in the same way, even a node without a replica. */
#pragma once

#include "node/machine/catalog/projects.h"

/* The letter of each bit, in the order in which Redis prints them. The bits are stored on disk. */
#define NOTIFY_LETTERS "g$lshzxetdKE"

enum notification_flag {
    NOTIFY_GENERIC = 1 << 0,
    NOTIFY_STRING = 1 << 1,
    NOTIFY_LIST = 1 << 2,
    NOTIFY_SET = 1 << 3,
    NOTIFY_HASH = 1 << 4,
    NOTIFY_ZSET = 1 << 5,
    NOTIFY_EXPIRED = 1 << 6,
    NOTIFY_EVICTED = 1 << 7,
    NOTIFY_STREAM = 1 << 8,
    NOTIFY_KEYSPACE = 1 << 10,
    NOTIFY_KEYEVENT = 1 << 11,

    NOTIFY_COLLECTIONS = NOTIFY_LIST | NOTIFY_SET | NOTIFY_HASH | NOTIFY_ZSET | NOTIFY_STREAM,
    NOTIFY_CLASSES = NOTIFY_KEYSPACE - 1, /* the letter A */
    NOTIFY_ALL = NOTIFY_CLASSES | NOTIFY_KEYSPACE | NOTIFY_KEYEVENT,
    /* Everything that can occur. A project without the setting gets all of it. */
    NOTIFY_DEFAULT = NOTIFY_GENERIC | NOTIFY_STRING | NOTIFY_COLLECTIONS | NOTIFY_EXPIRED |
                     NOTIFY_EVICTED | NOTIFY_KEYSPACE | NOTIFY_KEYEVENT
};
