/* The strings that the running request has loaded. strings.c adds them and charges for them. */
#pragma once

#include "base/list.h"
#include "node/machine/keyspace/rows.h"

/* A value that an earlier entry has written. It never becomes stale, because a key that the running
 * entry writes is read from the memtable. Every replica lists the same values, so that the charges
 * agree, but copies only those that it has not cached. */
struct loaded_value {
    struct hash_node node;
    struct list_node link;
    uint64_t project;
    uint64_t epoch;
    uint64_t bytes;
    struct buffer name;
    struct buffer copy;
};

struct loaded_values {
    struct hash_table table;
    struct list_node list; /* oldest first */
    uint64_t bytes;
};

void loaded_values_drop(struct loaded_values *loaded, struct loaded_value *value);
