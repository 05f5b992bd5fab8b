#include "node/scripts/sandboxes_uv.h"

#include <signal.h>
#include <unistd.h>
#include <uv.h>

#include "base/limits.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/payload.h"
#include "node/scripts/fork_server_uv.h"
#include "node/scripts/messages.h"

enum {
    READ_SIZE = 16 * 1024,
    KEPT_SIZE = 128 * 1024, /* an empty input buffer above this size is freed */
    FRAME_MAX = 256 << 20,  /* larger than any valid result */
    IDLE_MS = 60 * 1000,    /* after which a sandbox is stopped */
    SWEEP_MS = 5 * 1000,
    SWEEP_SANDBOXES = 32 /* stopped at once, so that the requests fit the fork server's socket */
};

struct sandbox {
    struct list_node link; /* in `busy` or `idle` */
    struct sandboxes *all;
    unsigned slot;
    uv_pipe_t pipe;
    bool is_ready;
    bool is_signaled; /* The signal may arrive late, so the process gets no further batch. */
    void *work;       /* the current batch, or NULL if idle */
    uint64_t idle_since_ms;
    uint64_t bytes; /* as last reported */
    struct buffer tenant;
    struct buffer input;
};

struct event {
    struct list_node link;
    struct sandbox_event event;
};

struct sandboxes {
    struct fork_server server;
    uv_timer_t sweep;
    struct list_node busy; /* in the order in which their batches began */
    struct list_node idle; /* the least recently used one first */
    struct list_node events;
    uint64_t bytes;
    uint64_t max_bytes;
    unsigned n_slots;
    bool is_taken[LIMIT_SCRIPT_PROCESSES];
};

/* ---- events ---- */

static void push_event(struct sandboxes *all, enum sandbox_event_kind kind, void *work,
                       struct buffer frame) {
    struct event *event = mem_zalloc(1, sizeof *event);
    event->event = (struct sandbox_event){.kind = kind, .work = work, .frame = frame};
    list_push(&all->events, &event->link);
}

static void take_cpu_time(struct sandbox_event *event) {
    struct buffer *frame = &event->frame;
    event->cpu_us = 0;
    if (frame->size > sizeof(uint32_t) &&
        (frame->data[0] == SCRIPT_DONE || frame->data[0] == SCRIPT_KILLED)) {
        frame->size -= sizeof(uint32_t);
        event->cpu_us = bytes_get_u32(frame->data + frame->size);
    }
}

bool sandboxes_take_event(struct sandboxes *all, struct sandbox_event *event) {
    struct list_node *first = list_first(&all->events);
    if (first == NULL) {
        return false;
    }
    struct event *taken = LIST_ENTRY(first, struct event, link);
    list_remove(&taken->link);
    *event = taken->event;
    mem_free(taken);
    take_cpu_time(event);
    return true;
}

/* ---- process lifecycle ---- */

static void on_pipe_closed(uv_handle_t *handle) {
    struct sandbox *sandbox = handle->data;
    buffer_free(&sandbox->tenant);
    buffer_free(&sandbox->input);
    mem_free(sandbox);
}

/* The event for an unfinished batch follows the frames already received from the process. */
static void stop(struct sandbox *sandbox) {
    struct sandboxes *all = sandbox->all;
    if (sandbox->work != NULL) {
        push_event(all, sandbox->is_ready ? SANDBOX_DIED : SANDBOX_START_FAILED, sandbox->work,
                   (struct buffer){0});
    }
    fork_server_signal(&all->server, sandbox->slot, SIGKILL);
    all->is_taken[sandbox->slot] = false;
    all->bytes -= sandbox->bytes;
    list_remove(&sandbox->link);
    uv_close((uv_handle_t *)&sandbox->pipe, on_pipe_closed);
}

static void on_sweep(uv_timer_t *timer) {
    struct sandboxes *all = timer->data;
    unsigned n = 0;
    LIST_DRAIN(struct sandbox, sandbox, &all->idle, link) {
        if (sandbox->idle_since_ms + IDLE_MS > uv_now(timer->loop) || n++ == SWEEP_SANDBOXES) {
            return;
        }
        stop(sandbox);
    }
}

/* ---- memory ---- */

static void note_memory(struct sandbox *sandbox, uint64_t bytes) {
    bytes = bytes < LIMIT_SCRIPT_ADDRESS_SPACE ? bytes : LIMIT_SCRIPT_ADDRESS_SPACE;
    sandbox->all->bytes += bytes - sandbox->bytes;
    sandbox->bytes = bytes;
}

/* Stops the latest of the batches that exceed an equal share, so that the earliest can finish. */
static void evict_busy(struct sandboxes *all) {
    ASSERT(!list_empty(&all->busy));
    struct sandbox *victim = LIST_ENTRY(all->busy.next, struct sandbox, link);
    LIST_EACH(struct sandbox, sandbox, &all->busy, link) {
        victim = sandbox->bytes > all->max_bytes / LIMIT_SCRIPTS_RUNNING ? sandbox : victim;
    }
    push_event(all, victim->bytes > all->max_bytes ? SANDBOX_TOO_LARGE : SANDBOX_EVICTED,
               victim->work, (struct buffer){0});
    victim->work = NULL;
    stop(victim);
}

