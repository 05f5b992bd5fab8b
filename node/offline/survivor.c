#include "node/offline/survivor.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "node/machine/persist/recovery.h"
#include "node/offline/owner.h"
#include "node/process/release.h"
#include "node/worker/quarantine_dir.h"
#include "os/clock.h"
#include "os/files.h"
#include "raft/core/rescue.h"

enum { PATH_SIZE = CONFIG_PATH_SIZE + 64, CACHE_BYTES = 16 << 20 };

#define RECOVER_ELSEWHERE_HINT                                                                     \
    "recover from another node or restore a backup; with `replicas`, only a read replica has all " \
    "shards"

struct found_shard {
    bool parent_has_split; /* the parent's state or log on this node has this child's split */
    uint64_t split;        /* index of that entry, or 0 once the parent has applied it */
    unsigned parent;
    bool lacks_state;  /* the child's state is not created yet */
    uint64_t apply_to; /* a parent's last entry that creates a child without state */
};

struct recovery_scan {
    const struct survivor *survivor;
    struct restore_floor *floor;
    unsigned n_shards;
    struct slot_map slots; /* the splits that the shards so far have applied */
    struct found_shard found_shard[LIMIT_SHARDS];
    unsigned shard; /* the current shard */
    struct machine *machine;
};

static void path_of(const struct recovery_scan *all, unsigned shard, char path[PATH_SIZE]) {
    snprintf(path, PATH_SIZE, "%s/shard-%u.db", all->survivor->config->data_dir, shard);
}

static struct machine_options options_of(const struct recovery_scan *all, unsigned shard,
                                         const char *path) {
    const struct log *log = all->survivor->tool->log;
    bool is_truncated = shard < log_groups(log) && log_state(log, shard).first > 1;
    return (struct machine_options){.path = path,
                                    .must_exist = is_truncated,
                                    .cluster = all->survivor->config->cluster,
                                    .shard = shard,
                                    .filter_bytes = CACHE_BYTES,
                                    .rows_bytes = CACHE_BYTES,
                                    .level_max = release_level()};
}

static enum error_code open_shard(struct recovery_scan *all, unsigned shard, struct error *error) {
    char path[PATH_SIZE];
    path_of(all, shard, path);
    const struct machine_options options = options_of(all, shard, path);
    all->shard = shard;
    return machine_open(&all->machine, &options, error);
}

static void close_shard(struct recovery_scan *all) {
    machine_close(all->machine);
    all->machine = NULL;
}

/* --- corruption ------------------------------------------------------------------------------- */

/* The log is applied to the copy later, like any other unapplied entries. */
static enum error_code replace_with_staged(struct recovery_scan *all, unsigned shard,
                                           const char *staged, struct error *error) {
    char path[PATH_SIZE];
    path_of(all, shard, path);
    const struct machine_options own = options_of(all, shard, path);
    const struct machine_options copy = options_of(all, shard, staged);
    const struct log *log = all->survivor->tool->log;
    struct machine_state state = {0};
    enum error_code code = machine_verify(&copy, &state, error);
    code = code == ERROR_NONE ? machine_peek_state(staged, &state, error) : code;
    if (code != ERROR_NONE) {
        return code;
    }
    if (state.config_index == 0 ||
        (state.applied_index < log_state(log, shard).last &&
         !rescue_log_continues(log, shard, state.applied_index, state.applied_term))) {
        return error_set(error, ERROR_MISMATCH,
                         "shard %u is corrupt, and its log (from entry %" PRIu64
                         ") does not continue %s (entry %" PRIu64
                         "); stage a newer backup, or delete that file",
                         shard, log_state(log, shard).first, staged, state.applied_index);
    }
    printf("shard %u: corrupt; replaying its log on top of %s\n", shard, staged);
    quarantine_dir_add(path, clock_wall_ms());
    code = machine_replace(&own, staged, error);
    return code == ERROR_NONE ? open_shard(all, shard, error) : code;
}

static void print_alternatives(const struct recovery_scan *all, unsigned shard, bool can_open) {
    fprintf(stderr,
            "invoke-kvd: shard %u is corrupt; to replay its log on top of a backup, first run: "
            "invoke-kvd restore BACKUP --stage %u,%u --config FILE\n",
            shard, shard, machine_staged_slot(&all->slots, shard));
    if (can_open) {
        fputs("invoke-kvd: to continue with the shard's intact data only, pass --allow-corrupt\n",
              stderr);
    }
}

