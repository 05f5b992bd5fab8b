/* Runs a state machine in its own simulated process, with the fixture of the unit tests. */
#pragma once

#include <string.h>

#include "tests/sim/scenario.h"

#define assert_true(condition) EXPECT(condition)
#define assert_non_null(pointer) EXPECT((pointer) != NULL)
#define assert_int_equal(a, b) EXPECT((int64_t)(a) == (int64_t)(b))
#define fail_msg(...) sim_fail("EXPECTED no " __VA_ARGS__)

#include "tests/unit/node/machine/once_fixture.h"

/* Resets the fixture, whose state from the previous process is invalid. */
static inline void begin_machine(void) {
    fixture_begin(&f, ""); /* The root directory survives any crash. */
    now_ms = START_MS;
}

static inline void open_machine(void) {
    begin_machine();
    fixture_open(&f);
}

/* Runs `work` in a process that must exit normally. */
static inline void run_to_clean_exit(void (*work)(void *data), void *data) {
    if (!process_run(work, data, 0, DIES_OF_PROCESS_CRASH)) {
        sim_fail("EXPECTED no such end: %s", last_exit_reason());
    }
}
