#include "node/machine/codec/reserve.h"

#include "node/machine/codec/state.h"

enum { EVENT_BYTES_MAX = 256, REGISTRATION_BYTES_MAX = 1024 };

bool reserve_is_lease(const struct command *command) {
    return command->kind == COMMAND_SET && command->expiry_mode != COMMAND_EXPIRY_NONE &&
           command->args.size <= REGISTRATION_BYTES_MAX;
}

int64_t reserve_script_growth(const struct command *replay) {
    struct reader args = reader_make(replay->args);
    struct reader summary = reader_make(command_next_arg(&args));
    (void)reader_u64(&summary);
    return (int64_t)reader_u64(&summary);
}

static struct reader skip_watches(struct reader args) {
    for (uint64_t n = 2 * bytes_get_u64(command_next_arg(&args).data); n > 0; n--) {
        (void)command_next_arg(&args);
    }
    return args;
}

static struct reader writes_of(const struct command *replay) {
    struct reader args = reader_make(replay->args);
    (void)command_next_arg(&args);
    return skip_watches(args);
}

/* What a write means for a queue. Only writes that have changed something are logged. */
enum role { TAKES_JOB = 1, LOGS_EVENT = 2, ADDS_DATA = 4, DELIVERS = 8 };

/* A single limit would let one step block the next. Workers that keep their results would prevent
 * the pause that precedes a cleanup, and the producers of a stream would block its consumers. */
enum step { STEP_NONE, STEP_TAKE, STEP_LOG, STEP_DELIVER };

static unsigned role_of(enum command_kind kind) {
    unsigned type = command_rules[kind].type;
    if (command_has_trait(kind, TRAIT_GROWS)) {
        return type == KEY_STREAM ? LOGS_EVENT : type == KEY_HASH ? 0 : ADDS_DATA;
    }
    if (type == KEY_STREAM) {
        return command_has_trait(kind, TRAIT_RETURNS_VALUE) ? DELIVERS : 0;
    }
    return type == KEY_LIST || type == KEY_SET || type == KEY_ZSET ? TAKES_JOB : 0;
}

static enum step step_of(const struct command *replay, unsigned (*classify)(enum command_kind)) {
    unsigned roles = 0;
    for (struct reader writes = writes_of(replay); writes.rest.size > 0;) {
        roles |= classify(command_view(command_next_arg(&writes)).kind);
    }
    if ((roles & DELIVERS) != 0) {
        return STEP_DELIVER;
    }
    if ((roles & (LOGS_EVENT | ADDS_DATA)) == LOGS_EVENT &&
        reserve_script_growth(replay) <= EVENT_BYTES_MAX) {
        return STEP_LOG;
    }
    return (roles & TAKES_JOB) != 0 ? STEP_TAKE : STEP_NONE;
}

/* Entries of feature level 5 must keep their results. */
static const uint64_t reserves_at_level_5[] = {
    [STEP_TAKE] = 64 << 10, [STEP_LOG] = 96 << 10, [STEP_DELIVER] = 160 << 10};

static unsigned role_at_level_5(enum command_kind kind) {
    if (kind == COMMAND_LMOVE || kind == COMMAND_LREM || kind == COMMAND_ZPOP ||
        kind == COMMAND_ZREM) {
        return TAKES_JOB | ADDS_DATA; /* Such a script never counted as one that only logs. */
    }
    if (!command_has_trait(kind, TRAIT_GROWS)) {
        return role_of(kind) & DELIVERS;
    }
    return kind == COMMAND_XADD ? LOGS_EVENT : kind == COMMAND_HSET ? 0 : ADDS_DATA;
}

/* A check for stalled jobs takes a lease and notes the running jobs in a set. The next check takes
 * back those that no worker has claimed meanwhile. */
static bool marks_jobs(const struct command *replay) {
    bool has_lease = false, has_marks = false;
    for (struct reader writes = writes_of(replay); writes.rest.size > 0;) {
        const struct command write = command_view(command_next_arg(&writes));
        if (reserve_is_lease(&write)) {
            has_lease = true;
        } else if (write.kind == COMMAND_SADD) {
            has_marks = true;
        } else if (role_of(write.kind) != 0) {
            return false;
        }
    }
    return has_lease && has_marks;
}

uint64_t reserve_of_script(const struct command *replay, unsigned level) {
    if (level < MACHINE_LEVEL_6) {
        return reserves_at_level_5[step_of(replay, role_at_level_5)];
    }
    enum step step = step_of(replay, role_of);
    /* A cache with tags makes the same writes, so they leave half of the step for taking jobs. */
    if (step == STEP_NONE && level >= MACHINE_LEVEL_8 && marks_jobs(replay)) {
        return RESERVE_STEP_BYTES / 2;
    }
    return (uint64_t)step * RESERVE_STEP_BYTES;
}

/* ---- workers without scripts ---- */

static enum worker_write classify_write(const struct command *command) {
    if ((command_all_traits(command) & TRAIT_GROWS) == 0) {
        return WORKER_REGISTERS;
    }
    if (command->kind == COMMAND_HSET || command->kind == COMMAND_ZADD) {
        return WORKER_RECORDS_JOB;
    }
    bool is_lock = reserve_is_lease(command) && (command->flags & COMMAND_FLAG_NX) != 0;
    bool is_member = command->kind == COMMAND_SADD && command->args.size <= REGISTRATION_BYTES_MAX;
    return is_lock || is_member ? WORKER_REGISTERS : WORKER_UNRELATED;
}

enum worker_write reserve_worker_write(const struct command *command) {
    if ((command_all_traits(command) & TRAIT_GROWS) == 0) {
        return WORKER_UNRELATED;
    }
    if (command->kind != COMMAND_TRANSACTION) {
        return classify_write(command) == WORKER_REGISTERS ? WORKER_REGISTERS : WORKER_UNRELATED;
    }
    enum worker_write kind = WORKER_REGISTERS;
    bool has_hash = false, has_index = false;
    for (struct reader args = skip_watches(reader_make(command->args)); args.rest.size > 0;) {
        const struct command nested = command_view(command_next_arg(&args));
        enum worker_write each = classify_write(&nested);
        kind = each > kind ? each : kind;
        has_hash |= nested.kind == COMMAND_HSET;
        has_index |= nested.kind == COMMAND_ZADD;
    }
    /* The application's own hashes and sorted sets must not use up what its workers need. */
    return kind == WORKER_RECORDS_JOB && !(has_hash && has_index) ? WORKER_UNRELATED : kind;
}
