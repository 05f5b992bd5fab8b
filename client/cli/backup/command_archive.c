/* The `archive` command copies committed entries from the nodes to the backup target every few
 * seconds. It runs on several hosts, of which one is active. The nodes track the time since the
 * last report, so that another archiver can take over. Two active archivers do no harm. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>

#include "backup/archive_writer.h"
#include "backup/store/settings.h"
#include "base/mem.h"
#include "client/cli/backup/archive_base.h"
#include "client/cli/backup/archive_source.h"
#include "client/cli/backup/backup_recheck.h"
#include "client/cli/backup/backup_target.h"
#include "client/cli/backup/backup_timer.h"
#include "client/cli/commands.h"
#include "os/clock.h"

enum {
    POLL_MS = 2000,            /* polling interval for new entries */
    TAKEOVER_MS = 5000,        /* silence of the active archiver before a takeover */
    TAKEOVER_JITTER_MS = 1000, /* maximum jitter, to avoid simultaneous takeovers */
    SETTINGS_MIN_AGE_S = 2,    /* a newer settings file may still be incomplete */
    COVER_MARGIN_MS = 500,     /* how far past the last entry the archive reaches before it idles */
    LOG_REPEAT_MS = 60000,     /* interval for repeating the same error */
    FAILURE_REPORT_MS = 10000, /* interval for reporting it to the nodes */
    GAP_DELAY_MS = 60000,      /* for a node that is down and may have the missing entries */
    STORE_TIMEOUT_MS = 8000    /* another host may reach a store that this one does not */
};
#define LARGE_BATCH_BYTES (ARCHIVE_FILE_TARGET_BYTES / 4)

/* The modification times of the backup settings and the client configuration. */
struct config_times {
    struct timespec settings;
    struct timespec client;
};

/* The index that a pass must reach in one shard, and the times that the archive then covers. */
struct pass_goal {
    uint64_t commit;     /* 0 if no node reported the shard */
    uint64_t covered_ms; /* cluster time, or 0 if unknown */
    uint64_t until_ms;   /* monotonic time, or 0 if unknown */
};

struct archiver {
    struct cli *cli;
    const char *location;
    bool uses_settings_file; /* `location` is a settings file that names the target */
    struct config_times config_times;
    char *client;        /* the client configuration file, or NULL */
    struct store *store; /* NULL: no target is named */
    uint64_t reload_ms;  /* when to reread unchanged settings, or 0 */
    struct source source;
    struct archive_base base;
    struct backup_recheck recheck;
    char cluster[ARCHIVED_DIR_SIZE]; /* name and id */
    uint32_t writer;
    bool is_active; /* this is the active archiver */
    uint64_t gaps;
    uint64_t
        missing_since_ms; /* since when no reachable node has some next entry; 0: none is missing */
    uint64_t archived_until_ms;   /* all entries committed by this time are archived */
    uint64_t reported_ms;         /* time of the last report to the nodes */
    uint64_t error_logged_ms;     /* time of the last error message */
    uint64_t failure_reported_ms; /* time of the last error report to the nodes */
    uint64_t n_failures;          /* number of errors in the current failure, or 0 */

    struct archive_writer files;
    uint64_t merge_logged_ms; /* time of the last error message about merging files */
    bool has_logged_unreclaimed;

    /* The next archive file, which is not written yet. */
    struct archive_file file;
    struct buffer entries[LIMIT_SHARDS];
    uint64_t bytes;           /* total size of `entries` */
    uint64_t last_upload_ms;  /* when the last file was written, or 0 */
    uint64_t last_entries_ms; /* when the last file with entries was written */

    /* A pass archives what all shards had committed when it began. It keeps these goals while it
     * fills files, so that busy shards do not starve the others. A failure ends it early. */
    struct pass_goal goals[LIMIT_SHARDS];
    bool is_pass_unfinished; /* the last file was full */
};

