#include "node/http/server/bridge_uv.h"

#include <pthread.h>

#include "node/connections/listener_uv.h"
#include "node/connections/loop_phase_uv.h"
#include "node/connections/session_lifetime.h"
#include "node/http/server/fiber.h"
#include "node/sessions/blocking/consumer.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/sign_in.h"
#include "node/sessions/state/memory.h"

enum {
    /* Large values are fed in parts, so that heartbeats leave between them. A session gets
     * INPUT_QUANTUM_MAX bytes per iteration, or INPUT_QUANTUM_MIN once all sessions together have
     * had INPUT_BYTES_PER_ITERATION. */
    INPUT_QUANTUM_MAX = 256 * 1024,
    INPUT_QUANTUM_MIN = 4 * 1024,
    INPUT_BYTES_PER_ITERATION = 512 * 1024
};

struct bridge {
    /* Main loop. */
    struct listener *listener;
    struct session_host *sessions;
    uv_async_t wakeup;
    uv_check_t check;
    uv_prepare_t prepare;
    uv_idle_t idle; /* keeps the loop from sleeping while tunnels are marked */
    uv_timer_t grace;
    unsigned n_handles;
    struct list_node live;   /* tunnels with a session */
    struct list_node marked; /* tunnels with commands to run or replies to return */
    bool is_draining;
    uv_async_t *http_wakeup;

    bool needs_flush; /* HTTP thread */

    pthread_mutex_t mutex;
    struct list_node to_main;
    struct list_node to_http;
};

struct tunnel {
    /* Immutable. */
    struct bridge *bridge;
    struct fiber *fiber;
    struct identity who;
    char peer[SESSION_ADDRESS_SIZE];
    bool is_one_request;
    bool is_connection_exempt;

    /* HTTP thread, until the tunnel is closed. */
    size_t received; /* bytes to acknowledge */
    bool awaits_delivery;
    enum delivery delivery;

    /* Protected by the mutex. */
    struct list_node to_main;
    struct list_node to_http;
    struct output commands;
    struct output replies;
    size_t acknowledged;
    size_t converted;
    bool is_evicted;
    bool has_receipts;
    enum tunnel_state shared_state;
    bool is_closed;

    /* Main loop. */
    struct list_node live;
    struct list_node mark;
    struct session *session;
    enum tunnel_state state;
    struct output input;
    size_t unacknowledged;
    bool is_abandoned;
};

/* --- main loop --- */

/* If the credential was revoked, the session stays unauthenticated. It keeps the credential's name,
 * so that the audit log shows whose request was refused. */
static void apply_named_identity(struct session *session, const struct identity *who) {
    const struct named_credential *found = keyring_find(session->host->keyring, who->token);
    if (found != NULL) {
        session_sign_in(session, found);
    } else if (!keyring_is_loaded(session->host->keyring)) {
        session_drop(session, "this node has not loaded the credentials yet");
    } else {
        session->access.credential_id = who->token;
        slice_to_text(slice_make(who->project, who->project_size), session->access.credential,
                      sizeof session->access.credential);
    }
}

static void apply_identity(struct session *session, const struct identity *who) {
    struct error error;
    if (who->role == ROLE_TOKEN) {
        (void)session_access_add(&session->access, slice_make(who->project, who->project_size),
                                 who->token, who->may_write, 0, &error);
    } else if (who->token != 0) {
        apply_named_identity(session, who);
    } else if (who->role == ROLE_ADMIN || who->role == ROLE_SERVICE) {
        session_access_set_role(&session->access, who->role, session_role_name(who->role, false),
                                0);
    }
}

static void on_idle(uv_idle_t *idle) {
    (void)idle;
}

static void mark(void *data) {
    struct tunnel *tunnel = data;
    if (list_empty(&tunnel->mark)) {
        list_push(&tunnel->bridge->marked, &tunnel->mark);
        uv_idle_start(&tunnel->bridge->idle, on_idle);
    }
}

static void start_session(struct tunnel *tunnel) {
    struct bridge *bridge = tunnel->bridge;
    if (bridge->is_draining || !listener_reserve(bridge->listener, tunnel->peer)) {
        tunnel->state = TUNNEL_REFUSED;
        return;
    }
    list_push(&bridge->live, &tunnel->live);
    tunnel->session = session_new(bridge->sessions, tunnel->peer, "http", mark, tunnel);
    tunnel->session->is_http = true;
    tunnel->session->usage.is_one_request = tunnel->is_one_request;
    tunnel->session->usage.is_connection_exempt = tunnel->is_connection_exempt;
    tunnel->session->redirect = false; /* HTTP clients cannot follow -MOVED */
    apply_identity(tunnel->session, &tunnel->who);
}

