#include "node/scripts/sandboxes_uv.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "base/list.h"
#include "base/mem.h"
#include "node/process/logging.h"
#include "node/scripts/messages.h"

enum {
    SANDBOXES = 4,
    AFFINITY_NONE = UINT32_MAX,
    READ_SIZE = 64 * 1024,
    KEPT_SIZE = 1024 * 1024, /* an empty input buffer above this size is freed */
    FRAME_MAX = 256 << 20,   /* larger than any valid result */
    WORDS_MAX = 8,           /* arguments in the sandbox's command line */
    CMDLINE_MAX = 16 * 1024
};

struct sandbox {
    struct sandboxes *all;
    uv_process_t process;
    uv_pipe_t pipe;
    unsigned open_handles; /* counts `process` and `pipe`; 0 if not running */
    bool is_closing;
    bool is_ready;
    bool is_ending; /* SIGKILL was sent */
    void *work;     /* the current batch, or NULL if idle */
    unsigned affinity;
    struct buffer input;
};

struct event {
    struct list_node link;
    struct sandbox_event event;
};

struct sandboxes {
    uv_loop_t *loop;
    struct sandbox sandboxes[SANDBOXES];
    struct list_node events;
    bool is_closing;
};

/* ---- the program ---- */

static char *program[WORDS_MAX + 1];

/* The binary in the Node.js package is started through its own dynamic loader. The loader's
 * arguments precede argv in /proc/self/cmdline, and are reused to start sandboxes. */
void sandboxes_note_program(int argc, char **argv) {
    static char words[CMDLINE_MAX];
    static char self[] = "/proc/self/exe";
    static char argument[] = SANDBOX_ARGUMENT;
    unsigned n = 0;
    unsigned n_words = 0;
    FILE *file = fopen("/proc/self/cmdline", "re");
    size_t size = file != NULL ? fread(words, 1, sizeof words - 1, file) : 0;
    if (file != NULL) {
        (void)fclose(file);
    }
    for (size_t i = 0; i < size; i++) {
        n_words += words[i] == '\0';
    }
    char *word = words;
    for (unsigned left = n_words; left > (unsigned)argc && n + 2 < WORDS_MAX; left--) {
        program[n++] = word;
        word += strlen(word) + 1;
    }
    program[n] = n > 0 ? argv[0] : self;
    program[n + 1] = argument;
    program[n + 2] = NULL;
}

/* ---- events ---- */

static void push_event(struct sandboxes *all, enum sandbox_event_kind kind, void *work,
                       struct slice frame) {
    struct event *event = mem_zalloc(1, sizeof *event);
    event->event = (struct sandbox_event){.kind = kind, .work = work};
    buffer_append_slice(&event->event.frame, frame);
    list_push(&all->events, &event->link);
}

bool sandboxes_take(struct sandboxes *all, struct sandbox_event *event) {
    struct list_node *first = list_first(&all->events);
    if (first == NULL) {
        return false;
    }
    struct event *taken = LIST_ENTRY(first, struct event, link);
    list_remove(&taken->link);
    *event = taken->event;
    mem_free(taken);
    return true;
}

/* ---- process lifecycle ---- */

static void free_when_closed(struct sandboxes *all) {
    for (unsigned i = 0; i < SANDBOXES; i++) {
        if (all->sandboxes[i].open_handles > 0) {
            return;
        }
    }
    struct sandbox_event event;
    while (sandboxes_take(all, &event)) {
        buffer_free(&event.frame);
    }
    mem_free(all);
}

static void on_handle_closed(uv_handle_t *handle) {
    struct sandbox *sandbox = handle->data;
    sandbox->open_handles--;
    if (sandbox->open_handles == 0) {
        buffer_free(&sandbox->input);
        sandbox->is_closing = false;
        sandbox->is_ending = false;
        if (sandbox->all->is_closing) {
            free_when_closed(sandbox->all);
        }
    }
}

static void close_sandbox(struct sandbox *sandbox) {
    if (sandbox->open_handles > 0 && !sandbox->is_closing) {
        sandbox->is_closing = true;
        uv_close((uv_handle_t *)&sandbox->pipe, on_handle_closed);
        uv_close((uv_handle_t *)&sandbox->process, on_handle_closed);
    }
}

/* The exit event is queued after the frames already received from the process. */
static void on_process_exit(uv_process_t *process, int64_t status, int number) {
    (void)status;
    (void)number;
    struct sandbox *sandbox = process->data;
    if (sandbox->work != NULL) {
        push_event(sandbox->all, sandbox->is_ready ? SANDBOX_DIED : SANDBOX_MISSING, sandbox->work,
                   (struct slice){0});
    }
    close_sandbox(sandbox);
}

static void end_process(struct sandbox *sandbox, int signal) {
    (void)uv_process_kill(&sandbox->process, signal);
    sandbox->is_ending = sandbox->is_ending || signal == SIGKILL;
}

static void take_frames(struct sandbox *sandbox) {
    struct buffer *input = &sandbox->input;
    size_t at = 0;
    while (input->size - at >= sizeof(uint32_t)) {
        size_t size = bytes_get_u32(input->data + at);
        if (size > FRAME_MAX) {
            (void)uv_read_stop((uv_stream_t *)&sandbox->pipe);
            end_process(sandbox, SIGKILL);
            break;
        }
        if (input->size - at - sizeof(uint32_t) < size) {
            break;
        }
        const uint8_t *frame = input->data + at + sizeof(uint32_t);
        if (size == 1 && frame[0] == SCRIPT_READY) {
            sandbox->is_ready = true;
        } else if (sandbox->work != NULL) {
            push_event(sandbox->all, SANDBOX_SAYS, sandbox->work, slice_make(frame, size));
        }
        at += sizeof(uint32_t) + size;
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
    } else if (n < 0) {
        (void)uv_read_stop(stream); /* on_process_exit() reports the failure */
    }
}

