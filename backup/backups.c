#include "backup/backups.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "backup/store/stream.h"
#include "base/mem.h"
#include "base/number.h"
#include "os/clock.h"
#include "os/fs.h"

static const char folder[] = "backups/";
static const char suspect_marker[] = "suspect";
static const char base_marker[] = "base";
static const char corrupt_marker[] = "corrupt-";

enum { TIME_SIZE = 16 /* 20261220T030000Z */, MANIFEST_MAX = 1024 * LIMIT_SHARDS };

/* --- names ------------------------------------------------------------------------------------ */

void backups_cluster_dir_name(const struct backup_manifest *manifest,
                              char name[BACKUPS_CLUSTER_DIR_SIZE]) {
    snprintf(name, BACKUPS_CLUSTER_DIR_SIZE, "%s-%s", manifest->cluster, manifest->cluster_id);
}

enum error_code backups_new_path(const char *cluster, int64_t now_ms, char path[BACKUPS_PATH_SIZE],
                                 struct error *error) {
    uint8_t random[4];
    char when[TIME_SIZE + 1] = "";
    if (RAND_bytes(random, sizeof random) != 1 ||
        clock_format(when, sizeof when, "%Y%m%dT%H%M%SZ", (time_t)(now_ms / 1000)) != TIME_SIZE) {
        return error_set(error, ERROR_IO,
                         "cannot name the backup: the random number generator failed, or the "
                         "system time is invalid");
    }
    snprintf(path, BACKUPS_PATH_SIZE, "%s%s/%s-%03d%05" PRIx32, folder, cluster, when,
             (int)(now_ms % 1000), bytes_get_u32(random) & 0xfffff);
    return ERROR_NONE;
}

static bool matches_digit_pattern(const char *text, const char *pattern) {
    for (; *pattern != '\0'; pattern++, text++) {
        bool good = *pattern == '0'   ? isdigit((unsigned char)*text) != 0
                    : *pattern == 'x' ? isxdigit((unsigned char)*text) != 0
                                      : *text == *pattern;
        if (!good) {
            return false;
        }
    }
    return *text == '\0';
}

static int number_at(const char *text, int digits) {
    int number = 0;
    for (int i = 0; i < digits; i++) {
        number = number * 10 + (text[i] - '0');
    }
    return number;
}

/* Parses a name such as 20261220T030000Z-250e3d4c. In earlier releases, all eight final digits are
 * random. */
static bool parse_name(const char *name, int64_t *begun_s) {
    if (!matches_digit_pattern(name, "00000000T000000Z-xxxxxxxx")) {
        return false;
    }
    struct tm parts = {.tm_year = number_at(name, 4) - 1900,
                       .tm_mon = number_at(name + 4, 2) - 1,
                       .tm_mday = number_at(name + 6, 2),
                       .tm_hour = number_at(name + 9, 2),
                       .tm_min = number_at(name + 11, 2),
                       .tm_sec = number_at(name + 13, 2)};
    struct tm said = parts;
    *begun_s = (int64_t)timegm(&parts);
    return said.tm_mon == parts.tm_mon && said.tm_mday == parts.tm_mday &&
           said.tm_hour == parts.tm_hour && said.tm_min == parts.tm_min;
}

bool backups_parse_path(const char *path, struct slice *cluster, int64_t *begun_s) {
    size_t before = sizeof folder - 1;
    if (strncmp(path, folder, before) != 0 || strlen(path) >= BACKUPS_PATH_SIZE) {
        return false;
    }
    const char *slash = strchr(path + before, '/');
    if (slash == NULL || slash == path + before || !parse_name(slash + 1, begun_s)) {
        return false;
    }
    *cluster = slice_make(path + before, (size_t)(slash - path) - before);
    return true;
}

struct slice backups_history_of(const struct backups_entry *backup) {
    struct slice history;
    int64_t begun_s;
    return backups_parse_path(backup->path, &history, &begun_s) ? history : slice_of("");
}

/* --- listing ---------------------------------------------------------------------------------- */

