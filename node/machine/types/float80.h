/* The arithmetic of INCRBYFLOAT and HINCRBYFLOAT.
 *
 * Sums are replicated state, so every host must round them alike. From feature level 6, they have
 * the 64-bit significand of x86-64's `long double`, as in Redis on that architecture. A host with a
 * wider type, such as arm64, rounds to that format. Older entries use the host's own type. */
#pragma once

#include "base/number.h"
#include "node/machine/keyspace/keyspace.h"

/* Accepts what number_parse_float() accepts on x86-64. */
bool float80_parse(struct operation *op, struct slice text, long double *number);
long double float80_add(const struct operation *op, long double a, long double b);
/* Formats a finite number. Like parsing, this charges the budget, and may fail the command. */
void float80_format(struct operation *op, long double number, char text[NUMBER_FLOAT_SIZE]);
