/* The charges that differ between feature levels, in the work units of budget.h. They decide
 * results, so a released row of the table never changes, and a retuning adds a row for a new level.
 * `bench/run charges` compares them with CPU time. A field that is 0 charges nothing. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct charges {
    /* A replica may have to read any row from a file, unless the running entry has written it. */
    unsigned stored_row_work;
    unsigned missing_row_work;
    unsigned fresh_row_work;
    unsigned large_string_row_work;
    unsigned row_bytes_per_work;
    unsigned seek_bytes; /* A backward seek costs as much as reading this many bytes. */

    /* Commands, their arguments and their replies. */
    unsigned nested_command_work;
    unsigned args_per_work;
    unsigned message_bytes_per_work;
    bool counts_computation; /* see keyspace_charge_computation() */

    /* Strings of which a command uses only a part; see strings.c. */
    unsigned string_bytes_per_work;
    bool counts_loaded_values; /* as memory; otherwise the next two fields limit them */
    unsigned loaded_values_max;
    unsigned loaded_bytes_max;
    bool counts_whole_bitpos_range;
    /* BITOP and BITCOUNT neither hash nor return what they read, so its charge is shifted right. */
    unsigned bitmap_discount_shift;

    /* Each pass over a HyperLogLog has a fixed cost, a cost per byte, and a cost that depends on
     * whether it reads a dense sketch, reads a sparse one or encodes one. */
    unsigned sketch_work;
    unsigned sketch_bytes_per_work;
    unsigned dense_pass_work;
    unsigned sparse_bytes_per_work;
    unsigned encoding_work;

    /* Collections. */
    unsigned copied_bytes_per_work;
    bool discounts_interior_pages;
    bool skips_empty_subtrahends;
    bool bounds_match_steps;
};

/* Levels below 6 have the charges of level 6. */
const struct charges *charges_of_level(unsigned level);

/* Converts an amount to work at the rate of a field that ends in `_per_work`. */
static inline uint64_t charge_at_rate(uint64_t amount, unsigned per_work) {
    return per_work != 0 ? amount / per_work : 0;
}