static void report_failure(struct archiver *archiver, const char *what, const char *why) {
    uint64_t now = clock_monotonic_ms();
    if (cli_interrupted) {
        return;
    }
    if (archiver->n_failures++ == 0 || now >= archiver->error_logged_ms + LOG_REPEAT_MS) {
        archiver->error_logged_ms = now;
        cli_note(archiver->cli, "invoke-kv: %s: %s", what, why);
    }
    /* The nodes ignore an error that closely follows a progress report, as the first one does. */
    if (archiver->n_failures == 1 || now >= archiver->failure_reported_ms + FAILURE_REPORT_MS) {
        archiver->failure_reported_ms = now;
        backup_report_failure(archiver->cli, "archive", why);
    }
}

static void clear_failure(struct archiver *archiver) {
    if (archiver->n_failures > 0) {
        cli_note(archiver->cli, "invoke-kv: archiving resumed");
        archiver->n_failures = 0;
    }
}

/* --- files ------------------------------------------------------------------------------------ */

static void next_file(struct archiver *archiver) {
    archiver->file.number++;
    archiver->bytes = 0;
    for (unsigned i = 0; i < archiver->file.n_shards; i++) {
        archiver->file.parts[i].first = archiver->file.parts[i].last + 1;
        buffer_free(&archiver->entries[i]);
    }
}

static void stop_writing(struct archiver *archiver) {
    next_file(archiver);
    archive_writer_close(&archiver->files);
    archiver->is_active = false;
}

static bool put_file(struct archiver *archiver) {
    struct error error = {0};
    uint64_t now = clock_monotonic_ms();
    bool is_new = archiver->bytes > 0 || archiver->last_upload_ms == 0;
    /* New entries may be later than the time that their file covers, by seconds after a failover.
     * Empty files therefore follow until every shard can be restored to a time after them. */
    bool is_covered = archiver->archived_until_ms >= archiver->last_entries_ms + COVER_MARGIN_MS;
    if (!is_new && is_covered && now < archiver->last_upload_ms + ARCHIVE_IDLE_INTERVAL_MS) {
        return true;
    }
    for (unsigned i = 0; i < archiver->file.n_shards; i++) {
        archiver->file.parts[i].entries = buffer_slice(&archiver->entries[i]);
    }
    if (archive_writer_put(&archiver->files, &archiver->file, &error) != ERROR_NONE) {
        report_failure(archiver, "cannot write to the archive", error.message);
        stop_writing(archiver); /* another host may reach the target, or it is gone */
        return false;
    }
    archiver->last_upload_ms = now;
    archiver->last_entries_ms = is_new ? now : archiver->last_entries_ms;
    next_file(archiver);
    return true;
}

/* A failed merge loses no data, but the number of files keeps growing. */
static void merge_files(struct archiver *archiver) {
    struct error error = {0};
    uint64_t now = clock_monotonic_ms();
    enum error_code code = archive_writer_join(&archiver->files, &error);
    const char *kept = store_unreclaimed_warning(archiver->store);
    if (code != ERROR_NONE && !cli_interrupted &&
        (archiver->merge_logged_ms == 0 || now >= archiver->merge_logged_ms + LOG_REPEAT_MS)) {
        archiver->merge_logged_ms = now;
        cli_note(archiver->cli, "invoke-kv: cannot merge archive files (archiving continues): %s",
                 error.message);
    }
    if (kept != NULL && !archiver->has_logged_unreclaimed) {
        archiver->has_logged_unreclaimed = true;
        cli_note(archiver->cli, "invoke-kv: %s", kept);
    }
}

/* --- choosing the active archiver ------------------------------------------------------------- */

/* Starts an archive at the oldest entries that the source nodes have. */
static void start_new_archive(struct archive_file *file, uint64_t number,
                              const struct source_state *state) {
    *file = (struct archive_file){
        .cluster_id = state->cluster_id, .number = number, .n_shards = state->n_shards};
    for (unsigned i = 0; i < state->n_shards; i++) {
        const struct source_shard *remote = &state->shards[i];
        uint64_t first = remote->first > remote->split ? remote->first : remote->split + 1;
        file->parts[i] = (struct archive_part){.contiguous_from = first, .last = first - 1};
    }
}

/* Resumes after the newest archive file. If that is corrupt, its entries are archived again as far
 * as the logs still have them. */
