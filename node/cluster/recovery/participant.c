#include "node/cluster/recovery/participant.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "node/cluster/join/restore_base.h"
#include "node/cluster/recovery/executor.h"
#include "node/cluster/recovery/log_scanner.h"
#include "node/cluster/recovery/stored_children.h"
#include "node/cluster/recovery/verifier.h"
#include "node/disk/removal.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "os/clock.h"
#include "os/files.h"
#include "protocol/health/reason.h"
#include "protocol/resp.h"
#include "raft/core/rescue.h"

enum {
    COORDINATOR_SILENCE_MS = 10000,
    SLOW_MS = 2000 /* Steps that take longer on a nearly full disk are reported. */
};

struct participant {
    struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    const struct archive *archive;
    struct splitter *splitter;
    struct fences *fences;
    const struct disk_monitor *disk;
    struct log_scanner *scanner;
    struct verifier *verifier;
    struct executor *executor;
    uint64_t promised_ballot; /* the highest ballot */
    uint64_t executed_ballot; /* the ballot of the latest order */
    uint64_t obeyed_ms;
    uint64_t ordered_ms;
    uint64_t warned_ms; /* of the files of an unknown shard */
};

struct participant *participant_new(struct local_node *local, struct shards *shards,
                                    struct registry *registry, const struct locator *locator,
                                    const struct archive *archive, struct splitter *splitter,
                                    struct fences *fences, const struct disk_monitor *disk) {
    struct participant *participant = mem_alloc(sizeof *participant);
    struct log_scanner *scanner = log_scanner_new(local, shards, splitter);
    *participant = (struct participant){.local = local,
                                        .shards = shards,
                                        .registry = registry,
                                        .locator = locator,
                                        .archive = archive,
                                        .splitter = splitter,
                                        .fences = fences,
                                        .disk = disk,
                                        .scanner = scanner,
                                        .verifier = verifier_new(local, shards, splitter, fences),
                                        .executor = executor_new(local, shards, registry, scanner)};
    return participant;
}

bool participant_scan_logs(struct participant *participant) {
    return log_scanner_catch_up(participant->scanner);
}

bool participant_has_level(const struct participant *participant, unsigned level) {
    return executor_known_level(participant->shards) >= level ||
           log_scanner_level(participant->scanner) >= level;
}

void participant_free(struct participant *participant) {
    executor_free(participant->executor);
    mem_free(participant->verifier);
    mem_free(participant->scanner);
    mem_free(participant);
}

void participant_update(struct participant *participant, uint64_t now_ms) {
    verifier_update(participant->verifier);
    executor_update(participant->executor,
                    now_ms < participant->ordered_ms + COORDINATOR_SILENCE_MS);
}

bool participant_has_data(const struct participant *participant) {
    for (unsigned i = 0; i < shards_count(participant->shards); i++) {
        if (shard_has_data(shards_get(participant->shards, i))) {
            return participant->local->is_started;
        }
    }
    return false;
}

/* --- the inventory ---------------------------------------------------------------------------- */

static struct shard_copy copy_of(const struct machine_state *state) {
    return (struct shard_copy){.last = {state->applied_index, state->applied_term},
                               .applied = state->applied_index,
                               .keys = state->keys,
                               .time_ms = state->clock_ms};
}

static void describe_staged(const struct participant *participant, unsigned shard,
                            struct shard_inventory *to) {
    char *path = machine_staged_path(participant->local->config->data_dir, shard);
    struct machine_state state = {0};
    struct error error = {0};
    struct stat file = {0};
    if (stat(path, &file) == 0 && machine_peek_state(path, &state, &error) != ERROR_NONE) {
        say_warn("ignoring an unreadable staged copy", "shard=%u reason=%s detail=%s", shard,
                 error.message,
                 "the recovery cannot use this copy from a backup; run invoke-kvd restore --stage "
                 "again");
    }
    mem_free(path);
    to->staged = copy_of(&state);
    to->staged_bytes = (uint64_t)file.st_size;
    if (state.config_index > 0 && state.applied_index + 1 >= to->log_first &&
        rescue_log_continues(shards_log(participant->shards), shard, state.applied_index,
                             state.applied_term)) {
        to->checks |= CHECK_LOG_CONTINUES_STAGED;
    }
}

