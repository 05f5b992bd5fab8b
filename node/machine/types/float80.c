#include "node/machine/types/float80.h"

#include <fenv.h>
#include <float.h>
#include <math.h>
#include <stdlib.h>

#include "node/machine/codec/state.h"
#include "node/machine/keyspace/collection.h"

enum { SIGNIFICAND_BITS = 64, EXPONENT_MIN = -16382 };

static_assert(LDBL_MANT_DIG >= SIGNIFICAND_BITS && LDBL_MIN_EXP - 1 == EXPONENT_MIN,
              "long double must be the x87 extended format or IEEE binary128");

static bool must_narrow(const struct operation *op, long double number) {
    return LDBL_MANT_DIG > SIGNIFICAND_BITS && isfinite(number) && number != 0 &&
           keyspace_has_level(op, MACHINE_LEVEL_6);
}

/* The host has already rounded `number` once, which can turn a value near a tie into a tie.
 * `residue` has the sign of what that rounding dropped, and decides such a case. */
static long double narrow(long double number, long double residue) {
    int exponent = ilogbl(number);
    int shift = SIGNIFICAND_BITS - 1 - (exponent > EXPONENT_MIN ? exponent : EXPONENT_MIN);
    long double scaled = scalbnl(number, shift);
    if (residue != 0 && scaled - floorl(scaled) == 0.5L) {
        scaled += copysignl(0.5L, residue);
    }
    return scalbnl(rintl(scaled), -shift);
}

static long double parse_toward(int direction, struct slice text, long double nearest) {
    (void)fesetround(direction);
    (void)number_parse_float(text, &nearest);
    (void)fesetround(FE_TONEAREST);
    return nearest;
}

static bool parse(const struct operation *op, struct slice text, long double *number) {
    if (!number_parse_float(text, number)) {
        return false;
    }
    if (!must_narrow(op, *number)) {
        return true;
    }
    long double above = parse_toward(FE_UPWARD, text, *number);
    long double below = parse_toward(FE_DOWNWARD, text, *number);
    *number = narrow(*number, (above - *number) + (below - *number));
    return isfinite(*number) && *number != 0;
}

/* The C library converts with integers of about this many 64-bit words, in quadratic time. */
static uint64_t words_of(long double number) {
    return isfinite(number) && number != 0 ? (uint64_t)abs(ilogbl(number)) / 64 : 0;
}

/* A text that is out of range may have been as costly as any. */
bool float80_parse(struct operation *op, struct slice text, long double *number) {
    enum { BASE_WORK = 4, WORK_PER_WORD = 2, DIGITS_PER_WORK = 16 };
    bool is_valid = parse(op, text, number);
    uint64_t words = is_valid ? words_of(*number) : -EXPONENT_MIN / 64;
    uint64_t digits = text.size < NUMBER_FLOAT_SIZE ? text.size : 0;
    (void)keyspace_charge_computation(op,
                                      BASE_WORK + words * WORK_PER_WORD + digits / DIGITS_PER_WORK);
    return is_valid;
}

/* Only the digits before the point are unlimited. */
void float80_format(struct operation *op, long double number, char text[NUMBER_FLOAT_SIZE]) {
    enum { BASE_WORK = 16, WORK_PER_WORD = 24 };
    uint64_t words = fabsl(number) > 1 ? words_of(number) : 0;
    (void)keyspace_charge_computation(op, BASE_WORK + words * (WORK_PER_WORD + words / 2));
    number_format_float(number, text);
}

long double float80_add(const struct operation *op, long double a, long double b) {
    long double sum = a + b;
    if (!must_narrow(op, sum)) {
        return sum;
    }
    /* Dekker's Fast2Sum yields the exact rounding error. */
    return narrow(sum, fabsl(a) >= fabsl(b) ? b - (sum - a) : a - (sum - b));
}
