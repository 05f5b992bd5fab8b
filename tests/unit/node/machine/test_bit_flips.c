/* Flips seeded random bits in each kind of file of a shard. Every answer must then be correct or
 * report corruption, and if any reports it, verification must report it too.
 *
 * IKV_TEST_SEED and FLIPS (for each file) select another or a longer run. */
#include "base/prng.h"
#include "node/lsm/file/database.h"
#include "tests/unit/node/machine/corruption_fixture.h"

enum { PAGE = 4096 };

/* Opens the shard from the images and returns whether that or `use` reported corruption. */
static bool reports(void (*use)(void), uint64_t filter_bytes) {
    restore_images();
    n_answers = 0;
    is_reported = false;
    f.options.filter_bytes = filter_bytes;
    if (succeeds(machine_open(&f.machine, &f.options, &f.error))) {
        use();
        machine_abandon(f.machine);
        f.machine = NULL;
    }
    return is_reported;
}

/* Uniform offsets would mostly hit free space and values, and rarely the structure of a page. */
static size_t choose_offset(struct prng *prng, struct slice bytes) {
    size_t page = prng_below(prng, bytes.size / PAGE) * PAGE;
    size_t at = prng_below(prng, PAGE);
    if (prng_below(prng, 4) == 0) {
        return page + at % (page == 0 ? 120 : 16);
    }
    for (unsigned i = 0; i < PAGE && bytes.data[page + at] == 0; i++) {
        at = prng_below(prng, PAGE);
    }
    return page + at;
}

static unsigned setting(const char *name, unsigned fallback) {
    const char *text = getenv(name);
    return text != NULL ? (unsigned)strtoul(text, NULL, 10) : fallback;
}

/* Returns whether a read has reported the flip. The two low bits of `variant` give the reads and
 * the verification memory for indexes. */
static bool flip(struct image *image, size_t at, uint8_t bit, unsigned variant) {
    snprintf(flipped, sizeof flipped, "%s, offset %zu, mask %u", image->path, at, bit);
    image->bytes.data[at] ^= bit;
    /* Without memory for indexes, reads go through SQLite instead of the mapped file. */
    bool read_fails = reports(ask_everything, variant % 2 * FIXTURE_FILTER_BYTES);
    const struct error reason = f.error;
    if (read_fails && !reports(verify, variant / 2 % 2 * FIXTURE_FILTER_BYTES)) {
        fail_msg("%s: verification passes despite: %s", flipped, reason.message);
    }
    image->bytes.data[at] ^= bit;
    return read_fails;
}

/* SQLite ignores the case and the storage class of a table's name, but a query for that name may
 * not. In a schema row, the name follows the text "table", and its type is shortly before that. */
static void flip_in_table_names(struct image *image) {
    enum { HEADER = 5, NAME = 5, CASE_BIT = 32 };
    for (size_t at = HEADER; at + NAME < PAGE; at++) {
        if (memcmp(image->bytes.data + at, "table", NAME) == 0) {
            (void)flip(image, at + NAME, CASE_BIT, 1);
            (void)flip(image, at - HEADER, 1, 1);
            (void)flip(image, at - HEADER + 1, 1, 1);
        }
    }
}

static unsigned flip_in(struct image *image) {
    struct prng prng;
    unsigned n_reported = 0;
    prng_seed(&prng, tests_seed());
    for (unsigned i = 0; i < setting("FLIPS", 100); i++) {
        size_t at = choose_offset(&prng, buffer_slice(&image->bytes));
        n_reported += flip(image, at, (uint8_t)(1U << prng_below(&prng, 8)), i);
    }
    flip_in_table_names(image);
    return n_reported;
}

/* `kind` is what follows the path of the database in the file names; "" is the database itself. */
static void flip_in_files(const char *kind) {
    unsigned n_reported = 0;
    close_and_save_images();
    assert_false(reports(ask_everything, FIXTURE_FILTER_BYTES));
    assert_false(reports(verify, FIXTURE_FILTER_BYTES));
    for (unsigned i = 0; i < n_images; i++) {
        const char *suffix = images[i].path + strlen(f.path);
        if (kind[0] == '\0' ? suffix[0] == '\0' : strstr(suffix, kind) != NULL) {
            n_reported += flip_in(&images[i]);
        }
    }
    assert_true(n_reported > 0);
    free_images();
}

TEST_WITH(in_the_database, setup_shard, teardown) {
    flip_in_files("");
}

TEST_WITH(in_sstables, setup_shard, teardown) {
    flip_in_files("-rows-");
}

TEST_WITH(in_blob_files, setup_shard, teardown) {
    flip_in_files("-values-");
}

TEST_WITH(in_a_legacy_file_before_compaction, setup_shard, teardown) {
    make_old_form(&f);
    fixture_open(&f);
    flip_in_files("-rows-0");
}

static struct {
    const struct image *image;
    size_t at;
    uint8_t bit;
    bool compacts;
} late_flip;

static void flip_and_ask_everything(void) {
    const uint8_t byte = late_flip.image->bytes.data[late_flip.at] ^ late_flip.bit;
    FILE *file = fopen(late_flip.image->path, "r+b");
    assert_int_equal(fseek(file, (long)late_flip.at, SEEK_SET), 0);
    assert_int_equal(fputc(byte, file), byte);
    assert_int_equal(fclose(file), 0);
    for (bool did_work = late_flip.compacts; did_work;) {
        if (!succeeds(machine_compact(f.machine, true, &did_work, &f.error))) {
            break;
        }
        assert_int_equal(machine_save_manifest(f.machine, NULL), ERROR_NONE);
    }
    ask_everything();
}

/* The checksum of the whole file is compared only when it is opened and when it is dropped. */
TEST_WITH(in_a_legacy_file_that_is_already_open, setup_shard, teardown) {
    struct prng prng;
    unsigned n_reported = 0;
    prng_seed(&prng, tests_seed());
    make_old_form(&f);
    fixture_open(&f);
    close_and_save_images();
    assert_false(reports(ask_everything, FIXTURE_FILTER_BYTES));
    for (unsigned i = 0; i < n_images; i++) {
        late_flip.image = strstr(images[i].path, "-rows-0") != NULL ? &images[i] : late_flip.image;
    }
    for (unsigned i = 0; i < setting("FLIPS", 100); i++) {
        late_flip.at = choose_offset(&prng, buffer_slice(&late_flip.image->bytes));
        late_flip.bit = (uint8_t)(1U << prng_below(&prng, 8));
        late_flip.compacts = i % 4 == 0;
        snprintf(flipped, sizeof flipped, "offset %zu, mask %u", late_flip.at, late_flip.bit);
        n_reported += reports(flip_and_ask_everything, FIXTURE_FILTER_BYTES);
    }
    assert_true(n_reported > 0);
    free_images();
}

TEST_WITH(in_a_legacy_file_that_only_holds_values, setup_shard, teardown) {
    leave_only_values_in_a_legacy_file();
    flip_in_files("-values-0");
}

/* Few flips make a query return nothing, so the default seed does not cover this result. */
TEST(a_missing_required_row_is_corruption) {
    char path[] = ":memory:";
    struct database database = {.path = path};
    int64_t number = 0;
    assert_int_equal(sqlite3_open(path, &database.handle), SQLITE_OK);
    enum error_code code = database_query(&database, "SELECT 1 WHERE 0", &number, NULL);
    assert_int_equal(sqlite3_close(database.handle), SQLITE_OK);
    assert_int_equal(code, ERROR_CORRUPT);
}
