#include "tests/sim/workloads/counters.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/scenario.h"
#include "tests/sim/workloads/worker.h"

enum { THINK_MS = 250, PADDING_BYTES = 3000, PADDING_KEYS = 64 };

enum client_state { IDLE, CONNECTING, READING, INCREMENTING, PADDING };

/* Each client is the only writer of its counter. */
static struct counter_client {
    struct line *line;
    unsigned node;
    uint64_t starts; /* identifies the process that the line is connected to */
    char project[16];
    enum client_state state;
    enum client_state required; /* the request that has to succeed next, or IDLE */
    uint64_t value;             /* in the latest reply */
    uint64_t n_uncertain; /* increments with an unknown outcome that `value` may not include */
    bool has_progressed;
} clients[SIM_NODES * SIM_SHARDS];

static unsigned n_clients;
static uint64_t term_sums[SIM_NODES + 1];
static bool may_lose;
static bool adds_padding;
static bool has_stopped;
static uint64_t n_checked;

static void send_request(void *data) {
    struct counter_client *client = data;
    if (has_stopped || client->state != IDLE) {
        return;
    }
    if (!line_is_open(client->line)) {
        client->state = CONNECTING;
        line_open(client->line, client->node);
        return;
    }
    if (adds_padding && client->required == IDLE && kernel_random(4) != 0) {
        client->state = PADDING;
        line_send(client->line, "SETRANGE padding%u %d x", (unsigned)kernel_random(PADDING_KEYS),
                  PADDING_BYTES);
        return;
    }
    client->state = client->required != IDLE ? client->required
                    : kernel_random(3) == 0  ? INCREMENTING
                                             : READING;
    line_send(client->line, "%s counter%u", client->state == READING ? "GET" : "INCR",
              (unsigned)(client - clients));
}

static void on_up(void *data) {
    struct counter_client *client = data;
    line_send(client->line, "AUTH %s any", client->project);
}

static void on_down(void *data) {
    struct counter_client *client = data;
    client->n_uncertain += client->state == INCREMENTING;
    client->state = IDLE;
}

static void check_value(struct counter_client *client, const struct reply_value *reply) {
    char text[200] = "";
    if (reply->kind != LINE_NIL) {
        snprintf(text, sizeof text, "%.*s", (int)reply->text.size, (const char *)reply->text.data);
    }
    uint64_t value = strtoull(text, NULL, 10);
    uint64_t least = client->value + (client->state == INCREMENTING);
    if (reply->kind == LINE_ERROR || value > least + client->n_uncertain ||
        (value < least && !may_lose)) {
        sim_fail("COUNTER %s at node %u is \"%s\", not from %" PRIu64 " to %" PRIu64,
                 client->project, client->node, text, least, least + client->n_uncertain);
    }
    client->n_uncertain -= value > least ? value - least : 0;
    client->value = value;
    client->has_progressed = true;
    if (client->required == client->state) {
        client->required = client->state == INCREMENTING ? READING : IDLE;
    }
    n_checked++;
}

static void on_reply(void *data, const struct reply_value *reply) {
    struct counter_client *client = data;
    if (client->state == CONNECTING) {
        if (!reply_equals(reply, "OK")) {
            line_close(client->line);
        }
    } else if (client->state == PADDING) {
        EXPECT(reply->kind == LINE_INTEGER || worker_is_refusal(reply));
    } else if (!worker_is_refusal(reply)) {
        check_value(client, reply);
    } else if (reply_has_error(reply, "UNCERTAIN")) {
        client->n_uncertain++;
    }
    client->state = IDLE;
}

static void on_timer(void *data) {
    struct counter_client *client = data;
    /* A host without power does not close its connections. */
    if (has_stopped || cluster_node(client->node)->starts != client->starts) {
        client->starts = cluster_node(client->node)->starts;
        line_close(client->line);
        on_down(client);
    } else {
        send_request(client);
    }
    if (!has_stopped) {
        kernel_at(kernel_now() + kernel_delay(THINK_MS * SIM_MS), NULL, on_timer, client);
    }
}

static unsigned shard_of(const struct counter_client *client) {
    return slot_map_owner(splits_known(), slot_of(slice_of(client->project)));
}

static bool has_client(unsigned node, unsigned shard) {
    for (unsigned i = 0; i < n_clients; i++) {
        if (clients[i].node == node && shard_of(&clients[i]) == shard) {
            return true;
        }
    }
    return false;
}

static void add_client(unsigned node, unsigned shard) {
    static const struct connection_callbacks events = {
        .up = on_up, .reply = on_reply, .down = on_down};
    struct counter_client *client = &clients[n_clients++];
    do {
        snprintf(client->project, sizeof client->project, "c%u",
                 (unsigned)kernel_random(UINT32_MAX));
    } while (shard_of(client) != shard);
    client->node = node;
    client->line = line_new(&events, client);
    on_timer(client);
}

void counters_start(void) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        for (unsigned k = 0; k < cluster_shards(); k++) {
            if (!has_client(id, k)) {
                add_client(id, k);
            }
        }
    }
}

void counters_observe(const struct node *node) {
    uint64_t sum = 0;
    for (unsigned k = 0; k < shards_count(node->server->shards); k++) {
        sum += group_term(group_of(node, k));
    }
    for (unsigned i = 0; i < n_clients && sum != term_sums[node->id]; i++) {
        if (clients[i].node == node->id) {
            kernel_at(kernel_now() + kernel_delay(200 * SIM_US), NULL, send_request, &clients[i]);
        }
    }
    term_sums[node->id] = sum;
}

void counters_allow_loss(bool is_allowed) {
    may_lose = is_allowed;
}

void counters_await_progress(void) {
    for (unsigned i = 0; i < n_clients; i++) {
        clients[i].has_progressed = false;
    }
    for (unsigned i = 0; i < n_clients; i++) {
        UNTIL((send_request(&clients[i]), clients[i].has_progressed));
    }
}

void counters_add_padding(void) {
    adds_padding = true;
}

void counters_require_service(uint64_t nodes, uint64_t within_ns) {
    uint64_t deadline = kernel_now() + within_ns;
    for (unsigned i = 0; i < n_clients; i++) {
        clients[i].required = (nodes >> clients[i].node & 1) != 0 ? INCREMENTING : IDLE;
    }
    for (struct counter_client *late = clients; late < clients + n_clients; run_for_ms(20)) {
        for (unsigned i = 0; i < n_clients; i++) {
            if (clients[i].required != IDLE) {
                send_request(&clients[i]);
            }
        }
        while (late < clients + n_clients && late->required == IDLE) {
            late++;
        }
        if (late < clients + n_clients && kernel_now() >= deadline) {
            sim_fail("LIVENESS no %s of shard %u succeeds through node %u, while node %u leads",
                     late->required == READING ? "read" : "write", shard_of(late), late->node,
                     cluster_leader(shard_of(late)));
        }
    }
}

uint64_t counters_stop(void) {
    has_stopped = true;
    return n_checked;
}
