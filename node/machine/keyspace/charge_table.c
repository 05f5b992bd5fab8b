#include "node/machine/keyspace/charge_table.h"

#include "node/machine/codec/state.h"
#include "node/tree/forest.h"

#define LEVEL_7_CHARGES                                                                            \
    .stored_row_work = 24, .missing_row_work = 16, .fresh_row_work = 3,                            \
    .large_string_row_work = 10, .row_bytes_per_work = 128, .seek_bytes = 3072,                    \
    .nested_command_work = 6, .args_per_work = 2, .message_bytes_per_work = 64,                    \
    .counts_computation = true, .string_bytes_per_work = 128, .counts_loaded_values = true,        \
    .sketch_work = 48, .sketch_bytes_per_work = 24, .copied_bytes_per_work = 16,                   \
    .discounts_interior_pages = true, .skips_empty_subtrahends = true, .bounds_match_steps = true

static const struct charges table[] = {
    [MACHINE_LEVEL_6] = {.seek_bytes = 8192,
                         .string_bytes_per_work = FOREST_BYTES_PER_COST,
                         .loaded_values_max = 32,
                         .loaded_bytes_max = 64 << 20,
                         .counts_whole_bitpos_range = true,
                         .dense_pass_work = 512,
                         .sparse_bytes_per_work = 8,
                         .encoding_work = 1024,
                         .copied_bytes_per_work = 3},
    [MACHINE_LEVEL_7] = {LEVEL_7_CHARGES},
    [MACHINE_LEVEL_8] = {LEVEL_7_CHARGES, .bitmap_discount_shift = 2},
};

const struct charges *charges_of_level(unsigned level) {
    return &table[level >= MACHINE_LEVEL_8   ? MACHINE_LEVEL_8
                  : level >= MACHINE_LEVEL_7 ? MACHINE_LEVEL_7
                                             : MACHINE_LEVEL_6];
}