static enum error_code find_archive_position(struct archiver *archiver,
                                             const struct source_state *state,
                                             struct error *error) {
    struct store_list list = {0};
    char dir[ARCHIVED_DIR_SIZE];
    archived_dir(dir, state->cluster, state->cluster_id);
    snprintf(archiver->cluster, sizeof archiver->cluster, "%s-%016" PRIx64, state->cluster,
             state->cluster_id);
    enum error_code code = archived_list(archiver->store, dir, &list, error);
    if (code == ERROR_NONE && list.n == 0) {
        code = target_check(archiver->store, state->location, error);
    }
    if (code == ERROR_NONE) {
        code = archive_writer_open(&archiver->files, archiver->store, dir, &list, state->cluster_id,
                                   &archiver->file, error);
        if (code == ERROR_MISSING || code == ERROR_CORRUPT) {
            start_new_archive(&archiver->file, archiver->file.number, state);
            code = ERROR_NONE;
        }
    }
    store_list_free(&list);
    return code;
}

static bool begin_writing(struct archiver *archiver, const struct source_state *state) {
    struct error error = {0};
    /* `state` must stay the first node's answer. That node is not asked again in this turn, and it
     * may be the only one that has the next entries. */
    struct source_state *current = mem_dup(state, sizeof *state);
    (void)source_fill_missing_shards(&archiver->source, NULL, archiver->source.at, current);
    enum error_code code = find_archive_position(archiver, current, &error);
    mem_free(current);
    if (code != ERROR_NONE) {
        report_failure(archiver, "cannot read the archive", error.message);
        archive_writer_close(&archiver->files);
        return false;
    }
    next_file(archiver);
    archiver->last_upload_ms = 0;
    archiver->archived_until_ms = 0;
    archiver->is_pass_unfinished = false;
    archiver->missing_since_ms = 0;
    archiver->base.exists = false;
    archiver->is_active = true;
    cli_note(archiver->cli, "invoke-kv: archiving cluster %s", state->cluster);
    return true;
}

/* Decides whether this archiver is now the active one. */
static bool may_write(struct archiver *archiver, const struct source_state *state) {
    bool has_other_writer = state->writer != 0 && state->writer != archiver->writer &&
                            state->report_age_ms < TAKEOVER_MS;
    if (archiver->is_active && archiver->file.cluster_id != state->cluster_id) {
        stop_writing(archiver); /* the cluster was restored, and has a new history */
    }
    if (archiver->is_active && has_other_writer &&
        (state->writer > archiver->writer ||
         clock_monotonic_ms() > archiver->reported_ms + TAKEOVER_MS)) {
        cli_note(archiver->cli, "invoke-kv: standing by while another host archives");
        stop_writing(archiver);
    }
    if (archiver->is_active) {
        return true;
    }
    uint64_t spread_ms = archiver->writer % TAKEOVER_JITTER_MS;
    return state->report_age_ms >= TAKEOVER_MS + spread_ms && begin_writing(archiver, state);
}

/* --- collecting ------------------------------------------------------------------------------- */

/* A child shard's entries start after its split. The node that answered may know fewer shards than
 * the archive, in which case other nodes are asked for the rest. */
static void follow_splits(struct archive_file *file, struct source_state *state) {
    for (; file->n_shards < state->n_shards; file->n_shards++) {
        uint64_t split = state->shards[file->n_shards].split;
        file->parts[file->n_shards] =
            (struct archive_part){.contiguous_from = split + 1, .first = split + 1, .last = split};
    }
    for (; state->n_shards < file->n_shards; state->n_shards++) {
        state->shards[state->n_shards] = (struct source_shard){.commit = 0};
    }
}

/* Finds a node with the next entries of each shard. Returns the result of
 * source_fill_missing_shards(). */
static bool find_sources(struct archiver *archiver, unsigned excluded_node,
                         struct source_state *state) {
    uint64_t next[LIMIT_SHARDS];
    for (unsigned i = 0; i < state->n_shards; i++) {
        next[i] = archiver->file.parts[i].last + 1;
    }
    return source_fill_missing_shards(&archiver->source, next, excluded_node, state);
}