static struct backups_entry *add(struct backups *backups, const char *path, int64_t begun_s) {
    struct backups_entry *last = backups->n > 0 ? &backups->entries[backups->n - 1] : NULL;
    if (last != NULL && strcmp(last->path, path) == 0) {
        return last;
    }
    backups->entries = mem_realloc(backups->entries, (backups->n + 1) * sizeof backups->entries[0]);
    struct backups_entry *entry = &backups->entries[backups->n++];
    *entry = (struct backups_entry){.begun_s = begun_s};
    snprintf(entry->path, sizeof entry->path, "%s", path);
    return entry;
}

static void apply_marker_file(struct backups_entry *entry, const char *name) {
    size_t length = sizeof corrupt_marker - 1;
    int64_t time_s;
    entry->suspect = entry->suspect || strcmp(name, suspect_marker) == 0;
    entry->is_base = entry->is_base || strcmp(name, base_marker) == 0;
    if (strncmp(name, corrupt_marker, length) == 0 &&
        number_parse_integer(slice_of(name + length), &time_s)) {
        entry->corruption_found_s = time_s;
    }
}

/* Accounts for `file` in the backup that it belongs to, if any. Modifies the string. */
static void account_listed_file(struct backups *backups, char *file, uint64_t size) {
    char *slash = strrchr(file, '/');
    struct slice cluster;
    int64_t begun_s;
    if (slash == NULL) {
        return;
    }
    *slash = '\0';
    if (backups_parse_path(file, &cluster, &begun_s)) {
        struct backups_entry *entry = add(backups, file, begun_s);
        entry->size += size;
        entry->is_complete = entry->is_complete || strcmp(slash + 1, BACKUP_MANIFEST) == 0;
        entry->restore_verified =
            entry->restore_verified || strcmp(slash + 1, BACKUPS_VERIFICATION_FILE) == 0;
        entry->partial = entry->partial || strcmp(slash + 1, BACKUP_PARTIAL_MANIFEST) == 0;
        apply_marker_file(entry, slash + 1);
    }
}

static int compare(const void *a, const void *b) {
    const struct backups_entry *first = a;
    const struct backups_entry *second = b;
    return first->begun_s != second->begun_s ? (first->begun_s < second->begun_s ? -1 : 1)
                                             : strcmp(first->path, second->path);
}

enum error_code backups_list(struct store *store, const char *cluster, struct backups *backups,
                             struct error *error) {
    char prefix[BACKUPS_PATH_SIZE];
    struct store_list list;
    *backups = (struct backups){0};
    snprintf(prefix, sizeof prefix, "%s%s%s", folder, cluster != NULL ? cluster : "",
             cluster != NULL ? "/" : "");
    enum error_code code = store_list(store, prefix, &list, error);
    for (size_t i = 0; i < list.n; i++) {
        account_listed_file(backups, list.entries[i].name, list.entries[i].size);
    }
    for (size_t i = 0; i < backups->n; i++) {
        struct backups_entry *entry = &backups->entries[i];
        entry->partial = entry->partial && !entry->is_complete;
        entry->corruption_found_s = entry->is_complete ? entry->corruption_found_s : 0;
        entry->restore_verified = entry->restore_verified && backups_is_usable(entry);
        entry->suspect = entry->suspect && backups_is_usable(entry);
    }
    if (backups->n > 1) {
        qsort(backups->entries, backups->n, sizeof backups->entries[0], compare);
    }
    store_list_free(&list);
    return code;
}

void backups_free(struct backups *backups) {
    mem_free(backups->entries);
    *backups = (struct backups){0};
}

enum backup_state backups_state(const struct backups_entry *backup) {
    if (backup->corruption_found_s != 0) {
        return BACKUP_STATE_CORRUPT;
    }
    if (backup->partial) {
        return BACKUP_STATE_PARTIAL;
    }
    if (backup->restore_verified && !backup->suspect) {
        return BACKUP_STATE_VERIFIED;
    }
    return backup->is_complete ? BACKUP_STATE_UNVERIFIED : BACKUP_STATE_UNFINISHED;
}

