#include "node/connections/memory_reclaim.h"

#include <stdlib.h>

#include "base/mem.h"
#include "node/connections/dispatch.h"
#include "node/sessions/state/session.h"

enum { HTTP_REQUEST_BYTES = 16 * 1024 }; /* at least; the HTTP thread frees it with the session */

struct candidate {
    struct session *session;
    uint64_t owner;
    uint64_t bytes;
};

/* Groups the sessions by owner, largest first. */
static int compare(const void *left, const void *right) {
    const struct candidate *a = left, *b = right;
    if (a->owner != b->owner) {
        return a->owner < b->owner ? -1 : 1;
    }
    if (a->bytes != b->bytes) {
        return a->bytes > b->bytes ? -1 : 1;
    }
    return (a->session->id < b->session->id) - (a->session->id > b->session->id);
}

/* The input buffer of a multiplexed connection is only scratch space. Closing such a connection
 * ends the lanes of all its projects, so a little output for each lane is ordinary. */
static uint64_t reclaimable_bytes(const struct session *session) {
    if (session->dropped != NULL || session->access.role == ROLE_ADMIN) {
        return 0;
    }
    if (session->multiplexing != NULL) {
        uint64_t ordinary = (uint64_t)session->multiplexing->n_lanes * SESSION_ORDINARY_BYTES;
        return session->reply_memory.charged > ordinary ? session->reply_memory.charged : 0;
    }
    uint64_t bytes = session_unfinished_bytes(session);
    return bytes + (session->is_http && session->subscriptions != NULL ? HTTP_REQUEST_BYTES : 0);
}

static size_t list_candidates(struct session_host *host, struct candidate *candidates) {
    size_t n = 0;
    LIST_EACH(struct session, session, &host->sessions, link) {
        uint64_t bytes = reclaimable_bytes(session);
        if (bytes > SESSION_ORDINARY_BYTES) {
            candidates[n++] =
                (struct candidate){session, session->memory.account->node.hash, bytes};
        }
    }
    qsort(candidates, n, sizeof candidates[0], compare);
    return n;
}

/* Returns the bytes of the first candidate's owner, and counts its candidates. */
static uint64_t sum_of_owner(const struct candidate *candidates, size_t n, size_t *count) {
    uint64_t bytes = 0;
    for (*count = 0; *count < n && candidates[*count].owner == candidates[0].owner; ++*count) {
        bytes += candidates[*count].bytes;
    }
    return bytes;
}

/* Returns what each owner may keep. */
static uint64_t choose_limit(const struct candidate *candidates, size_t n, uint64_t wanted,
                             uint64_t floor_bytes) {
    uint64_t *sizes = mem_zalloc(n, sizeof *sizes);
    uint64_t total = 0;
    size_t n_owners = 0;
    for (size_t at = 0, count = 0; at < n; at += count) {
        sizes[n_owners] = sum_of_owner(candidates + at, n - at, &count);
        total += sizes[n_owners++];
    }
    uint64_t limit = UINT64_MAX;
    if (total > floor_bytes) {
        wanted = wanted < total - floor_bytes ? wanted : total - floor_bytes;
        limit = memory_limit_that_frees(sizes, n_owners, wanted);
    }
    mem_free(sizes);
    return limit;
}

bool memory_reclaim(struct session_host *host, uint64_t used, uint64_t max) {
    uint64_t target = memory_threshold(max, MEMORY_RECLAIMED);
    if (used <= target) {
        return false;
    }
    struct candidate *candidates = mem_zalloc(host->n_sessions, sizeof *candidates);
    size_t n = list_candidates(host, candidates);
    uint64_t limit = choose_limit(candidates, n, used - target, memory_client_floor(max));
    bool has_closed = false;
    struct error error;
    error_set(&error, ERROR_BUSY,
              "closed: this node is close to its memory limit (max_memory), and this project's "
              "clients hold a large part of it; try again later");
    for (size_t at = 0, count = 0; at < n; at += count) {
        uint64_t held = sum_of_owner(candidates + at, n - at, &count);
        for (size_t i = at; held > limit; i++) {
            held -= candidates[i].bytes;
            session_close_for_memory(candidates[i].session, &error);
            has_closed = true;
        }
    }
    mem_free(candidates);
    return has_closed;
}
