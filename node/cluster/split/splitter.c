#include "node/cluster/split/splitter.h"

#include <inttypes.h>

#include "base/checked.h"
#include "node/cluster/split/controller.h"
#include "node/router/forward.h"
#include "os/clock.h"

enum {
    AWAIT_PARENT_MS = 1000,   /* an empty child waits this long for its parent before it votes */
    AWAIT_FOLLOWER_MS = 3000, /* a child's leader waits this long before it sends snapshots */
    COMPACTION_PAUSE_MAX_MS =
        SPLIT_PREPARE_MAX_MS + 1000, /* compactions pause for at most this long */
    ISOLATIONS_MAX = 16,   /* Shards never merge, so tenants must not be able to create many. */
    MIN_SHARE_DIVISOR = 10 /* a split must separate at least a tenth of the shard */
};

/* A command that this node submits itself. `done` may be NULL, and is not called during shutdown.
 */
struct request {
    struct op op;
    bool is_in_flight;
    void (*done)(struct splitter *splitter, unsigned shard, const struct result *result);
};

struct splitter {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    struct locator *locator;
    struct observer *observer;
    struct archive *archive;
    struct router *router;
    struct slot_map *slots;
    struct shard_set pending; /* children that may still have to be created or started */
    unsigned planned;         /* the child of the latest plan */
    uint64_t planned_ms;
    struct request progress_report; /* reports progress to shard 0 */
    struct request plan;            /* finds the split point, and then plans the split */
    enum split_weight weight;       /* why the candidate was chosen */
    struct split_history history;
    uint64_t leader_ops[LIMIT_SHARDS]; /* router_leader_ops() at `leader_ops_at_ms` */
    uint64_t leader_ops_at_ms;
    unsigned n_peers_asked; /* selects the peer in ask_next_peer() */
};

struct splitter *splitter_new(const struct local_node *local, struct shards *shards,
                              struct registry *registry, struct locator *locator,
                              struct observer *observer, struct archive *archive,
                              struct router *router) {
    struct splitter *splitter = mem_zalloc(1, sizeof *splitter);
    splitter->local = local;
    splitter->shards = shards;
    splitter->registry = registry;
    splitter->locator = locator;
    splitter->observer = observer;
    splitter->archive = archive;
    splitter->router = router;
    splitter->slots = shards_slots(shards);
    splitter->history.started_ms = local->started_ms;
    return splitter;
}

uint64_t splitter_split_ms(const struct splitter *splitter, unsigned shard) {
    return splitter->history.split_ms[shard];
}

uint64_t splitter_planned_ms(const struct splitter *splitter, unsigned child) {
    return splitter->planned == child ? splitter->planned_ms : 0;
}

static void on_reply(struct op *op, struct result *result) {
    struct request *request = LIST_ENTRY(op, struct request, op);
    struct splitter *splitter = op->data;
    op_free_command(op);
    request->is_in_flight = false;
    if (request->done != NULL && !splitter->local->is_stopping) {
        request->done(splitter, op->shard, result);
    }
}

static struct buffer *open_request(struct splitter *splitter, struct request *request,
                                   unsigned shard, enum command_kind kind) {
    ASSERT(!request->is_in_flight);
    request->is_in_flight = true;
    request->op = (struct op){
        .shard = shard, .is_write = command_is_write(kind), .done = on_reply, .data = splitter};
    return &request->op.command;
}

static void submit(struct splitter *splitter, struct request *request, unsigned shard,
                   enum command_kind kind, const uint64_t *numbers, unsigned n) {
    const struct command command = {.kind = kind};
    command_encode_numbers(open_request(splitter, request, shard, kind), &command, numbers, n);
    router_submit(splitter->router, &request->op);
}

/* --- learning of splits ----------------------------------------------------------------------- */

static void register_child(struct splitter *splitter, unsigned child) {
    const struct split *split = slot_map_find_split(splitter->slots, child);
    uint64_t now_ms = clock_monotonic_ms();
    CHECKED_ASSERT(split->index != 0 && split->parent < child);
    shard_set_add(&splitter->pending, child);
    splitter->history.split_ms[child] = now_ms;
    splitter->history.split_ms[split->parent] = now_ms;
    registry_request_report(splitter->registry);
    shard_set_placed(shards_get(splitter->shards, child),
                     locator_map(splitter->locator)->is_enabled);
    archive_add_child(splitter->archive, child);
    locator_update_location(splitter->locator, child);
    say_info("a shard was split", "shard=%u child=%u slots=%u-%u index=%" PRIu64, split->parent,
             child, split->first, split->last, split->index);
}