/* Other survivors are wiped after the recovery, so corruption has to be found before it. */
static enum error_code open_verified(struct recovery_scan *all, unsigned shard,
                                     struct error *error) {
    enum error_code code = open_shard(all, shard, error);
    bool can_open = code == ERROR_NONE;
    code = can_open ? machine_check(all->machine, error) : code;
    if (code != ERROR_CORRUPT) {
        return code;
    }
    if (can_open) {
        machine_abandon(all->machine);
    }
    all->machine = NULL;
    char *staged = machine_staged_path(all->survivor->config->data_dir, shard);
    if (files_exists(staged, "")) {
        code = replace_with_staged(all, shard, staged, error);
    } else if (can_open && all->survivor->allows_corrupt) {
        fprintf(stderr, "invoke-kvd: warning: %s\n", error->message);
        code = open_shard(all, shard, error);
    } else {
        print_alternatives(all, shard, can_open);
    }
    mem_free(staged);
    return code;
}

/* --- the log's entries ------------------------------------------------------------------------ */

/* Visits the entries that the open shard has not applied, up to `last`. */
static enum error_code visit_unapplied_entries(struct recovery_scan *all, uint64_t last,
                                               log_tool_visit_fn visit, struct error *error) {
    uint64_t first = machine_state(all->machine).applied_index + 1;
    return log_tool_walk(all->survivor->tool, all->shard, first, last, visit, all, error);
}

/* Returns the child shard of a SPLIT entry, or 0 for any other entry. */
static unsigned child_of(const struct machine_entry *entry) {
    struct slot_map told;
    if (entry->kind != MACHINE_COMMANDS || !machine_read_split(entry->payload, &told)) {
        return 0;
    }
    unsigned child = told.n_splits > 0 ? slot_map_newest(&told) : 0;
    slot_map_free(&told);
    return child;
}

/* --- inspecting the shards -------------------------------------------------------------------- */

static void note_shards(struct recovery_scan *all, unsigned n_shards) {
    all->n_shards = n_shards > all->n_shards ? n_shards : all->n_shards;
    log_add_groups(all->survivor->tool->log, all->n_shards);
}

static void note_applied_splits(struct recovery_scan *all) {
    const struct slot_map *slots = machine_slots(all->machine);
    for (unsigned child = slots->n_bootstrap_shards; child < slot_map_shards(slots); child++) {
        if (slot_map_find_split(slots, child)->parent == all->shard) {
            all->found_shard[child].parent_has_split = true;
        }
    }
    (void)slot_map_merge(&all->slots, slots);
    note_shards(all, slots->n_splits > 0 ? slot_map_shards(slots) : 0);
}

/* The recovery applies the entry, so the node must have every shard that it lists. */
static void note_listed_shards(struct recovery_scan *all, const struct machine_entry *entry) {
    struct slot_map listed = {.n_bootstrap_shards = all->survivor->config->shards};
    if (entry->kind == MACHINE_COMMANDS) {
        machine_merge_listed_splits(entry->payload, &listed);
    }
    note_shards(all, slot_map_shards(&listed));
    slot_map_free(&listed);
}

/* If a split has several entries, only the first takes effect. */
static enum error_code note_split(void *data, const struct machine_entry *entry,
                                  struct error *error) {
    struct recovery_scan *all = data;
    unsigned child = child_of(entry);
    (void)error;
    note_listed_shards(all, entry);
    if (child > all->shard && !all->found_shard[child].parent_has_split) {
        all->found_shard[child] = (struct found_shard){
            .parent_has_split = true, .split = entry->index, .parent = all->shard};
        note_shards(all, child + 1);
    }
    return ERROR_NONE;
}

