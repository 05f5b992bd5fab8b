/* Commands that only read. */
#include <stdio.h>

#include "base/limits.h"
#include "base/number.h"
#include "base/threshold.h"
#include "node/machine/catalog/access.h"
#include "node/machine/machine_internal.h"

enum error_code read_get(struct machine *machine, const struct project *project,
                         const struct command *command, struct result *result,
                         struct error *error) {
    struct reader args = reader_make(command->args);
    struct slice key = command_next_arg(&args);
    struct row row;
    enum error_code code = row_get(machine, project, key, &row, &result->data, error);
    result->kind = row.exists ? RESULT_BULK : RESULT_NIL;
    return code;
}

enum error_code read_exists(struct machine *machine, const struct project *project,
                            const struct command *command, struct result *result,
                            struct error *error) {
    result->kind = RESULT_INTEGER;
    struct reader args = reader_make(command->args);
    enum error_code code = ERROR_NONE;
    for (uint32_t i = 0; i < command->n_args && code == ERROR_NONE; i++) {
        struct row row;
        code = row_find(machine, project, command_next_arg(&args), &row, error);
        result->integer += row.exists;
    }
    return code;
}

/* -2 without a key, -1 without an expiry, else the time in the unit that the flags ask for. */
static int64_t time_answer(const struct row *row, const struct command *command,
                           uint64_t origin_ms) {
    if (!row->exists) {
        return -2;
    }
    if (row->expires_at_ms == 0) {
        return -1;
    }
    uint64_t left_ms = row->expires_at_ms > origin_ms ? row->expires_at_ms - origin_ms : 0;
    bool in_seconds = (command->flags & COMMAND_FLAG_ROUND_S) != 0;
    return (int64_t)(in_seconds ? left_ms / 1000 + (left_ms % 1000 >= 500) : left_ms);
}

uint64_t read_now_ms(const struct machine *machine) {
    return machine->state.clock_ms > machine->read_time_ms ? machine->state.clock_ms
                                                           : machine->read_time_ms;
}

int64_t read_time_left(const struct machine *machine, const struct row *row) {
    const struct command in_milliseconds = {.kind = COMMAND_PTTL};
    return time_answer(row, &in_milliseconds, read_now_ms(machine));
}

enum error_code read_time(struct machine *machine, const struct project *project,
                          const struct command *command, struct result *result,
                          struct error *error) {
    result->kind = RESULT_INTEGER;
    struct reader args = reader_make(command->args);
    struct row row;
    enum error_code code = row_find(machine, project, command_next_arg(&args), &row, error);
    uint64_t origin_ms = command->kind == COMMAND_PTTL ? read_now_ms(machine) : 0;
    result->integer = time_answer(&row, command, origin_ms);
    return code;
}

enum error_code read_usage(struct machine *machine, const struct project *project,
                           const struct command *command, struct result *result,
                           struct error *error) {
    (void)machine;
    (void)command;
    (void)error;
    result->kind = RESULT_INTEGERS;
    buffer_put_u64(&result->data, project != NULL ? project->keys : 0);
    buffer_put_u64(&result->data, project != NULL ? project->used_bytes : 0);
    buffer_put_u64(&result->data, project != NULL ? project->quota : 0);
    return ERROR_NONE;
}

enum error_code read_dbsize(struct machine *machine, const struct project *project,
                            const struct command *command, struct result *result,
                            struct error *error) {
    (void)machine;
    (void)command;
    (void)error;
    result->kind = RESULT_INTEGER;
    result->integer = (int64_t)(project != NULL ? project->keys : 0);
    return ERROR_NONE;
}

static void add_row(struct result *result, const struct row *row, struct slice value) {
    result_add_array(result, 3);
    result_add_bulk(result, value);
    result_add_integer(result, (int64_t)row->version);
    result_add_integer(result, (int64_t)row->expires_at_ms);
}

