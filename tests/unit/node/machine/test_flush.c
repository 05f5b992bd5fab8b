/* Flushes, between whose parts entries are applied. */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/syscall.h>

#include "base/assert.h"
#include "base/prng.h"
#include "node/lsm/memtable/memtable.h"
#include "tests/unit/node/machine/once_fixture.h"
#include "tests/unit/test.h"

enum { KEYS = 3000, CHANGES = 50, LARGE = 5000, NOT_KEPT = ROW_KEPT_MAX + 1 };

static void set(const char *key, size_t size, uint64_t ttl_ms) {
    uint8_t *value = mem_alloc(size);
    memset(value, 'v', size);
    batch_set(&f.batch, "p", slice_of(key), slice_make(value, size), 0,
              ttl_ms > 0 ? COMMAND_EXPIRY_AFTER : COMMAND_EXPIRY_NONE, ttl_ms);
    mem_free(value);
}

static void set_keys(unsigned first, unsigned n) {
    char key[32];
    for (unsigned i = 0; i < n; i++) {
        snprintf(key, sizeof key, "key-%05u", (first + i * 104729) % KEYS);
        set(key, 10, 0);
    }
}

static void open_with_keys(void) {
    f.options.rows_bytes = 64 * MIB;
    fixture_reopen(&f);
    begin();
    set_keys(0, KEYS);
    fixture_apply_only(&f);
    assert_int_equal(machine_state(f.machine).unflushed_rows, KEYS);
}

static void write_part(void) {
    assert_int_equal(machine_write_flush(f.machine, &f.error), ERROR_NONE);
}

static void end_part(bool is_written) {
    assert_int_equal(machine_end_flush(f.machine, is_written, &f.error), ERROR_NONE);
}

/* A flush holds what was there when it began; what changed meanwhile is left for the next one. */
TEST_WITH(a_flush_does_not_wait_for_changes, setup, teardown) {
    open_with_keys();
    uint64_t began_at = machine_state(f.machine).applied_index;
    uint64_t digest = machine_state(f.machine).digest;
    machine_begin_flush(f.machine);
    assert_int_equal(machine_state(f.machine).unflushed_rows, 0);
    for (unsigned i = 0; i < 2; i++) {
        begin();
        set_keys(i * 7919, CHANGES);
        fixture_apply_only(&f);
        if (i == 0) {
            write_part();
        }
    }
    end_part(true);
    assert_int_equal(machine_flushed(f.machine).applied_index, began_at);
    assert_in_range(machine_state(f.machine).unflushed_rows, CHANGES, 2 * CHANGES);
    fixture_crash(&f);
    assert_int_equal(machine_state(f.machine).applied_index, began_at);
    assert_true(machine_state(f.machine).digest == digest);
    fixture_recount(&f);
}

/* The next one has all of it, and what it says it has is what a crash leaves. */
TEST_WITH(a_flush_that_failed_loses_nothing, setup, teardown) {
    open_with_keys();
    uint64_t flushed = machine_flushed(f.machine).applied_index;
    for (unsigned i = 0; i < 2; i++) {
        machine_begin_flush(f.machine);
        begin();
        set_keys(i * 7919, CHANGES);
        fixture_apply_only(&f);
        if (i == 1) {
            write_part();
        }
        end_part(false);
        assert_int_equal(machine_flushed(f.machine).applied_index, flushed);
        assert_int_equal(machine_state(f.machine).unflushed_rows, KEYS);
    }
    uint64_t digest = machine_state(f.machine).digest;
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    fixture_crash(&f);
    assert_true(machine_state(f.machine).digest == digest);
    fixture_recount(&f);
}