/* --- one backup ------------------------------------------------------------------------------- */

static char *join_path(const char *folder_of, const char *name) {
    struct buffer path = {0};
    buffer_printf(&path, "%s%s%s", folder_of, folder_of[0] != '\0' ? "/" : "", name);
    return (char *)path.data;
}

/* With a corrupt name or ID, a restore would find no archive and take that for its end. */
static enum error_code check_cluster(const char *path, const struct backup_manifest *manifest,
                                     struct error *error) {
    char named[BACKUPS_CLUSTER_DIR_SIZE];
    struct slice cluster;
    int64_t begun_s;
    backups_cluster_dir_name(manifest, named);
    if (backups_parse_path(path, &cluster, &begun_s) && !slice_equal(cluster, slice_of(named))) {
        return error_set(error, ERROR_CORRUPT,
                         "the manifest is corrupt or misplaced: it names cluster %s", named);
    }
    return ERROR_NONE;
}

static enum error_code read_manifest(struct store *store, const char *path, const char *file,
                                     struct backup_manifest *manifest, struct error *error) {
    struct buffer text = {0};
    char *name = join_path(path, file);
    enum error_code code = store_get(store, name, MANIFEST_MAX, &text, error);
    if (code == ERROR_NONE) {
        code = backup_parse_manifest(buffer_slice(&text), manifest, error);
        code = code == ERROR_NONE ? check_cluster(path, manifest, error) : code;
        if (code != ERROR_NONE) {
            error_wrap(error, "%s", name);
        }
    }
    mem_free(name);
    buffer_free(&text);
    return code;
}

enum error_code backups_read_manifest(struct store *store, const char *path,
                                      struct backup_manifest *manifest, struct error *error) {
    struct error partial;
    enum error_code code = read_manifest(store, path, BACKUP_MANIFEST, manifest, error);
    if (code != ERROR_MISSING) {
        return code;
    }
    code = read_manifest(store, path, BACKUP_PARTIAL_MANIFEST, manifest, &partial);
    return code == ERROR_NONE || code == ERROR_MISSING
               ? code
               : error_set(error, code, "%s", partial.message);
}

enum error_code backups_read_parts(struct store *store, const char *path,
                                   const struct backup_shard *shard, struct backup_parts *parts,
                                   struct error *error) {
    char file[BACKUP_FILE_NAME_SIZE];
    struct buffer text = {0};
    *parts = (struct backup_parts){0};
    if (!backup_has_parts(shard)) {
        return ERROR_NONE;
    }
    backup_parts_name(shard, file);
    char *name = join_path(path, file);
    enum error_code code = store_get(store, name, BACKUP_PARTS_TEXT_MAX, &text, error);
    code = code == ERROR_NONE ? backup_parse_parts(buffer_slice(&text), shard, parts, error) : code;
    mem_free(name);
    buffer_free(&text);
    return code;
}

static enum error_code fetch_file(struct store *store, const char *path, const char *dir,
                                  const char *file, struct error *error) {
    char *from = join_path(path, file);
    char *to = join_path(dir, file);
    enum error_code code = store_get_file(store, from, to, error);
    mem_free(from);
    mem_free(to);
    return code;
}

enum error_code backups_fetch_shard(struct store *store, const char *path, const char *dir,
                                    const struct backup_shard *shard, struct error *error) {
    struct backup_parts parts = {0};
    enum error_code code = fetch_file(store, path, dir, shard->file, error);
    if (code == ERROR_NONE && backup_has_parts(shard)) {
        char list[BACKUP_FILE_NAME_SIZE];
        backup_parts_name(shard, list);
        code = fetch_file(store, path, dir, list, error);
    }
    code = code == ERROR_NONE ? backup_read_parts(dir, shard, &parts, error) : code;
    for (size_t i = 0; i < parts.n && code == ERROR_NONE; i++) {
        code = fetch_file(store, path, dir, parts.items[i].file, error);
    }
    backup_parts_free(&parts);
    return code == ERROR_NONE ? backup_check_file(dir, shard, error) : code;
}

