/* A project's notify-keyspace-events setting.
 *
 * The flags are stored as the quota of a hidden project without keys, whose name is
 * PROJECT_OF_SETTINGS followed by the owner's name. Digests, snapshots, splits and backups
 * therefore cover them. Each event carries the flags that were off when it was applied, so every
 * node filters it in the same way, even a node without a replica. */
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
    NOTIFY_STREAM = 1 << 8,
    NOTIFY_KEYSPACE = 1 << 10,
    NOTIFY_KEYEVENT = 1 << 11,

    NOTIFY_COLLECTIONS = NOTIFY_LIST | NOTIFY_SET | NOTIFY_HASH | NOTIFY_ZSET | NOTIFY_STREAM,
    NOTIFY_CLASSES = NOTIFY_KEYSPACE - 1, /* the letter A */
    NOTIFY_ALL = NOTIFY_CLASSES | NOTIFY_KEYSPACE | NOTIFY_KEYEVENT,
    /* Everything that can occur. A project without the setting gets all of it. */
    NOTIFY_DEFAULT = NOTIFY_GENERIC | NOTIFY_STRING | NOTIFY_COLLECTIONS | NOTIFY_EXPIRED |
                     NOTIFY_KEYSPACE | NOTIFY_KEYEVENT
};

/* Returns the hidden project's name, which the caller frees. */
struct buffer notifications_holder_name(struct slice owner);
/* Returns the hidden project, or NULL if the owner has never set the flags. */
struct project *notifications_holder(const struct projects *projects, struct slice owner);
/* If `holder` is such a hidden project, updates its owner's `muted`. The owner has the lower ID, so
 * it is always loaded first. */
void notifications_load(const struct projects *projects, const struct project *holder);
