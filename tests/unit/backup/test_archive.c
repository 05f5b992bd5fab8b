/* Files of archived entries: read back as written, and damage of any byte is found. */
#include "backup/format/archive.h"
#include "base/mem.h"
#include "tests/unit/test.h"

enum { SHARDS = 3 };

static void put(struct buffer *out, uint64_t index, enum archive_kind kind, const char *payload) {
    struct archive_entry entry = {
        .index = index, .term = 7, .kind = kind, .payload = slice_of(payload)};
    archive_put_entry(out, &entry);
}

/* Shard 0 has entries 5 to 7, shard 1 none behind 9, shard 2 begins. */
static struct buffer make_file(void) {
    struct buffer entries[SHARDS] = {{0}};
    struct buffer bytes = {0};
    struct archive_file *file = mem_zalloc(1, sizeof *file);
    put(&entries[0], 5, ARCHIVE_COMMANDS, "a batch");
    put(&entries[0], 6, ARCHIVE_BARRIER, "");
    put(&entries[0], 7, ARCHIVE_CONFIG, "three nodes");
    put(&entries[2], 1, ARCHIVE_CONFIG, "one node");
    file->cluster_id = 0xc1;
    file->number = 12;
    file->n_shards = SHARDS;
    file->parts[0] =
        (struct archive_part){.contiguous_from = 2, .first = 5, .last = 7, .covered_ms = 99};
    file->parts[1] = (struct archive_part){.contiguous_from = 1, .first = 10, .last = 9};
    file->parts[2] = (struct archive_part){.contiguous_from = 1, .first = 1, .last = 1};
    for (unsigned i = 0; i < SHARDS; i++) {
        file->parts[i].entries = buffer_slice(&entries[i]);
    }
    archive_write(file, &bytes);
    for (unsigned i = 0; i < SHARDS; i++) {
        buffer_free(&entries[i]);
    }
    mem_free(file);
    return bytes;
}

/* Reads everything, as a restore does. */
static enum error_code read_all(struct slice bytes, struct error *error) {
    struct archive_file *file = mem_alloc(sizeof *file);
    enum error_code code = archive_read(bytes, file, error);
    for (unsigned i = 0; i < SHARDS && code == ERROR_NONE; i++) {
        struct reader reader = reader_make(file->parts[i].entries);
        struct archive_entry entry;
        while (reader.rest.size > 0 && code == ERROR_NONE) {
            code = archive_next_entry(&reader, &entry, error);
        }
    }
    mem_free(file);
    return code;
}

TEST(reads_back) {
    struct buffer bytes = make_file();
    struct archive_file *file = mem_alloc(sizeof *file);
    struct archive_entry entry;
    struct error error = {0};
    assert_int_equal(archive_read(buffer_slice(&bytes), file, &error), ERROR_NONE);
    assert_int_equal(file->cluster_id, 0xc1);
    assert_int_equal(file->number, 12);
    assert_int_equal(file->n_shards, SHARDS);
    assert_int_equal(file->parts[0].contiguous_from, 2);
    assert_int_equal(file->parts[0].covered_ms, 99);
    assert_int_equal(file->parts[1].entries.size, 0);
    struct reader reader = reader_make(file->parts[0].entries);
    for (uint64_t index = 5; index <= 7; index++) {
        assert_int_equal(archive_next_entry(&reader, &entry, &error), ERROR_NONE);
        assert_int_equal(entry.index, index);
        assert_int_equal(entry.term, 7);
    }
    assert_int_equal(entry.kind, ARCHIVE_CONFIG);
    assert_true(slice_equal(entry.payload, slice_of("three nodes")));
    assert_true(reader_done(&reader));
    /* The head alone, from a longer beginning of the file. */
    assert_int_equal(archive_read_header(slice_make(bytes.data, 200), file, &error), ERROR_NONE);
    assert_int_equal(file->parts[0].last, 7);
    mem_free(file);
    buffer_free(&bytes);
}

TEST(any_damage_is_found) {
    struct buffer bytes = make_file();
    struct error error = {0};
    for (size_t at = 0; at < bytes.size; at++) {
        bytes.data[at] ^= 0x10;
        assert_int_not_equal(read_all(buffer_slice(&bytes), &error), ERROR_NONE);
        bytes.data[at] ^= 0x10;
        assert_int_not_equal(read_all(slice_make(bytes.data, at), &error), ERROR_NONE);
    }
    assert_int_equal(read_all(buffer_slice(&bytes), &error), ERROR_NONE);
    buffer_put_u8(&bytes, 0);
    assert_int_equal(read_all(buffer_slice(&bytes), &error), ERROR_CORRUPT);
    bytes.size--;
    bytes.data[7] = '2';
    assert_int_equal(read_all(buffer_slice(&bytes), &error), ERROR_VERSION);
    buffer_free(&bytes);
}

TEST(names) {
    char name[ARCHIVE_NAME_SIZE];
    uint64_t number;
    uint32_t writer;
    archive_name(name, 0x1f, 0xab);
    assert_string_equal(name, "000000000000001f-000000ab");
    assert_true(archive_parse_name(name, &number, &writer));
    assert_int_equal(number, 0x1f);
    assert_int_equal(writer, 0xab);
    static const char *const others[] = {"",
                                         "backup.json",
                                         "000000000000001f",
                                         "000000000000001f-000000ab.tmp",
                                         "000000000000001F-000000ab",
                                         "000000000000001f_000000ab"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        assert_false(archive_parse_name(others[i], &number, &writer));
    }
}
