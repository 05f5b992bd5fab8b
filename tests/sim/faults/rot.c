#include "tests/sim/faults/rot.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "node/machine/persist/checksum.h"
#include "node/server/server_internal.h"
#include "raft/core/group_internal.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/platform/disk.h"

enum { STEP_MS = 150, CORRUPTIONS_MAX = 6, REPLY_DELAY_S = 5 };

static struct node *victim;
static unsigned corruptions_left;
static uint64_t until_ns;
/* Shards whose scrub has begun, or has also ended, since the last strike. */
static uint64_t begun;
static uint64_t verified;
static uint64_t may_fail_until_ns; /* See note_lack_of_successor(). */

bool rot_is_present(void) {
    return victim != NULL;
}

void rot_on_scrub(const struct node *node, unsigned shard) {
    begun |= (uint64_t)(node == victim) << shard;
}

bool rot_explains_error(struct slice text) {
    return kernel_now() < may_fail_until_ns &&
           slice_contains(text, "no healthy replica is available");
}

/* Other faults can keep every healthy replica unreachable or behind. The victim then keeps leading,
 * and reads of the corrupt data fail (docs/corruption.md). */
static void note_lack_of_successor(const struct job *job) {
    const struct group *group = shards_group(victim->server->shards, job->shard);
    uint64_t successor = group_best_successor(group, GROUP_HEALTHY);
    if (group_role(group) == GROUP_LEADER &&
        (successor == 0 || group_match_index(group, successor) < group_commit_index(group))) {
        may_fail_until_ns = kernel_now() + REPLY_DELAY_S * SIM_S;
    }
}

void rot_on_job(const struct node *node, const struct job *job) {
    if (node == victim && job->kind == JOB_SCRUB && job->scrub->phase == SCRUB_DONE) {
        verified |= begun & (uint64_t)1 << job->shard;
    }
    if (node == victim && node->server != NULL && job->kind == JOB_READ &&
        job->reads.is_last_resort && job->code == ERROR_CORRUPT) {
        note_lack_of_successor(job);
    }
    if (job->code == ERROR_CORRUPT) {
        cover(job->kind == JOB_SCRUB     ? "corruption found by the scrub"
              : job->kind == JOB_READ    ? "corruption found by a read"
              : job->kind == JOB_APPLY   ? "corruption found by a write"
              : job->kind == JOB_COMPACT ? "corruption found by a compaction"
                                         : "corruption found by another job");
    }
}

static bool has_checksum(const char *database) {
    unsigned k = (unsigned)strtoul(database + strlen("/data/shard-"), NULL, 10);
    if (victim->server == NULL || k >= shards_count(victim->server->shards)) {
        return false;
    }
    const struct shard *shard = shards_get(victim->server->shards, k);
    return shard->durable.level >= CHECKSUM_LEVEL && !shard->is_replacing;
}

/* Legacy files, whose number is 0, get their checksums only when a node adopts them. */
static bool is_target(const struct disk_name *name) {
    return name->inode->size > 0 &&
           (fnmatch("/data/shard-*.db-*-[1-9]*", name->path, 0) == 0 ||
            (fnmatch("/data/shard-*.db", name->path, 0) == 0 && has_checksum(name->path)));
}

static void corrupt_random_file(struct disk *disk) {
    const struct disk_name *file = NULL;
    for (size_t i = 0, seen = 0; i < disk->names.n; i++) {
        if (is_target(&disk->names.items[i]) && kernel_random(++seen) == 0) {
            file = &disk->names.items[i];
        }
    }
    if (file == NULL) {
        return;
    }
    /* Much of a small file is padding, so a flip goes to a byte that is not zero. */
    const uint8_t *bytes = inode_bytes(file->inode);
    uint64_t offset = kernel_random(file->inode->size);
    for (unsigned tries = 0; tries < 100 && bytes[offset] == 0; tries++) {
        offset = kernel_random(file->inode->size);
    }
    sim_log("n%u rot: %s at %" PRIu64, victim->id, file->path, offset);
    cover("bit flips in live shard files");
    inode_corrupt(file->inode, offset, (uint8_t)(1U << kernel_random(8)));
    begun = 0;
    verified = 0;
}

static bool is_clean(const struct node *node) {
    if (node->server == NULL || shards_count(node->server->shards) < cluster_shards()) {
        return false;
    }
    for (unsigned k = 0; k < cluster_shards(); k++) {
        const struct shard *shard = shards_get(node->server->shards, k);
        if (shard_is_quarantined(shard) || shard->is_replacing ||
            (shard->state.applied_index > 0 && (verified >> k & 1) == 0)) {
            return false;
        }
    }
    return true;
}

static void step(void *data) {
    char reason[100];
    bool may_strike = kernel_now() < until_ns;
    if (victim != NULL && may_strike && corruptions_left > 0) {
        corruptions_left--;
        corrupt_random_file(victim->host->disk);
    } else if (victim != NULL && is_clean(victim)) {
        sim_log("n%u has no corrupt files", victim->id);
        victim->may_have_bit_rot = false;
        victim = NULL;
    } else if (victim == NULL && may_strike && cluster_count_members() >= 3 &&
               !nemesis_is_replacing() && cluster_is_healthy(reason, sizeof reason)) {
        victim = cluster_node(cluster_some_member());
        victim->may_have_bit_rot = true;
        corruptions_left = 1 + (unsigned)kernel_random(CORRUPTIONS_MAX);
    }
    if (may_strike || victim != NULL) {
        kernel_at(kernel_now() + kernel_delay(STEP_MS * SIM_MS), NULL, step, data);
    }
}

void rot_start(uint64_t duration_ns) {
    until_ns = kernel_now() + duration_ns;
    step(NULL);
}
