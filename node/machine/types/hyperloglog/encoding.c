#include "node/machine/types/hyperloglog/encoding.h"

static const char magic[] = "HYLL";

enum { ENCODING_AT = 4, COUNT_AT = 8, STALE_AT = 15, STALE_BIT = 0x80 };

/* In the dense encoding, a group of four registers fills three bytes. */
enum { GROUP_REGISTERS = 4, GROUP_BYTES = 3, REGISTER_MASK = (1 << HLL_REGISTER_BITS) - 1 };

enum {
    RUN_OF_RANK = 0x80,
    RUN_OF_MANY_ZEROS = 0x40,
    FEW_ZEROS_MAX = 64,
    RANK_RUN_MAX = 4,
    SPARSE_RANK_MAX = 32,
    SPARSE_SIZE_MAX = 3000 /* the default of hll-sparse-max-bytes in Redis */
};

/* ---- the header ---- */

enum hll_encoding hll_encoding_of(struct slice value) {
    if (value.size < HLL_HEADER_SIZE || !slice_has_prefix(value, magic)) {
        return HLL_INVALID;
    }
    if (value.data[ENCODING_AT] == HLL_SPARSE) {
        return HLL_SPARSE;
    }
    return value.data[ENCODING_AT] == HLL_DENSE && value.size == HLL_DENSE_SIZE ? HLL_DENSE
                                                                                : HLL_INVALID;
}

static void start_value(struct buffer *value, enum hll_encoding encoding) {
    uint8_t header[HLL_HEADER_SIZE] = {[ENCODING_AT] = (uint8_t)encoding, [STALE_AT] = STALE_BIT};
    memcpy(header, magic, ENCODING_AT);
    buffer_assign(value, slice_make(header, sizeof header));
}

int64_t hll_cached_count(struct slice value) {
    return (int64_t)bytes_get_u64(value.data + COUNT_AT);
}

void hll_cache_count(uint8_t *value, int64_t count) {
    bytes_put_u64(value + COUNT_AT, (uint64_t)count);
}

/* ---- the dense encoding ---- */

static size_t group_offset(unsigned index) {
    return HLL_HEADER_SIZE + (size_t)(index / GROUP_REGISTERS) * GROUP_BYTES;
}

static unsigned shift_in_group(unsigned index) {
    return index % GROUP_REGISTERS * HLL_REGISTER_BITS;
}

static uint32_t get_group(const uint8_t *value, unsigned index) {
    const uint8_t *bytes = value + group_offset(index);
    return bytes[0] | (uint32_t)bytes[1] << 8 | (uint32_t)bytes[2] << 16;
}

static void put_group(uint8_t *value, unsigned index, uint32_t group) {
    uint8_t *bytes = value + group_offset(index);
    bytes[0] = (uint8_t)group;
    bytes[1] = (uint8_t)(group >> 8);
    bytes[2] = (uint8_t)(group >> 16);
}

unsigned hll_dense_get(const uint8_t *value, unsigned index) {
    return get_group(value, index) >> shift_in_group(index) & REGISTER_MASK;
}

void hll_dense_set(uint8_t *value, unsigned index, unsigned rank) {
    unsigned shift = shift_in_group(index);
    uint32_t others = get_group(value, index) & ~((uint32_t)REGISTER_MASK << shift);
    put_group(value, index, others | rank << shift);
    value[STALE_AT] |= STALE_BIT;
}

/* Each half of the word holds a group. This gives each of their registers a byte. */
static uint64_t unpack_groups(uint64_t groups) {
    const uint64_t first = REGISTER_MASK | (uint64_t)REGISTER_MASK << 32;
    return (groups & first) | (groups << 2 & first << 8) | (groups << 4 & first << 16) |
           (groups << 6 & first << 24);
}

/* All bytes must be below 128, so that no subtraction borrows from the next byte. */
static uint64_t max_of_each_byte(uint64_t left, uint64_t right) {
    const uint64_t high_bits = UINT64_C(0x8080808080808080);
    uint64_t left_wins = ((left | high_bits) - right) & high_bits;
    uint64_t mask = left_wins - (left_wins >> 7);
    return (left & mask) | (right & ~mask);
}