static void end_session(struct tunnel *tunnel) {
    if (tunnel->session != NULL) {
        if (tunnel->session->consumer != NULL) {
            consumer_close(tunnel->session, tunnel->unacknowledged, DELIVERY_UNKNOWN);
        }
        session_free(tunnel->session);
        tunnel->session = NULL;
        tunnel->state = TUNNEL_ENDED;
        list_remove(&tunnel->live);
        listener_release(tunnel->bridge->listener);
    }
}

static void tunnel_free(struct tunnel *tunnel) {
    if (tunnel->session != NULL && tunnel->session->consumer != NULL) {
        consumer_close(tunnel->session, tunnel->received, tunnel->delivery);
    }
    end_session(tunnel);
    list_remove(&tunnel->mark);
    output_free(&tunnel->input);
    output_free(&tunnel->replies);
    mem_free(tunnel);
}

static void acknowledge(struct tunnel *tunnel, size_t size) {
    size = size < tunnel->unacknowledged ? size : tunnel->unacknowledged;
    if (tunnel->session != NULL && size > 0) {
        tunnel->unacknowledged -= size;
        session_sent(tunnel->session, size);
    }
}

static void on_wakeup(uv_async_t *wakeup) {
    struct bridge *bridge = wakeup->data;
    pthread_mutex_lock(&bridge->mutex);
    LIST_DRAIN(struct tunnel, tunnel, &bridge->to_main, to_main) {
        list_remove(&tunnel->to_main);
        output_append(&tunnel->input, &tunnel->commands);
        acknowledge(tunnel, tunnel->acknowledged);
        tunnel->acknowledged = 0;
        if (tunnel->session != NULL) {
            reply_memory_set_http_bytes(tunnel->session, tunnel->converted);
        }
        tunnel->is_abandoned = tunnel->is_closed;
        mark(tunnel);
    }
    pthread_mutex_unlock(&bridge->mutex);
    LIST_EACH_SAFE(struct tunnel, tunnel, &bridge->marked, mark) {
        if (tunnel->is_abandoned) {
            tunnel_free(tunnel);
        }
    }
}

static bool peek_acceptable_input(const struct tunnel *tunnel, struct slice *next) {
    return session_wants_read(tunnel->session) && output_peek(&tunnel->input, next, 1) == 1;
}

/* Returns the number of bytes fed to the session. */
static size_t run_commands(struct tunnel *tunnel, size_t limit) {
    struct slice next;
    if (session_needs_resume(tunnel->session)) {
        session_resume(tunnel->session);
    }
    if (!peek_acceptable_input(tunnel, &next)) {
        return 0;
    }
    uint8_t *space;
    size_t size;
    session_input_space(tunnel->session, &space, &size);
    size = size < limit ? size : limit;
    size = size < next.size ? size : next.size;
    memcpy(space, next.data, size);
    output_consume(&tunnel->input, size);
    session_input_filled(tunnel->session, size);
    return size;
}

static void on_check(uv_check_t *check) {
    struct bridge *bridge = check->data;
    size_t fed = 0;
    if (list_empty(&bridge->marked)) {
        return;
    }
    LIST_EACH(struct tunnel, tunnel, &bridge->marked, mark) {
        if (tunnel->session == NULL && tunnel->state == TUNNEL_OPEN) {
            start_session(tunnel);
        }
        if (tunnel->session != NULL) {
            fed += run_commands(tunnel, fed < INPUT_BYTES_PER_ITERATION ? INPUT_QUANTUM_MAX
                                                                        : INPUT_QUANTUM_MIN);
        }
    }
    loop_phase_end(check->loop, "running the commands of HTTP requests");
}

