#include "client/cli/migration/follow.h"

#include <inttypes.h>

#include "base/plural.h"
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

/* Fails if the source may have changed without naming the keys. */
static int check_feed(struct migration *migration) {
    struct redis_source *source = &migration->source;
    uint64_t before = migration->n_flushes;
    migration->n_flushes = redis_source_count_flushes(source);
    if (source->was_flushed || migration->n_flushes > before) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s: FLUSHALL, FLUSHDB or SWAPDB ran during the import, so the changed "
                        "keys are unknown",
                        migration->url.label);
    }
    if (source->uses_notifications && migration->notifications.mode != NOTIFICATIONS_ASSUME &&
        !redis_source_notifies(source)) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s no longer sends keyspace notifications", migration->url.label);
    }
    return EXIT_OK;
}

/* Copies every write from before the call. The source does not report in which database a key has
 * changed, so each name is looked up in all of them. A name that a database lacks is deleted in the
 * project only if the import has copied it from that database. */
static int run_round(struct migration *migration, struct round *round) {
    struct error error = {0};
    uint64_t began_ms = clock_monotonic_ms();
    if (redis_source_sync(&migration->source, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    struct key_set names = migration->source.changed;
    migration->source.changed = (struct key_set){0};
    int code = check_feed(migration);
    code = code == EXIT_OK && names.count > 0 ? scan_find_databases(migration) : code;
    for (unsigned database = 0; database < LIMIT_DATABASES && names.count > 0; database++) {
        if (code == EXIT_OK && (migration->databases >> database & 1) != 0) {
            code = migration_select(migration, database);
            code = code == EXIT_OK ? migration_copy(migration, &names) : code;
        }
    }
    *round = (struct round){names.count, clock_monotonic_ms() - began_ms};
    key_set_free(&names);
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
    int code = migration_copy_groups(migration, true);
    uint64_t groups_ms = clock_monotonic_ms() - began_ms;
    uint64_t work_ms = round_ms + groups_ms, quiet_ms = (uint64_t)migration->quiet_ms;
    *next_ms = clock_monotonic_ms() + STATUS_MS + 10 * groups_ms;
    code = code == EXIT_OK ? migration_count_evictions(migration) : code;
    if (code == EXIT_OK) {
        /* The user must know before the cutover, but may accept a cache that lacks some keys. */
        (void)import_eviction_report(migration->cli, &migration->evictions, false);
        cli_note(
            migration->cli, "%s copied, %zu waiting; a cutover would take about %s",
            COUNTED(migration->changes, "change"), migration->source.changed.count,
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
                 migration->url.label);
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
static int try_cutover(struct migration *migration) {
    uint64_t began_ms = clock_monotonic_ms();
    struct round round;
    key_set_free(&migration->late_keys);
    key_set_free(&migration->late_clients);
    int code = run_round(migration, &round);
    code = code == EXIT_OK ? migration_copy_groups(migration, true) : code;
    if (code == EXIT_OK) {
        cli_note(migration->cli, "checking that %s receives no more writes", migration->url.label);
    }
    code =
        code == EXIT_OK ? listen_until(migration, began_ms + (uint64_t)migration->quiet_ms) : code;
    migration->expects_quiet = true;
    code = code == EXIT_OK ? migration_copy_groups(migration, false) : code;
    code = code == EXIT_OK ? run_round(migration, &round) : code;
    migration->expects_quiet = false;
    if (code == EXIT_OK && migration->late_keys.count > 0) {
        redis_source_writers(&migration->source, (clock_monotonic_ms() - began_ms) / 1000 + 1,
                             &migration->late_clients);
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
    int code = try_cutover(migration);
    while (code == EXIT_OK && migration->late_keys.count > 0 && clock_monotonic_ms() < until_ms) {
        follow_report_writers(migration, false);
        cli_note(migration->cli, "waiting for these writes to stop; press Ctrl-C again to give up");
        code = try_cutover(migration);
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