/* GET_MANY and ROWS. */
enum error_code read_many(struct machine *machine, const struct project *project,
                          const struct command *command, struct result *result,
                          struct error *error) {
    struct reader args = reader_make(command->args);
    struct buffer value = {0};
    enum error_code code = ERROR_NONE;
    result_begin_array(result, command->n_args);
    for (uint32_t i = 0; i < command->n_args && code == ERROR_NONE; i++) {
        struct row row;
        value.size = 0;
        code = row_get(machine, project, command_next_arg(&args), &row, &value, error);
        if (result->data.size + value.size > LIMIT_ANSWER_SIZE) {
            result_set_error(result, ERROR_TOOBIG,
                             "the values of these keys have more than %llu bytes together; ask for "
                             "fewer keys at a time",
                             (unsigned long long)LIMIT_ANSWER_SIZE);
            break;
        }
        if (!row.exists) {
            result_add_nil(result);
        } else if (command->kind == COMMAND_ROWS) {
            add_row(result, &row, buffer_slice(&value));
        } else {
            result_add_bulk(result, buffer_slice(&value));
        }
    }
    buffer_free(&value);
    return code;
}

enum error_code read_strlen(struct machine *machine, const struct project *project,
                            const struct command *command, struct result *result,
                            struct error *error) {
    struct reader args = reader_make(command->args);
    struct row row;
    enum error_code code = row_find(machine, project, command_next_arg(&args), &row, error);
    result->kind = RESULT_INTEGER;
    result->integer = (int64_t)row.size;
    return code;
}

/* Resolves an index that may count from the end to [0, size], or to -1 if it precedes the start. */
static int64_t position_of(int64_t index, int64_t size) {
    int64_t position = index < 0 ? (index < -size ? -1 : index + size) : index;
    return position < size ? position : size;
}

enum error_code read_getrange(struct machine *machine, const struct project *project,
                              const struct command *command, struct result *result,
                              struct error *error) {
    struct reader args = reader_make(command->args);
    struct slice key = command_next_arg(&args);
    int64_t first = (int64_t)bytes_get_u64(command_next_arg(&args).data);
    int64_t last = (int64_t)bytes_get_u64(command_next_arg(&args).data);
    struct row row;
    struct buffer value = {0};
    result->kind = RESULT_BULK;
    enum error_code code = row_find(machine, project, key, &row, error);
    /* The whole value is read, so the limit on the size of results does not bound a pipeline. */
    if (code == ERROR_NONE && row.size > ROW_PACKED_MAX) {
        code = key_walk_admit(machine, project, (unsigned)(row.size / REPLAY_BYTES_PER_US), error);
    }
    code = code == ERROR_NONE ? row_get(machine, project, key, &row, &value, error) : code;
    int64_t size = (int64_t)value.size;
    /* As in Redis, a reversed range of negative indexes is empty before any clamping. */
    bool crossed = first < 0 && last < 0 && first > last;
    int64_t from = position_of(first, size);
    int64_t to = position_of(last, size);
    from = from < 0 ? 0 : from;
    to = to < 0 ? 0 : to;
    to = to < size ? to : size - 1;
    if (code == ERROR_NONE && !crossed && from <= to) {
        buffer_append(&result->data, value.data + from, (size_t)(to - from) + 1);
    }
    buffer_free(&value);
    return code;
}

enum error_code read_type(struct machine *machine, const struct project *project,
                          const struct command *command, struct result *result,
                          struct error *error) {
    struct reader args = reader_make(command->args);
    struct row row;
    enum error_code code = row_find(machine, project, command_next_arg(&args), &row, error);
    result->kind = RESULT_STATUS;
    buffer_append_slice(&result->data, slice_of(row.exists ? "string" : "none"));
    return code;
}

enum error_code read_version(struct machine *machine, const struct project *project,
                             const struct command *command, struct result *result,
                             struct error *error) {
    struct reader args = reader_make(command->args);
    struct row row;
    struct buffer value = {0};
    enum error_code code = row_get(machine, project, command_next_arg(&args), &row, &value, error);
    result->kind = RESULT_NIL;
    if (code == ERROR_NONE && row.exists) {
        result_begin_array(result, 2);
        result_add_bulk(result, buffer_slice(&value));
        result_add_integer(result, (int64_t)row.version);
    }
    buffer_free(&value);
    return code;
}