/* Skips entries that no node has. The archive after the gap is useful only with a newer backup. */
static bool skip_lost_entries(struct archiver *archiver, unsigned shard, uint64_t first) {
    struct archive_part *part = &archiver->file.parts[shard];
    if (archiver->bytes > 0 && !put_file(archiver)) {
        return false;
    }
    archiver->gaps++;
    archiver->base.exists = false;
    archiver->base.next_check_ms = 0;
    cli_note(archiver->cli,
             "invoke-kv: the archive has a gap: entries %" PRIu64 " to %" PRIu64
             " of shard %u were never archived; recovery to a later time requires a new backup",
             part->last + 1, first - 1, shard);
    *part = (struct archive_part){.contiguous_from = first, .first = first, .last = first - 1};
    return true;
}

static bool has_gap(const struct archiver *archiver, const struct source_state *state,
                    unsigned shard) {
    const struct source_shard *remote = &state->shards[shard];
    return remote->commit > 0 && remote->first > archiver->file.parts[shard].last + 1;
}

/* A gap is permanent, and the only node that has the entries may be restarting or not yet
 * discovered. Until all nodes have answered, the affected shards are skipped for a limited time. */
static void postpone_gaps(struct archiver *archiver, struct source_state *state,
                          bool all_answered) {
    uint64_t since_ms =
        archiver->missing_since_ms != 0 ? archiver->missing_since_ms : clock_monotonic_ms();
    bool may_wait = clock_monotonic_ms() < since_ms + GAP_DELAY_MS;
    bool is_logged = archiver->missing_since_ms != 0;
    archiver->missing_since_ms = 0;
    for (unsigned i = 0; i < state->n_shards && may_wait; i++) {
        if (!has_gap(archiver, state, i)) {
            continue;
        }
        all_answered =
            all_answered && source_confirm_nodes(&archiver->source, state->shards[i].node);
        if (!all_answered) {
            state->shards[i].commit = 0;
            archiver->missing_since_ms = since_ms;
        }
    }
    if (archiver->missing_since_ms != 0 && !is_logged) {
        cli_note(archiver->cli,
                 "invoke-kv: waiting for an unreachable node that may have unarchived entries");
    }
}

static bool leave_gaps(struct archiver *archiver, const struct source_state *state) {
    for (unsigned i = 0; i < state->n_shards; i++) {
        if (has_gap(archiver, state, i) &&
            !skip_lost_entries(archiver, i, state->shards[i].first)) {
            return false;
        }
    }
    return true;
}

/* A restore needs the parent's SPLIT before the child's entries. */
static bool has_split_entry(const struct archiver *archiver, const struct source_shard *remote) {
    return archiver->file.parts[remote->parent].last >= remote->split;
}

/* `state` was reported after `queried_ms`. */
static void begin_pass(struct archiver *archiver, const struct source_state *state,
                       uint64_t queried_ms) {
    memset(archiver->goals, 0, sizeof archiver->goals);
    for (unsigned i = 0; i < state->n_shards; i++) {
        const struct source_shard *remote = &state->shards[i];
        archiver->goals[i] = (struct pass_goal){
            .commit = remote->commit,
            .covered_ms = remote->covered_ms,
            .until_ms = remote->age_ms < queried_ms ? queried_ms - remote->age_ms : 0};
    }
}

/* Prepares reads for up to `n_max` shards that have not reached their goals. */
static unsigned choose_reads(const struct archiver *archiver, const struct source_state *state,
                             struct source_read *reads, unsigned n_max) {
    unsigned n = 0;
    for (unsigned i = 0; i < state->n_shards && n < n_max; i++) {
        const struct source_shard *remote = &state->shards[i];
        uint64_t last = archiver->file.parts[i].last;
        if (last < archiver->goals[i].commit && last < remote->commit &&
            has_split_entry(archiver, remote)) {
            reads[n++] = (struct source_read){.node = remote->node, .shard = i, .index = last + 1};
        }
    }
    return n;
}

