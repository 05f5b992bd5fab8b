/* Fills the change feed, from the local replica or from a remote one. While a remote shard has
 * subscribers here, the node long-polls the nearest replica for the events after its feed's index.
 * After a lost message or a change of replica, it simply repeats the poll.
 *
 * The relay also decides when a feed is stale: see feed_is_stale().
 *
 * Subscribers move to the child of a split before the feed passes the split's index. Event loop
 * only. */
#pragma once

#include "node/cluster/split/splitter.h"
#include "node/feed/feed.h"

struct relay;

struct relay *relay_new(const struct local_node *local, struct shards *shards,
                        struct registry *registry, const struct locator *locator,
                        struct splitter *splitter, struct router *router, struct feed *feed);
void relay_add_shard(struct relay *relay, unsigned shard);
/* Submits all operations that still wait for a feed. */
void relay_close(struct relay *relay);
void relay_update(struct relay *relay, uint64_t now_ms);
void relay_on_applied(struct relay *relay, unsigned shard, const struct shard_event *event);
void relay_on_replica_deleted(struct relay *relay, unsigned shard);
/* See session_port.replica_is_readable and session_port.feed_is_remote. */
bool relay_is_serving(const struct relay *relay, unsigned shard);
bool relay_must_wait(const struct relay *relay, unsigned shard);
/* Submits the operation once its shard's feed is available, or at its deadline. */
void relay_submit(struct relay *relay, struct op *op);
/* Handles FOLLOW and EVENTS. Returns false if the message is malformed. */
bool relay_receive(struct relay *relay, uint64_t from, const struct peer_message *message);
