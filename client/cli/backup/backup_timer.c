#include "client/cli/backup/backup_timer.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "backup/format/backup.h"
#include "backup/order.h"
#include "backup/schedule.h"
#include "backup/store/settings.h"
#include "backup/survey.h"
#include "base/mem.h"
#include "base/plural.h"
#include "client/cli/backup/archive_source.h"
#include "client/cli/backup/backup_partial.h"
#include "client/cli/backup/backup_prune.h"
#include "client/cli/backup/backup_recheck.h"
#include "client/cli/backup/backup_target.h"
#include "client/cli/backup/backup_verify.h"
#include "client/cli/backup/target_probe.h"
#include "client/cli/cluster/gather.h"
#include "os/clock.h"
#include "protocol/health/node_info.h"

enum { VERIFICATION_RECORD_MAX = 4096, NODE_TIMEOUT_MS = 2000 };

struct job {
    struct cli *cli;
    const struct timer_options *options;
    struct backup_settings settings;
    struct store *store;
    char cluster[BACKUPS_CLUSTER_DIR_SIZE];
    char verified[BACKUPS_PATH_SIZE]; /* the backup that this run verified, or "" */
    unsigned n_corrupt;               /* existing backups that this run found to be corrupt */
    bool is_target_usable; /* false if the run failed for a reason that `backup --check` detects */
};

static int fail(const struct job *job, const struct error *error) {
    return cli_fail(job->cli, EXIT_LOCAL_ERROR, "%s", error->message);
}

/* --- one backup ------------------------------------------------------------------------------- */

static char *verification_path(const char *path) {
    struct buffer name = {0};
    buffer_printf(&name, "%s/" BACKUPS_VERIFICATION_FILE, path);
    return (char *)name.data;
}

static int put_verification(const struct job *job, const char *path, int64_t begun_s,
                            uint64_t size) {
    struct error error;
    struct buffer text = {0};
    int64_t now_s = clock_wall_s();
    struct backup_verification proof = {.verified_at_s = (uint64_t)now_s, .size = size};
    proof.duration_ms = now_s > begun_s ? (uint64_t)(now_s - begun_s) * 1000 : 0;
    backup_write_verification(&proof, &text);
    char *name = verification_path(path);
    enum error_code code = store_put(job->store, name, buffer_slice(&text), &error);
    mem_free(name);
    buffer_free(&text);
    return code == ERROR_NONE ? EXIT_OK : fail(job, &error);
}

/* A backup that fails verification is removed, so that the next run makes a new one. */
static int verify_or_remove(const struct job *job, const struct scratch *scratch, const char *path,
                            uint64_t *size) {
    const struct verifier verifier = {job->cli, job->store, scratch, job->options->program};
    int code = backup_verify(&verifier, path, size);
    if (code == EXIT_NEGATIVE_RESULT) {
        cli_note(job->cli, "invoke-kv: removing %s because it failed verification", path);
        (void)backups_remove(job->store, path, NULL);
        struct error error;
        if (backups_suspect_related(job->store, path, &error) != ERROR_NONE) {
            return fail(job, &error);
        }
    }
    return code;
}

static int verify_and_record(struct job *job, const struct scratch *scratch, const char *path) {
    struct slice cluster;
    int64_t begun_s = 0;
    uint64_t size;
    ASSERT(backups_parse_path(path, &cluster, &begun_s));
    int code = verify_or_remove(job, scratch, path, &size);
    code = code == EXIT_OK ? put_verification(job, path, begun_s, size) : code;
    if (code == EXIT_OK) {
        snprintf(job->verified, sizeof job->verified, "%s", path);
        cli_print(job->cli, "verified: %s, %" PRIu64 " bytes\n", path, size);
    }
    return code;
}

