/* Runs each step that replaces files with every page of its input damaged in turn, in several ways.
 * No scrub runs. The step must either produce correct data or report corruption.
 *
 * IKV_TEST_SEED selects the bits that are flipped. */
#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>

#include "base/prng.h"
#include "node/machine/codec/project_name.h"
#include "tests/unit/node/machine/corruption_fixture.h"

enum { PAGE_MAX = 4096, FILE_HEADER = 100, PARENT = 3, CHILD = 4 };

/* ---- damage ---- */

static struct {
    ino_t inode; /* 0 if every page can be read */
    off_t from;
    off_t to;
} unreadable;

ssize_t pread(int fd, void *data, size_t size, off_t at) {
    struct stat info;
    if (unreadable.inode != 0 && at < unreadable.to && at + (off_t)size > unreadable.from &&
        fstat(fd, &info) == 0 && info.st_ino == unreadable.inode) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, data, size, at);
}

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
    return pread(fd, data, size, at);
}

enum damage {
    UNREADABLE, /* A mapping of such a page reads as zeros: see node/process/mapped_faults.h. */
    MISDIRECTED_WRITE,
    BIT_IN_HEADER,
    BIT_IN_CONTENT,
    /* The rest applies only to the pages of B-trees. */
    LOST_CELL,
    NEXT_KEY,
    BIT_IN_KEY,
    DAMAGES
};

static struct prng prng;

static size_t big_endian_u16(const uint8_t *bytes) {
    return (size_t)bytes[0] << 8 | bytes[1];
}

/* Returns the first cell's row ID, or the start of its record in an index. */
static uint8_t *first_key(uint8_t *page, const uint8_t *header) {
    bool is_leaf = header[0] >= 10;
    uint8_t *cell = page + big_endian_u16(header + (is_leaf ? 8 : 12));
    return cell + (is_leaf ? 1 + (cell[0] >> 7) : 4);
}

/* Returns false if this damage does not apply to the page. */
static bool make_damaged_page(struct slice file, size_t at, size_t size, enum damage damage,
                              uint8_t page[PAGE_MAX]) {
    memcpy(page, file.data + (damage == MISDIRECTED_WRITE ? (at + size) % file.size : at), size);
    uint8_t *header = page + (at == 0 ? FILE_HEADER : 0);
    uint8_t bit = (uint8_t)(1U << prng_below(&prng, 8));
    bool is_tree = memchr("\2\5\12\15", header[0], 4) != NULL && header[4] > 0 &&
                   big_endian_u16(header + 5) > 0;
    if (damage >= LOST_CELL && !is_tree) {
        return false;
    }
    if (damage == UNREADABLE) {
        memset(page, 0, size);
    } else if (damage == BIT_IN_HEADER) {
        page[prng_below(&prng, (size_t)(header - page) + 12)] ^= bit;
    } else if (damage == BIT_IN_CONTENT) {
        size_t from = is_tree ? big_endian_u16(header + 5) % size : 0;
        page[from + prng_below(&prng, size - from)] ^= bit;
    } else if (damage == LOST_CELL) {
        header[4]--;
    } else if (damage != MISDIRECTED_WRITE) {
        uint8_t *key = first_key(page, header);
        *key = (uint8_t)(damage == NEXT_KEY ? *key + 1 : *key ^ bit);
    }
    return true;
}

/* ---- the sweep ---- */

enum promise {
    /* Once the page is repaired, all data is intact, whether the step has succeeded or not. */
    LOSES_NOTHING,
    /* If the step succeeds, its output is intact. */
    OUTPUT_IS_INTACT,
    /* The output still has checksums from before the damage, so no answer is wrong. */
    KEEPS_CHECKSUMS
};

struct sweep {
    const char *files; /* part of the names of the files to damage */
    bool (*step)(void);
    enum promise promise;
    bool is_closed; /* The machine is not open when the step begins. */
    uint64_t seed;  /* 0 selects IKV_TEST_SEED */
};

static void close_machine(void) {
    if (f.machine != NULL) {
        machine_abandon(f.machine);
        f.machine = NULL;
    }
}

static void reset_fixture(const struct sweep *sweep) {
    restore_images();
    f.options.shard = PARENT;
    if (!sweep->is_closed) {
        fixture_open(&f);
        (void)sqlite3_db_release_memory(f.machine->tables.database.handle); /* its page cache */
    }
}

static void check_result(bool must_be_intact) {
    n_answers = 0;
    is_reported = false;
    if (succeeds(machine_open(&f.machine, &f.options, &f.error))) {
        verify();
        must_be_intact = must_be_intact || !is_reported;
        ask_everything();
    }
    close_machine();
    if (must_be_intact && is_reported) {
        fail_msg("%s: the damage has spread: %s", flipped, f.error.message);
    }
}

