#pragma once

/* Binary search. Advances the variable `low` to the first index below `end` for which `is_before`
 * is false, or to `end`. `is_before` is an expression of the index `i`, which this macro declares.
 * It must be true for a prefix of the range and false for the rest. */
#define LOWER_BOUND(low, end, i, is_before)                                                        \
    do {                                                                                           \
        __typeof__(low) high_ = (end);                                                             \
        while ((low) < high_) {                                                                    \
            __typeof__(low) i = (low) + (high_ - (low)) / 2;                                       \
            if (is_before) {                                                                       \
                (low) = i + 1;                                                                     \
            } else {                                                                               \
                high_ = i;                                                                         \
            }                                                                                      \
        }                                                                                          \
    } while (0)