/* A partial backup is not marked as verified, so that no release counts it as the day's backup. */
static int finish_partial(const struct job *job, const struct scratch *scratch, const char *path,
                          const struct backup_manifest *manifest) {
    uint64_t size;
    int code = verify_or_remove(job, scratch, path, &size);
    if (code != EXIT_OK) {
        return code;
    }
    cli_print(job->cli, "partial: %s, %" PRIu64 " bytes\n", path, size);
    return partial_fail(job->cli, EXIT_UNREACHABLE, manifest);
}

static int create_one_backup(struct job *job, const struct scratch *scratch,
                             struct uploaded_backup *uploaded) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    const struct fetch_options options = {
        .progress = "never", .rate = job->settings.rate, .reserve = SCRATCH_RESERVE};
    int code = target_put(job->cli, job->store, scratch, &options, manifest, uploaded);
    if (code == EXIT_OK && uploaded->reused_bytes > 0) {
        cli_print(job->cli, "unchanged since the previous backup: %" PRIu64 " bytes\n",
                  uploaded->reused_bytes);
    }
    if (code == EXIT_OK) {
        code = manifest->is_partial ? finish_partial(job, scratch, uploaded->path, manifest)
                                    : verify_and_record(job, scratch, uploaded->path);
    }
    mem_free(manifest);
    return code;
}

static bool is_finalizing_upgrade(const struct cli *cli, const struct node_info *node) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("LEVEL")};
    ikv_reply *reply = NULL;
    int64_t rises_ms = -1;
    if (!node->is_reached || node->level >= node->level_newest) {
        return false;
    }
    if (ikv_node_command(cli->client, node->address, 2, words, NODE_TIMEOUT_MS, &reply) == IKV_OK) {
        const ikv_value *field = cli_field(ikv_reply_value(reply), "rises_in_ms");
        if (field != NULL) {
            (void)cli_number(field, &rises_ms);
        }
    }
    ikv_reply_free(reply);
    return rises_ms == 0 || node->level + 1 < node->level_newest;
}

/* A new cluster passes through all feature levels in its first seconds. A backup from that time
 * would be kept forever as the last one of its level, so this waits for up to five seconds. */
static void wait_for_level(struct cli *cli) {
    uint64_t deadline_ns = clock_monotonic_ns() + UINT64_C(5000000000);
    for (;;) {
        struct cluster_info cluster;
        bool is_rising = false;
        int code = cluster_gather(cli, &cluster);
        for (unsigned i = 0; code == EXIT_OK && i < cluster.n_nodes && !is_rising; i++) {
            is_rising = is_finalizing_upgrade(cli, &cluster.nodes[i]);
        }
        cluster_free(&cluster);
        if (!is_rising || clock_monotonic_ns() > deadline_ns) {
            return;
        }
        clock_sleep_ms(200);
    }
}

/* If an incremental backup is corrupt, the files that it reused may be the cause. The retry is a
 * full backup, so that it does not reuse them again. */
static int create_backup(struct job *job, const struct scratch *scratch) {
    struct uploaded_backup uploaded = {.is_full = false};
    wait_for_level(job->cli);
    int code = create_one_backup(job, scratch, &uploaded);
    if (code != EXIT_NEGATIVE_RESULT || uploaded.reused_bytes == 0) {
        return code;
    }
    cli_note(job->cli, "invoke-kv: the previous backup may be corrupt too; creating a full backup");
    uploaded = (struct uploaded_backup){.is_full = true};
    return create_one_backup(job, scratch, &uploaded);
}

/* Without this check, every host would copy the same shards every hour of an outage. */
static int fail_if_still_partial(const struct job *job, const struct backups *backups,
                                 int64_t due_s) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    int code = partial_is_current(job->cli, job->store, backups, due_s, manifest)
                   ? partial_fail(job->cli, EXIT_UNREACHABLE, manifest)
                   : EXIT_OK;
    mem_free(manifest);
    return code;
}

