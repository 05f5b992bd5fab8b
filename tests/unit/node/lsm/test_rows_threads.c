/* Rows in sorted files with all their threads at once, and in a process that is killed at any
 * moment. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/unit/test.h"

#define CHECK(condition) assert_true(condition)
#include "tests/unit/node/lsm/rows_model.h"

enum { FLUSHES = 150, KILLS = 40 };

static char dir[64];
static char path[80];
static struct model_test test;
static atomic_bool must_stop;

/* What a killed process leaves to the one that looks after it. */
static struct {
    struct model states[2]; /* the other is of a flush that may not have happened, or is torn */
    atomic_uint flushed;
} * shared;

static void make_dir(void) {
    snprintf(dir, sizeof dir, "%s/test-rows-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/shard.db", dir);
}

static void remove_dir(void) {
    char command[80];
    snprintf(command, sizeof command, "rm -r %s", dir);
    assert_int_equal(system(command), 0);
}

static void *merge_on(void *unused) {
    while (!must_stop) {
        bool did_work;
        struct error error = {0};
        model_check_code(lsm_compact(test.rows, false, &did_work, &error), &error);
        if (!did_work) {
            (void)usleep(100);
        }
    }
    return unused;
}

static void *read_snapshots(void *unused) {
    while (!must_stop) {
        struct error error = {0};
        struct lsm_snapshot *snapshot = lsm_snapshot_take(test.rows);
        model_check_code(lsm_snapshot_verify(snapshot, &error), &error);
        lsm_snapshot_release(snapshot);
    }
    return unused;
}

static void *write_flush(void *unused) {
    struct error error = {0};
    model_check_code(lsm_flush_write(test.rows, &error), &error);
    return unused;
}

static void flush_beside(unsigned n_changes) {
    pthread_t writer;
    struct model point = test.now;
    lsm_flush_begin(test.rows);
    CHECK(pthread_create(&writer, NULL, write_flush, NULL) == 0);
    while (n_changes-- > 0) {
        model_change(&test);
        model_check_walk(&test);
    }
    model_expire(&test);
    CHECK(pthread_join(writer, NULL) == 0);
    shared->states[!shared->flushed] = point;
    CHECK(model_end_flush(&test, point.entry));
    shared->flushed = !shared->flushed;
}

static void work(unsigned n_flushes) {
    pthread_t merger;
    CHECK(pthread_create(&merger, NULL, merge_on, NULL) == 0);
    while (n_flushes-- > 0) {
        for (unsigned i = 0; i < 200; i++) {
            model_change(&test);
        }
        flush_beside(20);
        CHECK(!lsm_manifest_is_stale(test.rows) || model_end_flush(&test, 0));
    }
    must_stop = true;
    CHECK(pthread_join(merger, NULL) == 0);
}

static void begin(uint64_t seed) {
    void *memory =
        mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_ptr_not_equal(memory, MAP_FAILED);
    shared = memory;
    test = (struct model_test){.most_value = 100000};
    prng_seed(&test.prng, seed);
    must_stop = false;
    make_dir();
}

TEST(threads_share_the_rows) {
    pthread_t reader;
    begin(1);
    model_open(&test, path);
    CHECK(pthread_create(&reader, NULL, read_snapshots, NULL) == 0);
    work(FLUSHES);
    CHECK(pthread_join(reader, NULL) == 0);
    model_check_all(&test);
    model_close(&test);
    buffer_free(&test.value);
    remove_dir();
}

/* The state is that of the last flush, or of one that was under way. */
static void open_and_check(void) {
    sqlite3_stmt *get;
    model_open(&test, path);
    CHECK(sqlite3_prepare_v2(test.shard, "SELECT entry FROM applied", -1, &get, NULL) == SQLITE_OK);
    uint64_t applied = sqlite3_step(get) == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(get, 0) : 0;
    sqlite3_finalize(get);
    if (applied != shared->states[shared->flushed].entry) {
        shared->flushed = !shared->flushed;
    }
    test.now = shared->states[shared->flushed];
    CHECK(applied == test.now.entry);
    model_check_all(&test);
}

TEST(a_killed_process_leaves_its_last_flush) {
    const char *wanted = getenv("KILLS");
    unsigned kills = wanted != NULL ? (unsigned)strtoul(wanted, NULL, 10) : KILLS;
    begin(2);
    uint64_t longest_us = 200000; /* grows where that is too short for a flush */
    struct prng moments;
    prng_seed(&moments, 3);
    for (unsigned i = 0; i < kills; i++) {
        pid_t pid = fork();
        assert_true(pid >= 0);
        if (pid == 0) {
            prng_seed(&test.prng, i);
            open_and_check();
            work(UINT32_MAX);
        }
        int status;
        uint64_t entry = shared->states[shared->flushed].entry;
        (void)usleep((useconds_t)prng_below(&moments, longest_us));
        assert_int_equal(kill(pid, SIGKILL), 0);
        assert_int_equal(waitpid(pid, &status, 0), pid);
        assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
        bool has_flushed = shared->states[shared->flushed].entry != entry;
        longest_us = has_flushed || longest_us > 10000000 ? 200000 : 2 * longest_us;
    }
    open_and_check();
    assert_true(test.now.entry > 0);
    model_close(&test);
    buffer_free(&test.value);
    remove_dir();
}
