#include "node/local/shards.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "node/local/descriptors.h"
#include "node/lsm/file/file_cache.h"
#include "node/process/release.h"
#include "node/worker/quarantine_dir.h"
#include "os/clock.h"
#include "os/files.h"

enum { GROUPS_PER_TIMER_BLOCK = 32 };

struct shards {
    const struct local_node *local;
    struct shards_port port;
    unsigned count;
    struct slot_map slots;
    struct log *log;
    struct workers *workers;
    struct prng prng; /* seeds the groups */
    struct shard_set active;
    struct shard_set awake;
    struct shard_set with_events;
    struct replay_budget replay;
    struct once_pool once_pool;
    struct death_options deaths;
    uint64_t request_budget_bytes;
    struct row_budget rows_budget;
    struct row_budget filters_budget;
    struct file_cache *file_cache;
    uint64_t due_block_ms[LIMIT_SHARDS /
                          GROUPS_PER_TIMER_BLOCK]; /* the earliest of each block of groups */
    uint64_t due_group_ms[LIMIT_SHARDS];
    char *db_paths[LIMIT_SHARDS];
    struct group *groups[LIMIT_SHARDS];
    struct shard *replicas; /* the pages of unused entries are never touched */
};

unsigned shards_count(const struct shards *shards) {
    return shards->count;
}

struct shard *shards_get(const struct shards *shards, unsigned shard) {
    return &shards->replicas[shard];
}

struct group *shards_group(const struct shards *shards, unsigned shard) {
    return shards->groups[shard];
}

bool shards_is_leader(const struct shards *shards, unsigned shard) {
    return shard < shards->count && group_role(shards->groups[shard]) == GROUP_LEADER;
}

unsigned shards_count_led(const struct shards *shards) {
    unsigned n = 0;
    for (unsigned i = 0; i < shards->count; i++) {
        n += shards_is_leader(shards, i);
    }
    return n;
}

struct log *shards_log(const struct shards *shards) {
    return shards->log;
}

struct workers *shards_workers(const struct shards *shards) {
    return shards->workers;
}

struct replay_budget *shards_replay(struct shards *shards) {
    return &shards->replay;
}

struct slot_map *shards_slots(struct shards *shards) {
    return &shards->slots;
}

struct local_path shards_path(const struct shards *shards, unsigned shard) {
    char name[32];
    snprintf(name, sizeof name, "shard-%u.db", shard);
    return local_path(shards->local, name);
}

uint64_t shards_process_tag(const struct shards *shards) {
    return shards->local->identity.incarnation + shards->local->identity.boot;
}

/* --- opening ---------------------------------------------------------------------------------- */

static const char shard_prefix[] = "/shard-"; /* all files of a shard begin with this */

/* Whether this is a hard link that machine_install_child() did not get to remove. */
static bool is_split_leftover(const char *path) {
    const char *born = strstr(strrchr(path, '/'), ".db.born-");
    if (born == NULL) {
        return false;
    }
    char *database = mem_strdup(path);
    database[born - path + 3] = '\0';
    bool is_left = !machine_has_pending_child(database);
    mem_free(database);
    return is_left;
}

/* Removes what an interrupted backup, split or snapshot transfer has left behind. */
static enum error_code remove_temporary(void *data, const char *path, struct error *error) {
    const char *name = strrchr(path, '/');
    (void)data;
    (void)error;
    if (strstr(name, ".db.backup") != NULL || strstr(name, ".db.incoming") != NULL ||
        strstr(name, ".db" SNAPSHOT_SUFFIX) != NULL || is_split_leftover(path)) {
        (void)files_remove(path, "", NULL);
    }
    return ERROR_NONE;
}

struct shards *shards_new(const struct local_node *local, const struct shards_port *port) {
    struct shards *shards = mem_zalloc(1, sizeof *shards);
    shards->local = local;
    shards->port = *port;
    shards->deaths = death_options_detect(local->config->data_dir, local->config->max_memory);
    shards->request_budget_bytes = config_budget_bytes(local->config);
    shards->count = local->config->shards;
    shards->slots.n_bootstrap_shards = shards->count;
    shards->active = shard_set_all(shards->count);
    shards->replicas = mem_zalloc(LIMIT_SHARDS, sizeof *shards->replicas);
    (void)files_visit(local->config->data_dir, shard_prefix, remove_temporary, NULL, NULL);
    return shards;
}

