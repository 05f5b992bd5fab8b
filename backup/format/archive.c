#include "backup/format/archive.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "base/number.h"

enum {
    MAGIC_SIZE = 8,
    CHECKSUMMED_HEADER_BYTES = ARCHIVE_ENTRY_HEADER_SIZE - 4,
    NUMBER_DIGITS = 16,
    WRITER_DIGITS = 8
};

static const char magic[] = "IKVARCH1";

/* --- names ------------------------------------------------------------------------------------ */

void archive_name(char name[ARCHIVE_NAME_SIZE], uint64_t number, uint32_t writer) {
    snprintf(name, ARCHIVE_NAME_SIZE, "%016" PRIx64 "-%08" PRIx32, number, writer);
}

bool archive_parse_name(const char *name, uint64_t *number, uint32_t *writer) {
    uint64_t wide;
    if (strlen(name) != NUMBER_DIGITS + 1 + WRITER_DIGITS || name[NUMBER_DIGITS] != '-' ||
        !number_parse_hex(slice_make(name, NUMBER_DIGITS), number) ||
        !number_parse_hex(slice_make(name + NUMBER_DIGITS + 1, WRITER_DIGITS), &wide)) {
        return false;
    }
    *writer = (uint32_t)wide;
    return true;
}

/* --- entries ---------------------------------------------------------------------------------- */

void archive_put_entry(struct buffer *out, const struct archive_entry *entry) {
    ASSERT(entry->payload.size <= UINT32_MAX);
    buffer_reserve(out, ARCHIVE_ENTRY_HEADER_SIZE + entry->payload.size);
    size_t start = out->size;
    buffer_put_u64(out, entry->index);
    buffer_put_u64(out, entry->term);
    buffer_put_u32(out, (uint32_t)entry->payload.size);
    buffer_put_u32(out, (uint32_t)entry->kind);
    uint32_t crc = crc32c(0, out->data + start, CHECKSUMMED_HEADER_BYTES);
    buffer_put_u32(out, crc32c(crc, entry->payload.data, entry->payload.size));
    buffer_append_slice(out, entry->payload);
}

enum error_code archive_next_entry(struct reader *entries, struct archive_entry *entry,
                                   struct error *error) {
    struct slice checked = {.data = entries->rest.data, .size = CHECKSUMMED_HEADER_BYTES};
    entry->index = reader_u64(entries);
    entry->term = reader_u64(entries);
    uint32_t size = reader_u32(entries);
    uint32_t kind = reader_u32(entries);
    uint32_t crc = reader_u32(entries);
    entry->payload = reader_take(entries, size);
    if (entries->failed) {
        return error_set(error, ERROR_CORRUPT, "an archived entry is truncated");
    }
    if (crc32c(crc32c(0, checked.data, checked.size), entry->payload.data, size) != crc) {
        return error_set(error, ERROR_CORRUPT, "an archived entry is corrupt");
    }
    if (kind < ARCHIVE_COMMANDS || kind > ARCHIVE_CONFIG) {
        return error_set(error, ERROR_VERSION, "an archived entry is of unknown kind %u", kind);
    }
    entry->kind = (enum archive_kind)kind;
    return ERROR_NONE;
}

/* --- files ------------------------------------------------------------------------------------ */

void archive_write(const struct archive_file *file, struct buffer *out) {
    size_t start = out->size;
    ASSERT(file->n_shards > 0 && file->n_shards <= LIMIT_SHARDS);
    buffer_append(out, magic, MAGIC_SIZE);
    buffer_put_u64(out, file->cluster_id);
    buffer_put_u64(out, file->number);
    buffer_put_u32(out, file->n_shards);
    for (unsigned i = 0; i < file->n_shards; i++) {
        buffer_put_u64(out, file->parts[i].contiguous_from);
        buffer_put_u64(out, file->parts[i].first);
        buffer_put_u64(out, file->parts[i].last);
        buffer_put_u64(out, file->parts[i].covered_ms);
        buffer_put_u64(out, file->parts[i].entries.size);
    }
    buffer_put_u32(out, crc32c(0, out->data + start, out->size - start));
    for (unsigned i = 0; i < file->n_shards; i++) {
        buffer_append_slice(out, file->parts[i].entries);
    }
}

/* Validates a part's index range. The minimum entry size bounds the number of entries that it can
 * claim. */
static bool part_is_valid(const struct archive_part *part) {
    if (part->contiguous_from == 0 || part->contiguous_from > part->first ||
        part->last == UINT64_MAX || part->first > part->last + 1) {
        return false;
    }
    uint64_t n = part->last + 1 - part->first;
    return n == 0 ? part->size == 0 : part->size / ARCHIVE_ENTRY_HEADER_SIZE >= n;
}

static enum error_code fail_corrupt_file(struct error *error, const char *what) {
    return error_set(error, ERROR_CORRUPT, "the file is corrupt: %s", what);
}

/* Reads the header and leaves `reader` at the first entry. */
static enum error_code read_header(struct reader *reader, struct archive_file *file,
                                   struct error *error) {
    struct slice all = reader->rest;
    struct slice begin = reader_take(reader, MAGIC_SIZE);
    memset(file, 0, sizeof *file);
    if (reader->failed || memcmp(begin.data, magic, MAGIC_SIZE - 1) != 0) {
        return fail_corrupt_file(error,
                                 "it does not start with the magic number of a log archive file");
    }
    if (memcmp(begin.data, magic, MAGIC_SIZE) != 0) {
        return error_set(error, ERROR_VERSION,
                         "a newer release wrote this file: use that release to read it");
    }
    file->cluster_id = reader_u64(reader);
    file->number = reader_u64(reader);
    file->n_shards = reader_u32(reader);
    if (reader->failed || file->n_shards == 0 || file->n_shards > LIMIT_SHARDS) {
        return fail_corrupt_file(error, "its shard count is invalid");
    }
    bool is_valid = true;
    for (unsigned i = 0; i < file->n_shards; i++) {
        struct archive_part *part = &file->parts[i];
        part->contiguous_from = reader_u64(reader);
        part->first = reader_u64(reader);
        part->last = reader_u64(reader);
        part->covered_ms = reader_u64(reader);
        part->size = reader_u64(reader);
        is_valid = is_valid && part_is_valid(part);
    }
    size_t size = all.size - reader->rest.size;
    uint32_t crc = reader_u32(reader);
    if (reader->failed || crc != crc32c(0, all.data, size) || !is_valid) {
        return fail_corrupt_file(error, "its header is invalid");
    }
    return ERROR_NONE;
}

enum error_code archive_read_header(struct slice bytes, struct archive_file *file,
                                    struct error *error) {
    struct reader reader = reader_make(bytes);
    return read_header(&reader, file, error);
}

enum error_code archive_read(struct slice bytes, struct archive_file *file, struct error *error) {
    struct reader reader = reader_make(bytes);
    enum error_code code = read_header(&reader, file, error);
    for (unsigned i = 0; i < file->n_shards && code == ERROR_NONE; i++) {
        struct archive_part *part = &file->parts[i];
        part->entries = reader_take(&reader, part->size);
    }
    return code == ERROR_NONE && !reader_done(&reader)
               ? fail_corrupt_file(error, "its size does not match its header")
               : code;
}
