#include "client/src/loop.h"

#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "client/src/lane.h"
#include "client/src/once.h"
#include "client/src/project.h"
#include "client/src/receive.h"
#include "client/src/resolve.h"
#include "client/src/route.h"
#include "client/src/topology.h"
#include "client/src/watch.h"

enum { EVENTS_MAX = 64, CLOSE_ROUND_MS = 10, CLOSE_TIMEOUT_MS = 300 };
enum { PAUSE_MS = 50, CATCH_UP_POLLS_MAX = 64 }; /* see wait_for_events() */

/* --- input ------------------------------------------------------------------------------------ */

static void take_inbox(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    bool any = !list_empty(&client->inbox);
    list_splice_tail(&client->to_route, &client->inbox);
    client->has_blocking_call = false;
    pthread_mutex_unlock(&client->mutex);
    if (any) {
        topology_tick(client);
    }
}

static void process_dns_results(ikv_client *client) {
    struct node *node;
    while ((node = resolve_take_answer(client)) != NULL) {
        connection_resolved(node);
    }
}

/* Resets the counter of an eventfd or a timerfd. */
static void reset_counter(int fd) {
    uint64_t count;
    ssize_t got = read(fd, &count, sizeof count);
    (void)got; /* the read fails harmlessly if the counter is already 0 */
}

/* Returns false if work is pending, in which case the loop must not block. */
static bool may_sleep(ikv_client *client, bool is_bounded) {
    pthread_mutex_lock(&client->mutex);
    bool idle = list_empty(&client->inbox) && list_empty(&client->pending_watches) &&
                list_empty(&client->resolved) && (!client->closing || is_bounded);
    /* Corked requests stay in the inbox until another event wakes the loop. */
    bool corked = client->corked > 0 && !client->has_blocking_call && !list_empty(&client->inbox);
    if (idle || corked) {
        client->awake = false;
    }
    pthread_mutex_unlock(&client->mutex);
    return idle || corked;
}

static void handle_connection_event(struct connection *connection, uint32_t events) {
    connection_event(connection, events);
    struct pipeline *pipeline;
    while ((pipeline = receive_next_reply(connection)) != NULL) {
        if (pipeline->watch != NULL && connection->state == CONNECTION_READY) {
            watch_on_reply(pipeline->watch, &pipeline->builder.root);
            continue;
        }
        route_process_reply(pipeline);
        if (pipeline->watch != NULL && connection->state == CONNECTION_READY) {
            watch_on_connected(pipeline->watch);
        }
    }
}

static void handle_events(ikv_client *client, const struct epoll_event *events, int n) {
    for (int i = 0; i < n; i++) {
        if (events[i].data.ptr == NULL) {
            reset_counter(client->wake_fd);
        } else if (events[i].data.ptr == client) {
            reset_counter(client->alarm_fd);
            client->alarm_ms = 0;
        } else {
            handle_connection_event(events[i].data.ptr, events[i].events);
        }
    }
}

/* If the clock has jumped, the process may have been frozen. The replies that have arrived in the
 * meantime are then all read before any timer runs. */
static void wait_for_events(ikv_client *client, int max_wait_ms) {
    struct epoll_event events[EVENTS_MAX];
    uint64_t before_ms = client->now_ms;
    int timeout_ms = 0;
    if (may_sleep(client, max_wait_ms >= 0)) {
        timeout_ms = wheel_wait_ms(&client->wheel, clock_now_ms());
    }
    if (max_wait_ms >= 0 && (timeout_ms < 0 || timeout_ms > max_wait_ms)) {
        timeout_ms = max_wait_ms;
    }
    int n = epoll_wait(client->epoll_fd, events, EVENTS_MAX, timeout_ms);
    client_update_clock(client);
    handle_events(client, events, n);
    if (client->catch_up_polls == 0 && (n < 0 || client->now_ms - before_ms >= PAUSE_MS)) {
        client->catch_up_polls = CATCH_UP_POLLS_MAX;
    }
    if (client->catch_up_polls > 0) {
        n = epoll_wait(client->epoll_fd, events, EVENTS_MAX, 0);
        handle_events(client, events, n);
        client->catch_up_polls = n == 0 ? 0 : client->catch_up_polls - 1;
    }
}

/* --- output ----------------------------------------------------------------------------------- */

static void flush_all(ikv_client *client) {
    while (!list_empty(&client->dirty)) {
        connection_flush(LIST_ENTRY(list_first(&client->dirty), struct connection, dirty_link));
    }
}

static void free_closed_connections(ikv_client *client) {
    LIST_DRAIN(struct lane, lane, &client->closed_lanes, link) {
        list_remove(&lane->link);
        if (lane->pipeline.watch != NULL) {
            watch_lost(lane->pipeline.watch);
        }
        lane_free(lane);
    }
    LIST_DRAIN(struct connection, connection, &client->closed_connections, link) {
        list_remove(&connection->link);
        if (connection->pipeline.watch != NULL) {
            watch_lost(connection->pipeline.watch);
        }
        connection_free(connection);
    }
}

