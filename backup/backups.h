/* Backups in a place, each a directory as backup/format/backup.h describes it:
 *
 *   backups/CLUSTER/20261220T030000Z-250e3d4c/   shard-N.db..., backup.json, proved.json
 *
 * CLUSTER is the cluster's name and id. A backup's name tells when it was begun, the milliseconds
 * behind the dash, so that two of one second keep their order. The last five digits are random: two
 * that are made at once do not mix. A backup is whole when it has its backup.json, and proved when
 * it was restored and recounted: then it has a proved.json.
 *
 * Two marker files record later findings. `suspect` asks the next scheduled run to verify the
 * backup again. `corrupt-TIME` replaces proved.json if that fails; TIME is in Unix seconds. */
#pragma once

#include "backup/format/backup.h"
#include "backup/store/store.h"

#define BACKUPS_PROOF "proved.json"

enum {
    BACKUPS_CLUSTER_SIZE = BACKUP_NAME_SIZE + 17,
    BACKUPS_PATH_SIZE = BACKUPS_CLUSTER_SIZE + 64
};

struct backups_entry {
    char path[BACKUPS_PATH_SIZE]; /* below the place */
    int64_t begun_s;              /* Unix time */
    uint64_t size;                /* bytes of all files, as they lie there */
    bool whole;
    bool partial; /* finished without some shards; never `whole` or `proved` */
    bool proved;
    bool suspect;
    int64_t corrupt_s; /* when corruption was detected; 0 if it was not */
};

struct backups {
    struct backups_entry *entries; /* the oldest first */
    size_t n;
};

/* CLUSTER of a manifest. */
void backups_cluster(const struct backup_manifest *manifest, char name[BACKUPS_CLUSTER_SIZE]);
/* Where a backup of that cluster goes that begins now. ERROR_IO: no random bytes. */
enum error_code backups_new_path(const char *cluster, int64_t now_ms, char path[BACKUPS_PATH_SIZE],
                                 struct error *error);
/* The part of a path that names the cluster, and the time. False: no backup is called so. */
bool backups_parse_path(const char *path, struct slice *cluster, int64_t *begun_s);

/* All backups of a cluster, NULL: of all clusters; those that are not finished, too. Other files
 * are left out. The caller frees them, after a failure too. */
enum error_code backups_list(struct store *store, const char *cluster, struct backups *backups,
                             struct error *error);
void backups_free(struct backups *backups);

/* Reads the manifest of a backup; `path` "": the place itself is one. */
enum error_code backups_read_manifest(struct store *store, const char *path,
                                      struct backup_manifest *manifest, struct error *error);
/* The same of a shard's parts; none where it has none. */
enum error_code backups_read_parts(struct store *store, const char *path,
                                   const struct backup_shard *shard, struct backup_parts *parts,
                                   struct error *error);
/* Fetches the files of a shard into a directory, and compares them with the manifest. */
enum error_code backups_fetch_shard(struct store *store, const char *path, const char *dir,
                                    const struct backup_shard *shard, struct error *error);
/* Fetches a backup into a new directory, 0700, and compares it with its manifest. Nothing is left
 * of it after a failure. */
enum error_code backups_fetch(struct store *store, const char *path, const char *dir,
                              struct error *error);
/* Removes such a directory. */
void backups_drop_fetched(const char *dir);
/* Leaves a sign that a backup is being made. */
enum error_code backups_begin(struct store *store, const char *path, struct error *error);
/* Gives a backup that is being made a part that an earlier one has. */
enum error_code backups_take_over(struct store *store, const char *earlier, const char *path,
                                  const struct backup_part *part, struct error *error);
/* Puts the backup of a directory there, its manifest last. Parts that the directory lacks must have
 * been taken over. */
enum error_code backups_put(struct store *store, const char *path, const char *dir,
                            const struct backup_manifest *manifest, struct error *error);
/* Removes one, its manifest first. */
enum error_code backups_remove(struct store *store, const char *path, struct error *error);

/* --- corruption --- */

/* Whether the backup is complete and not known to be corrupt. */
bool backups_is_usable(const struct backups_entry *backup);
bool backups_have_suspect(const struct backups *backups);
/* Whether this error on a file that a readable manifest lists means that the backup is corrupt. */
bool backups_is_corruption(enum error_code code);
/* Whether backups that began at these times may share files; see schedule_earlier(). */
bool backups_may_share_files(int64_t begun_s, int64_t other_begun_s);

enum error_code backups_set_suspect(struct store *store, const char *path, bool is_suspect,
                                    struct error *error);
/* Marks the backup at `path`, if it exists, and all that may share files with it as suspect. */
enum error_code backups_suspect_related(struct store *store, const char *path, struct error *error);
enum error_code backups_mark_corrupt(struct store *store, const char *path, int64_t now_s,
                                     struct error *error);
