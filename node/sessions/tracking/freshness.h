/* Asks a shard's leader how far the change feed must have come for client caches to be current.
 *
 * The absence of events does not prove that keys are unchanged: the feed may lag or be cut off, and
 * an expired key has no event until it is purged. A project's connections to a node share a probe.
 */
#pragma once

#include "node/router/op.h"
#include "node/sessions/host.h"

/* Everything that was written before `at_ms`, or had expired a second earlier, has an event at or
 * before `index`. */
struct freshness {
    uint64_t index;
    uint64_t at_ms; /* monotonic; 0 before the first answer */
};

struct freshness_probe;

struct freshness_probe *freshness_acquire(struct session_host *host, struct slice project);
void freshness_release(struct freshness_probe *probe);
/* Returns the latest answer, and asks again if it is a second old. */
struct freshness freshness_poll(struct freshness_probe *probe, uint64_t now_ms);

/* Prepares the linearizable read behind a probe. The caller sets `done` and `data`. */
struct op *freshness_read_new(const struct session_host *host, struct slice project,
                              uint64_t token);
void freshness_read_free(struct op *op);