static void notify_callbacks_done(ikv_client *client) {
    if (client->has_run_callback) {
        client->has_run_callback = false;
        if (client->options.burst != NULL) {
            client->options.burst(client->options.burst_data);
        }
    }
}

/* Routes requests and flushes connections until no more progress is possible without waiting. */
static void route_and_flush(ikv_client *client) {
    do {
        route_queued_requests(client);
        topology_refresh(client);
        flush_all(client);
    } while (!list_empty(&client->to_route) || client->needs_topology_refresh);
}

static void run_pending_work(ikv_client *client) {
    process_dns_results(client);
    if (client->catch_up_polls == 0) {
        wheel_run(&client->wheel, client->now_ms);
    }
    route_and_flush(client);
    free_closed_connections(client);
}

static void iterate(ikv_client *client, int max_wait_ms) {
    wait_for_events(client, max_wait_ms);
    watch_process_pending(client);
    take_inbox(client);
    run_pending_work(client);
    notify_callbacks_done(client);
}

/* --- shutdown --------------------------------------------------------------------------------- */

static bool has_held_write(ikv_client *client) {
    LIST_EACH(struct request, request, &client->active_requests, active_link) {
        if (request->is_write && request->order.is_held) {
            return true;
        }
    }
    return false;
}

/* A write that waits only for its place in the order would otherwise have been sent by now. */
static void send_held_writes(ikv_client *client) {
    uint64_t deadline_ms = client->now_ms + CLOSE_TIMEOUT_MS;
    while (has_held_write(client) && client->now_ms < deadline_ms) {
        iterate(client, CLOSE_ROUND_MS);
    }
}

static void end_requests(ikv_client *client) {
    do {
        LIST_EACH(struct request, request, &client->active_requests, active_link) {
            route_abandon(request);
        }
        route_queued_requests(client);
    } while (!list_empty(&client->active_requests));
}

/* Closes the idempotency sessions, and waits up to CLOSE_TIMEOUT_MS for the nodes to confirm. */
static void close_sessions(ikv_client *client) {
    unsigned left;
    uint64_t deadline_ms = client->now_ms + CLOSE_TIMEOUT_MS;
    once_close_all(client, &left);
    route_and_flush(client);
    while (left > 0 && client->now_ms < deadline_ms) {
        iterate(client, CLOSE_ROUND_MS);
    }
    end_requests(client); /* their callbacks must not outlive `left` */
}

static void close_connections(ikv_client *client) {
    while (!list_empty(&client->connections)) {
        connection_drop(LIST_ENTRY(list_first(&client->connections), struct connection, link));
    }
    free_closed_connections(client);
}

static bool is_closing(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    bool closing = client->closing;
    pthread_mutex_unlock(&client->mutex);
    return closing;
}

static void stop(ikv_client *client) {
    send_held_writes(client);
    take_inbox(client);
    client->stopping = true;
    watch_end_all(client);
    end_requests(client);
    close_sessions(client);
    close_connections(client);
    once_free_all(client);
    notify_callbacks_done(client);
    if (client->topology_project != NULL) {
        project_unref(client->topology_project);
        client->topology_project = NULL;
    }
    for (unsigned i = 0; i < client->n_nodes; i++) {
        resolve_abandon(client->nodes[i]);
        free(client->nodes[i]);
    }
    client->n_nodes = 0;
}

void *loop_run(void *data) {
    ikv_client *client = data;
    struct client_run run;
    client_begin_run(&run, client);
    while (!is_closing(client)) {
        iterate(client, -1);
        loop_lend(client);
    }
    iterate(client, 0); /* sends the requests that were submitted just before the close */
    stop(client);
    client_end_run(&run);
    return NULL;
}

/* --- running the loop on a caller's thread ---------------------------------------------------- */

/* If only one reply is outstanding, blocks in recv(), which is cheaper than using epoll. This
 * delays other users of the loop by at most SOCKET_READ_TIMEOUT_MS. */
static void wait_for_answer(const struct request *request) {
    if (request->state != REQUEST_SENT || request->pipeline->connection->wants_output ||
        pipeline_in_flight(request->pipeline) != 1) {
        return;
    }
    struct connection *connection = request->pipeline->connection;
    connection->next_read_blocks = true;
    handle_connection_event(connection, EPOLLIN);
    connection->next_read_blocks = false;
    route_and_flush(connection->client);
    free_closed_connections(connection->client);
}

void loop_execute_request(ikv_client *client, struct request *request, const bool *done) {
    struct client_run run;
    client_begin_run(&run, client);
    client_update_clock(client);
    topology_tick(client);
    list_push(&client->to_route, &request->link);
    run_pending_work(client);
    if (!*done) {
        wait_for_answer(request);
    }
    while (!*done && !loop_must_return(client)) {
        wait_for_events(client, -1);
        run_pending_work(client);
    }
    client_end_run(&run);
    loop_return(client);
}

/* Arms the timerfd so that ikv_descriptor() becomes readable when the next timer expires. An early
 * wake-up is harmless. */
