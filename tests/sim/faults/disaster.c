#include "tests/sim/faults/disaster.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "backup/format/backup.h"
#include "node/offline/offline.h"
#include "node/server/server.h"
#include "node/server/server_internal.h"
#include "os/fs.h"
#include "tests/sim/checks/live_keys.h"
#include "tests/sim/checks/results.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/resets.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/scenario.h"
#include "tests/sim/workloads/journal.h"

#define BACKUP_DIR "/backup"

enum { CRASHES = 3 };

static struct node *survivor;
static struct disk *image;
static uint64_t highest_version;
static uint64_t backup_keys_sum; /* see live_keys_sum() */
static struct backup_manifest manifest = {.id = "0123456789abcdef",
                                          .cluster = "sim",
                                          .cluster_id = "0123456789abcdef",
                                          .created = "2026-01-01T00:00:00Z"};

/* ---- the old cluster ---- */

static void take_image(void *data) {
    struct node *node = cluster_node(cluster_some_member());
    (void)data;
    if (!node->damaged && !node->blank && !node->may_have_bit_rot) {
        sim_log("an image of the disk of n%u is taken", node->id);
        survivor = node;
        image = disk_clone(node->host->disk, node->host);
        disk_lose_power(image);
    }
}

void disaster_prepare(uint64_t within_ns) {
    kernel_at(kernel_now() + kernel_random(within_ns), NULL, take_image, NULL);
}

/* Records the highest applied index, which bounds all key versions. */
void disaster_note_versions(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        const struct server *server = cluster_node(i)->server;
        for (unsigned k = 0; server != NULL && k < shards_count(server->shards); k++) {
            uint64_t index = shards_get(server->shards, k)->state.applied_index;
            highest_version = index > highest_version ? index : highest_version;
        }
    }
}

/* ---- offline tools ---- */

/* A tool that fails does not free its memory, so it must not end through the leak check. */
static void exit_with(int status) {
    if (status != 0) {
        process_kill(process_current(), "the tool failed");
    }
}

static void expect_success(enum error_code code, const struct error *error) {
    if (code != ERROR_NONE) {
        sim_fail("DISASTER %s", error->message);
    }
}

/* Crashes the tool at the disk call `crash_at`, unless that is 0. Returns the number of disk calls
 * if the tool succeeded, and otherwise 0. */
static uint64_t run_tool(struct node *node, void (*tool)(void *data), void *data,
                         uint64_t crash_at) {
    const uint64_t allowed = crash_at > 0 ? crash_at : UINT64_MAX;
    struct process *process = process_start(node->host, NULL, tool, data);
    process->die_after_ios = allowed;
    UNTIL(!process->alive);
    if (kernel_random(2) == 0) {
        disk_lose_power(node->host->disk);
    }
    return process->clean ? allowed - process->die_after_ios : 0;
}

static void verify(void *data) {
    (void)data;
    exit_with(offline_verify("/data"));
}

static void recover(void *config) {
    exit_with(offline_recover(config, 0, false, NULL));
}

static void restore(void *config) {
    exit_with(offline_restore(&(struct source_request){.place = BACKUP_DIR}, 0, config));
}

static struct machine *open_shard(unsigned shard) {
    char path[DISK_PATH_SIZE];
    snprintf(path, sizeof path, "/data/shard-%u.db", shard);
    const struct machine_options options = {
        .path = path, .cluster = "sim", .shard = shard, .filter_bytes = MIB};
    struct machine *machine = NULL;
    struct error error = {0};
    expect_success(machine_open(&machine, &options, &error), &error);
    return machine;
}

static void add_digests(void *data) {
    uint64_t *sum = data;
    unsigned n_shards = offline_count_shards("/data", cluster_options()->n_shards);
    for (unsigned k = 0; k < n_shards; k++) {
        struct machine *machine = open_shard(k);
        *sum += machine_state(machine).digest;
        machine_close(machine);
    }
}

static void back_up_shard(unsigned shard, struct backup_shard *entry) {
    char path[DISK_PATH_SIZE];
    struct error error = {0};
    struct machine *machine = open_shard(shard);
    const struct machine_state state = machine_state(machine);
    exit_with(state.applied_index == 0); /* The shard has not been flushed yet. */
    *entry = (struct backup_shard){.index = state.applied_index,
                                   .term = state.applied_term,
                                   .clock_ms = state.clock_ms,
                                   .keys = state.keys,
                                   .used_bytes = state.used_bytes};
    snprintf(entry->digest, sizeof entry->digest, "%016" PRIx64, state.digest);
    backup_keys_sum += live_keys_sum(machine);
    backup_file_name(shard, entry->file);
    snprintf(path, sizeof path, BACKUP_DIR "/%s", entry->file);
    expect_success(machine_export(machine, path, &error), &error);
    expect_success(backup_hash_file(path, entry->sha256, &entry->size, &error), &error);
    machine_close(machine);
}