static void open_children(struct splitter *splitter) {
    struct error error;
    slot_map_build_index(splitter->slots);
    while (shards_count(splitter->shards) < slot_map_shards(splitter->slots)) {
        if (shards_add(splitter->shards, &error) != ERROR_NONE) {
            assert_fatal("cannot open shard %u: %s", shards_count(splitter->shards), error.message);
        }
        register_child(splitter, shards_count(splitter->shards) - 1);
    }
}

void splitter_learn(struct splitter *splitter, const struct slot_map *list) {
    if (slot_map_merge(splitter->slots, list)) {
        open_children(splitter);
    }
}

bool splitter_record_split(struct splitter *splitter, unsigned child, uint64_t index) {
    const struct split *known = slot_map_find_split(splitter->slots, child);
    if (known != NULL && known->index == 0 && index != 0 && !splitter->local->is_closing) {
        struct split split = *known;
        split.index = index;
        (void)slot_map_record_split(splitter->slots, child, split);
        open_children(splitter);
    }
    return child < shards_count(splitter->shards);
}

void splitter_send_split_list(struct splitter *splitter, uint64_t to) {
    struct buffer list = {0};
    slot_map_encode(splitter->slots, &list);
    registry_send(splitter->registry, to, PEER_MESSAGE_SPLITS, &list);
}

bool splitter_receive(struct splitter *splitter, uint64_t from, struct slice list) {
    struct slot_map learned;
    if (!slot_map_decode(list, &learned)) {
        return false;
    }
    if (splitter->local->is_started) {
        splitter_learn(splitter, &learned);
    }
    if (learned.n_bootstrap_shards == splitter->slots->n_bootstrap_shards &&
        slot_map_steps(&learned) < slot_map_steps(splitter->slots)) {
        splitter_send_split_list(splitter, from);
    }
    slot_map_free(&learned);
    return true;
}

/* A node normally learns of splits from shard 0. While it hears no leader there, it compares its
 * list with one peer after another. */
static void ask_next_peer(struct splitter *splitter, const struct cluster_view *view) {
    for (unsigned i = 0; i < view->n_nodes; i++) {
        uint64_t id = view->nodes[splitter->n_peers_asked++ % view->n_nodes].id;
        if (id != view->self && view_node(view, id)->is_connected) {
            splitter_send_split_list(splitter, id);
            return;
        }
    }
}

/* Shard 0 is flushed after a split, because startup reads the splits from its database. */
void splitter_on_shard_event(struct splitter *splitter, unsigned shard) {
    struct shard *replica = shards_get(splitter->shards, shard);
    struct slot_map learned;
    if (splitter->local->is_closing || !shard_take_new_slots(replica, &learned)) {
        return;
    }
    splitter_learn(splitter, &learned);
    /* A replica that catches up can pass several splits between two calls. */
    for (unsigned child = learned.n_bootstrap_shards; child < slot_map_shards(&learned); child++) {
        if (slot_map_find_split(&learned, child)->parent == shard) {
            shard_set_add(&splitter->pending, child);
        }
    }
    const struct split *last = slot_map_find_split(&learned, slot_map_newest(&learned));
    if (shard == 0 && last != NULL && last->is_settled) {
        shard_flush(replica);
    }
    slot_map_free(&learned);
}

enum error_code splitter_open(struct splitter *splitter, struct error *error) {
    for (unsigned i = 0; i < slot_map_shards(splitter->slots); i++) {
        if (i == shards_count(splitter->shards) &&
            shards_add(splitter->shards, error) != ERROR_NONE) {
            return error->code;
        }
        const struct slot_map *learned = workers_initial_slots(shards_workers(splitter->shards), i);
        if (learned != NULL) {
            (void)slot_map_merge(splitter->slots, learned);
        }
        if (i >= splitter->local->config->shards) {
            shard_set_add(&splitter->pending, i);
        }
    }
    slot_map_build_index(splitter->slots);
    return ERROR_NONE;
}