static void limit_memory(struct sandboxes *all) {
    for (unsigned n = 0; all->bytes > all->max_bytes && n < SWEEP_SANDBOXES; n++) {
        struct sandbox *largest = NULL;
        LIST_EACH(struct sandbox, sandbox, &all->idle, link) {
            largest = sandbox->bytes > (largest != NULL ? largest->bytes : 0) ? sandbox : largest;
        }
        if (largest != NULL) {
            stop(largest);
        } else {
            evict_busy(all);
        }
    }
}

/* ---- input ---- */

enum { MEMORY_FRAME_SIZE = 1 + sizeof(uint64_t) };

/* Returns the frame that ends at *end. A large one keeps its memory, and the input starts anew. */
static struct buffer extract_frame(struct buffer *input, size_t *end, size_t size) {
    const struct slice frame = slice_make(input->data + *end - size, size);
    struct buffer copy = {0};
    if (size <= KEPT_SIZE) {
        buffer_append_slice(&copy, frame);
        return copy;
    }
    buffer_append(&copy, input->data + *end, input->size - *end);
    const struct buffer moved = buffer_reuse(input, (struct slice){0}, frame);
    *input = copy;
    *end = 0;
    return moved;
}

static void take_frames(struct sandbox *sandbox) {
    struct buffer *input = &sandbox->input;
    size_t at = 0;
    while (input->size - at >= sizeof(uint32_t)) {
        size_t size = bytes_get_u32(input->data + at);
        if (size > FRAME_MAX || (sandbox->work == NULL && size != MEMORY_FRAME_SIZE)) {
            stop(sandbox);
            return;
        }
        if (input->size - at - sizeof(uint32_t) < size) {
            break;
        }
        const uint8_t *frame = input->data + at + sizeof(uint32_t);
        at += sizeof(uint32_t) + size;
        if (size == 1 && frame[0] == SCRIPT_READY) {
            sandbox->is_ready = true;
        } else if (size == MEMORY_FRAME_SIZE && frame[0] == SCRIPT_MEMORY) {
            note_memory(sandbox, bytes_get_u64(frame + 1));
        } else if (sandbox->work != NULL) {
            push_event(sandbox->all, SANDBOX_FRAME_RECEIVED, sandbox->work,
                       extract_frame(input, &at, size));
        }
    }
    buffer_consume(input, at);
    if (input->size == 0 && input->capacity > KEPT_SIZE) {
        buffer_free(input);
    }
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *space) {
    struct sandbox *sandbox = handle->data;
    (void)suggested;
    buffer_reserve(&sandbox->input, READ_SIZE);
    space->base = (char *)sandbox->input.data + sandbox->input.size;
    space->len = sandbox->input.capacity - sandbox->input.size;
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *space) {
    struct sandbox *sandbox = stream->data;
    (void)space;
    if (n > 0) {
        sandbox->input.size += (size_t)n;
        take_frames(sandbox);
        limit_memory(sandbox->all);
    } else if (n < 0) {
        stop(sandbox);
    }
}

/* Evicts the least recently used sandbox if the pool is full. */
static unsigned free_slot(struct sandboxes *all) {
    for (unsigned slot = 0; slot < all->n_slots; slot++) {
        if (!all->is_taken[slot]) {
            return slot;
        }
    }
    ASSERT(!list_empty(&all->idle));
    struct sandbox *oldest = LIST_ENTRY(all->idle.next, struct sandbox, link);
    stop(oldest);
    return oldest->slot;
}

static struct sandbox *start(struct sandboxes *all, struct slice tenant) {
    unsigned slot = free_slot(all);
    int connection = fork_server_fork(&all->server, slot);
    if (connection < 0) {
        return NULL;
    }
    struct sandbox *sandbox = mem_zalloc(1, sizeof *sandbox);
    sandbox->all = all;
    sandbox->slot = slot;
    all->is_taken[slot] = true;
    buffer_append_slice(&sandbox->tenant, tenant);
    list_init(&sandbox->link);
    (void)uv_pipe_init(all->server.loop, &sandbox->pipe, 0);
    sandbox->pipe.data = sandbox;
    if (uv_pipe_open(&sandbox->pipe, connection) != 0) {
        (void)close(connection);
        stop(sandbox);
        return NULL;
    }
    (void)uv_read_start((uv_stream_t *)&sandbox->pipe, on_alloc, on_read);
    /* Sandboxes must not keep the event loop alive at shutdown. */
    uv_unref((uv_handle_t *)&sandbox->pipe);
    return sandbox;
}

/* ---- work ---- */