/* Returns the encoding that Redis would use for the value. */
static const char *encoding_of(const struct row *row, struct slice value) {
    enum { EMBEDDED_MAX = 44 };
    int64_t number;
    if (value.size > 0 && number_parse_integer(value, &number)) {
        return "int";
    }
    return row->size <= EMBEDDED_MAX ? "embstr" : "raw";
}

static enum error_code inspect_encoding(struct machine *machine, const struct project *project,
                                        struct slice key, struct result *result,
                                        struct error *error) {
    enum { INTEGER_MAX = 20 };
    struct buffer value = {0};
    struct row row;
    enum error_code code = row_find(machine, project, key, &row, error);
    if (code == ERROR_NONE && row.size <= INTEGER_MAX) {
        code = row_get(machine, project, key, &row, &value, error);
    }
    result->kind = RESULT_BULK;
    buffer_append_slice(&result->data, slice_of(encoding_of(&row, buffer_slice(&value))));
    buffer_free(&value);
    return code;
}

enum error_code read_inspect(struct machine *machine, const struct project *project,
                             const struct command *command, struct result *result,
                             struct error *error) {
    struct reader args = reader_make(command->args);
    struct slice key = command_next_arg(&args);
    uint64_t aspect = bytes_get_u64(command_next_arg(&args).data);
    struct row row;
    enum error_code code = row_find(machine, project, key, &row, error);
    result->kind = RESULT_NIL;
    if (code != ERROR_NONE || !row.exists) {
        return code;
    }
    result->kind = RESULT_INTEGER;
    switch (aspect) {
    case COMMAND_ASPECT_ENCODING:
        return inspect_encoding(machine, project, key, result, error);
    case COMMAND_ASPECT_REFCOUNT:
        result->integer = 1;
        return ERROR_NONE;
    case COMMAND_ASPECT_IDLETIME:
        return ERROR_NONE;
    case COMMAND_ASPECT_MEMORY:
        result->integer = (int64_t)(key.size + row.size);
        return ERROR_NONE;
    case COMMAND_ASPECT_FREQ:
        result_set_error(result, ERROR_GENERIC,
                         "An LFU maxmemory policy is not selected, access frequency not tracked.");
        return ERROR_NONE;
    default:
        result_set_error(result, ERROR_INVALID, "unknown key attribute %llu",
                         (unsigned long long)aspect);
        return ERROR_NONE;
    }
}

/* A script is run by a node, not by its state machines. */
enum error_code read_eval(struct machine *machine, const struct project *project,
                          const struct command *command, struct result *result,
                          struct error *error) {
    (void)machine;
    (void)project;
    (void)command;
    (void)error;
    result_set_error(result, ERROR_INVALID, "a script is run by a node, not read");
    return ERROR_NONE;
}

enum error_code read_channel_query(struct machine *machine, const struct project *project,
                                   const struct command *command, struct result *result,
                                   struct error *error) {
    (void)machine;
    (void)project;
    (void)command;
    (void)error;
    result_set_error(result, ERROR_INVALID, "internal error: a PUBSUB query was sent to a shard");
    return ERROR_NONE;
}

enum error_code read_clock(struct machine *machine, const struct project *project,
                           const struct command *command, struct result *result,
                           struct error *error) {
    (void)project;
    (void)command;
    (void)error;
    uint64_t now_ms = read_now_ms(machine);
    const uint64_t parts[] = {now_ms / 1000, now_ms % 1000 * 1000};
    result_begin_array(result, 2);
    for (unsigned i = 0; i < 2; i++) {
        char text[24];
        snprintf(text, sizeof text, "%llu", (unsigned long long)parts[i]);
        result_add_bulk(result, slice_of(text));
    }
    return ERROR_NONE;
}

typedef enum error_code (*read_handler)(struct machine *machine, const struct project *project,
                                        const struct command *command, struct result *result,
                                        struct error *error);

