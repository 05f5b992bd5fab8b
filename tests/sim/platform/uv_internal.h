/* What the parts of the simulated libuv share: its handles and its loop. */
#pragma once

#include <uv.h>

#include "base/list.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/platform/uv.h"

enum { POOL_THREADS = 4, ACCEPTS_MAX = 128 };

enum ready_kind { READY_HANDLE, READY_WORK, READY_SIGNAL };

struct ready {
    struct list_node node; /* in loop->ready, or unlinked */
    enum ready_kind kind;
};

struct work {
    struct ready ready;
    struct list_node node; /* in loop->work */
    uv_work_t *request;
};

struct signalled {
    struct ready ready;
    void (*run)(void *data);
    void *data;
};

struct loop {
    struct process *process;
    struct thread *thread;
    bool waiting;
    uint64_t now_ms;
    struct list_node handles;
    struct list_node closing;
    struct list_node ready;
    uint64_t n_timers;
    unsigned active_requests;
    struct list_node work;
    struct thread *pool[POOL_THREADS];
    bool pool_waits[POOL_THREADS];
    unsigned n_pool;
};

struct write {
    struct write *next;
    uv_write_t *request;
    uv_buf_t *bufs;
    unsigned n;
    size_t at; /* bytes of the first buffer that are sent */
    int status;
    bool done;
};

struct handle {
    struct ready ready;
    struct list_node node; /* in loop->handles */
    struct list_node closing_node;
    uv_handle_t *uv;
    struct loop *loop;
    bool active;
    bool closing;

    /* Timers. */
    uint64_t due_ms;
    uint64_t repeat_ms;
    uint64_t order;
    uv_timer_cb timer;
    /* Async, idle, prepare, check. */
    uv_async_cb async;
    uv_idle_cb idle;
    uv_prepare_cb prepare;
    uv_check_cb check;

    /* TCP. */
    struct endpoint *endpoint;
    uint16_t port; /* the bound port */
    bool listening;
    uv_connection_cb on_connection;
    struct endpoint *accepted[ACCEPTS_MAX];
    unsigned n_accepted;
    uv_connect_t *connect;
    uv_connect_cb on_connect;
    int connect_status;
    bool connect_done;
    bool reading;
    bool eof_reported;
    struct write *writes; /* in order; those that are done stay until their callback ran */
    struct write **writes_end;
};

struct handle *uv_own(const void *uv);
struct loop *uv_own_loop(const uv_loop_t *loop);
void uv_make_ready(struct loop *loop, struct ready *ready);
/* Queues the handle for the next poll phase. */
void uv_handle_ready(struct handle *handle);
void uv_handle_init(uv_loop_t *loop, void *uv, uv_handle_type type);

/* Runs the pending callbacks of a TCP handle. */
void uv_tcp_poll(struct handle *handle);
/* Runs the callbacks of all writes, including unfinished ones. */
void uv_tcp_cancel_writes(struct handle *handle);

/* Ends the pool's threads. */
void uv_pool_end(struct loop *loop);