static uint8_t flags_of(const struct shard *replica) {
    const struct group *group = replica->group;
    bool campaigns = member_presence(group, replica->options.self) == VOTER &&
                     !group_is_joining(group) && !group_is_refilling(group);
    unsigned flags = group_role(group) == GROUP_LEADER ? REPLICA_LEADS : 0;
    flags |= campaigns ? REPLICA_CAMPAIGNS : 0;
    flags |= group_grants_votes(group) ? REPLICA_GRANTS_VOTES : 0;
    flags |= shard_is_quarantined(replica) ? REPLICA_CORRUPT : 0;
    flags |= shard_is_halted(replica) ? REPLICA_HALTED : 0;
    flags |= replica->is_replacing || group_is_installing(group) || shard_is_reopening(replica)
                 ? REPLICA_BEING_REPLACED
                 : 0;
    if (!group_is_started(group)) {
        flags |= shard_is_halted(replica) ? REPLICA_UNOPENED : REPLICA_BEING_REPLACED;
    }
    return (uint8_t)flags;
}

static void describe_shard(const struct participant *participant, unsigned shard,
                           struct shard_inventory *to) {
    const struct shard *replica = shards_get(participant->shards, shard);
    const struct announcement *announced = locator_announcement(participant->locator, shard);
    uint64_t voters[LIMIT_NODES];
    to->flags = flags_of(replica);
    to->bad_entry = replica->bad_entry;
    to->replica = copy_of(&replica->state);
    to->replica.last = group_last_position(replica->group);
    to->log_last = to->replica.last;
    (void)log_scanner_find_damage(participant->scanner, shard, &to->replica.last);
    to->log_first = log_scanner_replay_start(participant->scanner, shard);
    if ((to->flags & REPLICA_UNOPENED) != 0) {
        to->replica = (struct shard_copy){.applied = shard_rebuild_index(replica)};
    }
    describe_staged(participant, shard, to);
    to->floor = participant->local->identity.floors[shard];
    const struct log_position heard[] = {to->floor,
                                         {to->replica.applied, 0},
                                         {announced->commit, announced->term},
                                         {group_commit_index(replica->group),
                                          log_state(shards_log(participant->shards), shard).term},
                                         {archive_last_archived(participant->archive, shard), 0}};
    for (unsigned i = 0; i < sizeof heard / sizeof heard[0]; i++) {
        to->committed = heard[i].index > to->committed ? heard[i].index : to->committed;
        to->term = heard[i].term > to->term ? heard[i].term : to->term;
    }
    to->n_voters = (uint8_t)group_voters(replica->group, voters);
    for (unsigned i = 0; i < to->n_voters && to->n_reachable < INVENTORY_VOTERS_MAX; i++) {
        if (voters[i] == participant->local->id ||
            (registry_is_connected(participant->registry, voters[i]) &&
             registry_recognizes(participant->registry, shard, voters[i]))) {
            to->reachable[to->n_reachable++] = (uint32_t)voters[i];
        }
    }
}

static void describe_peers(const struct participant *participant, struct inventory *to) {
    const struct config *config = participant->local->config;
    struct group_server members[LIMIT_NODES];
    for (unsigned i = 0, n = group_servers(shards_group(participant->shards, 0), members); i < n;
         i++) {
        to->directories[to->n_directories++] = (struct known_directory){
            (uint32_t)members[i].id, marks_directory(members[i].address), true};
    }
    for (unsigned i = 0; i < config->n_nodes; i++) {
        struct known_directory known = {.node = config->nodes[i].id};
        if (registry_is_connected(participant->registry, known.node)) {
            to->links[to->n_links++] = known.node;
        } else if (known_peers_get(registry_directories(participant->registry), known.node,
                                   &known.directory)) {
            to->directories[to->n_directories++] = known;
        }
    }
}