/* Returns true if the HTTP thread has to be woken. */
static bool return_replies(struct tunnel *tunnel) {
    struct bridge *bridge = tunnel->bridge;
    struct output replies = {0};
    bool is_evicted = tunnel->session != NULL && tunnel->session->reply_memory.is_evicted;
    if (is_evicted) {
        end_session(tunnel);
    } else if (tunnel->session != NULL) {
        output_append(&replies, session_output(tunnel->session));
        tunnel->unacknowledged += output_size(&replies);
        if (tunnel->session->closing) {
            acknowledge(tunnel, SIZE_MAX);
        }
        if (session_is_finished(tunnel->session)) {
            end_session(tunnel);
        }
    }
    if (replies.first == NULL && tunnel->state == TUNNEL_OPEN) {
        return false;
    }
    pthread_mutex_lock(&bridge->mutex);
    output_append(&tunnel->replies, &replies);
    tunnel->shared_state = tunnel->state;
    tunnel->has_receipts = tunnel->session != NULL && tunnel->session->consumer != NULL &&
                           consumer_awaits_delivery(tunnel->session);
    if (is_evicted) {
        tunnel->is_evicted = true;
        output_free(&tunnel->replies);
    }
    if (!tunnel->is_closed) {
        list_move(&bridge->to_http, &tunnel->to_http);
    }
    pthread_mutex_unlock(&bridge->mutex);
    return true;
}

/* A request that blocks has released the reservation for its body, but the commands behind the
 * blocked one stay in memory. Their buffer is freed only when all of it has been consumed. */
static void charge_queued_input(const struct tunnel *tunnel) {
    struct session *session = tunnel->session;
    if (session != NULL && (session->waiter != NULL || session->memory.queued_input_bytes > 0)) {
        session_memory_set_queued_input(session,
                                        output_size(&tunnel->input) + tunnel->input.offset);
    }
}

static void on_prepare(uv_prepare_t *prepare) {
    struct bridge *bridge = prepare->data;
    bool has_replies = false;
    LIST_EACH_SAFE(struct tunnel, tunnel, &bridge->marked, mark) {
        struct slice next;
        has_replies = return_replies(tunnel) || has_replies;
        charge_queued_input(tunnel);
        if (tunnel->session == NULL ||
            !(session_needs_resume(tunnel->session) || peek_acceptable_input(tunnel, &next))) {
            list_remove(&tunnel->mark);
        }
    }
    if (list_empty(&bridge->marked)) {
        uv_idle_stop(&bridge->idle);
    }
    if (has_replies) {
        uv_async_send(bridge->http_wakeup);
    }
}

struct bridge *bridge_open(uv_loop_t *loop, struct listener *listener,
                           struct session_host *sessions, uv_async_t *http_wakeup) {
    struct bridge *bridge = mem_zalloc(1, sizeof *bridge);
    bridge->listener = listener;
    bridge->sessions = sessions;
    bridge->http_wakeup = http_wakeup;
    list_init(&bridge->live);
    list_init(&bridge->marked);
    list_init(&bridge->to_main);
    list_init(&bridge->to_http);
    pthread_mutex_init(&bridge->mutex, NULL);
    int result = uv_async_init(loop, &bridge->wakeup, on_wakeup);
    ASSERT(result == 0);
    uv_check_init(loop, &bridge->check);
    uv_prepare_init(loop, &bridge->prepare);
    uv_idle_init(loop, &bridge->idle);
    uv_timer_init(loop, &bridge->grace);
    bridge->wakeup.data = bridge->check.data = bridge->prepare.data = bridge;
    bridge->idle.data = bridge->grace.data = bridge;
    uv_check_start(&bridge->check, on_check);
    uv_prepare_start(&bridge->prepare, on_prepare);
    return bridge;
}

static void on_grace_over(uv_timer_t *timer) {
    struct bridge *bridge = timer->data;
    LIST_EACH(struct tunnel, tunnel, &bridge->live, live) {
        session_drop(tunnel->session, "the node is stopping");
    }
}

void bridge_drain(struct bridge *bridge, uint64_t grace_ms) {
    bridge->is_draining = true;
    LIST_EACH(struct tunnel, tunnel, &bridge->live, live) {
        session_drain(tunnel->session);
        mark(tunnel);
    }
    uv_timer_start(&bridge->grace, on_grace_over, grace_ms, 0);
}

static void on_closed(uv_handle_t *handle) {
    struct bridge *bridge = handle->data;
    if (--bridge->n_handles == 0) {
        pthread_mutex_destroy(&bridge->mutex);
        mem_free(bridge);
    }
}