unsigned sandboxes_capacity(const struct sandboxes *all) {
    return all->n_slots < LIMIT_SCRIPTS_RUNNING ? all->n_slots : LIMIT_SCRIPTS_RUNNING;
}

unsigned sandboxes_available(const struct sandboxes *all) {
    return sandboxes_capacity(all) - list_count(&all->busy);
}

struct message {
    uv_write_t request;
    struct buffer frame;
};

static void on_written(uv_write_t *request, int status) {
    struct message *message = request->data;
    (void)status; /* on_read() reports a failure */
    buffer_free(&message->frame);
    mem_free(message);
}

static void send_frame(struct sandbox *sandbox, struct buffer *frame) {
    struct message *message = mem_zalloc(1, sizeof *message);
    message->request.data = message;
    message->frame = *frame;
    *frame = (struct buffer){0};
    uv_buf_t bytes = uv_buf_init((char *)message->frame.data, (unsigned)message->frame.size);
    if (uv_write(&message->request, (uv_stream_t *)&sandbox->pipe, &bytes, 1, on_written) != 0) {
        on_written(&message->request, 0);
    }
}

static struct sandbox *find_or_start(struct sandboxes *all, struct slice tenant) {
    for (struct list_node *at = all->idle.prev; at != &all->idle; at = at->prev) {
        struct sandbox *sandbox = LIST_ENTRY(at, struct sandbox, link);
        if (slice_equal(buffer_slice(&sandbox->tenant), tenant)) {
            return sandbox;
        }
    }
    return start(all, tenant);
}

void sandboxes_begin_batch(struct sandboxes *all, struct slice tenant, void *work,
                           struct buffer *frame) {
    struct sandbox *sandbox = find_or_start(all, tenant);
    if (sandbox == NULL) {
        push_event(all, SANDBOX_START_FAILED, work, (struct buffer){0});
        buffer_free(frame);
        return;
    }
    sandbox->work = work;
    list_move(&all->busy, &sandbox->link);
    send_frame(sandbox, frame);
}

static struct sandbox *find(const struct sandboxes *all, const void *work) {
    LIST_EACH(struct sandbox, sandbox, &all->busy, link) {
        if (sandbox->work == work) {
            return sandbox;
        }
    }
    return NULL;
}

void sandboxes_reply(struct sandboxes *all, void *work, struct buffer *frame) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox != NULL) {
        send_frame(sandbox, frame);
    }
    buffer_free(frame);
}

void sandboxes_end_batch(struct sandboxes *all, void *work) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox != NULL && sandbox->is_signaled) {
        stop(sandbox);
    } else if (sandbox != NULL) {
        sandbox->work = NULL;
        sandbox->idle_since_ms = uv_now(all->server.loop);
        list_move(&all->idle, &sandbox->link);
    }
    LIST_EACH_SAFE(struct event, event, &all->events, link) {
        if (event->event.work == work) {
            list_remove(&event->link);
            buffer_free(&event->event.frame);
            mem_free(event);
        }
    }
}

bool sandboxes_is_ready(const struct sandboxes *all, const void *work) {
    const struct sandbox *sandbox = find(all, work);
    return sandbox != NULL && sandbox->is_ready;
}

void sandboxes_kill(struct sandboxes *all, void *work, bool hard) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox == NULL) {
        return;
    }
    if (!sandbox->is_ready) {
        fork_server_kill(&all->server); /* It has failed to start the sandbox in time. */
    }
    if (hard) {
        stop(sandbox);
    } else if (!sandbox->is_signaled) {
        sandbox->is_signaled = true;
        fork_server_signal(&all->server, sandbox->slot, SIGTERM);
    }
}

struct sandboxes *sandboxes_new(struct uv_loop_s *loop, unsigned n_processes, uint64_t max_bytes) {
    ASSERT(n_processes <= LIMIT_SCRIPT_PROCESSES);
    struct sandboxes *all = mem_zalloc(1, sizeof *all);
    all->server.loop = loop;
    all->n_slots = n_processes;
    all->max_bytes = max_bytes;
    list_init(&all->busy);
    list_init(&all->idle);
    list_init(&all->events);
    (void)uv_timer_init(loop, &all->sweep);
    all->sweep.data = all;
    (void)uv_timer_start(&all->sweep, on_sweep, SWEEP_MS, SWEEP_MS);
    uv_unref((uv_handle_t *)&all->sweep);
    return all;
}

static void on_sweep_closed(uv_handle_t *handle) {
    mem_free(handle->data);
}

void sandboxes_close(struct sandboxes *all) {
    struct sandbox_event event;
    fork_server_close(&all->server);
    list_splice_tail(&all->idle, &all->busy);
    LIST_DRAIN(struct sandbox, sandbox, &all->idle, link) {
        stop(sandbox);
    }
    while (sandboxes_take_event(all, &event)) {
        buffer_free(&event.frame);
    }
    uv_close((uv_handle_t *)&all->sweep, on_sweep_closed);
}
