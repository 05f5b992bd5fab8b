/* Reads the rows that a batch needs, before it runs and when its sandbox asks for more. The sandbox
 * is untrusted, so the project and token of every read are set here. */
#include <stdlib.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/scripts/scripts_internal.h"

/* Removes the parts that precede the rows. */
static void take_preamble(struct script_queue *queue, enum command_kind kind, struct buffer *data) {
    struct reader reader = reader_make(buffer_slice(data));
    uint64_t project_id = reader_u64(&reader);
    queue->is_replaced = queue->has_read && project_id != queue->project_id;
    queue->project_id = project_id;
    if (kind == COMMAND_SCRIPT_BEGIN) {
        queue->cpu_limit_ms = reader_u32(&reader);
        queue->max_work = reader_u32(&reader);
        LIST_EACH(struct run, run, &queue->batch, link) {
            run->is_decided = reader_u8(&reader) != 0 && !queue->is_read_only;
        }
    }
    buffer_consume(data, data->size - reader.rest.size);
}

static void check_project(struct script_queue *queue) {
    const uint8_t no_names[sizeof(uint32_t)] = {0};
    const struct command command = {.kind = COMMAND_SCRIPT_ROWS,
                                    .project = script_queue_project(queue),
                                    .n_args = 1,
                                    .args = slice_make(no_names, sizeof no_names)};
    reads_submit(queue, &queue->check, &command);
}

/* Far more batches can be reading than can run. One that loses its rows fetches them on demand. */
static bool may_keep_rows(const struct script_queue *queue) {
    const struct scripts *scripts = queue->scripts;
    uint64_t script_data_bytes = scripts->options.data_bytes;
    uint64_t limit = THRESHOLD(script_data_bytes), bytes = 0;
    if (queue->state != SCRIPT_QUEUE_READING || queue->rows_read.kind == RESULT_ERROR ||
        queue->rows_read.data.size <= limit / SCRIPTS_EQUAL_PART_DIVISOR / SCRIPTS_READING_MAX) {
        return true;
    }
    LIST_EACH(const struct script_queue, other, &scripts->busy, state_link) {
        bytes += other != queue ? other->rows_read.data.size : 0;
    }
    return bytes < limit;
}

static void on_rows(struct script_queue *queue, const struct op *op) {
    if (queue->has_level_5 && queue->rows_read.kind == RESULT_BULK) {
        take_preamble(queue, queue->rows_kind, &queue->rows_read.data);
    } else if (queue->has_level_5 && queue->rows_read.kind != RESULT_ERROR) {
        queue->needs_check = true;
    }
    if (!may_keep_rows(queue)) {
        result_free(&queue->rows_read);
    }
    queue->is_torn = queue->is_torn ||
                     (queue->has_read &&
                      (op->run.seen_index != queue->read_index || op->shard != queue->read_shard));
    queue->has_read = true;
    queue->read_index = op->run.seen_index;
    queue->read_shard = op->shard;
}

static void on_read(struct op *op, struct result *result) {
    struct script_queue *queue = op->data;
    struct result *read = op == &queue->texts ? &queue->sources_result : &queue->rows_read;
    buffer_free(&op->command);
    queue->n_reads--;
    if (op == &queue->check && result->kind != RESULT_ERROR) {
        take_preamble(queue, COMMAND_SCRIPT_ROWS, &result->data);
        return;
    }
    result_free(read);
    *read = *result;
    *result = (struct result){0};
    if (op == &queue->rows) {
        on_rows(queue, op);
    }
}

/* IDs are never reused, so the same ID before and after a read proves whose data it returned. */
bool reads_are_done(struct script_queue *queue) {
    if (queue->needs_check) {
        queue->needs_check = false;
        check_project(queue);
    }
    return queue->n_reads == 0;
}

/* On the leader, a read must see every source whose storage was acknowledged, and every write that
 * precedes the hold. A read-only script uses its client's read consistency. */
