/* The model of ATOMIC. Parts modify copies of a few rows, which replace the rows on success. */
#include "base/number.h"
#include "tests/unit/node/machine/machine_model/operations.h"

enum { KEYS = 3, PARTS = 6, SUM_LIMIT = 100 };

struct copy {
    unsigned key;
    struct model_row row; /* owns its value */
    bool has_value;       /* A part has set the value. */
};

struct run {
    struct model_project *project;
    unsigned number; /* index of the project */
    uint64_t now_ms;
    uint64_t quota;
    struct copy copies[KEYS];
    struct buffer parts[PARTS];
    unsigned n;
    unsigned unmet; /* the first check that does not hold, from 1 */
    struct result refusal;
    struct result over_quota;
    struct result answers;
};

static const struct model_row *old_row(const struct run *run, const struct copy *copy) {
    return &run->project->rows[copy->key];
}

static bool differs(const struct run *run, const struct copy *copy) {
    const struct model_row *old = old_row(run, copy);
    return copy->row.exists != old->exists ||
           (copy->row.exists && (copy->has_value || copy->row.expires_at_ms != old->expires_at_ms));
}

static uint64_t version_of(const struct run *run, const struct copy *copy) {
    return !copy->row.exists ? 0 : differs(run, copy) ? model.index : old_row(run, copy)->version;
}

static void drop_copy(struct copy *copy) {
    mem_free(copy->row.value);
    copy->row = (struct model_row){0};
}

static void set_copy(struct copy *copy, const void *value, size_t size, uint64_t expires_at_ms) {
    drop_copy(copy);
    copy->row = (struct model_row){true, expires_at_ms, 0, size, mem_dup(value, size)};
    copy->has_value = true;
}

static void refuse(struct run *run, const char *why) {
    if (run->refusal.kind != RESULT_ERROR) {
        result_set_error(&run->refusal, ERROR_INVALID, "part %u: %s", run->n + 1, why);
    }
}

/* --- parts, each encoded and applied to the copy ---------------------------------------------- */

static void encode(struct run *run, struct command *command, const struct copy *copy,
                   struct slice second, struct slice third) {
    const struct slice args[] = {key_name(copy->key), second, third};
    command->project = slice_of(project_names[run->number]);
    uint32_t n_args = third.size > 0 ? 3 : second.data != NULL ? 2 : 1;
    command_encode(&run->parts[run->n], command, args, n_args);
}

static void check(struct run *run, const struct copy *copy) {
    const struct model_row *old = old_row(run, copy);
    bool by_value = old->exists && below(2) == 0;
    bool holds = below(12) > 0;
    struct command command = {.kind = COMMAND_CHECK,
                              .flags = by_value ? COMMAND_FLAG_IFEQ : COMMAND_FLAG_IFVER};
    uint8_t version[8];
    bytes_put_u64(version, (old->exists ? old->version : 0) + !holds);
    struct buffer value = {0};
    buffer_reserve(&value, 1); /* An empty value also needs a non-NULL pointer. */
    if (by_value) {
        buffer_append(&value, old->value, old->size);
    }
    if (!holds) {
        buffer_put_u8(&value, 0);
    }
    encode(run, &command, copy, by_value ? buffer_slice(&value) : slice_make(version, 8),
           (struct slice){0});
    buffer_free(&value);
    run->unmet = run->unmet == 0 && !holds ? run->n + 1 : run->unmet;
}

static void get(struct run *run, const struct copy *copy) {
    struct command command = {.kind = COMMAND_GET_VERSION};
    encode(run, &command, copy, (struct slice){0}, (struct slice){0});
    if (!copy->row.exists) {
        result_add_nil(&run->answers);
        return;
    }
    result_add_array(&run->answers, 2);
    result_add_bulk(&run->answers, slice_make(copy->row.value, copy->row.size));
    result_add_integer(&run->answers, (int64_t)version_of(run, copy));
}

static void sum(struct run *run, struct copy *copy) {
    struct command command = {.kind = COMMAND_INCREMENT};
    uint8_t numbers[2][8];
    char text[32];
    int64_t added = below(20) == 0 ? INT64_MAX : (int64_t)below(1000) - 500;
    int64_t old = 0;
    bytes_put_u64(numbers[0], (uint64_t)added);
    bytes_put_u64(numbers[1], SUM_LIMIT);
    encode(run, &command, copy, slice_make(numbers[0], 8), slice_make(numbers[1], 8));
    if (copy->row.exists &&
        !number_parse_integer(slice_make(copy->row.value, copy->row.size), &old)) {
        refuse(run, "value is not an integer or out of range");
    } else if (__builtin_add_overflow(old, added, &old)) {
        refuse(run, "increment or decrement would overflow");
    } else {
        int size = snprintf(text, sizeof text, "%" PRId64, old);
        set_copy(copy, text, (size_t)size, copy->row.expires_at_ms);
    }
}

static uint64_t random_expiry(struct command *command, uint64_t now_ms) {
    command->expiry_mode = below(2) == 0 ? COMMAND_EXPIRY_AFTER : COMMAND_EXPIRY_AT;
    bool is_after = command->expiry_mode == COMMAND_EXPIRY_AFTER;
    command->expiry_ms = is_after ? random_time(0, 0) : random_time(now_ms, 200);
    return command->expiry_ms + (is_after ? now_ms : 0);
}

