#include "backup/format/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/mem.h"
#include "base/number.h"

enum { MANIFEST_SIZE_MAX = 1024 * 1024, HASH_CHUNK_BYTES = 1024 * 1024 };
enum { FORMAT_PARTS = 2, FORMAT_PARTIAL = 3 };

void backup_file_name(unsigned shard, char name[BACKUP_FILE_NAME_SIZE]) {
    snprintf(name, BACKUP_FILE_NAME_SIZE, "shard-%u.db", shard);
}

/* --- writing ---------------------------------------------------------------------------------- */

static void put_text(struct buffer *out, const char *name, const char *text, const char *end) {
    json_append_string(out, slice_of(name));
    buffer_put_text(out, ": ");
    json_append_string(out, slice_of(text));
    buffer_put_text(out, end);
}

static void put_number(struct buffer *out, const char *name, uint64_t number, const char *end) {
    json_append_string(out, slice_of(name));
    buffer_put_text(out, ": ");
    buffer_put_decimal(out, number);
    buffer_put_text(out, end);
}

/* The shard's file cannot confirm the wall time, and a corrupt one could make a restore start from
 * a backup that is too new. The manifest therefore repeats it as a distance from cluster time. */
static uint64_t clock_offset_ms(const struct backup_shard *shard) {
    return shard->lag_ms < 0 ? 0 - (uint64_t)shard->lag_ms : (uint64_t)shard->lag_ms;
}

static void put_shard(struct buffer *out, const struct backup_shard *shard, unsigned number) {
    buffer_put_text(out, number > 0 ? ",\n    {" : "\n    {");
    put_number(out, "shard", number, ", ");
    if (shard->index == 0) {
        buffer_put_text(out, "\"missing\": true}");
        return;
    }
    put_text(out, "file", shard->file, ", ");
    put_number(out, "index", shard->index, ", ");
    put_number(out, "term", shard->term, ", ");
    put_number(out, "clock_ms", shard->clock_ms, ", ");
    if (shard->lag_ms != 0) {
        put_number(out, "wall_ms", backup_wall_ms(shard), ", ");
        put_number(out, "offset_ms", clock_offset_ms(shard), ", ");
    }
    put_number(out, "keys", shard->keys, ", ");
    put_number(out, "used_bytes", shard->used_bytes, ", ");
    put_number(out, "size", shard->size, ", ");
    put_text(out, "digest", shard->digest, ", ");
    if (shard->level != 0) {
        put_number(out, "level", shard->level, ", ");
    }
    if (backup_has_parts(shard)) {
        put_number(out, "parts_size", shard->parts_size, ", ");
        put_text(out, "parts_sha256", shard->parts_sha256, ", ");
    }
    put_text(out, "sha256", shard->sha256, "}");
}

/* Returns the oldest format that can represent the backup, so that as many releases as possible can
 * read it. */
static unsigned format_of(const struct backup_manifest *manifest) {
    if (manifest->is_partial) {
        return FORMAT_PARTIAL;
    }
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        if (backup_has_parts(&manifest->shards[i])) {
            return FORMAT_PARTS;
        }
    }
    return 1;
}

uint64_t backup_newest_wall_ms(const struct backup_manifest *manifest) {
    uint64_t newest_ms = 0;
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        uint64_t own_ms = backup_wall_ms(&manifest->shards[i]);
        newest_ms = own_ms > newest_ms ? own_ms : newest_ms;
    }
    return newest_ms;
}

uint64_t backup_bytes(const struct backup_manifest *manifest) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        bytes += manifest->shards[i].size + manifest->shards[i].parts_size;
    }
    return bytes;
}

