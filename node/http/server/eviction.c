/* Reclaims the memory for request bodies from the projects that hold the most. A request is evicted
 * only during a wait whose length its client decides, because the others end by themselves. */
#include "node/http/server/http_internal.h"

bool http_wait_evictably(struct http_connection *connection, uint64_t until_ms) {
    if (connection->is_evicted) {
        return false;
    }
    if (connection->held > HTTP_UNRESERVED_BYTES) {
        list_push(&connection->http->shares[connection->share].evictable, &connection->evictable);
    }
    bool has_woken = fiber_wait(until_ms);
    list_remove(&connection->evictable);
    return has_woken && !connection->is_evicted;
}

/* Returns how much of what the share holds above `kept_bytes` can be evicted. */
static uint64_t reclaimable_bytes(const struct http_project_share *share, uint64_t kept_bytes) {
    uint64_t bytes = 0;
    if (share->held <= kept_bytes) {
        return 0;
    }
    LIST_EACH(const struct http_connection, connection, &share->evictable, evictable) {
        bytes += connection->held;
    }
    return bytes < share->held - kept_bytes ? bytes : share->held - kept_bytes;
}

/* Returns the largest evictable request of the largest share that has one. */
static struct http_connection *choose_victim(struct http *http) {
    struct http_project_share *largest = NULL;
    for (unsigned i = 0; i < HTTP_PROJECT_BUCKETS; i++) {
        struct http_project_share *share = &http->shares[i];
        if (!list_empty(&share->evictable) && (largest == NULL || share->held > largest->held)) {
            largest = share;
        }
    }
    ASSERT(largest != NULL);
    struct http_connection *victim = NULL;
    LIST_EACH(struct http_connection, connection, &largest->evictable, evictable) {
        victim = victim == NULL || connection->held > victim->held ? connection : victim;
    }
    return victim;
}

/* A modest project must not pay because the requests of the largest ones cannot be evicted. The
 * project that asks for memory gets a part too. */
static uint64_t equal_part(const struct http *http) {
    unsigned n = 1;
    for (unsigned i = 0; i < HTTP_PROJECT_BUCKETS; i++) {
        n += http->shares[i].held > 0;
    }
    return http->held / n;
}

bool http_can_evict(const struct http *http, uint64_t missing_bytes, uint64_t own_bytes) {
    uint64_t part = equal_part(http);
    uint64_t kept_bytes = own_bytes > part ? own_bytes : part;
    uint64_t available = 0;
    for (unsigned i = 0; i < HTTP_PROJECT_BUCKETS; i++) {
        available += reclaimable_bytes(&http->shares[i], kept_bytes);
    }
    return available >= missing_bytes;
}

void http_evict(struct http_connection *victim) {
    victim->is_evicted = true;
    list_remove(&victim->evictable);
    fiber_wake(victim->fiber);
}

struct http_connection *http_evict_next(struct http *http) {
    struct http_connection *victim = choose_victim(http);
    http_evict(victim);
    return victim;
}