/* Rows that were about to be written expire, or get another time; files have them as they were. */
TEST_WITH(rows_expire_during_a_flush, setup, teardown) {
    for (unsigned round = 0; round < 3; round++) {
        bool is_written = round != 1;
        begin();
        set("first", 10, 100);
        set("second", 10, 200);
        set("third", 10, 300);
        fixture_apply_only(&f);
        machine_begin_flush(f.machine);
        now_ms += 100;
        begin();
        set("second", 10, 400); /* behind the third */
        fixture_apply_only(&f);
        assert_int_equal(machine_state(f.machine).next_expiry_ms, now_ms + 200);
        if (is_written) {
            write_part();
        }
        end_part(is_written);
        assert_in_range(machine_state(f.machine).next_expiry_ms, now_ms + 100, now_ms + 200);
        fixture_expect(&f, "p", "first", NULL);
        if (round == 2) {
            fixture_reopen(&f);
            fixture_recount(&f);
        }
        now_ms += 200;
        begin();
        fixture_apply_only(&f);
        fixture_expect(&f, "p", "third", NULL);
        assert_int_equal(machine_state(f.machine).next_expiry_ms, now_ms + 200);
        now_ms += 200;
        begin();
        fixture_apply_only(&f);
        assert_int_equal(machine_state(f.machine).keys, 0);
        assert_int_equal(machine_state(f.machine).next_expiry_ms, 0);
        fixture_recount(&f);
    }
}

/* ---- a full disk ---- */

static long writes_left = -1; /* until it is full; negative: it has room */

ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t at) {
    if (writes_left == 0) {
        errno = ENOSPC;
        return -1;
    }
    if (writes_left > 0) {
        writes_left--;
    }
    return syscall(SYS_pwrite64, fd, bytes, size, at);
}

TEST_WITH(a_full_disk_loses_nothing, setup, teardown) {
    enum error_code code = ERROR_NOSPACE;
    unsigned failures = 0;
    open_with_keys();
    for (long writes = 0; code != ERROR_NONE; writes++) {
        begin();
        set_keys((unsigned)writes * 7919, CHANGES);
        set("large", LARGE, 0);
        fixture_apply_only(&f);
        struct machine_state flushed = machine_flushed(f.machine);
        writes_left = writes;
        code = machine_flush(f.machine, &f.error);
        writes_left = -1;
        failures += code != ERROR_NONE;
        if (code != ERROR_NONE) {
            assert_int_equal(code, ERROR_NOSPACE);
            assert_int_equal(machine_flushed(f.machine).applied_index, flushed.applied_index);
        }
        assert_true(writes < 1000);
    }
    print_message("%u commits found no room\n", failures);
    assert_true(failures > 3);
    uint64_t digest = machine_state(f.machine).digest;
    fixture_crash(&f);
    assert_true(machine_state(f.machine).digest == digest);
    fixture_recount(&f);
}

/* ---- threads ---- */

static atomic_bool must_stop;
static atomic_uint merges;

static void check(enum error_code code, const struct error *error) {
    if (code != ERROR_NONE) {
        assert_fatal("%s", error->message);
    }
}

static void *merge_on(void *data) {
    while (!must_stop) {
        struct error error = {0};
        bool did_work = false;
        check(machine_compact(f.machine, true, &did_work, &error), &error);
        merges += did_work;
        (void)usleep(did_work ? 0 : 1000);
    }
    return data;
}

static void *write_beside(void *data) {
    struct error error = {0};
    check(machine_write_flush(f.machine, &error), &error);
    return data;
}

static void *export_beside(void *data) {
    struct error error = {0};
    char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s/image", f.directory);
    check(machine_export_write(data, path, &error), &error);
    machine_export_end(data);
    return NULL;
}

/* Its rows are written and read, and files are merged and copied, by a thread each. */
TEST_WITH(threads_share_a_machine, setup, teardown) {
    enum { ROUNDS = 30 };
    pthread_t merger;
    pthread_t writer;
    pthread_t exporter;
    struct machine_options options = f.options;
    char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s/image", f.directory);
    options.path = path;
    f.options.rows_bytes = 256 * KIB;
    fixture_reopen(&f);
    must_stop = false;
    assert_int_equal(pthread_create(&merger, NULL, merge_on, NULL), 0);
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct machine_export *export = NULL;
        struct machine_state verified;
        begin();
        set_keys(round * 7919, 10 * CHANGES);
        set("large", LARGE, 0);
        fixture_apply_only(&f);
        struct machine_state exported = machine_flushed(f.machine);
        check(machine_export_begin(f.machine, &export, &f.error), &f.error);
        machine_begin_flush(f.machine);
        assert_int_equal(pthread_create(&writer, NULL, write_beside, NULL), 0);
        assert_int_equal(pthread_create(&exporter, NULL, export_beside, export), 0);
        for (unsigned i = 0; i < 20; i++) {
            begin();
            set_keys(round * 104723 + i, CHANGES);
            fixture_apply_only(&f);
            fixture_expect(&f, "p", "key-00000", "vvvvvvvvvv");
            (void)machine_maintain(f.machine);
        }
        assert_int_equal(pthread_join(writer, NULL), 0);
        end_part(round % 8 != 7);
        check(machine_save_manifest(f.machine, &f.error), &f.error);
        assert_int_equal(pthread_join(exporter, NULL), 0);
        check(machine_verify(&options, &verified, &f.error), &f.error);
        assert_int_equal(verified.applied_index, exported.applied_index);
        assert_true(verified.digest == exported.digest);
    }
    must_stop = true;
    assert_int_equal(pthread_join(merger, NULL), 0);
    assert_true(merges > 0);
    fixture_recount(&f);
}

