#include "base/crc32c.h"

#include <pthread.h>

#if defined(__x86_64__)
#include <nmmintrin.h>
#endif

/* The polynomial 0x1EDC6F41 with its bits reversed. */
#define CRC32C_REVERSED 0x82F63B78u

/* Slicing-by-8 tables: tables[k][b] is the CRC of byte b followed by k zero bytes. */
static uint32_t tables[8][256];
static pthread_once_t tables_once = PTHREAD_ONCE_INIT;

static void tables_fill(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++) {
            crc = (crc >> 1) ^ ((crc & 1) != 0 ? CRC32C_REVERSED : 0);
        }
        tables[0][byte] = crc;
    }
    for (int k = 1; k < 8; k++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            uint32_t shorter = tables[k - 1][byte];
            tables[k][byte] = (shorter >> 8) ^ tables[0][shorter & 0xFF];
        }
    }
}

uint32_t crc32c_table(uint32_t crc, const void *data, size_t size) {
    const uint8_t *p = data;
    pthread_once(&tables_once, tables_fill);
    crc = ~crc;
    for (; size >= 8; size -= 8, p += 8) {
        uint32_t low = bytes_get_u32(p) ^ crc;
        uint32_t high = bytes_get_u32(p + 4);
        crc = tables[7][low & 0xFF] ^ tables[6][(low >> 8) & 0xFF] ^ tables[5][(low >> 16) & 0xFF] ^
              tables[4][low >> 24] ^ tables[3][high & 0xFF] ^ tables[2][(high >> 8) & 0xFF] ^
              tables[1][(high >> 16) & 0xFF] ^ tables[0][high >> 24];
    }
    for (; size > 0; size--, p++) {
        crc = (crc >> 8) ^ tables[0][(crc ^ *p) & 0xFF];
    }
    return ~crc;
}

#if defined(__x86_64__)
/* The CRC instruction has a latency of three cycles but can start once per cycle, so three blocks
 * of this size are processed in parallel. */
enum { BLOCK_BYTES = 1024 };

/* Advances a CRC over one block of zeros. Entry [k][b] is the result for a CRC whose byte k is b
 * and whose other bytes are 0. */
static uint32_t shift_tables[4][256];
static pthread_once_t shift_tables_once = PTHREAD_ONCE_INIT;

__attribute__((target("sse4.2"))) static void shift_tables_fill(void) {
    for (unsigned bit = 0; bit < 32; bit++) {
        uint64_t sum = UINT64_C(1) << bit;
        for (unsigned k = 0; k < BLOCK_BYTES / 8; k++) {
            sum = _mm_crc32_u64(sum, 0);
        }
        shift_tables[bit / 8][1u << bit % 8] = (uint32_t)sum;
    }
    for (unsigned k = 0; k < 4; k++) {
        for (unsigned byte = 1; byte < 256; byte++) {
            unsigned lowest = byte & -byte;
            shift_tables[k][byte] = shift_tables[k][lowest] ^ shift_tables[k][byte ^ lowest];
        }
    }
}

static uint64_t shift_by_block(uint64_t sum) {
    return shift_tables[0][sum & 0xFF] ^ shift_tables[1][(sum >> 8) & 0xFF] ^
           shift_tables[2][(sum >> 16) & 0xFF] ^ shift_tables[3][(sum >> 24) & 0xFF];
}

static uint64_t word_at(const uint8_t *p) {
    uint64_t word;
    memcpy(&word, p, sizeof word);
    return word;
}

__attribute__((target("sse4.2"))) static uint64_t crc_three_blocks(uint64_t sum, const uint8_t *p) {
    uint64_t second = 0;
    uint64_t third = 0;
    for (const uint8_t *end = p + BLOCK_BYTES; p < end; p += 8) {
        sum = _mm_crc32_u64(sum, word_at(p));
        second = _mm_crc32_u64(second, word_at(p + BLOCK_BYTES));
        third = _mm_crc32_u64(third, word_at(p + 2 * BLOCK_BYTES));
    }
    return shift_by_block(shift_by_block(sum) ^ second) ^ third;
}

__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const void *data,
                                                               size_t size) {
    const uint8_t *p = data;
    uint64_t wide = ~crc;
    if (size >= 3 * BLOCK_BYTES) {
        pthread_once(&shift_tables_once, shift_tables_fill);
    }
    for (; size >= 3 * BLOCK_BYTES; size -= 3 * BLOCK_BYTES, p += 3 * BLOCK_BYTES) {
        wide = crc_three_blocks(wide, p);
    }
    for (; size >= 8; size -= 8, p += 8) {
        wide = _mm_crc32_u64(wide, word_at(p));
    }
    uint32_t narrow = (uint32_t)wide;
    for (; size > 0; size--, p++) {
        narrow = _mm_crc32_u8(narrow, *p);
    }
    return ~narrow;
}

uint32_t crc32c(uint32_t crc, const void *data, size_t size) {
    if (__builtin_cpu_supports("sse4.2")) {
        return crc32c_sse42(crc, data, size);
    }
    return crc32c_table(crc, data, size);
}
#else
uint32_t crc32c(uint32_t crc, const void *data, size_t size) {
    return crc32c_table(crc, data, size);
}
#endif