static bool start(struct sandboxes *all, struct sandbox *sandbox) {
    char *environment[] = {NULL};
    uv_stdio_container_t stdio[3] = {{.flags = UV_CREATE_PIPE | UV_READABLE_PIPE | UV_WRITABLE_PIPE,
                                      .data.stream = (uv_stream_t *)&sandbox->pipe},
                                     {.flags = UV_IGNORE},
                                     {.flags = UV_INHERIT_FD, .data.fd = 2}};
    const uv_process_options_t options = {.exit_cb = on_process_exit,
                                          .file = program[0],
                                          .args = program,
                                          .env = environment,
                                          .cwd = "/",
                                          .stdio_count = 3,
                                          .stdio = stdio};
    *sandbox = (struct sandbox){.all = all, .affinity = AFFINITY_NONE, .open_handles = 2};
    (void)uv_pipe_init(all->loop, &sandbox->pipe, 0);
    sandbox->pipe.data = sandbox;
    sandbox->process.data = sandbox;
    int rc = uv_spawn(all->loop, &sandbox->process, &options);
    if (rc != 0) {
        say_error("cannot start a script process", "program=%s reason=%s", program[0],
                  uv_strerror(rc));
        close_sandbox(sandbox);
        return false;
    }
    (void)uv_read_start((uv_stream_t *)&sandbox->pipe, on_alloc, on_read);
    /* Sandboxes must not keep the event loop alive at shutdown. */
    uv_unref((uv_handle_t *)&sandbox->process);
    uv_unref((uv_handle_t *)&sandbox->pipe);
    return true;
}

/* ---- work ---- */

static bool is_free(const struct sandbox *sandbox) {
    return sandbox->work == NULL && !sandbox->is_closing && !sandbox->is_ending;
}

unsigned sandboxes_free(const struct sandboxes *all) {
    unsigned n = 0;
    for (unsigned i = 0; i < SANDBOXES; i++) {
        n += is_free(&all->sandboxes[i]);
    }
    return n;
}

struct message {
    uv_write_t request;
    struct buffer frame;
};

static void on_written(uv_write_t *request, int status) {
    struct message *message = request->data;
    (void)status; /* on_process_exit() reports a failure */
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

/* Prefers the sandbox that last served this shard. Each shard has its own clock, and a sandbox must
 * rebuild its state machine when time goes backwards. */
static struct sandbox *choose(struct sandboxes *all, unsigned affinity) {
    struct sandbox *best = NULL;
    unsigned best_rank = 0;
    for (unsigned i = 0; i < SANDBOXES; i++) {
        struct sandbox *sandbox = &all->sandboxes[i];
        unsigned rank = sandbox->open_handles == 0 ? 2 : sandbox->affinity == affinity ? 3 : 1;
        if (is_free(sandbox) && rank > best_rank) {
            best = sandbox;
            best_rank = rank;
        }
    }
    return best;
}

void sandboxes_begin(struct sandboxes *all, unsigned affinity, void *work, struct buffer *frame) {
    struct sandbox *sandbox = choose(all, affinity);
    ASSERT(sandbox != NULL);
    if (sandbox->open_handles == 0 && !start(all, sandbox)) {
        push_event(all, SANDBOX_MISSING, work, (struct slice){0});
        buffer_free(frame);
        return;
    }
    sandbox->work = work;
    sandbox->affinity = affinity;
    send_frame(sandbox, frame);
}

static struct sandbox *find(struct sandboxes *all, const void *work) {
    for (unsigned i = 0; i < SANDBOXES; i++) {
        if (all->sandboxes[i].work == work) {
            return &all->sandboxes[i];
        }
    }
    return NULL;
}

void sandboxes_tell(struct sandboxes *all, void *work, struct buffer *frame) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox != NULL && !sandbox->is_closing) {
        send_frame(sandbox, frame);
    }
    buffer_free(frame);
}

void sandboxes_end(struct sandboxes *all, void *work) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox != NULL) {
        sandbox->work = NULL;
    }
    LIST_EACH_SAFE(struct event, event, &all->events, link) {
        if (event->event.work == work) {
            list_remove(&event->link);
            buffer_free(&event->event.frame);
            mem_free(event);
        }
    }
}

bool sandboxes_has_begun(const struct sandboxes *all, const void *work) {
    const struct sandbox *sandbox = find((struct sandboxes *)all, work);
    return sandbox != NULL && sandbox->is_ready;
}

void sandboxes_kill(struct sandboxes *all, void *work, bool hard) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox != NULL && sandbox->open_handles > 0 && !sandbox->is_closing) {
        end_process(sandbox, hard ? SIGKILL : SIGTERM);
    }
}

struct sandboxes *sandboxes_new(struct uv_loop_s *loop) {
    struct sandboxes *all = mem_zalloc(1, sizeof *all);
    all->loop = loop;
    list_init(&all->events);
    return all;
}

void sandboxes_close(struct sandboxes *all) {
    all->is_closing = true;
    for (unsigned i = 0; i < SANDBOXES; i++) {
        struct sandbox *sandbox = &all->sandboxes[i];
        sandbox->work = NULL;
        if (sandbox->open_handles > 0 && !sandbox->is_closing) {
            (void)uv_process_kill(&sandbox->process, SIGKILL);
            close_sandbox(sandbox);
        }
    }
    free_when_closed(all);
}
