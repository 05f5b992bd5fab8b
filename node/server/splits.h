/* Splits at this node: docs/splits.md.
 *
 * splits.c learns of them, takes new shards up, and carries a planned one through;
 * split_policy.c plans those that happen by themselves. */
#pragma once

#include "node/server/state.h"

/* splits.c */
/* At the start: the shards that came from splits, as far as this node's databases tell. */
enum error_code server_open_splits(struct server *server, struct error *error);
/* A replica has applied entries or a snapshot: before anybody else hears of it, and after. */
void server_learn_splits(struct server *server, unsigned shard);
void server_note_births(struct server *server);
/* Somebody knows that this split has happened. False: this node does not know what it is yet. */
bool server_learn_split(struct server *server, unsigned child, uint64_t index);
/* PEER_MESSAGE_SPLITS has the list, encoded. For a follower that gets no snapshot because of a
 * split: the child may need its vote, and shard 0 cannot tell it when that is the parent. */
void server_tell_splits(struct server *server, uint64_t to);
bool server_receive_splits(struct server *server, struct slice list); /* false: malformed */
/* See shard_port. */
bool server_splits_soon(void *data);
char *server_child_path(void *data, struct slice entry, struct slice config);
/* With every tick. */
void server_update_splits(struct server *server, uint64_t now_ms);

/* The shard's members have to stay as they are: too few of them may have the child's state yet. */
bool server_is_splitting(const struct server *server, unsigned shard);
/* False: a snapshot up to this entry would take from a voter what it makes the child of; or the
 * shard is so new that the follower is about to make it by itself. */
bool server_may_send_state(const struct server *server, unsigned shard, uint64_t index);

/* Gives a shard a command of numbers; one at a time. `done` is not called when the node stops. */
void server_ask(struct server *server, struct server_question *question, unsigned shard,
                enum command_kind kind, const uint64_t *numbers, unsigned n);

/* split_policy.c; twice a second. */
void server_consider_splits(struct server *server, uint64_t now_ms);

/* server.c: makes all that the node has for one more shard, whose group is not started. */
enum error_code server_add_shard(struct server *server, struct error *error);