/* Leaves a disk with a backup and no data directory. */
static void back_up(void *data) {
    struct disk *disk = data;
    struct buffer text = {0};
    EXPECT(mkdir(BACKUP_DIR, 0700) == 0);
    manifest.n_shards = cluster_options()->n_shards;
    for (unsigned k = 0; k < manifest.n_shards; k++) {
        back_up_shard(k, &manifest.shards[k]);
    }
    backup_write_manifest(&manifest, &text);
    EXPECT(fs_replace(BACKUP_DIR "/" BACKUP_MANIFEST, buffer_slice(&text)) == 0);
    buffer_free(&text);
    for (size_t i = disk->names.n; i-- > 0;) {
        if (text_starts_with(disk->names.items[i].path, "/data")) {
            EXPECT(disk_unlink(disk, disk->names.items[i].path) == 0);
        }
    }
    EXPECT(disk_sync_dir(disk, "/data/log") == 0 && disk_sync_dir(disk, "/data") == 0 &&
           disk_sync_dir(disk, "/") == 0);
}

/* ---- rebuilding ---- */

static void insert_copy(struct node *node, const struct disk *disk) {
    node->host->disk = disk_clone(disk, node->host);
    node_configure(node);
}

/* A node can store a child before its log has the split. No run reaches this shard number. */
static void add_forgotten_child(struct disk *disk, bool is_pending, char path[DISK_PATH_SIZE]) {
    struct inode *file;
    snprintf(path, DISK_PATH_SIZE, "/data/shard-%u.db%s", (unsigned)SIM_SHARDS,
             is_pending ? ".born" : "");
    EXPECT(disk_create(disk, path, false, &file) == 0 && disk_sync_dir(disk, "/data") == 0);
}

/* An interrupted recovery that is run again must give the same data as an uninterrupted one. */
static bool recover_survivor(void) {
    uint64_t expected = 0;
    uint64_t actual = 0;
    char child[DISK_PATH_SIZE];
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        cluster_node(i)->listed = cluster_node(i)->member = cluster_node(i) == survivor;
    }
    survivor->joins = false;
    insert_copy(survivor, image);
    uint64_t calls = run_tool(survivor, recover, &survivor->config, 0);
    if (calls == 0) {
        return false;
    }
    EXPECT(run_tool(survivor, add_digests, &expected, 0) > 0);
    insert_copy(survivor, image);
    add_forgotten_child(survivor->host->disk, calls % 2 == 0, child);
    for (unsigned i = 0; i < CRASHES; i++) {
        (void)run_tool(survivor, recover, &survivor->config, 1 + kernel_random(calls));
    }
    EXPECT(run_tool(survivor, recover, &survivor->config, 0) > 0);
    EXPECT(disk_find(survivor->host->disk, child) == NULL);
    EXPECT(run_tool(survivor, add_digests, &actual, 0) > 0);
    if (actual != expected) {
        sim_fail("DISASTER crashes during a forced recovery changed the data");
    }
    cover("forced recoveries");
    return true;
}

static void add_keys(void *data) {
    uint64_t *sum = data;
    for (unsigned k = 0; k < survivor->config.shards; k++) {
        struct error error = {0};
        struct machine *machine = open_shard(k);
        expect_success(machine_check(machine, &error), &error);
        *sum += live_keys_sum(machine);
        machine_close(machine);
    }
}

/* A restore to another number of shards copies each project, and may drop only expired keys. */
static void check_resharding(const struct disk *backup) {
    uint64_t sum = 0;
    struct disk *original = survivor->host->disk;
    insert_copy(survivor, backup);
    survivor->config.shards = 1 + (manifest.n_shards + kernel_random(3)) % 4;
    EXPECT(run_tool(survivor, restore, &survivor->config, 0) > 0);
    EXPECT(run_tool(survivor, add_keys, &sum, 0) > 0);
    EXPECT(sum == backup_keys_sum);
    survivor->host->disk = original;
    cover("restores to another number of shards");
}

static bool restore_members(void) {
    struct disk *backup = survivor->host->disk;
    if (run_tool(survivor, back_up, backup, 0) == 0) {
        return false;
    }
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        cluster_node(i)->listed = cluster_node(i)->member;
        cluster_node(i)->joins = false;
    }
    if (survivor->member) {
        check_resharding(backup);
    }
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        struct node *node = cluster_node(i);
        if (node->member) {
            insert_copy(node, backup);
            EXPECT(run_tool(node, restore, &node->config, 0) > 0);
        }
    }
    cover("restores");
    return true;
}

