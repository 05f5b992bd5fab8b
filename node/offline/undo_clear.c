/* The offline half of `invoke-kv project undo-clear`. A first replay finds the clear and the keys
 * that have changed since (clear_search.h). A second one stops just before the clear, and the other
 * keys of that state are exported. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "backup/format/archive.h"
#include "base/mem.h"
#include "base/plural.h"
#include "base/redact.h"
#include "formats/transfer/export.h"
#include "node/offline/clear_search.h"
#include "node/offline/offline.h"
#include "node/offline/project.h"
#include "node/offline/shard_check.h"
#include "node/offline/until.h"
#include "os/clock.h"
#include "protocol/slot.h"

enum { DEFAULT_SEARCH_MS = 24 * 3600 * 1000, CHANGED_KEYS_SHOWN = 20 };

struct undo {
    const struct undo_request *request;
    const char *project;
    const char *history; /* of the running cluster */
    struct source source;
    struct backup_manifest fetched; /* the source's manifest before a replay changes it */
    char dir[PROJECT_SCRATCH_SIZE];
    struct clear_search search;
    uint64_t deadline_ms;       /* of the wait for the marker; 0 until that begins */
    uint64_t n_deleted;         /* by the clear */
    uint64_t n_changed;         /* of those, since the clear */
    struct buffer changed_keys; /* a line for each of the first ones */
};

/* --- replays ---------------------------------------------------------------------------------- */

/* The archive of another history lacks this cluster's later writes. */
static enum error_code check_history(const struct undo *undo, struct error *error) {
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    backups_cluster_dir_name(&undo->source.manifest, history);
    return strcmp(history, undo->history) == 0 && !undo->source.is_single
               ? ERROR_NONE
               : error_set(error, ERROR_MISSING,
                           "undoing a clear needs a target with a backup and the archive of this "
                           "cluster (%s); for other backups, use invoke-kv project restore",
                           undo->history);
}

/* Leaves the source's manifest as the replay has changed it. */
static enum error_code fetch_and_replay(struct undo *undo, const struct replay_observer *observer,
                                        unsigned *shard, struct error *error) {
    struct source *source = &undo->source;
    struct replay_slot_filter only = {.slot = slot_of(slice_of(undo->project)),
                                      .observer = observer};
    enum error_code code = source_fetch(source, &only, undo->dir, error);
    code = code == ERROR_NONE ? check_history(undo, error) : code;
    undo->fetched = source->manifest;
    if (code == ERROR_NONE) {
        code = replay(source->store, undo->dir, &source->manifest, UNTIL_LATEST, NULL, &only, NULL,
                      NULL, &(uint64_t){0}, error);
    }
    *shard = only.shard;
    return code;
}

static enum error_code examine_entry(void *data, struct machine *machine, unsigned shard,
                                     const struct machine_entry *entry, bool *is_last,
                                     struct error *error) {
    return clear_search_examine(&((struct undo *)data)->search, machine, shard, entry, is_last,
                                error);
}

static bool awaits_marker(void *data) {
    struct undo *undo = data;
    if (undo->deadline_ms == 0) {
        undo->deadline_ms = clock_monotonic_ms() + undo->request->wait_s * 1000;
    }
    return undo->search.marker_ms == 0 && clock_monotonic_ms() < undo->deadline_ms;
}

/* --- finding the clear ------------------------------------------------------------------------ */

/* Without all later writes, a key that was deleted after the clear could come back. */
static enum error_code search_from_backup(struct undo *undo, struct error *error) {
    const struct replay_observer observer = {
        .data = undo, .apply = examine_entry, .needs_more = awaits_marker};
    clear_search_reset(&undo->search);
    enum error_code code = fetch_and_replay(undo, &observer, &(unsigned){0}, error);
    undo->source.manifest = undo->fetched;
    if (code == ERROR_NONE && undo->search.marker_ms == 0) {
        code = error_set(error, ERROR_MISSING,
                         "the archive still lacks the latest writes after %s: check the archiver "
                         "with invoke-kv cluster status, or allow more time with --wait",
                         COUNTED(undo->request->wait_s, "second"));
    }
    if (code == ERROR_NONE && undo->search.has_too_many_changes) {
        code = error_set(error, ERROR_TOOBIG,
                         "the names of the keys that have changed since the clear exceed 1 GiB");
    }
    return code;
}