/* --- creating children ------------------------------------------------------------------------ */

/* Whether the child has, or once had, a newer state than its parent could give it. */
static bool has_own_state(const struct splitter *splitter, unsigned child) {
    return splitter->local->identity.floors[child].index > 0 ||
           (child < shards_count(splitter->shards) &&
            shard_has_data(shards_get(splitter->shards, child)));
}

/* A replacement node may replay entries that refer to its predecessor with the same id. */
static bool config_has_this_node(const struct splitter *splitter, struct slice config) {
    char *address = group_config_address(config, splitter->local->id);
    bool is_named = address != NULL &&
                    marks_read_member(address).directory == splitter->local->identity.incarnation;
    mem_free(address);
    return is_named;
}

char *splitter_child_path(const struct splitter *splitter, struct slice entry,
                          struct slice config) {
    struct slot_map learned;
    if (!machine_read_split(entry, &learned)) {
        return NULL;
    }
    unsigned child = slot_map_newest(&learned);
    char *path = mem_strdup(shards_path(splitter->shards, child).text);
    bool is_opening = child < shards_count(splitter->shards) &&
                      shard_is_opening_child(shards_get(splitter->shards, child));
    const struct split *split = slot_map_find_split(&learned, child);
    const struct shard *parent = shards_get(splitter->shards, split != NULL ? split->parent : 0);
    bool is_wanted = parent->recovery.step == RECOVERY_APPLYING
                         ? shard_recovery_needs_child(parent, child)
                         : config_has_this_node(splitter, config);
    slot_map_free(&learned);
    if (is_opening || has_own_state(splitter, child) || machine_has_pending_child(path) ||
        !is_wanted) {
        mem_free(path);
        return NULL;
    }
    return path;
}

static void start_child(struct splitter *splitter, unsigned child, uint64_t now_ms) {
    const struct shard *shard = shards_get(splitter->shards, child);
    struct error error;
    if (group_start(shard->group, now_ms, shard->durable.applied_index, shard->durable.applied_term,
                    shard->durable.config_index, buffer_slice(&shard->durable_config),
                    &error) != ERROR_NONE) {
        assert_fatal("cannot start: %s", error.message);
    }
}

static bool parent_will_create(const struct splitter *splitter, unsigned child, uint64_t now_ms) {
    const struct split *split = slot_map_find_split(splitter->slots, child);
    const struct shard *parent = shards_get(splitter->shards, split->parent);
    return shard_has_data(parent) && parent->state.applied_index < split->index &&
           now_ms < splitter->history.split_ms[child] + AWAIT_PARENT_MS;
}

/* Returns false if the child has to be checked again later. */
static bool try_start_child(struct splitter *splitter, unsigned child, uint64_t now_ms) {
    struct shard *shard = shards_get(splitter->shards, child);
    struct shard *parent =
        shards_get(splitter->shards, slot_map_find_split(splitter->slots, child)->parent);
    const struct local_path file = shards_path(splitter->shards, child);
    const char *path = file.text;
    if (shard->is_replacing || shard_is_making_child(parent)) {
        return false;
    }
    if (shard_is_quarantined(shard)) {
        return false; /* The rebuild starts its group. */
    }
    if (!has_own_state(splitter, child) && machine_has_pending_child(path)) {
        return shard_open_child(shard, parent);
    }
    if (!has_own_state(splitter, child) && !group_is_started(shard->group) &&
        parent_will_create(splitter, child, now_ms)) {
        return false;
    }
    if (machine_has_pending_child(path)) {
        (void)machine_remove_pending_child(path, NULL); /* on failure, the next start retries */
    }
    if (!group_is_started(shard->group)) {
        start_child(splitter, child, now_ms);
    }
    return true;
}

void splitter_start_children(struct splitter *splitter) {
    SHARD_SET_EACH (child, &splitter->pending) {
        if (splitter->local->is_started && !splitter->local->is_closing &&
            try_start_child(splitter, child, clock_monotonic_ms())) {
            shard_set_remove(&splitter->pending, child);
            shards_set_active(splitter->shards, child, true);
        }
    }
}

