#include "client/src/lane.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/src/project.h"

/* Reusing a lane saves both sides the work of setting up its context. */
enum { IDLE_LANES_MAX = 256, IDLE_LANE_MS = 1000 };

/* A larger window lets one lane put more data ahead of another lane's reply, and a smaller one
 * limits a lane's throughput. The window therefore grows with the round-trip time. */
enum { NEAR_WINDOW = 256 * 1024, WINDOW_BYTES_PER_MS = 32 * 1024 };

/* The server reads all lanes at once, and refuses what does not fit in its memory. Retries would
 * change the order, so a burst has to wait here instead. The server's largest window is
 * proportional to that memory. */
enum {
    BUDGET_WINDOWS = 16,
    BUDGET_LANES = 8, /* A lane starts no request once it has this fraction of the budget. */
    REQUEST_OVERHEAD_BYTES = 2048,
    EXEMPT_BYTES = 16 * 1024 /* A lane may have this much in flight, whatever the others do. */
};

static void append_frame(struct connection *connection, enum frame_kind kind, uint32_t id,
                         size_t size, const void *data) {
    struct text *out = &connection->pipeline.out;
    uint8_t header[FRAME_HEADER_SIZE];
    frame_encode_header(header, kind, id, size);
    if (!text_append(out, header, sizeof header) ||
        (data != NULL && !text_append(out, data, size))) {
        connection->lanes.lacks_memory = true;
    }
    connection_mark_dirty(connection);
}

static void write_frame(const struct lane *lane, enum frame_kind kind, size_t size,
                        const void *data) {
    append_frame(lane->pipeline.connection, kind, (uint32_t)lane->id_node.hash, size, data);
}

/* --- states ----------------------------------------------------------------------------------- */

static void set_state(struct lane *lane, enum lane_state state) {
    struct connection *connection = lane->pipeline.connection;
    struct lanes *lanes = &connection->lanes;
    if (lane->state == state) {
        return;
    }
    lanes->n_idle -= lane->state == LANE_IDLE;
    lane->state = state;
    list_remove(&lane->link);
    if (state == LANE_SENDING) {
        /* A lane with small requests is often in the middle of one, and must not keep the turn. */
        bool is_started = lane->size_class > 0 && pipeline_output(&lane->pipeline).size > 0;
        turns_push(&lanes->senders, &lane->link, lane->size_class, is_started);
        connection_mark_dirty(connection);
    } else if (state == LANE_OVER_BUDGET) {
        list_push(&lanes->over_budget, &lane->link);
    } else if (state == LANE_IDLE) {
        list_push(&lanes->idle, &lane->link);
        lanes->n_idle++;
    } else if (state == LANE_CLOSED) {
        list_push(&connection->client->closed_lanes, &lane->link);
    }
}

static size_t room_of(const struct lane *lane) {
    return frame_flow_room(&lane->flow, lane->pipeline.connection->lanes.window);
}

/* A single large request must not take the whole budget. */
static void update_charge(struct lane *lane) {
    struct lanes *lanes = &lane->pipeline.connection->lanes;
    size_t bytes = lane->pipeline.body_bytes +
                   (size_t)pipeline_in_flight(&lane->pipeline) * REQUEST_OVERHEAD_BYTES;
    lanes->charged -= lane->charged;
    lane->charged = bytes < lanes->budget / 2 ? bytes : lanes->budget / 2;
    lanes->charged += lane->charged;
}

/* Returns LANE_SENDING if the request may start, and otherwise the state in which it waits. */
static enum lane_state admit(const struct lane *lane, const struct request *request) {
    const struct lanes *lanes = &lane->pipeline.connection->lanes;
    if (room_of(lane) == 0 || lane->charged >= lanes->budget / BUDGET_LANES) {
        return LANE_WAITING;
    }
    bool fits =
        lanes->charged < lanes->budget || lane->charged + request->body_size <= EXEMPT_BYTES;
    return fits ? LANE_SENDING : LANE_OVER_BUDGET;
}