/* Reconciles the log with the open shard's state, and looks for splits in both. */
static enum error_code reconcile_and_find_splits(struct recovery_scan *all, struct error *error) {
    const struct survivor *survivor = all->survivor;
    struct machine_state state = machine_state(all->machine);
    enum error_code code = machine_flush(all->machine, error); /* the log may be reset next */
    if (code != ERROR_NONE) {
        return code;
    }
    rescue_reconcile(survivor->tool->log, all->shard, state.applied_index, state.applied_term);
    struct log_group_state log = log_state(survivor->tool->log, all->shard);
    if (log.last == 0 || log.last < survivor->identity->floors[all->shard].index ||
        log.first > state.applied_index + 1) {
        return error_set(error, ERROR_CORRUPT,
                         "shard %u is missing or incomplete on this node (state at entry %" PRIu64
                         ", log from %" PRIu64 " to %" PRIu64 "): " RECOVER_ELSEWHERE_HINT,
                         all->shard, state.applied_index, log.first, log.last);
    }
    state.applied_index = log.last + 1; /* where become_sole_voter() puts the new configuration */
    restore_floor_add(all->floor, &state);
    note_applied_splits(all);
    return visit_unapplied_entries(all, log.last, note_split, error);
}

/* A child that has never had state or log entries can be created from its parent. */
static bool can_create_from_parent(const struct recovery_scan *all, unsigned child) {
    const struct survivor *survivor = all->survivor;
    char path[PATH_SIZE];
    path_of(all, child, path);
    return machine_state(all->machine).applied_index == 0 &&
           log_state(survivor->tool->log, child).last == 0 &&
           survivor->identity->floors[child].index == 0 &&
           (all->found_shard[child].split > 0 || machine_has_pending_child(path));
}

static enum error_code inspect_shard(struct recovery_scan *all, unsigned shard,
                                     struct error *error) {
    struct found_shard *found_shard = &all->found_shard[shard];
    bool is_child = shard >= all->survivor->config->shards;
    if (is_child && !found_shard->parent_has_split) {
        return error_set(error, ERROR_CORRUPT,
                         "shard %u was created by a split that this node's replica of the parent "
                         "shard has not applied: " RECOVER_ELSEWHERE_HINT,
                         shard);
    }
    enum error_code code = open_verified(all, shard, error);
    if (code == ERROR_CORRUPT) {
        const struct error cause = *error;
        (void)error_set(error, code, "%s: " RECOVER_ELSEWHERE_HINT, cause.message);
    }
    found_shard->lacks_state = code == ERROR_NONE && is_child && can_create_from_parent(all, shard);
    if (found_shard->lacks_state && found_shard->split > 0) {
        all->found_shard[found_shard->parent].apply_to = found_shard->split;
    }
    code = code == ERROR_NONE && !found_shard->lacks_state ? reconcile_and_find_splits(all, error)
                                                           : code;
    close_shard(all);
    return code;
}

/* --- splitting -------------------------------------------------------------------------------- */

/* owner_chown_directory() skips files with several hard links, so it must run before they are
 * linked to the child. */
static enum error_code make_child(struct recovery_scan *all, const char *path,
                                  const struct machine_entry *entry, struct error *error) {
    const struct config *config = all->survivor->config;
    const struct owner owner = owner_of(config->data_dir);
    enum error_code code = machine_flush(all->machine, error);
    if (code == ERROR_NONE && !owner_chown_directory(&owner, config->data_dir)) {
        code = error_set(
            error, ERROR_IO,
            "cannot replay the split of shard %u: cannot change the owner of the files in %s",
            all->shard, config->data_dir);
    }
    return code == ERROR_NONE ? machine_make_child(all->machine, path, entry, error) : code;
}

static enum error_code apply(void *data, const struct machine_entry *entry, struct error *error) {
    struct recovery_scan *all = data;
    unsigned child = child_of(entry);
    char path[PATH_SIZE];
    path_of(all, child, path);
    enum error_code code = ERROR_NONE;
    if (all->found_shard[child].lacks_state && !machine_has_pending_child(path)) {
        code = make_child(all, path, entry, error);
    } else if (machine_state(all->machine).has_many_rows) {
        code = machine_flush(all->machine, error);
    }
    return code == ERROR_NONE ? offline_apply_entry(all->machine, all->shard, entry,
                                                    all->survivor->discards, NULL, error)
                              : code;
}

