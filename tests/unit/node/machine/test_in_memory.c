/* What the state machine says it does in memory alone must not look at files. */
#include <errno.h>
#include <sys/uio.h>

#include "base/prng.h"
#include "node/lsm/memtable/memtable.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/file_looks.h"
#include "tests/unit/node/machine/once_fixture.h"
#include "tests/unit/test.h"

enum { KEYS = 60, ROUNDS = 30000, VALUE_MAX = ROW_KEPT_MAX + 1, SESSION = 1 };

struct write {
    struct command command;
    struct slice args[2];
    uint32_t n_args;
};

static struct write random_write(struct prng *prng, struct slice key) {
    static const uint8_t value[VALUE_MAX];
    static const enum command_kind kinds[] = {COMMAND_DELETE, COMMAND_GETDEL, COMMAND_PERSIST,
                                              COMMAND_EXPIRE, COMMAND_SET,    COMMAND_SET,
                                              COMMAND_SET,    COMMAND_SET};
    struct write write = {.command = {.project = slice_of("p")}, .args = {key}, .n_args = 1};
    write.command.kind = kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])];
    if (write.command.kind == COMMAND_SET) {
        static const size_t sizes[] = {900, 900, 5000, VALUE_MAX};
        size_t size = prng_below(prng, 8) == 0 ? sizes[prng_below(prng, 4)] : prng_below(prng, 100);
        write.command.flags = prng_below(prng, 8) == 0 ? COMMAND_FLAG_GET : 0;
        write.args[write.n_args++] = slice_make(value, size);
    }
    if (write.command.kind == COMMAND_EXPIRE ||
        (write.command.kind == COMMAND_SET && prng_below(prng, 4) == 0)) {
        write.command.expiry_mode = COMMAND_EXPIRY_AFTER;
        write.command.expiry_ms = 1 + prng_below(prng, 300);
    }
    return write;
}

/* Returns whether it was promised that memory is enough. */
static bool apply_next(void) {
    struct machine_entry entry = {.index = machine_state(f.machine).applied_index + 1,
                                  .term = 1,
                                  .kind = MACHINE_COMMANDS,
                                  .payload = buffer_slice(&f.batch)};
    bool promised = machine_changes_memory_only(f.machine, entry.payload);
    unsigned before = file_looks;
    assert_int_equal(machine_apply(f.machine, &entry, 1, NULL, NULL, &f.error), ERROR_NONE);
    assert_true(!promised || file_looks == before);
    return promised;
}

static bool write_once(struct prng *prng, struct slice key) {
    static uint64_t sequence;
    struct write write = random_write(prng, key);
    begin();
    if (prng_below(prng, 2) == 0) {
        sequence++;
        uint64_t low =
            prng_below(prng, 3) == 0 || sequence < 9 ? 0 : sequence - prng_below(prng, 9);
        add_once(&f.batch, SESSION, sequence, low, &write.command, write.args, write.n_args);
    } else if (prng_below(prng, 1000) == 0) {
        batch_plain(&f.batch, COMMAND_CLEAR, "p");
    } else {
        batch_add(&f.batch, &write.command, write.args, write.n_args);
    }
    return apply_next();
}

static bool get_keys(const struct slice *keys, uint32_t n) {
    struct command get = {.kind = n == 1 ? COMMAND_GET : COMMAND_GET_MANY,
                          .project = slice_of("p")};
    struct buffer encoded = {0};
    command_encode(&encoded, &get, keys, n);
    struct slice bytes = buffer_slice(&encoded);
    bool promised = machine_reads_memory_only(f.machine, &bytes, 1);
    unsigned before = file_looks;
    struct result result = fixture_read(&f, get.kind, 0, "p", keys, n);
    assert_true(!promised || file_looks == before);
    result_free(&result);
    buffer_free(&encoded);
    return promised;
}

static bool read_once(struct slice key) {
    return get_keys(&key, 1);
}

/* Its three parts, one at a time. */
static void go_on_with_flush(void) {
    static bool is_written;
    if (!machine_is_flushing(f.machine)) {
        machine_begin_flush(f.machine);
    } else if (!is_written) {
        assert_int_equal(machine_write_flush(f.machine, &f.error), ERROR_NONE);
        is_written = true;
    } else {
        assert_int_equal(machine_end_flush(f.machine, true, &f.error), ERROR_NONE);
        fixture_merge_all(&f);
        is_written = false;
    }
}

TEST_WITH(promises_hold, setup, teardown) {
    struct prng prng;
    unsigned writes = 0;
    unsigned reads = 0;
    machine_close(f.machine);
    f.options.rows_bytes = 1 << 20;
    fixture_open(&f);
    open_session(SESSION, TTL_MS);
    prng_seed(&prng, 1);
    for (unsigned round = 0; round < ROUNDS; round++) {
        char name[16];
        now_ms++;
        snprintf(name, sizeof name, "%u", (unsigned)prng_below(&prng, KEYS));
        writes += write_once(&prng, slice_of(name)) ? 1 : 0;
        snprintf(name, sizeof name, "%u", (unsigned)prng_below(&prng, KEYS));
        reads += read_once(slice_of(name)) ? 1 : 0;
        if (prng_below(&prng, 100) == 0) {
            go_on_with_flush();
        }
    }
    while (machine_is_flushing(f.machine)) {
        go_on_with_flush();
    }
    fixture_recount(&f);
    /* The promise is given often enough to be of use. */
    assert_true(writes > ROUNDS / 4);
    assert_true(reads > ROUNDS / 2);
}