void reads_submit(struct script_queue *queue, struct op *op, const struct command *command) {
    const struct run *run = script_queue_first(queue);
    *op = (struct op){.shard = queue->shard,
                      .stays = run->op == NULL, /* after a split, the gateway reroutes the script */
                      .is_write = command_is_write(command->kind),
                      .level = READ_SESSION,
                      .min_index = queue->min_index,
                      .client = (uintptr_t)queue,
                      .done = on_read,
                      .data = queue};
    if (run->op != NULL) {
        op->level = queue->is_delegated ? READ_LINEARIZABLE : run->op->level;
        op->min_index = run->op->min_index;
        op->max_stale_ms = run->op->max_stale_ms;
    }
    if (op == &queue->rows) {
        queue->rows_kind = command->kind;
    }
    command_copy(&op->command, command);
    queue->n_reads++;
    router_submit(queue->scripts->options.router, op);
}

static void read_database(struct script_queue *queue, struct command *command) {
    const struct run *run = script_queue_first(queue);
    command->project = run->command.project;
    command->token = run->op != NULL ? run->command.token : COMMAND_TOKEN_OPEN;
    reads_submit(queue, &queue->rows, command);
}

/* Below feature level 5 there are only strings, and the node that answers may know only ROWS. That
 * operation fails if its result is too large, so it gets at most `most` keys. */
static void read_rows(struct script_queue *queue, struct slice names, uint32_t most) {
    struct command command = {.kind = queue->has_level_5 ? COMMAND_SCRIPT_ROWS : COMMAND_ROWS};
    struct reader reader = reader_make(names);
    struct buffer args = {0};
    if (queue->has_level_5) {
        buffer_put_bytes(&args, names);
        command.n_args = 1;
    } else {
        for (struct row_name name; command.n_args < most && row_name_next(&reader, &name);
             command.n_args++) {
            buffer_put_bytes(&args, name.key);
        }
    }
    command.args = buffer_slice(&args);
    if (command.n_args > 0) {
        read_database(queue, &command);
    }
    buffer_free(&args);
}

/* ---- declared keys ---- */

struct key_list {
    struct slice *keys;
    uint32_t n;
    uint32_t capacity;
};