void lane_schedule(struct lane *lane) {
    const struct pipeline *pipeline = &lane->pipeline;
    const struct request *next = pipeline_next_pending(pipeline, SIZE_MAX);
    if (pipeline_output(pipeline).size > 0) {
        set_state(lane, room_of(lane) > 0 ? LANE_SENDING : LANE_WAITING);
    } else if (next != NULL) {
        lane->size_class = turns_class_of(next->body_size);
        set_state(lane, admit(lane, next));
    } else {
        bool is_in_use = lane->is_permanent || pipeline_in_flight(pipeline) > 0;
        set_state(lane, is_in_use ? LANE_WAITING : LANE_IDLE);
    }
}

void lanes_start(struct connection *connection, uint32_t max_window) {
    uint64_t window = connection->round_trip_ms * WINDOW_BYTES_PER_MS;
    window = window > NEAR_WINDOW ? window : NEAR_WINDOW;
    connection->lanes.window = window < max_window ? (uint32_t)window : max_window;
    connection->lanes.budget = (size_t)max_window * BUDGET_WINDOWS;
    append_frame(connection, FRAME_WINDOW, 0, connection->lanes.window, NULL);
    HASH_EACH(struct lane, lane, &connection->lanes.by_id, id_node) {
        lane_schedule(lane);
    }
}

/* --- contexts --------------------------------------------------------------------------------- */

static bool put_context(struct lane *lane, const struct ikv_project *project, bool wants_leader) {
    const struct identity *identity = project->identity;
    struct lane_context *context = &lane->context;
    if (context->identity == identity->id && context->database == project->database &&
        context->max_stale_ms == project->max_stale_ms && context->wants_leader == wants_leader) {
        return true;
    }
    *context =
        (struct lane_context){identity->id, project->database, project->max_stale_ms, wants_leader};
    char database[16], max_stale[16];
    const char *argv[10] = {"CLIENT", "CONTEXT", identity->name};
    unsigned argc = 3;
    if (identity->token != NULL) {
        argv[argc++] = "TOKEN";
        argv[argc++] = identity->token;
    }
    if (project->database != 0) {
        snprintf(database, sizeof database, "%d", project->database);
        argv[argc++] = "DB";
        argv[argc++] = database;
    }
    if (lane->purpose == PURPOSE_SESSION && !wants_leader) {
        argv[argc++] = lane->pipeline.connection->resumes_session ? "RESUMED" : "SESSION";
    } else if (lane->purpose == PURPOSE_EVENTUAL) {
        snprintf(max_stale, sizeof max_stale, "%u", project->max_stale_ms);
        argv[argc++] = "EVENTUAL";
        argv[argc++] = max_stale;
    } else if (lane->purpose != PURPOSE_SESSION && wants_leader) {
        argv[argc++] = "REDIRECT";
    }
    return text_append_command(&lane->pipeline.out, argc, argv);
}

/* A client that has only tokens asks about a node with the login of its topology queries. Without
 * one, such a request must not get the error of a token that was used earlier. */
static bool put_borrowed_context(struct lane *lane) {
    static const char *const anonymous[] = {"CLIENT", "CONTEXT", "default"};
    const struct ikv_project *project = lane->pipeline.client->topology_project;
    if (project != NULL && project->identity->state == IDENTITY_ACCEPTED) {
        return put_context(lane, project, false);
    }
    lane->context.identity = 0;
    return text_append_command(&lane->pipeline.out, 3, anonymous);
}

static bool put_request(struct lane *lane, struct request *request) {
    bool has_context = true;
    if (request->project != NULL) {
        /* A session's read stays in its lane, so that the session sees what the leader returns. */
        bool wants_leader =
            lane->purpose == PURPOSE_SESSION ? request->to_leader : request->redirect;
        has_context = put_context(lane, request->project, wants_leader);
    } else if (!request->is_internal && lane->pipeline.connection->requires_login) {
        if (request->refuses_tokens) {
            request_end_without_login(request);
            return true;
        }
        has_context = put_borrowed_context(lane);
    }
    return has_context && pipeline_put_request(&lane->pipeline, request);
}

/* An error may be that of the context, which the server repeats until it gets a new one. */
void lane_on_reply(struct lane *lane) {
    if (lane->pipeline.builder.root.type == IKV_ERROR) {
        lane->context.identity = 0;
    }
    update_charge(lane);
    lane_schedule(lane);
}

/* --- opening and closing ---------------------------------------------------------------------- */

