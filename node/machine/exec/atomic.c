/* ATOMIC reads, checks and writes several keys as one all-or-nothing command.
 *
 * The parts are first evaluated in memory, against one planned state per key. If no part is
 * rejected and the total fits the quota, one row is written for each key that has changed. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/number.h"
#include "node/machine/exec/apply.h"

enum { INTEGER_TEXT_MAX = 20 }; /* the longest integer in decimal */

/* The state of a key after the parts evaluated so far. */
struct planned {
    struct slice key;
    struct row before;
    bool exists;
    bool has_value; /* a part has set `value`; otherwise the stored value applies */
    uint64_t expires_at_ms;
    struct slice value; /* points into the command or to `sum` */
    char sum[INTEGER_TEXT_MAX + 4];
};

struct part {
    struct command command;
    struct slice key;
    uint32_t number;
    struct planned *planned;
};

struct atomic {
    const struct batch_context *batch;
    const struct command *command;
    struct part *parts;
    struct planned *keys;
    uint32_t n_keys;
    uint64_t added;   /* size of the keys' rows after the parts so far */
    uint64_t removed; /* their size before the command */
    struct result answers;
    struct result *result;
};

static bool condition_holds(const struct row *row, struct slice value, const struct command *check,
                            struct slice wanted) {
    return (check->flags & COMMAND_FLAG_IFVER)
               ? (row->exists ? row->version : 0) == bytes_get_u64(wanted.data)
               : row->exists && row->size == wanted.size && slice_equal(value, wanted);
}

enum error_code read_check(struct machine *machine, const struct project *project,
                           const struct command *command, struct result *result,
                           struct error *error) {
    struct reader args = reader_make(command->args);
    struct slice key = command_next_arg(&args);
    struct slice wanted = command_next_arg(&args);
    struct buffer value = {0};
    struct row row;
    enum error_code code = row_find(machine, project, key, &row, error);
    bool wants_value = (command->flags & COMMAND_FLAG_IFEQ) && row.size == wanted.size;
    if (code == ERROR_NONE && wants_value) {
        code = row_get(machine, project, key, &row, &value, error);
    }
    result->kind = RESULT_INTEGER;
    result->integer = condition_holds(&row, buffer_slice(&value), command, wanted);
    buffer_free(&value);
    return code;
}

/* Prefixes the result's error message with the part's number. */
static void name_part(struct result *result, uint32_t number) {
    ASSERT(result->kind == RESULT_ERROR);
    enum error_code code = result->code;
    char text[ERROR_MESSAGE_SIZE];
    size_t size = result->data.size < sizeof text ? result->data.size : sizeof text - 1;
    memcpy(text, result->data.data, size);
    result_set_error(result, code, "part %" PRIu32 ": %.*s", number, (int)size, text);
}

/* --- the keys -------------------------------------------------------------------------------- */

static int compare_parts(const void *a, const void *b) {
    const struct part *const *x = a;
    const struct part *const *y = b;
    return slice_compare((*x)->key, (*y)->key);
}

/* Links each part to its planned key. Parts with the same key share one. */
static enum error_code find_keys(struct atomic *atomic, struct error *error) {
    uint32_t n = atomic->command->n_args;
    struct part **order = mem_zalloc(n, sizeof *order);
    enum error_code code = ERROR_NONE;
    for (uint32_t i = 0; i < n; i++) {
        order[i] = &atomic->parts[i];
    }
    qsort(order, n, sizeof *order, compare_parts);
    for (uint32_t i = 0; i < n && code == ERROR_NONE; i++) {
        if (i == 0 || !slice_equal(order[i - 1]->key, order[i]->key)) {
            struct planned *planned = &atomic->keys[atomic->n_keys++];
            struct target target;
            code = apply_find(atomic->batch, atomic->command, order[i]->key, &target, error);
            *planned = (struct planned){.key = target.key,
                                        .before = target.row,
                                        .exists = target.row.exists,
                                        .expires_at_ms = target.row.expires_at_ms};
        }
        order[i]->planned = &atomic->keys[atomic->n_keys - 1];
    }
    mem_free(order);
    return code;
}

