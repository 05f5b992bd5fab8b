/* The lanes of a multiplexed connection (protocol/frame.h).
 *
 * The requests of one project and purpose share a lane, which keeps their order. Each watch has its
 * own. A lane costs no round trip: its first frame holds the context and the request. */
#pragma once

#include "client/src/connection_state.h"

/* The arguments of the last CLIENT CONTEXT. */
struct lane_context {
    uint64_t identity; /* 0 if the next request must send its context */
    int database;
    uint32_t max_stale_ms;
    /* The leader must answer. A lane with PURPOSE_SESSION achieves that with linearizable reads,
     * and a lane for the leader asks other nodes to redirect it. */
    bool wants_leader;
};

enum lane_state {
    LANE_WAITING,     /* for replies or credit */
    LANE_SENDING,     /* in lanes.senders */
    LANE_OVER_BUDGET, /* in lanes.over_budget */
    LANE_IDLE,        /* in lanes.idle */
    LANE_CLOSED       /* in client->closed_lanes */
};

struct lane {
    struct pipeline pipeline;
    struct hash_node id_node;  /* The ID is its own hash. */
    struct hash_node key_node; /* unused by a watch */
    struct list_node link;
    enum lane_state state;
    enum purpose purpose; /* PURPOSE_COUNT for a watch or a PING */
    bool is_open;         /* at the server */
    bool is_permanent;
    unsigned size_class; /* of the request that is being sent, or else of the next; see turns.h */
    size_t charged;      /* its part of lanes.charged */
    struct frame_flow flow;
    struct lane_context context;
};

/* Returns NULL for a connection's own pipeline. */
static inline struct lane *lane_of(struct pipeline *pipeline) {
    return pipeline != &pipeline->connection->pipeline ? LIST_ENTRY(pipeline, struct lane, pipeline)
                                                       : NULL;
}

/* Call this when the server has accepted CLIENT MULTIPLEX. */
void lanes_start(struct connection *connection, uint32_t max_window);
/* Queues the request in its lane, which is opened if necessary. */
void lanes_push(struct connection *connection, struct request *request);
/* Sends a PING in a new lane, and ignores its reply. Returns false if out of memory. */
bool lanes_put_ping(struct connection *connection);
/* Frames the lanes' output until the connection's has `max_output` bytes. Returns false if out of
 * memory. */
bool lanes_fill_output(struct connection *connection, size_t max_output);
/* Sets lanes.reading to the lane that must parse the frame's data, or to NULL. Returns false if the
 * frame violates the protocol. */
bool lanes_on_frame(struct connection *connection, const struct frame *frame);
/* Call this periodically, so that an idle client holds nothing at the server. */
void lanes_close_unused(struct connection *connection);

/* Returns the pipeline of a new lane in the project's context, or NULL if out of memory. */
struct pipeline *lane_new_watch(struct connection *connection, struct ikv_watch *watch,
                                const struct ikv_project *project);
/* Call this after the lane's output, requests or credit have changed. */
void lane_schedule(struct lane *lane);
/* Call this while the last reply of a request is in the lane's builder. */
void lane_on_reply(struct lane *lane);
/* Treats the lane's requests like those of a lost connection. The loop frees the lane later. */
void lane_close(struct lane *lane, int error, const char *text);
void lane_free(struct lane *lane);