static bool is_file_full(const struct archiver *archiver) {
    return archiver->bytes >= ARCHIVE_FILE_TARGET_BYTES;
}

/* Adds the entries to the file until it is full, and frees them. */
static void append_reads(struct archiver *archiver, struct source_read *reads, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        struct source_read *read = &reads[i];
        if (!is_file_full(archiver)) {
            buffer_append_slice(&archiver->entries[read->shard], buffer_slice(&read->entries));
            archiver->file.parts[read->shard].last = read->last;
            archiver->bytes += read->entries.size;
        }
        buffer_free(&read->entries);
    }
}

/* Finds other sources after a failed read, because the shard may have moved or the node may have
 * failed. Returns false if no other node has the shard. */
static bool replace_source(struct archiver *archiver, const struct source_read *failed,
                           struct source_state *state) {
    for (unsigned i = 0; i < state->n_shards; i++) {
        struct source_shard *remote = &state->shards[i];
        if (remote->node == failed->node && archiver->file.parts[i].last < remote->commit) {
            remote->commit = 0;
        }
    }
    (void)find_sources(archiver, failed->node, state);
    return state->shards[failed->shard].commit > 0;
}

/* Reads entries until the goals are reached or the file is full. Shards with few new entries are
 * read concurrently, so that the duration does not grow by a round trip for each shard. Large
 * replies reduce the concurrency, because entries that do not fit in the file are read again. */
static bool collect(struct archiver *archiver, struct source_state *state) {
    struct source_read reads[SOURCE_READS_MAX];
    bool has_failed[LIMIT_SHARDS] = {false};
    unsigned concurrency = 1;
    unsigned n;
    while (!is_file_full(archiver) && !cli_interrupted &&
           (n = choose_reads(archiver, state, reads, concurrency)) > 0) {
        uint64_t bytes_before = archiver->bytes;
        const struct source_read *failed = source_read(&archiver->source, reads, n);
        append_reads(archiver, reads, n);
        if (failed != NULL && !is_file_full(archiver)) {
            if (has_failed[failed->shard] || !replace_source(archiver, failed, state)) {
                report_failure(archiver, "cannot read log entries", archiver->source.failure);
                return false;
            }
            has_failed[failed->shard] = true;
        }
        if (archiver->bytes - bytes_before >= LARGE_BATCH_BYTES) {
            concurrency = (concurrency + 1) / 2;
        } else if (concurrency < SOURCE_READS_MAX) {
            concurrency *= 2;
        }
    }
    /* Every node has shard 0, so its best source becomes the preferred node. */
    archiver->source.at = state->shards[0].node;
    return true;
}

/* Advances the covered time of each shard that has reached its goal. Returns the time until which
 * the entries of all shards are collected, or 0 if that is unknown. */
static uint64_t advance_times(struct archiver *archiver, const struct source_state *state) {
    uint64_t until_ms = UINT64_MAX;
    for (unsigned i = 0; i < state->n_shards; i++) {
        const struct pass_goal *goal = &archiver->goals[i];
        struct archive_part *part = &archiver->file.parts[i];
        bool has_all = goal->commit > 0 && part->last >= goal->commit &&
                       has_split_entry(archiver, &state->shards[i]);
        if (has_all && goal->covered_ms > part->covered_ms) {
            part->covered_ms = goal->covered_ms;
        }
        uint64_t own_ms = has_all ? goal->until_ms : 0;
        until_ms = own_ms < until_ms ? own_ms : until_ms;
    }
    return until_ms;
}

static void report(struct archiver *archiver) {
    uint64_t now = clock_monotonic_ms();
    /* Time 0 is this host's boot, which may be much later than the end of the archive. */
    bool is_known = archiver->archived_until_ms > 0;
    struct source_report report = {.writer = archiver->writer,
                                   .age_ms =
                                       is_known ? now - archiver->archived_until_ms : INT64_MAX,
                                   .gaps = archiver->gaps,
                                   .location = target_id(archiver->store),
                                   .n_shards = archiver->file.n_shards};
    for (unsigned i = 0; i < report.n_shards; i++) {
        report.archived[i] = archiver->file.parts[i].last;
    }
    source_send_report(&archiver->source, &report);
    archiver->reported_ms = now;
}

