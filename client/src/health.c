#include "client/src/health.h"

#include <stdio.h>

#include "client/src/connection.h"
#include "client/src/lane.h"

enum {
    WATCH_SILENCE_MS = 6000, /* the server sends a progress event every 5 s */
    /* TCP keepalive notices a dead peer within this time, unless the machine was frozen. */
    SUSPECT_AFTER_MS = 30000,
    BACKLOG_MIN_BYTES = 16 * 1024
};

/* --- progress --------------------------------------------------------------------------------- */

void health_on_input(struct connection *connection) {
    ikv_client *client = connection->client;
    connection->health.progress_ms = client->now_ms;
    /* A process that was frozen reads input that may have arrived long ago. */
    connection->health.heard_at_age_ms = client->previous_age_ms;
    connection->health.is_suspect = false;
    list_splice_tail(&client->to_route, &connection->awaiting_sign_of_life);
}

/* The kernel of a stopped node still acknowledges input, so only a backlog that advances counts.
 * Such a node cannot keep one advancing, because its receive buffer fills up. */
static void note_upload_progress(struct connection *connection) {
    struct health *health = &connection->health;
    size_t backlog = socket_unacknowledged_bytes(connection);
    int64_t delivered = (int64_t)connection->written_bytes - (int64_t)backlog;
    if (health->backlog_bytes >= BACKLOG_MIN_BYTES && delivered > health->delivered_bytes) {
        health->progress_ms = connection->client->now_ms;
    }
    health->backlog_bytes = backlog;
    health->delivered_bytes = delivered;
}

/* --- probes ----------------------------------------------------------------------------------- */

static bool has_progressed_during_probe(struct connection *connection) {
    note_upload_progress(connection);
    return connection->health.progress_ms > connection->node->probed_ms;
}

static void on_probe_reply(void *data, ikv_reply *reply) {
    struct node *node = data;
    struct list_node *connections = &node->client->connections;
    int error = ikv_reply_error(reply);
    char text[CLIENT_TEXT_SIZE];
    node->probing = false;
    if (error == IKV_ERR_CLOSED || error == IKV_OK || error == IKV_ERR_AUTH ||
        error == IKV_ERR_BUSY) {
        return; /* even a refusal proves that the node is alive */
    }
    struct connection *control = node->connections[PURPOSE_CONTROL];
    if (control != NULL && has_progressed_during_probe(control)) {
        return; /* the probe is behind other traffic on a slow link */
    }
    snprintf(text, sizeof text, "%.120s does not answer: %.100s", node->name,
             ikv_reply_message(reply));
    node_record_failure(node, error, false, text);
    LIST_EACH_SAFE(struct connection, connection, connections, link) {
        if (connection->node == node && !has_progressed_during_probe(connection)) {
            connection_fail(connection, error, text);
        }
    }
}

/* Pings the node over the control connection, because a connection has gone silent. */
static void probe(struct node *node) {
    ikv_client *client = node->client;
    ikv_bytes argv[] = {ikv_text("PING")};
    struct request *request =
        node->probing || client->stopping ? NULL : request_new_control(node, NULL, 1, argv);
    if (request == NULL) {
        return;
    }
    node->probing = true;
    node->probed_ms = client->now_ms;
    request_submit_internal(client, request, client->options.probe_ms, on_probe_reply, node);
}

/* A lane that is silent while others are not fails alone, and needs no probe. */
static void check_pipeline(struct pipeline *pipeline, enum purpose purpose, uint64_t now_ms) {
    struct connection *connection = pipeline->connection;
    ikv_client *client = connection->client;
    uint64_t silence_ms = now_ms - pipeline->silent_since_ms;
    uint64_t socket_silence_ms = now_ms - connection->health.progress_ms;
    uint64_t probe_after_ms =
        client->options.probe_ms + (pipeline->watch != NULL ? WATCH_SILENCE_MS : 0);
    if (pipeline_in_flight(pipeline) == 0 && pipeline->watch == NULL) {
        return;
    }
    if (pipeline == &connection->pipeline && socket_silence_ms < silence_ms) {
        silence_ms = socket_silence_ms;
    }
    if (silence_ms >= client->options.stall_ms) {
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text, "%.120s has not replied for %llu ms", connection->node->name,
                 (unsigned long long)silence_ms);
        connection_fail_pipeline(socket_silence_ms >= silence_ms ? &connection->pipeline : pipeline,
                                 IKV_ERR_TIMEOUT, text);
    } else if (silence_ms >= probe_after_ms && purpose != PURPOSE_CONTROL) {
        client->needs_topology_refresh = true; /* the node may be waiting for a new leader */
        if (socket_silence_ms >= client->options.probe_ms) {
            probe(connection->node);
        }
    }
}

void health_check(struct connection *connection) {
    ikv_client *client = connection->client;
    uint64_t now_ms = client->now_ms;
    if (connection->health.is_suspect) {
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text, "%.120s does not answer on a connection that was idle",
                 connection->node->name);
        connection_fail(connection, IKV_ERR_TIMEOUT, text);
        return;
    }
    note_upload_progress(connection);
    wheel_arm(&client->wheel, &connection->timer, now_ms + client->options.probe_ms);
    lanes_close_unused(connection);
    check_pipeline(&connection->pipeline, connection->purpose, now_ms);
    HASH_EACH(struct lane, lane, &connection->lanes.by_id, id_node) {
        check_pipeline(&lane->pipeline, lane->purpose, now_ms);
        if (connection->state == CONNECTION_CLOSED) {
            return;
        }
    }
}

/* --- idle connections ------------------------------------------------------------------------- */

static bool put_ping(struct connection *connection) {
    static const char *const ping[] = {"PING"};
    if (connection_is_multiplexed(connection)) {
        return lanes_put_ping(connection);
    }
    connection_mark_dirty(connection);
    return pipeline_put_internal(&connection->pipeline, ENTRY_SETTING, 0, 1, ping);
}

/* The ordinary checks cover a connection that has been silent because it is busy. */
static bool has_been_idle(const struct connection *connection) {
    return connection->state == CONNECTION_READY &&
           connection->client->age_ms >= connection->health.heard_at_age_ms + SUSPECT_AFTER_MS &&
           socket_unacknowledged_bytes(connection) < BACKLOG_MIN_BYTES &&
           pipeline_in_flight(&connection->pipeline) == 0;
}

bool health_holds_request(struct connection *connection, struct request *request) {
    ikv_client *client = connection->client;
    if (!connection->health.is_suspect && has_been_idle(connection)) {
        if (!put_ping(connection)) {
            connection_fail(connection, IKV_ERR_NOMEM, "out of memory while queueing requests");
            request_on_connection_lost(request, false, connection->error, connection->error_text);
            return true;
        }
        connection->health.is_suspect = true;
        wheel_arm(&client->wheel, &connection->timer, client->now_ms + client->options.probe_ms);
    }
    if (!connection->health.is_suspect || (request->retry_safe && !request->is_write)) {
        return false;
    }
    request_wait(request, &connection->awaiting_sign_of_life);
    return true;
}
