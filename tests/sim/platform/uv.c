/* libuv, as far as the server uses it, on simulated time, threads and network. The order of an
 * iteration is libuv's: timers, idle, prepare, poll, check, closing. Everything that can happen in
 * the poll phase is queued in `ready` in the order of its arrival. */
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "tests/sim/platform/uv_internal.h"

void (*uv_loop_observer)(struct process *process);

struct handle *uv_own(const void *uv) {
    return ((const uv_handle_t *)uv)->u.reserved[0];
}

struct loop *uv_own_loop(const uv_loop_t *loop) {
    return loop->internal_fields;
}

static void loop_wake(struct loop *loop) {
    if (loop->waiting) {
        loop->waiting = false;
        thread_unpark(loop->thread);
    }
}

void uv_make_ready(struct loop *loop, struct ready *ready) {
    if (list_empty(&ready->node)) {
        list_push(&loop->ready, &ready->node);
    }
    loop_wake(loop);
}

void uv_handle_ready(struct handle *handle) {
    if (!handle->closing) {
        uv_make_ready(handle->loop, &handle->ready);
    }
}

/* ---- the loop ---- */

int uv_loop_init(uv_loop_t *loop) {
    memset(loop, 0, sizeof *loop);
    struct loop *own_loop = mem_zalloc(1, sizeof *own_loop);
    own_loop->process = process_current();
    own_loop->thread = thread_current();
    list_init(&own_loop->handles);
    list_init(&own_loop->closing);
    list_init(&own_loop->ready);
    list_init(&own_loop->work);
    own_loop->process->loop = own_loop;
    loop->internal_fields = own_loop;
    uv_update_time(loop);
    return 0;
}

int uv_loop_close(uv_loop_t *loop) {
    struct loop *own_loop = uv_own_loop(loop);
    ASSERT(list_empty(&own_loop->handles));
    own_loop->process->loop = NULL;
    mem_free(own_loop);
    return 0;
}

void uv_update_time(uv_loop_t *loop) {
    struct loop *own_loop = uv_own_loop(loop);
    process_pause_point();
    own_loop->now_ms = host_monotonic_ns(own_loop->process->host) / SIM_MS;
}

uint64_t uv_now(const uv_loop_t *loop) {
    return uv_own_loop(loop)->now_ms;
}

static bool loop_is_alive(const struct loop *loop) {
    if (loop->active_requests > 0 || !list_empty(&loop->closing)) {
        return true;
    }
    for (struct list_node *at = loop->handles.next; at != &loop->handles; at = at->next) {
        if (LIST_ENTRY(at, struct handle, node)->active) {
            return true;
        }
    }
    return false;
}

static struct handle *next_timer(const struct loop *loop) {
    struct handle *first = NULL;
    for (struct list_node *at = loop->handles.next; at != &loop->handles; at = at->next) {
        struct handle *handle = LIST_ENTRY(at, struct handle, node);
        if (handle->uv->type == UV_TIMER && handle->active &&
            (first == NULL || handle->due_ms < first->due_ms ||
             (handle->due_ms == first->due_ms && handle->order < first->order))) {
            first = handle;
        }
    }
    return first;
}

static void run_timers(struct loop *loop) {
    struct handle *handle;
    while ((handle = next_timer(loop)) != NULL && handle->due_ms <= loop->now_ms) {
        uv_timer_t *timer = (uv_timer_t *)handle->uv;
        uv_timer_cb callback = handle->timer;
        handle->active = false;
        if (handle->repeat_ms > 0) {
            uv_timer_start(timer, callback, handle->repeat_ms, handle->repeat_ms);
        }
        callback(timer);
    }
}

/* Idle, prepare and check handles: the newest first, as libuv does. */
static void run_phase(struct loop *loop, uv_handle_type type) {
    struct list_node *at = loop->handles.prev;
    while (at != &loop->handles) {
        struct handle *handle = LIST_ENTRY(at, struct handle, node);
        at = at->prev;
        if (handle->uv->type != type || !handle->active) {
            continue;
        }
        if (type == UV_IDLE) {
            handle->idle((uv_idle_t *)handle->uv);
        } else if (type == UV_PREPARE) {
            handle->prepare((uv_prepare_t *)handle->uv);
        } else {
            handle->check((uv_check_t *)handle->uv);
        }
    }
}

static bool has_idle(const struct loop *loop) {
    for (struct list_node *at = loop->handles.next; at != &loop->handles; at = at->next) {
        const struct handle *handle = LIST_ENTRY(at, struct handle, node);
        if (handle->uv->type == UV_IDLE && handle->active) {
            return true;
        }
    }
    return false;
}