static uint64_t size_of(const struct planned *planned) {
    return !planned->exists ? 0 : planned->has_value ? planned->value.size : planned->before.size;
}

static uint64_t bytes_of(const struct planned *planned) {
    return planned->exists ? planned->key.size + size_of(planned) : 0;
}

static bool differs(const struct planned *planned) {
    return planned->exists != planned->before.exists || planned->has_value ||
           (planned->exists && planned->expires_at_ms != planned->before.expires_at_ms);
}

static uint64_t version_of(const struct atomic *atomic, const struct planned *planned) {
    return !planned->exists ? 0 : differs(planned) ? atomic->batch->index : planned->before.version;
}

/* Gets the key's value after the parts so far. An unchanged value is read into `stored`. */
static enum error_code value_of(const struct atomic *atomic, const struct planned *planned,
                                struct buffer *stored, struct slice *value, struct error *error) {
    struct target target;
    enum error_code code = ERROR_NONE;
    if (planned->exists && !planned->has_value) {
        code = apply_get(atomic->batch, atomic->command, planned->key, &target, stored, error);
    }
    *value = planned->has_value ? planned->value : buffer_slice(stored);
    return code;
}

/* --- single parts, which set an error result if they are rejected ----------------------------- */

static enum error_code plan_get(struct atomic *atomic, const struct part *part,
                                struct error *error) {
    const struct planned *planned = part->planned;
    struct buffer stored = {0};
    struct slice value;
    if (!planned->exists) {
        result_add_nil(&atomic->answers);
        return ERROR_NONE;
    }
    if (atomic->answers.data.size + size_of(planned) > LIMIT_TRANSACTION_ANSWER) {
        result_set_error(atomic->result, ERROR_TOOBIG,
                         "the values that are read have more than %llu bytes together",
                         (unsigned long long)LIMIT_TRANSACTION_ANSWER);
        return ERROR_NONE;
    }
    enum error_code code = value_of(atomic, planned, &stored, &value, error);
    result_add_array(&atomic->answers, 2);
    result_add_bulk(&atomic->answers, value);
    result_add_integer(&atomic->answers, (int64_t)version_of(atomic, planned));
    buffer_free(&stored);
    return code;
}

static void remove_key(struct planned *planned) {
    planned->exists = false;
    planned->has_value = false;
}

/* Sets the key's expiry time, or removes the key if that time has passed. */
static void time_key(const struct atomic *atomic, const struct part *part, uint64_t expires_at_ms) {
    part->planned->expires_at_ms = expires_at_ms;
    if (apply_is_past(atomic->batch, &part->command, expires_at_ms)) {
        remove_key(part->planned);
    }
}

static void plan_expiry(struct atomic *atomic, const struct part *part) {
    struct planned *planned = part->planned;
    uint64_t kept_ms = planned->exists ? planned->expires_at_ms : 0;
    uint64_t expires_at_ms;
    if (!apply_expiry(atomic->batch, &part->command, kept_ms, &expires_at_ms)) {
        result_set_error(atomic->result, ERROR_INVALID, "invalid expire time in 'atomic' command");
        return;
    }
    if (part->command.kind == COMMAND_SET) {
        struct reader args = reader_make(part->command.args);
        (void)command_next_arg(&args);
        planned->value = command_next_arg(&args);
        planned->has_value = true;
        planned->exists = true;
    }
    if (planned->exists) {
        time_key(atomic, part, expires_at_ms);
    }
}

