/* Replaces node/scripts/sandboxes_uv.c. Simulated threads run the real engine, with an interpreter
 * that knows these scripts by their text:
 *
 *   add   Increments KEYS[1] by ARGV[1], and returns the result.
 *   move  Moves ARGV[1] from KEYS[1] to KEYS[2], and increments KEYS[3] and KEYS[4].
 *         Returns both balances and the last counter.
 *   tell  Returns the value of KEYS[1].
 *   call  Runs ARGV as commands, whose keys the engine has to fetch or guess; see call_script.h.
 *   slow  Like `add`, but takes ARGV[2] milliseconds.
 *
 * Frames are delayed, and a sandbox sometimes dies with several scripts. */
#include "tests/sim/platform/sandboxes.h"

#include <uv.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/sandbox/engine/runner.h"
#include "node/scripts/sandboxes_uv.h"
#include "protocol/resp.h"
#include "tests/generator/call_script.h"
#include "tests/sim/platform/kernel.h"

/* Below level 6, a batch may take twice this, because one that is told to stop gets 2 s more. */
enum { SLOW_MS = 1950 };
enum { SANDBOXES = 4 };

struct sandbox {
    struct sandboxes *all;
    struct thread *thread; /* NULL until it is needed */
    struct runner runner;
    void *work; /* NULL if the sandbox is idle */
    struct buffer input;
    struct buffer output;
    uint64_t due_ns;   /* of the output */
    uint64_t extra_ns; /* delays the batch's last frame */
    bool is_running;
    bool dies;
    bool is_stopping;
};

struct sandboxes {
    uv_timer_t timer;
    bool is_slow;
    struct sandbox sandboxes[SANDBOXES];
};

static bool have_delays_ended;

void sandboxes_end_delays(void) {
    have_delays_ended = true;
}

/* ---- scripts ---- */

static struct slice increment(struct stage *stage, const char *command, struct slice key,
                              struct slice amount) {
    return stage_call(stage, (struct slice[]){slice_of(command), key, amount}, 3, 2, 0);
}

static void run_move(struct stage *stage, const struct slice *words, struct buffer *reply) {
    resp_write_array(reply, 3);
    buffer_append_slice(reply, increment(stage, "DECRBY", words[0], words[4]));
    buffer_append_slice(reply, increment(stage, "INCRBY", words[1], words[4]));
    (void)increment(stage, "INCRBY", words[2], slice_of("1"));
    buffer_append_slice(reply, increment(stage, "INCRBY", words[3], slice_of("1")));
}

static bool interpret(void *data, const struct script_call *call, struct buffer *reply) {
    struct sandbox *sandbox = data;
    struct stage *stage = sandbox->runner.stage;
    struct reader keys = reader_make(call->keys), args = reader_make(call->args);
    uint32_t n = call->n_keys + call->n_args;
    struct slice *words = mem_zalloc(n, sizeof words[0]);
    for (uint32_t i = 0; i < n; i++) {
        words[i] = reader_bytes(i < call->n_keys ? &keys : &args);
    }
    if (n == 0) { /* SCRIPT LOAD only checks the script. */
        resp_write_simple(reply, "OK");
    } else if (slice_equal(call->text, slice_of("call"))) {
        buffer_append_slice(reply, call_script_run(stage, words, n, NULL));
    } else if (slice_equal(call->text, slice_of("tell"))) {
        buffer_append_slice(
            reply, stage_call(stage, (struct slice[]){slice_of("GET"), words[0]}, 2, 2, 0));
    } else if (slice_equal(call->text, slice_of("move"))) {
        run_move(stage, words, reply);
    } else {
        uint64_t ms;
        if (n > 2 && number_take_digits(&words[2], &ms)) {
            sandbox->extra_ns = ms * SIM_MS;
        }
        buffer_append_slice(reply, increment(stage, "INCRBY", words[0], words[1]));
    }
    mem_free(words);
    return true;
}

/* ---- a sandbox's thread ---- */

static struct slice body_of(struct slice frame) {
    return slice_make(frame.data + sizeof(uint32_t), frame.size - sizeof(uint32_t));
}

