/* SQLite's own allocator: blocks keep their bytes, and chunks go back to the kernel. */
#include <pthread.h>
#include <sqlite3.h>
#include <string.h>
#include <sys/resource.h>

#include "base/assert.h"
#include "base/prng.h"
#include "node/lsm/file/database.h"
#include "node/machine/persist/page_memory.h"
#include "tests/unit/test.h"

enum { PAGE_BLOCK = 4096 + 300, CHUNK = 2 << 20, BLOCKS = 3000, THREADS = 3 };

struct block {
    uint8_t *bytes;
    int size;
    uint8_t mark;
};

static void check_and_free(struct block *block) {
    if (block->bytes != NULL) {
        ASSERT((int)sqlite3_msize(block->bytes) >= block->size);
        for (int i = 0; i < block->size; i += 97) {
            ASSERT(block->bytes[i] == block->mark);
        }
        ASSERT(block->bytes[block->size - 1] == block->mark);
        sqlite3_free(block->bytes);
    }
    block->bytes = NULL;
}

/* Most blocks are a page's; some grow or shrink over the bounds of what comes from a chunk. */
static void *work(void *data) {
    struct block blocks[BLOCKS] = {{0}};
    struct prng prng;
    prng_seed(&prng, *(uint64_t *)data);
    for (unsigned round = 0; round < 20 * BLOCKS; round++) {
        struct block *block = &blocks[prng_below(&prng, BLOCKS)];
        int size = prng_below(&prng, 8) > 0 ? PAGE_BLOCK : 1 + (int)prng_below(&prng, 9000);
        if (block->bytes != NULL && prng_below(&prng, 4) == 0) {
            int kept = size < block->size ? size : block->size;
            block->bytes = sqlite3_realloc(block->bytes, size);
            for (int i = 0; i < kept; i += 97) {
                ASSERT(block->bytes[i] == block->mark);
            }
        } else {
            check_and_free(block);
            block->bytes = sqlite3_malloc(size);
        }
        ASSERT(block->bytes != NULL && (uintptr_t)block->bytes % 8 == 0);
        block->size = size;
        block->mark = (uint8_t)prng_next(&prng);
        memset(block->bytes, block->mark, (size_t)size);
    }
    for (unsigned i = 0; i < BLOCKS; i++) {
        check_and_free(&blocks[i]);
    }
    return NULL;
}

TEST(blocks_keep_their_bytes) {
    uint64_t seeds[THREADS] = {1, 2, 3};
    pthread_t threads[THREADS];
    for (unsigned i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, work, &seeds[i]), 0);
    }
    for (unsigned i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    assert_true(page_memory_bytes() <= CHUNK);
}

TEST(pages_are_packed_and_given_back) {
    static void *pages[BLOCKS];
    for (unsigned i = 0; i < BLOCKS; i++) {
        pages[i] = sqlite3_malloc(PAGE_BLOCK);
    }
    size_t used = page_memory_bytes();
    assert_true(used >= (size_t)BLOCKS * PAGE_BLOCK);
    assert_true(used <= (size_t)BLOCKS * PAGE_BLOCK * 11 / 10 + CHUNK);
    for (unsigned i = 0; i < BLOCKS / 2; i++) {
        sqlite3_free(pages[i]);
    }
    assert_true(page_memory_bytes() <= used / 2 + 2 * (size_t)CHUNK);
    for (unsigned i = BLOCKS / 2; i < BLOCKS; i++) {
        sqlite3_free(pages[i]);
    }
    assert_true(page_memory_bytes() <= CHUNK);
}

/* Makes the kernel refuse the pool's next chunk. */
static void exhaust_the_pool(void) {
    static void *pages[BLOCKS];
    struct rlimit limit;
    unsigned n = 0;
    assert_int_equal(sqlite3_initialize(), SQLITE_OK);
    assert_int_equal(getrlimit(RLIMIT_AS, &limit), 0);
    assert_int_equal(setrlimit(RLIMIT_AS, &(struct rlimit){.rlim_max = limit.rlim_max}), 0);
    while (n < BLOCKS && (pages[n] = sqlite3_malloc(PAGE_BLOCK)) != NULL) {
        n++;
    }
    assert_int_equal(setrlimit(RLIMIT_AS, &limit), 0);
    assert_true(n < BLOCKS);
    while (n > 0) {
        sqlite3_free(pages[--n]);
    }
}

TEST(a_failed_allocation_is_counted) {
    char path[] = "/intact";
    struct database database = {.path = path};
    struct error error;
    assert_int_equal(database_error(&database, SQLITE_NOMEM, &error), ERROR_CORRUPT);
    exhaust_the_pool();
    assert_int_equal(database_error(&database, SQLITE_NOMEM, &error), ERROR_NOMEM);
}

int main(void) {
    page_memory_install();
    return tests_run(NULL, NULL);
}
