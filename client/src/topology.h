/* Who is in the cluster and who leads which shard: asked for, read, kept. */
#pragma once

#include "client/src/request.h"
#include "client/src/url.h"

struct topology_node {
    uint32_t id;
    struct url_seed address;
};

void topology_init(ikv_client *client);
/* Wants a new one if the last is older than the options want it. */
void topology_tick(ikv_client *client);
/* Asks when that is wanted, as soon as it may. */
void topology_turn(ikv_client *client);
/* Has the request routed again once there is a topology; ends it when there will be none. */
void topology_wait(struct request *request);
/* The shard's leader was named: by a topology, or a node that sent a request on. 0: it has none. */
void topology_set_leader(ikv_client *client, unsigned shard, uint32_t id);
/* The reply to ikv_topology(). */
void topology_answer(struct request *request);
/* Fills `topology` and `nodes` from a reply; false when it is not one, or without memory: then
 * nothing is to be freed. Pure. */
bool topology_parse(const ikv_value *value, struct topology *topology,
                    struct topology_node nodes[CLIENT_NODES], unsigned *n_nodes);
void topology_free(struct topology *topology);
