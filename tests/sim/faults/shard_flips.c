#include "tests/sim/faults/shard_flips.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/lsm/file/page_writer.h"
#include "node/machine/machine.h"
#include "node/machine/persist/checksum.h"
#include "tests/sim/scenario.h"

enum { FLIPS = 128 };

/* Returns the shard's database or, as often, any of its files. */
static const struct disk_name *pick_file(const struct disk *disk, const char *database) {
    const struct disk_name *chosen = NULL;
    size_t compared = strlen(database) + kernel_random(2);
    uint64_t seen = 0;
    for (size_t i = 0; i < disk->names.n; i++) {
        const struct disk_name *name = &disk->names.items[i];
        if (strncmp(name->path, database, compared) == 0 && name->inode->size >= PAGE_BYTES &&
            kernel_random(++seen) == 0) {
            chosen = name;
        }
    }
    EXPECT(chosen != NULL);
    return chosen;
}

/* Most bytes are padding or schema text, so this picks a page and then a nonzero byte in it. */
static uint64_t pick_offset(struct inode *inode) {
    uint64_t page = kernel_random(inode->size / PAGE_BYTES) * PAGE_BYTES;
    uint64_t chosen = page;
    uint64_t seen = 0;
    for (uint64_t at = page; at < page + PAGE_BYTES; at++) {
        if (inode_bytes(inode)[at] != 0 && kernel_random(++seen) == 0) {
            chosen = at;
        }
    }
    return chosen;
}

static bool is_same(const struct machine_state *a, const struct machine_state *b) {
    return a->applied_index == b->applied_index && a->applied_term == b->applied_term &&
           a->config_index == b->config_index && a->clock_ms == b->clock_ms &&
           a->level == b->level && a->split_steps == b->split_steps && a->digest == b->digest &&
           a->keys == b->keys && a->used_bytes == b->used_bytes && a->projects == b->projects &&
           a->sessions == b->sessions && a->wall_offset_ms == b->wall_offset_ms;
}

static void flip_once(const struct disk *disk, const struct machine_options *options,
                      const struct machine_state *intact) {
    const struct disk_name file = *pick_file(disk, options->path);
    uint64_t offset = pick_offset(file.inode);
    uint8_t mask = (uint8_t)(1U << kernel_random(8));
    struct machine_state state;
    inode_bytes(file.inode)[offset] ^= mask;
    if (machine_verify(options, &state, &(struct error){0}) != ERROR_NONE) {
        cover("bit flips in shard files reported");
    } else if (!is_same(&state, intact)) {
        sim_fail("UNNOTICED a bit flip at %" PRIu64 " of %s changes the state", offset, file.path);
    }
    inode_bytes(file.inode)[offset] ^= mask;
}

static void flip_bits(void *disk) {
    char path[DISK_PATH_SIZE];
    unsigned shard = (unsigned)kernel_random(cluster_shards());
    snprintf(path, sizeof path, "/data/shard-%u.db", shard);
    const struct machine_options options = {
        .path = path, .cluster = "sim", .shard = shard, .filter_bytes = MIB};
    struct machine_state intact;
    struct error error = {0};
    if (machine_verify(&options, &intact, &error) != ERROR_NONE) {
        sim_fail("RECOUNT %s", error.message);
    }
    for (unsigned i = 0; i < FLIPS && intact.level >= CHECKSUM_LEVEL; i++) {
        flip_once(disk, &options, &intact);
    }
}

void shard_flips_check(struct node *node) {
    const struct process *process = process_start(node->host, NULL, flip_bits, node->host->disk);
    UNTIL(!process->alive);
}