void bridge_close(struct bridge *bridge) {
    void *const handles[] = {&bridge->wakeup, &bridge->check, &bridge->prepare, &bridge->idle,
                             &bridge->grace};
    ASSERT(list_empty(&bridge->live));
    on_wakeup(&bridge->wakeup); /* frees the last tunnels */
    bridge->n_handles = sizeof handles / sizeof handles[0];
    for (unsigned i = 0; i < bridge->n_handles; i++) {
        uv_close(handles[i], on_closed);
    }
}

/* --- HTTP thread --- */

void bridge_flush(struct bridge *bridge) {
    if (bridge->needs_flush) {
        bridge->needs_flush = false;
        uv_async_send(&bridge->wakeup);
    }
}

void bridge_deliver(struct bridge *bridge) {
    pthread_mutex_lock(&bridge->mutex);
    LIST_DRAIN(struct tunnel, tunnel, &bridge->to_http, to_http) {
        list_remove(&tunnel->to_http);
        fiber_wake(tunnel->fiber);
    }
    pthread_mutex_unlock(&bridge->mutex);
}

struct tunnel *tunnel_open(struct bridge *bridge, const struct identity *who, const char *peer,
                           bool is_one_request, bool is_connection_exempt) {
    struct tunnel *tunnel = mem_alloc(sizeof *tunnel);
    *tunnel = (struct tunnel){.bridge = bridge,
                              .fiber = fiber_current(),
                              .who = *who,
                              .is_one_request = is_one_request,
                              .is_connection_exempt = is_connection_exempt};
    slice_to_text(slice_of(peer), tunnel->peer, sizeof tunnel->peer);
    list_init(&tunnel->to_main);
    list_init(&tunnel->to_http);
    list_init(&tunnel->live);
    list_init(&tunnel->mark);
    return tunnel;
}

void tunnel_send(struct tunnel *tunnel, struct buffer *commands) {
    struct bridge *bridge = tunnel->bridge;
    struct output output = {0};
    if (commands->size > 0) {
        output_move(&output, commands);
    } else if (tunnel->received == 0) {
        return;
    }
    pthread_mutex_lock(&bridge->mutex);
    output_append(&tunnel->commands, &output);
    tunnel->acknowledged += tunnel->received;
    list_move(&bridge->to_main, &tunnel->to_main);
    pthread_mutex_unlock(&bridge->mutex);
    tunnel->received = 0;
    bridge->needs_flush = true;
}

enum tunnel_state tunnel_receive(struct tunnel *tunnel, struct buffer *replies) {
    struct output output = {0};
    struct slice next;
    pthread_mutex_lock(&tunnel->bridge->mutex);
    output_append(&output, &tunnel->replies);
    enum tunnel_state state = tunnel->shared_state;
    tunnel->awaits_delivery = tunnel->has_receipts;
    pthread_mutex_unlock(&tunnel->bridge->mutex);
    /* Otherwise the CR LF after a large value would double the buffer. */
    buffer_reserve(replies, output_size(&output));
    while (output_peek(&output, &next, 1) == 1) {
        buffer_append_slice(replies, next);
        tunnel->received += next.size;
        output_consume(&output, next.size);
    }
    output_free(&output);
    return state;
}

bool tunnel_charge(struct tunnel *tunnel, size_t bytes) {
    struct bridge *bridge = tunnel->bridge;
    pthread_mutex_lock(&bridge->mutex);
    if (tunnel->converted != bytes) {
        tunnel->converted = bytes;
        list_move(&bridge->to_main, &tunnel->to_main);
        bridge->needs_flush = true;
    }
    bool is_evicted = tunnel->is_evicted;
    pthread_mutex_unlock(&bridge->mutex);
    return !is_evicted;
}

bool tunnel_awaits_delivery(const struct tunnel *tunnel) {
    return tunnel != NULL && tunnel->awaits_delivery;
}

void tunnel_set_delivery(struct tunnel *tunnel, enum delivery delivery) {
    tunnel->delivery = delivery;
}

void tunnel_close(struct tunnel *tunnel) {
    struct bridge *bridge = tunnel->bridge;
    pthread_mutex_lock(&bridge->mutex);
    tunnel->is_closed = true;
    list_remove(&tunnel->to_http);
    list_move(&bridge->to_main, &tunnel->to_main);
    pthread_mutex_unlock(&bridge->mutex);
    bridge->needs_flush = true;
}
