/* A shard with every kind of data, the answers that it must give, and copies of its files. */
#pragma once

#include "node/lsm/row/digest.h"
#include "node/machine/persist/flush.h"
#include "os/files.h"
#include "tests/unit/node/machine/once_fixture.h"
#include "tests/unit/node/machine/shard_files.h"

enum { KEYS = 300, FILES_MAX = 16 };

/* ---- the shard ---- */

static struct slice key_of(unsigned i, char key[32]) {
    return slice_make(key, (size_t)snprintf(key, 32, "key:%04u", i));
}

/* Writes one run of SSTables with small and large values, expiry times and tombstones. */
static void write_run(const char *project, unsigned stride) {
    char value[ROW_PACKED_MAX + 100];
    char text[32];
    begin();
    for (unsigned i = 0; i < KEYS; i += stride) {
        struct slice key = key_of(i, text);
        memset(value, (int)('a' + (i + stride) % 26), sizeof value);
        batch_set(&f.batch, project, key, slice_make(value, i % 70 == 0 ? sizeof value : i % 40), 0,
                  i % 4 == 0 ? COMMAND_EXPIRY_AT : COMMAND_EXPIRY_NONE,
                  i % 4 == 0 ? now_ms + 1 + i : 0);
        if (stride > 1 && i % 3 == 1) {
            batch_delete(&f.batch, project, &key, 1);
        }
    }
    fixture_apply(&f);
}

static void add_token(void) {
    static const uint8_t one[8] = {1};
    static const uint8_t secret[32] = {1, 2, 3};
    const struct slice args[] = {slice_make(one, 8), slice_make(one, 8), slice_make(secret, 16),
                                 slice_make(secret, 32)};
    batch_add(&f.batch, &(struct command){.kind = COMMAND_TOKEN_ADD, .project = slice_of("p")},
              args, 4);
}

static int setup_shard(void **state) {
    /* Thousands of syncs would take most of the time on a disk. */
    char directory[] = "/dev/shm/test-flips-XXXXXX";
    (void)state;
    assert_non_null(mkdtemp(directory));
    /* The salts of files come from SQLite's generator. */
    (void)sqlite3_test_control(SQLITE_TESTCTRL_PRNG_SEED, 1, NULL);
    sqlite3_randomness(0, NULL);
    fixture_begin(&f, directory);
    fixture_open(&f);
    now_ms = START_MS;
    begin();
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
    write_run("p", 1);
    write_run("cleared", 11);
    begin();
    add_token();
    add_open(1, TTL_MS);
    add_swap(1, 1, "swapped", 300, 'x');
    add_swap(1, 2, "swapped", 300, 'y');
    batch_plain(&f.batch, COMMAND_CLEAR, "cleared");
    fixture_apply_only(&f);
    for (size_t i = 0; i < f.n_results; i++) {
        assert_int_not_equal(f.results[i].kind, RESULT_ERROR);
    }
    write_run("p", 7);
    return 0;
}

/* ---- its answers ---- */

static struct buffer expected; /* a hash of each answer of the intact shard */
static size_t n_answers;
static bool is_reported;
static char flipped[2 * FIXTURE_PATH_SIZE];

static bool succeeds(enum error_code code) {
    if (code != ERROR_NONE && code != ERROR_CORRUPT) {
        fail_msg("%s: not reported as corruption: %s", flipped, f.error.message);
    }
    is_reported = is_reported || code != ERROR_NONE;
    return code == ERROR_NONE;
}

static void compare(enum error_code code, uint64_t answer) {
    size_t at = 8 * n_answers++;
    if (at == expected.size) {
        buffer_put_u64(&expected, answer);
    }
    if (succeeds(code) && bytes_get_u64(expected.data + at) != answer) {
        fail_msg("%s: answer %zu is wrong", flipped, at / 8);
    }
}

static uint64_t hash_of(const struct result *result) {
    return digest_bytes((uint64_t)result->integer * 256 + result->kind,
                        buffer_slice(&result->data));
}

