/* The fixture of the state machine tests: a database directory, batch builders and results. */
#pragma once

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/mem.h"
#include "node/machine/machine.h"
#ifndef assert_true /* Simulator scenarios define their own assertions. */
#include "tests/unit/test.h"
#endif

enum { FIXTURE_PATH_SIZE = 128, FIXTURE_FILTER_BYTES = 256 * 1024, FIXTURE_ROWS_BYTES = 64 * 1024 };
#define FIXTURE_QUOTA UINT64_C(1000000000)

struct fixture {
    char directory[FIXTURE_PATH_SIZE / 2];
    char path[FIXTURE_PATH_SIZE];
    struct machine_options options;
    struct machine *machine;
    struct error error;
    struct buffer batch;
    /* Results of the last apply, in order. */
    struct result *results;
    size_t n_results;
    size_t results_capacity;
};

static inline void fixture_open(struct fixture *fixture) {
    enum error_code code = machine_open(&fixture->machine, &fixture->options, &fixture->error);
    if (code != ERROR_NONE) {
        fail_msg("open: %s", fixture->error.message);
    } else if (machine_state(fixture->machine).has_repaired_digests) {
        fail_msg("open: %s had wrong digests", fixture->path);
    }
}

/* Prepares the options for a machine in this directory, without opening it. */
static inline void fixture_begin(struct fixture *fixture, const char *directory) {
    *fixture = (struct fixture){0};
    snprintf(fixture->directory, sizeof(fixture->directory), "%s", directory);
    snprintf(fixture->path, sizeof(fixture->path), "%s/shard", directory);
    fixture->options = (struct machine_options){
        .path = fixture->path,
        .cluster = "test",
        .shard = 3,
        .filter_bytes = FIXTURE_FILTER_BYTES,
        .rows_bytes = FIXTURE_ROWS_BYTES,
    };
}

static inline void fixture_make(struct fixture *fixture) {
    char directory[] = "/tmp/test-machine-XXXXXX";
    assert_non_null(mkdtemp(directory));
    fixture_begin(fixture, directory);
    fixture_open(fixture);
}

static inline void fixture_drop_results(struct fixture *fixture) {
    for (size_t i = 0; i < fixture->n_results; i++) {
        result_free(&fixture->results[i]);
    }
    fixture->n_results = 0;
}

/* Closes the machine; its files stay. */
static inline void fixture_end(struct fixture *fixture) {
    machine_close(fixture->machine);
    fixture_drop_results(fixture);
    mem_free(fixture->results);
    buffer_free(&fixture->batch);
}

static inline void fixture_unlink(const struct fixture *fixture, const char *name) {
    char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof(path), "%s/%s", fixture->directory, name);
    unlink(path);
}

/* Whether a machine at `shard`, or a copy of its file, may leave this name behind. */
static inline bool fixture_may_leave(const char *name) {
    static const char *const names[] = {"shard", "shard-wal", "shard-shm", "staged", "image"};
    bool may = strncmp(name, "shard-rows-", 11) == 0 || strncmp(name, "shard-values-", 13) == 0;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]) && !may; i++) {
        may = strcmp(name, names[i]) == 0;
    }
    return may;
}

/* Removes the files. An unexpected file fails the test. */
static inline void fixture_remove_files(const struct fixture *fixture) {
    DIR *directory = opendir(fixture->directory);
    const struct dirent *entry;
    assert_non_null(directory);
    while ((entry = readdir(directory)) != NULL) {
        if (fixture_may_leave(entry->d_name)) {
            assert_int_equal(unlinkat(dirfd(directory), entry->d_name, 0), 0);
        } else if (entry->d_name[0] != '.') {
            fail_msg("%s/%s is left over", fixture->directory, entry->d_name);
        }
    }
    closedir(directory);
}

static inline void fixture_destroy(struct fixture *fixture) {
    fixture_end(fixture);
    fixture_remove_files(fixture);
    assert_int_equal(rmdir(fixture->directory), 0);
}

static inline void fixture_reopen(struct fixture *fixture) {
    machine_close(fixture->machine);
    fixture_open(fixture);
}

/* Reopens the machine without its unflushed changes. */
static inline void fixture_crash(struct fixture *fixture) {
    machine_abandon(fixture->machine);
    fixture_open(fixture);
}

/* Compacts until nothing is left to do, and fails if that does not happen. */
static inline void fixture_merge_all(struct fixture *fixture) {
    bool did_work = true;
    for (unsigned steps = 0; did_work; steps++) {
        assert_true(steps < 1000);
        enum error_code code = machine_compact(fixture->machine, true, &did_work, &fixture->error);
        if (code == ERROR_NONE) {
            code = machine_save_manifest(fixture->machine, &fixture->error);
        }
        if (code != ERROR_NONE) {
            fail_msg("merge: %s", fixture->error.message);
        }
    }
}

/* Batches. */

static inline void batch_begin(struct buffer *batch, uint64_t time_ms, uint64_t quota) {
    batch->size = 0;
    command_batch_begin(batch, time_ms, quota);
}

static inline void batch_add(struct buffer *batch, const struct command *command,
                             const struct slice *args, uint32_t n_args) {
    struct buffer encoded = {0};
    command_encode(&encoded, command, args, n_args);
    struct gateway_request_id request_id = {1, 2, bytes_get_u16(batch->data + 17)};
    command_batch_add(batch, request_id, buffer_slice(&encoded));
    buffer_free(&encoded);
}

