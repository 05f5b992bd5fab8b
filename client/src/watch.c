/* Runs watches on the event loop. Each watch has a lane, or a connection if the node has no lanes,
 * and resumes on another node if that is lost. One log index can have many events. If only some
 * were delivered, the new node sends them all again, and the watch skips the duplicates. */
#include "client/src/watch.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/src/backoff.h"
#include "client/src/connection.h"
#include "client/src/errors.h"
#include "client/src/lane.h"
#include "client/src/project.h"
#include "client/src/topology.h"
#include "protocol/health/reason.h"

enum { RETRY_FIRST_MS = 20, RETRY_MAX_MS = 2000 };
/* A node without a leader holds a login for its whole request timeout. In its first pass over the
 * nodes, a resuming watch waits only this long for each. */
enum { RESUME_MS = 2000 };

void watch_unref(struct ikv_watch *watch) {
    if (atomic_fetch_sub(&watch->refs, 1) == 1) {
        project_unref(watch->project);
        pthread_cond_destroy(&watch->detached);
        client_unref(watch->client);
        free(watch);
    }
}

/* --- event delivery --------------------------------------------------------------------------- */

static bool is_closing(struct ikv_watch *watch) {
    pthread_mutex_lock(&watch->client->mutex);
    bool closing = watch->is_closing;
    pthread_mutex_unlock(&watch->client->mutex);
    return closing;
}

static void deliver(struct ikv_watch *watch, const ikv_event *event) {
    if (!is_closing(watch)) {
        watch->client->has_run_callback = true;
        watch->callback(watch->data, event);
    }
}

static void deliver_index(struct ikv_watch *watch, enum ikv_event_type type, uint64_t index) {
    ikv_event event = {.type = (int)type, .index = index, .message = ""};
    deliver(watch, &event);
}

static void close_pipeline(struct ikv_watch *watch) {
    struct pipeline *pipeline = watch->pipeline;
    if (pipeline != NULL) {
        watch->pipeline = NULL;
        pipeline->watch = NULL;
        connection_fail_pipeline(pipeline, IKV_ERR_CLOSED, ikv_strerror(IKV_ERR_CLOSED));
    }
}

/* Delivers IKV_EVENT_END. The watch stays attached until the application closes it. */
static void end_watch(struct ikv_watch *watch, int error, const char *text) {
    if (watch->state == WATCH_ENDED) {
        return;
    }
    watch->state = WATCH_ENDED;
    timer_disarm(&watch->timer);
    ikv_event event = {
        .type = IKV_EVENT_END, .error = error, .index = watch->complete_index, .message = text};
    deliver(watch, &event);
    close_pipeline(watch);
}

/* --- connecting ------------------------------------------------------------------------------- */

static void retry(struct ikv_watch *watch) {
    ikv_client *client = watch->client;
    watch->state = WATCH_IDLE;
    watch->failures++;
    wheel_arm(&client->wheel, &watch->timer,
              client->now_ms +
                  backoff_ms(&client->prng, watch->failures, RETRY_FIRST_MS, RETRY_MAX_MS));
}

static void try_another_node(struct ikv_watch *watch) {
    watch->excluded_node = watch->pipeline->connection->node;
    close_pipeline(watch);
    retry(watch);
}

/* After a failure the nodes take turns. Always choosing the best other node would alternate between
 * two nodes, which may be on the same side of a partition. */
static struct node *next_node(const struct ikv_watch *watch) {
    ikv_client *client = watch->client;
    unsigned last = 0;
    while (last < client->n_nodes && client->nodes[last] != watch->excluded_node) {
        last++;
    }
    for (unsigned i = 1; last < client->n_nodes && i < client->n_nodes; i++) {
        struct node *node = client->nodes[(last + i) % client->n_nodes];
        if (node_is_usable(node)) {
            return node;
        }
    }
    return node_pick(client, watch->excluded_node);
}

static void put(const struct ikv_watch *watch, size_t argc, const ikv_bytes *argv) {
    struct pipeline *pipeline = watch->pipeline;
    struct lane *lane = lane_of(pipeline);
    if (!request_append_command(&pipeline->out, argc, argv)) {
        connection_fail_pipeline(pipeline, IKV_ERR_NOMEM, "out of memory while creating a watch");
    } else if (lane != NULL) {
        lane_schedule(lane);
    } else {
        connection_mark_dirty(pipeline->connection);
    }
}

static void authorise(struct ikv_watch *watch) {
    const struct identity *identity = watch->project->identity;
    bool by_auth = watch->lacks_project_use || identity->token != NULL;
    const char *token = identity->token != NULL ? identity->token : "-";
    ikv_bytes auth[] = {ikv_text("AUTH"), ikv_text(identity->name), ikv_text(token)};
    ikv_bytes use[] = {ikv_text("PROJECT"), ikv_text("USE"), ikv_text(identity->name)};
    watch->state = WATCH_AUTHORISING;
    put(watch, 3, by_auth ? auth : use);
}

