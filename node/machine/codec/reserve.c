#include "node/machine/codec/reserve.h"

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

/* A script that takes or finishes a job also records a lock or a result. One that pauses or cleans
 * a queue may only set a field and log an event. Scripts that add jobs must match neither rule, or
 * they would use up the reserve. */
uint64_t reserve_of_script(const struct command *replay) {
    bool takes_job = false, logs_event = false, adds_data = false;
    for (struct reader writes = writes_of(replay); writes.rest.size > 0;) {
        enum command_kind kind = command_view(command_next_arg(&writes)).kind;
        if (kind == COMMAND_XREADGROUP || kind == COMMAND_XCLAIM || kind == COMMAND_XAUTOCLAIM) {
            return RESERVE_FOR_DELIVERIES;
        }
        takes_job |= kind == COMMAND_LMOVE || kind == COMMAND_LREM || kind == COMMAND_ZPOP ||
                     kind == COMMAND_ZREM;
        logs_event |= kind == COMMAND_XADD;
        adds_data |=
            command_has_trait(kind, TRAIT_GROWS) && kind != COMMAND_XADD && kind != COMMAND_HSET;
    }
    if (takes_job) {
        return RESERVE_FOR_JOBS;
    }
    bool is_small = reserve_script_growth(replay) <= EVENT_BYTES_MAX;
    return logs_event && !adds_data && is_small ? RESERVE_FOR_EVENTS : 0;
}
