/* Finds and removes the operations that keep a log entry from being applied (docs/bad-entries.md).
 * The operations of an entry are numbered from 1. All functions are pure. */
#pragma once

#include "base/limits.h"
#include "node/machine/codec/command.h"

enum bad_entry_cause {
    BAD_ENTRY_NONE,
    BAD_ENTRY_INVALID, /* The decoder rejects the operation, so no replica can have applied it. */
    BAD_ENTRY_FATAL    /* It ends the process, but a node with more memory may have applied it. */
};

struct bad_entry {
    uint64_t index;
    uint32_t operation; /* 0 if no single operation is at fault */
    enum bad_entry_cause cause;
};

struct bad_entry_project {
    char name[LIMIT_PROJECT_NAME + 1];
};

enum { DISCARDS_MAX = 1024 };

/* Valid operations that an operator has chosen to discard. */
struct discard_list {
    unsigned n;
    struct discard {
        uint64_t index;
        uint32_t shard;
        uint32_t operation;
    } items[DISCARDS_MAX];
};

/* Returns false if the list is full. */
bool discard_list_add(struct discard_list *list, struct discard discard);

const char *bad_entry_cause_name(enum bad_entry_cause cause);
/* Returns whether the state machine rejects the batch, and if so its first invalid operation. */
bool bad_entry_find_invalid(struct slice batch, uint32_t *operation);
/* The name is empty if the operation has no project or does not exist. Async-signal-safe. */
struct bad_entry_project bad_entry_project(struct slice batch, uint32_t operation);

typedef void (*bad_entry_discard_fn)(unsigned shard, struct bad_entry discarded,
                                     const char *project);
/* Returns a copy of the batch in which no-ops replace the invalid operations and those in `list`,
 * which may be NULL. Returns NULL if there is nothing to replace. */
struct payload *bad_entry_discard(unsigned shard, uint64_t index, struct slice batch,
                                  const struct discard_list *list, bad_entry_discard_fn on_discard);
