/* Rows that are fetched by their tags, past SQLite and the checksum of their block. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/unit/test.h"

#define CHECK(condition) assert_true(condition)
#include "node/lsm/lsm_internal.h"
#include "tests/unit/node/lsm/rows_model.h"

enum { PROJECTS = 3, KEY_SIZE = 80, VALUE_SIZE = 100 };

static char directory[64];
static char path[96];
static struct model_test test;
static unsigned n_keys; /* of each project */

/* As people name them: long stretches are the same in neighbours, and where they differ moves. */
static struct internal_key place_of(unsigned at, char text[KEY_SIZE]) {
    unsigned key = at % n_keys;
    int size =
        snprintf(text, KEY_SIZE, "customer:%05u:shopping-cart:article:%03u", key / 70, key % 70);
    return (struct internal_key){
        .project = 1 + at / n_keys, .epoch = 1, .key = slice_make(text, (size_t)size)};
}

static struct model_row model_of(unsigned at) {
    char text[KEY_SIZE];
    struct model_row row = {.exists = true, .size = VALUE_SIZE, .version = 1000 + at, .seed = at};
    row.expires_at_ms = at % 3 == 0 ? 5000 + at : 0;
    row.hash = digest_row(7, place_of(at, text).key, row.type, model_value(&test, &row),
                          row.expires_at_ms);
    return row;
}

/* Into one file, and memory knows none. */
static void store(unsigned keys) {
    char text[KEY_SIZE];
    n_keys = keys;
    snprintf(directory, sizeof directory, "/tmp/test-rows-fetch-XXXXXX");
    assert_non_null(mkdtemp(directory));
    snprintf(path, sizeof path, "%s/shard.db", directory);
    model_open(&test, path);
    test.rows->options.file_bytes = 64 * MIB;
    for (unsigned at = 0; at < PROJECTS * n_keys; at++) {
        struct model_row model = model_of(at);
        struct row row = model_row_as_stored(&model);
        lsm_put(test.rows, place_of(at, text), false, &row, model_value(&test, &model));
    }
    lsm_flush_begin(test.rows);
    assert_int_equal(lsm_flush_write(test.rows, NULL), ERROR_NONE);
    assert_true(model_end_flush(&test, 1));
    while (lsm_mark_flushed_clean(test.rows)) {
    }
    lsm_shrink(test.rows, 0);
    assert_int_equal(test.rows->current->n_parts, 1);
}

static void discard(void) {
    model_close(&test);
    buffer_free(&test.value);
    assert_int_equal(lsm_remove_files(path, NULL), ERROR_NONE);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(directory), 0);
}

/* False: it was left out. What is known then is the truth. */
static bool fetch(unsigned at) {
    char text[KEY_SIZE];
    struct internal_key place = place_of(at, text);
    struct model_row wanted = model_of(at);
    lsm_prefetch(test.rows, &place, &(uint64_t){7}, 1, true);
    const struct memtable_row *kept = lsm_get_cached(test.rows, place);
    if (kept != NULL) {
        model_assert_row(&wanted, &kept->row);
        assert_true(slice_equal(memtable_row_value(kept), model_value(&test, &wanted)));
    }
    return kept != NULL;
}

/* What asks SQLite is not for the event loop. */
TEST(keys_that_begin_alike_are_found_by_the_index) {
    store(4000);
    const struct sstable *file = &test.rows->current->parts[0].file->sstable;
    assert_true(file->index.n_groups > 10);
    for (unsigned at = 0; at < PROJECTS * n_keys; at++) {
        assert_true(fetch(at));
    }
    assert_null(file->file.handle);
    discard();
}

TEST(a_row_that_is_wanted_twice_is_kept_once) {
    enum { N = MEMTABLE_PREFETCH_MAX, DIFFERENT = 20 };
    char texts[N][KEY_SIZE];
    struct internal_key places[N];
    uint64_t seeds[N];
    store(100);
    for (unsigned i = 0; i < N; i++) {
        places[i] = place_of(i % DIFFERENT, texts[i]);
        seeds[i] = 7;
    }
    lsm_prefetch(test.rows, places, seeds, N, true);
    assert_int_equal(test.rows->memtable.count, DIFFERENT);
    discard();
}

/* Whether a page that was not read may be looked at without asking, behind reads of its neighbours.
 * Several pairs of them, since what is known of the kernel's cache ends every few seconds. */
static bool is_ready_beside_neighbours(void) {
    struct block_index *index = &test.rows->current->parts[0].file->sstable.index;
    uint8_t page[BLOCK_PAGE_SIZE];
    struct slice block;
    bool is_ready = false;
    for (uint64_t number = 1; number <= 4 && !is_ready; number++) {
        assert_int_equal(block_index_read(index, number, false, page, &block), BLOCK_READ);
        is_ready = block_index_mapped(index, 30, false, &block);
    }
    return is_ready;
}

TEST(one_question_tells_of_pages_that_the_kernel_has) {
    store(4000);
    if (sysconf(_SC_PAGESIZE) == BLOCK_PAGE_SIZE) {
        assert_true(is_ready_beside_neighbours());
    }
    discard();
}

TEST(a_page_that_the_kernel_lacks_is_not_taken_for_its_neighbours) {
    static uint8_t first[12 * BLOCK_PAGE_SIZE];
    unsigned char has = 0;
    store(4000);
    const struct block_index *index = &test.rows->current->parts[0].file->sstable.index;
    assert_int_equal(posix_fadvise(index->fd, 0, 0, POSIX_FADV_RANDOM), 0);
    assert_int_equal(posix_fadvise(index->fd, 0, 0, POSIX_FADV_DONTNEED), 0);
    assert_int_equal(pread(index->fd, first, sizeof first, 0), sizeof first);
    assert_int_equal(mincore((void *)(uintptr_t)(index->map + 24 * BLOCK_PAGE_SIZE), 1, &has), 0);
    if ((has & 1) == 0) { /* a file system in memory keeps all */
        assert_false(is_ready_beside_neighbours());
    }
    discard();
}

static void flip(int fd, off_t at, uint8_t bits) {
    uint8_t byte;
    assert_int_equal(pread(fd, &byte, 1, at), 1);
    byte ^= bits;
    assert_int_equal(pwrite(fd, &byte, 1, at), 1);
}

/* Also in project, version and kind, which the hash of key and value alone would not cover. */
TEST(no_damaged_byte_of_a_block_gives_a_wrong_row) {
    struct slice block;
    unsigned n_left_out = 0;
    unsigned n_found = 0;
    store(5);
    const struct sstable *file = &test.rows->current->parts[0].file->sstable;
    assert_int_equal(file->meta.blocks, 1);
    assert_true(block_index_mapped(&file->index, 1, true, &block));
    int fd = open(file->file.path, O_RDWR | O_CLOEXEC);
    for (size_t i = 0; i < 8 * block.size; i++) {
        off_t at = block.data - file->index.map + (off_t)(i / 8);
        flip(fd, at, (uint8_t)(1 << i % 8));
        test.rows->cursor.number = 0;
        for (unsigned row = 0; row < PROJECTS * n_keys; row++) {
            *(fetch(row) ? &n_found : &n_left_out) += 1;
        }
        lsm_shrink(test.rows, 0);
        flip(fd, at, (uint8_t)(1 << i % 8));
    }
    assert_true(n_left_out > 7 * block.size); /* nearly each bit belongs to a row, ... */
    assert_true(n_found > 10 * n_left_out);   /* ... and the others were found by their tags */
    close(fd);
    discard();
}
