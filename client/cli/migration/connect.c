#include "client/cli/migration/connect.h"

#include "base/plural.h"
#include "client/cli/migration/replica.h"
#include "client/cli/migration/scan.h"
#include "client/cli/migration/source_options.h"
#include "client/cli/redis/redis_info.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum { RETRY_MS = 250, FAILURES_MAX = 10 };

static enum error_code open_nodes(struct migration *migration, const struct redis_url *seed,
                                  struct error *error) {
    redis_nodes_close(&migration->nodes);
    enum error_code code = redis_nodes_open(&migration->nodes, &migration->selection, seed, error);
    migration->node = migration->nodes.all;
    return code;
}

int connect_source(struct migration *migration) {
    const struct redis_url *url = &migration->selection.url;
    struct error error = {0};
    if (open_nodes(migration, url, &error) != ERROR_NONE) {
        return source_fail(migration->cli, url->label, &error);
    }
    size_t count = migration->nodes.count;
    int code = replica_read_links(migration);
    if (migration->nodes.owners != NULL) {
        cli_note(migration->cli, "%s belongs to a Redis Cluster: reading its %zu %s", url->label,
                 count, plural(count, "primary", "primaries"));
    } else if (migration->node->link.state == LINK_UP) {
        cli_note(
            migration->cli,
            "%s is a replica: changes that it has not received from its primary are not copied",
            url->label);
    }
    if (migration->nodes.is_cluster && migration->selection.is_single_node &&
        migration->keyv_converter.kind != KEYV_NONE) {
        cli_note(migration->cli,
                 "warning: with --single-node, conflicts with the keys of other primaries are not "
                 "detected");
    }
    replica_warn(migration);
    return code == EXIT_OK ? scan_find_databases(migration) : code;
}

/* --- changes ---------------------------------------------------------------------------------- */

static enum error_code open_feeds(struct migration *migration, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < migration->nodes.count && code == ERROR_NONE; i++) {
        struct redis_node *node = migration->node = &migration->nodes.all[i];
        node->n_flushes = redis_source_count_flushes(&node->source);
        code = redis_source_follow(&node->source, &node->url, &migration->notifications, error);
    }
    return code;
}

static const char *feed_advice(const struct migration *migration, const struct error *error) {
    if (slice_has_prefix(slice_of(error->message), "NOPERM")) {
        return "Grant the user the channel and commands of change tracking: ACL SETUSER NAME "
               "&__redis__:invalidate +subscribe +ping +client|id +client|tracking";
    }
    switch (migration->notifications.mode) {
    case NOTIFICATIONS_CHECK:
        return "Without CLIENT TRACKING, notify-keyspace-events must include EA. Pass "
               "--notifications enable to set it during the import, or set it yourself and pass "
               "--notifications assume";
    case NOTIFICATIONS_ENABLE:
        return "The server also refuses CONFIG or PSUBSCRIBE. Permit PSUBSCRIBE, set "
               "notify-keyspace-events to EA yourself, and pass --notifications assume";
    default:
        return "Permit PSUBSCRIBE to the channels __keyevent@*__:* and __keyspace@*__:*";
    }
}

int connect_feeds(struct migration *migration) {
    struct error error = {0};
    enum error_code result = open_feeds(migration, &error);
    const char *label = migration->node->url.label;
    if (result != ERROR_NONE && result != ERROR_GENERIC) {
        return migration_fail(migration, &error);
    }
    migration->is_untracked = result != ERROR_NONE;
    if (migration->is_untracked && migration->follows) {
        return cli_fail(migration->cli, EXIT_REFUSED,
                        "cannot follow the changes of %s (%s). %s. Otherwise stop its writers, and "
                        "copy it with --until-caught-up",
                        label, error.message, feed_advice(migration, &error));
    }
    if (migration->is_untracked) {
        cli_note(migration->cli,
                 "cannot follow the changes of %s (%s): do not write to it during the import",
                 label, error.message);
    } else if (migration->node->source.uses_notifications) {
        cli_note(migration->cli,
                 "%s does not support change tracking: using keyspace notifications", label);
    }
    return EXIT_OK;
}