static void wait_for_events(struct loop *loop) {
    uint64_t timeout_ns = UINT64_MAX;
    if (has_idle(loop) || !list_empty(&loop->closing) || !loop_is_alive(loop)) {
        return;
    }
    const struct handle *timer = next_timer(loop);
    if (timer != NULL) {
        uint64_t wait_ms = timer->due_ms > loop->now_ms ? timer->due_ms - loop->now_ms : 0;
        timeout_ns = host_to_sim_duration(loop->process->host, wait_ms * SIM_MS);
    }
    if (!list_empty(&loop->ready) || timeout_ns == 0) {
        return;
    }
    loop->waiting = true;
    if (timeout_ns == UINT64_MAX) {
        thread_park();
    } else {
        (void)thread_park_for(timeout_ns);
    }
    loop->waiting = false;
}

static void run_ready(struct loop *loop, struct ready *ready) {
    process_pause_point();
    if (ready->kind == READY_WORK) {
        struct work *work = LIST_ENTRY(ready, struct work, ready);
        uv_work_t *request = work->request;
        mem_free(work);
        loop->active_requests--;
        request->after_work_cb(request, 0);
    } else if (ready->kind == READY_SIGNAL) {
        struct signalled *signalled = LIST_ENTRY(ready, struct signalled, ready);
        void (*run)(void *data) = signalled->run;
        void *data = signalled->data;
        mem_free(signalled);
        run(data);
    } else {
        struct handle *handle = LIST_ENTRY(ready, struct handle, ready);
        if (handle->uv->type == UV_ASYNC) {
            handle->async((uv_async_t *)handle->uv);
        } else {
            uv_tcp_poll(handle);
        }
    }
}

static void poll_phase(uv_loop_t *uv, bool waits) {
    struct loop *loop = uv_own_loop(uv);
    if (waits) {
        wait_for_events(loop);
    }
    /* Simulate CPU time. */
    thread_sleep(SIM_US + kernel_random(10 * SIM_US));
    uv_update_time(uv);
    struct list_node now;
    list_init(&now);
    while (!list_empty(&loop->ready)) {
        struct list_node *node = list_first(&loop->ready);
        list_remove(node);
        list_push(&now, node);
    }
    while (!list_empty(&now)) {
        struct list_node *node = list_first(&now);
        list_remove(node);
        run_ready(loop, LIST_ENTRY(node, struct ready, node));
    }
}

static void finish_close(struct handle *handle) {
    uv_handle_t *uv = handle->uv;
    if (handle->connect != NULL) {
        uv_connect_t *connect = handle->connect;
        handle->connect = NULL;
        handle->on_connect(connect, UV_ECANCELED);
    }
    uv_tcp_cancel_writes(handle);
    list_remove(&handle->node);
    list_remove(&handle->ready.node);
    uv->u.reserved[0] = NULL;
    mem_free(handle);
    if (uv->close_cb != NULL) {
        uv->close_cb(uv);
    }
}

static void closing_phase(struct loop *loop) {
    struct list_node now;
    list_init(&now);
    while (!list_empty(&loop->closing)) {
        struct list_node *node = list_first(&loop->closing);
        list_remove(node);
        list_push(&now, node);
    }
    while (!list_empty(&now)) {
        struct list_node *node = list_first(&now);
        list_remove(node);
        finish_close(LIST_ENTRY(node, struct handle, closing_node));
    }
}

/* The checks read the clock too, but must see a single moment. */
static void observe(struct process *process) {
    uint64_t pause_after_calls = process->pause_after_calls;
    process->pause_after_calls = 0;
    uv_loop_observer(process);
    process->pause_after_calls = pause_after_calls;
}

int uv_run(uv_loop_t *uv, uv_run_mode mode) {
    struct loop *loop = uv_own_loop(uv);
    uv_update_time(uv);
    while (loop_is_alive(loop)) {
        uv_update_time(uv);
        run_timers(loop);
        run_phase(loop, UV_IDLE);
        run_phase(loop, UV_PREPARE);
        poll_phase(uv, mode != UV_RUN_NOWAIT);
        run_phase(loop, UV_CHECK);
        closing_phase(loop);
        observe(loop->process);
        if (mode != UV_RUN_DEFAULT) {
            return 1;
        }
    }
    uv_pool_end(loop);
    return 0;
}

struct uv_faults *uv_faults_of(const struct host *host) {
    static struct uv_faults faults[SIM_HOSTS];
    return &faults[host->number];
}

