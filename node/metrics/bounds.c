#include "node/metrics/bounds.h"

#include "base/assert.h"

static const char *const names[CLIENT_LIMIT_KINDS] = {
    [CLIENT_LIMIT_CONNECTIONS] = "connections",
    [CLIENT_LIMIT_PROJECT_CONNECTIONS] = "project_connections",
    [CLIENT_LIMIT_REQUEST_RATE] = "request_rate",
    [CLIENT_LIMIT_REQUEST_SIZE] = "request_size",
    [CLIENT_LIMIT_INPUT] = "input",
    [CLIENT_LIMIT_INFLIGHT] = "inflight",
    [CLIENT_LIMIT_MEMORY] = "memory",
    [CLIENT_LIMIT_IDLE] = "idle",
    [CLIENT_LIMIT_RECEIVE] = "receive",
    [CLIENT_LIMIT_SEND] = "send",
    [CLIENT_LIMIT_DESCRIPTORS] = "descriptors",
    [CLIENT_LIMIT_OUTPUT] = "output",
};

const char *client_limit_name(enum client_limit client_limit) {
    ASSERT(client_limit < CLIENT_LIMIT_KINDS);
    return names[client_limit];
}

bool client_limit_count_hit(struct bounds *bounds, enum client_limit client_limit, uint64_t times,
                            uint64_t now_ms) {
    ASSERT(client_limit < CLIENT_LIMIT_KINDS);
    bounds->reached[client_limit] += times;
    if (bounds->logged_ms[client_limit] != 0 &&
        now_ms < bounds->logged_ms[client_limit] + CLIENT_LIMIT_LOG_INTERVAL_MS) {
        return false;
    }
    bounds->logged_ms[client_limit] = now_ms > 0 ? now_ms : 1;
    return true;
}
