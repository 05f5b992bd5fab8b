/* Drives a recovery from the node that receives CLUSTER RECOVER (docs/recovery.md). It keeps
 * nothing on disk: after a crash, a new plan continues from whatever the replicas have. Event loop
 * only. */
#pragma once

#include "node/cluster/recovery/participant.h"

struct coordinator;

struct coordinator *coordinator_new(const struct local_node *local, struct shards *shards,
                                    struct registry *registry, const struct fences *fences,
                                    struct participant *participant);
void coordinator_free(struct coordinator *coordinator);
/* Call this on every tick. */
void coordinator_update(struct coordinator *coordinator, uint64_t now_ms);
/* Handles PEER_MESSAGE_INVENTORY. Returns false if the message is malformed. */
bool coordinator_receive(struct coordinator *coordinator, uint64_t from, struct slice header);
/* Appends the RESP reply. ERROR_BUSY asks the client to repeat the command. */
enum error_code coordinator_command(struct coordinator *coordinator,
                                    const struct recover_request *request, struct buffer *out,
                                    int version, struct error *error);
