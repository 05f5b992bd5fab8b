#include "node/cluster/upgrade/upgrade.h"

#include <inttypes.h>

#include "base/checked.h"
#include "node/cluster/join/restore_base.h"
#include "node/cluster/upgrade/cluster_mode.h"
#include "node/cluster/upgrade/controller.h"
#include "node/cluster/upgrade/timer_file.h"
#include "node/process/release.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum {
    BOOTSTRAP_MS = 10000,        /* how long a new node waits for the first reports of its peers */
    SAVE_EVERY_MS = 60000,       /* a crash sets the timer back by at most this much */
    LEVEL_REQUEST_TTL_MS = 60000 /* this node's reports carry an operator's request for this long */
};

struct upgrade {
    struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    struct observer *observer;
    struct upgrade_timer timer;
    uint64_t counted_ms; /* when the timer was last advanced */
    uint64_t saved_ms;   /* the `known_ms` in the file */
    uint64_t requested_until_ms;
    uint64_t bootstrap_until_ms;
    unsigned seen_level;      /* the highest level that this process has used */
    unsigned announced_level; /* the highest level that an earlier process has logged */
    bool is_writing;          /* meanwhile, the thread pool owns `written` */
    struct upgrade_timer written;
    struct cluster_mode_keeper keeper;
};

static enum error_code write_timer(const struct local_node *local,
                                   const struct upgrade_timer *timer, struct error *error) {
    return upgrade_timer_save(local->config->data_dir, local->identity.boot, release_level(), timer,
                              error);
}

static void write_or_warn(const struct local_node *local, const struct upgrade_timer *timer) {
    struct error error = {0};
    if (write_timer(local, timer, &error) != ERROR_NONE) {
        say_warn("cannot save the upgrade timer", "reason=%s detail=%s", error.message,
                 "the countdown to automatic upgrade finalization may lose progress at a restart; "
                 "check the disk");
    }
}

struct upgrade_timer upgrade_resume_timer(const struct local_node *local) {
    struct upgrade_timer timer;
    struct error error = {0};
    if (upgrade_timer_load(local->config->data_dir, &local->identity, release_level(), &timer,
                           &error) != ERROR_NONE) {
        say_warn("cannot read the upgrade timer; restarting it", "reason=%s", error.message);
    }
    write_or_warn(local, &timer);
    return timer;
}

static bool is_level_7_due(void *data, unsigned shard) {
    const struct upgrade *upgrade = data;
    bool is_bootstrapping = upgrade_is_bootstrapping(upgrade);
    return upgrade_target(observer_capture(upgrade->observer), &upgrade->timer, is_bootstrapping,
                          shard) >= MACHINE_LEVEL_7;
}

struct upgrade *upgrade_new(struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct locator *locator,
                            struct observer *observer, struct upgrade_timer timer) {
    struct upgrade *upgrade = mem_zalloc(1, sizeof *upgrade);
    upgrade->local = local;
    upgrade->shards = shards;
    upgrade->registry = registry;
    upgrade->locator = locator;
    upgrade->observer = observer;
    upgrade->timer = timer;
    upgrade->saved_ms = timer.known_ms;
    upgrade->counted_ms = clock_monotonic_ms();
    upgrade->keeper =
        (struct cluster_mode_keeper){.shards = shards, .is_due = is_level_7_due, .data = upgrade};
    return upgrade;
}

void upgrade_set_announced_level(struct upgrade *upgrade, unsigned level) {
    upgrade->announced_level = level;
}

const struct upgrade_timer *upgrade_own_timer(const struct upgrade *upgrade) {
    return &upgrade->timer;
}

static void write_on_pool(void *data) {
    const struct upgrade *upgrade = data;
    write_or_warn(upgrade->local, &upgrade->written);
}

static void on_written(void *data) {
    ((struct upgrade *)data)->is_writing = false;
}

void upgrade_save(struct upgrade *upgrade) {
    if (!upgrade->is_writing && upgrade->saved_ms != upgrade->timer.known_ms) {
        upgrade->saved_ms = upgrade->timer.known_ms;
        upgrade->written = upgrade->timer;
        upgrade->is_writing = true;
        local_offload(upgrade->local, write_on_pool, on_written, upgrade);
    }
}

