/* Prepares the input of a script batch, and turns the sandbox's results into replies and a log
 * entry. */
#include <stdlib.h>

#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/scripts/scripts_internal.h"
#include "node/scripts/shebang.h"

static const char no_script[] = "-NOSCRIPT No matching script. Please use EVAL.\r\n";
static const char bad_script[] = "-ERR Error compiling script";

static struct run *first_of(const struct lane *lane) {
    return LIST_ENTRY(lane->batch.next, struct run, link);
}

/* ---- reads ---- */

static void on_read(struct op *op, struct result *result) {
    struct lane *lane = op->data;
    struct result *read = op == &lane->rows    ? &lane->rows_read
                          : op == &lane->texts ? &lane->texts_read
                                               : &lane->row_read;
    buffer_free(&op->command);
    result_free(read);
    *read = *result;
    *result = (struct result){0};
    lane->n_reads--;
}

/* On the leader, the read must see all committed entries, so that it finds every source whose
 * storage was acknowledged. A read-only script uses its client's read consistency. */
static void submit_read(struct lane *lane, struct op *op, const struct command *command,
                        const struct slice *args, uint32_t n_args) {
    const struct run *run = first_of(lane);
    *op = (struct op){.shard = lane->shard,
                      .stays = run->op == NULL, /* after a split, the gateway reroutes the script */
                      .level = READ_SESSION,
                      .min_index = router_committed(lane->scripts->options.router, lane->shard),
                      .client = (uintptr_t)op,
                      .done = on_read,
                      .data = lane};
    if (run->op != NULL) {
        op->level = run->op->level;
        op->min_index = run->op->min_index;
        op->max_stale_ms = run->op->max_stale_ms;
    }
    command_encode(&op->command, command, args, n_args);
    lane->n_reads++;
    router_submit(lane->scripts->options.router, op);
}

