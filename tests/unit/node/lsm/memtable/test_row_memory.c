/* Rows' memory: blocks of all sizes keep their bytes, and what nobody uses goes back. */
#include <string.h>

#include "base/prng.h"
#include "node/lsm/memtable/pool.h"
#include "node/lsm/memtable/row_memory.h"
#include "tests/unit/test.h"

enum { BLOCKS = 20000, ROUNDS = 400000, SIZE_MAX_TRIED = 6000 };

struct block {
    uint8_t *bytes;
    size_t size;
    uint8_t mark;
};

TEST(sizes_differ_by_an_eighth_at_most) {
    for (size_t size = 1; size < SIZE_MAX_TRIED; size++) {
        size_t whole = row_memory_size(size);
        assert_true(whole >= size && whole % 16 == 0);
        assert_true(whole <= size + size / 8 + 16 || size <= 128);
        assert_int_equal(row_memory_size(whole), whole);
    }
}

static void check_and_give(struct block *block) {
    if (block->bytes != NULL) {
        assert_true(block->bytes[0] == block->mark &&
                    block->bytes[block->size / 2] == block->mark &&
                    block->bytes[block->size - 1] == block->mark);
        row_memory_free(block->bytes, block->size);
    }
    block->bytes = NULL;
}

TEST(blocks_keep_their_bytes) {
    static struct block blocks[BLOCKS];
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct block *block = &blocks[prng_below(&prng, BLOCKS)];
        check_and_give(block);
        block->size =
            row_memory_size(1 + prng_below(&prng, prng_below(&prng, 4) > 0 ? 300 : SIZE_MAX_TRIED));
        block->bytes = row_memory_alloc(block->size);
        block->mark = (uint8_t)prng_next(&prng);
        memset(block->bytes, block->mark, block->size);
    }
    for (unsigned i = 0; i < BLOCKS; i++) {
        check_and_give(&blocks[i]);
    }
}

/* Slots are packed, used again, and all but the last chunk go once they are free. */
TEST(chunks_come_and_go) {
    enum { SIZE = 240, PER_CHUNK = POOL_CHUNK / SIZE - 1 };
    static void *taken[BLOCKS];
    struct pool pool = {.size = SIZE};
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < BLOCKS; i++) {
            taken[i] = pool_alloc(&pool);
        }
        assert_int_equal(pool.chunks, BLOCKS / PER_CHUNK + 1);
        for (unsigned i = 0; i < BLOCKS; i++) {
            pool_release(&pool, taken[(i * 7919) % BLOCKS]);
        }
        assert_int_equal(pool.chunks, 1);
    }
}

int main(void) {
    return tests_run(NULL, NULL);
}
