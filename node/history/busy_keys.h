/* The keys that are asked most, of each project and of all nodes, from samples: while there is much
 * to do one request of many is looked at, a hundred in a second, so that it costs them nothing.
 *
 * A project has BUSY_KEYS counters ("space saving", Metwally et al. 2005): a key without one takes
 * that of the least, and what that had counted is the most that it may be wrong by. Counts fade by
 * half in about half a minute. Projects have their place by the same rule.
 *
 * They are users' text: whoever asks for a project must have a right to it.
 *
 * Nodes tell each other their rates, for each project:
 *
 *     u32+ project, u64 requests per 1000 s, u32 number of keys, and for each: u32 its bytes, u32+
 *     the first BUSY_KEY_SIZE of them, u64 requests per 1000 s
 *
 * Pure. Threads: the loop thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

enum {
    BUSY_PROJECTS = 128,
    BUSY_KEYS = 32,
    BUSY_KEY_SIZE = 256,   /* bytes of a key that are kept */
    BUSY_NEWS = 64 * 1024, /* bytes that a node tells of the busiest projects */
    BUSY_TOLD_MS = 20000   /* what a node told is true for so long */
};

struct busy_keys;

struct busy_keys *busy_keys_new(uint64_t now_ms);
void busy_keys_free(struct busy_keys *busy);

/* A request that is looked at, which stands for `weight` of them. */
void busy_keys_note(struct busy_keys *busy, struct slice project, struct slice key,
                    uint32_t weight);
/* After one: how many requests go by until the next is looked at; *weight: what that stands for. */
uint32_t busy_keys_next(struct busy_keys *busy, uint64_t now_us, uint32_t *weight);

/* Every few seconds: counts fade, and *out is what other nodes are to be told; empty: nothing. */
void busy_keys_tell(struct busy_keys *busy, uint64_t now_ms, struct buffer *out);
/* False: malformed. */
bool busy_keys_hear(struct busy_keys *busy, uint32_t node, uint64_t now_ms, struct slice news);

struct busy_key {
    struct slice key; /* its first bytes */
    uint64_t size;
    uint64_t per_1000s;
};

/* Of all nodes, the busiest first. Returns how many, `most` at most; *per_1000s: of the whole
 * project. What they point to is valid until the next call of any function. */
unsigned busy_keys_list(struct busy_keys *busy, struct slice project, uint64_t now_ms,
                        struct busy_key *keys, unsigned most, uint64_t *per_1000s);
