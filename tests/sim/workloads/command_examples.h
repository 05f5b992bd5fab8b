/* Derives example commands from the syntax lines of the command table. */
#pragma once

#include "base/bytes.h"
#include "protocol/commands/table.h"

struct example_values {
    const char *project;
    const char *token;
    const char *key;
};

/* Writes the command as NUL-terminated words for line_add_command(). It takes the first of each set
 * of alternatives. With `has_options`, it includes the optional arguments, even if they exclude
 * each other. */
void example_write(struct buffer *text, const struct verb *verb,
                   const struct example_values *values, bool has_options);