void backup_write_manifest(const struct backup_manifest *manifest, struct buffer *out) {
    buffer_put_text(out, "{\n  ");
    put_number(out, "format", format_of(manifest), ",\n  ");
    put_text(out, "id", manifest->id, ",\n  ");
    put_text(out, "cluster", manifest->cluster, ",\n  ");
    put_text(out, "cluster_id", manifest->cluster_id, ",\n  ");
    put_text(out, "created", manifest->created, ",\n  ");
    put_text(out, "release", manifest->release, ",\n  ");
    if (manifest->origin[0] != '\0') {
        put_text(out, "origin", manifest->origin, ",\n  ");
    }
    if (manifest->is_partial) {
        put_number(out, "initial_shards", manifest->n_initial_shards, ",\n  ");
    }
    buffer_put_text(out, "\"shards\": [");
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        put_shard(out, &manifest->shards[i], i);
    }
    buffer_put_text(out, "\n  ]\n}\n");
}

void backup_write_verification(const struct backup_verification *proof, struct buffer *out) {
    buffer_put_text(out, "{");
    put_number(out, "proved_s", proof->verified_at_s, ", ");
    put_number(out, "duration_ms", proof->duration_ms, ", ");
    put_number(out, "size", proof->size, "}\n");
}

/* --- reading ---------------------------------------------------------------------------------- */

static enum error_code fail_corrupt_manifest(struct error *error, const char *what) {
    return error_set(error, ERROR_CORRUPT, BACKUP_MANIFEST " is corrupt: %s", what);
}

/* Finds a member of a JSON object. Returns false if it is missing or `object` is not an object. */
static bool find_member(struct slice object, const char *name, struct slice *value) {
    struct json_cursor cursor = json_cursor_make(object, true);
    struct slice key;
    bool found = false;
    while (!found && json_next_member(&cursor, &key, value)) {
        struct buffer text = {0};
        found = json_decode_string(key, &text) && slice_equal(buffer_slice(&text), slice_of(name));
        buffer_free(&text);
    }
    return found;
}

static bool get_text(struct slice object, const char *name, char *out, size_t size) {
    struct slice raw;
    struct buffer text = {0};
    bool good = find_member(object, name, &raw) && raw.size > 0 && raw.data[0] == '"' &&
                json_decode_string(raw, &text) && text.size < size &&
                (text.size == 0 || memchr(text.data, 0, text.size) == NULL);
    if (good) {
        snprintf(out, size, "%.*s", (int)text.size, text.size > 0 ? (const char *)text.data : "");
    }
    buffer_free(&text);
    return good;
}

static bool get_number(struct slice object, const char *name, uint64_t *number) {
    struct slice raw;
    return find_member(object, name, &raw) && number_parse_range(raw, 0, INT64_MAX, number);
}

static bool parse_shard(struct slice object, unsigned number, struct backup_shard *shard) {
    char expected[BACKUP_FILE_NAME_SIZE];
    uint64_t own = 0;
    uint64_t level = 0;
    backup_file_name(number, expected);
    if (get_number(object, "level", &level) && level > UINT_MAX) {
        return false;
    }
    shard->level = (unsigned)level;
    if (!get_number(object, "clock_ms", &shard->clock_ms)) {
        return false;
    }
    uint64_t wall_ms = 0;
    backup_set_wall_ms(shard, get_number(object, "wall_ms", &wall_ms) ? wall_ms : 0);
    uint64_t offset_ms = 0;
    if ((get_number(object, "offset_ms", &offset_ms) ? offset_ms : 0) != clock_offset_ms(shard)) {
        return false;
    }
    if (get_number(object, "parts_size", &shard->parts_size) &&
        !get_text(object, "parts_sha256", shard->parts_sha256, sizeof shard->parts_sha256)) {
        return false;
    }
    return get_number(object, "shard", &own) && own == number &&
           get_text(object, "file", shard->file, sizeof shard->file) &&
           strcmp(shard->file, expected) == 0 && get_number(object, "index", &shard->index) &&
           shard->index > 0 && get_number(object, "term", &shard->term) && shard->term > 0 &&
           get_number(object, "keys", &shard->keys) &&
           get_number(object, "used_bytes", &shard->used_bytes) &&
           get_number(object, "size", &shard->size) &&
           get_text(object, "digest", shard->digest, sizeof shard->digest) &&
           get_text(object, "sha256", shard->sha256, sizeof shard->sha256);
}

