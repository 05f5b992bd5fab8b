/* The blocks that a node holds for when its disk is full: node/server/reserve.c. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/limits.h"
#include "node/server/disk.h"
#include "node/server/state.h"
#include "tests/unit/test.h"

#define HELD_BYTES (4 * MIB) /* a quarter of min_free_disk */

static struct config config = {.shards = 2, .min_free_disk = 16 * MIB};
static struct server server = {.config = &config, .open_handles = 1};
static uv_loop_t loop;
static char reserve[CONFIG_PATH_SIZE + 16];
static char incoming[CONFIG_PATH_SIZE + 16]; /* where a snapshot is received */

static int setup(void **state) {
    (void)state;
    snprintf(config.data_dir, sizeof config.data_dir, "/tmp/ikv-test-reserve-XXXXXX");
    assert_non_null(mkdtemp(config.data_dir));
    snprintf(reserve, sizeof reserve, "%s/reserve", config.data_dir);
    snprintf(incoming, sizeof incoming, "%s/incoming", config.data_dir);
    assert_int_equal(uv_loop_init(&loop), 0);
    server.loop = &loop;
    server.reserve = (struct server_reserve){.again_ms = 0};
    server.disk.full = false;
    server.disk.free = 100 * MIB;
    return 0;
}

static int teardown(void **state) {
    (void)state;
    (void)unlink(reserve);
    (void)unlink(incoming);
    assert_int_equal(uv_loop_close(&loop), 0);
    return rmdir(config.data_dir);
}

/* Bytes whose blocks are this file's. */
static uint64_t blocks_of(const char *path) {
    struct stat info;
    return stat(path, &info) == 0 ? (uint64_t)info.st_blocks * 512 : 0;
}

static void let_work_end(void) {
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
}

static void fill_disk(void) {
    server.disk.full = true;
    server.disk.free = 0;
}

/* On a disk that stays full, something else would have taken the blocks before long. */
TEST_WITH(what_a_lost_snapshot_had_is_held_again, setup, teardown) {
    server_update_reserve(&server);
    let_work_end();
    assert_true(blocks_of(reserve) >= HELD_BYTES);
    fill_disk();
    for (unsigned i = 0; i < 3; i++) {
        assert_true(server_reserve_holds(&server, HELD_BYTES));
        server_lend_reserve(&server, 1, incoming);
        assert_true(blocks_of(incoming) >= HELD_BYTES);
        assert_int_equal(blocks_of(reserve), 0);
        assert_int_equal(unlink(incoming), 0);
        server_return_reserve(&server, 0); /* another shard's snapshot had none of them */
        let_work_end();
        assert_int_equal(blocks_of(reserve), 0);
        server_return_reserve(&server, 1);
        let_work_end();
        assert_true(blocks_of(reserve) >= HELD_BYTES);
    }
}

/* As long as there is room it is not touched. */
TEST_WITH(only_a_full_disk_needs_it, setup, teardown) {
    server_update_reserve(&server);
    let_work_end();
    server_lend_reserve(&server, 1, incoming);
    assert_int_equal(blocks_of(incoming), 0);
    server_return_reserve(&server, 1);
    let_work_end();
    assert_true(blocks_of(reserve) >= HELD_BYTES);
}

/* What clients may still write is theirs. */
TEST_WITH(a_nearly_full_disk_gives_no_blocks, setup, teardown) {
    server.disk.free = 2 * config.min_free_disk - 1;
    server_update_reserve(&server);
    let_work_end();
    assert_int_equal(blocks_of(reserve), 0);
}