static const read_handler handlers[] = {
#define READ(name, number, traits, flags, args, function, ...) [number] = function,
#include "protocol/commands/all.def"
};

/* Inspecting a project does not count toward its request rate. */
static void count_request(const struct machine *machine, struct project *project,
                          enum command_kind kind) {
    if (project != NULL && kind != COMMAND_PROJECT_INFO && kind != COMMAND_TOKEN_LIST) {
        request_rate_add(&project->rate, read_now_ms(machine));
    }
}

enum error_code read_command(struct machine *machine, const struct command *command,
                             struct result *result, struct error *error) {
    struct project *project = projects_find(&machine->projects, command->project);
    size_t kind = (size_t)command->kind;
    if (kind >= sizeof(handlers) / sizeof(handlers[0]) || handlers[kind] == NULL) {
        result_set_error(result, ERROR_INVALID,
                         "internal error: command %zu of a read batch is not read-only", kind);
        return ERROR_NONE;
    }
    if (splits_refuse(machine, command, result) || !access_is_allowed(machine, command, result)) {
        return ERROR_NONE;
    }
    enum error_code code = handlers[kind](machine, project, command, result, error);
    if (code != ERROR_BUSY) { /* A paused read runs again. */
        count_request(machine, project, command->kind);
    }
    return code;
}

/* A pipeline of MGET or EXISTS can name millions of keys and return almost nothing, so the limit on
 * results does not bound it. */
static bool fits_step(struct machine *machine, const struct command *command) {
    enum { SMALL_BYTES = 256, STEP_BYTES = 256 << 10 };
    if (command->args.size <= SMALL_BYTES || !machine->walks.may_pause) {
        return true;
    }
    bool fits = machine->walks.key_bytes < THRESHOLD(STEP_BYTES);
    machine->walks.key_bytes += command->args.size;
    return fits;
}

static enum error_code read_all(struct machine *machine, const struct command *commands, unsigned n,
                                struct result *results, unsigned *n_done, struct error *error) {
    uint64_t bytes = 0;
    enum error_code code = ERROR_NONE;
    *n_done = 0;
    machine->expiry.overdue_ms = 0;
    while (*n_done < n && code == ERROR_NONE && bytes < THRESHOLD(MACHINE_READ_BYTES) &&
           machine->expiry.overdue_ms == 0) {
        if (*n_done % AHEAD_MAX == 0) {
            unsigned left = n - *n_done;
            ahead_fetch(machine, &commands[*n_done], left < AHEAD_MAX ? left : AHEAD_MAX, true);
        }
        machine->walks.is_admitted = false;
        code = fits_step(machine, &commands[*n_done])
                   ? read_command(machine, &commands[*n_done], &results[*n_done], error)
                   : ERROR_BUSY;
        if (machine->listings.used != 0) {
            listings_end_request(machine, code == ERROR_BUSY);
        }
        bytes += results[*n_done].data.size;
        (*n_done)++;
    }
    machine_hold_to_limit(machine);
    return code;
}

void machine_set_read_time(struct machine *machine, uint64_t now_ms) {
    machine->read_time_ms = now_ms;
}

uint64_t machine_read_overdue_ms(const struct machine *machine) {
    return machine->expiry.overdue_ms;
}

enum error_code machine_read(struct machine *machine, const struct command *commands, unsigned n,
                             struct result *results, unsigned *n_done, struct error *error) {
    memset(results, 0, n * sizeof(results[0]));
    struct error reason = {0};
    enum error_code code = read_all(machine, commands, n, results, n_done, &reason);
    machine->walks.has_paused = code == ERROR_BUSY && machine->walks.may_pause;
    if (code == ERROR_NONE || machine->walks.has_paused) {
        return ERROR_NONE;
    }
    *n_done = n;
    for (unsigned i = 0; i < n; i++) {
        result_set_error(&results[i], code, "%s", reason.message);
    }
    return error_set(error, code, "%s", reason.message);
}
