/* Manages the backups in a backup target. Each is a directory in the format of
 * backup/format/backup.h:
 *
 *   backups/CLUSTER/20261220T030000Z-250e3d4c/   shard-N.db..., backup.json, proved.json
 *
 * CLUSTER is the cluster's name and ID. A backup is named after its start time. The three digits
 * after the dash are milliseconds, which order backups within a second. The last five are random,
 * so that concurrent backups do not collide. A backup is complete once backup.json exists, and
 * verified by a test restore once proved.json exists.
 *
 * Two marker files record later findings. `suspect` asks the next scheduled run to verify the
 * backup again. `corrupt-TIME` replaces proved.json if that fails; TIME is in Unix seconds.
 * A third, `base`, says that the archive before this backup is corrupt, so that no older backup can
 * replace it. */
#pragma once

#include "backup/format/backup.h"
#include "backup/format/listing.h"
#include "backup/store/store.h"

#define BACKUPS_VERIFICATION_FILE "proved.json"

enum {
    BACKUPS_CLUSTER_DIR_SIZE = BACKUP_NAME_SIZE + 17,
    BACKUPS_PATH_SIZE = BACKUPS_CLUSTER_DIR_SIZE + 64
};

struct backups_entry {
    char path[BACKUPS_PATH_SIZE]; /* relative to the target */
    int64_t begun_s;              /* Unix time, by the clock of the host that took it */
    uint64_t size;                /* total stored size in bytes */
    bool is_complete;
    bool partial; /* finished without some shards; never `is_complete` or `restore_verified` */
    bool restore_verified;
    bool suspect;
    bool is_base;
    int64_t corruption_found_s; /* when corruption was detected; 0 if it was not */
};

struct backups {
    struct backups_entry *entries; /* the oldest first */
    size_t n;
};

/* Formats the CLUSTER path component for a manifest. */
void backups_cluster_dir_name(const struct backup_manifest *manifest,
                              char name[BACKUPS_CLUSTER_DIR_SIZE]);
/* Generates the path for a backup that starts at `now_ms`. Fails with ERROR_IO if random bytes are
 * unavailable. */
enum error_code backups_new_path(const char *cluster, int64_t now_ms, char path[BACKUPS_PATH_SIZE],
                                 struct error *error);
/* Extracts the cluster and start time. Returns false if `path` is not a backup path. */
bool backups_parse_path(const char *path, struct slice *cluster, int64_t *begun_s);
/* Returns the NAME-ID of the history that a backup belongs to. */
struct slice backups_history_of(const struct backups_entry *backup);

/* Lists the backups of `cluster`, or of all clusters if it is NULL, including unfinished ones. They
 * are sorted by date, so use backup/order.h to find the newest. The caller must free the list, even
 * on failure. */
enum error_code backups_list(struct store *store, const char *cluster, struct backups *backups,
                             struct error *error);
void backups_free(struct backups *backups);
/* Returns the state that listings show. */
enum backup_state backups_state(const struct backups_entry *backup);

/* Reads a backup's manifest. An empty `path` means that the target itself is the backup. */
enum error_code backups_read_manifest(struct store *store, const char *path,
                                      struct backup_manifest *manifest, struct error *error);
/* Reads a shard's parts list, which is empty if the shard has no parts. */
enum error_code backups_read_parts(struct store *store, const char *path,
                                   const struct backup_shard *shard, struct backup_parts *parts,
                                   struct error *error);
/* Fetches the files of a shard into a directory, and compares them with the manifest. */
enum error_code backups_fetch_shard(struct store *store, const char *path, const char *dir,
                                    const struct backup_shard *shard, struct error *error);
/* Downloads a backup into a new directory with mode 0700, and checks it against its manifest.
 * Removes the directory on failure. */
enum error_code backups_fetch(struct store *store, const char *path, const char *dir,
                              struct error *error);
/* Removes a directory that backups_fetch() created. */
void backups_drop_fetched(const char *dir);
/* Writes a marker that shows other hosts that a backup is in progress. */
enum error_code backups_begin(struct store *store, const char *path, struct error *error);
/* Reuses a part of the backup at `earlier` for the new backup at `path`, without transferring
 * it. */
enum error_code backups_reuse_part(struct store *store, const char *earlier, const char *path,
                                   const struct backup_part *part, struct error *error);
/* Uploads the backup in `dir`, writing its manifest last. Parts that `dir` lacks must have been
 * added with backups_reuse_part(). */
enum error_code backups_put(struct store *store, const char *path, const char *dir,
                            const struct backup_manifest *manifest, struct error *error);
/* Removes a backup, starting with its manifest. */
enum error_code backups_remove(struct store *store, const char *path, struct error *error);

/* --- corruption --- */

/* Whether the backup is complete and not known to be corrupt. */
bool backups_is_usable(const struct backups_entry *backup);
bool backups_have_suspect(const struct backups *backups);
/* Whether this error on a file that a readable manifest lists means that the backup is corrupt. */
bool backups_is_corruption(enum error_code code);
/* Whether backups that began at these times may share files; see schedule_incremental_base(). */
bool backups_may_share_files(int64_t begun_s, int64_t other_begun_s);

enum error_code backups_set_suspect(struct store *store, const char *path, bool is_suspect,
                                    struct error *error);
enum error_code backups_mark_base(struct store *store, const char *path, struct error *error);
/* Marks the backup at `path`, if it exists, and all that may share files with it as suspect. */
enum error_code backups_suspect_related(struct store *store, const char *path, struct error *error);
enum error_code backups_mark_corrupt(struct store *store, const char *path, int64_t now_s,
                                     struct error *error);