static bool is_root_rebased(const struct shards *shards) {
    return group_last_index(shards_group(shards, 0)) >= RESTORE_BASE_MIN;
}

static struct inventory *take_inventory(const struct participant *participant, uint64_t round) {
    struct shards *shards = participant->shards;
    struct inventory *to = mem_zalloc(1, sizeof *to);
    to->round = round;
    to->node = participant->local->id;
    to->directory = participant->local->identity.incarnation;
    to->ballot = participant->promised_ballot;
    to->wall_ms = clock_wall_ms();
    to->split_steps = slot_map_steps(shards_slots(shards));
    to->is_reader = participant->local->config->role == CONFIG_ROLE_READER;
    to->is_restored = is_root_rebased(shards);
    to->is_working = executor_is_working(participant->executor);
    const struct disk_usage *disk = disk_usage(participant->disk);
    to->free_bytes = disk->total_bytes > 0 || disk->is_low ? disk->free_bytes : UINT64_MAX;
    to->lacks_space = fences_lack_space(participant->fences) ||
                      (to->is_working && disk->is_low &&
                       clock_monotonic_ms() >= participant->obeyed_ms + SLOW_MS);
    if (participant->executed_ballot == participant->promised_ballot) {
        snprintf(to->failure, sizeof to->failure, "%s", executor_failure(participant->executor));
    }
    describe_peers(participant, to);
    to->n_shards = participant_has_data(participant) ? (uint16_t)shards_count(shards) : 0;
    for (unsigned i = 0; i < to->n_shards; i++) {
        describe_shard(participant, i, &to->shards[i]);
    }
    return to;
}

/* --- surveys ---------------------------------------------------------------------------------- */

static void remove_if_present(const struct participant *participant, const char *path) {
    if (files_exists(path, "")) {
        remove_file_async(participant->local->loop, path);
    }
}

static void remove_staged(const struct participant *participant) {
    for (unsigned i = 0; i < shards_count(participant->shards); i++) {
        char *path = machine_staged_path(participant->local->config->data_dir, i);
        char *corrupt = files_path_with_suffix(path, STAGED_CORRUPT_SUFFIX);
        remove_if_present(participant, path);
        remove_if_present(participant, corrupt);
        mem_free(corrupt);
        mem_free(path);
    }
}

static enum earlier_recovery find_earlier_recovery(const struct participant *participant) {
    if (fences_list(participant->fences)->cluster_id != 0) {
        return EARLIER_RECOVERY_ONLINE;
    }
    return is_root_rebased(participant->shards) ? EARLIER_RECOVERY_OFFLINE : EARLIER_RECOVERY_NONE;
}

/* Returns false while a log is being read. A stored child has a log too, so the scan runs again. */
static bool learn_local_splits(struct participant *participant) {
    if (!log_scanner_catch_up(participant->scanner)) {
        return false;
    }
    stored_children_learn(participant->local, participant->shards, participant->splitter,
                          find_earlier_recovery(participant), &participant->warned_ms);
    return log_scanner_catch_up(participant->scanner);
}

