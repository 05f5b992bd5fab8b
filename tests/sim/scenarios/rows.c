/* The LSM tree on a disk that fills up, or loses power at any write, sync or rename. Afterwards it
 * must contain exactly the flushed data. */
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "os/files.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/scenario.h"

#define CHECK(condition) EXPECT(condition)
#include "tests/unit/node/lsm/rows_model.h"

enum { CRASHES = 100 };

static const char path[] = "/data/shard.db";

/* State that outlives the simulated process and its heap. */
static struct model_test test;
static struct model flushed;
static struct model uncertain; /* the state after a flush whose outcome is unknown */
static bool must_stop;

static void process_has_ended(struct process *process) {
    posix_process_ended(process);
}

static void *merge_on(void *unused) {
    (void)unused;
    while (!must_stop) {
        bool did_work = false;
        struct error error = {0};
        enum error_code code = lsm_compact(test.rows, kernel_random(2) == 0, &did_work, &error);
        CHECK(code == ERROR_NONE || code == ERROR_NOSPACE);
        if (code == ERROR_NOSPACE) {
            cover("rows: a full disk stops a merge");
        }
        if (!did_work) {
            (void)usleep(1000);
        }
    }
    return NULL;
}

static void flush(void) {
    struct error error = {0};
    struct model point = test.now;
    lsm_flush_begin(test.rows);
    for (uint64_t n = kernel_random(10); n > 0; n--) {
        model_change(&test);
    }
    enum error_code code = lsm_flush_write(test.rows, &error);
    CHECK(code == ERROR_NONE || code == ERROR_NOSPACE || code == ERROR_BUSY);
    if (code != ERROR_NONE) {
        cover("rows: a commit waits for room");
        lsm_manifest_end(test.rows, false);
        return;
    }
    uncertain = point;
    if (model_end_flush(&test, point.entry)) {
        flushed = point;
        cover("rows: commits");
    }
}

static void take_applied(void) {
    sqlite3_stmt *get;
    CHECK(sqlite3_prepare_v2(test.shard, "SELECT entry FROM applied", -1, &get, NULL) == SQLITE_OK);
    uint64_t applied = sqlite3_step(get) == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(get, 0) : 0;
    sqlite3_finalize(get);
    CHECK(applied == flushed.entry || applied == uncertain.entry);
    cover(applied == flushed.entry ? "rows: the last commit" : "rows: a commit before its answer");
    flushed = applied == flushed.entry ? flushed : uncertain;
    test.now = flushed;
}

static void run_process(void *data) {
    pthread_t merger;
    struct disk *disk = process_current()->host->disk;
    uint64_t capacity = disk->capacity;
    (void)data;
    test.value = (struct buffer){0};
    must_stop = false;
    model_open(&test, path);
    take_applied();
    model_check_all(&test);
    CHECK(pthread_create(&merger, NULL, merge_on, NULL) == 0);
    for (uint64_t n = kernel_random(5000); n > 0; n--) {
        uint64_t pick = kernel_random(1000);
        if (pick < 960) {
            model_change(&test);
        } else if (pick < 970) {
            model_expire(&test);
        } else if (pick < 975) {
            model_check_walk(&test);
        } else if (pick < 976) {
            disk->capacity = disk->used + kernel_random(200000);
        } else if (pick < 980) {
            disk->capacity = capacity;
        } else if (lsm_manifest_is_stale(test.rows)) {
            cover(model_end_flush(&test, 0) ? "rows: a merge is listed" : "rows: a merge waits");
        } else {
            flush();
        }
    }
    disk->capacity = capacity;
    must_stop = true;
    CHECK(pthread_join(merger, NULL) == 0);
    model_check_all(&test);
    model_close(&test);
    buffer_free(&test.value);
}

SCENARIO_SEEDS(rows_survive_any_crash, 3) {
    struct host *host = host_get(1);
    struct inode *dir;
    process_ended = process_has_ended;
    prng_seed(&test.prng, kernel_random(UINT64_MAX));
    test.most_value = 60000;
    host->disk = disk_new(host);
    EXPECT(disk_create(host->disk, "/data", true, &dir) == 0 &&
           disk_sync_dir(host->disk, "/") == 0);
    for (unsigned i = 0; i < CRASHES; i++) {
        struct process *process = process_start(host, NULL, run_process, NULL);
        process->die_after_ios = 1 + kernel_random((uint64_t)100 << kernel_random(10));
        process->crash_is_power_loss = kernel_random(4) != 0;
        while (host->process != NULL) {
            run_for_ms(10);
        }
        if (process->crash_is_power_loss) {
            disk_lose_power(host->disk);
        }
        host->disk->capacity = (uint64_t)8 << 30;
    }
    if (getenv("COVER") != NULL)
        cover_print(stdout, "COVER ");
}

static void copy_often(void *data) {
    enum { COPIES = 2000 };
    static uint8_t bytes[4097];
    struct error error = {0};
    (void)data;
    int fd = open("/from", O_WRONLY | O_CREAT, 0600);
    EXPECT(pwrite(fd, bytes, 4096, 0) == 4096 && pwrite(fd, "x", 1, 4096) == 1 && close(fd) == 0);
    for (unsigned i = 0; i < COPIES; i++) {
        model_check_code(files_copy("/from", "/to", &error), &error);
        fd = open("/to", O_RDONLY);
        model_check_code(files_read_at(fd, "/to", 0, bytes, sizeof bytes, &error), &error);
        EXPECT(bytes[4096] == 'x' && close(fd) == 0);
    }
}

/* The disk has space, but accepts only part of some writes. */
SCENARIO(a_short_write_is_no_full_disk) {
    (void)standalone_disk();
    EXPECT(process_run(copy_often, NULL, 0, DIES_OF_PROCESS_CRASH));
}
