/* Tracks which projects and shards are active. These functions take a shard's first route. */
#pragma once

#include "node/router/op.h"
#include "node/worker/jobs.h"

struct route;

enum {
    NEIGHBOR_ACTIVE_MS = 2000 /* how long a request counts as activity */
};

/* The last user of a resource, and the last time at which a different one used it. */
struct recent_use {
    uint64_t who;
    uint64_t at_ms;
    uint64_t other_ms;
};

struct route_neighbors {
    struct recent_use projects;
    uint64_t index, index_ms; /* an entry, and when it was the last one in the log */
    uint64_t tick_ms;
};

/* Returns the hash that identifies a project in op_submission.project. */
uint64_t router_project_hash(const struct router *router, struct slice project);
void neighbors_note(struct route *route, uint64_t project, uint64_t now_ms);
/* Does the same, unless the command is housekeeping. */
void neighbors_note_request(struct route *route, uint64_t project, struct slice command,
                            uint64_t now_ms);
void neighbors_note_job(struct route *route, const struct job *job);
/* Whether another project is active in the shard, or in any shard that this node uses. */
bool neighbors_in_shard(const struct route *route, uint64_t project);
bool neighbors_in_node(const struct route *route, uint64_t project);
/* Whether an entry has been waiting to be applied for unusually long. */
bool neighbors_await_entry(const struct route *route);
void neighbors_tick(struct route *route, uint64_t now_ms);