static enum error_code plan_sum(struct atomic *atomic, const struct part *part,
                                struct error *error) {
    struct planned *planned = part->planned;
    struct reader args = reader_make(part->command.args);
    (void)command_next_arg(&args);
    int64_t sum = (int64_t)apply_next_number(&args);
    uint64_t limit = apply_next_number(&args);
    struct buffer stored = {0};
    struct slice value = {0};
    int64_t old = 0;
    bool may_be_integer = size_of(planned) <= INTEGER_TEXT_MAX;
    enum error_code code =
        may_be_integer ? value_of(atomic, planned, &stored, &value, error) : ERROR_NONE;
    if (planned->exists && (!may_be_integer || !number_parse_integer(value, &old))) {
        result_set_error(atomic->result, ERROR_INVALID, "value is not an integer or out of range");
    } else if (__builtin_add_overflow(old, sum, &sum)) {
        result_set_error(atomic->result, ERROR_INVALID, "increment or decrement would overflow");
    } else {
        int size = snprintf(planned->sum, sizeof planned->sum, "%" PRId64, sum);
        if (apply_fits_limit((uint64_t)size, limit, atomic->result)) {
            planned->expires_at_ms = planned->exists ? planned->expires_at_ms : 0;
            planned->value = slice_make(planned->sum, (size_t)size);
            planned->has_value = true;
            planned->exists = true;
        }
    }
    buffer_free(&stored);
    return code;
}

static enum error_code plan_part(struct atomic *atomic, const struct part *part,
                                 struct error *error) {
    enum error_code code = ERROR_NONE;
    switch (part->command.kind) {
    case COMMAND_CHECK:
        return ERROR_NONE;
    case COMMAND_GET_VERSION:
        return plan_get(atomic, part, error);
    case COMMAND_DELETE:
        remove_key(part->planned);
        break;
    case COMMAND_INCREMENT:
        code = plan_sum(atomic, part, error);
        break;
    default:
        plan_expiry(atomic, part);
        break;
    }
    result_add_integer(&atomic->answers, (int64_t)version_of(atomic, part->planned));
    return code;
}

/* --- the whole command ------------------------------------------------------------------------ */

/* Decodes the parts and evaluates the checks. If one fails, *hold is false and the result is its
 * part number. */
static enum error_code check_parts(struct atomic *atomic, bool *hold, struct error *error) {
    const struct command *command = atomic->command;
    const struct project *project = apply_existing_project(atomic->batch, command);
    struct reader args = reader_make(command->args);
    enum error_code code = ERROR_NONE;
    *hold = true;
    for (uint32_t i = 0; i < command->n_args && code == ERROR_NONE && *hold; i++) {
        struct part *part = &atomic->parts[i];
        code = command_decode_nested(command, command_next_arg(&args), &part->command, error);
        ASSERT(code == ERROR_NONE); /* validated with the enclosing command */
        struct reader words = reader_make(part->command.args);
        part->key = command_next_arg(&words);
        part->number = i + 1;
        if (part->command.kind == COMMAND_CHECK) {
            struct machine *machine = atomic->batch->machine;
            struct result answer = {0};
            code = read_check(machine, project, &part->command, &answer, error);
            *hold = answer.integer != 0;
            atomic->result->kind = RESULT_INTEGER;
            atomic->result->integer = part->number;
        }
    }
    return code;
}

/* Accounts for the part's change in size. Only the final total must fit the quota. The error names
 * the part from which the total stayed above it. */
static enum error_code check_quota(struct atomic *atomic, const struct part *part,
                                   uint64_t bytes_before, struct result *refusal,
                                   struct error *error) {
    atomic->added += bytes_of(part->planned);
    atomic->added -= bytes_before;
    struct result now = {0};
    enum error_code code = apply_check_quota(atomic->batch, atomic->command, atomic->added,
                                             atomic->removed, &now, error);
    if (now.kind != RESULT_ERROR) {
        result_free(refusal);
    } else if (refusal->kind != RESULT_ERROR) {
        name_part(&now, part->number);
        *refusal = now;
        now = (struct result){0};
    }
    result_free(&now);
    return code;
}