/* --- one iteration ---------------------------------------------------------------------------- */

/* Sets *more if further entries may be waiting to be archived. */
static void archive_once(struct archiver *archiver, struct source_state *state, bool *more) {
    uint64_t queried_ms = clock_monotonic_ms();
    *more = false;
    if (!source_find_nodes(&archiver->source) || !source_query_state(&archiver->source, state)) {
        report_failure(archiver, "no node is reachable", archiver->source.failure);
        return;
    }
    if (archiver->uses_settings_file) {
        backup_recheck_poll(&archiver->recheck, archiver->cli,
                            archiver->source.nodes[archiver->source.at], archiver->location,
                            queried_ms);
    }
    if (!may_write(archiver, state)) {
        return;
    }
    follow_splits(&archiver->file, state);
    bool all_answered = find_sources(archiver, archiver->source.at, state);
    postpone_gaps(archiver, state, all_answered);
    bool is_continued = archiver->is_pass_unfinished;
    archiver->is_pass_unfinished = false; /* an unreadable shard must not prevent the next pass */
    if (!is_continued) {
        begin_pass(archiver, state, queried_ms);
    }
    if (!leave_gaps(archiver, state) || !collect(archiver, state)) {
        return;
    }
    uint64_t until_ms = advance_times(archiver, state);
    archiver->is_pass_unfinished = is_file_full(archiver);
    if (!put_file(archiver)) {
        return;
    }
    if (until_ms > archiver->archived_until_ms) {
        archiver->archived_until_ms = until_ms;
    }
    *more = archiver->is_pass_unfinished || is_continued;
    report(archiver);
    clear_failure(archiver);
    archive_base_ensure(&archiver->base, archiver->cli, archiver->store, archiver->location,
                        archiver->cluster, &archiver->file, state, clock_monotonic_ms());
    merge_files(archiver);
}

/* --- settings --------------------------------------------------------------------------------- */

/* Returns the modification time, or 0 if the path is not a regular file. */
static struct timespec changed_at(const char *path) {
    struct stat remote;
    bool is_file =
        path != NULL && !store_is_url(path) && stat(path, &remote) == 0 && S_ISREG(remote.st_mode);
    return is_file ? remote.st_mtim : (struct timespec){.tv_sec = 0};
}

static bool is_same(struct timespec a, struct timespec b) {
    return a.tv_sec == b.tv_sec && a.tv_nsec == b.tv_nsec;
}

static bool is_old_enough_to_read(struct timespec changed) {
    time_t now = clock_wall_s();
    return changed.tv_sec > now || now - changed.tv_sec >= SETTINGS_MIN_AGE_S;
}

static void close_store(struct archiver *archiver) {
    if (archiver->is_active) {
        stop_writing(archiver);
    }
    store_close(archiver->store);
    archiver->store = NULL;
}

static int open_target(struct archiver *archiver, struct store **store) {
    struct error error = {0};
    if (store_open(archiver->location, store, &error) != ERROR_NONE) {
        return cli_fail(archiver->cli, EXIT_LOCAL_ERROR, "%s", error.message);
    }
    store_set_cancel_flag(*store, &cli_interrupted);
    store_set_retry_timeout(*store, STORE_TIMEOUT_MS);
    return EXIT_OK;
}