static int run_schedule(struct job *job, bool is_forced) {
    struct backups backups;
    struct scratch scratch = {0};
    struct error error;
    int64_t now_s = clock_wall_s();
    size_t at = 0;
    if (order_list_history(job->store, job->cluster, &backups, &error) != ERROR_NONE) {
        backups_free(&backups);
        return fail(job, &error);
    }
    int64_t due_s = schedule_last_due_time(now_s, job->settings.at_minute);
    enum schedule_step step =
        is_forced ? SCHEDULE_CREATE : schedule_next(&backups, now_s, due_s, &at);
    int code = step == SCHEDULE_CREATE && !is_forced ? fail_if_still_partial(job, &backups, due_s)
                                                     : EXIT_OK;
    if (step != SCHEDULE_IDLE && code == EXIT_OK) {
        code = scratch_open(job->cli, job->settings.scratch, &scratch);
    }
    if (step != SCHEDULE_IDLE && code == EXIT_OK) {
        code = step == SCHEDULE_CREATE ? create_backup(job, &scratch)
                                       : verify_and_record(job, &scratch, backups.entries[at].path);
        scratch_close(&scratch);
    }
    backups_free(&backups);
    return code;
}

/* --- existing backups ------------------------------------------------------------------------- */

static int verify_suspects(struct job *job) {
    struct backups backups;
    struct scratch scratch = {0};
    struct error error;
    const struct verifier verifier = {job->cli, job->store, &scratch, job->options->program};
    int code = EXIT_OK;
    if (order_list_history(job->store, job->cluster, &backups, &error) != ERROR_NONE) {
        code = fail(job, &error);
    } else if (backups_have_suspect(&backups)) {
        code = scratch_open(job->cli, job->settings.scratch, &scratch);
        if (code == EXIT_OK) {
            code = backup_verify_suspects(&verifier, &backups, &job->n_corrupt);
            scratch_close(&scratch);
        }
    }
    backups_free(&backups);
    return code;
}

static int prune(const struct job *job) {
    struct error error;
    return backup_prune(job->cli, job->store, job->cluster, &job->settings, job->options->program,
                        job->verified, &error) == ERROR_NONE
               ? EXIT_OK
               : fail(job, &error);
}

/* Removes the incomplete uploads of crashed hosts, and old object versions. Some stores cannot list
 * them. */
static void clean_up_target(const struct job *job) {
    static const char *const folders[] = {"backups", "archive"};
    struct error error = {0};
    for (unsigned i = 0; i < 2; i++) {
        char prefix[BACKUPS_PATH_SIZE];
        snprintf(prefix, sizeof prefix, "%s/%s/", folders[i], job->cluster);
        if (store_reclaim_space(job->store, prefix, &error) != ERROR_NONE) {
            cli_note(job->cli,
                     "invoke-kv: cannot clean up incomplete uploads, which only waste space: %s",
                     error.message);
            return;
        }
    }
    if (store_unreclaimed_warning(job->store) != NULL) {
        cli_note(job->cli, "invoke-kv: %s", store_unreclaimed_warning(job->store));
    }
}

/* --- reporting to the nodes ------------------------------------------------------------------- */

/* Ignores errors, because every report is repeated. */
static void send_to_nodes(struct cli *cli, size_t argc, const ikv_bytes *argv) {
    struct source *source = mem_zalloc(1, sizeof *source);
    source->cli = cli;
    if (cli->client != NULL && source_find_nodes(source)) {
        for (unsigned i = 0; i < source->n_nodes; i++) {
            (void)ikv_node_command(cli->client, source->nodes[i], argc, argv, NODE_TIMEOUT_MS,
                                   NULL);
        }
    }
    mem_free(source);
}

static void send_failure(struct cli *cli, const char *task, const char *host, const char *reason) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("BACKUP"),
                               ikv_text("TROUBLE"), ikv_text(task),
                               ikv_text(host),      ikv_text(reason != NULL ? reason : "")};
    send_to_nodes(cli, 6, words);
}

/* Every run repeats this report, because nodes forget it when they restart or hear of a newer
 * verified backup. */
