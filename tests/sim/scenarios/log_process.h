/* Synchronous wrappers for a Raft log that runs in its own simulated process. */
#pragma once

#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "base/mem.h"
#include "base/prng.h"
#include "raft/log/log.h"
#include "raft/log/log_format.h"
#include "tests/sim/scenario.h"

enum { GROUPS = 3, IDENTITY = 4711 };
#define LOG_DIR "/log"

/* State of the running process, which is invalid in the next one. */
static uv_loop_t loop;
static struct log *opened;

static inline enum error_code open_log(bool must_exist, struct error *error) {
    const struct log_options options = {.dir = LOG_DIR,
                                        .n_groups = GROUPS,
                                        .segment_size = LIMIT_SEGMENT_SIZE_MIN,
                                        .cache_size = 64 * KIB,
                                        .identity = IDENTITY,
                                        .must_exist = must_exist};
    uv_loop_init(&loop);
    return log_open(&opened, &loop, &options, error);
}

static inline void open_intact_log(void) {
    struct error error;
    if (open_log(false, &error) != ERROR_NONE) {
        sim_fail("EXPECTED a sound log: %s", error.message);
    }
}

static inline void end_loop(void) {
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
}

static inline void close_log(void) {
    log_close(opened, NULL, NULL);
    end_loop();
}

static inline void set_true(void *data) {
    *(bool *)data = true;
}

static inline void on_request_done(struct log_request *request) {
    set_true(request->data);
}

#define RUN_LOOP_UNTIL(condition)                                                                  \
    do {                                                                                           \
        while (!(condition)) {                                                                     \
            (void)uv_run(&loop, UV_RUN_ONCE);                                                      \
        }                                                                                          \
    } while (0)

/* Returns the payload of entry `serial`. */
static inline struct payload *payload_for(uint64_t serial, size_t size) {
    struct payload *payload = payload_new(size);
    memset(payload->data, (int)(serial % 251), size);
    ASSERT(size >= 8);
    bytes_put_u64(payload->data, serial);
    return payload;
}

/* Appends entries to the group as one batch, and waits until they are durable. */
static inline void append_batch(unsigned group, unsigned n, size_t size) {
    uint64_t first = log_state(opened, group).last + 1;
    struct log_entry entries[32];
    bool done = false;
    struct log_request request = {.done = on_request_done, .data = &done};
    ASSERT(n <= 32);
    for (unsigned i = 0; i < n; i++) {
        entries[i] = (struct log_entry){
            .term = 1, .kind = LOG_ENTRY_COMMAND, .payload = payload_for(first + i, size)};
    }
    log_append(opened, group, first, entries, n, &request);
    for (unsigned i = 0; i < n; i++) {
        payload_unref(entries[i].payload);
    }
    log_submit_pending(opened);
    RUN_LOOP_UNTIL(done);
}

struct reading {
    bool done;
    enum error_code code;
    struct log_entry entry;
};

static inline void on_read(void *data, enum error_code code, uint64_t first,
                           struct log_entry *entries, unsigned n) {
    struct reading *reading = data;
    (void)first;
    *reading = (struct reading){.done = true, .code = code};
    if (n > 0) {
        reading->entry = entries[0];
    }
}

/* The caller owns the entry's payload. */
static inline enum error_code read_entry(unsigned group, uint64_t index, struct log_entry *entry) {
    struct reading reading = {.done = false};
    log_read(opened, group, index, 1, MIB, on_read, &reading);
    RUN_LOOP_UNTIL(reading.done);
    *entry = reading.entry;
    return reading.code;
}

/* Kills the process without losing its writes. A function for run_to_death() must end with this. */
_Noreturn static inline void die(void) {
    process_kill(process_current(), "killed");
    sim_fail("EXPECTED an end");
}

static inline void run_to_death(void (*work)(void *data), void *data) {
    (void)process_run(work, data, 0, DIES_OF_PROCESS_CRASH);
    if (strcmp(last_exit_reason(), "killed") != 0) {
        sim_fail("EXPECTED no such end: %s", last_exit_reason());
    }
}
