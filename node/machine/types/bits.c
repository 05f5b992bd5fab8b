/* Commands that treat a string as an array of bits. Bit 0 is the most significant bit of the first
 * byte, and bits beyond the end read as 0. */
#include "base/limits.h"
#include "node/machine/keyspace/keyspace.h"

enum { WORD_BITS = 64, WORD_BYTES = 8 };

static bool get_bit(const struct buffer *value, uint64_t offset) {
    return offset / 8 < value->size && (value->data[offset / 8] & 0x80 >> offset % 8) != 0;
}

static void set_bit(struct buffer *value, uint64_t offset, bool bit) {
    ASSERT(offset / 8 < value->size);
    if (get_bit(value, offset) != bit) {
        value->data[offset / 8] ^= (uint8_t)(0x80 >> offset % 8);
    }
}

/* Appends zeros until the value has at least `size` bytes. */
static void pad(struct buffer *value, size_t size) {
    if (size > value->size) {
        buffer_reserve(value, size - value->size);
        memset(value->data + value->size, 0, size - value->size);
        value->size = size;
    }
}

/* ---- single bits ---- */

void read_getbit(struct operation *op) {
    struct buffer value = {0};
    (void)keyspace_get_paced(op, next_arg(op), &value);
    result_set_integer(op->result, get_bit(&value, next_number(op)));
    buffer_free(&value);
}

/* As in Redis, a write that changes nothing sends no event and does not affect WATCH. */
void apply_setbit(struct operation *op) {
    struct slice name = next_arg(op);
    uint64_t offset = next_number(op);
    bool bit = next_number(op) != 0;
    if (!keyspace_check_size(op, offset / 8 + 1, next_number(op))) {
        return;
    }
    struct buffer value = {0};
    const struct key key = keyspace_get(op, name, &value);
    bool old = get_bit(&value, offset);
    pad(&value, (size_t)(offset / 8 + 1));
    set_bit(&value, offset, bit);
    result_set_integer(op->result, old);
    if (old != bit || value.size != key.size) {
        keyspace_update(op, &key, buffer_slice(&value));
    }
    buffer_free(&value);
}

/* ---- ranges ---- */

struct bit_range {
    uint64_t from;
    uint64_t end;     /* exclusive; may be less than `from` */
    bool is_reversed; /* both indexes were negative and in the wrong order before clamping */
};

/* Reads two inclusive indexes, which count from the end if they are negative. */
static struct bit_range next_range(struct operation *op, size_t size) {
    int64_t unit = has_flag(op, BIT_RANGE_IN_BITS) ? 1 : 8;
    int64_t length = (int64_t)size * 8 / unit;
    int64_t first = (int64_t)next_number(op);
    int64_t last = (int64_t)next_number(op);
    bool is_reversed = first < 0 && first > last;
    first = first >= 0 ? first : first < -length ? 0 : first + length;
    last = last >= 0 ? last : last < -length ? 0 : last + length;
    return (struct bit_range){.from = (uint64_t)((first < length ? first : length) * unit),
                              .end = (uint64_t)((last < length ? last + 1 : length) * unit),
                              .is_reversed = is_reversed};
}

static bool starts_word(uint64_t at, uint64_t end) {
    return at % 8 == 0 && end - at >= WORD_BITS;
}

void read_bitcount(struct operation *op) {
    struct buffer value = {0};
    (void)keyspace_get_paced(op, next_arg(op), &value);
    const struct bit_range range = next_range(op, value.size);
    int64_t count = 0;
    for (uint64_t at = range.from; at < range.end && !range.is_reversed;) {
        if (starts_word(at, range.end)) {
            count += __builtin_popcountll(bytes_get_u64(value.data + at / 8));
            at += WORD_BITS;
        } else {
            count += get_bit(&value, at++);
        }
    }
    result_set_integer(op->result, count);
    buffer_free(&value);
}

void read_bitpos(struct operation *op) {
    struct buffer value = {0};
    bool exists = keyspace_get_paced(op, next_arg(op), &value).exists;
    bool bit = next_number(op) != 0;
    const struct bit_range range = next_range(op, value.size);
    uint64_t skipped_word = bit ? 0 : UINT64_MAX;
    uint64_t at = range.from;
    while (at < range.end && get_bit(&value, at) != bit) {
        bool skips =
            starts_word(at, range.end) && bytes_get_u64(value.data + at / 8) == skipped_word;
        at += skips ? WORD_BITS : 1;
    }
    bool is_padded = !exists || (has_flag(op, BIT_RANGE_OPEN) && range.from < range.end);
    result_set_integer(op->result, at < range.end || (!bit && is_padded) ? (int64_t)at : -1);
    buffer_free(&value);
}

/* ---- BITOP ---- */

static uint64_t combine_word(enum bitop bitop, uint64_t left, uint64_t right) {
    return bitop == BITOP_AND   ? left & right
           : bitop == BITOP_OR  ? left | right
           : bitop == BITOP_XOR ? left ^ right
                                : ~right;
}

/* The cost depends only on the source's size, because AND truncates `into` instead of clearing its
 * tail. */
static void combine(enum bitop bitop, struct buffer *into, const struct buffer *source) {
    pad(into, source->size);
    into->size = bitop == BITOP_AND ? source->size : into->size;
    size_t at = 0;
    for (; at + WORD_BYTES <= source->size; at += WORD_BYTES) {
        uint64_t word = bytes_get_u64(source->data + at);
        bytes_put_u64(into->data + at, combine_word(bitop, bytes_get_u64(into->data + at), word));
    }
    for (; at < source->size; at++) {
        into->data[at] = (uint8_t)combine_word(bitop, into->data[at], source->data[at]);
    }
}