/* Replaces the invariants of the old cluster. */
static void check_new_cluster(struct process *process) {
    const struct server *server = process->node != NULL ? process->node->server : NULL;
    resets_observe(process->node);
    for (unsigned k = 0;
         server != NULL && server->local.is_started && k < shards_count(server->shards); k++) {
        const struct machine_state *state = &shards_get(server->shards, k)->state;
        if (state->applied_index > 0 && state->applied_index < highest_version) {
            sim_fail("VERSIONS shard %u continues from %" PRIu64
                     ", but the old cluster reached %" PRIu64,
                     k, state->applied_index, highest_version);
        }
        if (state->applied_index > 0 &&
            state->applied_index == restore_saved_vote(server->restore)->chosen) {
            EXPECT(state->keys == manifest.shards[k].keys);
            EXPECT(state->used_bytes == manifest.shards[k].used_bytes);
        }
    }
}

static void start_members(bool with_crashes) {
    enum { START_CALLS = 600 };
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        struct node *node = cluster_node(i);
        if (node->member && node->state == NODE_DOWN) {
            node_start(node);
            node->process->crash_is_power_loss = kernel_random(2) == 0;
            node->process->die_after_ios = with_crashes ? 1 + kernel_random(START_CALLS) : 0;
        } else if (node->member) {
            node->process->die_after_ios = 0;
        }
    }
}

bool disaster_rebuild(void) {
    if (image == NULL) {
        return false;
    }
    /* With placement or splits, one disk need not hold a consistent set of all shards. */
    bool has_all_shards = cluster_options()->replicas == 0 && splits_known()->n_splits == 0;
    sim_log("the cluster is lost");
    results_forget();
    splits_forget();
    uv_loop_observer = check_new_cluster;
    survivor->host->disk = disk_clone(image, survivor->host);
    EXPECT(run_tool(survivor, verify, NULL, 0) > 0);
    bool is_restored = has_all_shards && kernel_random(3) != 0 && restore_members();
    if (!is_restored && !recover_survivor()) {
        EXPECT(!has_all_shards);
        return false;
    }
    for (unsigned i = 0; i <= CRASHES; i++) {
        start_members(i < CRASHES);
        run_for_ms(500);
    }
    for (unsigned k = 0; k < cluster_shards(); k++) {
        (void)leader_of(k);
    }
    UNTIL(cluster_has_converged());
    if (journal_length() > 0 && upgrades_have_collections()) {
        journal_audit(cluster_some_member(), 0);
    }
    return true;
}

void disaster_recover_in_place(struct node *node, uint64_t random_id) {
    disaster_note_versions();
    node_kill(node, false);
    splits_forget();
    uv_loop_observer = check_new_cluster;
    posix_set_next_random(random_id);
    EXPECT(run_tool(node, recover, &node->config, 0) > 0);
    node_start(node);
}

/* ---- interrupted restores ---- */

static void start_if_complete(void *data) {
    bool *has_started = data;
    struct error error = {0};
    struct server *server = NULL;
    uv_loop_t loop;
    process_current()->node = survivor;
    uv_loop_init(&loop);
    *has_started = server_open(&server, &loop, &survivor->config, &error) == ERROR_NONE;
    if (*has_started) {
        uint64_t missing = 0;
        for (unsigned k = 0; k < SIM_SHARDS; k++) {
            missing += manifest.shards[k].keys;
            missing -= k < shards_count(server->shards)
                           ? workers_initial_state(shards_workers(server->shards), k).keys
                           : 0;
        }
        EXPECT(missing == 0 && server->local.identity.membership_state == IDENTITY_RESTORING);
    } else {
        EXPECT(strstr(error.message, "has not finished") != NULL);
    }
    process_kill(process_current(), "killed");
}

void disaster_interrupt_restores(unsigned n_shards) {
    enum { STEPS = 24 };
    bool has_started = false;
    unsigned refusals = 0;
    insert_copy(survivor, image);
    struct disk *backup = survivor->host->disk;
    EXPECT(run_tool(survivor, back_up, backup, 0) > 0);
    uint64_t calls = 0;
    for (unsigned i = 0; i <= STEPS; i++) { /* The first restore is not interrupted. */
        insert_copy(survivor, backup);
        survivor->config.shards = n_shards;
        uint64_t made = run_tool(survivor, restore, &survivor->config, calls * i / STEPS);
        calls = i == 0 ? made : calls;
        struct disk *disk = survivor->host->disk;
        disk_lose_power(disk);
        if (i == 0 || disk_find(disk, "/data/identity") != NULL ||
            disk_find(disk, "/data/resharding") != NULL) {
            (void)run_tool(survivor, start_if_complete, &has_started, 0);
            EXPECT(has_started || i > 0);
            refusals += !has_started;
        }
    }
    EXPECT(refusals > 0);
}