enum error_code shards_open_log(struct shards *shards, struct error *error) {
    const struct local_node *local = shards->local;
    const struct local_path dir = local_path(local, "log");
    struct log_options options = {.dir = dir.text,
                                  .n_groups = shards->count,
                                  .segment_size = local->config->segment_size,
                                  .cache_size = local->config->log_cache,
                                  .max_ahead_size = config_usable_memory(local->config) / 16,
                                  .backlog_size = config_usable_memory(local->config) / 8,
                                  .identity = local->identity.incarnation,
                                  .must_exist = local->identity.boot > 0};
    return log_open(&shards->log, local->loop, &options, error);
}

/* Half of each shard's cache holds rows, and the other half holds Bloom filters. */
static uint64_t shard_row_budget(uint64_t cache_bytes) {
    return cache_bytes / 2;
}

/* The row budget of all shards together, capped at a fraction of the node's memory. */
static uint64_t node_row_budget(const struct config *config, unsigned n_shards) {
    enum { MEMORY_DIVISOR = 8 };
    uint64_t own = shard_row_budget(config->shard_cache);
    uint64_t memory = config_usable_memory(config);
    uint64_t most = memory / MEMORY_DIVISOR > own ? memory / MEMORY_DIVISOR : own;
    return n_shards * own < most ? n_shards * own : most;
}

static enum error_code add_shard_of_file(void *data, const char *path, struct error *error) {
    unsigned long shard = strtoul(strrchr(path, '/') + strlen(shard_prefix), NULL, 10);
    (void)error;
    if (shard < LIMIT_SHARDS) {
        shard_set_add(data, (unsigned)shard);
    }
    return ERROR_NONE;
}

enum error_code shards_find_files(const struct shards *shards, struct shard_set *with_files,
                                  struct error *error) {
    return files_visit(shards->local->config->data_dir, shard_prefix, add_shard_of_file, with_files,
                       error);
}

/* With many shards, those that are not stored here get neither files nor descriptors. */
static enum error_code open_workers(struct shards *shards, const struct machine_options *options,
                                    struct error *error) {
    const struct config *config = shards->local->config;
    struct shard_set with_files = {0};
    bool are_many = config->shards > LIMIT_FEW_SHARDS;
    enum error_code code = are_many ? shards_find_files(shards, &with_files, error) : ERROR_NONE;
    return code != ERROR_NONE ? code
                              : workers_open(&shards->workers, shards->local->loop, config->workers,
                                             config_value_slots(config), options, config->shards,
                                             are_many ? &with_files : NULL, error);
}

/* Filters are freed only with their files. Each shard is therefore guaranteed a quarter of its
 * share, and the rest is pooled, so that the total never exceeds the sum of the shares. */
static void share_memory(struct shards *shards, unsigned n_shards) {
    uint64_t own = shard_row_budget(shards->local->config->shard_cache);
    uint64_t all = node_row_budget(shards->local->config, n_shards);
    shards->rows_budget.total_bytes = all;
    shards->filters_budget.total_bytes = all - all / 4 > own ? all - all / 4 : own;
}

static struct machine_options prepare_machine(struct shards *shards, unsigned shard) {
    uint64_t own = shard_row_budget(shards->local->config->shard_cache);
    shards->db_paths[shard] = mem_strdup(shards_path(shards, shard).text);
    return (struct machine_options){
        .level_max = release_level(),
        .path = shards->db_paths[shard],
        .cluster = shards->local->config->cluster,
        .shard = shard,
        .must_exist = shard < log_groups(shards->log) && log_state(shards->log, shard).first > 1,
        .filter_bytes = own / 4,
        .rows_bytes = own,
        .budget_bytes = config_budget_bytes(shards->local->config),
        .filters_budget = &shards->filters_budget,
        .rows_budget = &shards->rows_budget,
        .files = shards->file_cache,
    };
}

/* A shard that cannot be opened waits for a rebuild, if there is a peer that could provide one. */
static enum error_code check_opened(struct shards *shards, unsigned i, struct error *error) {
    const struct local_node *local = shards->local;
    struct shard *replica = &shards->replicas[i];
    uint64_t first = log_state(shards->log, i).first;
    if (workers_corruption(shards->workers, i) == NULL &&
        first > replica->state.applied_index + 1) {
        struct error gap;
        (void)error_set(&gap, ERROR_CORRUPT,
                        "shard %u: log entries are missing: the database ends at entry %llu but "
                        "the log starts at %llu",
                        i, (unsigned long long)replica->state.applied_index,
                        (unsigned long long)first);
        workers_halt_shard(shards->workers, i, gap.message);
    }
    const char *reason = workers_corruption(shards->workers, i);
    if (reason == NULL) {
        return ERROR_NONE;
    }
    if (local->config->n_nodes == 1 || local->identity.cluster_id == 0 ||
        local_is_restoring(local)) {
        return error_set(error, ERROR_CORRUPT, "%s", reason);
    }
    shard_quarantine_unopened(replica, quarantine_dir_measure(shards->db_paths[i]), reason);
    return ERROR_NONE;
}