static void report_corruption(const struct job *job, const struct backups *backups) {
    char reason[CLI_FAILURE_SIZE] = "";
    unsigned n = 0;
    for (size_t i = 0; i < backups->n; i++) {
        if (backups->entries[i].corruption_found_s != 0) {
            n++;
            snprintf(reason, sizeof reason, "%s in the backup target (newest: %s)",
                     COUNTED(n, "corrupt backup"), strrchr(backups->entries[i].path, '/') + 1);
        }
    }
    send_failure(job->cli, "backup", BACKUP_TARGET_HOST, reason);
}

static void read_verification(const struct job *job, const struct backups_entry *newest,
                              struct backup_verification *proof) {
    struct buffer text = {0};
    char *name = verification_path(newest->path);
    if (store_get(job->store, name, VERIFICATION_RECORD_MAX, &text, NULL) != ERROR_NONE ||
        !backup_parse_verification(buffer_slice(&text), proof)) {
        *proof = (struct backup_verification){.size = newest->size};
    }
    mem_free(name);
    buffer_free(&text);
}

static int report_status(const struct job *job, const struct backups *backups) {
    const struct backups_entry *newest = schedule_newest(backups, clock_wall_s());
    struct backup_verification proof = {0};
    char numbers[3][24];
    if (newest != NULL) {
        read_verification(job, newest, &proof);
    }
    snprintf(numbers[0], sizeof numbers[0], "%" PRId64, newest != NULL ? newest->begun_s : 0);
    snprintf(numbers[1], sizeof numbers[1], "%" PRIu64, proof.size);
    snprintf(numbers[2], sizeof numbers[2], "%" PRIu64, proof.duration_ms);
    const ikv_bytes words[] = {ikv_text("CLUSTER"),  ikv_text("BACKUP"),   ikv_text("PROVED"),
                               ikv_text(numbers[0]), ikv_text(numbers[1]), ikv_text(numbers[2])};
    return backup_report(job->cli, 6, words);
}

/* Nodes of earlier releases reject this command, which is harmless. */
static int print_plan(const struct job *job, const struct backups *backups) {
    enum { DAY = 24 * 3600 };
    int64_t now_s = clock_wall_s();
    const struct backups_entry *newest = schedule_newest_complete(backups, now_s);
    const struct backups_entry *restore_verified = schedule_newest(backups, now_s);
    int64_t due_s = schedule_last_due_time(now_s, job->settings.at_minute);
    bool has_current_backup = restore_verified != NULL && restore_verified->begun_s >= due_s;
    int64_t next_s =
        has_current_backup ? schedule_last_due_time(now_s + DAY, job->settings.at_minute) : due_s;
    char numbers[2][24];
    snprintf(numbers[0], sizeof numbers[0], "%" PRId64, newest != NULL ? newest->begun_s : 0);
    snprintf(numbers[1], sizeof numbers[1], "%" PRId64, next_s);
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("BACKUP"), ikv_text("PLAN"),
                               ikv_text(numbers[0]), ikv_text(numbers[1])};
    return backup_report(job->cli, 5, words);
}

/* --- a scheduled run -------------------------------------------------------------------------- */

/* Whether a verified backup exists that started at or after the latest scheduled time. */
static bool has_current_backup(const struct job *job, const struct backups *backups) {
    int64_t now_s = clock_wall_s();
    const struct backups_entry *newest = schedule_newest(backups, now_s);
    return newest != NULL &&
           newest->begun_s >= schedule_last_due_time(now_s, job->settings.at_minute);
}

static int report(const struct job *job, bool *done) {
    struct backups backups;
    struct error error;
    int code;
    if (order_list_history(job->store, job->cluster, &backups, &error) == ERROR_NONE) {
        code = report_status(job, &backups);
        code = code == EXIT_OK ? print_plan(job, &backups) : code;
        report_corruption(job, &backups);
        backup_report_listing(job->cli, job->store, job->cluster);
        *done = has_current_backup(job, &backups);
    } else {
        code = fail(job, &error);
    }
    backups_free(&backups);
    return code;
}