/* A union spends most of its time here, so this merges eight registers at a time. */
static void merge_dense(struct hll_sketch *sketch, const uint8_t *value) {
    for (unsigned index = 0; index < HLL_REGISTERS; index += 2 * GROUP_REGISTERS) {
        uint64_t second = get_group(value, index + GROUP_REGISTERS);
        uint64_t ranks = unpack_groups(get_group(value, index) | second << 32);
        uint8_t *registers = sketch->registers + index;
        bytes_put_u64(registers, max_of_each_byte(bytes_get_u64(registers), ranks));
    }
}

static void encode_dense(const struct hll_sketch *sketch, struct buffer *value) {
    start_value(value, HLL_DENSE);
    buffer_reserve(value, HLL_DENSE_SIZE - HLL_HEADER_SIZE);
    value->size = HLL_DENSE_SIZE;
    for (unsigned index = 0; index < HLL_REGISTERS; index += GROUP_REGISTERS) {
        uint32_t group = 0;
        for (unsigned i = 0; i < GROUP_REGISTERS; i++) {
            group |= (uint32_t)sketch->registers[index + i] << shift_in_group(i);
        }
        put_group(value->data, index, group);
    }
}

/* ---- the sparse encoding ---- */

static bool merge_sparse(struct hll_sketch *sketch, struct slice value) {
    unsigned index = 0;
    for (size_t at = HLL_HEADER_SIZE; at < value.size;) {
        unsigned code = value.data[at++], rank = 0, length = 1;
        if (code >= RUN_OF_RANK) {
            rank = 1 + (code - RUN_OF_RANK) / RANK_RUN_MAX;
            length += code % RANK_RUN_MAX;
        } else if (code < RUN_OF_MANY_ZEROS) {
            length += code;
        } else if (at < value.size) {
            length += (code - RUN_OF_MANY_ZEROS) << 8 | value.data[at++];
        } else {
            return false;
        }
        if (length > HLL_REGISTERS - index) {
            return false;
        }
        for (unsigned i = 0; rank > 0 && i < length; i++) {
            (void)hll_raise(sketch, index + i, rank);
        }
        index += length;
    }
    return index == HLL_REGISTERS;
}

/* These two append the run that starts at `index`, and return its length. */
static unsigned put_zero_run(const struct hll_sketch *sketch, unsigned index,
                             struct buffer *value) {
    unsigned length = hll_skip_zeros(sketch, index) - index;
    if (length > FEW_ZEROS_MAX) {
        buffer_put_u8(value, (uint8_t)(RUN_OF_MANY_ZEROS + ((length - 1) >> 8)));
    }
    buffer_put_u8(value, (uint8_t)(length - 1));
    return length;
}

static unsigned put_rank_run(const struct hll_sketch *sketch, unsigned index,
                             struct buffer *value) {
    unsigned rank = sketch->registers[index], length = 1;
    while (length < RANK_RUN_MAX && index + length < HLL_REGISTERS &&
           sketch->registers[index + length] == rank) {
        length++;
    }
    buffer_put_u8(value, (uint8_t)(RUN_OF_RANK + (rank - 1) * RANK_RUN_MAX + length - 1));
    return length;
}

static bool encode_sparse(const struct hll_sketch *sketch, struct buffer *value) {
    start_value(value, HLL_SPARSE);
    for (unsigned index = 0; index < HLL_REGISTERS && value->size <= SPARSE_SIZE_MAX;) {
        unsigned rank = sketch->registers[index];
        if (rank > SPARSE_RANK_MAX) {
            return false;
        }
        index +=
            rank == 0 ? put_zero_run(sketch, index, value) : put_rank_run(sketch, index, value);
    }
    return value->size <= SPARSE_SIZE_MAX;
}

/* ---- either encoding ---- */

bool hll_merge(struct hll_sketch *sketch, struct slice value) {
    if (hll_encoding_of(value) != HLL_DENSE) {
        return merge_sparse(sketch, value);
    }
    merge_dense(sketch, value.data);
    return true;
}

struct buffer hll_encode(const struct hll_sketch *sketch, enum hll_encoding preferred) {
    struct buffer value = {0};
    if (preferred == HLL_DENSE || !encode_sparse(sketch, &value)) {
        encode_dense(sketch, &value);
    }
    return value;
}