static void set_sized(struct slice key, size_t size) {
    static const uint8_t value[VALUE_MAX];
    begin();
    batch_set(&f.batch, "p", key, slice_make(value, size), 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply(&f);
}

/* A value that stands apart is read from its file once, if it is not too large to be kept, and not
 * written again when something else changes. */
TEST_WITH(values_that_stand_apart_are_kept, setup, teardown) {
    struct slice kept = slice_of("kept");
    struct slice too_large = slice_of("too large");
    f.options.rows_bytes = MIB;
    set_sized(kept, ROW_KEPT_MAX);
    set_sized(too_large, ROW_KEPT_MAX + 1);
    fixture_reopen(&f);
    assert_false(read_once(kept));
    assert_true(read_once(kept));
    assert_false(read_once(too_large));
    assert_false(read_once(too_large));
    uint64_t before = machine_disk_usage(f.machine).file_bytes;
    begin();
    batch_add(&f.batch,
              &(struct command){.kind = COMMAND_EXPIRE,
                                .project = slice_of("p"),
                                .expiry_mode = COMMAND_EXPIRY_AFTER,
                                .expiry_ms = 1000},
              &too_large, 1);
    (void)apply_next();
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    assert_in_range(machine_disk_usage(f.machine).file_bytes - before, 1, ROW_KEPT_MAX / 2);
    assert_false(read_once(too_large));
    fixture_recount(&f);
}

/* Filters tell of keys that no file has; keys that exist are never taken for new ones. */
TEST_WITH(new_keys_need_no_look_at_files, setup, teardown) {
    enum { OLD = 5000, NEW = 2000 };
    unsigned in_memory = 0;
    char key[32];
    f.options.rows_bytes = 64 * KIB;
    fixture_reopen(&f);
    for (unsigned i = 0; i < OLD; i++) {
        begin();
        snprintf(key, sizeof key, "old-%u", i);
        batch_set(&f.batch, "p", slice_of(key), slice_of("v"), 0, COMMAND_EXPIRY_NONE, 0);
        fixture_apply_only(&f);
    }
    fixture_reopen(&f);
    for (unsigned i = 0; i < NEW; i++) {
        begin();
        snprintf(key, sizeof key, "new-%u", i);
        batch_set(&f.batch, "p", slice_of(key), slice_of("v"), COMMAND_FLAG_NX, COMMAND_EXPIRY_NONE,
                  0);
        in_memory += apply_next();
    }
    assert_true(in_memory > NEW / 10 * 9);
    assert_int_equal(machine_state(f.machine).keys, OLD + NEW);
    for (unsigned i = 0; i < OLD; i++) {
        begin();
        snprintf(key, sizeof key, "old-%u", i);
        batch_set(&f.batch, "p", slice_of(key), slice_of("v"), COMMAND_FLAG_NX, COMMAND_EXPIRY_NONE,
                  0);
        (void)apply_next();
    }
    assert_int_equal(machine_state(f.machine).keys, OLD + NEW);
    fixture_recount(&f);
}

static bool is_disk_cold;

/* In the place of the C library's: the kernel has no page of a cold disk for who does not wait. */
ssize_t preadv2(int fd, const struct iovec *parts, int n, off_t at, int flags) {
    if (is_disk_cold && (flags & RWF_NOWAIT) != 0) {
        errno = EAGAIN;
        return -1;
    }
    return preadv(fd, parts, n, at);
}

static bool needs_memory_only(unsigned session, uint64_t sequence, uint64_t low, const char *name) {
    struct slice key = slice_of(name);
    struct command delete = {.kind = COMMAND_DELETE, .project = slice_of("p")};
    begin();
    add_once(&f.batch, session, sequence, low, &delete, &key, 1);
    return machine_changes_memory_only(f.machine, buffer_slice(&f.batch));
}

/* Rows are fetched before anybody knows that their commands will be refused. */
TEST_WITH(a_numbered_write_that_is_refused_needs_its_row, setup, teardown) {
    enum { GONE = SESSION + 1 };
    f.options.rows_bytes = MIB;
    open_session(SESSION, TTL_MS);
    set_sized(slice_of("cold"), 10);
    fixture_reopen(&f);
    is_disk_cold = true;
    bool without_session = needs_memory_only(GONE, 1, 0, "cold");
    bool done_too_early = needs_memory_only(SESSION, 1, 2, "cold");
    bool beyond_the_window = needs_memory_only(SESSION, 2 * LIMIT_ONCE_WINDOW, 0, "cold");
    is_disk_cold = false;
    assert_false(without_session);
    assert_false(done_too_early);
    assert_false(beyond_the_window);
    assert_true(needs_memory_only(GONE, 1, 0, "cold"));
}

/* Who may not wait for the disk may not copy megabytes either. */
TEST_WITH(many_large_values_are_not_read_at_once, setup, teardown) {
    enum { MANY = 5 };
    static char names[MANY][8];
    struct slice keys[MANY];
    f.options.rows_bytes = MIB;
    fixture_reopen(&f);
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(names[i], sizeof names[i], "%u", i);
        keys[i] = slice_of(names[i]);
        set_sized(keys[i], ROW_KEPT_MAX);
    }
    assert_true(get_keys(keys, MANY - 1));
    assert_false(get_keys(keys, MANY));
}