static struct lane *find_id(const struct lanes *lanes, uint32_t id) {
    return HASH_FIND(struct lane, &lanes->by_id, id_node, id);
}

static struct lane *lane_new(struct connection *connection, enum purpose purpose) {
    struct lanes *lanes = &connection->lanes;
    struct lane *lane = calloc(1, sizeof *lane);
    if (lane == NULL || !pipeline_init(&lane->pipeline, connection->client, connection)) {
        free(lane);
        return NULL;
    }
    /* The IDs wrap around long after the last frame of a closed lane has arrived. */
    do {
        lanes->last_id++;
    } while (find_id(lanes, lanes->last_id) != NULL);
    lane->purpose = purpose;
    list_init(&lane->link);
    hash_table_insert(&lanes->by_id, &lane->id_node, lanes->last_id);
    return lane;
}

struct pipeline *lane_new_watch(struct connection *connection, struct ikv_watch *watch,
                                const struct ikv_project *project) {
    struct lane *lane = lane_new(connection, PURPOSE_COUNT);
    if (lane == NULL) {
        return NULL;
    }
    if (!put_context(lane, project, false)) {
        lane_close(lane, IKV_ERR_NOMEM, NULL);
        return NULL;
    }
    lane->pipeline.watch = watch;
    lane->is_permanent = true;
    return &lane->pipeline;
}

bool lanes_put_ping(struct connection *connection) {
    static const char *const ping[] = {"PING"};
    struct lane *lane = lane_new(connection, PURPOSE_COUNT);
    if (lane == NULL || !pipeline_put_internal(&lane->pipeline, ENTRY_SETTING, 0, 1, ping)) {
        return false;
    }
    lane_schedule(lane);
    return true;
}

/* Other projects depend on the library's own requests, so those have separate lanes. */
static uint64_t key_of(const struct request *request) {
    uint64_t name_id =
        request->project != NULL ? request->project->identity->name_id : request->named_project;
    return (name_id & UINT64_MAX >> 4) | (uint64_t)request->purpose << 60 |
           (uint64_t)request->is_internal << 63;
}

void lanes_push(struct connection *connection, struct request *request) {
    uint64_t key = key_of(request);
    struct lane *lane = HASH_FIND(struct lane, &connection->lanes.by_key, key_node, key);
    if (lane == NULL) {
        lane = lane_new(connection, request->purpose);
        if (lane == NULL) {
            request_on_connection_lost(request, false, IKV_ERR_NOMEM,
                                       "out of memory while queueing requests");
            return;
        }
        /* The server keeps state for a series of node commands, such as an archiver's. */
        lane->is_permanent =
            request->project == NULL && request->named_project == 0 && !request->is_internal;
        hash_table_insert(&connection->lanes.by_key, &lane->key_node, key);
    }
    request_wait(request, &lane->pipeline.pending);
    lane_schedule(lane);
}

void lane_close(struct lane *lane, int error, const char *text) {
    struct lanes *lanes = &lane->pipeline.connection->lanes;
    struct request *request;
    bool is_sent;
    if (lane->state == LANE_CLOSED) {
        return;
    }
    set_state(lane, LANE_CLOSED);
    lanes->charged -= lane->charged;
    if (lane->is_open) {
        write_frame(lane, FRAME_CLOSE, 0, NULL);
    }
    lanes->reading = lanes->reading != lane ? lanes->reading : NULL;
    hash_table_remove(&lanes->by_id, &lane->id_node);
    if (lane->purpose != PURPOSE_COUNT) {
        hash_table_remove(&lanes->by_key, &lane->key_node);
    }
    while ((request = pipeline_pop_request(&lane->pipeline, &is_sent)) != NULL) {
        request_on_connection_lost(request, is_sent, error, text);
    }
    LIST_DRAIN(struct request, unsent, &lane->pipeline.pending, link) {
        request_on_connection_lost(unsent, false, error, text);
    }
}

void lane_free(struct lane *lane) {
    pipeline_free(&lane->pipeline);
    free(lane);
}

void lanes_close_unused(struct connection *connection) {
    LIST_DRAIN(struct lane, lane, &connection->lanes.idle, link) {
        if (connection->lanes.n_idle <= IDLE_LANES_MAX &&
            connection->client->now_ms < lane->pipeline.silent_since_ms + IDLE_LANE_MS) {
            return;
        }
        lane_close(lane, IKV_ERR_CLOSED, NULL);
    }
}

