/* bench-rows measures the LSM tree without a server. See usage(). */
#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/prng.h"
#include "node/lsm/lsm.h"
#include "node/lsm/row/digest.h"

enum { GETS = 200000, SCANS = 20000, SCAN_ROWS = 100, KEY_SIZE = 16 };

static struct {
    const char *dir;
    uint64_t n_rows;
    uint64_t n_sets;
    uint64_t batch;
    uint32_t value_size;
    char path[600];
    sqlite3 *shard;
    struct lsm *rows;
    uint32_t *last; /* the last SET of each key; 0 for the initial load */
    struct prng prng;
    uint64_t peak_bytes;
    pthread_t compactor;
    atomic_bool must_stop;
    atomic_bool is_idle;
    atomic_bool is_compacted; /* The compaction thread found nothing to do. */
} bench = {.n_rows = 8000000, .n_sets = 3000000, .batch = 400000, .value_size = 100};

static void usage(FILE *to) {
    fputs("Usage: bench-rows DIR [ROWS [SETS [BATCH [VALUE_SIZE]]]]\n"
          "\n"
          "Stores ROWS (8000000) in order, then sets SETS (3000000) random ones, which are "
          "committed\n"
          "BATCH (400000) at a time; then reads. Keys have 16 bytes, values VALUE_SIZE (100). DIR\n"
          "must not be there, and is left to whoever wants to look at it.\n",
          to);
}

static _Noreturn void fail(const char *what, const struct error *error) {
    fprintf(stderr, "bench-rows: %s: %s\n", what, error != NULL ? error->message : "failed");
    exit(1);
}

/* ---- measurements ---- */

