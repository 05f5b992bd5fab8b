#include "node/machine/types/float80.h"

#include <fenv.h>
#include <float.h>
#include <math.h>

#include "base/number.h"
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

bool float80_parse(const struct operation *op, struct slice text, long double *number) {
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

long double float80_add(const struct operation *op, long double a, long double b) {
    long double sum = a + b;
    if (!must_narrow(op, sum)) {
        return sum;
    }
    /* Dekker's Fast2Sum yields the exact rounding error. */
    return narrow(sum, fabsl(a) >= fabsl(b) ? b - (sum - a) : a - (sum - b));
}
