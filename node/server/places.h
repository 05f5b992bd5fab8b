/* Where the shards are, in a cluster with `replicas`: docs/placement.md.
 *
 * Shard 0's leader keeps the map in that group's configuration (map.c, by the rules of
 * placement.h). Each shard's leader brings its members there (members.c), and tells all nodes what
 * they are (leaders.c). By that a node finds the way to shards that it does not have, and gives up
 * those that have left it (replicas.c). */
#pragma once

#include "node/server/state.h"

enum { PLACES_PLANNING_MS = 50 }; /* for which the loop looks for moves in one go */

/* This node neither votes in the shard nor is a reader, and what it may have of it is not to be
 * gone by. Never so of shard 0. */
static inline bool server_is_far(const struct server *server, unsigned shard) {
    return shard_set_has(&server->places.far, shard);
}

/* map.c */
/* Fills places.map from shard 0's configuration and from what was heard. */
void server_read_map(struct server *server, uint64_t now_ms);
/* A copy with what has happened since, for mem_free(): an operator's next command may come sooner
 * than the next reading. */
struct placement *server_current_map(const struct server *server);
/* For shard 0's leader: the map with all that may begin now. NULL: there is to be none. */
const struct placement *server_next_map(struct server *server, uint64_t now_ms);
/* Voters of each shard by the map; 0: there is none. */
unsigned server_replicas(const struct server *server);
/* False: it has just come from a split, and nobody is to vote in it yet. */
bool server_map_knows(const struct server *server, unsigned shard);
/* The node is to vote in the shard. */
bool server_is_mapped(const struct server *server, unsigned shard, uint64_t id);
/* It leaves the cluster, and what it has cannot be counted on until then. */
bool server_is_void(const struct server *server, uint64_t id);
/* Refuses a change that would leave too few nodes for the shards. */
enum error_code server_check_places(const struct server *server, enum cluster_change kind,
                                    uint64_t id, struct error *error);
/* The shard's first configuration in a cluster that is restored, or founded with many shards;
 * *is_held: this node is in it. */
struct payload *server_restored_config(const struct config *config, unsigned shard, bool *is_held);

/* plan.c: CLUSTER PLAN, see session_port.write_plan. */
void server_write_plan(void *data, struct buffer *out, int version);
/* Why `replicas` of this node's file is not in force; false: it is, or may be now. */
bool server_wish_waits(const struct server *server, char *why, size_t size);

/* leaders.c */
/* Something happened to the shard here. */
void server_note_lead(struct server *server, unsigned shard);
/* Tells the others what this node leads and wishes: when there is news, and twice a second. */
void server_tell_leads(struct server *server);
/* False: malformed. */
bool server_receive_leads(struct server *server, uint64_t from, const struct peer_message *message);
/* What the shard's leader has said just now; NULL: none is heard. */
const struct server_lead *server_lead_of(const struct server *server, unsigned shard);
/* Who leads it as far as is known here, far or not; 0: nobody. */
uint64_t server_leader_of(const struct server *server, unsigned shard);
/* Of a member as its leader told. */
bool server_lead_has(const struct server_lead *lead, uint64_t id, bool as_voter);
/* NULL: the node has told nothing. */
const struct server_wish *server_wish_of(const struct server *server, uint64_t node);
/* It is not too long ago for somebody who is there. */
bool server_is_recent(const struct server *server, uint64_t heard_ms);

/* replicas.c */
/* Finds whether the shard is far, and tells the router where it is. */
void server_locate(struct server *server, unsigned shard);
/* All of the above that is due twice a second. */
void server_update_places(struct server *server, uint64_t now_ms);

/* far_feed.c */
void server_open_far_feed(struct server *server, unsigned shard);
/* Gives shards that came from a split their parents' subscribers and history, when it is time. */
void server_hand_over_feeds(struct server *server, uint64_t now_ms);
/* What waits for a feed goes on without. */
void server_close_far_feeds(struct server *server);
/* This node's replica has applied entries, or a snapshot. */
void server_feed_applied(struct server *server, unsigned shard, const struct shard_event *event);
/* See session_port.replica_is_whole and feed_is_far. */
bool server_feed_is_served(void *data, unsigned shard);
bool server_feed_is_far(void *data, unsigned shard);
/* Submits the operation once the feed of its shard is here, or its time is over. */
void server_await_feed(struct server *server, struct op *op);
void server_update_far_feeds(struct server *server, uint64_t now_ms);
/* A FOLLOW or EVENTS message. False: malformed. */
bool server_receive_feed(struct server *server, uint64_t from, const struct peer_message *message);
