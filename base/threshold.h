/* Marks a use of a size threshold or limit that the simulator lowers, so that small data takes the
 * code paths of large data. tests/sim/thresholds.c lists the constants and replaces the function at
 * link time. In the server the function returns the constant, and link-time optimization inlines
 * it.
 *
 * A lower value must not change a file format or the result of a command. */
#pragma once

#include <stdint.h>

#define THRESHOLD(constant) threshold_value(#constant, constant)

uint64_t threshold_value(const char *name, uint64_t standard);
