#include "node/connections/session_lifetime.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/sessions/blocking/consumer.h"
#include "node/sessions/call.h"
#include "node/sessions/limits.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/monitors.h"
#include "node/sessions/pubsub/drain.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/state/memory.h"
#include "node/sessions/tracking/redirect_target.h"
#include "node/sessions/tracking/tracking.h"

void session_host_init(struct session_host *host, const struct session_limits *limits,
                       const struct session_port *port) {
    ASSERT(limits->n_shards > 0 && limits->max_pipeline > 0 && limits->max_output > 0);
    *host = (struct session_host){.limits = *limits, .port = *port};
    host->unsplit.n_bootstrap_shards = limits->n_shards;
    list_init(&host->sessions);
    list_init(&host->backlogged);
    list_init(&host->reply_waiters);
    for (unsigned i = 0; i < RENDERING_QUEUES; i++) {
        list_init(&host->renderings[i]);
    }
    list_init(&host->watches);
    list_init(&host->drains);
    list_init(&host->monitors);
}

static struct session *allocate(struct session_host *host, void (*wake)(void *data), void *data) {
    uint64_t max_value = host->limits.max_value;
    const struct resp_limits limits = {
        .max_args = LIMIT_LONG_COMMAND_ARGS,
        .max_bulk = (size_t)(max_value > LIMIT_KEY_SIZE ? max_value : LIMIT_KEY_SIZE),
        .max_request = (size_t)max_value + SESSION_REQUEST_SLACK,
        .max_inline = LIMIT_RESP_INLINE,
    };
    struct session *session = mem_zalloc(1, sizeof *session);
    session->host = host;
    session->wake = wake;
    session->wake_data = data;
    session->id = ++host->last_id;
    session_set_defaults(session);
    session->since_ms = host->port.now_ms(host->port.data);
    session->active_ms = session->since_ms;
    session->input.parser = resp_parser_new(&limits);
    session->ops.read_window = SESSION_READ_WINDOW;
    list_init(&session->replies.slots);
    list_init(&session->ops.order.reads);
    reply_memory_init(session);
    list_push(&host->sessions, &session->link);
    host->n_sessions++;
    session_memory_open(session);
    return session;
}

struct session *session_new(struct session_host *host, const char *peer, const char *local,
                            void (*wake)(void *data), void *data) {
    struct session *session = allocate(host, wake, data);
    snprintf(session->peer, sizeof session->peer, "%s", peer);
    snprintf(session->local, sizeof session->local, "%s", local);
    host->stats.connections++;
    return session;
}

struct session *session_new_lane(struct session *parent, void (*wake)(void *data), void *data) {
    const struct session_access *access = &parent->access;
    struct session *lane = allocate(parent->host, wake, data);
    memcpy(lane->peer, parent->peer, sizeof lane->peer);
    memcpy(lane->local, parent->local, sizeof lane->local);
    lane->parent = parent;
    lane->usage.is_connection_exempt = true;
    if (access->role >= ROLE_SERVICE) {
        session_access_set_role(&lane->access, access->role, access->credential,
                                access->credential_id);
    }
    parent->multiplexing->n_lanes++;
    parent->host->n_lanes++;
    return lane;
}

static void end_multiplexing(struct session *session) {
    if (session->parent != NULL) {
        session->parent->multiplexing->n_lanes--;
        session->host->n_lanes--;
        buffer_free(&session->context_error);
    } else if (session->multiplexing != NULL) {
        ASSERT(session->multiplexing->n_lanes == 0);
        token_cache_free(&session->multiplexing->tokens);
        mem_free(session->multiplexing);
    }
}

void session_free(struct session *session) {
    ASSERT(!session->running);
    struct session_host *host = session->host;
    if (session->consumer != NULL) { /* The transport has not reported what it has written. */
        consumer_close(session, session->replies.unsent, DELIVERY_UNKNOWN);
    }
    session_abandon_operations(session);
    redirect_target_end(session);
    tracking_end(session);
    drain_cancel(session);
    subscriptions_free(session);
    monitor_end(session);
    list_remove(&session->link);
    ASSERT(host->n_sessions > 0);
    host->n_sessions--;
    reply_memory_free(session);
    session_memory_close(session);
    resp_parser_free(session->input.parser);
    transaction_end(&session->transaction);
    output_free(&session->replies.output);
    session_limits_leave(session);
    meter_release(&session->usage.meter);
    session_access_free(&session->access);
    mem_free(session->consistency.seen);
    end_multiplexing(session);
    mem_free(session);
    if (host->n_sessions == 0) {
        session_host_free_spares(host);
    }
}
