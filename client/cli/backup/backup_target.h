/* Creates, lists and verifies backups in a backup target (backup/store/store.h). Functions that
 * return int return 0, or print the error and return an exit code. */
#pragma once

#include "backup/backups.h"
#include "backup/format/backup.h"
#include "backup/store/settings.h"
#include "client/cli/progress.h"
#include "client/cli/scratch.h"

/* Makes a backup in a local directory, fetch_backup.c: each shard's database comes from a node that
 * has it. */

/* An earlier backup in the same target, whose files the new backup can reuse. */
struct earlier_backup {
    struct store *store;
    const char *new_path;
    char path[BACKUPS_PATH_SIZE]; /* empty if there is no usable backup */
    struct backup_manifest manifest;
    uint64_t reused_bytes; /* bytes that the new backup reuses */
};

struct fetch_options {
    const char *progress; /* as --progress says, or NULL */
    uint64_t rate;        /* download limit in bytes per second; 0 is unlimited */
    uint64_t reserve;     /* bytes that stay free on the directory's disk */
    /* If NULL, each shard is fetched as one plain SQLite file. Otherwise its files are fetched
     * individually, and reused files are not stored in the directory. */
    struct earlier_backup *earlier;
    const char *project; /* Unless NULL, the backup has only the shard of this project. */
};

/* `dir` must not hold a complete backup. Returns an exit code after printing the reason, or 0,
 * which includes a partial backup: see manifest->is_partial. */
int fetch_backup(struct cli *cli, const char *dir, const struct fetch_options *options,
                 struct backup_manifest *manifest);

/* Fills in the cluster's name, ID and number of shards, and the time. */
int fetch_description(struct cli *cli, struct backup_manifest *manifest);

/* Whether the argument is a backup target (a URL or a settings file) rather than the directory of a
 * single backup. */
bool target_is_url_or_file(const char *word);

int target_open(const struct cli *cli, const char *location, struct store **store);

/* Reconnects with the configuration file in the `client` setting, if there is one. */
int target_connect(struct cli *cli, const struct backup_settings *settings);
/* Like target_connect(), and also gets the name under which the cluster's backups are stored. */
int target_find_cluster(struct cli *cli, const struct backup_settings *settings,
                        char cluster[BACKUPS_CLUSTER_DIR_SIZE]);

/* Returns an ID for a target directory, which is the same on all hosts with the same settings, or 0
 * for S3. Nodes remember the ID of the archive's target, because an unmounted directory looks like
 * a new one. */
uint64_t target_id(const struct store *store);
/* Returns ERROR_IO if `number` identifies this directory but it contains no archive. */
enum error_code target_check(struct store *store, uint64_t number, struct error *error);
/* Runs target_check() with the ID that the cluster remembers. */
int target_check_mounted(struct cli *cli, struct store *store);

/* Asks the cluster at which log index each split created its shard. Without an answer, the zeroed
 * array stays as it is, and every split looks like a gap in the archive. */
void target_read_splits(struct cli *cli, uint64_t split_indexes[LIMIT_SHARDS]);

struct uploaded_backup {
    bool is_full; /* set by the caller: reuse no files of an earlier backup */
    char path[BACKUPS_PATH_SIZE];
    uint64_t reused_bytes;
};

/* Makes a backup and uploads it to the target. An incomplete backup is removed. */
int target_put(struct cli *cli, struct store *store, const struct scratch *scratch,
               const struct fetch_options *options, struct backup_manifest *manifest,
               struct uploaded_backup *uploaded);

/* Checks that the cluster's existing backups are readable with the configured key, if any. */
int target_check_key(const struct cli *cli, struct store *store, const char *cluster);

/* Checks that the target can be listed, and that its newest backup is readable. */
int target_check_readable(const struct cli *cli, struct store *store);

int target_list(struct cli *cli, const char *location);

/* Downloads the target's newest or only backup, and compares it with its manifest. `cluster` is
 * NULL, or selects a NAME or NAME-ID as for a restore (backup/lineage.h). */
int target_verify(struct cli *cli, const char *location, const char *cluster,
                  struct backup_manifest *manifest);
