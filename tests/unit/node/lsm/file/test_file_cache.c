/* Shards that have many more files than their shared cache may keep open. */
#include <dirent.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "tests/unit/test.h"

#define CHECK(condition) assert_true(condition)
#include "node/lsm/lsm_internal.h"
#include "os/files.h"
#include "tests/unit/node/lsm/rows_model.h"

enum { LIMIT = 6, SHARDS = 3, FLUSHES = 12, KEYS_PER_FLUSH = 20, KEYS = FLUSHES * KEYS_PER_FLUSH };

static char directory[64];
static struct file_cache *cache;
static struct model_test shards[SHARDS];

static bool is_data_file(const char *text) {
    return strstr(text, "db-rows-") != NULL || strstr(text, "db-values-") != NULL;
}

static unsigned count_descriptors(void) {
    DIR *fds = opendir("/proc/self/fd");
    unsigned n = 0;
    assert_non_null(fds);
    for (const struct dirent *entry; (entry = readdir(fds)) != NULL;) {
        char target[256] = {0};
        n += readlinkat(dirfd(fds), entry->d_name, target, sizeof target - 1) > 0 &&
             is_data_file(target);
    }
    closedir(fds);
    return n;
}

static unsigned count_mappings(void) {
    FILE *maps = fopen("/proc/self/maps", "r");
    char line[512];
    unsigned n = 0;
    assert_non_null(maps);
    while (fgets(line, sizeof line, maps) != NULL) {
        n += is_data_file(line);
    }
    fclose(maps);
    return n;
}

/* Each flush writes one SSTable and one blob file, which has the values of the odd keys. */
static void fill(struct model_test *shard) {
    shard->rows->options.file_bytes = MIB;
    for (unsigned i = 0; i < KEYS; i++) {
        char text[MODEL_KEY_SIZE];
        struct internal_key place = model_place(&shard->now, 0, i, text);
        struct model_row *row = &shard->now.rows[0][i];
        *row = (struct model_row){
            .exists = true, .size = i % 2 == 1 ? 5000 : 900, .seed = ++shard->now.entry};
        row->hash = digest_row(0, place.key, row->type, model_value(shard, row), 0);
        struct row stored = model_row_as_stored(row);
        lsm_put(shard->rows, place, true, &stored, model_value(shard, row));
        if ((i + 1) % KEYS_PER_FLUSH == 0) {
            model_flush(shard);
        }
    }
}

static void open_shard(unsigned i) {
    char path[96];
    snprintf(path, sizeof path, "%s/shard-%u.db", directory, i);
    model_open(&shards[i], path);
}

static int setup(void **state) {
    (void)state;
    snprintf(directory, sizeof directory, "%s/test-file-cache-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(directory));
    cache = file_cache_new(LIMIT);
    for (unsigned i = 0; i < SHARDS; i++) {
        shards[i] = (struct model_test){.files = cache};
        prng_seed(&shards[i].prng, i + 1);
        open_shard(i);
        fill(&shards[i]);
    }
    return 0;
}

static int teardown(void **state) {
    char command[96];
    (void)state;
    for (unsigned i = 0; i < SHARDS; i++) {
        model_close(&shards[i]);
        buffer_free(&shards[i].value);
    }
    file_cache_free(cache);
    assert_int_equal(count_descriptors() + count_mappings(), 0);
    snprintf(command, sizeof command, "rm -r %s", directory);
    return system(command);
}

TEST_WITH(descriptors_and_mappings_stay_within_the_limit, setup, teardown) {
    for (unsigned i = 0; i < SHARDS; i++) {
        model_close(&shards[i]);
        open_shard(i);
        assert_in_range(count_descriptors(), 1, LIMIT);
        model_check_all(&shards[i]);
        assert_in_range(count_descriptors(), 1, LIMIT);
        assert_in_range(count_mappings(), 1, LIMIT);
    }
}

static void *read_randomly(void *data) {
    struct model_test *shard = data;
    for (unsigned i = 0; i < 500; i++) {
        model_check_one(shard, 0, (unsigned)prng_below(&shard->prng, KEYS));
        model_check_walk(shard);
    }
    return NULL;
}

TEST_WITH(threads_evict_the_files_of_other_threads, setup, teardown) {
    pthread_t threads[SHARDS];
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, read_randomly, &shards[i]), 0);
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
}

TEST_WITH(the_event_loop_does_not_reopen_a_file, setup, teardown) {
    char text[MODEL_KEY_SIZE];
    struct memtable_row *kept;
    const struct lsm_version *list = shards[0].rows->current;
    assert_false(lsm_try_get(shards[0].rows, model_place(&shards[0].now, 0, 2, text), &kept));
    assert_int_equal(list->parts[list->n_parts - 1].file->sstable.index.fd, -1);
    model_check_one(&shards[0], 0, 2);
}

