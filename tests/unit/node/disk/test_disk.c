/* Which snapshots fit on the disk, and the reserve for a full disk. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/limits.h"
#include "node/disk/disk.h"
#include "tests/unit/test.h"

#define HELD_BYTES (4 * MIB) /* a quarter of min_free_disk */

static struct config config = {.shards = 2, .min_free_disk = 16 * MIB};
static struct local_node local = {.config = &config, .references = 1};
static struct shards *shards;
static struct disk_monitor *disk;
static uv_loop_t loop;
static char reserve[CONFIG_PATH_SIZE + 16];
static char incoming[CONFIG_PATH_SIZE + 16]; /* where a snapshot is received */

static void set_free(uint64_t bytes) {
    disk_measure(disk, (struct fs_space){.free_bytes = bytes, .total_bytes = 1000 * MIB});
}

static int setup(void **state) {
    (void)state;
    snprintf(config.data_dir, sizeof config.data_dir, "/tmp/ikv-test-reserve-XXXXXX");
    assert_non_null(mkdtemp(config.data_dir));
    snprintf(reserve, sizeof reserve, "%s/reserve", config.data_dir);
    snprintf(incoming, sizeof incoming, "%s/incoming", config.data_dir);
    assert_int_equal(uv_loop_init(&loop), 0);
    local.loop = &loop;
    shards = shards != NULL ? shards : shards_new(&local, &(struct shards_port){0});
    disk = disk_monitor_new(&local, shards);
    set_free(100 * MIB);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    mem_free(disk);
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
    set_free(0);
}

/* On a disk that stays full, something else would have taken the blocks before long. */
TEST_WITH(what_a_lost_snapshot_had_is_held_again, setup, teardown) {
    disk_update_reserve(disk);
    let_work_end();
    assert_true(blocks_of(reserve) >= HELD_BYTES);
    fill_disk();
    for (unsigned i = 0; i < 3; i++) {
        assert_true(disk_fits_snapshot(disk, 3 * MIB, 20 * MIB));
        disk_lend_reserve(disk, 1, incoming);
        assert_true(blocks_of(incoming) >= HELD_BYTES);
        assert_int_equal(blocks_of(reserve), 0);
        assert_int_equal(unlink(incoming), 0);
        disk_on_snapshot_lost(disk, 0); /* another shard's snapshot had none of them */
        let_work_end();
        assert_int_equal(blocks_of(reserve), 0);
        disk_on_snapshot_lost(disk, 1);
        let_work_end();
        assert_true(blocks_of(reserve) >= HELD_BYTES);
    }
}

TEST_WITH(a_discarded_snapshot_returns_the_reserve, setup, teardown) {
    disk_update_reserve(disk);
    let_work_end();
    fill_disk();
    disk_lend_reserve(disk, 1, incoming);
    assert_int_equal(unlink(incoming), 0);
    set_free(config.min_free_disk / 4);
    disk_on_snapshot_discarded(disk, "the snapshot of another shard");
    disk_update_reserve(disk);
    let_work_end();
    assert_int_equal(blocks_of(reserve), 0);
    disk_on_snapshot_discarded(disk, incoming);
    disk_update_reserve(disk);
    let_work_end();
    assert_true(blocks_of(reserve) >= HELD_BYTES);
}

TEST_WITH(a_reserve_that_cannot_be_allocated_is_removed, setup, teardown) {
    struct rlimit usual;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){MIB, usual.rlim_max}), 0);
    disk_update_reserve(disk);
    let_work_end();
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
    assert_int_equal(access(reserve, F_OK), -1);
    fill_disk();
    assert_false(disk_fits_snapshot(disk, MIB, 20 * MIB));
}

/* As long as there is room it is not touched. */
TEST_WITH(only_a_full_disk_needs_it, setup, teardown) {
    disk_update_reserve(disk);
    let_work_end();
    disk_lend_reserve(disk, 1, incoming);
    assert_int_equal(blocks_of(incoming), 0);
    disk_on_snapshot_lost(disk, 1);
    let_work_end();
    assert_true(blocks_of(reserve) >= HELD_BYTES);
}

/* What clients may still write is theirs. */
TEST_WITH(a_nearly_full_disk_gives_no_blocks, setup, teardown) {
    set_free(2 * config.min_free_disk - 1);
    disk_update_reserve(disk);
    let_work_end();
    assert_int_equal(blocks_of(reserve), 0);
}

static bool has_room(uint64_t free_mib, uint64_t replica_mib, uint64_t snapshot_mib) {
    set_free(free_mib * MIB);
    return disk_fits_snapshot(disk, snapshot_mib * MIB, replica_mib * MIB);
}

TEST_WITH(a_new_replica_needs_the_reserve_beside_it, setup, teardown) {
    assert_true(has_room(37, 0, 20));
    assert_false(has_room(35, 0, 20));
}

TEST_WITH(what_is_applied_and_not_committed_takes_room, setup, teardown) {
    shards_get(shards, 0)->state.unflushed_bytes = MIB;
    assert_true(has_room(38, 0, 20));
    assert_false(has_room(36, 0, 20));
    shards_get(shards, 0)->state.unflushed_bytes = 0;
}

TEST_WITH(a_smaller_database_only_has_to_fit, setup, teardown) {
    assert_true(has_room(11, 20, 10));
    assert_false(has_room(10, 20, 10));
}

TEST_WITH(a_larger_one_counts_what_the_old_one_gives_back, setup, teardown) {
    assert_true(has_room(35, 20, 22));  /* the reserve is whole again with the install */
    assert_false(has_room(26, 20, 22)); /* no room for the log meanwhile */
    assert_false(has_room(45, 2, 40));  /* less than the reserve would stay */
}

TEST_WITH(a_full_disk_takes_what_fits_into_the_reserve, setup, teardown) {
    disk_update_reserve(disk);
    let_work_end(); /* 4 MiB */
    assert_true(has_room(0, 20, 3));
    assert_false(has_room(0, 20, 4));
    assert_false(has_room(0, 2, 3)); /* the old one gives back less */
    disk_lend_reserve(disk, 0, incoming);
    assert_false(has_room(0, 20, 3));
}