/* Returns false if the sandbox has been stopped. */
static bool receive(struct sandbox *sandbox, struct buffer *frame) {
    while (sandbox->input.size == 0 && !sandbox->is_stopping) {
        thread_park();
    }
    buffer_free(frame);
    *frame = sandbox->input;
    sandbox->input = (struct buffer){0};
    return !sandbox->is_stopping;
}

/* A thread has to free its memory, so a stopped one finishes its script on invented answers. */
static struct slice exchange(void *data, struct buffer *frame) {
    static const uint8_t missing_row[sizeof(uint64_t) + 2] = {0};
    struct sandbox *sandbox = data;
    buffer_assign(&sandbox->output, body_of(buffer_slice(frame)));
    bool wants_rows = sandbox->output.data[0] == SCRIPT_REQUEST_ROWS;
    cover("scripts that ask for a key");
    if (receive(sandbox, frame)) {
        return body_of(buffer_slice(frame));
    }
    frame->size = 0;
    result_encode(frame, &(struct result){.kind = RESULT_NIL});
    return wants_rows ? slice_make(missing_row, sizeof missing_row) : buffer_slice(frame);
}

static void finish(void *data, struct slice frame) {
    struct sandbox *sandbox = data;
    frame.size -= sizeof(uint32_t); /* the CPU time */
    buffer_assign(&sandbox->output, body_of(frame));
    sandbox->due_ns += sandbox->extra_ns;
    sandbox->is_running = false;
}

/* On some nodes, many scripts run for seconds. Meanwhile connections break, leaders change, and
 * gateways query the outcomes. */
static void run_batch(struct sandbox *sandbox, struct reader batch) {
    struct runner *runner = &sandbox->runner;
    bool is_slow = sandbox->all->is_slow && kernel_random(4) == 0 && !have_delays_ended;
    (void)reader_u32(&batch);
    uint32_t n = runner_begin_batch(runner, &batch);
    sandbox->extra_ns = is_slow ? (SLOW_MS + kernel_random(SLOW_MS)) * SIM_MS : 0;
    sandbox->dies = n > 1 && kernel_random(50) == 0;
    /* A run is too short for call sites to earn trust, and wrong guesses are the harder case. */
    if (kernel_random(4) == 0) {
        memset(runner->set.trust, 1, sizeof runner->set.trust);
    }
    runner_run(runner, &batch, 0);
    for (uint32_t i = 1; i < n && runner_may_continue(runner) && kernel_random(8) != 0; i++) {
        cover("scripts that run one behind the other");
        runner_run(runner, &batch, i);
    }
    cover_add("rows that scripts guessed", runner->set.n_guesses);
    (void)runner_end_batch(runner, 0);
    cover_add("batches that saw wrong rows", runner->set.n_valid < n);
}

static void run_thread(void *data) {
    struct sandbox *sandbox = data;
    struct buffer frame = {0};
    runner_init(&sandbox->runner, &(struct engine_port){sandbox, interpret, exchange, finish});
    stage_seed(sandbox->runner.stage, kernel_random(UINT64_MAX));
    while (receive(sandbox, &frame)) {
        run_batch(sandbox, reader_make(body_of(buffer_slice(&frame))));
    }
    buffer_free(&frame);
    runner_free(&sandbox->runner);
}

/* ---- the pool ---- */

static void on_timer(uv_timer_t *timer) {
    (void)timer; /* The end of the loop iteration collects the events. */
}

static void send_frame(struct sandbox *sandbox, struct buffer *frame) {
    uint64_t delay_ns = kernel_delay(2 * SIM_MS);
    sandbox->input = *frame;
    *frame = (struct buffer){0};
    sandbox->due_ns = kernel_now() + delay_ns;
    uv_timer_start(&sandbox->all->timer, on_timer, delay_ns / SIM_MS + 1, 0);
    thread_unpark(sandbox->thread);
}

static void stop(struct sandbox *sandbox) {
    if (sandbox->thread != NULL) {
        sandbox->is_stopping = true;
        thread_unpark(sandbox->thread);
        thread_join(sandbox->thread);
    }
    buffer_free(&sandbox->output);
    *sandbox = (struct sandbox){0};
}