TEST_WITH(a_shared_file_reopens_after_the_other_shard_has_compacted_it, setup, teardown) {
    char command[256];
    model_close(&shards[0]);
    model_close(&shards[1]);
    snprintf(command, sizeof command,
             "cd %s && rm shard-1.* && cp shard-0.db shard-1.db && "
             "for f in shard-0.db-*; do ln $f shard-1${f#shard-0}; done",
             directory);
    assert_int_equal(system(command), 0);
    open_shard(1);
    open_shard(0);
    for (unsigned round = 0; round < 2; round++) {
        fill(&shards[0]);
        model_compact(&shards[0], false);
    }
    model_check_all(&shards[1]);
    model_check_all(&shards[0]);
}

static enum error_code read_key(unsigned i) {
    char text[MODEL_KEY_SIZE];
    struct buffer value = {0};
    struct memtable_row *kept;
    struct lsm *rows = shards[0].rows;
    enum error_code code =
        lsm_get(rows, model_place(&shards[0].now, 0, i, text), false, &kept, NULL);
    code = code == ERROR_NONE ? lsm_get_value(rows, &kept, &value, NULL) : code;
    buffer_free(&value);
    return code;
}

static const char *sstable_of(unsigned flush) {
    return shards[0].rows->current->parts[FLUSHES - 1 - flush].file->sstable.file.path;
}

TEST_WITH(a_file_that_was_damaged_while_closed_is_reported_as_corrupt, setup, teardown) {
    assert_int_equal(rename(sstable_of(0), sstable_of(1)), 0);
    assert_int_equal(truncate(sstable_of(2), BLOCK_PAGE_SIZE), 0);
    assert_int_equal(unlink(shards[0].rows->current->values[3]->blob_file.file.path), 0);
    for (unsigned flush = 0; flush < 4; flush++) {
        assert_int_equal(read_key(flush * KEYS_PER_FLUSH + 1), ERROR_CORRUPT);
        assert_int_equal(read_key(flush * KEYS_PER_FLUSH + 3), ERROR_CORRUPT);
    }
    assert_int_equal(read_key(4 * KEYS_PER_FLUSH + 1), ERROR_NONE);
}

TEST_WITH(a_flush_does_not_rewrite_the_manifest_rows_of_other_files, setup, teardown) {
    int before = sqlite3_total_changes(shards[0].shard);
    model_flush(&shards[0]);
    assert_in_range(sqlite3_total_changes(shards[0].shard) - before, 1, 3 * FLUSHES);
}

static struct internal_key numbered_place(unsigned i, char text[MODEL_KEY_SIZE]) {
    snprintf(text, MODEL_KEY_SIZE, "%08u", i);
    return (struct internal_key){.project = 9, .key = slice_of(text)};
}

/* The shards are hard links of one, as after splits. 512 files per shard correspond to 2 TiB. */
TEST_WITH(many_shards_have_more_files_than_the_process_has_descriptors, setup, teardown) {
    enum { MANY = 64, DESCRIPTORS = 2048, CACHED = 640, ROWS_PER_FILE = 3 };
    static struct model_test many[MANY];
    static const uint8_t value[1950];
    const char *wanted = getenv("FILES_PER_SHARD");
    unsigned n_files = wanted != NULL ? (unsigned)strtoul(wanted, NULL, 10) : 20;
    char text[MODEL_KEY_SIZE];
    char path[96];
    struct rlimit limit;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    limit.rlim_cur = limit.rlim_max < DESCRIPTORS ? limit.rlim_max : DESCRIPTORS;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    file_cache_set_limit(cache, CACHED);
    struct lsm *origin = shards[0].rows;
    origin->options.file_bytes = KIB;
    for (unsigned i = 0; i < n_files * ROWS_PER_FILE; i++) {
        lsm_put(origin, numbered_place(i, text), false, &(struct row){.version = i},
                slice_make(value, sizeof value));
    }
    model_flush(&shards[0]);
    assert_int_equal(origin->current->n_parts, FLUSHES + n_files);
    model_sql(&shards[0], "PRAGMA wal_checkpoint(TRUNCATE)");
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(path, sizeof path, "%s/copy-%u.db", directory, i);
        assert_int_equal(files_copy(origin->path, path, NULL), ERROR_NONE);
        assert_int_equal(lsm_share_files(origin->path, path, NULL), ERROR_NONE);
        many[i].files = cache;
        model_open(&many[i], path);
    }
    for (unsigned i = 0; i < n_files * MANY; i++) {
        unsigned key = i / MANY * ROWS_PER_FILE;
        struct memtable_row *kept;
        assert_int_equal(
            lsm_get(many[i % MANY].rows, numbered_place(key, text), false, &kept, NULL),
            ERROR_NONE);
        assert_int_equal(kept->row.version, key);
    }
    assert_int_equal(count_descriptors(), CACHED);
    assert_in_range(count_mappings(), 1, CACHED);
    for (unsigned i = 0; i < MANY; i++) {
        model_close(&many[i]);
    }
}