static void open_shard(struct shards *shards, unsigned i) {
    const struct config *config = shards->local->config;
    struct group_options options = {.number = i,
                                    .self = config->node_id,
                                    .log = shards->log,
                                    .heartbeat_ms = (unsigned)config->heartbeat_ms,
                                    .election_ms = (unsigned)config->election_ms,
                                    .reads_only = config->role == CONFIG_ROLE_READER,
                                    .may_vote_when_empty = i >= config->shards,
                                    .floor = shards->local->identity.floors[i],
                                    .seed = prng_next(&shards->prng),
                                    .port = shards->port.group,
                                    .active_groups = &shards->awake};
    shards->groups[i] = group_new(&options);
    struct shard_options shard = {.number = i,
                                  .self = config->node_id,
                                  .boot = shards_process_tag(shards),
                                  .log = shards->log,
                                  .group = shards->groups[i],
                                  .workers = shards->workers,
                                  .port = shards->port.shard,
                                  .deaths = &shards->deaths,
                                  .replay = &shards->replay,
                                  .once_pool = &shards->once_pool,
                                  .with_events = &shards->with_events,
                                  .snapshot_log_bytes = config->snapshot_log_bytes,
                                  .trailing_entries = (unsigned)config->trailing_entries,
                                  .catch_up_log_bytes = config->catch_up_log,
                                  .min_free_bytes = config->min_free_disk,
                                  .quarantine_size = config->quarantine_size,
                                  .tick_ms = (unsigned)config->heartbeat_ms};
    shard.budget_bytes = shards->request_budget_bytes;
    shard.feed_bytes = (size_t)config->feed_history;
    struct machine_state state = workers_initial_state(shards->workers, i);
    if (state.has_repaired_digests) {
        say_warn("repaired the digests of a shard", "shard=%u detail=%s", i,
                 "no keys were affected; see docs/upgrades.md");
    }
    shard_init(&shards->replicas[i], &shard, state);
}

enum error_code shards_open(struct shards *shards, struct error *error) {
    const struct identity *identity = &shards->local->identity;
    struct machine_options *options = mem_alloc(shards->count * sizeof *options);
    share_memory(shards, shards->count);
    shards->file_cache = file_cache_new(descriptors_for_file_cache(shards->count));
    for (unsigned i = 0; i < shards->count; i++) {
        options[i] = prepare_machine(shards, i);
    }
    enum error_code code = open_workers(shards, options, error);
    mem_free(options);
    prng_seed(&shards->prng, identity->incarnation ^ identity->boot ^ clock_monotonic_ms());
    shards->replay = (struct replay_budget){.shards = shards->count, .max_us = SHARD_REPLAY_MAX_US};
    shards->replay.oversized.max_bytes = config_usable_memory(shards->local->config) / 16;
    list_init(&shards->replay.oversized.line);
    for (unsigned i = 0; i < shards->count && code == ERROR_NONE; i++) {
        open_shard(shards, i);
        code = check_opened(shards, i, error);
    }
    return code;
}

enum error_code shards_add(struct shards *shards, struct error *error) {
    unsigned shard = shards->count;
    const struct machine_options options = prepare_machine(shards, shard);
    share_memory(shards, shard + 1);
    enum error_code code = workers_add(shards->workers, &options, machine_exists(&options), error);
    if (code != ERROR_NONE) {
        return code;
    }
    log_add_groups(shards->log, ++shards->count);
    open_shard(shards, shard);
    shards->port.on_added(shards->port.shard.data, shard);
    shard_set_add(&shards->active, shard);
    shard_set_add(&shards->awake, shard);
    return check_opened(shards, shard, error);
}

void shards_free(struct shards *shards) {
    for (unsigned i = 0; i < shards->count; i++) {
        shard_free(&shards->replicas[i]);
        group_free(shards->groups[i]);
        mem_free(shards->db_paths[i]);
    }
    slot_map_free(&shards->slots);
    file_cache_free(shards->file_cache);
    mem_free(shards->replicas);
    mem_free(shards);
}

/* --- scheduling ------------------------------------------------------------------------------- */

const struct shard_set *shards_active(const struct shards *shards) {
    return &shards->active;
}

void shards_set_active(struct shards *shards, unsigned shard, bool is_active) {
    if (is_active) {
        shard_set_add(&shards->active, shard);
    } else {
        shard_set_remove(&shards->active, shard);
    }
}

const struct shard_set *shards_awake(const struct shards *shards) {
    return &shards->awake;
}

const struct shard_set *shards_with_events(const struct shards *shards) {
    return &shards->with_events;
}