static void remove_fetched(void *dir, const char *name) {
    if (name[0] != '.') {
        char *path = join_path(dir, name);
        (void)fs_unlink(path);
        mem_free(path);
    }
}

void backups_drop_fetched(const char *dir) {
    if (fs_list(dir, remove_fetched, (void *)dir) == 0) {
        (void)fs_remove_directory(dir);
    }
}

enum error_code backups_fetch(struct store *store, const char *path, const char *dir,
                              struct error *error) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    enum error_code code = backups_read_manifest(store, path, manifest, error);
    if (code == ERROR_NONE && mkdir(dir, 0700) != 0) {
        code = stream_error(error, errno, "make", dir);
    }
    if (code != ERROR_NONE) { /* do not remove a directory that already existed */
        mem_free(manifest);
        return code;
    }
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        if (backup_has_shard(manifest, i)) {
            code = backups_fetch_shard(store, path, dir, &manifest->shards[i], error);
        }
    }
    code = code == ERROR_NONE ? fetch_file(store, path, dir, backup_manifest_name(manifest), error)
                              : code;
    if (code != ERROR_NONE) {
        backups_drop_fetched(dir);
    }
    mem_free(manifest);
    return code;
}

enum error_code backups_begin(struct store *store, const char *path, struct error *error) {
    char *name = join_path(path, "begun");
    enum error_code code = store_put(store, name, slice_of("This backup is being made.\n"), error);
    mem_free(name);
    return code;
}

enum error_code backups_reuse_part(struct store *store, const char *earlier, const char *path,
                                   const struct backup_part *part, struct error *error) {
    char *from = join_path(earlier, part->file);
    char *to = join_path(path, part->file);
    enum error_code code = store_copy(store, from, to, error);
    mem_free(from);
    mem_free(to);
    return code;
}

struct backup_upload {
    struct store *store;
    const char *path;
    const char *dir;
    struct store_list existing_files; /* files in the target before the upload */
};