/* Checks the limits before any value is read, and finds the size of the result. */
static bool measure_sources(struct operation *op, uint64_t max_value, uint64_t *longest) {
    uint64_t total = 0;
    *longest = 0;
    for (struct reader names = op->args; names.rest.size > 0;) {
        uint64_t size = keyspace_get(op, reader_bytes(&names), NULL).size;
        total += size;
        *longest = size > *longest ? size : *longest;
    }
    if (total > LIMIT_BITOP_BYTES) {
        return OP_REFUSE(op, REFUSAL_BITOP_SIZE, .numbers = {LIMIT_BITOP_BYTES});
    }
    return keyspace_check_size(op, *longest, max_value);
}

void apply_bitop(struct operation *op) {
    enum bitop bitop = (enum bitop)op->command->flags;
    struct slice name = next_arg(op);
    uint64_t size;
    if (!measure_sources(op, next_number(op), &size)) {
        return;
    }
    struct buffer value = {0}, source = {0};
    buffer_reserve(&value, (size_t)size);
    if (bitop != BITOP_NOT) {
        (void)keyspace_get(op, next_arg(op), &value);
    }
    while (op->args.rest.size > 0) {
        (void)keyspace_get(op, next_arg(op), &source);
        combine(bitop, &value, &source);
    }
    buffer_free(&source);
    pad(&value, (size_t)size);
    const struct key destination = keyspace_find(op, name);
    result_set_integer(op->result, (int64_t)size);
    if (size > 0) {
        keyspace_set(op, &destination, buffer_slice(&value), 0);
    } else {
        keyspace_delete(op, &destination);
    }
    buffer_free(&value);
}

/* ---- BITFIELD ---- */

struct field {
    uint64_t mode; /* enum bitfield_mode */
    unsigned width;
    uint64_t offset;
    int64_t operand;
    int64_t min, max;
};

static struct field next_field(struct operation *op) {
    struct field field = {.mode = next_number(op)};
    field.width = 1 + (unsigned)(field.mode & BITFIELD_WIDTH);
    field.offset = (uint32_t)next_number(op);
    field.operand = (int64_t)next_number(op);
    bool is_signed = (field.mode & BITFIELD_SIGNED) != 0 || field.width == WORD_BITS;
    field.max = (int64_t)((UINT64_C(1) << (field.width - is_signed)) - 1);
    field.min = is_signed ? -field.max - 1 : 0;
    return field;
}

static int64_t get_field(const struct buffer *value, const struct field *field) {
    uint64_t bits = field->min < 0 && get_bit(value, field->offset) ? UINT64_MAX : 0;
    for (unsigned i = 0; i < field->width; i++) {
        bits = bits << 1 | get_bit(value, field->offset + i);
    }
    return (int64_t)bits;
}

/* Applies SET or INCRBY. Returns false if the field overflows with OVERFLOW FAIL. Wrapping needs no
 * code, because only the low bits are stored. */
static bool write_field(struct buffer *value, const struct field *field, int64_t old) {
    bool adds = (field->mode & BITFIELD_INCRBY) != 0;
    int64_t number;
    bool overflows = __builtin_add_overflow(adds ? old : 0, field->operand, &number) ||
                     number < field->min || number > field->max;
    if (overflows && (field->mode & BITFIELD_FAIL) != 0) {
        return false;
    }
    if (overflows && (field->mode & BITFIELD_SATURATE) != 0) {
        /* Redis reads a negative value for an unsigned field as a very large one. */
        number = field->operand < 0 && (adds || field->min < 0) ? field->min : field->max;
    }
    for (unsigned i = 0; i < field->width; i++) {
        set_bit(value, field->offset + i, ((uint64_t)number >> (field->width - 1 - i) & 1) != 0);
    }
    return true;
}

/* Returns the number of bytes that the written fields need, and counts the fields. */
static uint64_t measure_fields(struct operation *op, uint32_t *count) {
    const struct reader fields = op->args;
    uint64_t size = 0;
    for (*count = 0; op->args.rest.size > 0;) {
        const struct field field = next_field(op);
        uint64_t end = (field.offset + field.width + 7) / 8;
        size = (field.mode & BITFIELD_WRITES) != 0 && end > size ? end : size;
        *count += field.mode != 0;
    }
    op->args = fields;
    return size;
}

/* Runs the fields on `value`, and returns whether it has changed. As in Redis, the value grows to
 * hold every written field, even one that overflows with FAIL. */
static bool run_fields(struct operation *op, struct buffer *value) {
    uint64_t max_value = next_number(op);
    uint32_t count;
    uint64_t size = measure_fields(op, &count);
    if (!keyspace_check_size(op, size, max_value)) {
        return false;
    }
    bool is_changed = size > value->size;
    pad(value, (size_t)size);
    result_begin_array(op->result, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct field field = next_field(op);
        int64_t old = get_field(value, &field);
        if ((field.mode & BITFIELD_WRITES) != 0 && !write_field(value, &field, old)) {
            result_add_nil(op->result);
            continue;
        }
        int64_t stored = get_field(value, &field);
        result_add_integer(op->result, (field.mode & BITFIELD_SET) != 0 ? old : stored);
        is_changed = is_changed || stored != old;
    }
    return is_changed;
}

void apply_bitfield(struct operation *op) {
    struct buffer value = {0};
    const struct key key = keyspace_get(op, next_arg(op), &value);
    if (run_fields(op, &value)) {
        keyspace_update(op, &key, buffer_slice(&value));
    }
    buffer_free(&value);
}

void read_bitfield(struct operation *op) {
    struct buffer value = {0};
    (void)keyspace_get_paced(op, next_arg(op), &value);
    (void)run_fields(op, &value);
    buffer_free(&value);
}
