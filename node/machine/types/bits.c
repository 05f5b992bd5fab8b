/* Commands that treat a string as an array of bits. Bit 0 is the most significant bit of the first
 * byte, and bits beyond the end read as 0. */
#include "base/limits.h"
#include "node/machine/keyspace/keyspace.h"

enum { WORD_BITS = 64, WORD_BYTES = 8 };
enum { SEARCHED_BITS_PER_WORK = 1024, WORK_PER_FIELD = 4 };

static bool get_bit(struct slice value, uint64_t offset) {
    return offset / 8 < value.size && (value.data[offset / 8] & 0x80 >> offset % 8) != 0;
}

static void set_bit(uint8_t *value, uint64_t offset, bool bit) {
    unsigned mask = 0x80U >> offset % 8;
    value[offset / 8] = (uint8_t)(bit ? value[offset / 8] | mask : value[offset / 8] & ~mask);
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
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    result_set_integer(op->result, get_bit(keyspace_view(op, &key, 1), next_number(op)));
}

/* As in Redis, a write that changes nothing sends no event and does not affect WATCH. */
void apply_setbit(struct operation *op) {
    struct slice name = next_arg(op);
    uint64_t offset = next_number(op);
    bool bit = next_number(op) != 0;
    if (!keyspace_check_size(op, offset / 8 + 1, next_number(op))) {
        return;
    }
    const struct key key = keyspace_get(op, name, NULL);
    bool old = get_bit(keyspace_view(op, &key, 1), offset);
    uint64_t size = offset / 8 < key.size ? key.size : offset / 8 + 1;
    result_set_integer(op->result, old);
    uint8_t *value = old != bit || size != key.size ? keyspace_edit(op, &key, size) : NULL;
    if (value != NULL) {
        keyspace_save_bytes(op, value + offset / 8, 1);
        set_bit(value, offset, bit);
    }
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

/* Returns the key's string, and empties the range if that cannot be read. */
static struct slice view_range(struct operation *op, const struct key *key, struct bit_range *range,
                               bool charges_all) {
    uint64_t size = range->end > range->from ? (range->end - range->from) / 8 : 0;
    struct slice value = keyspace_view(op, key, charges_all ? size : 0);
    range->end = value.size == key->size ? range->end : range->from;
    return value;
}

static bool starts_word(uint64_t at, uint64_t end) {
    return at % 8 == 0 && end - at >= WORD_BITS;
}

void read_bitcount(struct operation *op) {
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    struct bit_range range = next_range(op, key.size);
    keyspace_discount_bitmaps(op, true);
    struct slice value = view_range(op, &key, &range, true);
    keyspace_discount_bitmaps(op, false);
    int64_t count = 0;
    for (uint64_t at = range.from; at < range.end && !range.is_reversed;) {
        if (starts_word(at, range.end)) {
            count += __builtin_popcountll(bytes_get_u64(value.data + at / 8));
            at += WORD_BITS;
        } else {
            count += get_bit(value, at++);
        }
    }
    result_set_integer(op->result, count);
}

void read_bitpos(struct operation *op) {
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    bool bit = next_number(op) != 0;
    struct bit_range range = next_range(op, key.size);
    struct slice value =
        view_range(op, &key, &range, keyspace_charges(op)->counts_whole_bitpos_range);
    uint64_t skipped_word = bit ? 0 : UINT64_MAX;
    uint64_t at = range.from;
    while (at < range.end && get_bit(value, at) != bit) {
        bool skips =
            starts_word(at, range.end) && bytes_get_u64(value.data + at / 8) == skipped_word;
        at += skips ? WORD_BITS : 1;
    }
    (void)keyspace_charge_computation(op, (at - range.from) / SEARCHED_BITS_PER_WORK);
    bool is_padded = !key.exists || (has_flag(op, BIT_RANGE_OPEN) && range.from < range.end);
    result_set_integer(op->result, at < range.end || (!bit && is_padded) ? (int64_t)at : -1);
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
    keyspace_reserve_value(op, &value, (size_t)size);
    keyspace_discount_bitmaps(op, true);
    if (bitop != BITOP_NOT) {
        (void)keyspace_get(op, next_arg(op), &value);
    }
    while (op->args.rest.size > 0) {
        (void)keyspace_get(op, next_arg(op), &source);
        combine(bitop, &value, &source);
    }
    keyspace_discount_bitmaps(op, false);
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

static int64_t get_field(struct slice value, const struct field *field) {
    uint64_t bits = field->min < 0 && get_bit(value, field->offset) ? UINT64_MAX : 0;
    for (unsigned i = 0; i < field->width; i++) {
        bits = bits << 1 | get_bit(value, field->offset + i);
    }
    return (int64_t)bits;
}

static void set_field(uint8_t *value, const struct field *field, int64_t number) {
    for (unsigned i = 0; i < field->width; i++) {
        set_bit(value, field->offset + i, ((uint64_t)number >> (field->width - 1 - i) & 1) != 0);
    }
}

/* Computes the field after SET or INCRBY. Returns false if it overflows with OVERFLOW FAIL. */
static bool compute_field(const struct field *field, int64_t old, int64_t *stored) {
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
    uint64_t min = (uint64_t)field->min, mask = (uint64_t)field->max - min;
    *stored = (int64_t)(min + (((uint64_t)number - min) & mask)); /* wraps around */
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

/* As in Redis, the value grows to hold every written field, even one that overflows with FAIL. */
void apply_bitfield(struct operation *op) {
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    uint64_t max_value = next_number(op);
    uint32_t count;
    uint64_t size = measure_fields(op, &count);
    if (!keyspace_check_size(op, size, max_value)) {
        return;
    }
    (void)keyspace_charge_computation(op, (uint64_t)count * WORK_PER_FIELD);
    size = size > key.size ? size : key.size;
    struct slice value = keyspace_view(op, &key, (uint64_t)count * WORD_BYTES);
    uint8_t *edited = NULL;
    result_begin_array(op->result, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct field field = next_field(op);
        int64_t old = get_field(value, &field), stored = old;
        if ((field.mode & BITFIELD_WRITES) != 0 && !compute_field(&field, old, &stored)) {
            result_add_nil(op->result);
        } else {
            result_add_integer(op->result, (field.mode & BITFIELD_SET) != 0 ? old : stored);
        }
        if (!command_is_write(op->command->kind) || (stored == old && size == value.size)) {
            continue;
        }
        edited = edited != NULL ? edited : keyspace_edit(op, &key, size);
        if (edited == NULL) {
            return;
        }
        value = slice_make(edited, (size_t)size);
        if (stored != old) {
            keyspace_save_bytes(op, edited + field.offset / 8,
                                (field.offset % 8 + field.width + 7) / 8);
            set_field(edited, &field, stored);
        }
    }
}

void read_bitfield(struct operation *op) {
    apply_bitfield(op);
}
