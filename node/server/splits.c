/* What this node knows of splits, and does for them. All that it learns is true for ever, so it
 * takes the word of whoever tells first: a replica of its own, shard 0, or another node's answer.
 */
#include "node/server/splits.h"

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/file/file_cache.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/descriptors.h"
#include "node/server/marks.h"
#include "node/server/parts.h"
#include "node/server/places.h"

enum {
    BLANK_MS = 1000,       /* a child waits so long for its parent's replica before it votes */
    OWN_BIRTH_MS = 3000,   /* and its leader so long for the followers' */
    AHEAD_LEAST_MS = 100,  /* for all replicas of a parent to commit what has gathered, ... */
    AHEAD_MOST_MS = 2000,  /* ... however much comes meanwhile, ... */
    AHEAD_BYTES = 1 << 20, /* ... so that no more than this is left for the pause */
    MANY_FILES_BYTES = 256 << 20,  /* all replicas get the most time to open them for the child */
    CALM_MS = AHEAD_MOST_MS + 1000 /* merges wait no longer */
};

/* --- asking shards ---------------------------------------------------------------------------- */

static void answered(struct op *op, struct result *result) {
    struct server_question *question = LIST_ENTRY(op, struct server_question, op);
    struct server *server = op->data;
    op_free_command(op);
    question->is_open = false;
    if (question->done != NULL && !server->stopping) {
        question->done(server, op->shard, result);
    }
}

static struct buffer *open_question(struct server *server, struct server_question *question,
                                    unsigned shard, enum command_kind kind) {
    ASSERT(!question->is_open);
    question->is_open = true;
    question->op = (struct op){
        .shard = shard, .is_write = command_is_write(kind), .done = answered, .data = server};
    return &question->op.command;
}

void server_ask(struct server *server, struct server_question *question, unsigned shard,
                enum command_kind kind, const uint64_t *numbers, unsigned n) {
    const struct command command = {.kind = kind};
    command_encode_numbers(open_question(server, question, shard, kind), &command, numbers, n);
    router_submit(server->router, &question->op);
}

/* --- learning --------------------------------------------------------------------------------- */

static void note_child(struct server *server, unsigned child) {
    const struct split *split = slot_map_split(&server->slots, child);
    uint64_t now_ms = server_now(server);
    shard_set_add(&server->splits.unborn, child);
    server->splits.changed_ms[child] = now_ms;
    server->splits.changed_ms[split->parent] = now_ms;
    server->health.told_ms = 0;
    server->shards[child].is_placed = server->places.is_placed;
    server_archive_child(server, child);
    server_locate(server, child);
    say_info("a shard was split", "shard=%u child=%u slots=%u-%u index=%llu", split->parent, child,
             split->first, split->last, (unsigned long long)split->index);
}

static void take_up_shards(struct server *server) {
    struct error error;
    slot_map_index(&server->slots);
    while (server->n_shards < slot_map_shards(&server->slots)) {
        if (server_add_shard(server, &error) != ERROR_NONE) {
            assert_fatal("cannot open shard %u: %s", server->n_shards, error.message);
        }
        note_child(server, server->n_shards - 1);
    }
}

bool server_learn_split(struct server *server, unsigned child, uint64_t index) {
    const struct split *known = slot_map_split(&server->slots, child);
    if (known != NULL && known->index == 0 && index != 0 && !server->closing) {
        struct split split = *known;
        split.index = index;
        (void)slot_map_note(&server->slots, child, split);
        take_up_shards(server);
    }
    return child < server->n_shards;
}

void server_tell_splits(struct server *server, uint64_t to) {
    struct buffer list = {0};
    slot_map_encode(&server->slots, &list);
    struct peer_message message = {.type = PEER_MESSAGE_SPLITS, .header = buffer_slice(&list)};
    (void)peers_send(server->peers, to, PEER_PRIORITY_NORMAL, &message);
    buffer_free(&list);
}

bool server_receive_splits(struct server *server, struct slice list) {
    struct slot_map told;
    if (!slot_map_decode(list, &told)) {
        return false;
    }
    if (server->started && slot_map_join(&server->slots, &told)) {
        take_up_shards(server);
    }
    slot_map_free(&told);
    return true;
}