/* --- the split in progress -------------------------------------------------------------------- */

bool splitter_may_send_snapshot(const struct splitter *splitter, unsigned shard, uint64_t index) {
    const struct split *split = slot_map_unsettled_split(splitter->slots);
    if (shard_is_at_recovery_point(shards_get(splitter->shards, shard))) {
        return true; /* The shard may have no voter until this snapshot arrives. */
    }
    if (split != NULL && shard == split->parent && split->index != 0 && index >= split->index) {
        return false;
    }
    bool is_newest = splitter->slots->n_splits > 0 && shard == shards_count(splitter->shards) - 1;
    return !is_newest ||
           clock_monotonic_ms() >= splitter->history.split_ms[shard] + AWAIT_FOLLOWER_MS;
}

bool splitter_is_imminent(const struct splitter *splitter) {
    const struct split *open = slot_map_unsettled_split(splitter->slots);
    return open != NULL && clock_monotonic_ms() < splitter->planned_ms + COMPACTION_PAUSE_MAX_MS &&
           shard_has_data(shards_get(splitter->shards, open->parent));
}

static void report_to_root(struct splitter *splitter) {
    const struct command command = {.kind = COMMAND_NOTE_SPLIT};
    struct request *progress_report = &splitter->progress_report;
    unsigned child = slot_map_newest(splitter->slots);
    const struct split *split = slot_map_find_split(splitter->slots, child);
    if (split->index == 0 ||
        shards_get(splitter->shards, 0)->state.split_steps >= slot_map_steps(splitter->slots) ||
        progress_report->is_in_flight ||
        (!shards_is_leader(splitter->shards, child) &&
         !shards_is_leader(splitter->shards, split->parent))) {
        return;
    }
    struct buffer list = {0};
    slot_map_encode(splitter->slots, &list);
    const struct slice arg = buffer_slice(&list);
    command_encode(open_request(splitter, progress_report, 0, command.kind), &command, &arg, 1);
    buffer_free(&list);
    router_submit(splitter->router, &progress_report->op);
}

static void advance(struct splitter *splitter, struct split split, uint64_t now_ms) {
    struct shard *parent = shards_get(splitter->shards, split.parent);
    unsigned child = slot_map_newest(splitter->slots);
    if (split.index == 0) {
        splitter->planned_ms = splitter->planned == child ? splitter->planned_ms : now_ms;
        splitter->planned = child;
        shard_prepare_split(parent);
    }
    enum split_step step =
        split_next_step(observer_capture(splitter->observer), splitter->planned_ms);
    split.is_settled = step == SPLIT_SETTLE;
    CHECKED_ASSERT(!split.is_settled ||
                   (split.index != 0 &&
                    group_commit_index(shards_group(splitter->shards, child)) > split.index));
    if (step == SPLIT_FLUSH) {
        shard_flush(parent);
    } else if (step == SPLIT_PROPOSE) {
        /* The child inherits the parent's members, so their configuration must be committed. */
        CHECKED_ASSERT(split.index == 0 && !group_has_pending_config(parent->group));
        shard_propose_split(parent, splitter->slots);
    } else if (step == SPLIT_SETTLE && slot_map_record_split(splitter->slots, child, split)) {
        slot_map_build_index(splitter->slots);
    }
}

void splitter_update(struct splitter *splitter, uint64_t now_ms) {
    SHARD_SET_EACH (i, shards_with_events(splitter->shards)) {
        splitter_on_shard_event(splitter, i); /* a tick may precede the end of the iteration */
    }
    if (splitter->slots->n_splits == 0) {
        return;
    }
    const struct split *open = slot_map_unsettled_split(splitter->slots);
    shards_update_budgets(splitter->shards);
    splitter_start_children(splitter);
    if (open != NULL) {
        advance(splitter, *open, now_ms);
    }
    report_to_root(splitter);
}

/* --- automatic splits ------------------------------------------------------------------------- */

static const char *const reasons[] = {
    [SPLIT_BY_BYTES] = "size", [SPLIT_BY_LOAD] = "load", [SPLIT_BY_PROJECTS] = "projects"};

