/* Replaces node/scripts/sandboxes_uv.c without processes or Lua. It recognizes three scripts by
 * their text:
 *
 *   add   Increments KEYS[1] by ARGV[1], and returns the result.
 *   move  Moves ARGV[1] from KEYS[1] to KEYS[2], and increments KEYS[3] and KEYS[4].
 *         Returns both balances and the last counter.
 *   tell  Returns the value of KEYS[1].
 *
 * Replies are delayed, some keys are requested although the batch has them, and a sandbox sometimes
 * dies with several scripts. */
#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/machine/codec/command.h"
#include "node/scripts/messages.h"
#include "node/scripts/sandboxes_uv.h"
#include "tests/sim/kernel.h"

/* A slow script takes up to twice this, because one that is told to stop gets 2 s more. */
enum { SLOW_MS = 1950 };
enum { SANDBOXES = 3, KEYS_MAX = 4, ROWS_MAX = 64, KEY_MAX = 16, VALUE_MAX = 64 };

struct row {
    char key[KEY_MAX];
    char value[VALUE_MAX];
    struct script_row row;
    bool is_written; /* by a script of this batch */
};

struct sandbox {
    void *work; /* NULL if the sandbox is idle */
    struct buffer frame;
    uint64_t due_ns;
    bool asks; /* It has requested a key and is waiting for the row. */
    struct buffer told;
};

struct sandboxes {
    uv_timer_t timer;
    bool is_slow;
    struct sandbox sandboxes[SANDBOXES];
};

/* ---- scripts ---- */

struct script {
    struct row *rows[KEYS_MAX];
    bool writes[KEYS_MAX];
    int64_t added[KEYS_MAX];
    uint64_t time_ms;
    struct buffer reply;
};

static struct row *find_row(struct row *rows, unsigned *n, struct slice key) {
    for (unsigned i = 0; i < *n; i++) {
        if (slice_equal(slice_of(rows[i].key), key)) {
            return &rows[i];
        }
    }
    ASSERT(*n < ROWS_MAX && key.size > 0 && key.size < KEY_MAX);
    struct row *row = &rows[(*n)++];
    memset(row, 0, sizeof *row);
    memcpy(row->key, key.data, key.size);
    return row;
}

static bool add_to(struct script *script, unsigned at, int64_t more, int64_t *sum) {
    struct row *row = script->rows[at];
    int64_t before = 0;
    if (row->row.exists && !number_parse_integer(row->row.value, &before)) {
        buffer_printf(&script->reply, "-ERR value is not an integer or out of range\r\n");
        return false;
    }
    if (__builtin_add_overflow(before, more, sum)) {
        buffer_printf(&script->reply, "-ERR increment or decrement would overflow\r\n");
        return false;
    }
    int size = snprintf(row->value, sizeof row->value, "%lld", (long long)*sum);
    row->row.value = slice_make(row->value, (size_t)size);
    row->row.exists = true;
    script->writes[at] = true;
    script->added[at] = more;
    return true;
}

static void run(struct script *script, struct slice text, int64_t number) {
    int64_t first = 0, second = 0, n = 0, own = 0;
    if (text.size == 0) {
        buffer_printf(&script->reply, "-NOSCRIPT No matching script. Please use EVAL.\r\n");
    } else if (slice_equal(text, slice_of("add"))) {
        if (add_to(script, 0, number, &first)) {
            buffer_printf(&script->reply, ":%lld\r\n", (long long)first);
        }
    } else if (slice_equal(text, slice_of("move"))) {
        bool done = add_to(script, 0, -number, &first) && add_to(script, 1, number, &second) &&
                    add_to(script, 2, 1, &n) && add_to(script, 3, 1, &own);
        ASSERT(done);
        buffer_printf(&script->reply, "*3\r\n:%lld\r\n:%lld\r\n:%lld\r\n", (long long)first,
                      (long long)second, (long long)own);
    } else {
        ASSERT(slice_equal(text, slice_of("tell")) && script->rows[0] != NULL);
        const struct script_row *row = &script->rows[0]->row;
        if (row->exists) {
            buffer_printf(&script->reply, "$%zu\r\n%.*s\r\n", row->value.size, (int)row->value.size,
                          (const char *)row->value.data);
        } else {
            buffer_printf(&script->reply, "$-1\r\n");
        }
    }
}

