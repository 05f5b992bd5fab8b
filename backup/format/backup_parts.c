/* The list of a shard's parts: see backup/format/backup.h. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>

#include "backup/format/backup.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/number.h"

void backup_parts_name(const struct backup_shard *shard, char name[BACKUP_FILE_NAME_SIZE]) {
    snprintf(name, BACKUP_FILE_NAME_SIZE, "%.20s.parts", shard->file);
}

bool backup_has_parts(const struct backup_shard *shard) {
    return shard->parts_sha256[0] != '\0';
}

/* Part names are untrusted input that is used in paths. */
static bool is_part_suffix(struct slice suffix) {
    static const char *const kinds[] = {"-rows-", "-values-"};
    for (unsigned i = 0; i < 2; i++) {
        size_t size = strlen(kinds[i]);
        int64_t number;
        if (suffix.size > size && memcmp(suffix.data, kinds[i], size) == 0) {
            return number_parse_integer(slice_make(suffix.data + size, suffix.size - size),
                                        &number);
        }
    }
    return false;
}

struct backup_part *backup_parts_add(struct backup_parts *parts, const struct backup_shard *shard,
                                     struct slice suffix) {
    if (!is_part_suffix(suffix) || parts->n == BACKUP_PARTS_MAX) {
        return NULL;
    }
    parts->items = mem_realloc(parts->items, (parts->n + 1) * sizeof parts->items[0]);
    struct backup_part *part = &parts->items[parts->n++];
    *part = (struct backup_part){0};
    snprintf(part->file, sizeof part->file, "%.20s%.*s", shard->file, (int)suffix.size,
             (const char *)suffix.data);
    return part;
}

void backup_parts_free(struct backup_parts *parts) {
    mem_free(parts->items);
    *parts = (struct backup_parts){0};
}

static void hash_text(struct slice text, char sha256[BACKUP_HASH_SIZE]) {
    uint8_t hash[EVP_MAX_MD_SIZE];
    int is_done = EVP_Digest(text.data, text.size, hash, NULL, EVP_sha256(), NULL);
    ASSERT(is_done == 1);
    hex_encode(hash, BACKUP_HASH_SIZE / 2, sha256);
}

void backup_write_parts(const struct backup_parts *parts, struct backup_shard *shard,
                        struct buffer *out) {
    size_t before = out->size;
    shard->parts_size = 0;
    for (size_t i = 0; i < parts->n; i++) {
        const struct backup_part *part = &parts->items[i];
        buffer_printf(out, "%s %" PRIu64 " %s %s\n", part->file, part->size, part->salt,
                      part->sha256);
        shard->parts_size += part->size;
    }
    hash_text(slice_make(out->data + before, out->size - before), shard->parts_sha256);
}

static struct slice next_word(struct slice *text, char end) {
    struct slice word;
    return slice_try_cut(text, end, &word) ? word : slice_of("");
}

static bool take_text(struct slice word, char *to, size_t size) {
    snprintf(to, size, "%.*s", (int)(word.size < size ? word.size : 0), (const char *)word.data);
    return word.size == size - 1;
}

static bool parse_line(struct slice *text, const struct backup_shard *shard,
                       struct backup_parts *parts) {
    struct slice name = next_word(text, ' ');
    size_t base = strlen(shard->file);
    int64_t size = 0;
    if (name.size <= base || memcmp(name.data, shard->file, base) != 0) {
        return false;
    }
    struct backup_part *part =
        backup_parts_add(parts, shard, slice_make(name.data + base, name.size - base));
    if (part == NULL || !number_parse_integer(next_word(text, ' '), &size) || size < 0) {
        return false;
    }
    part->size = (uint64_t)size;
    return take_text(next_word(text, ' '), part->salt, sizeof part->salt) &&
           take_text(next_word(text, '\n'), part->sha256, sizeof part->sha256);
}

enum error_code backup_parse_parts(struct slice text, const struct backup_shard *shard,
                                   struct backup_parts *parts, struct error *error) {
    char sha256[BACKUP_HASH_SIZE];
    *parts = (struct backup_parts){0};
    hash_text(text, sha256);
    bool is_good = strcmp(sha256, shard->parts_sha256) == 0;
    while (is_good && text.size > 0) {
        is_good = parse_line(&text, shard, parts);
    }
    if (!is_good) {
        backup_parts_free(parts);
        return error_set(error, ERROR_CORRUPT,
                         "%s.parts is corrupt: cannot parse this list of the shard's backup files",
                         shard->file);
    }
    return ERROR_NONE;
}

enum error_code backup_read_parts(const char *dir, const struct backup_shard *shard,
                                  struct backup_parts *parts, struct error *error) {
    char name[BACKUP_FILE_NAME_SIZE];
    char path[PATH_MAX];
    *parts = (struct backup_parts){0};
    if (!backup_has_parts(shard)) {
        return ERROR_NONE;
    }
    backup_parts_name(shard, name);
    snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return error_set_errno(error, errno, "cannot open %s", path);
    }
    uint8_t *text = mem_alloc(BACKUP_PARTS_TEXT_MAX);
    size_t size = fread(text, 1, BACKUP_PARTS_TEXT_MAX, file);
    enum error_code code = ferror(file)
                               ? error_set_errno(error, errno, "cannot read %s", path)
                               : backup_parse_parts(slice_make(text, size), shard, parts, error);
    (void)fclose(file);
    mem_free(text);
    return code;
}