/* Returns whether the step or its output has reported the damage. */
static bool run_damaged(const struct sweep *sweep, const struct image *image, size_t at,
                        struct slice page, bool is_unreadable) {
    struct stat info;
    reset_fixture(sweep);
    int fd = open(image->path, O_WRONLY);
    assert_int_equal(fstat(fd, &info), 0);
    assert_int_equal(pwrite(fd, page.data, page.size, (off_t)at), page.size);
    unreadable.inode = is_unreadable ? info.st_ino : 0;
    unreadable.from = (off_t)at;
    unreadable.to = (off_t)(at + page.size);
    bool has_succeeded = sweep->step();
    close_machine();
    if (sweep->promise == LOSES_NOTHING) {
        assert_int_equal(pwrite(fd, image->bytes.data + at, page.size, (off_t)at), page.size);
        unreadable.inode = 0;
    }
    if (has_succeeded || sweep->promise == LOSES_NOTHING) {
        check_result(sweep->promise != KEEPS_CHECKSUMS);
    }
    unreadable.inode = 0;
    assert_int_equal(close(fd), 0);
    return !has_succeeded || is_reported;
}

static unsigned sweep_file(const struct sweep *sweep, const struct image *image) {
    const size_t size = big_endian_u16(image->bytes.data + 16);
    uint8_t page[PAGE_MAX];
    unsigned n_reported = 0;
    for (size_t at = 0; at < image->bytes.size; at += size) {
        for (enum damage damage = 0; damage < DAMAGES; damage++) {
            snprintf(flipped, sizeof flipped, "%s, offset %zu, damage %d", image->path, at, damage);
            if (make_damaged_page(buffer_slice(&image->bytes), at, size, damage, page)) {
                n_reported +=
                    run_damaged(sweep, image, at, slice_make(page, size), damage == UNREADABLE);
            }
        }
    }
    return n_reported;
}

static void run_sweep(struct sweep sweep) {
    unsigned n_reported = 0;
    prng_seed(&prng, sweep.seed != 0 ? sweep.seed : tests_seed());
    close_and_save_images();
    f.machine = NULL;
    reset_fixture(&sweep);
    assert_true(sweep.step());
    close_machine();
    check_result(true);
    for (unsigned i = 0; i < n_images; i++) {
        if (strstr(images[i].path + strlen(f.path), sweep.files) != NULL) {
            n_reported += sweep_file(&sweep, &images[i]);
        }
    }
    assert_true(n_reported > 0);
    restore_images();
    free_images();
}

/* ---- compaction, collection and conversion ---- */

static bool compact(void) {
    for (bool did_work = true; did_work;) {
        if (!succeeds(machine_compact(f.machine, true, &did_work, &f.error)) ||
            !succeeds(machine_save_manifest(f.machine, &f.error))) {
            return false;
        }
    }
    return true;
}

/* Writes or deletes every `stride`-th of 12 large values of equal size. */
static void change_large_values(unsigned from, unsigned stride, bool deletes) {
    char value[2 * ROW_PACKED_MAX - 100];
    char text[32];
    begin();
    for (unsigned i = from; i < 12; i += stride) {
        struct slice key = key_of(i, text);
        memset(value, (int)('a' + i), sizeof value);
        if (deletes) {
            batch_delete(&f.batch, "large", &key, 1);
        } else {
            batch_set(&f.batch, "large", key, slice_make(value, sizeof value), 0,
                      COMMAND_EXPIRY_NONE, 0);
        }
    }
    fixture_apply(&f);
}

TEST_WITH(compaction, setup_shard, teardown) {
    run_sweep((struct sweep){.files = "-rows-", .step = compact, .promise = LOSES_NOTHING});
}

TEST_WITH(the_manifest_update_of_a_compaction, setup_shard, teardown) {
    run_sweep((struct sweep){.files = "", .step = compact, .promise = KEEPS_CHECKSUMS});
}

TEST_WITH(blob_collection, setup_shard, teardown) {
    fixture_merge_all(&f);
    change_large_values(0, 1, false);
    change_large_values(1, 3, true);
    run_sweep((struct sweep){.files = "-values-", .step = compact, .promise = LOSES_NOTHING});
}

TEST_WITH(collection_of_a_file_that_was_collected_before, setup_shard, teardown) {
    change_large_values(0, 1, false);
    change_large_values(1, 3, true);
    fixture_merge_all(&f);
    change_large_values(2, 3, true);
    run_sweep((struct sweep){.files = "-values-", .step = compact, .promise = LOSES_NOTHING});
}

TEST_WITH(conversion_of_legacy_rows, setup_shard, teardown) {
    make_old_form(&f);
    fixture_open(&f);
    run_sweep((struct sweep){.files = "-rows-0", .step = compact, .promise = LOSES_NOTHING});
}

TEST_WITH(conversion_of_legacy_values, setup_shard, teardown) {
    leave_only_values_in_a_legacy_file();
    run_sweep((struct sweep){.files = "-values-0", .step = compact, .promise = LOSES_NOTHING});
}