struct sandboxes *sandboxes_new(struct uv_loop_s *loop, unsigned n_processes, uint64_t max_bytes) {
    (void)n_processes;
    (void)max_bytes;
    struct sandboxes *all = mem_zalloc(1, sizeof *all);
    all->is_slow = kernel_random(2) == 0;
    uv_timer_init(loop, &all->timer);
    all->timer.data = all;
    return all;
}

static void on_closed(uv_handle_t *handle) {
    mem_free(handle->data);
}

void sandboxes_close(struct sandboxes *all) {
    for (unsigned i = 0; i < SANDBOXES; i++) {
        stop(&all->sandboxes[i]);
    }
    uv_close((uv_handle_t *)&all->timer, on_closed);
}

unsigned sandboxes_capacity(const struct sandboxes *all) {
    (void)all;
    return SANDBOXES;
}

unsigned sandboxes_available(const struct sandboxes *all) {
    unsigned n = 0;
    for (unsigned i = 0; i < SANDBOXES; i++) {
        n += all->sandboxes[i].work == NULL;
    }
    return n;
}

static struct sandbox *find(struct sandboxes *all, const void *work) {
    for (unsigned i = 0; i < SANDBOXES; i++) {
        if (all->sandboxes[i].work == work) {
            return &all->sandboxes[i];
        }
    }
    sim_fail("SANDBOX no sandbox is free or has this batch");
}

/* Projects share sandboxes, which leaves the most stale rows to guess from. */
void sandboxes_begin_batch(struct sandboxes *all, struct slice tenant, void *work,
                           struct buffer *frame) {
    struct sandbox *sandbox = find(all, NULL);
    (void)tenant;
    if (sandbox->thread == NULL) {
        sandbox->all = all;
        sandbox->thread = thread_start(process_current(), run_thread, sandbox);
    }
    sandbox->work = work;
    sandbox->is_running = true;
    send_frame(sandbox, frame);
}

void sandboxes_reply(struct sandboxes *all, void *work, struct buffer *frame) {
    send_frame(find(all, work), frame);
}

void sandboxes_end_batch(struct sandboxes *all, void *work) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox->is_running || sandbox->dies) {
        stop(sandbox);
    }
    buffer_free(&sandbox->output);
    sandbox->work = NULL;
}

bool sandboxes_is_ready(const struct sandboxes *all, const void *work) {
    (void)all;
    (void)work;
    return true;
}

void sandboxes_kill(struct sandboxes *all, void *work, bool hard) {
    (void)all;
    (void)work;
    (void)hard;
}

/* Attributes the duration of a slow batch to its first script. */
static struct sandbox_event take_time_report(struct sandbox *sandbox) {
    struct sandbox_event event = {.kind = SANDBOX_FRAME_RECEIVED, .work = sandbox->work};
    buffer_put_u8(&event.frame, SCRIPT_TIME);
    buffer_put_u32(&event.frame, 0);
    buffer_put_u32(&event.frame, (uint32_t)(sandbox->extra_ns / SIM_MS));
    sandbox->extra_ns = 0;
    return event;
}

bool sandboxes_take_event(struct sandboxes *all, struct sandbox_event *event) {
    for (unsigned i = 0; i < SANDBOXES; i++) {
        struct sandbox *sandbox = &all->sandboxes[i];
        if (sandbox->output.size > 0 && sandbox->due_ns <= kernel_now()) {
            if (!sandbox->is_running && sandbox->extra_ns > 0) {
                *event = take_time_report(sandbox);
                return true;
            }
            cover_add("a sandbox dies with its scripts", sandbox->dies);
            *event = (struct sandbox_event){.kind = sandbox->dies ? SANDBOX_DIED
                                                                  : SANDBOX_FRAME_RECEIVED,
                                            .work = sandbox->work,
                                            .frame = sandbox->output};
            sandbox->output = (struct buffer){0};
            return true;
        }
    }
    return false;
}