static int compare_keys(const void *a, const void *b) {
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Consecutive calls often name the same keys in the same positions, which need no sorting. */
static void add_keys(struct key_list *list, struct slice encoded, struct slice previous) {
    struct reader keys = reader_make(encoded);
    struct reader known = reader_make(previous);
    while (keys.rest.size > 0 && list->n < LIMIT_RESP_ARGS) {
        struct slice key = reader_bytes(&keys);
        if (!slice_equal(key, reader_bytes(&known)) && key.size > 0 && key.size <= LIMIT_KEY_SIZE) {
            ARRAY_GROW(list->keys, list->n, list->capacity, 64);
            list->keys[list->n++] = key;
        }
    }
}

/* Keys beyond the limits are fetched on demand. */
static void gather_names(struct script_queue *queue) {
    struct key_list list = {0};
    struct slice previous = {0};
    LIST_EACH(const struct run, run, &queue->batch, link) {
        for (uint32_t i = 0; i < run->n_calls; i++) {
            add_keys(&list, run->calls[i].keys, previous);
            previous = run->calls[i].keys;
        }
    }
    if (list.n > 0) {
        qsort(list.keys, list.n, sizeof list.keys[0], compare_keys);
    }
    queue->names.size = 0;
    for (uint32_t i = 0; i < list.n && queue->names.size < SCRIPT_NAMES_BYTES; i++) {
        if (i == 0 || !slice_equal(list.keys[i - 1], list.keys[i])) {
            row_name_encode(&queue->names, (struct row_name){ROW_OF_KEY, list.keys[i]});
        }
    }
    buffer_append_slice(&queue->names, buffer_slice(&script_queue_first(queue)->requested));
    mem_free(list.keys);
}

static void read_with_callers(struct script_queue *queue, struct slice names) {
    struct buffer callers = {0}, args = {0};
    LIST_EACH(const struct run, run, &queue->batch, link) {
        buffer_put_u64(&callers, run->command.token);
        buffer_put_bytes(&callers, run->once.size > 0 ? command_view(run->once).args : run->once);
    }
    buffer_put_bytes(&args, names);
    buffer_put_bytes(&args, buffer_slice(&callers));
    struct command command = {
        .kind = COMMAND_SCRIPT_BEGIN, .n_args = 2, .args = buffer_slice(&args)};
    read_database(queue, &command);
    buffer_free(&callers);
    buffer_free(&args);
}

void reads_begin(struct script_queue *queue) {
    result_free(&queue->rows_read);
    queue->has_read = false;
    queue->is_torn = false;
    queue->is_replaced = false;
    queue->needs_hold = false;
    queue->read_index = 0;
    queue->fetched_bytes = 0;
    queue->cpu_limit_ms = LIMIT_SCRIPT_CPU_LEVEL_5_MS;
    queue->max_work = LIMIT_COMMAND_WORK;
    gather_names(queue);
    struct slice names = queue->index == 0 ? buffer_slice(&queue->names) : (struct slice){0};
    /* A leader reads its own replica, which knows SCRIPT_BEGIN at every level. */
    if (queue->has_level_5 && (!queue->is_read_only || script_queue_has_level_6(queue))) {
        read_with_callers(queue, names);
    } else {
        read_rows(queue, names, LIMIT_RESP_ARGS);
    }
}

/* ---- requests from the sandbox ---- */

/* Holds the project's other writes from here on. A hold that an earlier read relied on must not be
 * replaced. */
static void hold_writes(struct script_queue *queue) {
    if (!queue->needs_hold && !queue->is_read_only && script_queue_has_level_6(queue)) {
        router_hold(queue->scripts->options.router, queue->shard, script_queue_project(queue),
                    &queue->hold);
        queue->needs_hold = queue->hold.route != NULL;
        if (queue->needs_hold && queue->hold.index > queue->min_index) {
            queue->min_index = queue->hold.index;
        }
    }
}

/* A batch that reads this much would probably conflict, and checking all its keys would double the
 * work of the replicas. */
static void hold_if_large(struct script_queue *queue, size_t names_bytes) {
    enum { LARGE_NAMES_BYTES = 256 << 10 };
    queue->fetched_bytes += names_bytes;
    if (queue->fetched_bytes >= LARGE_NAMES_BYTES) {
        hold_writes(queue);
    }
}

bool reads_fetch(struct script_queue *queue, struct slice names) {
    struct reader reader = reader_make(names);
    struct row_name name;
    bool has_pages = false;
    while (names.size <= 2 * SCRIPT_NAMES_BYTES && row_name_next(&reader, &name)) {
        has_pages = has_pages || name.space == ROW_OF_PAGE;
    }
    if (names.size == 0 || !reader_done(&reader) || (has_pages && !queue->has_level_5)) {
        return false;
    }
    struct buffer *requested = &script_queue_first(queue)->requested;
    if (requested->size < SCRIPT_NAMES_BYTES) {
        buffer_append_slice(requested, names);
    }
    hold_if_large(queue, names.size);
    read_rows(queue, names, 1);
    return true;
}

bool reads_scan(struct script_queue *queue, struct slice bytes) {
    struct command command;
    if (!queue->has_level_5 || command_decode(bytes, &command, NULL) != ERROR_NONE ||
        !script_is_scan(command.kind)) {
        return false;
    }
    hold_writes(queue); /* Without a hold, the batch has to run again. */
    queue->needs_hold = true;
    read_database(queue, &command);
    return true;
}

/* ---- results ---- */

static struct script_row next_string(struct reader *rows) {
    struct script_row row = {0};
    if (reader_u8(rows) == RESULT_TAG_ARRAY) {
        (void)reader_u32(rows);
        (void)reader_u8(rows);
        row.exists = true;
        row.value = reader_bytes(rows);
        (void)reader_u8(rows);
        row.version = reader_u64(rows);
        (void)reader_u8(rows);
        row.expires_at_ms = reader_u64(rows);
    }
    return row;
}

void reads_put_rows(struct script_queue *queue, struct buffer *frame) {
    struct reader rows = reader_make(buffer_slice(&queue->rows_read.data));
    /* An overlapping batch has read no rows yet, and will read them at min_index or later. */
    bool is_early = !queue->is_read_only && queue->read_index < queue->min_index;
    buffer_put_u64(frame, is_early ? queue->min_index : queue->read_index);
    buffer_put_u8(frame, queue->needs_hold && queue->hold.route != NULL);
    if (queue->rows_read.kind == RESULT_BULK) {
        buffer_append_slice(frame, rows.rest);
    } else if (queue->rows_read.kind == RESULT_ARRAY) {
        for (uint32_t left = reader_u32(&rows); left > 0; left--) {
            const struct script_row row = next_string(&rows);
            script_row_encode(frame, &row);
        }
    }
    result_free(&queue->rows_read);
}