/* ---- script effects ---- */

static void put_write(struct buffer *args, const struct command *script, const struct row *row) {
    struct command set = {.kind = COMMAND_SET, .project = script->project, .token = script->token};
    const struct slice words[] = {slice_of(row->key), row->row.value};
    struct buffer bytes = {0};
    if (row->row.expires_at_ms > 0) {
        set.expiry_mode = COMMAND_EXPIRY_AT;
        set.expiry_ms = row->row.expires_at_ms;
    }
    command_encode(&bytes, &set, words, 2);
    buffer_put_bytes(args, buffer_slice(&bytes));
    buffer_free(&bytes);
}

static void put_increment(struct buffer *args, const struct command *script, const struct row *row,
                          int64_t added) {
    const struct command increment = {
        .kind = COMMAND_INCREMENT, .project = script->project, .token = script->token};
    const struct slice words[] = {slice_of(row->key), SLICE_U64((uint64_t)added),
                                  SLICE_U64(VALUE_MAX)};
    struct buffer bytes = {0};
    command_encode(&bytes, &increment, words, 3);
    buffer_put_bytes(args, buffer_slice(&bytes));
    buffer_free(&bytes);
}

static void put_summary(struct buffer *args, const struct script *script) {
    struct buffer summary = {0};
    buffer_put_u64(&summary, script->time_ms);
    buffer_put_u64(&summary, 0);
    result_encode(&summary, &(struct result){.kind = RESULT_REPLY, .data = script->reply});
    buffer_put_bytes(args, buffer_slice(&summary));
    buffer_free(&summary);
}

static void put_effects(struct buffer *out, struct script *script, const struct command *command) {
    struct buffer args = {0};
    uint64_t n_watched = 0;
    uint32_t n_args = 2;
    bool is_replay = command->kind == COMMAND_SCRIPT_REPLAY;
    if (is_replay) {
        put_summary(&args, script);
    } else {
        buffer_put_bytes(&args, buffer_slice(&script->reply));
    }
    size_t count_at = args.size + sizeof(uint32_t);
    buffer_put_u32(&args, sizeof n_watched);
    buffer_put_u64(&args, 0);
    for (unsigned i = 0; i < KEYS_MAX; i++) {
        if (script->rows[i] != NULL && (!script->rows[i]->is_written || is_replay)) {
            buffer_put_bytes(&args, slice_of(script->rows[i]->key));
            buffer_put_u32(&args, sizeof(uint64_t));
            buffer_put_u64(&args, script->rows[i]->is_written ? VERSION_PENDING
                                                              : script->rows[i]->row.version);
            n_watched++;
            n_args += 2;
        }
    }
    bytes_put_u64(args.data + count_at, n_watched);
    for (unsigned i = 0; i < KEYS_MAX; i++) {
        if (script->writes[i]) {
            ASSERT(script->rows[i] != NULL);
            if (is_replay) {
                put_increment(&args, command, script->rows[i], script->added[i]);
            } else {
                put_write(&args, command, script->rows[i]);
            }
            script->rows[i]->is_written = true;
            n_args++;
        }
    }
    buffer_put_u8(out, n_args > 2 + 2 * n_watched);
    size_t size_at = out->size;
    buffer_put_u32(out, 0);
    command_encode(out, command, NULL, 0);
    bytes_put_u32(out->data + out->size - sizeof(uint32_t), n_args);
    buffer_append_slice(out, buffer_slice(&args));
    bytes_put_u32(out->data + size_at, (uint32_t)(out->size - size_at - sizeof(uint32_t)));
    buffer_free(&args);
}