/* The newest backup may be from after the clear. */
static enum error_code search(struct undo *undo, struct error *error) {
    struct source *source = &undo->source;
    uint64_t near_ms = undo->search.near_ms;
    if (near_ms != 0) {
        enum error_code code = source_go_back(source, near_ms - CLEAR_SEARCH_TOLERANCE_MS, error);
        return code == ERROR_NONE ? search_from_backup(undo, error) : code;
    }
    enum error_code code = search_from_backup(undo, error);
    size_t newest = source->at;
    if (code == ERROR_NONE && undo->search.chosen.index == 0) {
        code = source_go_back(source, undo->search.wall_ms - DEFAULT_SEARCH_MS, error);
    }
    return code == ERROR_NONE && source->at != newest ? search_from_backup(undo, error) : code;
}

static void print_other_clears(const struct clear_search *search) {
    char time[UNTIL_TEXT_SIZE];
    uint64_t first =
        search->n_clears > CLEAR_SEARCH_LISTED_MAX ? search->n_clears - CLEAR_SEARCH_LISTED_MAX : 0;
    if (first > 0) {
        fprintf(stderr, "only the last %d of %" PRIu64 " clears are listed\n",
                CLEAR_SEARCH_LISTED_MAX, search->n_clears);
    }
    for (uint64_t i = first; i < search->n_clears; i++) {
        uint64_t wall_ms = search->clears_ms[i % CLEAR_SEARCH_LISTED_MAX];
        until_format(time, wall_ms);
        if (wall_ms != search->chosen.wall_ms) {
            fprintf(stderr,
                    "the project was also cleared at another time; to undo that, pass --at '%s'\n",
                    time);
        }
    }
}

static void print_clear(const struct undo *undo) {
    const struct found_clear *clear = &undo->search.chosen;
    char time[UNTIL_TEXT_SIZE];
    const char *separator = (clear->databases & (clear->databases - 1)) != 0 ? "s " : " ";
    until_format(time, clear->wall_ms);
    fprintf(stderr, "project %s of cluster %s was cleared at %s, in database", undo->project,
            undo->history, time);
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        if ((clear->databases >> i & 1) != 0) {
            fprintf(stderr, "%s%u", separator, i);
            separator = ", ";
        }
    }
    fputc('\n', stderr);
}

/* If the search fails after it has seen a clear, an ordinary restore can still use its time. */
static void print_fallback(const struct undo *undo, const char *purpose) {
    char time[UNTIL_TEXT_SIZE];
    until_format(time, undo->search.chosen.wall_ms - 1);
    fprintf(stderr, "to %s, run: invoke-kv project restore TARGET %s NEW --until '%s'\n", purpose,
            undo->project, time);
}

static enum error_code refuse_no_clear(const struct undo *undo, struct error *error) {
    char since[UNTIL_TEXT_SIZE];
    until_format(since, backup_newest_wall_ms(&undo->source.manifest));
    return undo->search.near_ms != 0
               ? error_set(error, ERROR_MISSING,
                           "no clear deleted keys of project %s within a minute of that time; the "
                           "search began at %s",
                           undo->project, since)
               : error_set(error, ERROR_MISSING,
                           "no clear has deleted keys of project %s since %s: for an earlier one, "
                           "pass its time with --at",
                           undo->project, since);
}

static enum error_code find_clear(struct undo *undo, struct error *error) {
    enum error_code code = search(undo, error);
    bool is_found = undo->search.chosen.index != 0;
    if (is_found) {
        print_clear(undo);
    }
    print_other_clears(&undo->search);
    if (code != ERROR_NONE && is_found) {
        print_fallback(undo, "restore the keys from before that clear into another project");
    }
    return code == ERROR_NONE && !is_found ? refuse_no_clear(undo, error) : code;
}

/* --- exporting the deleted keys --------------------------------------------------------------- */

static bool selects_key(void *data, unsigned database, struct slice key) {
    struct undo *undo = data;
    char label[ENTRIES_LABEL_SIZE];
    if ((undo->search.chosen.databases >> database & 1) == 0 || entries_is_internal_key(key)) {
        return false;
    }
    undo->n_deleted++;
    if (!clear_search_was_changed(&undo->search, database, key)) {
        return true;
    }
    if (undo->n_changed++ < CHANGED_KEYS_SHOWN) {
        buffer_printf(&undo->changed_keys, "  db %u: %s\n", database, entries_label(key, label));
    }
    return false;
}