static bool is_missing_shard(struct slice object, unsigned number) {
    struct slice missing;
    uint64_t own = 0;
    return get_number(object, "shard", &own) && own == number &&
           find_member(object, "missing", &missing) && slice_equal(missing, slice_of("true"));
}

static enum error_code parse_partial(struct slice text, struct backup_manifest *manifest,
                                     struct error *error) {
    uint64_t n_initial = 0;
    unsigned n_present = 0;
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        n_present += backup_has_shard(manifest, i);
    }
    if (!get_number(text, "initial_shards", &n_initial) || n_initial == 0 ||
        n_initial > manifest->n_shards || n_present == 0 || n_present == manifest->n_shards) {
        return fail_corrupt_manifest(error, "the shard counts of a partial backup are invalid");
    }
    manifest->n_initial_shards = (unsigned)n_initial;
    return ERROR_NONE;
}

static enum error_code parse_shards(struct slice list, struct backup_manifest *manifest,
                                    struct error *error) {
    struct json_cursor cursor = json_cursor_make(list, true);
    if (json_expect(&cursor, '[') != JSON_OK) {
        return fail_corrupt_manifest(error, "the list of shards is missing");
    }
    do {
        struct slice object;
        json_skip_space(&cursor);
        if (manifest->n_shards == LIMIT_SHARDS || json_skip_value(&cursor, &object) != JSON_OK ||
            (!(manifest->is_partial && is_missing_shard(object, manifest->n_shards)) &&
             !parse_shard(object, manifest->n_shards, &manifest->shards[manifest->n_shards]))) {
            return fail_corrupt_manifest(error, "a shard's entry is invalid");
        }
        manifest->n_shards++;
    } while (json_expect(&cursor, ',') == JSON_OK);
    return ERROR_NONE;
}

enum error_code backup_parse_manifest(struct slice text, struct backup_manifest *manifest,
                                      struct error *error) {
    uint64_t format = 0;
    struct slice shards;
    memset(manifest, 0, sizeof *manifest);
    if (!json_is_value(text) || !get_number(text, "format", &format)) {
        return fail_corrupt_manifest(error, "it is not a backup manifest");
    }
    if (format < 1 || format > BACKUP_FORMAT_VERSION) {
        return error_set(error, ERROR_VERSION,
                         "the backup has format %llu, but this program supports formats up to %d: "
                         "use the release that made it",
                         (unsigned long long)format, BACKUP_FORMAT_VERSION);
    }
    if (!get_text(text, "id", manifest->id, sizeof manifest->id) ||
        !get_text(text, "cluster", manifest->cluster, sizeof manifest->cluster) ||
        !get_text(text, "cluster_id", manifest->cluster_id, sizeof manifest->cluster_id) ||
        !get_text(text, "created", manifest->created, sizeof manifest->created) ||
        !get_text(text, "release", manifest->release, sizeof manifest->release) ||
        !find_member(text, "shards", &shards)) {
        return fail_corrupt_manifest(error, "a required field is missing");
    }
    (void)get_text(text, "origin", manifest->origin, sizeof manifest->origin);
    manifest->is_partial = format == FORMAT_PARTIAL;
    enum error_code code = parse_shards(shards, manifest, error);
    return code == ERROR_NONE && manifest->is_partial ? parse_partial(text, manifest, error) : code;
}

static bool has_file(const char *dir, const char *name) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    return access(path, F_OK) == 0;
}

/* An earlier release that completes the backup leaves the partial manifest behind. */
bool backup_is_partial(const char *dir) {
    return !has_file(dir, BACKUP_MANIFEST) && has_file(dir, BACKUP_PARTIAL_MANIFEST);
}