static double now_s(void) {
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static double cpu_s(void) {
    struct rusage usage_now;
    (void)getrusage(RUSAGE_SELF, &usage_now);
    return (double)(usage_now.ru_utime.tv_sec + usage_now.ru_stime.tv_sec) +
           (double)(usage_now.ru_utime.tv_usec + usage_now.ru_stime.tv_usec) / 1e6;
}

/* Returns a byte counter from /proc/self/io. */
static double io_bytes(const char *name) {
    char line[128];
    double bytes = 0;
    FILE *file = fopen("/proc/self/io", "r");
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        if (strncmp(line, name, strlen(name)) == 0) {
            bytes = strtod(line + strlen(name) + 1, NULL);
        }
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    return bytes;
}

/* Returns the disk usage of the files. With `drop`, also evicts them from the page cache. */
static uint64_t measure_files(bool drop) {
    uint64_t bytes = 0;
    DIR *dir = opendir(bench.dir);
    struct dirent *entry;
    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        struct stat info;
        int fd = openat(dirfd(dir), entry->d_name, O_RDONLY);
        if (fd >= 0 && fstat(fd, &info) == 0 && S_ISREG(info.st_mode)) {
            bytes += (uint64_t)info.st_blocks * 512;
            if (drop) {
                (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
            }
        }
        if (fd >= 0) {
            (void)close(fd);
        }
    }
    if (dir != NULL) {
        (void)closedir(dir);
    }
    bench.peak_bytes = bytes > bench.peak_bytes ? bytes : bench.peak_bytes;
    return bytes;
}

/* ---- rows ---- */

static void *run_compactions(void *unused) {
    while (!bench.must_stop) {
        bool did_work = false;
        struct error error = {0};
        if (lsm_compact(bench.rows, bench.is_idle, &did_work, &error) != ERROR_NONE) {
            fail("merge", &error);
        }
        bench.is_compacted = !did_work && !lsm_manifest_is_stale(bench.rows);
        if (!did_work) {
            (void)usleep(1000);
        }
    }
    return unused;
}

static void run_sql(const char *sql) {
    char *message = NULL;
    if (sqlite3_exec(bench.shard, sql, NULL, NULL, &message) != SQLITE_OK) {
        fprintf(stderr, "bench-rows: %s: %s\n", sql, message);
        exit(1);
    }
}

static void open_rows(void) {
    struct error error = {0};
    if (sqlite3_open(bench.path, &bench.shard) != SQLITE_OK) {
        fail(bench.path, NULL);
    }
    run_sql("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL");
    struct lsm_options options = {
        .path = bench.path, .shard = bench.shard, .filter_bytes = 64 * MIB, .file_bytes = 64 * MIB};
    if (lsm_open(&bench.rows, &options, &error) != ERROR_NONE) {
        fail("open", &error);
    }
    bench.must_stop = false;
    (void)pthread_create(&bench.compactor, NULL, run_compactions, NULL);
}

static void close_rows(void) {
    bench.must_stop = true;
    (void)pthread_join(bench.compactor, NULL);
    lsm_close(bench.rows);
    (void)sqlite3_close(bench.shard);
}

static void end_flush(void) {
    struct error error = {0};
    run_sql("BEGIN IMMEDIATE");
    if (lsm_manifest_write(bench.rows, &error) != ERROR_NONE) {
        fail("list", &error);
    }
    run_sql("COMMIT");
    lsm_manifest_end(bench.rows, true);
    (void)measure_files(false);
}

static void flush(void) {
    struct error error = {0};
    lsm_flush_begin(bench.rows);
    if (lsm_flush_write(bench.rows, &error) != ERROR_NONE) {
        fail("commit", &error);
    }
    end_flush();
    while (lsm_compaction_is_behind(bench.rows)) {
        (void)usleep(1000);
        if (lsm_manifest_is_stale(bench.rows)) {
            end_flush();
        }
    }
}

/* Waits until compaction has nothing left to do. */
static void wait_for_compaction(bool is_idle) {
    bench.is_idle = is_idle;
    bench.is_compacted = false;
    while (!bench.is_compacted) {
        if (lsm_manifest_is_stale(bench.rows)) {
            end_flush();
        }
        (void)usleep(1000);
    }
    bench.is_idle = false;
}

static struct internal_key place_of(uint64_t key, char text[KEY_SIZE + 1]) {
    snprintf(text, KEY_SIZE + 1, "key:%012llu", (unsigned long long)key);
    return (struct internal_key){.project = 1, .epoch = 1, .key = slice_make(text, KEY_SIZE)};
}

static struct slice value_of(uint64_t key, uint32_t set) {
    static uint64_t words[2 * MIB + 2];
    uint64_t x = key << 32 | set;
    for (uint32_t i = 0; i < bench.value_size; i += 8) {
        words[i / 8] = x = x * UINT64_C(0x9E3779B97F4A7C15) + 1;
    }
    return slice_make(words, bench.value_size);
}

static void set_row(uint64_t key, uint32_t set) {
    char text[KEY_SIZE + 1];
    struct slice value = value_of(key, set);
    struct row row = {.version = set, .hash = digest_bytes(key, value)};
    lsm_put(bench.rows, place_of(key, text), true, &row, value);
    bench.last[key] = set;
}

/* ---- workloads ---- */

static void load(void) {
    double begun = now_s();
    double cpu = cpu_s();
    for (uint64_t key = 0; key < bench.n_rows; key++) {
        set_row(key, 0);
        if (key % bench.batch == bench.batch - 1 || key + 1 == bench.n_rows) {
            flush();
        }
    }
    wait_for_compaction(true);
    printf("load: %.1f s, %.2f us of processor and %.0f B written for each row, %.0f MB\n",
           now_s() - begun, (cpu_s() - cpu) / (double)bench.n_rows * 1e6,
           io_bytes("write_bytes") / (double)bench.n_rows, (double)measure_files(false) / 1e6);
    (void)fflush(stdout);
}

static void overwrite(void) {
    double sets = (double)bench.n_sets;
    double begun = now_s();
    double cpu = cpu_s();
    double written = io_bytes("write_bytes");
    double longest = 0;
    bench.peak_bytes = 0;
    for (uint64_t i = 1; i <= bench.n_sets; i++) {
        set_row(prng_below(&bench.prng, bench.n_rows), (uint32_t)i);
        if (i % bench.batch == 0 || i == bench.n_sets) {
            double paused = now_s();
            flush();
            longest = now_s() - paused > longest ? now_s() - paused : longest;
        }
    }
    printf(
        "SETs: %.0f/s, %.0f B written and %.2f us of processor for each, longest commit %.2f s\n",
        sets / (now_s() - begun), (io_bytes("write_bytes") - written) / sets,
        (cpu_s() - cpu) / sets * 1e6, longest);
    wait_for_compaction(false);
    printf("with merges: %.0f/s, %.0f B, %.2f us; %.0f MB, at most %.0f\n",
           sets / (now_s() - begun), (io_bytes("write_bytes") - written) / sets,
           (cpu_s() - cpu) / sets * 1e6, (double)measure_files(false) / 1e6,
           (double)bench.peak_bytes / 1e6);
    (void)fflush(stdout);
}

static void get(const char *name, uint64_t first) {
    struct buffer value = {0};
    double begun = now_s();
    double cpu = cpu_s();
    double in = io_bytes("read_bytes");
    unsigned wrong = 0;
    for (unsigned i = 0; i < GETS; i++) {
        char text[KEY_SIZE + 1];
        struct memtable_row *kept;
        struct error error = {0};
        uint64_t key = prng_below(&bench.prng, bench.n_rows);
        value.size = 0;
        if (lsm_get(bench.rows, place_of(first + key, text), false, &kept, &error) != ERROR_NONE ||
            (kept != NULL && lsm_get_value(bench.rows, &kept, &value, &error) != ERROR_NONE)) {
            fail(name, &error);
        }
        wrong += first > 0 ? kept != NULL
                           : !slice_equal(buffer_slice(&value), value_of(key, bench.last[key]));
    }
    printf("%d GETs, %s: %.2f s, %.2f s of processor, %.0f MB read, %u wrong\n", GETS, name,
           now_s() - begun, cpu_s() - cpu, (io_bytes("read_bytes") - in) / 1e6, wrong);
    (void)fflush(stdout);
    buffer_free(&value);
}

static void scan(void) {
    double begun = now_s();
    double cpu = cpu_s();
    unsigned wrong = 0;
    for (unsigned i = 0; i < SCANS; i++) {
        char text[KEY_SIZE + 1];
        uint64_t key = prng_below(&bench.prng, bench.n_rows - SCAN_ROWS);
        struct lsm_iterator *walk = lsm_iterator_begin(bench.rows, place_of(key, text));
        for (unsigned n = 0; n < SCAN_ROWS; n++, key++) {
            struct internal_key place;
            struct row row;
            bool found = false;
            (void)lsm_iterator_next(walk, &found, &place, &row, NULL);
            wrong += !found || row.version != bench.last[key];
        }
        lsm_iterator_end(walk);
    }
    printf("%d scans of %d rows: %.2f s, %.2f s of processor, %u wrong\n", SCANS, SCAN_ROWS,
           now_s() - begun, cpu_s() - cpu, wrong);
}

int main(int argc, char **argv) {
    if (argc < 2 || argv[1][0] == '-') {
        usage(argc < 2 ? stderr : stdout);
        return argc < 2 ? 64 : 0;
    }
    uint64_t *const numbers[] = {&bench.n_rows, &bench.n_sets, &bench.batch};
    bench.dir = argv[1];
    for (int i = 2; i < argc && i < 5; i++) {
        *numbers[i - 2] = strtoull(argv[i], NULL, 10);
    }
    bench.value_size = argc > 5 ? (uint32_t)strtoul(argv[5], NULL, 10) : bench.value_size;
    if (bench.n_rows <= SCAN_ROWS || bench.batch == 0 || bench.value_size > 16 * MIB) {
        usage(stderr);
        return 64;
    }
    if (mkdir(bench.dir, 0700) != 0) {
        perror(bench.dir);
        return 1;
    }
    (void)sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
    snprintf(bench.path, sizeof bench.path, "%s/shard.db", bench.dir);
    bench.last = calloc(bench.n_rows, sizeof *bench.last);
    prng_seed(&bench.prng, 1);
    open_rows();
    load();
    overwrite();
    close_rows();
    (void)measure_files(true);
    open_rows();
    get("cold", 0);
    get("warm", 0);
    get("keys that are not there", bench.n_rows);
    scan();
    close_rows();
    free(bench.last);
    return 0;
}