static void print_counts(const struct undo *undo, uint64_t n_exported) {
    fprintf(stderr,
            "the clear deleted %s: %" PRIu64 " to restore, %" PRIu64 " expired since, %" PRIu64
            " written or deleted since\n",
            COUNTED(undo->n_deleted, "key"), n_exported,
            undo->n_deleted - undo->n_changed - n_exported, undo->n_changed);
    if (undo->n_changed == 0) {
        return;
    }
    fprintf(stderr, "these keys have changed since the clear, and stay as they are:\n%s",
            (const char *)undo->changed_keys.data);
    if (undo->n_changed > CHANGED_KEYS_SHOWN) {
        fprintf(stderr, "  and %" PRIu64 " more\n", undo->n_changed - CHANGED_KEYS_SHOWN);
    }
    print_fallback(undo, "get their earlier contents");
}

static enum error_code export_deleted_keys(struct undo *undo, struct error *error) {
    const struct replay_observer observer = {.data = &undo->search,
                                             .apply = clear_search_stop_before};
    const struct backup_manifest *manifest = &undo->source.manifest;
    struct project_export export = {.project = undo->project,
                                    .time_ms = undo->search.marker_ms,
                                    .selects = selects_key,
                                    .data = undo};
    unsigned shard = 0;
    char time[UNTIL_TEXT_SIZE];
    until_format(time, undo->search.chosen.wall_ms);
    if (printf("%s\n", time) < 0 || fflush(stdout) != 0) {
        return error_set_errno(error, errno, "cannot write to standard output");
    }
    enum error_code code = fetch_and_replay(undo, &observer, &shard, error);
    if (code == ERROR_NONE && manifest->shards[shard].index != undo->search.chosen.index) {
        code = error_set(error, ERROR_MISSING,
                         "the archive changed while it was being read: run the command again");
    }
    if (code == ERROR_NONE) {
        code = shard_check(undo->dir, manifest->cluster, manifest, shard, SHARD_CHECK_RECOUNT, NULL,
                           error);
    }
    code =
        code == ERROR_NONE ? project_export(undo->dir, &undo->source, shard, &export, error) : code;
    if (code == ERROR_NONE) {
        print_counts(undo, export.n_keys);
    }
    return code;
}

/* --- the command ------------------------------------------------------------------------------ */

static enum error_code parse_time(const char *text, uint64_t *near_ms, struct error *error) {
    enum error_code code = text != NULL ? until_parse(text, near_ms, error) : ERROR_NONE;
    *near_ms = *near_ms != UNTIL_LATEST ? *near_ms : 0;
    return code;
}

int offline_undo_clear(const struct source_request *selection, const char *project,
                       const struct undo_request *request, const struct config *config) {
    const struct source_request latest = {.place = selection->place,
                                          .until = "latest",
                                          .own_history = selection->own_history,
                                          .is_for_one_shard = true};
    struct undo *undo = mem_zalloc(1, sizeof *undo);
    struct buffer marker = {0};
    struct error error = {0};
    buffer_append(&marker, ENTRIES_INTERNAL_PREFIX, sizeof ENTRIES_INTERNAL_PREFIX - 1);
    buffer_printf(&marker, ARCHIVE_MARKER_FORMAT, request->marker);
    undo->request = request;
    undo->project = project;
    undo->history = selection->own_history;
    undo->search.project = slice_of(project);
    undo->search.marker = buffer_slice(&marker);
    enum error_code code = parse_time(request->time, &undo->search.near_ms, &error);
    code = code == ERROR_NONE ? source_open(&undo->source, &latest, config, UNTIL_LATEST, &error)
                              : code;
    code = code == ERROR_NONE ? check_history(undo, &error) : code;
    code = code == ERROR_NONE ? project_make_scratch(undo->dir, &error) : code;
    if (code == ERROR_NONE) {
        code = find_clear(undo, &error);
        code = code == ERROR_NONE ? export_deleted_keys(undo, &error) : code;
        backups_drop_fetched(undo->dir);
    }
    if (code != ERROR_NONE) {
        fprintf(stderr, "invoke-kvd: %s\n", redact(error.message).text);
    }
    source_close(&undo->source);
    clear_search_reset(&undo->search);
    buffer_free(&undo->changed_keys);
    buffer_free(&marker);
    mem_free(undo);
    return code == ERROR_NONE ? 0 : 1;
}
