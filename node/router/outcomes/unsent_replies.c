#include "node/router/outcomes/unsent_replies.h"

#include "base/assert.h"
#include "base/mem.h"

struct held_reply {
    struct list_node link;
    enum peer_priority priority;
    struct peer_message message; /* refers to the next two fields */
    struct payload *attachment;
    uint8_t header[];
};

struct slow_gateway {
    struct list_node link;
    uint64_t node;
    struct list_node replies;
};

void unsent_replies_init(struct unsent_replies *unsent, const struct router_port *port) {
    *unsent = (struct unsent_replies){.port = port};
    list_init(&unsent->gateways);
}

static struct slow_gateway *find_gateway(const struct unsent_replies *unsent, uint64_t node) {
    LIST_EACH(struct slow_gateway, gateway, &unsent->gateways, link) {
        if (gateway->node == node) {
            return gateway;
        }
    }
    return NULL;
}

bool unsent_replies_exist(const struct unsent_replies *unsent, uint64_t node) {
    return find_gateway(unsent, node) != NULL;
}

static uint64_t memory_of(const struct held_reply *reply) {
    return sizeof *reply + reply->message.header.size +
           (reply->attachment != NULL ? reply->attachment->size : 0);
}

static struct held_reply *copy_reply(enum peer_priority priority,
                                     const struct peer_message *message) {
    ASSERT(message->n_attachments <= 1);
    struct held_reply *reply = mem_alloc(sizeof *reply + message->header.size);
    *reply = (struct held_reply){.priority = priority, .message = *message};
    memcpy(reply->header, message->header.data, message->header.size);
    reply->message.header.data = reply->header;
    if (message->n_attachments > 0) {
        reply->attachment = payload_ref(message->attachments[0]);
        reply->message.attachments = &reply->attachment;
    }
    return reply;
}

void unsent_replies_send(struct unsent_replies *unsent, uint64_t node, enum peer_priority priority,
                         const struct peer_message *message) {
    const struct router_port *port = unsent->port;
    struct slow_gateway *gateway = find_gateway(unsent, node);
    if ((gateway == NULL && port->send(port->data, node, priority, message)) ||
        port->link_epoch(port->data, node) == 0 || unsent->bytes >= UNSENT_REPLIES_BYTES) {
        return;
    }
    if (gateway == NULL) {
        gateway = mem_zalloc(1, sizeof *gateway);
        gateway->node = node;
        list_init(&gateway->replies);
        list_push(&unsent->gateways, &gateway->link);
    }
    struct held_reply *reply = copy_reply(priority, message);
    list_push(&gateway->replies, &reply->link);
    unsent->bytes += memory_of(reply);
}

/* Frees the gateway unless its queue fills up again. */
static void drain(struct unsent_replies *unsent, struct slow_gateway *gateway, bool sends) {
    const struct router_port *port = unsent->port;
    LIST_EACH_SAFE(struct held_reply, reply, &gateway->replies, link) {
        if (sends && !port->send(port->data, gateway->node, reply->priority, &reply->message)) {
            return;
        }
        unsent->bytes -= memory_of(reply);
        list_remove(&reply->link);
        payload_unref(reply->attachment);
        mem_free(reply);
    }
    list_remove(&gateway->link);
    mem_free(gateway);
}

void unsent_replies_flush(struct unsent_replies *unsent) {
    LIST_EACH_SAFE(struct slow_gateway, gateway, &unsent->gateways, link) {
        drain(unsent, gateway, unsent->port->link_epoch(unsent->port->data, gateway->node) != 0);
    }
}

void unsent_replies_free(struct unsent_replies *unsent) {
    LIST_EACH_SAFE(struct slow_gateway, gateway, &unsent->gateways, link) {
        drain(unsent, gateway, false);
    }
}

unsigned unsent_replies_check(const struct unsent_replies *unsent) {
    uint64_t bytes = 0;
    unsigned n = 0;
    LIST_EACH(const struct slow_gateway, gateway, &unsent->gateways, link) {
        ASSERT(!list_empty(&gateway->replies) && find_gateway(unsent, gateway->node) == gateway);
        LIST_EACH(const struct held_reply, reply, &gateway->replies, link) {
            bytes += memory_of(reply);
            n++;
        }
    }
    ASSERT(unsent->bytes == bytes);
    return n;
}
