/* The fixture `f` for tests of one state machine, with shorthands for commands and expectations.
 * Each test gets a new machine. */
#pragma once

#include "tests/unit/node/machine/machine_fixture.h"

static struct fixture f;

static inline int setup(void **state) {
    (void)state;
    fixture_make(&f);
    return 0;
}

static inline int teardown(void **state) {
    (void)state;
    fixture_destroy(&f);
    return 0;
}

/* Begins the next batch at the given time. */
static inline void at(uint64_t time_ms) {
    batch_begin(&f.batch, time_ms, FIXTURE_QUOTA);
}

static inline void apply_only(void) {
    fixture_apply_only(&f);
}

static inline void set(const char *project, const char *key, const char *value) {
    batch_set(&f.batch, project, slice_of(key), slice_of(value), 0, COMMAND_EXPIRY_NONE, 0);
}

static inline void set_with(const char *key, const char *value, unsigned flags,
                            enum command_expiry mode, uint64_t expiry_ms) {
    batch_set(&f.batch, "p", slice_of(key), slice_of(value), flags, mode, expiry_ms);
}

static inline void expect_result(size_t i, enum result_kind kind) {
    assert_true(i < f.n_results);
    assert_int_equal(f.results[i].kind, kind);
}

static inline void expect_bulk(size_t i, const char *value) {
    assert_true(i < f.n_results);
    result_assert_bulk(&f.results[i], slice_of(value));
}

static inline void expect_error(size_t i, enum error_code code, const char *text) {
    expect_result(i, RESULT_ERROR);
    assert_int_equal(f.results[i].code, code);
    assert_true(slice_equal(buffer_slice(&f.results[i].data), slice_of(text)));
}

static inline int64_t pttl(const char *key) {
    return fixture_number(&f, COMMAND_PTTL, 0, "p", key);
}

static inline void set_numbered(const char *project, unsigned i, struct slice value,
                                uint64_t at_ms) {
    char key[32];
    int size = snprintf(key, sizeof(key), "key-%06u", i);
    batch_set(&f.batch, project, slice_make(key, (size_t)size), value, 0,
              at_ms != 0 ? COMMAND_EXPIRY_AT : COMMAND_EXPIRY_NONE, at_ms);
}

/* Sets `n` keys that expire at `at_ms` (0: never), in batches at `time_ms`. */
static inline void fill(const char *project, unsigned n, struct slice value, uint64_t time_ms,
                        uint64_t at_ms) {
    for (unsigned i = 0; i < n; i += 1000) {
        at(time_ms);
        for (unsigned k = i; k < n && k < i + 1000; k++) {
            set_numbered(project, k, value, at_ms);
        }
        fixture_apply(&f);
    }
}

static inline void tick(uint64_t time_ms, uint64_t clock_after_ms, uint64_t keys_after) {
    at(time_ms);
    fixture_apply(&f);
    assert_int_equal(machine_state(f.machine).clock_ms, clock_after_ms);
    assert_int_equal(machine_state(f.machine).keys, keys_after);
}

static inline struct machine_entry entry_of(uint64_t index, enum machine_entry_kind kind,
                                            struct slice payload) {
    return (struct machine_entry){
        .index = index, .term = 2 + index / 3, .kind = kind, .payload = payload};
}

static inline void assert_same_state(struct machine_state a, struct machine_state b) {
    assert_true(a.applied_index == b.applied_index && a.applied_term == b.applied_term);
    assert_true(a.config_index == b.config_index && a.clock_ms == b.clock_ms);
    assert_true(a.digest == b.digest && a.next_expiry_ms == b.next_expiry_ms);
    assert_true(a.keys == b.keys && a.used_bytes == b.used_bytes);
}

static inline void expect_open_error(enum error_code code) {
    assert_int_equal(machine_open(&f.machine, &f.options, &f.error), code);
    assert_null(f.machine);
    assert_non_null(strstr(f.error.message, f.path));
}
