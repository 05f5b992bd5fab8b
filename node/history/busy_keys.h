/* Estimates each project's most requested keys across all nodes. Requests are sampled, about a
 * hundred per second under load, so the overhead is negligible.
 *
 * Each project has BUSY_KEYS_PER_PROJECT counters (the Space-Saving algorithm, Metwally et al.
 * 2005). A new key takes over the smallest counter, whose old count bounds the error. Counts decay
 * with a half-life of about half a minute. A new project likewise replaces the least busy one.
 *
 * Keys are user data, so callers must check that the client may access the project.
 *
 * Nodes exchange their rates in this format, repeated for each project ("u32+" is a length-prefixed
 * string):
 *
 *     u32+ project, u64 requests per 1000 s, u32 key count,
 *     and for each key: u32 full size, u32+ first BUSY_KEY_SIZE bytes, u64 requests per 1000 s
 *
 * From feature level 6 on, the highest bit of the key count is set, and each key ends with its u64
 * log index (node/machine/codec/incarnation.h).
 *
 * Each database has its own record, under its name from node/machine/codec/project_name.h. Release
 * 6 and earlier ones send all keys as those of database 0, and ignore the other records.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

enum {
    BUSY_PROJECTS_MAX = 128,
    BUSY_KEYS_PER_PROJECT = 32,
    BUSY_KEY_SIZE = 256,               /* longer keys are truncated */
    BUSY_REPORT_BYTES_MAX = 64 * 1024, /* maximum size of a node's report */
    BUSY_REPORT_TTL_MS = 20000         /* how long a peer's report stays valid */
};

struct busy_keys;

struct busy_keys *busy_keys_new(uint64_t now_ms);
void busy_keys_free(struct busy_keys *busy);

/* Records a sampled request that represents `weight` requests. `project` names the database. */
void busy_keys_record_sample(struct busy_keys *busy, struct slice project, struct slice key,
                             uint64_t index, uint32_t weight);
/* Returns the number of requests until the next sample, and sets *weight to that sample's
 * weight. */
uint32_t busy_keys_next_sample(struct busy_keys *busy, uint64_t now_us, uint32_t *weight);

/* Decays the counts and appends this node's report, which may be empty, to `out`. Call it every few
 * seconds. */
void busy_keys_write_report(struct busy_keys *busy, uint64_t now_ms, bool with_indexes,
                            struct buffer *out);
/* Stores a peer's report. Returns false if it is malformed. */
bool busy_keys_receive_report(struct busy_keys *busy, uint32_t node, uint64_t now_ms,
                              struct slice news);

struct busy_key {
    struct slice key; /* at most the first BUSY_KEY_SIZE bytes */
    unsigned database;
    uint64_t size;
    uint64_t index;
    uint64_t per_1000s;
};

/* Lists up to `most` of the project's keys across all nodes, busiest first, and returns their
 * number. Sets *per_1000s to the project's total rate. The keys are valid until the next call to
 * this module. */
unsigned busy_keys_list(struct busy_keys *busy, struct slice project, uint64_t incarnation,
                        uint64_t now_ms, struct busy_key *keys, unsigned most, uint64_t *per_1000s);
