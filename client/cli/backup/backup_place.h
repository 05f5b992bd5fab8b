/* Backups in a place as backup/store/store.h describes it: made, listed, checked. Each returns 0 or
 * an exit code with the reason printed. */
#pragma once

#include "backup/backups.h"
#include "backup/format/backup.h"
#include "backup/store/settings.h"
#include "client/cli/backup/scratch.h"
#include "client/cli/progress.h"

/* Makes a backup in a local directory, fetch_backup.c: each shard's database comes from a node that
 * has it. */

/* A backup in a place whose parts the new one there need not fetch. */
struct earlier_backup {
    struct store *store;
    const char *new_path;
    char path[BACKUPS_PATH_SIZE]; /* empty: there is none, or it is of no use */
    struct backup_manifest manifest;
    uint64_t taken_bytes; /* that the new one has from it */
};

struct fetch_options {
    const char *progress; /* as --progress says, or NULL */
    uint64_t rate;        /* bytes a second that nodes are asked for; 0: as fast as they come */
    uint64_t reserve;     /* bytes that stay free on the directory's disk */
    /* NULL: each shard is one file for plain SQLite. Else shards come as their files, and those
     * that are taken over are not in the directory. */
    struct earlier_backup *earlier;
};

/* `dir` must not hold a complete backup. Returns an exit code after printing the reason, or 0,
 * which includes a partial backup: see manifest->is_partial. */
int fetch_backup(struct cli *cli, const char *dir, const struct fetch_options *options,
                 struct backup_manifest *manifest);

/* Fills in the cluster's name, id and number of shards, and the time. The same result. */
int fetch_description(struct cli *cli, struct backup_manifest *manifest);

/* Whether a word names a place, and not a directory for a single backup: a URL or a settings file.
 */
bool place_is_one(const char *word);

int place_open(const struct cli *cli, const char *place, struct store **store);

/* Goes on with the cluster that the settings' `client` leads to, if they name one. */
int place_connect(struct cli *cli, const struct backup_settings *settings);
/* The same, and asks for the name of its backups. */
int place_find_cluster(struct cli *cli, const struct backup_settings *settings,
                       char cluster[BACKUPS_CLUSTER_SIZE]);

/* A directory whose disk is not mounted looks like a new one. So nodes remember where the archive
 * is, by this number, which is the same on all hosts with the same settings; 0: in an S3 store. */
uint64_t place_number(const struct store *store);
/* ERROR_IO: the archive is in this directory, by its number, but the directory has none. */
enum error_code place_check(struct store *store, uint64_t number, struct error *error);
/* The same, with the number that the cluster knows. */
int place_check_mounted(struct cli *cli, struct store *store);

struct placed_backup {
    bool is_full; /* in: it takes nothing over from an earlier one */
    char path[BACKUPS_PATH_SIZE];
    uint64_t taken_bytes;
};

/* Makes a backup and puts it there. What is not finished is removed. */
int place_put(struct cli *cli, struct store *store, const struct scratch *scratch,
              const struct fetch_options *options, struct backup_manifest *manifest,
              struct placed_backup *placed);

/* Whether the backups of the cluster that are there can be read with the key, or without one. */
int place_check_key(const struct cli *cli, struct store *store, const char *cluster);

int place_list(struct cli *cli, const char *place);

/* Fetches the newest backup, or the one that the place itself is, and compares it with its
 * manifest. */
int place_verify(struct cli *cli, const char *place, struct backup_manifest *manifest);