/* ---- a crash at any time ---- */

static struct prng prng;

static unsigned below(unsigned n) {
    return (unsigned)prng_below(&prng, n);
}

static void add_random_write(uint64_t *sequence) {
    char key[16];
    snprintf(key, sizeof key, "key-%03u", below(400));
    struct slice name = slice_of(key);
    switch (below(200)) {
    case 0:
        set(key, NOT_KEPT, 0);
        break;
    case 1:
        batch_plain(&f.batch, below(4) == 0 ? COMMAND_CLEAR : COMMAND_FENCE, "p");
        break;
    default:
        switch (below(5)) {
        case 0:
            batch_delete(&f.batch, "p", &name, 1);
            break;
        case 1:
            add_incr(&f.batch, 1, *sequence, *sequence > 5 ? *sequence - 5 : 1, "n");
            ++*sequence;
            break;
        case 2:
            set(key, 1 + below(300), 0);
            break;
        case 3:
            set(key, 10, 1 + below(3000));
            break;
        case 4:
            set(key, 1 + below(LARGE), 0);
            break;
        }
    }
}

/* The files as they are hold the state as of the entry that is said to be flushed, whole. */
static void check_files(const uint64_t *digests) {
    struct fixture copy = f;
    char command[8 * FIXTURE_PATH_SIZE];
    char path[FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s-copy/shard", f.directory);
    snprintf(command, sizeof command, "cp -r %s %s-copy", f.directory, f.directory);
    assert_int_equal(system(command), 0);
    copy.options.path = path;
    fixture_open(&copy);
    uint64_t index = machine_state(copy.machine).applied_index;
    assert_int_equal(index, machine_flushed(f.machine).applied_index);
    assert_true(machine_state(copy.machine).digest == digests[index]);
    fixture_recount(&copy);
    machine_close(copy.machine);
    snprintf(command, sizeof command, "rm -r %s-copy", f.directory);
    assert_int_equal(system(command), 0);
}

TEST_WITH(the_files_hold_the_state_of_one_entry, setup, teardown) {
    enum { ENTRIES = 4000 };
    uint64_t *digests = mem_zalloc(ENTRIES + 2, sizeof *digests);
    uint64_t sequence = 1;
    unsigned older = 0;
    bool is_written = false;
    f.options.rows_bytes = MIB;
    fixture_reopen(&f);
    open_session(1, 3600000);
    digests[1] = machine_state(f.machine).digest;
    for (unsigned i = 0; i < ENTRIES; i++) {
        now_ms += below(20);
        begin();
        for (unsigned n = below(12); n > 0; n--) {
            add_random_write(&sequence);
        }
        fixture_apply_only(&f);
        digests[machine_state(f.machine).applied_index] = machine_state(f.machine).digest;
        bool goes_on = below(10) == 0;
        if (goes_on && !machine_is_flushing(f.machine)) {
            fixture_merge_all(&f);
            machine_begin_flush(f.machine);
        } else if (goes_on && !is_written) {
            write_part();
            is_written = true;
        } else if (goes_on) {
            end_part(true);
            is_written = false;
            older +=
                machine_flushed(f.machine).applied_index < machine_state(f.machine).applied_index;
        }
        if (below(100) == 0) {
            check_files(digests);
        }
    }
    print_message("%u commits of an older state\n", older);
    assert_true(older > 50);
    if (machine_is_flushing(f.machine)) {
        end_part(is_written);
    }
    fixture_recount(&f);
    mem_free(digests);
}

int main(int argc, char **argv) {
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : tests_seed();
    prng_seed(&prng, seed);
    return tests_run(NULL, NULL);
}
