/* A short checksum that tells different log entries apart. It is not stored on disk, but peers
 * compare it (raft/core/group_conflicts.c), so its definition must not change. */
#pragma once

#include "base/crc32c.h"
#include "raft/log/log.h"

enum { LOG_FINGERPRINT_UNKNOWN = 0 };

/* A batch of commands begins with its time and the ID of its first request, so a prefix suffices.
 * Other entries are identified by their kind alone, because each initial member writes the first
 * configuration from its own file. */
static inline uint16_t log_entry_fingerprint(enum log_entry_kind kind, struct slice payload) {
    enum { PREFIX_BYTES = 256, FIRST_OF_COMMANDS = LOG_ENTRY_CHANGE + 1 };
    if (kind != LOG_ENTRY_COMMAND) {
        return (uint16_t)kind;
    }
    uint32_t crc = crc32c((uint32_t)payload.size, payload.data,
                          payload.size < PREFIX_BYTES ? payload.size : PREFIX_BYTES);
    return (uint16_t)(FIRST_OF_COMMANDS + crc % (UINT16_MAX - FIRST_OF_COMMANDS));
}

/* Returns LOG_FINGERPRINT_UNKNOWN if the log does not contain `index`. */
uint16_t log_fingerprint(const struct log *log, unsigned group, uint64_t index);