static void set_alarm(ikv_client *client) {
    int wait_ms = wheel_wait_ms(&client->wheel, client->now_ms);
    uint64_t due_ms = client->now_ms + (uint64_t)(wait_ms > 0 ? wait_ms : 1);
    if (wait_ms < 0 || (client->alarm_ms != 0 && client->alarm_ms <= due_ms)) {
        return;
    }
    struct itimerspec alarm = {.it_value = {.tv_sec = (time_t)(due_ms / 1000),
                                            .tv_nsec = (long)(due_ms % 1000) * 1000000}};
    if (timerfd_settime(client->alarm_fd, TFD_TIMER_ABSTIME, &alarm, NULL) == 0) {
        client->alarm_ms = due_ms;
    }
}

static void leave_loop(ikv_client *client, const struct client_run *run) {
    set_alarm(client);
    client_end_run(run);
    loop_release(client);
}

void loop_serve(ikv_client *client) {
    struct client_run run;
    loop_acquire(client);
    client_begin_run(&run, client);
    iterate(client, 0);
    leave_loop(client, &run);
}

void loop_serve_until(ikv_client *client, const bool *done) {
    struct client_run run;
    loop_acquire(client);
    client_begin_run(&run, client);
    while (!*done && !is_closing(client)) {
        iterate(client, -1);
    }
    leave_loop(client, &run);
}

void loop_end(ikv_client *client) {
    struct client_run run;
    loop_acquire(client);
    client_begin_run(&run, client);
    stop(client);
    client_end_run(&run);
    loop_release(client);
}

/* --- ownership of the loop -------------------------------------------------------------------- */

enum {
    RECLAIM_AFTER_MS = 20, /* the background thread reclaims a loop that is unused for this long */
    LEND_AFTER_CALLS = 4   /* lend the loop after this many consecutive blocking calls */
};

/* Returns true if there is work that a thread which borrows the loop must not do. The caller must
 * hold the client's mutex. */
static bool has_queued_work(const ikv_client *client) {
    bool corked = client->corked > 0 && !client->has_blocking_call;
    return client->closing || !list_empty(&client->pending_watches) ||
           (!list_empty(&client->inbox) && !corked);
}

/* Returns true if no request, watch or pending output needs the loop. */
static bool is_idle(const ikv_client *client) {
    return list_empty(&client->active_requests) && list_empty(&client->watches) &&
           list_empty(&client->to_route) && list_empty(&client->dirty);
}

static void wait_while_lent(ikv_client *client) {
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += RECLAIM_AFTER_MS * 1000000L;
    if (until.tv_nsec >= 1000000000L) {
        until.tv_nsec -= 1000000000L;
        until.tv_sec++;
    }
    pthread_cond_timedwait(&client->loop_owner_changed, &client->mutex, &until);
}

void loop_lend(ikv_client *client) {
    if (!is_idle(client)) {
        return;
    }
    pthread_mutex_lock(&client->mutex);
    if (client->consecutive_calls >= LEND_AFTER_CALLS && !has_queued_work(client) &&
        list_empty(&client->resolved)) {
        unsigned taken;
        client->loop_owner = LOOP_OWNER_NONE;
        do {
            taken = client->n_loop_borrows;
            wait_while_lent(client);
        } while (client->loop_owner == LOOP_OWNER_CALLER ||
                 (client->loop_owner == LOOP_OWNER_NONE && client->n_loop_borrows != taken));
        client->loop_owner = LOOP_OWNER_THREAD;
        client->awake = true;
    }
    pthread_mutex_unlock(&client->mutex);
}

bool loop_try_borrow(ikv_client *client) {
    if (client->loop_owner != LOOP_OWNER_NONE || client->options.thread == 0 ||
        has_queued_work(client) || !list_empty(&client->resolved)) {
        return false;
    }
    client->loop_owner = LOOP_OWNER_CALLER;
    client->n_loop_borrows++;
    client->awake = true;
    return true;
}

bool loop_must_return(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    bool wanted = has_queued_work(client);
    pthread_mutex_unlock(&client->mutex);
    return wanted;
}

void loop_return(ikv_client *client) {
    bool idle = is_idle(client);
    pthread_mutex_lock(&client->mutex);
    client->loop_owner = LOOP_OWNER_NONE;
    if (!idle || has_queued_work(client) || !list_empty(&client->resolved)) {
        client_wake(client);
    }
    pthread_mutex_unlock(&client->mutex);
}

void loop_acquire(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    while (client->loop_owner != LOOP_OWNER_NONE) {
        pthread_cond_wait(&client->loop_owner_changed, &client->mutex);
    }
    client->loop_owner = LOOP_OWNER_CALLER;
    client->awake = true;
    pthread_mutex_unlock(&client->mutex);
}

void loop_release(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    client->loop_owner = LOOP_OWNER_NONE;
    client->awake = false;
    if (has_queued_work(client) || !list_empty(&client->resolved)) {
        client_wake(client); /* makes the application call ikv_dispatch() again */
    }
    pthread_cond_broadcast(&client->loop_owner_changed);
    pthread_mutex_unlock(&client->mutex);
}
