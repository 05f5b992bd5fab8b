/* Describes a blocking command. The client waits at its gateway, and the shard executes only
 * operations that return at once:
 *
 * - The attempt is the command's non-blocking form. The client keeps waiting while its result is
 *   nil, a null array or an empty array. Any other result is the reply. A timeout returns a null
 *   array.
 * - The probe is a read of one key that tells whether an attempt is worthwhile, so that idle
 *   waiters write nothing. It runs again whenever the key changes, and returns an integer:
 *
 *       n > 0   up to n waiters should make an attempt (INT64_MAX: all of them)
 *       0       nothing is available until the key changes
 *       n < 0   something becomes available in -n milliseconds
 *
 *   After a WRONGTYPE error, only a client that has just arrived makes an attempt. To end all waits
 *   with an error, let the probe return INT64_MAX and the attempt fail. After
 *   PROBE_STREAM_GONE, clients that were already waiting get -UNBLOCKED instead of that error. */
#pragma once

#include "node/machine/codec/command.h"

enum { BLOCKING_KEYS_MAX = 1024 };

/* For key number i, this selects the attempt's argument first + i * step. */
struct blocking_positions {
    unsigned first;
    unsigned step;
};

struct blocking {
    uint64_t timeout_ms; /* 0 waits forever */
    unsigned n_keys;
    struct blocking_positions keys;

    /* The probe's arguments are the key and, if its row lists a second one, the detail, such as a
     * consumer group. Waiters with the same probe and arguments are served in order of arrival. */
    enum command_kind probe;
    struct blocking_positions details;

    /* Optional. This read runs once before the wait, with the attempt's arguments. It returns an
     * array of as many strings, which replace them. XREAD resolves `$` in this way. */
    enum command_kind resolve;

    /* For an attempt that removes elements: its variant with a receipt (see consumer.h). */
    enum command_kind with_receipt;
};
