/* The timer that finalizes an upgrade. Each node includes its timer in its health reports. These
 * functions do no I/O. */
#pragma once

#include "base/bytes.h"

#define UPGRADE_FOREVER ((uint64_t)INT64_MAX) /* numbers are signed on the wire */

enum { UPGRADE_DEFAULT_AFTER_MS = 86400000 };

struct upgrade_timer {
    /* How long the node has run since an older release last used its data directory.
     * UPGRADE_FOREVER if the cluster was bootstrapped with this release. */
    uint64_t known_ms;
    uint64_t after_ms; /* the `known_ms` that all members need; UPGRADE_FOREVER: manual only */
    uint64_t setting;  /* counts changes of `after_ms`; the newest applies to the whole cluster */
    unsigned ordered;  /* the level that an operator has requested, or 0; not durable */
};

/* Of two concurrent settings, the one that waits longer wins. */
bool upgrade_timer_is_newer(const struct upgrade_timer *timer, const struct upgrade_timer *than);
void upgrade_timer_write(const struct upgrade_timer *timer, struct buffer *report);
/* Returns false if the report has no valid timer. */
bool upgrade_timer_read(struct slice report, struct upgrade_timer *timer);
