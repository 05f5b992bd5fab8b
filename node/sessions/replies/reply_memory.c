#include "node/sessions/replies/reply_memory.h"

#include "base/fair_share.h"
#include "node/sessions/state/memory.h"

enum {
    CHECK_DEADLINES_MS = 100,
    /* For this long after a timeout, the rest of the pipeline fails without waiting again. */
    FAIL_FAST_MS = 1000
};

static uint64_t own_backlog(const struct session *session) {
    return session->memory.account->bytes[MEMORY_REPLY_BACKLOG];
}

/* A project that holds nothing always gets one reply, whatever the others hold. */
static bool is_within_share(const struct session *session) {
    const struct session_host *host = session->host;
    uint64_t all = host->memory.bytes[MEMORY_REPLY_BACKLOG];
    return all == 0 || own_backlog(session) <= fair_share(host->limits.max_replies, all);
}

bool reply_memory_has_room(const struct session *session, size_t size) {
    return session->replies.unsent + session->replies.queued + size <= REPLY_SLACK ||
           is_within_share(session);
}

/* --- accounting --- */

static void set_charge(struct session *session, size_t bytes) {
    struct session_host *host = session->host;
    struct reply_memory *memory = &session->reply_memory;
    if (memory->charged == 0) {
        list_push(&host->backlogged, &memory->backlog);
    }
    if (bytes == 0) {
        list_remove(&memory->backlog);
    }
    if (bytes < memory->charged) {
        host->grant_at_ms = 0;
    }
    memory_account_charge(&host->memory, session->memory.account, MEMORY_REPLY_BACKLOG,
                          (int64_t)bytes - (int64_t)memory->charged);
    memory->charged = bytes;
    if (host->memory.bytes[MEMORY_REPLY_BACKLOG] == 0) {
        host->largest_reply_bytes = 0;
    }
}

static inline void set_small(struct session *session, size_t bytes) {
    struct reply_memory *memory = &session->reply_memory;
    if (bytes != memory->small) {
        memory_account_charge(&session->host->memory, session->memory.account, MEMORY_REPLIES,
                              (int64_t)bytes - (int64_t)memory->small);
        memory->small = bytes;
    }
}

static void update_charge(struct session *session) {
    const struct reply_memory *memory = &session->reply_memory;
    /* The converted response includes the replies that the HTTP thread has not acknowledged. */
    size_t unsent =
        memory->converted > session->replies.unsent ? memory->converted : session->replies.unsent;
    size_t bytes = unsent + session->replies.queued + memory->reserved;
    if (bytes <= REPLY_SLACK || memory->is_evicted || session->host->limits.max_replies == 0) {
        bytes = 0;
    }
    if (bytes != memory->charged) {
        set_charge(session, bytes);
    }
    set_small(session, bytes == 0 ? session->replies.counted_bytes : 0);
}

void reply_memory_note_array(struct session_host *host, size_t size) {
    host->largest_reply_bytes = size > host->largest_reply_bytes ? size : host->largest_reply_bytes;
}

void reply_memory_evict(struct session *session, const char *reason) {
    session->reply_memory.is_evicted = true;
    update_charge(session);
    session_drop(session, reason);
}

static void evict_excess(struct session_host *host, const struct memory_account *account) {
    static const char reason[] = "closed: its project has too many unsent replies";
    uint64_t one_reply = host->largest_reply_bytes;
    one_reply = one_reply > LIMIT_REPLY_SIZE ? one_reply : LIMIT_REPLY_SIZE;
    uint64_t limit = host->limits.max_replies / 2 + 2 * (uint64_t)OP_GRANT_BYTES_MAX + one_reply;
    limit = limit > host->limits.max_replies ? limit : host->limits.max_replies;
    struct list_node *at = host->backlogged.next;
    while (account->bytes[MEMORY_REPLY_BACKLOG] > limit) {
        ASSERT(at != &host->backlogged);
        struct session *session = LIST_ENTRY(at, struct session, reply_memory.backlog);
        at = at->next;
        if (session->memory.account == account) {
            session_limits_reached(host, CLIENT_LIMIT_OUTPUT, session->peer,
                                   session_project(session), reason);
            reply_memory_evict(session, reason);
        }
    }
}

/* Not inlined, so that the common case of small replies needs no stack frame. */
__attribute__((noinline)) static void count_backlog(struct session *session, bool has_grown) {
    if (session->usage.project_key == 0) {
        session_memory_update_owner(session, session_project(session));
    }
    update_charge(session);
    if (has_grown && session->reply_memory.charged > 0) {
        evict_excess(session->host, session->memory.account);
    }
}