static void set(struct run *run, struct copy *copy) {
    struct command command = {.kind = COMMAND_SET};
    size_t size;
    uint8_t *value = random_value(&size);
    uint64_t expires_at_ms = 0;
    if (below(3) == 0) {
        command.flags = COMMAND_FLAG_KEEPTTL;
        expires_at_ms = copy->row.expires_at_ms;
    } else if (below(2) == 0) {
        expires_at_ms = random_expiry(&command, run->now_ms);
    }
    encode(run, &command, copy, slice_make(value, size), (struct slice){0});
    if (command.expiry_mode != COMMAND_EXPIRY_NONE && expires_at_ms <= run->now_ms) {
        drop_copy(copy);
    } else {
        set_copy(copy, value, size, expires_at_ms);
    }
    mem_free(value);
}

static void expire(struct run *run, struct copy *copy) {
    bool persists = below(2) == 0;
    struct command command = {.kind = persists ? COMMAND_PERSIST : COMMAND_EXPIRE};
    uint64_t expires_at_ms = persists ? 0 : random_expiry(&command, run->now_ms);
    encode(run, &command, copy, (struct slice){0}, (struct slice){0});
    if (!persists && expires_at_ms <= run->now_ms) {
        drop_copy(copy);
    } else if (copy->row.exists) {
        copy->row.expires_at_ms = expires_at_ms;
    }
}

static void delete (struct run *run, struct copy *copy) {
    struct command command = {.kind = COMMAND_DELETE};
    encode(run, &command, copy, (struct slice){0}, (struct slice){0});
    drop_copy(copy);
}

/* --- the whole command ------------------------------------------------------------------------ */

/* The error names the first part after which the usage stays above the quota. */
static void check_quota(struct run *run) {
    uint64_t before = 0;
    uint64_t now = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        const struct copy *copy = &run->copies[i];
        size_t name = key_name(copy->key).size;
        before += old_row(run, copy)->exists ? name + old_row(run, copy)->size : 0;
        now += copy->row.exists ? name + copy->row.size : 0;
    }
    uint64_t quota = run->project->exists ? run->project->quota : run->quota;
    uint64_t wanted = run->project->used_bytes - before + now;
    if (now <= before || wanted <= quota) {
        result_free(&run->over_quota);
    } else if (run->over_quota.kind != RESULT_ERROR) {
        result_set_error(&run->over_quota, ERROR_QUOTA,
                         "part %u: project %s: %" PRIu64 " of %" PRIu64 " bytes", run->n + 1,
                         project_names[run->number], wanted, quota);
    }
}

static unsigned add_part(struct run *run) {
    struct copy *copy = &run->copies[below(KEYS)];
    uint64_t kind = below(7);
    if (kind < 2) {
        (kind == 0 ? check : get)(run, copy);
        return kind == 1;
    }
    (kind == 2 ? delete : kind == 3 ? expire : kind == 4 ? sum : set)(run, copy);
    result_add_integer(&run->answers, (int64_t)version_of(run, copy));
    return 1;
}

static void take_copies(struct run *run) {
    struct model_project *project = run->project;
    for (unsigned i = 0; i < KEYS; i++) {
        struct copy *copy = &run->copies[i];
        if (!differs(run, copy)) {
            drop_copy(copy);
            continue;
        }
        if (!project->exists) {
            project->exists = true;
            project->id = ++model.n_projects;
            project->quota = run->quota;
        }
        if (project->rows[copy->key].exists) {
            model_drop(project, copy->key);
        }
        if (copy->row.exists) {
            project->keys++;
            project->used_bytes += key_name(copy->key).size + copy->row.size;
            project->rows[copy->key] = copy->row;
            project->rows[copy->key].version = model.index;
        }
        copy->row.value = NULL;
    }
}

/* Returns the command's result, and moves its ownership to the caller. */
static struct result settle(struct run *run) {
    struct result *chosen = run->refusal.kind == RESULT_ERROR      ? &run->refusal
                            : run->over_quota.kind == RESULT_ERROR ? &run->over_quota
                                                                   : &run->answers;
    if (run->unmet > 0) {
        reached.atomics_refused++;
        return (struct result){.kind = RESULT_INTEGER, .integer = run->unmet};
    }
    if (chosen == &run->answers) {
        take_copies(run);
        reached.atomics++;
    }
    struct result result = *chosen;
    *chosen = (struct result){0};
    return result;
}

void random_atomic(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    struct run run = {.number = random_project(), .now_ms = now_ms, .quota = quota};
    struct slice args[PARTS];
    unsigned n_parts = 1 + (unsigned)below(PARTS);
    uint32_t n_answers = 0;
    run.project = &model.projects[run.number];
    unsigned first = below(2) == 0 ? 0 : (unsigned)below(run.project->n_keys - KEYS);
    for (unsigned i = 0; i < KEYS; i++) {
        const struct model_row *row = &run.project->rows[first + i];
        run.copies[i] = (struct copy){.key = first + i, .row = *row};
        run.copies[i].row.value = mem_dup(row->value, row->size);
    }
    result_begin_array(&run.answers, 0);
    for (; run.n < n_parts; run.n++) {
        n_answers += add_part(&run);
        check_quota(&run);
        args[run.n] = buffer_slice(&run.parts[run.n]);
    }
    bytes_put_u32(run.answers.data.data, n_answers);
    struct command command = {.kind = COMMAND_ATOMIC,
                              .project = slice_of(project_names[run.number])};
    batch_add(batch, &command, args, n_parts);
    expect(settle(&run));
    for (unsigned i = 0; i < PARTS; i++) {
        buffer_free(&run.parts[i]);
    }
    for (unsigned i = 0; i < KEYS; i++) {
        mem_free(run.copies[i].row.value);
    }
    result_free(&run.refusal);
    result_free(&run.over_quota);
    result_free(&run.answers);
}
