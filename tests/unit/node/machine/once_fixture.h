/* The fixture of the idempotency session tests. */
#pragma once

#include "tests/unit/node/machine/machine_fixture.h"

enum { TTL_MS = 10000, START_MS = 1000000 };

static struct fixture f;
static uint64_t now_ms;

static inline int setup(void **state) {
    (void)state;
    fixture_make(&f);
    now_ms = START_MS;
    return 0;
}

static inline int teardown(void **state) {
    (void)state;
    fixture_destroy(&f);
    return 0;
}

/* Ids for sessions 0 to 65535; valid for a few calls. */
static inline struct slice id_of(unsigned session) {
    static uint8_t ids[8][COMMAND_SESSION_SIZE];
    static unsigned next;
    uint8_t *id = ids[next++ % 8];
    memset(id, 0xA5, COMMAND_SESSION_SIZE);
    bytes_put_u16(id + 7, (uint16_t)session);
    return slice_make(id, COMMAND_SESSION_SIZE);
}

static inline void begin(void) {
    batch_begin(&f.batch, now_ms, FIXTURE_QUOTA);
}

static inline void add_open_by(const char *project, uint64_t token, unsigned session,
                               uint64_t ttl_ms) {
    uint8_t ttl[8];
    bytes_put_u64(ttl, ttl_ms);
    struct slice args[] = {id_of(session), slice_make(ttl, 8)};
    struct command command = {
        .kind = COMMAND_ONCE_OPEN, .token = token, .project = slice_of(project)};
    batch_add(&f.batch, &command, args, 2);
}

static inline void add_open(unsigned session, uint64_t ttl_ms) {
    add_open_by("p", COMMAND_TOKEN_OPEN, session, ttl_ms);
}

static inline void add_raise_level(void) {
    uint8_t level[8];
    bytes_put_u64(level, MACHINE_LEVEL_2);
    struct slice arg = slice_make(level, 8);
    struct command command = {.kind = COMMAND_RAISE_LEVEL};
    batch_add(&f.batch, &command, &arg, 1);
}

static inline void raise_level(void) {
    batch_begin(&f.batch, now_ms, FIXTURE_QUOTA);
    add_raise_level();
    fixture_apply(&f);
    assert_int_equal(machine_state(f.machine).level, MACHINE_LEVEL_2);
}

static inline void add_close(unsigned session) {
    struct slice id = id_of(session);
    struct command command = {.kind = COMMAND_ONCE_CLOSE, .project = slice_of("p")};
    batch_add(&f.batch, &command, &id, 1);
}

static inline void add_once(struct buffer *batch, unsigned session, uint64_t sequence, uint64_t low,
                            const struct command *nested, const struct slice *nested_args,
                            uint32_t n_nested_args) {
    struct buffer encoded = {0};
    uint8_t numbers[2][8];
    command_encode(&encoded, nested, nested_args, n_nested_args);
    bytes_put_u64(numbers[0], sequence);
    bytes_put_u64(numbers[1], low);
    struct slice args[] = {id_of(session), slice_make(numbers[0], 8), slice_make(numbers[1], 8),
                           buffer_slice(&encoded)};
    struct command command = {.kind = COMMAND_ONCE, .project = nested->project};
    batch_add(batch, &command, args, 4);
    buffer_free(&encoded);
}

static inline void add_incr_by(const char *project, struct buffer *batch, unsigned session,
                               uint64_t sequence, uint64_t low, const char *key) {
    uint8_t numbers[2][8];
    bytes_put_u64(numbers[0], 1);
    bytes_put_u64(numbers[1], 1 << 20);
    struct slice args[] = {slice_of(key), slice_make(numbers[0], 8), slice_make(numbers[1], 8)};
    struct command nested = {.kind = COMMAND_INCREMENT, .project = slice_of(project)};
    add_once(batch, session, sequence, low, &nested, args, 3);
}

static inline void add_incr(struct buffer *batch, unsigned session, uint64_t sequence, uint64_t low,
                            const char *key) {
    add_incr_by("p", batch, session, sequence, low, key);
}

/* Adds a SET with GET, whose result is as large as the previous value. */
static inline void add_swap(unsigned session, uint64_t sequence, const char *key, size_t size,
                            char fill) {
    char *value = mem_alloc(size);
    memset(value, fill, size);
    struct slice args[] = {slice_of(key), slice_make(value, size)};
    struct command nested = {
        .kind = COMMAND_SET, .flags = COMMAND_FLAG_GET, .project = slice_of("p")};
    add_once(&f.batch, session, sequence, 0, &nested, args, 2);
    mem_free(value);
}

static inline void open_session(unsigned session, uint64_t ttl_ms) {
    begin();
    add_open(session, ttl_ms);
    fixture_apply(&f);
    assert_int_equal(f.results[0].kind, RESULT_BULK);
}

static inline const struct result *incr(unsigned session, uint64_t sequence, uint64_t low) {
    begin();
    add_incr(&f.batch, session, sequence, low, "n");
    fixture_apply(&f);
    assert_int_equal(f.n_results, 1);
    return &f.results[0];
}

static inline void expect_number(unsigned session, uint64_t sequence, uint64_t low,
                                 int64_t number) {
    const struct result *result = incr(session, sequence, low);
    assert_int_equal(result->kind, RESULT_INTEGER);
    assert_int_equal(result->integer, number);
}

static inline void expect_error(const struct result *result, enum error_code code) {
    assert_int_equal(result->kind, RESULT_ERROR);
    assert_int_equal(result->code, code);
}

static inline void expect_bulk(const struct result *result, size_t size, char fill) {
    assert_int_equal(result->kind, RESULT_BULK);
    assert_int_equal(result->data.size, size);
    for (size_t i = 0; i < size; i++) {
        assert_int_equal(result->data.data[i], fill);
    }
}

static inline void tick(uint64_t at_ms) {
    now_ms = at_ms;
    begin();
    fixture_apply(&f);
}