/* Shard 0 is where a start finds them. */
void server_learn_splits(struct server *server, unsigned shard) {
    struct shard *replica = &server->shards[shard];
    struct slot_map told;
    if (replica->split.news.size == 0 || server->closing) {
        return;
    }
    bool is_sound = slot_map_decode(buffer_slice(&replica->split.news), &told);
    ASSERT(is_sound);
    buffer_free(&replica->split.news);
    if (slot_map_join(&server->slots, &told)) {
        take_up_shards(server);
    }
    const struct split *last = slot_map_split(&told, slot_map_newest(&told));
    if (last != NULL && last->parent == shard && last->index != 0) {
        shard_set_add(&server->splits.unborn, slot_map_newest(&told));
    }
    if (shard == 0 && last != NULL && last->is_settled) {
        shard_commit(replica);
    }
    slot_map_free(&told);
}

enum error_code server_open_splits(struct server *server, struct error *error) {
    for (unsigned i = 0; i < slot_map_shards(&server->slots); i++) {
        if (i == server->n_shards && server_add_shard(server, error) != ERROR_NONE) {
            return error->code;
        }
        const struct slot_map *told = workers_initial_slots(server->workers, i);
        if (told != NULL) {
            (void)slot_map_join(&server->slots, told);
        }
        if (i >= server->config->shards) {
            shard_set_add(&server->splits.unborn, i);
        }
    }
    slot_map_index(&server->slots);
    server->splits.n_fed = server->n_shards;
    return ERROR_NONE;
}

/* --- births ----------------------------------------------------------------------------------- */

/* Its state is newer than what its parent can give it, or was. */
static bool has_lived(const struct server *server, unsigned child) {
    return server->identity.floors[child].index > 0 ||
           (child < server->n_shards && shard_has_anything(&server->shards[child]));
}

/* An earlier node of this id may be meant, when this one copies an old log. */
static bool names_this_node(const struct server *server, struct slice config) {
    char *address = group_config_address(config, server->config->node_id);
    bool is_named =
        address != NULL && marks_read_member(address).directory == server->identity.incarnation;
    mem_free(address);
    return is_named;
}

char *server_child_path(void *data, struct slice entry, struct slice config) {
    const struct server *server = data;
    struct slot_map told;
    if (!machine_read_split(entry, &told)) {
        return NULL;
    }
    unsigned child = slot_map_newest(&told);
    char *path = server_database_path(server, child);
    bool is_taken_up = child < server->n_shards && server->shards[child].is_being_born;
    slot_map_free(&told);
    if (is_taken_up || has_lived(server, child) || machine_is_born(path) ||
        !names_this_node(server, config)) {
        mem_free(path);
        return NULL;
    }
    return path;
}

static void start_child(struct server *server, unsigned child, uint64_t now_ms) {
    const struct shard *shard = &server->shards[child];
    struct error error;
    if (group_start(shard->group, now_ms, shard->durable.applied_index, shard->durable.applied_term,
                    shard->durable.config_index, buffer_slice(&shard->durable_config),
                    &error) != ERROR_NONE) {
        assert_fatal("cannot start: %s", error.message);
    }
}

static bool parent_is_on_its_way(const struct server *server, unsigned child, uint64_t now_ms) {
    const struct split *split = slot_map_split(&server->slots, child);
    const struct shard *parent = &server->shards[split->parent];
    return shard_has_anything(parent) && parent->state.applied_index < split->index &&
           now_ms < server->splits.changed_ms[child] + BLANK_MS;
}

/* False: it has to be looked at again. */
static bool see_to_child(struct server *server, unsigned child, uint64_t now_ms) {
    struct shard *shard = &server->shards[child];
    struct shard *parent = &server->shards[slot_map_split(&server->slots, child)->parent];
    const char *path = server->db_paths[child];
    if (shard->receiving_job || parent->split.is_making) {
        return false;
    }
    if (!has_lived(server, child) && machine_is_born(path)) {
        return shard_take_birth(shard, parent);
    }
    if (!has_lived(server, child) && !group_is_started(shard->group) &&
        parent_is_on_its_way(server, child, now_ms)) {
        return false;
    }
    if (machine_is_born(path)) {
        (void)machine_forget_birth(path, NULL); /* else the next start does */
    }
    if (!group_is_started(shard->group)) {
        start_child(server, child, now_ms);
    }
    return true;
}

void server_note_births(struct server *server) {
    SHARD_SET_EACH (child, &server->splits.unborn) {
        if (server->started && !server->closing &&
            see_to_child(server, child, server_now(server))) {
            shard_set_remove(&server->splits.unborn, child);
            shard_set_add(&server->present, child);
        }
    }
}