static int compare_keys(const void *a, const void *b) {
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

static void add_keys(struct slice **keys, uint32_t *n, uint32_t *capacity, struct slice bytes,
                     uint32_t count) {
    struct reader reader = reader_make(bytes);
    for (uint32_t i = 0; i < count; i++) {
        struct slice key = reader_bytes(&reader);
        if (key.size == 0 || key.size > LIMIT_KEY_SIZE) {
            continue; /* any command on this invalid key fails anyway */
        }
        ARRAY_GROW(*keys, *n, *capacity, 64);
        (*keys)[(*n)++] = key;
    }
}

/* Collects the batch's distinct keys. Keys beyond the argument limit of one command are fetched on
 * demand. */
static void gather_keys(struct lane *lane) {
    struct slice *keys = NULL;
    uint32_t capacity = 0;
    uint32_t given = 0;
    uint32_t n = 0;
    LIST_EACH(const struct run, run, &lane->batch, link) {
        add_keys(&keys, &given, &capacity, run->call.keys, run->call.n_keys);
        add_keys(&keys, &given, &capacity, buffer_slice(&run->undeclared_keys),
                 run->n_undeclared_keys);
    }
    if (given > 0) {
        qsort(keys, given, sizeof keys[0], compare_keys);
    }
    for (uint32_t i = 0; i < given && n < LIMIT_RESP_ARGS; i++) {
        if (n == 0 || !slice_equal(keys[n - 1], keys[i])) {
            keys[n++] = keys[i];
        }
    }
    mem_free(lane->keys);
    lane->keys = keys;
    lane->n_keys = n;
}

static void read_rows(struct lane *lane) {
    const struct run *run = first_of(lane);
    struct command command = {.kind = COMMAND_ROWS, .project = lane_project(lane)};
    command.token = run->op != NULL ? run->command.token : COMMAND_TOKEN_OPEN;
    gather_keys(lane);
    if (lane->n_keys > 0) {
        submit_read(lane, &lane->rows, &command, lane->keys, lane->n_keys);
    }
}

static struct batch_text *find_text(const struct lane *lane, struct slice sha) {
    for (uint32_t i = 0; i < lane->n_texts; i++) {
        if (slice_equal(lane->batch_texts[i].sha, sha)) {
            return &lane->batch_texts[i];
        }
    }
    return NULL;
}

static void gather_texts(struct lane *lane) {
    size_t count = list_count(&lane->batch);
    mem_free(lane->batch_texts);
    lane->batch_texts = mem_zalloc(count + 1, sizeof lane->batch_texts[0]);
    lane->n_texts = 0;
    LIST_EACH(const struct run, run, &lane->batch, link) {
        struct batch_text *text = find_text(lane, run->call.sha);
        if (text == NULL) {
            text = &lane->batch_texts[lane->n_texts++];
            text->sha = run->call.sha;
        }
        if ((run->call.flags & SCRIPT_CALL_TEXT) != 0) {
            text->text = run->call.text;
            text->is_known = true;
        }
    }
}

static void put_nested(struct slice *arg, struct buffer *bytes, const struct command *command,
                       const struct slice *args, uint32_t n_args) {
    command_encode(bytes, command, args, n_args);
    *arg = buffer_slice(bytes);
}

/* Reads the batch's sources and the total size of the project's stored sources. */
static void read_texts(struct lane *lane) {
    struct buffer name = project_of_scripts(lane_project(lane));
    struct slice *shas = mem_zalloc(lane->n_texts, sizeof shas[0]);
    for (uint32_t i = 0; i < lane->n_texts; i++) {
        shas[i] = lane->batch_texts[i].sha;
    }
    struct command get = {.kind = COMMAND_GET_MANY, .project = buffer_slice(&name)};
    struct command usage = {.kind = COMMAND_USAGE, .project = get.project};
    struct command both = {.kind = COMMAND_READ_TRANSACTION, .project = get.project};
    const uint8_t no_watches[sizeof(uint64_t)] = {0};
    struct buffer nested[2] = {{0}};
    struct slice args[3] = {slice_make(no_watches, sizeof no_watches)};
    put_nested(&args[1], &nested[0], &get, shas, lane->n_texts);
    put_nested(&args[2], &nested[1], &usage, NULL, 0);
    submit_read(lane, &lane->texts, &both, args, 3);
    buffer_free(&nested[0]);
    buffer_free(&nested[1]);
    buffer_free(&name);
    mem_free(shas);
}

void batch_read(struct lane *lane) {
    result_free(&lane->rows_read);
    result_free(&lane->texts_read);
    gather_texts(lane);
    read_rows(lane);
    read_texts(lane);
}

/* ---- the batch for a sandbox ---- */

/* Returns the current time for the batch. Ordinary reads see a key until an entry advances the
 * shard's clock past its expiry, so read-only scripts get a time before the expiry of every row
 * that was read. Other scripts advance the clock with their own entry. */
static uint64_t time_of(const struct lane *lane) {
    uint64_t time_ms = router_time_ms(lane->scripts->options.router, lane->shard);
    uint32_t n = lane->is_read_only && lane->rows_read.kind == RESULT_ARRAY ? lane->n_keys : 0;
    struct reader rows = reader_make(buffer_slice(&lane->rows_read.data));
    (void)reader_u32(&rows);
    for (uint32_t i = 0; i < n; i++) {
        struct script_row row = script_row_next(&rows);
        if (row.expires_at_ms > 0 && row.expires_at_ms <= time_ms) {
            time_ms = row.expires_at_ms - 1;
        }
    }
    return time_ms;
}

static void put_rows(const struct lane *lane, struct buffer *frame) {
    uint32_t n = lane->rows_read.kind == RESULT_ARRAY ? lane->n_keys : 0;
    struct reader rows = reader_make(buffer_slice(&lane->rows_read.data));
    (void)reader_u32(&rows);
    buffer_put_u32(frame, n);
    for (uint32_t i = 0; i < n; i++) {
        struct script_row row = script_row_next(&rows);
        buffer_put_bytes(frame, lane->keys[i]);
        script_row_encode(frame, &row);
    }
}

/* Extracts the stored sources and their total size from the result of read_texts(). */
static void resolve_stored_texts(struct lane *lane) {
    struct reader results = reader_make(buffer_slice(&lane->texts_read.data));
    (void)reader_u32(&results);
    struct result_view texts = result_next(&results);
    struct result_view usage = result_next(&results);
    struct reader reader = reader_make(texts.data);
    (void)reader_u32(&reader);
    for (uint32_t i = 0; i < lane->n_texts && texts.kind == RESULT_ARRAY; i++) {
        struct batch_text *text = &lane->batch_texts[i];
        text->is_stored = reader_u8(&reader) == RESULT_TAG_BULK;
        if (text->is_stored) {
            text->text = reader_bytes(&reader);
            text->is_known = true;
        }
    }
    lane->texts_used = bytes_get_u64(usage.data.data + sizeof(uint64_t));
}

/* Looks up the missing sources of read-only scripts in this node's cache. */
static void resolve_cached_texts(const struct lane *lane) {
    for (uint32_t i = 0; i < lane->n_texts && lane->is_read_only; i++) {
        struct batch_text *text = &lane->batch_texts[i];
        text->is_known =
            text->is_known ||
            recent_texts_find(lane->scripts->recent, lane_project(lane), text->sha, &text->text);
    }
}

static void put_texts(const struct lane *lane, struct buffer *frame) {
    buffer_put_u32(frame, lane->n_texts);
    for (uint32_t i = 0; i < lane->n_texts; i++) {
        buffer_append_slice(frame, lane->batch_texts[i].sha);
        buffer_put_bytes(frame, lane->batch_texts[i].text);
    }
}

/* The size limit for one script's effects. It leaves space in the entry for about
 * SCRIPTS_BATCH_BYTES of new sources. */
enum { EFFECTS_MAX = LIMIT_ENTRY_SIZE - 2 * SCRIPTS_BATCH_BYTES };

struct effects {
    struct buffer batch;
    unsigned count;
};

enum added { ADDED, REFUSED, FULL };

static enum added add_effects(struct lane *lane, struct run *run, struct slice bytes,
                              struct effects *effects) {
    if (bytes.size > EFFECTS_MAX) {
        run_refuse(
            lane, run, ERROR_TOOBIG,
            "this script's writes exceed the size limit of a Raft log entry; nothing was written");
        return REFUSED;
    }
    if (effects->count > 0 && effects->batch.size + bytes.size > SCRIPTS_BATCH_BYTES) {
        return FULL;
    }
    if (effects->count == 0) {
        command_batch_begin(&effects->batch, 0, lane->scripts->options.default_quota);
    }
    command_batch_add(&effects->batch, run->script.origin, bytes);
    effects->count++;
    return ADDED;
}

/* Returns true if a script that accessed no key can be answered without a log entry. A token's
 * permission is checked only when an entry is applied. The caller must also check that no earlier
 * script in the batch has effects, because the reply could reveal them before they commit. */
static bool may_answer(const struct run *run) {
    return run->op != NULL || run->command.token == COMMAND_TOKEN_OPEN;
}

static void answer(struct lane *lane, struct run *run, struct slice reply) {
    struct result result = {.kind = RESULT_REPLY};
    buffer_append_slice(&result.data, reply);
    run_answer(lane, run, &result);
}

static void encode_reply(const struct run *run, struct slice reply, struct buffer *out) {
    const uint8_t no_watches[sizeof(uint64_t)] = {0};
    const struct slice args[] = {reply, slice_make(no_watches, sizeof no_watches)};
    const struct command command = {
        .kind = COMMAND_SCRIPT, .project = run->command.project, .token = run->command.token};
    command_encode(out, &command, args, 2);
}

/* Replies NOSCRIPT to calls with an unknown source. If any of those replies needs a log entry, the
 * other scripts are requeued. */
static void answer_unknown(struct lane *lane) {
    struct effects effects = {{0}, 0};
    struct list_node known;
    list_init(&known);
    LIST_EACH_SAFE(struct run, run, &lane->batch, link) {
        if (find_text(lane, run->call.sha)->is_known) {
            list_move(&known, &run->link);
        } else if (may_answer(run)) {
            answer(lane, run, slice_of(no_script));
        } else {
            struct buffer bytes = {0};
            encode_reply(run, slice_of(no_script), &bytes);
            (void)add_effects(lane, run, buffer_slice(&bytes), &effects);
            buffer_free(&bytes);
        }
    }
    if (effects.count == 0) {
        list_take(&lane->batch, &known);
    } else {
        list_take(&known, &lane->waiting);
        list_take(&lane->waiting, &known);
        lane->effects = payload_copy(buffer_slice(&effects.batch));
    }
    buffer_free(&effects.batch);
}

static void put_scripts(const struct lane *lane, struct buffer *frame) {
    size_t count_at = frame->size;
    uint32_t count = 0;
    buffer_put_u32(frame, 0);
    LIST_EACH(const struct run, run, &lane->batch, link) {
        buffer_put_u64(frame, run->command.token);
        buffer_put_u32(frame, (uint32_t)(find_text(lane, run->call.sha) - lane->batch_texts));
        size_t size_at = frame->size;
        buffer_put_u32(frame, 0);
        script_call_copy(frame, &run->call);
        bytes_put_u32(frame->data + size_at, (uint32_t)(frame->size - size_at - sizeof(uint32_t)));
        count++;
    }
    bytes_put_u32(frame->data + count_at, count);
}

void batch_refuse(struct lane *lane, const struct result *why) {
    while (!list_empty(&lane->batch)) {
        struct result result = {.kind = RESULT_ERROR, .code = why->code, .integer = why->integer};
        buffer_append_slice(&result.data, buffer_slice(&why->data));
        run_answer(lane, first_of(lane), &result);
    }
}

/* A failed read may only mean that the combined values of several scripts are too large. */
static bool must_split_batch(const struct lane *lane) {
    return lane->rows_read.kind == RESULT_ERROR && lane->batch.next != lane->batch.prev;
}

bool batch_encode(struct lane *lane, struct buffer *frame) {
    if (must_split_batch(lane)) {
        retry_individually(lane);
        return false;
    }
    if (lane->rows_read.kind == RESULT_ERROR || lane->texts_read.kind != RESULT_RESULTS) {
        batch_refuse(lane,
                     lane->rows_read.kind == RESULT_ERROR ? &lane->rows_read : &lane->texts_read);
        return false;
    }
    resolve_stored_texts(lane);
    resolve_cached_texts(lane);
    answer_unknown(lane);
    if (list_empty(&lane->batch) || lane->effects != NULL) {
        return false;
    }
    script_frame_begin(frame);
    buffer_put_u64(frame, time_of(lane));
    buffer_put_u64(frame, lane->scripts->options.max_value);
    buffer_put_bytes(frame, lane_project(lane));
    put_rows(lane, frame);
    put_texts(lane, frame);
    put_scripts(lane, frame);
    script_frame_end(frame);
    return true;
}

/* ---- requests from the sandbox ---- */

void batch_fetch_row(struct lane *lane, struct slice key) {
    struct run *run = first_of(lane);
    struct command command = {.kind = COMMAND_ROWS, .project = lane_project(lane)};
    /* The request does not identify its script. That matters only for read-only scripts, which run
     * alone. */
    buffer_put_bytes(&run->undeclared_keys, key);
    run->n_undeclared_keys++;
    run->has_new_undeclared_key = true;
    command.token = run->op != NULL ? run->command.token : COMMAND_TOKEN_OPEN;
    submit_read(lane, &lane->row, &command, &key, 1);
}

bool batch_encode_row(struct lane *lane, struct buffer *frame) {
    if (lane->row_read.kind != RESULT_ARRAY) {
        batch_refuse(lane, &lane->row_read);
        return false;
    }
    struct reader reader = reader_make(buffer_slice(&lane->row_read.data));
    (void)reader_u32(&reader);
    struct script_row row = script_row_next(&reader);
    script_frame_begin(frame);
    script_row_encode(frame, &row);
    script_frame_end(frame);
    result_free(&lane->row_read);
    return true;
}

/* ---- results ---- */

/* Stores a script's result. The sandbox is untrusted, so this returns false unless `bytes` is a
 * SCRIPT command with the run's own project and token. */
static bool parse_effects(struct run *run, struct slice bytes) {
    struct command command;
    if (command_decode(bytes, &command, NULL) != ERROR_NONE || command.kind != COMMAND_SCRIPT ||
        command.token != run->command.token ||
        !slice_equal(command.project, run->command.project)) {
        return false;
    }
    struct reader args = reader_make(command.args);
    run->effects = bytes;
    run->reply = command_next_arg(&args);
    run->is_pure = command.n_args == 2;
    return run->reply.size > 0;
}

static void mark_text_if_valid(struct lane *lane, const struct run *run) {
    struct batch_text *text = find_text(lane, run->call.sha);
    struct shebang shebang;
    size_t size = sizeof bad_script - 1;
    if ((run->reply.size < size || memcmp(run->reply.data, bad_script, size) != 0) &&
        shebang_read(text->text, &shebang, NULL) == ERROR_NONE) {
        text->is_valid = true;
    }
}

/* Caches the source of a read-only script, which is alone in its batch. */
static void keep_recent(const struct lane *lane) {
    const struct script_call *call = &first_of(lane)->call;
    const struct batch_text *text = find_text(lane, call->sha);
    if ((call->flags & SCRIPT_CALL_TEXT) != 0 && text->is_valid && !text->is_stored) {
        recent_texts_keep(lane->scripts->recent, lane_project(lane), call->sha, call->text);
    }
}

static bool has_new_text(const struct lane *lane) {
    for (uint32_t i = 0; i < lane->n_texts; i++) {
        if (lane->batch_texts[i].is_valid && !lane->batch_texts[i].is_stored) {
            return true;
        }
    }
    return false;
}

static void add_to_entry(struct buffer *batch, const struct command *command,
                         const struct slice *args, uint32_t n_args) {
    struct buffer bytes = {0};
    command_encode(&bytes, command, args, n_args);
    command_batch_add(batch, (struct command_origin){0}, buffer_slice(&bytes));
    buffer_free(&bytes);
}

/* Adds commands that store the new sources. If they exceed the limit, all older sources are cleared
 * first. */
static void keep_texts(const struct lane *lane, struct buffer *batch) {
    struct buffer name = project_of_scripts(lane_project(lane));
    struct command clear = {.kind = COMMAND_CLEAR, .project = buffer_slice(&name)};
    struct command set = {.kind = COMMAND_SET, .project = buffer_slice(&name)};
    uint64_t used = lane->texts_used;
    for (uint32_t i = 0; i < lane->n_texts; i++) {
        const struct batch_text *text = &lane->batch_texts[i];
        const struct slice args[] = {text->sha, text->text};
        if (!text->is_valid || text->is_stored) {
            continue;
        }
        used += SCRIPT_SHA_SIZE + text->text.size;
        if (used > LIMIT_SCRIPT_TEXTS) {
            add_to_entry(batch, &clear, NULL, 0);
            used = SCRIPT_SHA_SIZE + text->text.size;
        }
        add_to_entry(batch, &set, args, 2);
    }
    buffer_free(&name);
}

/* Replies to a read-only script. If it fetched undeclared keys, its reads were not atomic, so it
 * stays in the batch and runs again with all keys read at once. */
static void finish_read_only_run(struct lane *lane, struct run *run) {
    if (!run->has_new_undeclared_key) {
        answer(lane, run, run->reply);
    } else if (++run->tries >= SCRIPTS_READ_TRIES) {
        run_refuse(lane, run, ERROR_BUSY,
                   "cannot load the script's keys, because it accesses different keys on every "
                   "run; name them in KEYS");
    }
}

/* Validates the sandbox's results and marks the sources that compiled. */
static bool validate_results(struct lane *lane, struct reader done, uint32_t count) {
    struct list_node *at = lane->batch.next;
    for (uint32_t i = 0; i < count; i++, at = at->next) {
        struct run *run = LIST_ENTRY(at, struct run, link);
        if (at == &lane->batch || !parse_effects(run, reader_bytes(&done)) ||
            command_level(run->effects) > lane->admitted_level) {
            return false;
        }
        mark_text_if_valid(lane, run);
    }
    return count > 0 && reader_done(&done);
}

bool batch_handle_results(struct lane *lane, struct slice bytes) {
    struct reader done = reader_make(bytes);
    uint32_t count = reader_u32(&done);
    if (!validate_results(lane, done, count)) {
        return false;
    }
    if (lane->is_read_only) {
        keep_recent(lane);
    }
    bool keeps = !lane->is_read_only && has_new_text(lane);
    struct effects effects = {{0}, 0};
    struct list_node *at = lane->batch.next;
    /* Stop at the first script that is not added, since later ones saw its writes. */
    enum added added = ADDED;
    for (uint32_t i = 0; i < count && added == ADDED; i++) {
        struct run *run = LIST_ENTRY(at, struct run, link);
        struct list_node *next = at->next;
        if (run->op != NULL) {
            finish_read_only_run(lane, run);
        } else if (run->is_pure && !keeps && effects.count == 0 && may_answer(run)) {
            answer(lane, run, run->reply);
        } else {
            added = add_effects(lane, run, run->effects, &effects);
        }
        at = added == FULL ? at : next;
    }
    requeue_runs(lane, at); /* scripts that did not run or did not fit */
    if (keeps && effects.count > 0) {
        keep_texts(lane, &effects.batch);
    }
    lane->effects = effects.count > 0 ? payload_copy(buffer_slice(&effects.batch)) : NULL;
    buffer_free(&effects.batch);
    return true;
}