void upgrade_on_bootstrap(struct upgrade *upgrade) {
    upgrade->timer.known_ms = upgrade->saved_ms = UPGRADE_FOREVER;
    upgrade->bootstrap_until_ms = clock_monotonic_ms() + BOOTSTRAP_MS;
    write_or_warn(upgrade->local, &upgrade->timer);
    registry_request_report(upgrade->registry);
}

/* A setting that arrives during a write is adopted from the peer's next report. */
void upgrade_on_peer_timer(struct upgrade *upgrade, const struct upgrade_timer *timer) {
    if (upgrade_timer_is_newer(timer, &upgrade->timer) && !upgrade->is_writing) {
        upgrade->timer.after_ms = timer->after_ms;
        upgrade->timer.setting = timer->setting;
        upgrade->saved_ms = upgrade->timer.known_ms;
        write_or_warn(upgrade->local, &upgrade->timer);
    }
}

int64_t upgrade_finalizes_in_ms(const struct upgrade *upgrade) {
    bool is_final = locator_level(upgrade->locator) >= release_level();
    return is_final ? -1
                    : upgrade_remaining_ms(observer_capture(upgrade->observer), &upgrade->timer);
}

bool upgrade_is_bootstrapping(const struct upgrade *upgrade) {
    if (!upgrade->local->is_started || upgrade->timer.known_ms != UPGRADE_FOREVER ||
        upgrade->seen_level >= release_level()) {
        return false;
    }
    int64_t rises_ms = upgrade_finalizes_in_ms(upgrade);
    return rises_ms == 0 || (rises_ms > 0 && clock_monotonic_ms() < upgrade->bootstrap_until_ms);
}

bool upgrade_is_automatic(const struct upgrade *upgrade) {
    const struct config *config = upgrade->local->config;
    if (upgrade->timer.known_ms != UPGRADE_FOREVER || upgrade->seen_level >= release_level()) {
        return false;
    }
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        const struct peer_record *peer = registry_get(upgrade->registry, id);
        if ((peer->has_handshake && peer->handshake.level < release_level()) ||
            (peer->report.size > 0 && peer->timer.known_ms != UPGRADE_FOREVER)) {
            return false;
        }
    }
    return true;
}

static void advance_timer(struct upgrade *upgrade, uint64_t now_ms) {
    unsigned used = locator_level(upgrade->locator);
    uint64_t passed_ms = now_ms - upgrade->counted_ms;
    upgrade->counted_ms = now_ms;
    if (used > upgrade->seen_level) {
        if (used > upgrade->announced_level) {
            say_info("feature level enabled", "feature_level=%u", used);
        }
        upgrade->seen_level = used;
        registry_request_report(upgrade->registry);
    }
    if (used >= release_level()) {
        upgrade->timer.ordered = 0;
        return;
    }
    if (now_ms >= upgrade->requested_until_ms) {
        upgrade->timer.ordered = 0;
    }
    if (upgrade->timer.known_ms != UPGRADE_FOREVER) {
        upgrade->timer.known_ms += passed_ms;
    }
    if (upgrade->timer.known_ms >= upgrade->saved_ms + SAVE_EVERY_MS) {
        upgrade_save(upgrade);
    }
}

/* Whether the shard may have projects to which an earlier release has shown a slot map. A restored
 * cluster finalizes like a new one, but its projects are as old as its backup. */
static bool has_cluster_mode_to_keep(const struct upgrade *upgrade, const struct shard *shard) {
    return shard->state.level < MACHINE_LEVEL_7 && upgrade->local->config->cluster_enabled &&
           (shard->state.applied_index >= RESTORE_BASE_MIN || !upgrade_is_automatic(upgrade));
}

/* A member that lacks the level could not apply the shard's log any further. Only read replicas
 * and fenced members may be absent. */
static bool members_support(const struct cluster_view *view, unsigned shard, unsigned level) {
    VIEW_EACH_MEMBER(member, view, shard) {
        const struct view_node *node = view_node(view, member->id);
        bool may_be_absent = node->is_reader || view_member(view, 0, member->id)->is_fenced;
        if (node->is_connected ? node->handshake.level < level : !may_be_absent) {
            return false;
        }
    }
    return level <= release_level();
}

