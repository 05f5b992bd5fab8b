/* Runs this node's upgrade timer, serves CLUSTER LEVEL, and raises the feature level of the shards
 * that this node leads when the controller says so.
 *
 * An operator's setting is durable before it is acknowledged. Event loop only; the elapsed time is
 * saved on the thread pool, and at most one write of the file is in flight. */
#pragma once

#include "node/cluster/observer.h"

struct upgrade;

/* Loads the timer and saves it for this boot. Call this directly after identity_increment_boot(),
 * so that a failed start does not look like the run of an older release. */
struct upgrade_timer upgrade_resume_timer(const struct local_node *local);
struct upgrade *upgrade_new(struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct locator *locator,
                            struct observer *observer, struct upgrade_timer timer);
/* Keeps the levels up to `level` from being logged as new. A restarted node passes through old
 * levels again while it replays its log, so the level of its stored state cannot serve here. */
void upgrade_set_announced_level(struct upgrade *upgrade, unsigned level);
const struct upgrade_timer *upgrade_own_timer(const struct upgrade *upgrade);
void upgrade_update(struct upgrade *upgrade, uint64_t now_ms);
/* Continues what upgrade_update() has begun. Call this on every tick. */
void upgrade_tick(struct upgrade *upgrade);
void upgrade_save(struct upgrade *upgrade);
/* Adopts a peer's setting if it is newer. */
void upgrade_on_peer_timer(struct upgrade *upgrade, const struct upgrade_timer *timer);
/* A new cluster has no older release to roll back to, so it does not wait. */
void upgrade_on_bootstrap(struct upgrade *upgrade);
/* Whether this node belongs to a new cluster that is about to reach the newest feature level. */
bool upgrade_is_bootstrapping(const struct upgrade *upgrade);
/* Whether a new cluster has yet to reach the newest feature level, and no node is known to require
 * a finalization. Unlike the above, this also holds while nodes are down. */
bool upgrade_is_automatic(const struct upgrade *upgrade);
/* See upgrade_remaining_ms(). */
int64_t upgrade_finalizes_in_ms(const struct upgrade *upgrade);
enum error_code upgrade_command(struct upgrade *upgrade, const struct level_request *request,
                                struct buffer *out, int version, struct error *error);
