/* Files of an archive, written by several archivers that end at any moment: whoever reads, at any
 * moment too, finds all entries that were said to be archived, none is written over, and there stay
 * few. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "backup/archive_check.h"
#include "backup/archive_writer.h"
#include "base/mem.h"
#include "tests/unit/test.h"

enum { SHARDS = 2, CLUSTER = 0xc1, ENTRY_MAX = 4000 };

static char root[] = "/tmp/invoke-kv-archive-XXXXXX";
static char dir[ARCHIVED_DIR_SIZE];
static struct error error;
static uint64_t archived_to[SHARDS]; /* what an archiver reported */
static uint64_t backup_at[SHARDS];   /* the oldest backup that is kept */
static struct store *reader;

static int make_root(void **state) {
    (void)state;
    memset(root + sizeof root - 7, 'X', 6);
    memset(archived_to, 0, sizeof archived_to);
    memset(backup_at, 0, sizeof backup_at);
    archived_dir(dir, "kv", CLUSTER);
    return mkdtemp(root) != NULL && store_open(root, &reader, &error) == ERROR_NONE ? 0 : -1;
}

static int remove_root(void **state) {
    char command[64];
    (void)state;
    store_close(reader);
    snprintf(command, sizeof command, "rm -rf %s", root);
    return system(command); /* NOLINT(cert-env33-c): a name of this file's */
}

#define ARCHIVE_TEST(name) TEST_WITH(name, make_root, remove_root)

/* --- reading ---------------------------------------------------------------------------------- */

static struct backup_manifest *manifest_at(const uint64_t index[SHARDS]) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    snprintf(manifest->cluster, sizeof manifest->cluster, "kv");
    snprintf(manifest->cluster_id, sizeof manifest->cluster_id, "%016x", CLUSTER);
    manifest->n_shards = SHARDS;
    for (unsigned i = 0; i < SHARDS; i++) {
        manifest->shards[i].index = index[i];
    }
    return manifest;
}

/* As a restore does: up to where entries follow each other. */
static void read_part(const struct archive_part *part, uint64_t *last) {
    struct reader entries = reader_make(part->entries);
    struct archive_entry entry;
    if (part->last > *last && part->first > *last + 1) {
        fail_msg("entries %d to %d are missing", (int)*last + 1, (int)part->first - 1);
    }
    while (entries.rest.size > 0) {
        assert_int_equal(archive_next_entry(&entries, &entry, &error), ERROR_NONE);
        assert_int_equal(entry.term, 7);
        *last = entry.index == *last + 1 ? entry.index : *last;
    }
}

static void check_from(const uint64_t index[SHARDS]) {
    struct backup_manifest *manifest = manifest_at(index);
    struct store_list list;
    struct archived archived = {.bytes = {0}};
    uint64_t last[SHARDS] = {index[0], index[1]};
    size_t at;
    assert_int_equal(archived_list(reader, dir, &list, &error), ERROR_NONE);
    assert_int_equal(archived_find(reader, &list, manifest, &at, &error), ERROR_NONE);
    for (; at < list.n; at++) {
        assert_int_equal(archived_get(reader, list.entries[at].name, CLUSTER, &archived, &error),
                         ERROR_NONE);
        for (unsigned i = 0; i < SHARDS; i++) {
            read_part(&archived.file.parts[i], &last[i]);
        }
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_true(last[i] >= archived_to[i]);
    }
    archived_free(&archived);
    store_list_free(&list);
    mem_free(manifest);
}

/* From the oldest backup, and from one in between. */
static void check(void) {
    uint64_t between[SHARDS];
    for (unsigned i = 0; i < SHARDS; i++) {
        between[i] =
            backup_at[i] + (uint64_t)rand() % (archived_to[i] - backup_at[i] + 1); /* NOLINT */
    }
    check_from(backup_at);
    check_from(between);
}

/* --- the disk --------------------------------------------------------------------------------- */

static unsigned renames;
static unsigned check_one_in; /* changes of the disk; 0: none */
static unsigned steps_left;   /* until the archiver dies */

static off_t damage_at = -1; /* the offset that is damaged in each file that gets stored */

