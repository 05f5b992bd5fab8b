#include "client/src/tunnel.h"

#include "client/src/connection.h"
#include "client/src/request.h"

enum { IDENTIFY_RETRY_MS = 1000 };

static void note_identity(void *data, ikv_reply *reply) {
    struct node *seed = data; /* seeds live as long as the client */
    const ikv_value *self =
        ikv_reply_error(reply) == IKV_OK ? value_field(ikv_reply_value(reply), "self") : NULL;
    bool is_connected = (seed->ready & (1U << PURPOSE_CONTROL)) != 0;
    int64_t id;
    seed->tunnel.is_identifying = false;
    if (is_connected && self != NULL && value_number(self, &id) && id > 0 && id <= UINT32_MAX) {
        seed->tunnel.member_id = (uint32_t)id;
    } else {
        seed->tunnel.next_identify_ms = seed->client->now_ms + IDENTIFY_RETRY_MS;
    }
}

/* Asks which member the seed leads to, unless that is known or was asked recently. */
static void identify(struct node *seed) {
    ikv_client *client = seed->client;
    if (seed->tunnel.member_id != 0 || seed->tunnel.is_identifying || !node_is_usable(seed) ||
        client->now_ms < seed->tunnel.next_identify_ms || client->stopping) {
        return;
    }
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("TOPOLOGY")};
    struct request *request = request_new_control(seed, client->topology_project, 2, words);
    if (request == NULL) {
        return;
    }
    seed->tunnel.is_identifying = true;
    request_submit_internal(client, request, client->options.connect_timeout_ms, note_identity,
                            seed);
}

struct node *tunnel_choose(struct node *member) {
    ikv_client *client = member->client;
    struct node *found = NULL;
    bool is_identifying = false;
    for (unsigned i = 0; i < client->n_nodes && member->id != 0; i++) {
        struct node *seed = client->nodes[i];
        bool leads_there = seed->tunnel.member_id == member->id;
        if (leads_there && seed->tunnel.is_in_use) {
            return seed; /* a series of commands, such as a backup, must keep its connection */
        }
        if (seed->is_seed && !seed->is_member && !member->has_connected) {
            identify(seed);
            is_identifying = is_identifying || seed->tunnel.is_identifying;
            found = leads_there ? seed : found;
        }
    }
    if (found != NULL) {
        found->tunnel.is_in_use = true;
        return found;
    }
    if (is_identifying) {
        connection_start_in_background(member);
        return NULL;
    }
    return member;
}

void tunnel_retry_members(ikv_client *client) {
    if (!node_only_seeds_work(client)) {
        return;
    }
    for (unsigned i = 0; i < client->n_nodes; i++) {
        if (client->nodes[i]->is_member) {
            connection_start_in_background(client->nodes[i]);
        }
    }
}