/* ---- batches ---- */

struct batch {
    uint64_t time_ms;
    struct slice project;
    struct row rows[ROWS_MAX];
    unsigned n_rows;
    struct slice shas[ROWS_MAX];
    struct slice texts[ROWS_MAX]; /* empty if unknown */
    uint32_t n_texts;
    uint8_t flags;
    uint32_t n_scripts;
    struct reader scripts;
};

static void read_batch(struct slice frame, struct batch *batch) {
    struct reader reader = reader_make(frame);
    batch->n_rows = 0;
    batch->time_ms = reader_u64(&reader);
    (void)reader_u64(&reader);
    (void)reader_u64(&reader);
    batch->flags = reader_u8(&reader);
    (void)reader_u8(&reader);
    batch->project = reader_bytes(&reader);
    struct reader names = reader_make(reader_bytes(&reader));
    struct reader rows = reader_make(reader_bytes(&reader));
    (void)reader_u64(&rows);
    for (struct row_name name; row_name_next(&names, &name);) {
        struct row *row = find_row(batch->rows, &batch->n_rows, name.key);
        row->row = script_row_read(&rows);
        if (row->row.expires_at_ms > 0 && row->row.expires_at_ms <= batch->time_ms &&
            (batch->flags & SCRIPT_BATCH_UNLOGGED) == 0) {
            row->row = (struct script_row){0};
        }
    }
    batch->n_texts = reader_u32(&reader);
    for (uint32_t i = 0; i < batch->n_texts; i++) {
        ASSERT(i < ROWS_MAX);
        batch->shas[i] = reader_take(&reader, SCRIPT_SHA_SIZE);
        (void)reader_u8(&reader);
        batch->texts[i] = reader_bytes(&reader);
    }
    batch->n_scripts = reader_u32(&reader);
    batch->scripts = reader;
}

static void run_next(struct batch *batch, struct buffer *out) {
    struct command command = {.kind = COMMAND_SCRIPT, .project = batch->project};
    struct script script = {0};
    struct script_call call;
    int64_t number = 0;
    (void)reader_u8(&batch->scripts);
    const struct command eval = command_view(reader_bytes(&batch->scripts));
    struct reader encoded = reader_make(eval.args);
    struct slice text = {0};
    bool is_sound = script_call_decode(command_next_arg(&encoded), &call);
    ASSERT(is_sound && call.n_keys <= KEYS_MAX);
    for (uint32_t i = 0; i < batch->n_texts; i++) {
        text = slice_equal(batch->shas[i], call.sha) ? batch->texts[i] : text;
    }
    command.token = eval.token;
    if ((batch->flags & (SCRIPT_BATCH_LEVEL_5 | SCRIPT_BATCH_UNLOGGED)) == SCRIPT_BATCH_LEVEL_5 &&
        kernel_random(2) == 0) {
        command.kind = COMMAND_SCRIPT_REPLAY;
    }
    script.time_ms = batch->time_ms;
    struct reader keys = reader_make(call.keys);
    struct reader args = reader_make(call.args);
    for (uint32_t i = 0; i < call.n_keys; i++) {
        script.rows[i] = find_row(batch->rows, &batch->n_rows, reader_bytes(&keys));
    }
    if (call.n_args > 0) {
        bool is_number = number_parse_integer(reader_bytes(&args), &number);
        ASSERT(is_number);
    }
    run(&script, text, number);
    put_effects(out, &script, &command);
    buffer_free(&script.reply);
}

static void run_batch(const struct sandbox *sandbox, struct buffer *out) {
    struct batch *batch = mem_zalloc(1, sizeof *batch);
    read_batch(buffer_slice(&sandbox->frame), batch);
    /* Sometimes the last script is left for a later batch. */
    uint32_t n =
        batch->n_scripts > 1 && kernel_random(4) == 0 ? batch->n_scripts - 1 : batch->n_scripts;
    buffer_put_u8(out, SCRIPT_DONE);
    buffer_put_u32(out, n);
    if (batch->n_scripts > 1) {
        cover("scripts that run one behind the other");
    }
    for (uint32_t i = 0; i < n; i++) {
        run_next(batch, out);
    }
    for (uint32_t i = 0; i < batch->n_texts; i++) {
        buffer_put_u8(out, batch->texts[i].size > 0);
    }
    mem_free(batch);
}

