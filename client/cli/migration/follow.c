#include "client/cli/migration/follow.h"

#include <inttypes.h>

#include "base/plural.h"
#include "client/cli/migration/copy.h"
#include "client/cli/migration/groups.h"
#include "client/cli/migration/replica.h"
#include "client/cli/migration/scan.h"
#include "client/cli/redis/redis_info.h"
#include "client/cli/transfer/import_eviction.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum { LISTEN_MS = 100, PAUSE_MIN_MS = 200, PAUSE_MAX_MS = 2000, STATUS_MS = 10000 };

struct round {
    size_t n_keys;
    uint64_t elapsed_ms;
};

/* Moves the names that the current node has reported into its element of `sets`. */
static int take_changes(struct migration *migration, void *sets) {
    struct redis_source *source = &migration->node->source;
    int code = migration_sync_feed(migration, NULL);
    ((struct key_set *)sets)[migration->node - migration->nodes.all] = source->changed;
    source->changed = (struct key_set){0};
    return code;
}

static int copy_names(struct migration *migration, void *names) {
    return copy_keys(migration, names);
}

/* The source does not report in which database a key has changed, so each name is looked up in all
 * of them. */
static int copy_changes(struct migration *migration, void *sets) {
    struct key_set *names = (struct key_set *)sets + (migration->node - migration->nodes.all);
    return names->count > 0 ? migration_each_database(migration, copy_names, names) : EXIT_OK;
}

/* Copies every write from before the call. */
static int run_round(struct migration *migration, struct round *round) {
    uint64_t began_ms = clock_monotonic_ms();
    struct key_set *sets = mem_zalloc(migration->nodes.count, sizeof *sets);
    size_t n_keys = 0;
    int code = migration_each_node(migration, take_changes, sets);
    for (size_t i = 0; i < migration->nodes.count; i++) {
        n_keys += sets[i].count;
    }
    code = code == EXIT_OK ? migration_check_nodes(migration) : code;
    code = code == EXIT_OK && n_keys > 0 ? scan_find_databases(migration) : code;
    code = code == EXIT_OK ? migration_each_node(migration, copy_changes, sets) : code;
    for (size_t i = 0; i < migration->nodes.count; i++) {
        key_set_free(&sets[i]);
    }
    mem_free(sets);
    *round = (struct round){n_keys, clock_monotonic_ms() - began_ms};
    return code;
}

static int listen_until(struct migration *migration, uint64_t until_ms) {
    int code = EXIT_OK;
    while (code == EXIT_OK && clock_monotonic_ms() < until_ms &&
           (migration->phase == PHASE_CUTOVER || !cli_interrupted)) {
        code = migration_listen(migration, LISTEN_MS);
    }
    return code;
}

/* The import has caught up once the rounds are short or have stopped getting shorter. */
static int catch_up(struct migration *migration, struct round *round) {
    int code = run_round(migration, round);
    for (uint64_t before_ms = UINT64_MAX; code == EXIT_OK && round->elapsed_ms > PAUSE_MIN_MS &&
                                          round->elapsed_ms < before_ms / 4 * 3;) {
        before_ms = round->elapsed_ms;
        code = run_round(migration, round);
    }
    return code;
}

/* Measures the rest of a cutover's work, and sets the time of the next status. */
static int print_status(struct migration *migration, uint64_t round_ms, uint64_t *next_ms) {
    char expected[UNITS_TEXT_SIZE];
    uint64_t began_ms = clock_monotonic_ms();
    int code = groups_copy(migration, true);
    uint64_t groups_ms = clock_monotonic_ms() - began_ms;
    uint64_t work_ms = round_ms + groups_ms, quiet_ms = (uint64_t)migration->quiet_ms;
    *next_ms = clock_monotonic_ms() + STATUS_MS + 10 * groups_ms;
    code = code == EXIT_OK ? migration_count_evictions(migration) : code;
    code = code == EXIT_OK ? replica_read_links(migration) : code;
    if (code == EXIT_OK) {
        size_t n_waiting = 0;
        replica_warn(migration);
        REDIS_NODES_EACH(node, &migration->nodes) {
            n_waiting += node->source.changed.count;
        }
        /* The user must know before the cutover, but may accept a cache that lacks some keys. */
        (void)import_eviction_report(migration->cli, &migration->evictions, false);
        cli_note(
            migration->cli, "%s copied, %zu waiting; a cutover would take about %s",
            COUNTED(migration->changes, "change"), n_waiting,
            units_format_duration((work_ms > quiet_ms ? work_ms : quiet_ms) + groups_ms, expected));
    }
    return code;
}