static void ask(enum command_kind kind, const char *project, const struct slice *arg) {
    struct buffer encoded = {0};
    struct result result;
    unsigned n_done = 0;
    command_encode(&encoded, &(struct command){.kind = kind, .project = slice_of(project)}, arg,
                   arg != NULL);
    struct command command = command_view(buffer_slice(&encoded));
    enum error_code code = machine_read(f.machine, &command, 1, &result, &n_done, &f.error);
    unsigned child;
    uint64_t index;
    bool has_failed =
        result.kind == RESULT_ERROR && !result_is_project_moved(&result, &child, &index);
    compare(has_failed ? result.code : code, hash_of(&result));
    result_free(&result);
    buffer_free(&encoded);
}

static void ask_everything(void) {
    const struct slice all = slice_of("*");
    const struct machine_state state = machine_state(f.machine);
    const uint64_t numbers[] = {state.applied_index, state.applied_term, state.config_index,
                                state.clock_ms,      state.level,        state.digest};
    char text[32];
    compare(ERROR_NONE, digest_bytes(0, slice_make(numbers, sizeof numbers)));
    for (unsigned i = 0; i < KEYS; i++) {
        struct slice key = key_of(i, text);
        ask(COMMAND_GET_VERSION, "p", &key);
        ask(COMMAND_PTTL, "p", &key);
    }
    ask(COMMAND_KEYS, "p", &all);
    ask(COMMAND_KEYS, "cleared", &all);
    ask(COMMAND_PROJECT_INFO, "p", NULL);
    ask(COMMAND_TOKEN_LIST, "p", NULL);
    /* Keys expire, a session repeats a write, and the result is flushed. */
    batch_begin(&f.batch, now_ms + KEYS, FIXTURE_QUOTA);
    add_swap(1, 2, "swapped", 300, 'y');
    if (succeeds(fixture_try_apply(&f))) {
        compare(ERROR_NONE, hash_of(&f.results[0]));
        compare(ERROR_NONE, machine_state(f.machine).digest);
    }
}

static void verify(void) {
    (void)succeeds(machine_check(f.machine, &f.error));
}

/* ---- its files ---- */

static struct image {
    char *path;
    struct buffer bytes;
} images[FILES_MAX];
static unsigned n_images;

static enum error_code save_image(void *data, const char *path, struct error *error) {
    struct stat info;
    (void)data;
    (void)error;
    assert_true(n_images < FILES_MAX);
    assert_int_equal(stat(path, &info), 0);
    struct image *image = &images[n_images++];
    FILE *file = fopen(path, "rb");
    *image = (struct image){.path = mem_strdup(path)};
    buffer_reserve(&image->bytes, (size_t)info.st_size);
    image->bytes.size = fread(image->bytes.data, 1, (size_t)info.st_size, file);
    assert_int_equal(fclose(file), 0);
    return ERROR_NONE;
}

static void close_and_save_images(void) {
    machine_close(f.machine);
    n_images = 0;
    expected.size = 0;
    assert_int_equal(files_visit(f.path, "", save_image, NULL, NULL), ERROR_NONE);
}

static void restore_images(void) {
    assert_int_equal(files_remove_all(f.path, "", NULL), ERROR_NONE);
    for (unsigned i = 0; i < n_images; i++) {
        FILE *file = fopen(images[i].path, "wb");
        assert_int_equal(fwrite(images[i].bytes.data, images[i].bytes.size, 1, file), 1);
        assert_int_equal(fclose(file), 0);
    }
}

static void free_images(void) {
    for (unsigned i = 0; i < n_images; i++) {
        mem_free(images[i].path);
        buffer_free(&images[i].bytes);
    }
    buffer_free(&expected);
}

static void leave_only_values_in_a_legacy_file(void) {
    make_old_form(&f);
    fixture_open(&f);
    while (files_exists(f.path, "-rows-0")) {
        bool did_work;
        assert_int_equal(machine_compact(f.machine, true, &did_work, NULL), ERROR_NONE);
        assert_true(did_work);
        assert_int_equal(machine_save_manifest(f.machine, NULL), ERROR_NONE);
    }
}