static bool is_already_uploaded(const struct backup_upload *backup_upload, const char *name) {
    for (size_t i = 0; i < backup_upload->existing_files.n; i++) {
        if (strcmp(backup_upload->existing_files.entries[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

static enum error_code put_file(const struct backup_upload *backup_upload, const char *file,
                                struct error *error) {
    char *from = join_path(backup_upload->dir, file);
    char *to = join_path(backup_upload->path, file);
    bool is_taken_over = access(from, F_OK) != 0 && is_already_uploaded(backup_upload, to);
    enum error_code code =
        is_taken_over ? ERROR_NONE : store_put_file(backup_upload->store, to, from, error);
    mem_free(from);
    mem_free(to);
    return code;
}

static enum error_code put_shard(const struct backup_upload *backup_upload,
                                 const struct backup_shard *shard, struct error *error) {
    struct backup_parts parts;
    enum error_code code = backup_read_parts(backup_upload->dir, shard, &parts, error);
    for (size_t i = 0; i < parts.n && code == ERROR_NONE; i++) {
        code = put_file(backup_upload, parts.items[i].file, error);
    }
    backup_parts_free(&parts);
    if (code == ERROR_NONE && backup_has_parts(shard)) {
        char list[BACKUP_FILE_NAME_SIZE];
        backup_parts_name(shard, list);
        code = put_file(backup_upload, list, error);
    }
    return code == ERROR_NONE ? put_file(backup_upload, shard->file, error) : code;
}

enum error_code backups_put(struct store *store, const char *path, const char *dir,
                            const struct backup_manifest *manifest, struct error *error) {
    struct backup_upload backup_upload = {.store = store, .path = path, .dir = dir};
    char *prefix = join_path(path, "");
    enum error_code code = store_list(store, prefix, &backup_upload.existing_files, error);
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        if (backup_has_shard(manifest, i)) {
            code = put_shard(&backup_upload, &manifest->shards[i], error);
        }
    }
    code =
        code == ERROR_NONE ? put_file(&backup_upload, backup_manifest_name(manifest), error) : code;
    store_list_free(&backup_upload.existing_files);
    mem_free(prefix);
    return code;
}

enum error_code backups_remove(struct store *store, const char *path, struct error *error) {
    struct store_list list;
    char *prefix = join_path(path, "");
    char *manifest = join_path(path, BACKUP_MANIFEST);
    char *partial = join_path(path, BACKUP_PARTIAL_MANIFEST);
    enum error_code code = store_list(store, prefix, &list, error);
    code = code == ERROR_NONE ? store_remove(store, manifest, error) : code;
    code = code == ERROR_NONE ? store_remove(store, partial, error) : code;
    code = code == ERROR_NONE ? store_remove_all(store, &list, error) : code;
    store_list_free(&list);
    mem_free(prefix);
    mem_free(manifest);
    mem_free(partial);
    return code;
}

/* --- corruption ------------------------------------------------------------------------------- */

bool backups_is_usable(const struct backups_entry *backup) {
    return backup->is_complete && backup->corruption_found_s == 0;
}

bool backups_have_suspect(const struct backups *backups) {
    for (size_t i = 0; i < backups->n; i++) {
        if (backups->entries[i].suspect) {
            return true;
        }
    }
    return false;
}

/* The key decrypted the manifest, so a mismatch means that the file's header is corrupt. */
bool backups_is_corruption(enum error_code code) {
    return code == ERROR_CORRUPT || code == ERROR_MISSING || code == ERROR_MISMATCH;
}

bool backups_may_share_files(int64_t begun_s, int64_t other_begun_s) {
    enum { WEEK = 7 * 24 * 3600 };
    return llabs(begun_s - other_begun_s) <= WEEK;
}

enum error_code backups_set_suspect(struct store *store, const char *path, bool is_suspect,
                                    struct error *error) {
    char *name = join_path(path, suspect_marker);
    enum error_code code =
        is_suspect
            ? store_put(store, name, slice_of("This backup must be verified again.\n"), error)
            : store_remove(store, name, error);
    mem_free(name);
    return code;
}

enum error_code backups_mark_base(struct store *store, const char *path, struct error *error) {
    char *name = join_path(path, base_marker);
    enum error_code code =
        store_put(store, name, slice_of("The archive before this backup is corrupt.\n"), error);
    mem_free(name);
    return code;
}

enum error_code backups_suspect_related(struct store *store, const char *path,
                                        struct error *error) {
    char cluster[BACKUPS_PATH_SIZE];
    struct backups backups;
    struct slice name;
    int64_t begun_s;
    ASSERT(backups_parse_path(path, &name, &begun_s));
    slice_to_text(name, cluster, sizeof cluster);
    enum error_code code = backups_list(store, cluster, &backups, error);
    for (size_t i = backups.n; i-- > 0 && code == ERROR_NONE;) {
        const struct backups_entry *backup = &backups.entries[i];
        if (backups_is_usable(backup) && !backup->suspect &&
            backups_may_share_files(begun_s, backup->begun_s)) {
            code = backups_set_suspect(store, backup->path, true, error);
        }
    }
    backups_free(&backups);
    return code;
}

/* The proof is removed first: that works on a full disk, and older releases ignore the markers. */
enum error_code backups_mark_corrupt(struct store *store, const char *path, int64_t now_s,
                                     struct error *error) {
    char marker[BACKUPS_PATH_SIZE + BACKUP_FILE_NAME_SIZE];
    char *proof = join_path(path, BACKUPS_VERIFICATION_FILE);
    snprintf(marker, sizeof marker, "%s/%s%" PRId64, path, corrupt_marker, now_s);
    enum error_code code = store_remove(store, proof, error);
    mem_free(proof);
    if (code == ERROR_NONE) {
        code = store_put(store, marker, slice_of("This backup failed verification.\n"), error);
    }
    return code == ERROR_NONE ? backups_set_suspect(store, path, false, error) : code;
}
