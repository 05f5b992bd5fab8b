/* The most recent slow operations of each project, for SLOWLOG. Nodes exchange their entries, so
 * any node can answer for the whole cluster. The oldest entries and the least recently updated
 * projects are evicted first.
 *
 * Entries contain keys and value prefixes, so callers must check that the client may access the
 * project.
 *
 * Nodes send their updates as records ("u32+" is a length-prefixed string):
 *
 *     u8   kind: 1 or 3 for an operation, 2 for a reset of the project's log
 *     u32+ project
 *     in kind 3, which needs feature level 6: u64 log index, u32 script_cpu_ms, u8 is_of_service
 *     for an operation: u64 Unix time in ms, u64 microseconds, u8 failed, u32+ client address,
 *     u32+ client name, u32 argument count, u32+ each
 *
 * An operation's details precede it in a record of kind 2, which has these in place of the project:
 * a zero byte, u8 database, u32+ SHA-1 of the script, and optionally u8 wait_reason. No project has
 * such a name, so release 6, which rejects unknown kinds, skips the record.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    SLOW_LOG_PROJECTS_MAX = 64,
    SLOW_LOG_PER_PROJECT = 64, /* entries per project */
    SLOW_LOG_ARGS_MAX = 16,    /* arguments kept per command; the rest are only counted */
    SLOW_LOG_ARG_BYTES = 64,   /* bytes kept per argument */
    SLOW_LOG_BURST_MS = 100,   /* see slow_log_admits() */
    SLOW_LOG_UPDATE_BYTES = 32 * 1024,
    SLOW_LOG_RESETS_BYTES = 256 * 1024 /* of unsent resets; further ones affect only this node */
};

struct slow_log;

struct slow_log *slow_log_new(uint32_t self);
void slow_log_free(struct slow_log *log);

struct slow_operation {
    uint64_t id; /* assigned by the log, in order of arrival at this node */
    uint32_t node;
    uint64_t at_ms; /* when it was answered, since the Unix epoch */
    uint64_t index; /* see node/machine/codec/incarnation.h */
    uint64_t duration_us;
    uint32_t script_cpu_ms; /* of its own scripts, or 0 */
    bool is_of_service;     /* The client was a service or an administrator. */
    bool failed;
    uint8_t database;
    uint8_t wait;        /* the wait_reason that took most of its time, or 0 */
    struct slice script; /* its SHA-1 in hexadecimal; empty unless it called exactly one script */
    struct slice project;
    struct slice client;
    struct slice name;
    uint32_t n_words;
    struct slice words; /* u32+ each */
};

/* Tenants see this in place of the address of a service or an administrator. Client libraries
 * expect the form of an address. */
#define HIDDEN_CLIENT_ADDRESS "service:0"

/* Removes the client's address and name if a tenant must not see them. */
void slow_operation_hide_service(struct slow_operation *operation);

/* Every command of a long pipeline can be slow, and describing them all would slow down the whole
 * node. Within SLOW_LOG_BURST_MS, only a slow script or a much slower operation replaces an entry.
 * This needs only the operation's project and times. */
bool slow_log_admits(struct slow_log *log, const struct slow_operation *operation);

/* Records a slow operation of a local client. Copies all its data, without truncating `words`. */
void slow_log_add(struct slow_log *log, const struct slow_operation *operation);

/* Lists up to `most` operations, newest first, and returns their number. An empty `project` selects
 * all projects. The results are valid until the log changes. */
unsigned slow_log_list(const struct slow_log *log, struct slice project,
                       struct slow_operation *operations, unsigned most);
/* Clears a project's log and queues the reset for the other nodes. */
void slow_log_reset(struct slow_log *log, struct slice project);

/* Appends all unsent resets, and unsent operations until the records have about
 * SLOW_LOG_UPDATE_BYTES bytes. Later calls return the rest, unless it is evicted first. */
void slow_log_take_unsent(struct slow_log *log, bool with_indexes, struct buffer *out);
/* Applies a peer's records. Returns false if they are malformed. */
bool slow_log_receive(struct slow_log *log, uint32_t node, struct slice news);