static inline void batch_set(struct buffer *batch, const char *project, struct slice key,
                             struct slice value, unsigned flags, enum command_expiry mode,
                             uint64_t expiry_ms) {
    struct command command = {.kind = COMMAND_SET,
                              .flags = (uint8_t)flags,
                              .expiry_mode = mode,
                              .expiry_ms = expiry_ms,
                              .project = slice_of(project)};
    struct slice args[] = {key, value};
    batch_add(batch, &command, args, 2);
}

static inline void batch_delete(struct buffer *batch, const char *project, const struct slice *keys,
                                uint32_t n) {
    struct command command = {.kind = COMMAND_DELETE, .project = slice_of(project)};
    batch_add(batch, &command, keys, n);
}

static inline void batch_plain(struct buffer *batch, enum command_kind kind, const char *project) {
    struct command command = {.kind = kind, .project = slice_of(project)};
    batch_add(batch, &command, NULL, 0);
}

static inline void fixture_collect(void *data, uint64_t index, struct gateway_request_id request_id,
                                   struct result *result) {
    (void)index;
    struct fixture *fixture = data;
    if (request_id.node == 0) {
        return; /* a command of a purge entry */
    }
    assert_int_equal(request_id.node, 1);
    assert_int_equal(request_id.boot, 2);
    if (fixture->n_results == fixture->results_capacity) {
        fixture->results_capacity = 2 * fixture->results_capacity + 16;
        fixture->results =
            mem_realloc(fixture->results, fixture->results_capacity * sizeof(fixture->results[0]));
    }
    fixture->results[fixture->n_results++] = *result;
    *result = (struct result){0};
}

/* Applies fixture->batch as the next entry and leaves it unflushed. */
static inline enum error_code fixture_try_apply_only(struct fixture *fixture) {
    fixture_drop_results(fixture);
    struct machine_entry entry = {
        .index = machine_state(fixture->machine).applied_index + 1,
        .term = 7,
        .kind = MACHINE_COMMANDS,
        .payload = buffer_slice(&fixture->batch),
    };
    return machine_apply(fixture->machine, &entry, 1, fixture_collect, fixture, &fixture->error);
}

static inline void fixture_apply_only(struct fixture *fixture) {
    if (fixture_try_apply_only(fixture) != ERROR_NONE) {
        fail_msg("apply: %s", fixture->error.message);
    }
}

static inline enum error_code fixture_try_apply(struct fixture *fixture) {
    enum error_code code = fixture_try_apply_only(fixture);
    return code == ERROR_NONE ? machine_flush(fixture->machine, &fixture->error) : code;
}

static inline void fixture_apply(struct fixture *fixture) {
    if (fixture_try_apply(fixture) != ERROR_NONE) {
        fail_msg("apply: %s", fixture->error.message);
    }
}

/* Adds the commands that raise the feature level from 1 to `last`. */
static inline void fixture_add_levels_to(struct buffer *batch, unsigned last) {
    for (uint64_t level = 2; level <= last; level++) {
        uint8_t bytes[sizeof level];
        struct slice arg = slice_make(bytes, sizeof bytes);
        bytes_put_u64(bytes, level);
        batch_add(batch, &(struct command){.kind = COMMAND_RAISE_LEVEL}, &arg, 1);
    }
}

static inline void fixture_add_levels(struct buffer *batch) {
    fixture_add_levels_to(batch, MACHINE_LEVEL_MAX);
}

static inline void fixture_recount(struct fixture *fixture) {
    if (machine_recount(fixture->machine, &fixture->error) != ERROR_NONE) {
        fail_msg("recount: %s", fixture->error.message);
    }
}

/* Returns this thread's CPU time, which measures a step reliably on a busy machine. */
static inline double fixture_cpu_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

/* Reads. */

static inline struct result fixture_read(struct fixture *fixture, enum command_kind kind,
                                         unsigned flags, const char *project,
                                         const struct slice *args, uint32_t n_args) {
    struct command plain = {.kind = kind, .flags = (uint8_t)flags, .project = slice_of(project)};
    struct buffer encoded = {0};
    command_encode(&encoded, &plain, args, n_args);
    struct command command;
    assert_int_equal(command_decode(buffer_slice(&encoded), &command, &fixture->error), ERROR_NONE);
    struct result result;
    unsigned n_done = 0;
    if (machine_read(fixture->machine, &command, 1, &result, &n_done, &fixture->error) !=
        ERROR_NONE) {
        fail_msg("read: %s", fixture->error.message);
    }
    buffer_free(&encoded);
    return result;
}

static inline int64_t fixture_number(struct fixture *fixture, enum command_kind kind,
                                     unsigned flags, const char *project, const char *key) {
    struct slice arg = key != NULL ? slice_of(key) : (struct slice){0};
    struct result result = fixture_read(fixture, kind, flags, project, &arg, key != NULL);
    assert_int_equal(result.kind, RESULT_INTEGER);
    return result.integer;
}

static inline void result_assert_bulk(const struct result *result, struct slice expected) {
    assert_int_equal(result->kind, RESULT_BULK);
    assert_true(slice_equal(buffer_slice(&result->data), expected));
}

/* A NULL `value` expects the key to be missing. */
static inline void fixture_expect(struct fixture *fixture, const char *project, const char *key,
                                  const char *value) {
    struct slice arg = slice_of(key);
    struct result result = fixture_read(fixture, COMMAND_GET, 0, project, &arg, 1);
    if (value == NULL) {
        assert_int_equal(result.kind, RESULT_NIL);
    } else {
        result_assert_bulk(&result, slice_of(value));
    }
    result_free(&result);
}
