/* Large blocks that are used again, with their pages. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/mem.h"
#include "tests/unit/test.h"

TEST(large_blocks_are_used_again) {
    enum { SIZE = 4 * MEM_LARGE };
    mem_enable_large_cache();
    void *first = mem_alloc(SIZE);
    memset(first, 1, SIZE);
    mem_free(first);
    uint8_t *second = mem_alloc(SIZE - 1000);
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
    assert_ptr_equal(first, second);
#endif
    uint8_t *third = mem_alloc(SIZE); /* the block is taken */
    assert_ptr_not_equal(second, third);
    memset(second, 2, SIZE - 1000);
    memset(third, 3, SIZE);
    assert_int_equal(second[SIZE - 1001], 2);
    mem_free(second);
    mem_free(third);
    for (unsigned i = 0; i <= MEM_IDLE_TRIMS; i++) {
        mem_trim(false);
    }
    mem_trim(true);
}

TEST(a_block_keeps_its_bytes_as_it_grows) {
    size_t size = 100;
    uint8_t *block = mem_alloc(size);
    memset(block, 7, size);
    for (; size < 16 * (size_t)MEM_LARGE; size *= 3) {
        block = mem_realloc(block, size * 3);
        for (size_t i = 0; i < size; i++) {
            assert_int_equal(block[i], 7);
        }
        memset(block, 7, size * 3);
    }
    mem_free(block);
    mem_free(NULL);
}

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
static size_t address_space_bytes(void) {
    char line[128];
    FILE *file = fopen("/proc/self/statm", "re");
    assert_non_null(file);
    assert_non_null(fgets(line, sizeof line, file));
    (void)fclose(file);
    return strtoull(line, NULL, 10) * (size_t)sysconf(_SC_PAGESIZE);
}

TEST(cached_blocks_are_released_at_the_process_limit) {
    enum { CACHED = 120 << 20, WANTED = 80 << 20 };
    struct rlimit old;
    mem_enable_large_cache();
    mem_trim(true);
    mem_free(mem_alloc(CACHED));
    assert_int_equal(getrlimit(RLIMIT_AS, &old), 0);
    const struct rlimit tight = {address_space_bytes() + WANTED / 2, old.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_AS, &tight), 0);
    void *block = mem_alloc(WANTED);
    assert_int_equal(setrlimit(RLIMIT_AS, &old), 0);
    assert_non_null(block);
    mem_free(block);
    mem_trim(true);
}
#endif
