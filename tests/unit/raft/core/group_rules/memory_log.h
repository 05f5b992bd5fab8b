/* Replaces raft/log for one group, so that a test decides when each write becomes durable. The log
 * borrows its payloads, which must outlive it. */
#pragma once

#include "raft/log/log.h"

enum { IMAGE_ENTRIES = 128, LOG_WRITES = 64 };

struct log_image {
    struct log_group_state state;
    struct log_entry entries[IMAGE_ENTRIES]; /* by index */
};

struct log {
    struct log_image memory;
    struct log_image disk;
    struct {
        struct log_image result;
        struct log_request *request;
    } writes[LOG_WRITES];
    unsigned n_queued;
    unsigned n_completed;
    bool is_full;
    struct payload *barrier; /* stored in place of the payload of each barrier */
};

/* Completes the oldest write. Returns false if there is none. */
bool memory_log_sync_one(struct log *log);
void memory_log_sync_all(struct log *log);
