/* Brings the ends of socket pairs from threads that serve HTTP to the loop, which makes sessions of
 * them. */
#include <pthread.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "base/list.h"
#include "base/mem.h"
#include "node/connections/listener_uv.h"
#include "node/http/server/link.h"
#include "node/sessions/keyring.h"

struct bridge {
    uv_async_t async;
    struct listener *listener;
    pthread_mutex_t mutex;
    struct list_node arrivals; /* under mutex */
    bool is_closed;            /* under mutex */
};

struct arrival {
    struct list_node link;
    int fd;
    bool is_known;
    struct identity who;
    char peer[SESSION_ADDRESS_SIZE];
};

/* --- loop thread ------------------------------------------------------------------------------ */

/* If the credential was revoked, the session stays unauthenticated. It keeps the credential's name,
 * so that the audit log shows whose request was refused. */
static void introduce_named(struct session *session, const struct identity *who) {
    const struct named_credential *found = keyring_find(session->host->keyring, who->token);
    if (found != NULL) {
        keyring_sign_in(session, found);
    } else if (!keyring_is_loaded(session->host->keyring)) {
        session_drop(session, "this node has not loaded the credentials yet");
    } else {
        session->access.credential_id = who->token;
        slice_to_text(slice_make(who->project, who->project_size), session->access.credential,
                      sizeof session->access.credential);
    }
}

static void introduce(struct session *session, const struct identity *who) {
    struct error error;
    if (who->role == ROLE_TOKEN) {
        (void)session_access_add(&session->access, slice_make(who->project, who->project_size),
                                 who->token, who->may_write, &error);
    } else if (who->token != 0) {
        introduce_named(session, who);
    } else if (who->role == ROLE_ADMIN || who->role == ROLE_SERVICE) {
        session_access_become(&session->access, who->role, session_role_name(who->role, false), 0);
    }
}

static struct arrival *take_arrival(struct bridge *bridge) {
    pthread_mutex_lock(&bridge->mutex);
    struct list_node *node = list_first(&bridge->arrivals);
    if (node != NULL) {
        list_remove(node);
    }
    pthread_mutex_unlock(&bridge->mutex);
    return node != NULL ? LIST_ENTRY(node, struct arrival, link) : NULL;
}

static void on_arrivals(uv_async_t *async) {
    struct bridge *bridge = async->data;
    struct arrival *arrival;
    while ((arrival = take_arrival(bridge)) != NULL) {
        struct session *session = listener_adopt(bridge->listener, arrival->fd, arrival->peer);
        if (session != NULL) {
            session->is_http = true;
            session->redirect = false; /* the API cannot follow -MOVED */
        }
        if (session != NULL && arrival->is_known) {
            introduce(session, &arrival->who);
        }
        mem_free(arrival);
    }
}

struct bridge *bridge_open(struct uv_loop_s *loop, struct listener *listener) {
    struct bridge *bridge = mem_zalloc(1, sizeof *bridge);
    bridge->listener = listener;
    list_init(&bridge->arrivals);
    pthread_mutex_init(&bridge->mutex, NULL);
    int result = uv_async_init(loop, &bridge->async, on_arrivals);
    ASSERT(result == 0);
    bridge->async.data = bridge;
    uv_unref((uv_handle_t *)&bridge->async);
    return bridge;
}

static void on_closed(uv_handle_t *handle) {
    struct bridge *bridge = handle->data;
    pthread_mutex_destroy(&bridge->mutex);
    mem_free(bridge);
}

void bridge_stop(struct bridge *bridge) {
    struct arrival *arrival;
    pthread_mutex_lock(&bridge->mutex);
    bridge->is_closed = true;
    pthread_mutex_unlock(&bridge->mutex);
    while ((arrival = take_arrival(bridge)) != NULL) {
        (void)close(arrival->fd);
        mem_free(arrival);
    }
}

void bridge_close(struct bridge *bridge) {
    uv_close((uv_handle_t *)&bridge->async, on_closed);
}

/* --- any thread ------------------------------------------------------------------------------- */

int bridge_connect(struct bridge *bridge, const struct identity *who, const char *peer) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return -1;
    }
    struct arrival *arrival = mem_zalloc(1, sizeof *arrival);
    arrival->fd = ends[1];
    arrival->is_known = who != NULL;
    if (who != NULL) {
        arrival->who = *who;
    }
    snprintf(arrival->peer, sizeof arrival->peer, "%s", peer);
    pthread_mutex_lock(&bridge->mutex);
    bool is_closed = bridge->is_closed;
    if (!is_closed) {
        list_push(&bridge->arrivals, &arrival->link);
        uv_async_send(&bridge->async);
    }
    pthread_mutex_unlock(&bridge->mutex);
    if (is_closed) {
        (void)close(ends[0]);
        (void)close(ends[1]);
        mem_free(arrival);
        return -1;
    }
    return ends[0];
}