/* Returns false if the file ends before the offset. A second call undoes the first. */
static bool flip(const char *path, off_t offset) {
    uint8_t byte;
    int file = open(path, O_RDWR);
    assert_true(file >= 0);
    bool is_inside = pread(file, &byte, 1, offset) == 1;
    if (is_inside) {
        byte ^= 1;
        assert_int_equal(pwrite(file, &byte, 1, offset), 1);
    }
    close(file);
    return is_inside;
}

/* Both stand in for the system's. */
static bool dies(void) {
    if (steps_left == 0) {
        errno = EIO;
        return true;
    }
    steps_left--;
    if (check_one_in > 0 && (unsigned)rand() % check_one_in == 0) { /* NOLINT */
        check();
    }
    return false;
}

int rename(const char *from, const char *to) {
    if (dies()) {
        return -1;
    }
    assert_int_not_equal(access(to, F_OK), 0); /* nothing is written over */
    renames++;
    if (damage_at >= 0) {
        (void)flip(from, damage_at);
    }
    return (int)syscall(SYS_renameat, AT_FDCWD, from, AT_FDCWD, to);
}

int fsync(int file) {
    (void)file;
    return 0; /* no power fails here */
}

int unlink(const char *path) {
    return dies() ? -1 : (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
}

/* --- archivers -------------------------------------------------------------------------------- */

struct archiver {
    struct store *store;
    struct archive_writer writer;
    struct archive_file file;
    bool writes;
};

static void start(struct archiver *archiver) {
    struct store_list list;
    assert_int_equal(store_open(root, &archiver->store, &error), ERROR_NONE);
    assert_int_equal(archived_list(archiver->store, dir, &list, &error), ERROR_NONE);
    enum error_code code = archive_writer_open(&archiver->writer, archiver->store, dir, &list,
                                               CLUSTER, &archiver->file, &error);
    if (list.n == 0) {
        assert_int_equal(code, ERROR_MISSING);
        archiver->file = (struct archive_file){.cluster_id = CLUSTER, .n_shards = SHARDS};
        archiver->file.parts[0] = archiver->file.parts[1] =
            (struct archive_part){.contiguous_from = 1};
    } else {
        assert_int_equal(code, ERROR_NONE);
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_true(archiver->file.parts[i].last >= archived_to[i]);
    }
    store_list_free(&list);
    archiver->writes = true;
}

static void end(struct archiver *archiver) {
    archive_writer_close(&archiver->writer);
    store_close(archiver->store);
    archiver->writes = false;
}

static void collect(struct archive_part *part, unsigned n, size_t size, struct buffer *entries) {
    static const uint8_t payload[ENTRY_MAX];
    part->first = part->last + 1;
    for (; n > 0; n--) {
        struct archive_entry entry = {.index = ++part->last,
                                      .term = 7,
                                      .kind = ARCHIVE_COMMANDS,
                                      .payload = slice_make(payload, size)};
        archive_put_entry(entries, &entry);
    }
    part->entries = buffer_slice(entries);
}

/* `most` entries for each shard. */
static bool turn(struct archiver *archiver, unsigned most, size_t size) {
    struct buffer entries[SHARDS] = {{0}};
    archiver->file.number++;
    for (unsigned i = 0; i < SHARDS; i++) {
        unsigned n = most > 0 ? (unsigned)rand() % (most + 1) : 0; /* NOLINT */
        collect(&archiver->file.parts[i], n, size, &entries[i]);
    }
    bool good = archive_writer_put(&archiver->writer, &archiver->file, &error) == ERROR_NONE;
    for (unsigned i = 0; i < SHARDS; i++) {
        const struct archive_part *part = &archiver->file.parts[i];
        archived_to[i] = good && part->last > archived_to[i] ? part->last : archived_to[i];
        buffer_free(&entries[i]);
    }
    good = good && archive_writer_join(&archiver->writer, &error) == ERROR_NONE;
    return good;
}

static size_t count_files(void) {
    struct store_list list;
    assert_int_equal(archived_list(reader, dir, &list, &error), ERROR_NONE);
    size_t n = list.n;
    store_list_free(&list);
    return n;
}

ARCHIVE_TEST(files_stay_few) {
    static struct archiver archiver;
    enum { TURNS = 12 * 12 * 12 };
    steps_left = UINT32_MAX;
    check_one_in = 0;
    renames = 0;
    start(&archiver);
    for (unsigned i = 0; i < 2 * TURNS; i++) {
        assert_true(turn(&archiver, 2, 20));
        assert_true(count_files() <= 3 * ARCHIVE_JOIN_INPUTS_MAX + 2);
    }
    assert_true(renames < 2 * TURNS * 1.1);
    check();
    end(&archiver);
}

ARCHIVE_TEST(large_files_are_done) {
    static struct archiver archiver;
    steps_left = UINT32_MAX;
    check_one_in = 0;
    start(&archiver);
    uint64_t bytes = 0;
    for (unsigned i = 0; i < 200; i++) {
        assert_true(turn(&archiver, i % 20 == 19 ? 2000 : 100, ENTRY_MAX));
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        bytes += archived_to[i] * ENTRY_MAX;
    }
    assert_true(count_files() <
                2 * bytes / ARCHIVE_JOIN_TARGET_BYTES + 3 * ARCHIVE_JOIN_INPUTS_MAX);
    check();
    end(&archiver);
}

ARCHIVE_TEST(files_from_before_and_after_a_split_are_joined) {
    static struct archiver archiver;
    enum { BEFORE = 5, SPLIT = 100 };
    steps_left = UINT32_MAX;
    check_one_in = 0;
    start(&archiver);
    archiver.file.n_shards = 1;
    for (unsigned i = 0; i < BEFORE; i++) {
        assert_true(turn(&archiver, 0, 20));
    }
    archiver.file.n_shards = SHARDS;
    archiver.file.parts[1] = (struct archive_part){.contiguous_from = SPLIT + 1, .last = SPLIT};
    backup_at[1] = SPLIT;
    for (unsigned i = BEFORE; i <= ARCHIVE_JOIN_INPUTS_MAX; i++) {
        assert_true(turn(&archiver, 3, 20));
    }
    assert_int_equal(count_files(), 2);
    check();

    /* One that has not heard of the split writes the newest file: the next goes on for both. */
    archiver.file.n_shards = 1;
    assert_true(turn(&archiver, 0, 20));
    end(&archiver);
    start(&archiver);
    assert_int_equal(archiver.file.n_shards, SHARDS);
    end(&archiver);
}

/* --- corruption ------------------------------------------------------------------------------- */

/* Writes just enough files for a merge, each with one entry per shard. */
static void write_unmerged(struct archiver *archiver) {
    steps_left = UINT32_MAX;
    check_one_in = 0;
    start(archiver);
    for (unsigned n = 0; n <= ARCHIVE_JOIN_INPUTS_MAX; n++) {
        struct buffer entries[SHARDS] = {{0}};
        archiver->file.number++;
        for (unsigned i = 0; i < SHARDS; i++) {
            collect(&archiver->file.parts[i], 1, 4, &entries[i]);
        }
        assert_int_equal(archive_writer_put(&archiver->writer, &archiver->file, &error),
                         ERROR_NONE);
        for (unsigned i = 0; i < SHARDS; i++) {
            archived_to[i]++;
            buffer_free(&entries[i]);
        }
    }
}

/* Calls `visit` with each byte of the files from `first` to before `last` damaged in turn. */
static void sweep_files(size_t first, size_t last, void (*visit)(void)) {
    struct store_list list;
    assert_int_equal(archived_list(reader, dir, &list, &error), ERROR_NONE);
    for (size_t i = first; i < last; i++) {
        char path[512];
        snprintf(path, sizeof path, "%s/%s", root, list.entries[i].name);
        for (off_t offset = 0; flip(path, offset); offset++) {
            visit();
            (void)flip(path, offset);
        }
    }
    store_list_free(&list);
}

ARCHIVE_TEST(a_merge_keeps_its_inputs_if_any_byte_of_its_output_is_damaged) {
    static struct archiver archiver;
    write_unmerged(&archiver);
    for (damage_at = 0; archive_writer_join(&archiver.writer, &error) != ERROR_NONE; damage_at++) {
        assert_int_equal(error.code, ERROR_CORRUPT);
        assert_int_equal(count_files(), ARCHIVE_JOIN_INPUTS_MAX + 1);
    }
    assert_true(damage_at > ARCHIVE_JOIN_INPUTS_MAX * SHARDS * ARCHIVE_ENTRY_HEADER_SIZE);
    damage_at = -1;
    assert_int_equal(count_files(), 2);
    check();
    end(&archiver);
}

static void merge_nothing(void) {
    static struct archive_writer writer;
    static struct archive_file last;
    struct store_list list;
    assert_int_equal(archived_list(reader, dir, &list, &error), ERROR_NONE);
    if (archive_writer_open(&writer, reader, dir, &list, CLUSTER, &last, &error) == ERROR_NONE) {
        assert_int_equal(archive_writer_join(&writer, &error), ERROR_NONE);
    }
    assert_int_equal(count_files(), list.n);
    archive_writer_close(&writer);
    store_list_free(&list);
}

ARCHIVE_TEST(a_file_with_any_damaged_byte_is_not_merged) {
    static struct archiver archiver;
    write_unmerged(&archiver);
    end(&archiver);
    sweep_files(0, ARCHIVE_JOIN_INPUTS_MAX, merge_nothing);
    start(&archiver);
    assert_int_equal(archive_writer_join(&archiver.writer, &error), ERROR_NONE);
    assert_int_equal(count_files(), 2);
    check();
    end(&archiver);
}

/* The file at index n of the list contains entry n + 1. */
static enum error_code check_entries_3_to_5(void) {
    struct backup_manifest *older = manifest_at((const uint64_t[]){2, 2});
    struct backup_manifest *newer = manifest_at((const uint64_t[]){5, 5});
    enum error_code code = archive_check_between(reader, older, newer, &error);
    mem_free(older);
    mem_free(newer);
    return code;
}

static void expect_failed_check(void) {
    assert_int_not_equal(check_entries_3_to_5(), ERROR_NONE);
}

static void expect_no_corruption(void) {
    assert_int_not_equal(check_entries_3_to_5(), ERROR_CORRUPT);
}

ARCHIVE_TEST(any_damage_between_two_backups_is_found) {
    static struct archiver archiver;
    struct store_list list;
    write_unmerged(&archiver);
    end(&archiver);
    assert_int_equal(check_entries_3_to_5(), ERROR_NONE);
    sweep_files(1, 2, expect_no_corruption);
    sweep_files(2, 5, expect_failed_check);
    sweep_files(5, 6, expect_no_corruption);
    assert_int_equal(archived_list(reader, dir, &list, &error), ERROR_NONE);
    assert_int_equal(store_remove(reader, list.entries[4].name, &error), ERROR_NONE);
    assert_int_equal(check_entries_3_to_5(), ERROR_CORRUPT);
    store_list_free(&list);
}

/* --- crashes ---------------------------------------------------------------------------------- */

/* One that is believed dead writes on twice, in which time its files may be joined by two. */
static void run_life(struct archiver *archiver, struct archiver *other) {
    bool is_believed_dead = rand() % 2 == 0; /* NOLINT */
    unsigned turns = 0;
    start(archiver);
    check_one_in = 20;
    steps_left = (unsigned)rand() % 120; /* NOLINT */
    while (steps_left > 10 || !is_believed_dead) {
        if (!turn(archiver, 3, 200)) {
            end(archiver);
            break;
        }
        if (other->writes && (turns++ > 1 || !turn(other, 3, 200))) {
            end(other); /* it heard of this one */
        }
    }
    check_one_in = 0;
    steps_left = UINT32_MAX;
    if (other->writes) {
        end(other);
    }
}

/* What only older backups need goes. */
static void forget_some(void) {
    for (unsigned i = 0; i < SHARDS; i++) {
        backup_at[i] = archived_to[i] - (archived_to[i] - backup_at[i]) / 3;
    }
    struct backup_manifest *oldest = manifest_at(backup_at);
    struct store_list obsolete = {0};
    assert_int_equal(archived_list_obsolete(reader, oldest, &obsolete, &error), ERROR_NONE);
    assert_int_equal(store_remove_all(reader, &obsolete, &error), ERROR_NONE);
    store_list_free(&obsolete);
    mem_free(oldest);
}

ARCHIVE_TEST(nothing_is_lost_whenever_an_archiver_ends) {
    static struct archiver archivers[2];
    unsigned seed = (unsigned)tests_seed();
    srand(seed);
    steps_left = UINT32_MAX;
    for (unsigned life = 0; life < 150; life++) {
        run_life(&archivers[life % 2], &archivers[1 - life % 2]);
        check();
        if (life % 10 == 9) {
            forget_some();
            check();
        }
    }
    assert_true(count_files() < 150);
    for (unsigned i = 0; i < 2; i++) {
        if (archivers[i].writes) {
            end(&archivers[i]);
        }
    }
}