static unsigned count_blocks(const struct shards *shards) {
    return (shards->count + GROUPS_PER_TIMER_BLOCK - 1) / GROUPS_PER_TIMER_BLOCK;
}

static unsigned end_of_block(const struct shards *shards, unsigned block) {
    unsigned end = (block + 1) * GROUPS_PER_TIMER_BLOCK;
    return end < shards->count ? end : shards->count;
}

static uint64_t earliest(const uint64_t *times_ms, unsigned from, unsigned end) {
    uint64_t first_ms = UINT64_MAX;
    for (unsigned i = from; i < end; i++) {
        first_ms = times_ms[i] < first_ms ? times_ms[i] : first_ms;
    }
    return first_ms;
}

void shards_wake_due(struct shards *shards, uint64_t now_ms) {
    for (unsigned block = 0, n = count_blocks(shards); block < n; block++) {
        unsigned end = shards->due_block_ms[block] <= now_ms ? end_of_block(shards, block) : 0;
        for (unsigned i = block * GROUPS_PER_TIMER_BLOCK; i < end; i++) {
            if (shards->due_group_ms[i] <= now_ms) {
                shard_set_add(&shards->awake, i);
            }
        }
    }
}

uint64_t shards_tick_groups(struct shards *shards, uint64_t now_ms, uint64_t heard_ms) {
    static_assert(LIMIT_SHARDS / GROUPS_PER_TIMER_BLOCK <= 64, "a bit for each block");
    uint64_t blocks = 0;
    SHARD_SET_EACH (i, &shards->awake) {
        group_set_received_until(shards->groups[i], heard_ms);
        shards->due_group_ms[i] = group_tick(shards->groups[i], now_ms);
        shard_set_remove(&shards->awake, i);
        blocks |= UINT64_C(1) << i / GROUPS_PER_TIMER_BLOCK;
    }
    for (; blocks != 0; blocks &= blocks - 1) {
        unsigned block = (unsigned)__builtin_ctzll(blocks);
        shards->due_block_ms[block] = earliest(shards->due_group_ms, block * GROUPS_PER_TIMER_BLOCK,
                                               end_of_block(shards, block));
    }
    return earliest(shards->due_block_ms, 0, count_blocks(shards));
}

static void update_once_pool(struct shards *shards) {
    shards->once_pool = once_pool_make(shards->request_budget_bytes, shards->count);
    SHARD_SET_EACH (i, &shards->active) {
        once_pool_add_replica(&shards->once_pool, shards->replicas[i].state.session_memory_bytes);
    }
}

void shards_tick(struct shards *shards, uint64_t now_ms) {
    update_once_pool(shards);
    SHARD_SET_EACH (i, &shards->active) {
        shard_set_add(&shards->awake, i); /* so that the group learns the time */
        if (shards->local->is_started) {
            shard_tick(&shards->replicas[i], now_ms);
        }
    }
    shard_advance_trial(&shards->replay, shards->replicas, &shards->active);
}

void shards_update_budgets(struct shards *shards) {
    shards->rows_budget.n_machines = shards->replay.shards;
    shards->filters_budget.n_machines = shards->replay.shards;
    file_cache_set_limit(shards->file_cache, descriptors_for_file_cache(shards->replay.shards));
}

bool shards_set_request_budget(struct shards *shards, uint64_t bytes) {
    if (bytes == shards->request_budget_bytes) {
        return false;
    }
    shards->request_budget_bytes = bytes;
    for (unsigned i = 0; i < shards->count; i++) {
        shards->replicas[i].options.budget_bytes = bytes;
    }
    return true;
}

uint64_t shards_row_bytes(const struct shards *shards) {
    return atomic_load(&shards->rows_budget.taken_bytes);
}

void shards_reclaim_memory(struct shards *shards) {
    if (row_budget_is_contested(&shards->rows_budget)) {
        workers_release_memory(shards->workers);
    }
}

void shards_reclaim_log(struct shards *shards, uint64_t unarchived_bytes, bool is_disk_tight) {
    unsigned group = 0;
    uint64_t budget = shard_log_budget(&shards->replay, shards->local->config->snapshot_log_bytes);
    unsigned max_segments = (unsigned)(2 + 2 * budget / shards->local->config->segment_size);
    uint64_t kept = unarchived_bytes + 2 * shards->replay.missed_bytes;
    max_segments += (unsigned)(kept / shards->local->config->segment_size);
    /* After a restart, the log may contain the child of a split that is not known yet. */
    if (log_pinned_by(shards->log, is_disk_tight ? 1 : max_segments, &group) &&
        group < shards->count) {
        shard_request_truncation(&shards->replicas[group]);
    }
}