static enum error_code plan_parts(struct atomic *atomic, struct error *error) {
    struct result refusal = {0};
    enum error_code code = ERROR_NONE;
    for (uint32_t i = 0; i < atomic->n_keys; i++) {
        atomic->removed += bytes_of(&atomic->keys[i]);
    }
    atomic->added = atomic->removed;
    for (uint32_t i = 0; i < atomic->command->n_args && code == ERROR_NONE; i++) {
        const struct part *part = &atomic->parts[i];
        uint64_t bytes_before = bytes_of(part->planned);
        code = plan_part(atomic, part, error);
        if (atomic->result->kind == RESULT_ERROR) {
            name_part(atomic->result, part->number);
            result_free(&refusal);
            return code;
        }
        code = code == ERROR_NONE ? check_quota(atomic, part, bytes_before, &refusal, error) : code;
    }
    if (refusal.kind == RESULT_ERROR) {
        *atomic->result = refusal;
    }
    return code;
}

static enum error_code write_key(const struct atomic *atomic, struct project *project,
                                 const struct planned *planned, struct error *error) {
    struct machine *machine = atomic->batch->machine;
    uint64_t index = atomic->batch->index;
    if (!planned->exists) {
        return row_remove(machine, project, planned->key, &planned->before, error);
    }
    if (!planned->has_value) {
        return row_touch(machine, project, planned->key, &planned->before, planned->expires_at_ms,
                         index, error);
    }
    bool is_timed =
        planned->expires_at_ms != 0 && planned->expires_at_ms != planned->before.expires_at_ms;
    return row_put(machine, project, planned->key, &planned->before, planned->value,
                   planned->expires_at_ms, index,
                   is_timed ? MACHINE_EVENT_SET_TIMED : MACHINE_EVENT_SET, error);
}

static enum error_code write_keys(const struct atomic *atomic, struct error *error) {
    struct project *project = NULL;
    enum error_code code = ERROR_NONE;
    for (uint32_t i = 0; i < atomic->n_keys && code == ERROR_NONE; i++) {
        if (!differs(&atomic->keys[i])) {
            continue;
        }
        /* The project may be created only before the first write, so a failure changes nothing. */
        project = project != NULL ? project
                                  : apply_project(atomic->batch, atomic->command, atomic->result);
        if (project == NULL) {
            return ERROR_NONE;
        }
        code = write_key(atomic, project, &atomic->keys[i], error);
    }
    return code;
}

static enum error_code carry_out(struct atomic *atomic, struct error *error) {
    bool hold;
    enum error_code code = check_parts(atomic, &hold, error);
    if (code != ERROR_NONE || !hold) {
        return code;
    }
    uint32_t n_answers = 0;
    for (uint32_t i = 0; i < atomic->command->n_args; i++) {
        n_answers += atomic->parts[i].command.kind != COMMAND_CHECK;
    }
    result_begin_array(&atomic->answers, n_answers);
    code = find_keys(atomic, error);
    if (code == ERROR_NONE) {
        code = plan_parts(atomic, error);
    }
    if (code == ERROR_NONE && atomic->result->kind != RESULT_ERROR) {
        code = write_keys(atomic, error);
    }
    if (code == ERROR_NONE && atomic->result->kind != RESULT_ERROR) {
        *atomic->result = atomic->answers;
        atomic->answers = (struct result){0};
    }
    return code;
}

enum error_code apply_atomic(const struct batch_context *batch, const struct command *command,
                             struct result *result, struct error *error) {
    struct atomic atomic = {
        .batch = batch,
        .command = command,
        .parts = mem_zalloc(command->n_args, sizeof *atomic.parts),
        .keys = mem_zalloc(command->n_args, sizeof *atomic.keys),
        .result = result,
    };
    enum error_code code = carry_out(&atomic, error);
    result_free(&atomic.answers);
    mem_free(atomic.parts);
    mem_free(atomic.keys);
    return code;
}