/* --- frames ----------------------------------------------------------------------------------- */

/* Only small requests share a turn. */
static bool fits_turn(const struct lane *lane, const struct request *request) {
    return pipeline_output(&lane->pipeline).size == 0 ||
           (lane->size_class == 0 && turns_class_of(request->body_size) == 0);
}

/* Requests stay pending until they can be sent, so that a timeout leaves their outcome known. */
static bool take_turn(struct lane *lane) {
    struct pipeline *pipeline = &lane->pipeline;
    size_t room = room_of(lane);
    struct request *request;
    while ((request = pipeline_next_pending(pipeline, room)) != NULL && fits_turn(lane, request) &&
           admit(lane, request) == LANE_SENDING) {
        lane->size_class = turns_class_of(request->body_size);
        if (!put_request(lane, request)) {
            return false;
        }
        update_charge(lane);
    }
    struct slice next = pipeline_output(pipeline);
    size_t size = next.size < room ? next.size : room;
    if (size > 0) {
        write_frame(lane, lane->is_open ? FRAME_DATA : FRAME_OPEN, size, next.data);
        lane->is_open = true;
        lane->flow.sent += (uint32_t)size;
        pipeline_consume(pipeline, size);
        turns_charge(&pipeline->connection->lanes.senders, size);
    }
    set_state(lane, LANE_WAITING);
    lane_schedule(lane);
    return true;
}

static struct list_node *next_turn(struct lanes *lanes) {
    bool has_budget_again = lanes->charged < lanes->budget && !list_empty(&lanes->over_budget);
    return has_budget_again ? list_first(&lanes->over_budget) : turns_next(&lanes->senders);
}

bool lanes_fill_output(struct connection *connection, size_t max_output) {
    struct lanes *lanes = &connection->lanes;
    if (turns_next(&lanes->senders) != NULL) {
        lanes_close_unused(connection); /* These frames then need no packet of their own. */
    }
    struct list_node *next;
    while (connection->pipeline.out.size < max_output && (next = next_turn(lanes)) != NULL) {
        if (!take_turn(LIST_ENTRY(next, struct lane, link))) {
            return false;
        }
    }
    return !lanes->lacks_memory;
}

static void on_refused(struct lane *lane, int error, const char *text) {
    struct request *request;
    bool is_sent;
    while ((request = pipeline_pop_request(&lane->pipeline, &is_sent)) != NULL) {
        if (request->no_retry) {
            request_end(request, error, text);
        } else {
            request_retry(request, error, text);
        }
    }
    lane->pipeline.connection->client->needs_topology_refresh = true;
    lane->is_open = false;
    lane_close(lane, error, text);
}

static void on_closed_by_server(struct lane *lane) {
    char text[CLIENT_TEXT_SIZE];
    snprintf(text, sizeof text, "%.200s closed the request's lane",
             lane->pipeline.connection->node->name);
    lane->is_open = false;
    lane_close(lane, IKV_ERR_UNREACHABLE, text);
}

bool lanes_on_frame(struct connection *connection, const struct frame *frame) {
    struct lanes *lanes = &connection->lanes;
    struct lane *lane = find_id(lanes, frame->lane);
    lanes->reading = lane;
    if (frame->kind == FRAME_OPEN || frame->kind == FRAME_WINDOW) {
        return false;
    }
    if (lane == NULL) {
        return true;
    }
    if (!frame_flow_receive(&lane->flow, lanes->window, frame)) {
        return false;
    }
    uint32_t credit = frame_flow_take_credit(&lane->flow, lanes->window);
    if (credit > 0) {
        write_frame(lane, FRAME_CREDIT, credit, NULL);
    } else if (frame->kind == FRAME_CREDIT) {
        lane_schedule(lane);
    } else if (frame->kind == FRAME_REFUSE) {
        on_refused(lane, IKV_ERR_BUSY, "the node is at its limit for lanes or memory; try again");
    } else if (frame->kind == FRAME_STOPPING) {
        on_refused(lane, IKV_ERR_UNREACHABLE, "the node is shutting down");
    } else if (frame->kind == FRAME_CLOSE) {
        on_closed_by_server(lane);
    }
    return true;
}