static void on_planned(struct splitter *splitter, unsigned shard, const struct result *result) {
    (void)shard;
    if (result->kind == RESULT_INTEGER) {
        say_info("splitting a shard", "shard=%u child=%lld reason=%s", splitter->history.candidate,
                 (long long)result->integer, reasons[splitter->weight]);
    } else if (result->code == ERROR_TOOBIG) {
        say_warn("cannot split a shard", "shard=%u reason=%.*s", splitter->history.candidate,
                 (int)result->data.size, (const char *)result->data.data);
        splitter->history.rejected_ms[splitter->history.candidate] = clock_monotonic_ms();
    }
}

static unsigned count_isolations(const struct slot_map *slots) {
    unsigned n = 0;
    for (unsigned i = 0; i < slots->n_splits; i++) {
        n += slots->splits[i].first == slots->splits[i].last;
    }
    return n;
}

static void on_split_point(struct splitter *splitter, unsigned shard, const struct result *result) {
    if (result->kind != RESULT_INTEGERS) {
        return;
    }
    struct reader numbers = reader_make(buffer_slice(&result->data));
    uint64_t slot = reader_u64(&numbers);
    uint64_t lighter = reader_u64(&numbers);
    uint64_t all = reader_u64(&numbers);
    uint64_t costliest = reader_u64(&numbers);
    bool isolates = reader_u64(&numbers) > all / 2;
    if (lighter == 0 || (isolates ? count_isolations(splitter->slots) >= ISOLATIONS_MAX
                                  : lighter < all / MIN_SHARE_DIVISOR)) {
        say_info("split skipped: one project dominates the shard", "shard=%u reason=%s detail=%s",
                 shard, reasons[splitter->weight],
                 "a project cannot span shards, so a split would not help; `reason` is why it was "
                 "considered");
        splitter->history.rejected_ms[shard] = clock_monotonic_ms();
        return;
    }
    const uint64_t plan[] = {splitter->slots->n_bootstrap_shards, shards_count(splitter->shards),
                             shard, isolates ? costliest : slot,
                             isolates ? costliest : SLOT_COUNT - 1};
    splitter->plan.done = on_planned;
    submit(splitter, &splitter->plan, 0, COMMAND_PLAN_SPLIT, plan, 5);
}

/* Tracks which shard, if any, has had most of this node's operations since the last call. A shard
 * in which one project delays others counts as busier than all the rest. */
static void measure_load(struct splitter *splitter, uint64_t now_ms) {
    uint64_t all = 0;
    uint64_t most = 0;
    unsigned busiest = 0;
    for (unsigned i = 0; i < shards_count(splitter->shards); i++) {
        uint64_t leader_ops = router_leader_ops(splitter->router, i) - splitter->leader_ops[i];
        splitter->leader_ops[i] += leader_ops;
        if (most < UINT32_MAX && router_is_contended(splitter->router, i) &&
            count_isolations(splitter->slots) < ISOLATIONS_MAX) {
            leader_ops += UINT32_MAX;
        }
        all += leader_ops;
        busiest = leader_ops > most ? i : busiest;
        most = leader_ops > most ? leader_ops : most;
    }
    uint64_t least =
        splitter->local->config->shard_split_load * (now_ms - splitter->leader_ops_at_ms) / 1000;
    if (splitter->local->config->shard_split_load == 0 || most < least || 2 * most <= all ||
        busiest != splitter->history.busiest) {
        splitter->history.busiest_since_ms = now_ms;
    }
    splitter->history.busiest = busiest;
    splitter->leader_ops_at_ms = now_ms;
}

void splitter_check_for_splits(struct splitter *splitter, uint64_t now_ms) {
    struct split_history *history = &splitter->history;
    const struct cluster_view *view = observer_capture(splitter->observer);
    if (!view->has_root_leader_contact && !view->is_joining) {
        ask_next_peer(splitter, view);
    }
    measure_load(splitter, now_ms);
    if (!splitter->plan.is_in_flight &&
        split_choose(view, history, &history->candidate, &splitter->weight)) {
        const uint64_t weight = splitter->weight;
        splitter->plan.done = on_split_point;
        submit(splitter, &splitter->plan, history->candidate, COMMAND_SPLIT_POINT, &weight, 1);
    }
}
