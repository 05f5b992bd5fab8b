/* The limits and vocabulary of the queue commands. docs/queues.md describes them. */
#pragma once

#include <stdint.h>

/* Only queues whose keys have this prefix are listed by the tools and by PROJECT LIST DUE. */
#define QUEUE_PREFIX "kv:queue:"
#define QUEUE_DELAY_MAX_MS UINT64_C(1000000000000)
#define QUEUE_TIME_MAX_MS (UINT64_C(1) << 53)
/* As the delay of QFAIL, this selects the job's backoff. */
#define QUEUE_USE_BACKOFF UINT64_MAX

enum {
    QUEUE_PREFIX_SIZE = sizeof QUEUE_PREFIX - 1,
    QUEUE_NAME_MAX = 256,
    QUEUE_ID_MAX = 256,
    QUEUE_PAYLOAD_MAX = 1 << 20,
    QUEUE_ERROR_MAX = 1024,
    QUEUE_BATCH_MAX = 1000,        /* jobs per command */
    QUEUE_PAGE_BYTES = 512 * 1024, /* A reply ends with the job that reaches this size. */
    QUEUE_ATTEMPTS_MAX = 1000000,
    QUEUE_LEASE_MIN_MS = 100,
    QUEUE_LEASE_MAX_MS = 24 * 3600 * 1000
};

enum queue_state { QUEUE_DUE, QUEUE_DELAYED, QUEUE_ACTIVE, QUEUE_DEAD, QUEUE_STATES };
#define QUEUE_STATE_NAMES "due", "delayed", "active", "dead"

/* The elements of a job in replies and in QRESTORE. */
enum { QUEUE_FIELDS = 9 };
#define QUEUE_FIELD_NAMES                                                                          \
    "id", "payload", "state", "time_ms", "attempt", "attempts", "backoff_ms", "created_ms", "error"
