/* Every behavior that depends on the client library. docs/clients.md lists these workarounds. Add
 * one only if a library gets wrong results with its default settings, and no reply suits all
 * libraries. */
#pragma once

#include <string.h>

#include "base/bytes.h"

enum client_library { LIBRARY_OTHER, LIBRARY_IOREDIS, LIBRARY_STACKEXCHANGE, LIBRARY_RUEIDIS };

struct client_quirks {
    enum client_library library;
    bool has_sent_readonly;
};

/* Recognizes the library by the argument of CLIENT SETINFO LIB-NAME. */
static inline void client_quirks_note_library(struct client_quirks *quirks, struct slice name) {
    if (slice_has_prefix(name, "ioredis")) {
        quirks->library = LIBRARY_IOREDIS;
    } else if (slice_has_prefix(name, "SE.Redis")) {
        quirks->library = LIBRARY_STACKEXCHANGE;
    } else if (slice_has_prefix(name, "rueidis")) {
        quirks->library = LIBRARY_RUEIDIS;
    } else if (quirks->library != LIBRARY_STACKEXCHANGE) {
        quirks->library = LIBRARY_OTHER;
    }
}

/* Older versions of StackExchange.Redis do not send CLIENT SETINFO, and wrappers can replace the
 * library's name. The default name of its connections identifies it too. */
static inline void client_quirks_note_name(struct client_quirks *quirks, const char *name) {
    if (strstr(name, "(SE.Redis-v") != NULL) {
        quirks->library = LIBRARY_STACKEXCHANGE;
    }
}

/* StackExchange.Redis connects to every node of CLUSTER NODES, even in standalone mode. Each one
 * reports itself as a master, so the library sends consecutive commands to different nodes, which
 * reorders them. It uses one node if it sees a standalone server. */
static inline bool client_quirks_hide_cluster(const struct client_quirks *quirks) {
    return quirks->library == LIBRARY_STACKEXCHANGE;
}

/* rueidis enters cluster mode whenever it gets a slot map, and then panics at a command whose keys
 * hash to different slots. It sends READONLY only if it was configured for replicas. */
static inline bool client_quirks_hide_slots(const struct client_quirks *quirks) {
    return quirks->library == LIBRARY_RUEIDIS && !quirks->has_sent_readonly;
}

/* Users of ioredis Cluster add up the subscriber counts of all nodes. It sends READONLY to every
 * node except the one that it considers the master, so exactly one connection reports the total,
 * even if its slot map is outdated. Other libraries also send READONLY to the master and must get
 * the total. */
static inline bool client_quirks_hide_subscribers(const struct client_quirks *quirks) {
    return quirks->library == LIBRARY_IOREDIS && quirks->has_sent_readonly;
}