enum error_code backup_read_manifest(const char *dir, struct backup_manifest *manifest,
                                     struct error *error) {
    char path[PATH_MAX];
    struct buffer text = {0};
    snprintf(path, sizeof path, "%s/%s", dir,
             backup_is_partial(dir) ? BACKUP_PARTIAL_MANIFEST : BACKUP_MANIFEST);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) {
        return error_set_errno(error, errno, "cannot open %s: the backup is missing or incomplete",
                               path);
    }
    buffer_reserve(&text, MANIFEST_SIZE_MAX);
    ssize_t size;
    while ((size = read(file, text.data + text.size, MANIFEST_SIZE_MAX - text.size)) > 0) {
        text.size += (size_t)size;
    }
    enum error_code code = size < 0 ? error_set_errno(error, errno, "cannot read %s", path)
                                    : backup_parse_manifest(buffer_slice(&text), manifest, error);
    close(file);
    buffer_free(&text);
    return code;
}

bool backup_parse_verification(struct slice text, struct backup_verification *proof) {
    return get_number(text, "proved_s", &proof->verified_at_s) &&
           get_number(text, "duration_ms", &proof->duration_ms) &&
           get_number(text, "size", &proof->size);
}

/* --- files ------------------------------------------------------------------------------------ */

static enum error_code hash_open_file(int file, const char *path, EVP_MD_CTX *context,
                                      uint64_t *size, struct error *error) {
    uint8_t *piece = mem_alloc(HASH_CHUNK_BYTES);
    ssize_t n;
    *size = 0;
    do {
        n = read(file, piece, HASH_CHUNK_BYTES);
        if (n > 0) {
            EVP_DigestUpdate(context, piece, (size_t)n);
            *size += (uint64_t)n;
        }
    } while (n > 0 || (n < 0 && errno == EINTR));
    mem_free(piece);
    return n < 0 ? error_set_errno(error, errno, "cannot read %s", path) : ERROR_NONE;
}

enum error_code backup_hash_file(const char *path, char sha256[BACKUP_HASH_SIZE], uint64_t *size,
                                 struct error *error) {
    uint8_t hash[EVP_MAX_MD_SIZE];
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) {
        return error_set_errno(error, errno, "cannot open %s", path);
    }
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    ASSERT(context != NULL && EVP_DigestInit_ex(context, EVP_sha256(), NULL) == 1);
    enum error_code code = hash_open_file(file, path, context, size, error);
    EVP_DigestFinal_ex(context, hash, NULL);
    EVP_MD_CTX_free(context);
    close(file);
    hex_encode(hash, BACKUP_HASH_SIZE / 2, sha256);
    return code;
}

static enum error_code check_size_and_hash(const char *dir, const char *file, uint64_t wanted_size,
                                           const char *wanted_sha256, struct error *error) {
    char path[PATH_MAX];
    char sha256[BACKUP_HASH_SIZE] = "";
    uint64_t size = 0;
    snprintf(path, sizeof path, "%s/%s", dir, file);
    enum error_code code = backup_hash_file(path, sha256, &size, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (size != wanted_size) {
        return error_set(error, ERROR_CORRUPT,
                         "%s has %llu bytes, but the backup recorded %llu: it is corrupt", path,
                         (unsigned long long)size, (unsigned long long)wanted_size);
    }
    return strcmp(sha256, wanted_sha256) == 0
               ? ERROR_NONE
               : error_set(error, ERROR_CORRUPT,
                           "%s is corrupt: its SHA-256 does not match the manifest", path);
}

enum error_code backup_check_file(const char *dir, const struct backup_shard *shard,
                                  struct error *error) {
    struct backup_parts parts = {0};
    enum error_code code = check_size_and_hash(dir, shard->file, shard->size, shard->sha256, error);
    code = code == ERROR_NONE ? backup_read_parts(dir, shard, &parts, error) : code;
    for (size_t i = 0; i < parts.n && code == ERROR_NONE; i++) {
        const struct backup_part *part = &parts.items[i];
        code = check_size_and_hash(dir, part->file, part->size, part->sha256, error);
    }
    backup_parts_free(&parts);
    return code;
}