TEST_WITH(a_legacy_file_that_lost_a_row_before_its_adoption_is_kept, setup_shard, teardown) {
    make_old_form(&f);
    run_sql(f.path, "DELETE FROM kv WHERE key = CAST('key:0002' AS BLOB)");
    fixture_open(&f);
    assert_false(compact());
    assert_true(files_exists(f.path, "-rows-0"));
}

/* A flipped bit can turn an integer into a blob, which sorts after all integers but reads as 0. */
static void assert_expiry_search_fails_after(const char *sql) {
    make_old_form(&f);
    run_sql(f.path, sql);
    assert_int_equal(machine_open(&f.machine, &f.options, &f.error), ERROR_CORRUPT);
    assert_int_equal(files_remove(f.path, ".converted", &f.error), ERROR_NONE);
}

TEST_WITH(a_corrupt_project_id_ends_the_search_of_a_legacy_file, setup_shard, teardown) {
    assert_expiry_search_fails_after(
        "UPDATE kv SET project = x'00' WHERE key = CAST('key:0002' AS BLOB)");
}

TEST_WITH(a_corrupt_expiry_ends_the_search_of_a_legacy_file, setup_shard, teardown) {
    assert_expiry_search_fails_after("UPDATE kv SET expires_at = x'00' WHERE expires_at > 0");
}

/* ---- snapshots, splits and startup ---- */

static const char *output_path(const char *suffix) {
    static char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s.output%s", f.path, suffix);
    return path;
}

static bool install(const char *path) {
    close_machine();
    return succeeds(machine_replace(&f.options, path, &f.error));
}

static bool send_linked_snapshot(void) {
    struct machine_export *export;
    struct bundle_parts parts = {0};
    bool is_linked;
    bool is_sent =
        succeeds(machine_export_begin(f.machine, &export, &f.error)) &&
        succeeds(machine_export_link(export, output_path(""), &parts, &is_linked, &f.error));
    machine_export_end(export);
    bundle_parts_free(&parts);
    return is_sent && install(output_path(""));
}

static bool send_single_file(void) {
    return succeeds(machine_export(f.machine, output_path(""), &f.error)) &&
           install(output_path(""));
}

static bool receive_snapshot(void) {
    struct machine_state state;
    return succeeds(machine_verify(&f.options, &state, &f.error));
}

static bool split(void) {
    struct slot_map map = {.n_bootstrap_shards = CHILD};
    struct buffer list = {0};
    uint16_t slot = (uint16_t)project_slot(slice_of("p"));
    assert_true(slot_map_record_split(&map, CHILD, (struct split){PARENT, slot, slot, false, 0}));
    slot_map_encode(&map, &list);
    const struct slice arg = buffer_slice(&list);
    begin();
    batch_add(&f.batch, &(struct command){.kind = COMMAND_SPLIT}, &arg, 1);
    buffer_free(&list);
    slot_map_free(&map);
    const struct machine_entry entry = {.index = machine_state(f.machine).applied_index + 1,
                                        .term = 7,
                                        .kind = MACHINE_COMMANDS,
                                        .payload = buffer_slice(&f.batch)};
    f.options.shard = CHILD;
    return succeeds(machine_make_child(f.machine, output_path(""), &entry, &f.error)) &&
           install(output_path(".born"));
}

static bool start(void) {
    return succeeds(machine_open(&f.machine, &f.options, &f.error));
}

TEST_WITH(the_sender_of_a_linked_snapshot, setup_shard, teardown) {
    run_sweep(
        (struct sweep){.files = "", .step = send_linked_snapshot, .promise = OUTPUT_IS_INTACT});
}

TEST_WITH(the_sender_of_a_single_file, setup_shard, teardown) {
    run_sweep((struct sweep){.files = "", .step = send_single_file, .promise = OUTPUT_IS_INTACT});
}

/* One flipped bit turns the letter l in a column's name into a comma. */
TEST_WITH(an_extra_column_ends_an_export, setup_shard, teardown) {
    run_sql(f.path, "ALTER TABLE meta ADD COLUMN extra");
    assert_int_equal(machine_export(f.machine, output_path(""), &f.error), ERROR_CORRUPT);
}

TEST_WITH(the_receiver_of_a_snapshot, setup_shard, teardown) {
    run_sweep((struct sweep){
        .files = "", .step = receive_snapshot, .promise = OUTPUT_IS_INTACT, .is_closed = true});
}

TEST_WITH(a_split, setup_shard, teardown) {
    run_sweep((struct sweep){.files = "", .step = split, .promise = KEEPS_CHECKSUMS});
}

/* This seed flips a bit in a page header that makes an update fail with SQLITE_NOMEM. */
TEST_WITH(a_corrupt_page_is_not_a_lack_of_memory, setup_shard, teardown) {
    run_sweep(
        (struct sweep){.files = "", .step = split, .promise = KEEPS_CHECKSUMS, .seed = 1799421429});
}

TEST_WITH(startup, setup_shard, teardown) {
    run_sweep(
        (struct sweep){.files = "", .step = start, .promise = KEEPS_CHECKSUMS, .is_closed = true});
}