void upgrade_update(struct upgrade *upgrade, uint64_t now_ms) {
    advance_timer(upgrade, now_ms);
    bool is_bootstrapping = upgrade_is_bootstrapping(upgrade);
    const struct cluster_view *view = observer_capture(upgrade->observer);
    for (unsigned i = 0; i < view->n_shards; i++) {
        struct shard *shard = shards_get(upgrade->shards, i);
        unsigned target = upgrade_target(view, &upgrade->timer, is_bootstrapping, i);
        CHECKED_ASSERT(target <= shard->state.level || members_support(view, i, target));
        bool keeps = target >= MACHINE_LEVEL_7 && has_cluster_mode_to_keep(upgrade, shard);
        cluster_mode_update(&upgrade->keeper, i, keeps && shard->state.level == MACHINE_LEVEL_6);
        shard_raise_level(shard, keeps ? MACHINE_LEVEL_6 : target);
    }
}

void upgrade_tick(struct upgrade *upgrade) {
    cluster_mode_tick(&upgrade->keeper);
}

/* --- CLUSTER LEVEL ---------------------------------------------------------------------------- */

static enum error_code set_delay(struct upgrade *upgrade, uint64_t after_ms, struct error *error) {
    struct upgrade_timer timer = upgrade->timer;
    if (upgrade->is_writing) {
        return error_set(
            error, ERROR_BUSY,
            "cannot change the upgrade delay while the upgrade timer is being saved; try again");
    }
    timer.after_ms = after_ms < UPGRADE_FOREVER ? after_ms : UPGRADE_FOREVER;
    timer.setting++;
    enum error_code code = write_timer(upgrade->local, &timer, error);
    if (code == ERROR_NONE) {
        upgrade->timer = timer;
        upgrade->saved_ms = timer.known_ms;
        registry_request_report(upgrade->registry);
    }
    return code;
}

static enum error_code request_level(struct upgrade *upgrade, uint64_t level, struct error *error) {
    const struct cluster_view *view = observer_capture(upgrade->observer);
    enum error_code code = upgrade_check(view, level, error);
    if (code == ERROR_NONE && level > view->level) {
        say_info("feature level requested", "feature_level=%" PRIu64, level);
        upgrade->timer.ordered = (unsigned)level;
        upgrade->requested_until_ms = view->now_ms + LEVEL_REQUEST_TTL_MS;
        registry_request_report(upgrade->registry);
    }
    return code;
}

static void show(const struct upgrade *upgrade, struct buffer *out, int version) {
    const struct cluster_view *view = observer_capture(upgrade->observer);
    uint64_t after_ms = upgrade->timer.after_ms;
    resp_write_map(out, 5, version);
    resp_write_number_field(out, "level", view->level);
    resp_write_number_field(out, "newest", release_level());
    resp_write_bulk(out, slice_of("rises_in_ms"));
    resp_write_integer(out, upgrade_remaining_ms(view, &upgrade->timer));
    resp_write_bulk(out, slice_of("after_ms"));
    resp_write_integer(out, after_ms == UPGRADE_FOREVER ? -1 : (int64_t)after_ms);
    resp_write_array_field(out, "members", view->shards[0].n_members);
    VIEW_EACH_MEMBER(member, view, 0) {
        resp_write_map(out, 3, version);
        resp_write_number_field(out, "id", member->id);
        resp_write_number_field(out, "knows", view_supported_level(view, member->id));
        resp_write_text_field(out, "release", view_node(view, member->id)->handshake.release);
    }
}

enum error_code upgrade_command(struct upgrade *upgrade, const struct level_request *request,
                                struct buffer *out, int version, struct error *error) {
    if (request->kind == LEVEL_SHOW) {
        show(upgrade, out, version);
        return ERROR_NONE;
    }
    enum error_code code = request->kind == LEVEL_RAISE
                               ? request_level(upgrade, request->level, error)
                               : set_delay(upgrade, request->after_ms, error);
    if (code == ERROR_NONE) {
        resp_write_simple(out, "OK");
    }
    return code;
}
