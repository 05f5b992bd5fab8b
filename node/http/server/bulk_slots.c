/* Limits the concurrent bulk requests. A client decides how long its import or export lasts, so the
 * projects take turns, and the last slots are kept for projects that have none. */
#include "node/http/server/http_internal.h"

enum {
    SLOTS = 64, /* each request may use several megabytes */
    SHARE_SLOTS = 48,
    EXTRA_SLOTS = 54 /* of all projects together, without the first slot of each */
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
            return false;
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
    struct http_project_share *share = exchange->bulk_share;
    if (share == NULL) {
        return;
    }
    exchange->bulk_share = NULL;
    share->n_bulk--;
    http->n_bulk--;
    http->n_extra_bulk -= share->n_bulk > 0;
    while (http->n_bulk < SLOTS && (share = next_in_turn(http)) != NULL) {
        occupy(http, share);
        semaphore_release(&share->bulk_queue);
        list_move(&http->bulk_turns, &share->bulk_turn);
        leave_turns_if_idle(share);
    }
}