void session_count_replies(struct session *session) {
    size_t before = session->replies.counted_bytes;
    size_t bytes = session->replies.unsent + session->replies.queued;
    session->replies.counted_bytes = bytes;
    if (bytes > REPLY_SLACK || session->reply_memory.charged > 0) {
        count_backlog(session, bytes > before);
    } else {
        set_small(session, bytes);
    }
}

void reply_memory_set_http_bytes(struct session *session, size_t bytes) {
    session->reply_memory.converted = bytes;
    update_charge(session);
}

/* --- reservations --- */

enum reservation reply_memory_reserve(struct session *session, size_t size) {
    struct session_host *host = session->host;
    struct reply_memory *memory = &session->reply_memory;
    uint64_t now_ms = session_host_now_ms(host);
    if (memory->reserved > 0 || size <= REPLY_SLACK) {
        return RESERVATION_GRANTED;
    }
    if (memory->until_ms == 0) {
        memory->until_ms = now_ms + REPLY_WAIT_MS;
    } else if (now_ms >= memory->until_ms && !is_within_share(session)) {
        return RESERVATION_EXPIRED;
    }
    memory->wanted = size;
    list_push(&host->reply_waiters, &memory->waiting);
    host->grant_at_ms = 0;
    return RESERVATION_WAITING;
}

size_t reply_memory_release(struct session *session) {
    size_t size = session->reply_memory.reserved;
    session->reply_memory.reserved = 0;
    update_charge(session);
    return size;
}

static bool has_room_for_write(const struct session *session) {
    return own_backlog(session) <= session->host->limits.max_replies / 2;
}

static void report_write_wait(struct session *session) {
    if (!session->reply_memory.is_wait_reported) {
        session->reply_memory.is_wait_reported = true;
        session_limits_reached(session->host, CLIENT_LIMIT_OUTPUT, session->peer,
                               session_project(session), NULL);
    }
}

bool reply_memory_holds_writes(struct session *session) {
    if (session->reply_memory.n_writes + session->ops.scripts == 0) {
        return false;
    }
    if (!has_room_for_write(session)) {
        report_write_wait(session);
        return true;
    }
    session->reply_memory.is_wait_reported = false;
    return session->replies.unsent >= session->host->limits.max_output;
}

static bool try_admit_write(struct session *session) {
    if (!has_room_for_write(session)) {
        return false;
    }
    session->reply_memory.n_writes++;
    session->reply_memory.until_ms = 0;
    return true;
}

enum reservation reply_memory_admit_write(struct session *session) {
    struct reply_memory *memory = &session->reply_memory;
    uint64_t now_ms = session->run_us / 1000;
    ASSERT(list_empty(&memory->waiting));
    if (memory->has_pending_write || try_admit_write(session)) {
        memory->has_pending_write = false;
        return RESERVATION_GRANTED;
    }
    if (memory->until_ms != 0 && now_ms < memory->until_ms + FAIL_FAST_MS) {
        return RESERVATION_EXPIRED;
    }
    memory->has_pending_write = true;
    memory->is_wait_reported = false;
    memory->until_ms = now_ms + REPLY_WAIT_MS;
    list_push(&session->host->reply_waiters, &memory->waiting);
    return RESERVATION_WAITING;
}

/* These two return true if the wait is over, with a grant or a timeout. */
static bool poll_write(struct session *session, uint64_t now_ms) {
    struct reply_memory *memory = &session->reply_memory;
    if (try_admit_write(session)) {
        return true;
    }
    report_write_wait(session);
    if (now_ms < memory->until_ms) {
        return false;
    }
    memory->until_ms = now_ms;
    memory->has_pending_write = false;
    return true;
}

static bool poll_read(struct session *session, uint64_t now_ms) {
    struct reply_memory *memory = &session->reply_memory;
    if (!is_within_share(session)) {
        return now_ms >= memory->until_ms;
    }
    memory->reserved = memory->wanted;
    memory->until_ms = 0;
    update_charge(session);
    return true;
}

void reply_memory_grant(struct session_host *host) {
    if (list_empty(&host->reply_waiters)) {
        return;
    }
    uint64_t now_ms = session_host_now_ms(host);
    if (now_ms < host->grant_at_ms) {
        return;
    }
    host->grant_at_ms = now_ms + CHECK_DEADLINES_MS;
    LIST_EACH_SAFE(struct session, session, &host->reply_waiters, reply_memory.waiting) {
        struct reply_memory *memory = &session->reply_memory;
        if (memory->has_pending_write ? poll_write(session, now_ms) : poll_read(session, now_ms)) {
            list_remove(&memory->waiting);
            session_notify(session);
        }
    }
}

void reply_memory_init(struct session *session) {
    list_init(&session->reply_memory.backlog);
    list_init(&session->reply_memory.waiting);
}

void reply_memory_free(struct session *session) {
    list_remove(&session->reply_memory.waiting);
    set_charge(session, 0);
    set_small(session, 0);
}