static void send_watchkeys(struct ikv_watch *watch) {
    char index[24];
    ikv_bytes argv[5] = {ikv_text("WATCHKEYS"), watch->prefix, ikv_text("FROM"), {index, 0}};
    argv[3].size =
        (size_t)snprintf(index, sizeof index, "%llu", (unsigned long long)watch->complete_index);
    watch->state = WATCH_STARTING;
    size_t argc = watch->resumes ? 4 : 2;
    if (!watch->lacks_eviction) {
        argv[argc++] = ikv_text("EVICTED");
    }
    put(watch, argc, argv);
}

static void select_database(struct ikv_watch *watch) {
    char number[16];
    if (watch->project->database == 0) {
        send_watchkeys(watch);
        return;
    }
    snprintf(number, sizeof number, "%d", watch->project->database);
    watch->state = WATCH_SELECTING;
    put(watch, 2, (const ikv_bytes[]){ikv_text("SELECT"), ikv_text(number)});
}

/* A lane is opened even before the handshake has shown whether the node supports lanes. */
static void start_at(struct ikv_watch *watch, struct node *node) {
    struct connection *shared = connection_get(node, PURPOSE_CONTROL);
    watch->state = WATCH_CONNECTING;
    watch->lacks_eviction = false;
    if (shared != NULL && connection_lacks_lanes(shared)) {
        struct connection *own = connection_new_watch(node, watch);
        watch->pipeline = own != NULL ? &own->pipeline : NULL;
    } else if (shared != NULL) {
        watch->pipeline = lane_new_watch(shared, watch, watch->project);
    }
    if (watch->pipeline == NULL) {
        watch->excluded_node = node;
        retry(watch);
    } else if (lane_of(watch->pipeline) != NULL) {
        send_watchkeys(watch);
    }
}

static void begin(struct ikv_watch *watch) {
    ikv_client *client = watch->client;
    topology_offer_project(watch->project);
    if (!client->topology.known && !client->topology.unsupported) {
        client->needs_topology_refresh = true;
    }
    struct node *node = next_node(watch);
    if (node == NULL) {
        retry(watch);
        return;
    }
    if (watch->resumes && watch->failures < client->n_nodes) {
        wheel_arm(&client->wheel, &watch->timer, client->now_ms + RESUME_MS);
    }
    start_at(watch, node);
}

static void fire(struct timer *timer, uint64_t now_ms) {
    struct ikv_watch *watch = LIST_ENTRY(timer, struct ikv_watch, timer);
    (void)now_ms;
    if (watch->pipeline != NULL) {
        try_another_node(watch);
    } else {
        begin(watch);
    }
}

void watch_on_connected(struct ikv_watch *watch) {
    authorise(watch);
}

void watch_lost(struct ikv_watch *watch) {
    const struct connection *connection = watch->pipeline->connection;
    watch->pipeline = NULL;
    if (connection_lacks_lanes(connection)) {
        start_at(watch, connection->node);
        return;
    }
    watch->excluded_node = connection->node;
    if (watch->state == WATCH_ENDED) {
        return;
    }
    if (connection->error == IKV_ERR_AUTH) {
        end_watch(watch, connection->error, connection->error_text);
    } else {
        retry(watch);
    }
}

/* --- events ----------------------------------------------------------------------------------- */

static void fail_protocol(struct ikv_watch *watch, const char *text) {
    connection_fail_pipeline(watch->pipeline, IKV_ERR_PROTOCOL, text);
}

static void on_start_reply(struct ikv_watch *watch, const ikv_value *value) {
    int64_t index;
    if (value->type != IKV_ARRAY || value->size != 3 ||
        !value_is_text(&value->elements[0], "watchkeys") ||
        !value_number(&value->elements[2], &index) || index < 0) {
        fail_protocol(watch, "unexpected reply to WATCHKEYS");
        return;
    }
    if (!watch->resumes) {
        watch->complete_index = (uint64_t)index;
        watch->partial_index = 0;
        watch->n_delivered = 0;
    }
    timer_disarm(&watch->timer);
    watch->resumes = true;
    watch->state = WATCH_RUNNING;
    watch->failures = 0;
    watch->n_without_history = 0;
    watch->excluded_node = NULL;
    watch->n_to_skip = watch->n_delivered;
    deliver_index(watch, IKV_EVENT_READY, watch->complete_index);
}

static void on_progress(struct ikv_watch *watch, uint64_t index) {
    if (index > watch->complete_index) {
        watch->complete_index = index;
    }
    /* A node that lags has yet to repeat the events that were delivered for `partial_index`. */
    if (index >= watch->partial_index) {
        watch->partial_index = 0;
        watch->n_delivered = 0;
        watch->n_to_skip = 0;
    }
    deliver_index(watch, IKV_EVENT_PROGRESS, watch->complete_index);
}

