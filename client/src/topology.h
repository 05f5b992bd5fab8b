/* Fetches, parses and caches the cluster's members and shard leaders. */
#pragma once

#include "client/src/request.h"
#include "client/src/url.h"

struct topology_node {
    uint32_t id;
    struct url_seed address;
};

void topology_init(ikv_client *client);
/* Requests a refresh if the cached topology is older than IKV_OPTION_TOPOLOGY_MS. */
void topology_tick(ikv_client *client);
/* Sends a topology query if a refresh was requested, or schedules it for the end of the backoff. */
void topology_refresh(ikv_client *client);
/* Queues the request until the topology is known, or fails it if no node can provide one. */
void topology_wait(struct request *request);
/* Records a shard's leader from a topology or a -MOVED reply. An `id` of 0 means no leader. */
void topology_set_leader(ikv_client *client, unsigned shard, uint32_t id);
/* Answers an ikv_topology() request from the cache, fetching the topology first if necessary. */
void topology_answer(struct request *request);
/* Parses a reply to CLUSTER TOPOLOGY. Returns false, with nothing to free, if the reply is
 * malformed or memory is exhausted. */
bool topology_parse(const ikv_value *value, struct topology *topology,
                    struct topology_node nodes[CLIENT_NODES_MAX], unsigned *n_nodes);
void topology_free(struct topology *topology);
/* Offers the token of a project that is in use, because topology queries need a login. */
void topology_offer_project(struct ikv_project *project);
