/* Limits the concurrent bulk requests. A client decides how long its import or export lasts, so the
 * projects take turns, and the last slots are kept for projects that have none. If even those are
 * taken, such a project gets the slot of a stalled import instead of a refusal. */
#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum {
    SLOTS = 64, /* each request may use several megabytes */
    SHARE_SLOTS = 48,
    EXTRA_SLOTS = 54, /* of all projects together, without the first slot of each */
    /* An import is stalled once the node has waited STALL_MS for its next PROGRESS_BYTES. Only the
     * waits for the client count, so a slow shard does not make an import stalled. */
    PROGRESS_BYTES = 16 * 1024,
    STALL_MS = 10000
};

static bool has_room(const struct http *http, const struct http_project_share *share) {
    return http->n_bulk < SLOTS && share->n_bulk < SHARE_SLOTS &&
           (share->n_bulk == 0 || http->n_extra_bulk < EXTRA_SLOTS);
}

static void occupy(struct http *http, struct http_project_share *share) {
    http->n_extra_bulk += share->n_bulk > 0;
    http->n_bulk++;
    share->n_bulk++;
}

static void vacate(struct exchange *exchange) {
    struct http *http = exchange->http;
    struct http_project_share *share = exchange->bulk_share;
    exchange->bulk_share = NULL;
    share->n_bulk--;
    http->n_bulk--;
    http->n_extra_bulk -= share->n_bulk > 0;
}

bool http_await_body(struct exchange *exchange, uint64_t until_ms) {
    struct bulk_upload *upload = &exchange->upload;
    if (exchange->bulk_share == NULL) {
        return http_wait_evictably(exchange->connection, until_ms);
    }
    upload->wait_start_ms = clock_coarse_ms();
    list_push(&exchange->http->bulk_uploads, &upload->link);
    bool has_woken = http_wait_evictably(exchange->connection, until_ms);
    list_remove(&upload->link);
    upload->waited_ms += clock_coarse_ms() - upload->wait_start_ms;
    return has_woken;
}

void http_count_body(struct exchange *exchange, size_t size) {
    struct bulk_upload *upload = &exchange->upload;
    upload->bytes += size;
    if (upload->bytes >= PROGRESS_BYTES) {
        upload->bytes = upload->waited_ms = 0;
    }
}

/* Returns a stalled import of the largest share that has one, or NULL. As with memory, a project
 * keeps an equal part, and the project that asks for a slot gets a part too. */
static struct exchange *choose_stalled(struct http *http) {
    unsigned n_holders = http->n_bulk - http->n_extra_bulk;
    unsigned largest = SLOTS / (n_holders + 1);
    uint64_t now_ms = clock_coarse_ms();
    struct exchange *victim = NULL;
    LIST_EACH(struct exchange, exchange, &http->bulk_uploads, upload.link) {
        const struct bulk_upload *upload = &exchange->upload;
        if (upload->waited_ms + (now_ms - upload->wait_start_ms) >= STALL_MS &&
            exchange->bulk_share->n_bulk > largest) {
            victim = exchange;
            largest = exchange->bulk_share->n_bulk;
        }
    }
    return victim;
}

/* The slot passes directly to `share`, so no other waiting request gains room. */
static bool take_stalled_slot(struct http *http, struct http_project_share *share) {
    struct exchange *victim = share->n_bulk == 0 ? choose_stalled(http) : NULL;
    if (victim == NULL) {
        return false;
    }
    victim->upload.has_lost_slot = true;
    list_remove(&victim->upload.link);
    http_evict(victim->connection);
    vacate(victim);
    occupy(http, share);
    return true;
}

static void leave_turns_if_idle(struct http_project_share *share) {
    if (list_empty(&share->bulk_queue.waiters)) {
        list_remove(&share->bulk_turn);
    }
}

/* A share with waiting requests has no room, so a new request never overtakes them. */
bool http_acquire_bulk_slot(struct exchange *exchange) {
    struct http *http = exchange->http;
    struct http_project_share *share = &http->shares[exchange->connection->share];
    ASSERT(exchange->bulk_share == NULL);
    if (has_room(http, share)) {
        occupy(http, share);
    } else {
        if (list_empty(&share->bulk_turn)) {
            list_push(&http->bulk_turns, &share->bulk_turn);
        }
        if (!semaphore_acquire(&share->bulk_queue, HTTP_QUEUE_TIMEOUT_MS)) {
            leave_turns_if_idle(share);
            /* Evicting only now keeps a short burst of requests from ending a slow import. */
            if (!take_stalled_slot(http, share)) {
                return false;
            }
        }
    }
    exchange->bulk_share = share;
    return true;
}

static struct http_project_share *next_in_turn(struct http *http) {
    LIST_EACH(struct http_project_share, share, &http->bulk_turns, bulk_turn) {
        if (has_room(http, share)) {
            return share;
        }
    }
    return NULL;
}

void http_release_bulk_slot(struct exchange *exchange) {
    struct http *http = exchange->http;
    if (exchange->bulk_share == NULL) {
        return;
    }
    vacate(exchange);
    struct http_project_share *share;
    while (http->n_bulk < SLOTS && (share = next_in_turn(http)) != NULL) {
        occupy(http, share);
        semaphore_release(&share->bulk_queue);
        list_move(&http->bulk_turns, &share->bulk_turn);
        leave_turns_if_idle(share);
    }
}