/* Returns the first failure of a run. While there is none, this discards the message of any error
 * that a step recovered from, so that the nodes are told the reason that matters. */
static int first_failure(const struct job *job, int code, int next) {
    if (code == EXIT_OK && next == EXIT_OK) {
        job->cli->failure[0] = '\0';
    }
    return code != EXIT_OK ? code : next;
}

/* A new backup is more urgent than checking old ones. The later steps run even if it fails. */
static int run_steps(struct job *job, bool *done) {
    int code = first_failure(job, EXIT_OK, run_schedule(job, job->options->is_due));
    code = first_failure(job, code, prune(job));
    code = first_failure(job, code, verify_suspects(job));
    if (code == EXIT_OK && job->n_corrupt > 0) { /* today's backup may be one of them */
        code = run_schedule(job, false);
    }
    code = first_failure(job, code, report(job, done));
    clean_up_target(job);
    return code;
}

/* The run has already waited for the target, so this does not wait again. */
static bool passes_probe(const struct job *job) {
    enum { RETRY_MS = 1000 };
    struct error error;
    store_set_retry_timeout(job->store, RETRY_MS);
    return target_probe(job->store, job->cluster, &error) == NULL;
}

/* Sets *done if nothing is left to do until the next backup is due. */
static int run(struct job *job, bool *done) {
    struct cli *cli = job->cli;
    int code = target_find_cluster(cli, &job->settings, job->cluster);
    code = code == EXIT_OK ? target_open(cli, job->options->settings, &job->store) : code;
    code = code == EXIT_OK ? target_check_mounted(cli, job->store) : code;
    if (code == EXIT_OK) {
        store_set_rate(job->store, job->settings.rate);
        code = run_steps(job, done);
        job->is_target_usable = code != EXIT_LOCAL_ERROR || cli_interrupted || passes_probe(job);
    }
    store_close(job->store);
    return code;
}

int backup_timer(struct cli *cli, const struct timer_options *options) {
    struct job job = {.cli = cli, .options = options};
    struct error error;
    char failure[CLI_FAILURE_SIZE] = "";
    bool done = false;
    int code = EXIT_OK;
    cli->failure = failure;
    if (backup_settings_read(options->settings, &job.settings, &error) != ERROR_NONE) {
        code = cli_fail(cli, EXIT_USAGE, "%s", error.message);
        (void)target_connect(cli, &job.settings); /* to report the failure to the nodes */
    } else if (job.settings.target == NULL) {
        cli_note(cli, "invoke-kv: %s does not set a backup target: backups are disabled",
                 options->settings);
    } else if (job.settings.read_only) {
        cli_note(cli, "invoke-kv: %s has read_only = yes: backups are disabled", options->settings);
        code =
            options->is_due ? cli_fail(cli, EXIT_USAGE, "--now requires a writable target") : code;
    } else {
        code = run(&job, &done);
    }
    if (!job.is_target_usable) {
        backup_recheck_tag(failure);
    }
    cli->failure = NULL;
    /* A failure is not cleared while another host is making the backup, which may fail too. */
    if ((code != EXIT_OK || done) && !cli_interrupted && !job.settings.read_only) {
        backup_report_failure(cli, "backup", code != EXIT_OK ? failure : NULL);
    }
    if (code == EXIT_OK && job.n_corrupt > 0) {
        code = cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "found %s; check the storage of the backup target, then "
                        "run: invoke-kv backup --remove-corrupt %s",
                        COUNTED(job.n_corrupt, "corrupt backup"), options->settings);
    }
    backup_settings_free(&job.settings);
    return code;
}