struct inventory *participant_answer(struct participant *participant, const struct survey *survey) {
    fences_add(participant->fences, &survey->fences);
    bool is_enforced = fences_are_enforced(participant->fences);
    bool can_explain = fences_lack_space(participant->fences);
    if ((!is_enforced && !can_explain) || participant->local->is_stopping) {
        return NULL;
    }
    /* The coordinator repeats the survey, and makes no plan until this node has answered. */
    if (survey->kind < SURVEY_RECOVER && participant_has_data(participant) &&
        !learn_local_splits(participant)) {
        return NULL;
    }
    if (is_enforced && survey->kind == SURVEY_FENCE &&
        survey->ballot > participant->promised_ballot) {
        participant->promised_ballot = survey->ballot;
    }
    if (survey->kind == SURVEY_RECOVER && survey->ballot == participant->promised_ballot) {
        participant->ordered_ms = clock_monotonic_ms();
        if (participant->executed_ballot != survey->ballot &&
            !executor_is_working(participant->executor)) {
            participant->executed_ballot = survey->ballot;
            participant->obeyed_ms = participant->ordered_ms;
            executor_start(participant->executor, survey);
        }
    }
    struct inventory *inventory = take_inventory(participant, survey->round);
    inventory->knows_bad_entries = survey->knows_bad_entries;
    verifier_answer(participant->verifier, survey, inventory);
    if (survey->kind == SURVEY_CLEAN_UP && survey->ballot >= participant->promised_ballot) {
        remove_staged(participant);
    }
    return inventory;
}

bool participant_receive(struct participant *participant, uint64_t from, struct slice header) {
    struct survey *survey = mem_alloc(sizeof *survey);
    bool is_valid = survey_decode(header, survey);
    struct inventory *inventory = is_valid ? participant_answer(participant, survey) : NULL;
    if (inventory != NULL) {
        struct buffer reply = {0};
        splitter_send_split_list(participant->splitter,
                                 from); /* Both end up with the longer list. */
        inventory_encode(inventory, &reply);
        registry_send(participant->registry, from, PEER_MESSAGE_INVENTORY, &reply);
    }
    mem_free(inventory);
    mem_free(survey);
    return is_valid;
}

/* --- affected projects ------------------------------------------------------------------------ */

static void write_projects(const struct slot_map *slots, uint64_t shard, struct slice names,
                           struct buffer *out) {
    struct buffer items = {0};
    size_t n = 0;
    for (struct reader reader = reader_make(names); reader.rest.size > 0;) {
        struct slice name = reader_bytes(&reader);
        if (project_name_has_trait(name, KIND_LISTED) &&
            slot_map_owner(slots, project_slot(name)) == shard) {
            resp_write_bulk(&items, name);
            n++;
        }
    }
    resp_write_array(out, n);
    buffer_append_slice(out, buffer_slice(&items));
    buffer_free(&items);
}

/* The router cannot read a staged copy or a learner, so this reads the database file. */
enum error_code participant_list_projects(struct participant *participant,
                                          const struct recover_request *request, struct buffer *out,
                                          struct error *error) {
    struct shards *shards = participant->shards;
    if (request->holder >= shards_count(shards)) {
        return REFUSE(error, REASON_UNKNOWN_SHARD, .shard = request->holder,
                      .total = shards_count(shards));
    }
    unsigned holder = (unsigned)request->holder;
    struct shard *replica = shards_get(shards, holder);
    bool needs_flush = replica->state.flushed_index < replica->state.applied_index &&
                       !shard_cannot_write_files(replica) && !shard_is_halted(replica);
    if (!request->is_staged && (needs_flush || replica->is_replacing)) {
        shard_flush(replica);
        return REFUSE(error, REASON_RECOVERY_WAITING, .node = participant->local->id);
    }
    char *path = request->is_staged
                     ? machine_staged_path(participant->local->config->data_dir, holder)
                     : mem_strdup(shards_path(shards, holder).text);
    struct buffer names = {0};
    bool exists = files_exists(path, "");
    uint64_t cursor = exists ? request->cursor : 0;
    enum error_code code =
        exists ? machine_peek_projects(path, &cursor, &names, error) : ERROR_NONE;
    resp_write_array(out, 2);
    resp_write_integer(out, (int64_t)cursor);
    write_projects(shards_slots(shards), request->shard, buffer_slice(&names), out);
    buffer_free(&names);
    mem_free(path);
    return code;
}