static enum error_code make_children(struct recovery_scan *all, unsigned parent,
                                     struct error *error) {
    enum error_code code = open_shard(all, parent, error);
    code = code == ERROR_NONE
               ? visit_unapplied_entries(all, all->found_shard[parent].apply_to, apply, error)
               : code;
    if (code != ERROR_NONE && all->machine != NULL) {
        machine_abandon(all->machine);
        all->machine = NULL;
    }
    close_shard(all);
    return code;
}

static enum error_code install_pending_child(struct recovery_scan *all, unsigned child,
                                             struct error *error) {
    char path[PATH_SIZE];
    path_of(all, child, path);
    enum error_code code = machine_install_child(path, error);
    code = code == ERROR_NONE ? open_verified(all, child, error) : code;
    code = code == ERROR_NONE ? reconcile_and_find_splits(all, error) : code;
    close_shard(all);
    return code;
}

/* A node can store a child before its log has the split or any entry of the child. The recovery
 * continues without that split, and a later one must not mistake the files for its own child. */
static enum error_code remove_abandoned_children(const struct recovery_scan *all,
                                                 struct error *error) {
    char path[PATH_SIZE];
    const struct machine_options options = {.path = path};
    enum error_code code = ERROR_NONE;
    for (unsigned child = all->n_shards; child < LIMIT_SHARDS && code == ERROR_NONE; child++) {
        path_of(all, child, path);
        if (machine_exists(&options) || machine_has_pending_child(path)) {
            printf("shard %u: removed, because its split is not in this node's log\n", child);
            code = machine_remove_child(path, error);
        }
    }
    return code;
}

enum error_code survivor_prepare_shards(const struct survivor *survivor,
                                        struct restore_floor *floor, struct error *error) {
    struct recovery_scan *all = mem_zalloc(1, sizeof *all);
    enum error_code code = ERROR_NONE;
    all->survivor = survivor;
    all->floor = floor;
    all->slots.n_bootstrap_shards = survivor->config->shards;
    all->n_shards = log_groups(survivor->tool->log);
    for (unsigned i = 0; i < all->n_shards && code == ERROR_NONE; i++) {
        code = inspect_shard(all, i, error);
    }
    for (unsigned i = 0; i < all->n_shards && code == ERROR_NONE; i++) {
        code = all->found_shard[i].lacks_state ? install_pending_child(all, i, error) : code;
        code = code == ERROR_NONE && all->found_shard[i].apply_to > 0 ? make_children(all, i, error)
                                                                      : code;
    }
    code = code == ERROR_NONE ? remove_abandoned_children(all, error) : code;
    slot_map_free(&all->slots);
    mem_free(all);
    return code;
}

/* --- taking over ------------------------------------------------------------------------------ */

/* One flush makes the configuration and the base durable together: after a crash, the node cannot
 * lead a shard that still has its old indexes. */
static enum error_code become_sole_voter(struct recovery_scan *all, struct slice members,
                                         uint64_t base, struct error *error) {
    const struct log_group_state log = log_state(all->survivor->tool->log, all->shard);
    const struct machine_entry entry = {
        .index = log.last + 1, .term = log.term + 1, .kind = MACHINE_CONFIG, .payload = members};
    enum error_code code = visit_unapplied_entries(all, log.last, apply, error);
    code = code == ERROR_NONE ? machine_apply(all->machine, &entry, 1, NULL, NULL, error) : code;
    code = code == ERROR_NONE ? machine_rebase(all->machine, base, error) : code;
    if (code == ERROR_NONE) {
        rescue_reconcile(all->survivor->tool->log, all->shard, base, entry.term);
        printf("shard %u: up to entry %" PRIu64 " of term %" PRIu64 "\n", all->shard, log.last,
               log.term);
    }
    return code;
}

enum error_code survivor_become_sole_voter(const struct survivor *survivor, struct slice members,
                                           uint64_t base, struct error *error) {
    struct recovery_scan *all = mem_zalloc(1, sizeof *all);
    enum error_code code = ERROR_NONE;
    all->survivor = survivor;
    for (unsigned i = 0; i < log_groups(survivor->tool->log) && code == ERROR_NONE; i++) {
        code = open_shard(all, i, error);
        if (code == ERROR_NONE) {
            code = become_sole_voter(all, members, base, error);
            machine_abandon(all->machine);
        }
    }
    mem_free(all);
    return code;
}