/* ---- the sandboxes ---- */

static void on_timer(uv_timer_t *timer) {
    (void)timer; /* The end of the loop iteration collects the events. */
}

/* On some nodes, many scripts run almost to their time limit. Meanwhile connections break, leaders
 * change, and gateways query the outcomes. */
static void schedule(struct sandboxes *all, struct sandbox *sandbox) {
    bool is_slow = all->is_slow && kernel_random(4) == 0;
    uint64_t delay_ns =
        is_slow ? (SLOW_MS + kernel_random(SLOW_MS)) * SIM_MS : kernel_delay(2 * SIM_MS);
    sandbox->due_ns = kernel_now() + delay_ns;
    uv_timer_start(&all->timer, on_timer, delay_ns / SIM_MS + 1, 0);
}

struct sandboxes *sandboxes_new(struct uv_loop_s *loop, unsigned n_processes) {
    (void)n_processes;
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
        buffer_free(&all->sandboxes[i].frame);
    }
    uv_close((uv_handle_t *)&all->timer, on_closed);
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
    return NULL;
}

void sandboxes_begin_batch(struct sandboxes *all, struct slice tenant, void *work,
                           struct buffer *frame) {
    struct sandbox *sandbox = find(all, NULL);
    (void)tenant;
    ASSERT(sandbox != NULL);
    buffer_consume(frame, sizeof(uint32_t));
    *sandbox = (struct sandbox){.work = work, .frame = *frame, .asks = kernel_random(8) == 0};
    *frame = (struct buffer){0};
    schedule(all, sandbox);
}

/* The sandbox already has the requested key, so this exercises only the round trip. */
void sandboxes_reply(struct sandboxes *all, void *work, struct buffer *frame) {
    struct sandbox *sandbox = find(all, work);
    ASSERT(sandbox != NULL && frame->size > sizeof(uint32_t));
    buffer_free(frame);
    cover("scripts that ask for a key");
    schedule(all, sandbox);
}

void sandboxes_end_batch(struct sandboxes *all, void *work) {
    struct sandbox *sandbox = find(all, work);
    if (sandbox != NULL) {
        buffer_free(&sandbox->frame);
        sandbox->work = NULL;
    }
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

static void produce_reply(struct sandbox *sandbox, struct sandbox_event *event) {
    struct batch *batch = mem_zalloc(1, sizeof *batch);
    read_batch(buffer_slice(&sandbox->frame), batch);
    if (sandbox->asks && batch->n_rows > 0) {
        buffer_put_u8(&event->frame, SCRIPT_REQUEST_ROWS);
        row_name_encode(&event->frame, (struct row_name){ROW_OF_KEY, slice_of(batch->rows[0].key)});
    } else if (batch->n_scripts > 1 && kernel_random(50) == 0) {
        event->kind = SANDBOX_DIED;
        cover("a sandbox dies with its scripts");
    } else {
        run_batch(sandbox, &event->frame);
    }
    sandbox->asks = false;
    mem_free(batch);
}

bool sandboxes_take_event(struct sandboxes *all, struct sandbox_event *event) {
    for (unsigned i = 0; i < SANDBOXES; i++) {
        struct sandbox *sandbox = &all->sandboxes[i];
        if (sandbox->work != NULL && sandbox->due_ns <= kernel_now()) {
            *event = (struct sandbox_event){.kind = SANDBOX_FRAME_RECEIVED, .work = sandbox->work};
            sandbox->due_ns = UINT64_MAX; /* until it gets a reply or is stopped */
            produce_reply(sandbox, event);
            return true;
        }
    }
    return false;
}