void connect_restore_settings(const struct migration *migration) {
    for (size_t i = 0; i < migration->notifications.n_changed; i++) {
        const struct changed_setting *setting = &migration->notifications.changed[i];
        if (!redis_restore_notifications(setting)) {
            cli_note(migration->cli,
                     "warning: cannot set notify-keyspace-events of %s back to '%s'",
                     setting->url.label, setting->original);
        }
    }
}

/* --- reconnecting ----------------------------------------------------------------------------- */

/* An import that has never written anything probably has a wrong address. */
bool connect_may_retry(const struct migration *migration, int code) {
    bool has_written = migration->phase > PHASE_SCAN || migration->state.count > 0 ||
                       migration->loader.next_piece > 0 || migration->n_failures > 0;
    bool was_flushed = false;
    REDIS_NODES_EACH(node, &migration->nodes) {
        was_flushed |= node->source.was_flushed;
    }
    return (code == EXIT_UNREACHABLE || code == EXIT_OUTCOME_UNKNOWN) &&
           (redis_nodes_are_lost(&migration->nodes) ||
            (migration->runner.base.has_failed && has_written)) &&
           migration_is_tracking(migration) && !was_flushed && migration->n_failures < FAILURES_MAX;
}

static bool try_to_connect(struct migration *migration, const struct redis_url *seed,
                           struct error *error) {
    const ikv_bytes probe = ikv_text("DBSIZE");
    int result = ikv_command(migration->cli->project, 1, &probe, 0, NULL);
    if (result != IKV_OK) {
        error_set(error, ERROR_IO, "the cluster: %s", ikv_strerror(result));
        return false;
    }
    migration->runner.base.has_failed = false;
    return open_nodes(migration, seed, error) == ERROR_NONE &&
           open_feeds(migration, error) == ERROR_NONE;
}

/* The node in the URL may be gone for good, so the former primaries are asked in turn too. */
static int wait_for_nodes(struct migration *migration, const struct redis_nodes *former) {
    struct error error = {0};
    uint64_t until_ms = clock_monotonic_ms() + (uint64_t)migration->reconnect_ms;
    for (size_t i = 0;; i = (i + 1) % (former->count + 1)) {
        if (try_to_connect(migration, i == 0 ? &migration->selection.url : &former->all[i - 1].url,
                           &error)) {
            return EXIT_OK;
        }
        if ((cli_interrupted && i == former->count) || clock_monotonic_ms() >= until_ms) {
            return cli_fail(migration->cli, EXIT_UNREACHABLE, "cannot reconnect: %s",
                            error.message);
        }
        clock_sleep_ms(RETRY_MS);
    }
}

/* After a restart without persistence, the project has the only copy of a node's keys. */
static int check_survival(const struct migration *migration, const struct redis_node *former) {
    const struct redis_node *successor = redis_nodes_owner(&migration->nodes, former->slot);
    bool is_running = false;
    REDIS_NODES_EACH(node, &migration->nodes) {
        is_running |= former->run_id[0] != '\0' && strcmp(node->run_id, former->run_id) == 0;
    }
    if (is_running || 2 * successor->n_keys >= former->n_keys) {
        return EXIT_OK;
    }
    return cli_fail(migration->cli, EXIT_REFUSED,
                    "%s has come back with %" PRIu64
                    " of its %s; the import stops so that the project keeps its copy",
                    successor->url.label, successor->n_keys, COUNTED(former->n_keys, "key"));
}

int connect_again(struct migration *migration) {
    struct redis_nodes former = migration->nodes;
    char limit[UNITS_TEXT_SIZE];
    REDIS_NODES_EACH(node, &former) {
        redis_source_close(&node->source);
    }
    migration->nodes = (struct redis_nodes){0};
    migration->n_failures++;
    cli_note(migration->cli, "reconnecting for up to %s; do not switch yet",
             units_format_duration((uint64_t)migration->reconnect_ms, limit));
    int code = wait_for_nodes(migration, &former);
    code = code == EXIT_OK ? scan_find_databases(migration) : code;
    for (size_t i = 0; i < former.count && code == EXIT_OK; i++) {
        code = check_survival(migration, &former.all[i]);
    }
    redis_nodes_close(&former);
    return code == EXIT_OK ? loader_clean_up(&migration->loader) : code;
}