void uv_loop_signal(struct process *process, void (*run)(void *data), void *data) {
    struct loop *loop = process->loop;
    if (loop == NULL) {
        return;
    }
    struct signalled *signalled = mem_zalloc(1, sizeof *signalled);
    *signalled = (struct signalled){.run = run, .data = data};
    signalled->ready.kind = READY_SIGNAL;
    list_init(&signalled->ready.node);
    uv_make_ready(loop, &signalled->ready);
}

/* ---- handles ---- */

void uv_handle_init(uv_loop_t *loop, void *uv, uv_handle_type type) {
    struct handle *handle = mem_zalloc(1, sizeof *handle);
    uv_handle_t *base = uv;
    base->loop = loop;
    base->type = type;
    base->u.reserved[0] = handle;
    handle->uv = base;
    handle->loop = uv_own_loop(loop);
    handle->ready.kind = READY_HANDLE;
    handle->writes_end = &handle->writes;
    list_init(&handle->ready.node);
    list_init(&handle->closing_node);
    list_push(&handle->loop->handles, &handle->node);
}

int uv_is_active(const uv_handle_t *handle) {
    return uv_own(handle) != NULL && uv_own(handle)->active;
}

int uv_is_closing(const uv_handle_t *handle) {
    return uv_own(handle) == NULL || uv_own(handle)->closing;
}

void uv_close(uv_handle_t *uv, uv_close_cb close_cb) {
    struct handle *handle = uv_own(uv);
    ASSERT(handle != NULL && !handle->closing);
    handle->closing = true;
    handle->active = false;
    uv->close_cb = close_cb;
    list_remove(&handle->ready.node);
    list_push(&handle->loop->closing, &handle->closing_node);
    if (handle->listening) {
        net_listen_end(handle->loop->process, handle->port);
        for (unsigned i = 0; i < handle->n_accepted; i++) {
            net_close(handle->accepted[i]);
        }
    }
    if (handle->endpoint != NULL) {
        net_close(handle->endpoint);
        handle->endpoint = NULL;
    }
}

int uv_timer_init(uv_loop_t *loop, uv_timer_t *timer) {
    uv_handle_init(loop, timer, UV_TIMER);
    return 0;
}

int uv_timer_start(uv_timer_t *timer, uv_timer_cb callback, uint64_t timeout, uint64_t repeat) {
    struct handle *handle = uv_own(timer);
    if (handle == NULL || handle->closing) {
        return UV_EINVAL;
    }
    handle->timer = callback;
    handle->due_ms = handle->loop->now_ms + timeout;
    handle->repeat_ms = repeat;
    handle->order = ++handle->loop->n_timers;
    handle->active = true;
    return 0;
}

int uv_timer_stop(uv_timer_t *timer) {
    if (uv_own(timer) != NULL) {
        uv_own(timer)->active = false;
    }
    return 0;
}

int uv_async_init(uv_loop_t *loop, uv_async_t *async, uv_async_cb callback) {
    uv_handle_init(loop, async, UV_ASYNC);
    uv_own(async)->async = callback;
    uv_own(async)->active = true;
    return 0;
}

int uv_async_send(uv_async_t *async) {
    uv_handle_ready(uv_own(async));
    return 0;
}

int uv_idle_init(uv_loop_t *loop, uv_idle_t *idle) {
    uv_handle_init(loop, idle, UV_IDLE);
    return 0;
}

int uv_idle_start(uv_idle_t *idle, uv_idle_cb callback) {
    uv_own(idle)->idle = callback;
    uv_own(idle)->active = true;
    return 0;
}

int uv_idle_stop(uv_idle_t *idle) {
    uv_own(idle)->active = false;
    return 0;
}

int uv_prepare_init(uv_loop_t *loop, uv_prepare_t *prepare) {
    uv_handle_init(loop, prepare, UV_PREPARE);
    return 0;
}

int uv_prepare_start(uv_prepare_t *prepare, uv_prepare_cb callback) {
    struct handle *handle = uv_own(prepare);
    handle->prepare = callback;
    handle->active = true;
    list_remove(&handle->node); /* the newest is the one that was started last */
    list_push(&handle->loop->handles, &handle->node);
    return 0;
}

int uv_prepare_stop(uv_prepare_t *prepare) {
    uv_own(prepare)->active = false;
    return 0;
}

int uv_check_init(uv_loop_t *loop, uv_check_t *check) {
    uv_handle_init(loop, check, UV_CHECK);
    return 0;
}

int uv_check_start(uv_check_t *check, uv_check_cb callback) {
    struct handle *handle = uv_own(check);
    handle->check = callback;
    handle->active = true;
    list_remove(&handle->node);
    list_push(&handle->loop->handles, &handle->node);
    return 0;
}