static void on_change(struct ikv_watch *watch, uint64_t index, const ikv_value *kind,
                      const ikv_value *key) {
    if (index <= watch->complete_index) {
        return; /* already delivered */
    }
    if (index != watch->partial_index) {
        if (watch->partial_index > watch->complete_index) {
            watch->complete_index = watch->partial_index;
        }
        watch->partial_index = index;
        watch->n_delivered = 0;
        watch->n_to_skip = 0;
    }
    if (watch->n_to_skip > 0) {
        watch->n_to_skip--;
        return;
    }
    watch->n_delivered++;
    ikv_event event = {.type = IKV_EVENT_CHANGE,
                       .index = index,
                       .kind = {kind->data, kind->size},
                       .key = {key->data, key->size},
                       .message = ""};
    deliver(watch, &event);
}

static void on_event(struct ikv_watch *watch, const ikv_value *value) {
    int64_t index;
    if (value->type != IKV_ARRAY || value->size != 4 ||
        !value_is_text(&value->elements[0], "event") ||
        !value_number(&value->elements[1], &index) || index < 0 ||
        value->elements[2].type != IKV_STRING || value->elements[3].type != IKV_STRING) {
        fail_protocol(watch, "malformed WATCHKEYS event");
        return;
    }
    if (value_is_text(&value->elements[2], "progress")) {
        on_progress(watch, (uint64_t)index);
    } else {
        on_change(watch, (uint64_t)index, &value->elements[2], &value->elements[3]);
    }
}

/* Handles -GONE, which means that the node no longer has the required history. Tries the other
 * nodes, and reports a gap if none has it. */
static void on_history_gone(struct ikv_watch *watch) {
    ikv_client *client = watch->client;
    bool was_running = watch->state == WATCH_RUNNING;
    watch->n_without_history += was_running ? 0 : 1;
    watch->excluded_node = watch->pipeline->connection->node;
    close_pipeline(watch);
    if (watch->n_without_history >= client->n_nodes) {
        watch->n_without_history = 0;
        watch->resumes = false;
        deliver_index(watch, IKV_EVENT_GAP, watch->complete_index);
    }
    retry(watch);
}

static void on_error_reply(struct ikv_watch *watch, const ikv_value *value) {
    struct error_class classified = error_classify(value);
    if (value_has_prefix(value, "GONE")) {
        on_history_gone(watch);
    } else if (reason_of(value->data) == REASON_NO_PROJECT_COMMAND) {
        watch->lacks_project_use = true;
        authorise(watch);
    } else if (watch->state == WATCH_STARTING && !watch->lacks_eviction &&
               value_has_prefix(value, "ERR")) {
        watch->lacks_eviction = true;
        send_watchkeys(watch);
    } else if (classified.action == ERROR_FINAL) {
        end_watch(watch, classified.error, value->data);
    } else {
        try_another_node(watch);
    }
}

void watch_on_reply(struct ikv_watch *watch, const ikv_value *value) {
    if (value->type == IKV_ERROR) {
        on_error_reply(watch, value);
        return;
    }
    switch (watch->state) {
    case WATCH_AUTHORISING:
        select_database(watch);
        return;
    case WATCH_SELECTING:
        send_watchkeys(watch);
        return;
    case WATCH_STARTING:
        on_start_reply(watch, value);
        return;
    case WATCH_RUNNING:
        on_event(watch, value);
        return;
    default:
        fail_protocol(watch, "unsolicited reply");
        return;
    }
}

/* --- open and close requests ------------------------------------------------------------------ */

static void attach(ikv_client *client, struct ikv_watch *watch) {
    watch->is_attached = true;
    timer_init(&watch->timer, fire);
    list_push(&client->watches, &watch->link);
    wheel_arm(&client->wheel, &watch->timer, client->now_ms);
}

static void detach(ikv_client *client, struct ikv_watch *watch) {
    timer_disarm(&watch->timer);
    watch->state = WATCH_ENDED;
    close_pipeline(watch);
    list_remove(&watch->link);
    pthread_mutex_lock(&client->mutex);
    list_remove(&watch->pending_link);
    watch->is_detached = true;
    client->n_watches--;
    watch->project->identity->n_watches--;
    pthread_cond_broadcast(&watch->detached);
    pthread_mutex_unlock(&client->mutex);
    watch_unref(watch);
}

static struct ikv_watch *pop_pending(ikv_client *client, bool *closing) {
    struct ikv_watch *watch = NULL;
    pthread_mutex_lock(&client->mutex);
    if (!list_empty(&client->pending_watches)) {
        watch = LIST_ENTRY(list_first(&client->pending_watches), struct ikv_watch, pending_link);
        list_remove(&watch->pending_link);
        *closing = watch->is_closing;
    }
    pthread_mutex_unlock(&client->mutex);
    return watch;
}

void watch_process_pending(ikv_client *client) {
    struct ikv_watch *watch;
    bool closing;
    while ((watch = pop_pending(client, &closing)) != NULL) {
        if (!watch->is_attached) {
            attach(client, watch);
        }
        if (closing) {
            detach(client, watch);
        }
    }
}

void watch_end_all(ikv_client *client) {
    watch_process_pending(client);
    LIST_DRAIN(struct ikv_watch, watch, &client->watches, link) {
        end_watch(watch, IKV_ERR_CLOSED, ikv_strerror(IKV_ERR_CLOSED));
        detach(client, watch);
    }
}