/* Reloads the settings, including the connection to the cluster. A failure changes nothing. */
static int read_settings(struct archiver *archiver) {
    struct backup_settings settings = {.target = NULL};
    struct store *store = NULL;
    struct error error = {0};
    int code = EXIT_OK;
    if (archiver->uses_settings_file &&
        backup_settings_read(archiver->location, &settings, &error) != ERROR_NONE) {
        code = cli_fail(archiver->cli, EXIT_USAGE, "%s", error.message);
        if (archiver->client == NULL) { /* connect in order to report the error */
            (void)target_connect(archiver->cli, &settings);
        }
    }
    bool is_idle = archiver->uses_settings_file && (settings.target == NULL || settings.read_only);
    code = code == EXIT_OK && !is_idle ? open_target(archiver, &store) : code;
    if (code == EXIT_OK && !is_idle && settings.client != NULL) {
        code = cli_reconnect(archiver->cli, settings.client);
    }
    if (code == EXIT_OK) {
        close_store(archiver);
        archiver->store = store;
        mem_free(archiver->client);
        archiver->client = settings.client;
        settings.client = NULL;
        archiver->config_times.client = changed_at(archiver->client);
    } else {
        store_close(store);
    }
    if (code == EXIT_OK && is_idle) {
        cli_note(archiver->cli, "invoke-kv: %s does not set a %s target; waiting until it does",
                 archiver->location, settings.read_only ? "writable" : "backup");
    }
    backup_settings_free(&settings);
    return code;
}

/* Reloads the settings, and reports a failure to the nodes. */
static int apply_settings(struct archiver *archiver) {
    char failure[CLI_FAILURE_SIZE] = "";
    archiver->cli->failure = failure;
    int code = read_settings(archiver);
    archiver->cli->failure = NULL;
    if (code != EXIT_OK) {
        backup_report_failure(archiver->cli, "archive", failure);
    }
    return code;
}

/* The archiver keeps running if a settings file is briefly invalid or missing. */
static void follow_settings(struct archiver *archiver) {
    const struct config_times now = {.settings = changed_at(archiver->location),
                                     .client = changed_at(archiver->client)};
    bool is_changed = !is_same(now.settings, archiver->config_times.settings) ||
                      !is_same(now.client, archiver->config_times.client);
    bool is_due = archiver->reload_ms != 0 && clock_monotonic_ms() >= archiver->reload_ms;
    if (!archiver->uses_settings_file || (!is_changed && !is_due) ||
        !is_old_enough_to_read(now.settings) || !is_old_enough_to_read(now.client)) {
        return;
    }
    archiver->config_times = now;
    archiver->reload_ms = 0;
    if (apply_settings(archiver) != EXIT_OK) {
        archiver->reload_ms = clock_monotonic_ms() + LOG_REPEAT_MS;
        cli_note(archiver->cli, "invoke-kv: archiving continues with the previous settings from %s",
                 archiver->location);
    }
}

/* --- the command ------------------------------------------------------------------------------ */

/* Runs until a signal arrives. */
static void run_loop(struct archiver *archiver) {
    struct source_state *state = mem_alloc(sizeof *state);
    while (!cli_interrupted) {
        bool more = false;
        uint64_t begun_ms = clock_monotonic_ms();
        follow_settings(archiver);
        if (archiver->store != NULL) {
            archive_once(archiver, state, &more);
        }
        uint64_t took_ms = clock_monotonic_ms() - begun_ms;
        if (!more && took_ms < POLL_MS) {
            uint64_t left_ms = POLL_MS - took_ms;
            clock_sleep_ms(left_ms);
        }
    }
    mem_free(state);
}

int run_archive(struct cli *cli, const struct arguments *arguments) {
    struct archiver *archiver = mem_zalloc(1, sizeof *archiver);
    int code = EXIT_OK;
    archiver->cli = cli;
    archiver->location = arguments->words[0];
    archiver->source.cli = cli;
    archiver->config_times.settings = changed_at(archiver->location);
    archiver->uses_settings_file = archiver->config_times.settings.tv_sec != 0;
    cli_catch_signals();
    if (getrandom(&archiver->writer, sizeof archiver->writer, 0) !=
        (ssize_t)sizeof archiver->writer) {
        code = cli_fail(cli, EXIT_LOCAL_ERROR, "cannot generate a random ID for the archiver: %s",
                        strerror(errno));
    }
    archiver->writer |= 1;
    code = code == EXIT_OK ? apply_settings(archiver) : code;
    if (code == EXIT_OK) {
        run_loop(archiver);
    }
    close_store(archiver);
    for (unsigned i = 0; i < LIMIT_SHARDS; i++) {
        buffer_free(&archiver->entries[i]);
    }
    mem_free(archiver->client);
    mem_free(archiver);
    return code;
}
