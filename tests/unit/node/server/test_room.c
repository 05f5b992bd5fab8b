/* Which snapshots a follower has room for: node/server/room.c. */
#include "base/limits.h"
#include "node/server/disk.h"
#include "node/server/state.h"
#include "tests/unit/test.h"

static struct config config = {.shards = 1, .min_free_disk = 16 * MIB};
static struct shard shards[1];
static struct server server = {.config = &config, .shards = shards, .n_shards = 1};

/* A disk with so much free, beside a database of so much. */
static bool has_room(uint64_t free_mib, uint64_t database_mib, uint64_t snapshot_mib) {
    server.disk.free = free_mib * MIB;
    server.shards[0].room.data_bytes = database_mib * MIB;
    server.shards[0].room.file_bytes = database_mib * MIB;
    return server_has_room_for(&server, 0, snapshot_mib * MIB);
}

TEST(a_new_replica_needs_the_reserve_beside_it) {
    assert_true(has_room(37, 0, 20));
    assert_false(has_room(35, 0, 20));
}

TEST(what_is_applied_and_not_committed_takes_room) {
    server.shards[0].state.uncommitted_bytes = MIB;
    assert_true(has_room(38, 0, 20));
    assert_false(has_room(36, 0, 20));
    server.shards[0].state.uncommitted_bytes = 0;
}

TEST(a_smaller_database_only_has_to_fit) {
    assert_true(has_room(11, 20, 10));
    assert_false(has_room(10, 20, 10));
}

TEST(a_larger_one_counts_what_the_old_one_gives_back) {
    assert_true(has_room(35, 20, 22));  /* the reserve is whole again with the install */
    assert_false(has_room(26, 20, 22)); /* no room for the log meanwhile */
    assert_false(has_room(45, 2, 40));  /* less than the reserve would stay */
}

TEST(a_full_disk_takes_what_fits_into_the_reserve) {
    server.reserve.is_held = true; /* 4 MiB */
    assert_true(has_room(0, 20, 3));
    assert_false(has_room(0, 20, 4));
    assert_false(has_room(0, 2, 3)); /* the old one gives back less */
    server.reserve.is_held = false;
    assert_false(has_room(0, 20, 3));
}
