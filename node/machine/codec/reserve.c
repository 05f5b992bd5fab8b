#include "node/machine/codec/reserve.h"

#include "node/machine/codec/state.h"

enum { EVENT_BYTES_MAX = 256 };

int64_t reserve_script_growth(const struct command *replay) {
    struct reader args = reader_make(replay->args);
    struct reader summary = reader_make(command_next_arg(&args));
    (void)reader_u64(&summary);
    return (int64_t)reader_u64(&summary);
}

static struct reader writes_of(const struct command *replay) {
    struct reader args = reader_make(replay->args);
    (void)command_next_arg(&args);
    for (uint64_t n = 2 * bytes_get_u64(command_next_arg(&args).data); n > 0; n--) {
        (void)command_next_arg(&args);
    }
    return args;
}

/* What a write means for a queue. Only writes that have changed something are logged. */
enum role { TAKES_JOB = 1, LOGS_EVENT = 2, ADDS_DATA = 4, DELIVERS = 8 };

static unsigned role_at_level_5(enum command_kind kind) {
    if (kind == COMMAND_LMOVE || kind == COMMAND_LREM || kind == COMMAND_ZPOP ||
        kind == COMMAND_ZREM) {
        return TAKES_JOB;
    }
    if (kind == COMMAND_XADD) {
        return LOGS_EVENT;
    }
    return command_has_trait(kind, TRAIT_GROWS) && kind != COMMAND_HSET ? ADDS_DATA : 0;
}

static unsigned role_of(enum command_kind kind, unsigned level) {
    unsigned type = command_rules[kind].type;
    if (kind == COMMAND_XREADGROUP || kind == COMMAND_XCLAIM || kind == COMMAND_XAUTOCLAIM) {
        return DELIVERS;
    }
    if (level < MACHINE_LEVEL_6) {
        return role_at_level_5(kind);
    }
    if (!command_has_trait(kind, TRAIT_GROWS)) {
        return type == KEY_LIST || type == KEY_SET || type == KEY_ZSET ? TAKES_JOB : 0;
    }
    return type == KEY_STREAM ? LOGS_EVENT : type == KEY_HASH ? 0 : ADDS_DATA;
}

/* A script that takes or finishes a job also records a lock or a result. One that pauses or cleans
 * a queue may only set a field and log an event. Scripts that add jobs must match neither rule, or
 * they would use up the reserve. */
uint64_t reserve_of_script(const struct command *replay, unsigned level) {
    unsigned roles = 0;
    for (struct reader writes = writes_of(replay); writes.rest.size > 0;) {
        roles |= role_of(command_view(command_next_arg(&writes)).kind, level);
    }
    if ((roles & DELIVERS) != 0) {
        return RESERVE_FOR_DELIVERIES;
    }
    bool only_logs =
        roles == LOGS_EVENT || (level >= MACHINE_LEVEL_6 && roles == (LOGS_EVENT | TAKES_JOB));
    if (only_logs && reserve_script_growth(replay) <= EVENT_BYTES_MAX) {
        return RESERVE_FOR_EVENTS;
    }
    return (roles & TAKES_JOB) != 0 ? RESERVE_FOR_JOBS : 0;
}
