/* The encoded options of the operations in bits.def. These numbers are stored in the log. */
#pragma once

/* The flags of BITCOUNT and BITPOS. */
enum {
    BIT_RANGE_IN_BITS = 4, /* the indexes count bits instead of bytes */
    BIT_RANGE_OPEN = 8     /* no end was given, so the value counts as padded with zeros */
};

/* The flags of BITOP. */
enum bitop { BITOP_AND = 0, BITOP_OR = 4, BITOP_XOR = 8, BITOP_NOT = 12, BITOP_FLAGS = 12 };

/* A field without an action stands for an empty list of fields. Overflow wraps by default. */
enum bitfield_mode {
    BITFIELD_WIDTH = 63, /* these bits hold the width minus 1 */
    BITFIELD_SIGNED = 1 << 6,
    BITFIELD_GET = 1 << 7,
    BITFIELD_SET = 1 << 8,
    BITFIELD_INCRBY = 1 << 9,
    BITFIELD_SATURATE = 1 << 10,
    BITFIELD_FAIL = 1 << 11,

    BITFIELD_WRITES = BITFIELD_SET | BITFIELD_INCRBY
};