int backup_remove_corrupt(struct cli *cli, const char *settings) {
    struct job job = {.cli = cli};
    struct error error;
    int code = EXIT_OK;
    if (backup_settings_read(settings, &job.settings, &error) != ERROR_NONE) {
        code = cli_fail(cli, EXIT_USAGE, "%s", error.message);
    }
    code = code == EXIT_OK ? target_find_cluster(cli, &job.settings, job.cluster) : code;
    code = code == EXIT_OK ? target_open(cli, settings, &job.store) : code;
    code = code == EXIT_OK ? target_check_mounted(cli, job.store) : code;
    if (code == EXIT_OK &&
        backup_prune_corrupt(cli, job.store, job.cluster, &error) != ERROR_NONE) {
        code = fail(&job, &error);
    }
    if (code == EXIT_OK) {
        send_failure(cli, "backup", BACKUP_TARGET_HOST, NULL);
        backup_report_listing(cli, job.store, job.cluster);
    }
    store_close(job.store);
    backup_settings_free(&job.settings);
    return code;
}

int backup_timer_forget(struct cli *cli, const char *settings) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("BACKUP"), ikv_text("FORGET")};
    struct job job = {.cli = cli};
    struct error error;
    int code = EXIT_OK;
    if (backup_settings_read(settings, &job.settings, &error) != ERROR_NONE) {
        code = cli_fail(cli, EXIT_USAGE, "%s", error.message);
    }
    code = code == EXIT_OK ? target_connect(cli, &job.settings) : code;
    code = code == EXIT_OK ? backup_report(cli, 3, words) : code;
    backup_settings_free(&job.settings);
    return code;
}

/* --- sending reports -------------------------------------------------------------------------- */

int backup_report(struct cli *cli, size_t argc, const ikv_bytes *argv) {
    struct cluster_info cluster;
    int code = cluster_gather(cli, &cluster);
    for (unsigned i = 0; i < cluster.n_nodes && code == EXIT_OK; i++) {
        if (cluster.nodes[i].is_reached) {
            (void)ikv_node_command(cli->client, cluster.nodes[i].address, argc, argv, 0, NULL);
        }
    }
    cluster_free(&cluster);
    return code;
}

static void send_listing(struct cli *cli, const struct backup_listing *listing) {
    ikv_bytes words[3 + LISTING_WORDS_MAX] = {ikv_text("CLUSTER"), ikv_text("BACKUP"),
                                              ikv_text("LIST")};
    struct buffer text = {0};
    size_t n = 3;
    backup_listing_write(listing, &text);
    for (struct slice rest = buffer_slice(&text), word; slice_try_cut(&rest, ' ', &word);) {
        ASSERT(n < sizeof words / sizeof words[0]);
        words[n++] = ikv_bytes_of(word.data, word.size);
    }
    send_to_nodes(cli, n, words);
    buffer_free(&text);
}

void backup_report_listing(struct cli *cli, struct store *store, const char *cluster) {
    enum { ATTEMPTS = 5 }; /* a listed file disappears when the archiver joins it with others */
    struct backup_listing *listing = mem_alloc(sizeof *listing);
    uint64_t split_indexes[LIMIT_SHARDS] = {0};
    struct error error;
    enum error_code code = ERROR_MISSING;
    target_read_splits(cli, split_indexes);
    for (unsigned i = 0; i < ATTEMPTS && code == ERROR_MISSING; i++) {
        struct backups backups;
        code = order_list_history(store, cluster, &backups, &error);
        code = code == ERROR_NONE
                   ? survey_target(store, cluster, &backups, split_indexes, listing, &error)
                   : code;
        backups_free(&backups);
    }
    if (code == ERROR_NONE) {
        send_listing(cli, listing);
    } else {
        cli_note(cli, "invoke-kv: cannot update the console's list of backups: %s", error.message);
    }
    mem_free(listing);
}

void backup_report_failure(struct cli *cli, const char *task, const char *reason) {
    char host[HOST_NAME_MAX + 1] = "";
    (void)gethostname(host, sizeof host - 1);
    send_failure(cli, task, host[0] != '\0' ? host : "?", reason);
}