static int follow_until_signal(struct migration *migration, struct round round) {
    uint64_t status_ms = 0, slowest_ms = 0;
    migration->phase = PHASE_FOLLOW;
    int code = print_status(migration, round.elapsed_ms, &status_ms);
    if (code == EXIT_OK) {
        cli_note(migration->cli,
                 "caught up with %s, and following its changes. To switch: stop its writers, press "
                 "Ctrl-C here, and start your applications with invoke-kv",
                 migration->selection.url.label);
    }
    while (code == EXIT_OK && !cli_interrupted) {
        /* The pause spares the source. A round with many keys gets none, or the next would have
         * more. */
        uint64_t pause_ms = round.elapsed_ms < PAUSE_MAX_MS ? round.elapsed_ms : PAUSE_MAX_MS;
        code = listen_until(migration, round.n_keys > SOURCE_BATCH_KEYS
                                           ? 0
                                           : clock_monotonic_ms() + PAUSE_MIN_MS + pause_ms);
        code = code == EXIT_OK && !cli_interrupted ? run_round(migration, &round) : code;
        slowest_ms = round.elapsed_ms > slowest_ms ? round.elapsed_ms : slowest_ms;
        if (code == EXIT_OK && !cli_interrupted && clock_monotonic_ms() >= status_ms) {
            code = print_status(migration, slowest_ms, &status_ms);
            slowest_ms = 0;
        }
    }
    return code;
}

/* --- the cutover ------------------------------------------------------------------------------ */

/* Copies the remaining changes while the quiet period runs, and then those made during it. */
static int try_cutover(struct migration *migration, uint64_t until_ms) {
    uint64_t began_ms = clock_monotonic_ms();
    struct round round;
    key_set_free(&migration->late_keys);
    key_set_free(&migration->late_clients);
    int code = run_round(migration, &round);
    code = code == EXIT_OK ? groups_copy(migration, true) : code;
    /* Any write that advances a replica from here on is found by the last round. */
    code = code == EXIT_OK ? replica_read_links(migration) : code;
    if (code == EXIT_OK) {
        cli_note(migration->cli, "checking that %s receives no more writes",
                 migration->selection.url.label);
    }
    code =
        code == EXIT_OK ? listen_until(migration, began_ms + (uint64_t)migration->quiet_ms) : code;
    code = code == EXIT_OK ? replica_await_primaries(migration, until_ms) : code;
    migration->expects_quiet = true;
    code = code == EXIT_OK ? groups_copy(migration, false) : code;
    code = code == EXIT_OK ? run_round(migration, &round) : code;
    migration->expects_quiet = false;
    if (code == EXIT_OK && migration->late_keys.count > 0) {
        REDIS_NODES_EACH(node, &migration->nodes) {
            redis_source_writers(&node->source, (clock_monotonic_ms() - began_ms) / 1000 + 1,
                                 &migration->late_clients);
        }
    }
    return code;
}

void follow_report_writers(struct migration *migration, bool in_json) {
    names_report(migration->cli, &migration->late_keys, in_json ? "written_keys" : NULL,
                 "keys that are still being written include");
    names_report(migration->cli, &migration->late_clients, in_json ? "writers" : NULL,
                 "clients that may still be writing");
}

static int cut_over(struct migration *migration) {
    uint64_t until_ms = clock_monotonic_ms() + (uint64_t)migration->within_ms;
    migration->phase = PHASE_CUTOVER;
    int code = try_cutover(migration, until_ms);
    while (code == EXIT_OK && migration->late_keys.count > 0 && clock_monotonic_ms() < until_ms) {
        follow_report_writers(migration, false);
        cli_note(migration->cli, "waiting for these writes to stop; press Ctrl-C again to give up");
        code = try_cutover(migration, until_ms);
    }
    return code;
}

int follow_source(struct migration *migration) {
    struct round round = {0};
    int code = catch_up(migration, &round);
    migration->n_failures = code == EXIT_OK ? 0 : migration->n_failures;
    code = code == EXIT_OK && migration_is_aborted(migration) ? EXIT_INTERRUPTED : code;
    if (code == EXIT_OK && migration->follows && !cli_interrupted) {
        code = follow_until_signal(migration, round);
    }
    return code == EXIT_OK ? cut_over(migration) : code;
}