/* --- the split under way ---------------------------------------------------------------------- */

bool server_is_splitting(const struct server *server, unsigned shard) {
    const struct split *split = slot_map_open_split(&server->slots);
    if (split == NULL || split->index == 0) {
        return shard_has_proposed_split(&server->shards[shard]);
    }
    return shard == split->parent || shard == slot_map_newest(&server->slots);
}

bool server_may_send_state(const struct server *server, unsigned shard, uint64_t index) {
    const struct split *split = slot_map_open_split(&server->slots);
    if (split != NULL && shard == split->parent && split->index != 0 && index >= split->index) {
        return false;
    }
    bool is_newest = server->slots.n_splits > 0 && shard == server->n_shards - 1;
    return !is_newest || server_now(NULL) >= server->splits.changed_ms[shard] + OWN_BIRTH_MS;
}

static void prepare_parent(struct server *server, struct shard *parent, uint64_t now_ms) {
    struct server_splits *splits = &server->splits;
    if (splits->planned != slot_map_newest(&server->slots)) {
        splits->planned = slot_map_newest(&server->slots);
        splits->planned_ms = now_ms;
    }
    bool has_much = parent->state.uncommitted_bytes >= THRESHOLD(AHEAD_BYTES);
    bool is_slow =
        has_much || parent->is_committing || parent->room.file_bytes >= THRESHOLD(MANY_FILES_BYTES);
    uint64_t wait_ms = is_slow ? AHEAD_MOST_MS : AHEAD_LEAST_MS;
    shard_open_spares(parent);
    if (now_ms >= splits->planned_ms + wait_ms && shard_is_ready(parent) &&
        server_voters_are_identified(parent->group) && group_quorum_has_space(parent->group)) {
        shard_propose_split(parent, &server->slots);
    } else if (has_much) {
        shard_commit(parent);
    }
}

bool server_splits_soon(void *data) {
    const struct server *server = data;
    const struct split *open = slot_map_open_split(&server->slots);
    return open != NULL && server_now(NULL) < server->splits.planned_ms + CALM_MS &&
           shard_has_anything(&server->shards[open->parent]);
}

/* An entry of the child's own is committed: so a majority has its state. */
static void note_settled(struct server *server, const struct split *open) {
    unsigned child = slot_map_newest(&server->slots);
    struct split split = *open;
    split.is_settled = group_commit(server->groups[child]) > split.index;
    if (slot_map_note(&server->slots, child, split)) {
        slot_map_index(&server->slots);
    }
}

static bool leads(const struct server *server, unsigned shard) {
    return shard < server->n_shards && group_role(server->groups[shard]) == GROUP_LEADER;
}

static void tell_shard_0(struct server *server) {
    const struct command command = {.kind = COMMAND_NOTE_SPLIT};
    struct server_question *note = &server->splits.note;
    unsigned child = slot_map_newest(&server->slots);
    const struct split *split = slot_map_split(&server->slots, child);
    if (split->index == 0 ||
        server->shards[0].state.split_steps >= slot_map_steps(&server->slots) || note->is_open ||
        (!leads(server, child) && !leads(server, split->parent))) {
        return;
    }
    struct buffer list = {0};
    slot_map_encode(&server->slots, &list);
    const struct slice arg = buffer_slice(&list);
    command_encode(open_question(server, note, 0, command.kind), &command, &arg, 1);
    buffer_free(&list);
    router_submit(server->router, &note->op);
}

void server_update_splits(struct server *server, uint64_t now_ms) {
    SHARD_SET_EACH (i, &server->shards_with_events) {
        server_learn_splits(server, i); /* a tick may come before these are taken */
    }
    if (server->slots.n_splits == 0) {
        return;
    }
    const struct split *open = slot_map_open_split(&server->slots);
    server->rows_budget.n_machines = server->replay.shards;
    server->filters_budget.n_machines = server->replay.shards;
    file_cache_set_limit(server->file_cache, descriptors_for_file_cache(server->replay.shards));
    server_note_births(server);
    if (open != NULL && open->index == 0) {
        prepare_parent(server, &server->shards[open->parent], now_ms);
    } else if (open != NULL) {
        note_settled(server, open);
    }
    tell_shard_0(server);
}
