/* Expands the syntax lines of the command table into commands.
 *
 * A lowercase word is a placeholder, unless it follows `=`. Brackets enclose an optional part, and
 * `...` repeats one. A bar after a keyword is a choice between two words, and any other bar is a
 * choice between everything on its two sides. */
#pragma once

#include "base/prng.h"
#include "protocol/commands/table.h"

struct expansion {
    struct prng *prng;       /* NULL selects the first of each set of alternatives. */
    unsigned option_percent; /* the chance of each optional part; 0 or 100 without `prng` */
    unsigned
        n_repeats; /* of each part such as `[key ...]`, so that parallel lists are equally long */
    void (*put_placeholder)(const void *data, struct slice name, struct buffer *out);
    const void *data;
};

/* Appends the command's name and arguments, separated by spaces. */
void syntax_expand(struct buffer *out, const struct verb *verb, const char *syntax,
                   const struct expansion *expansion);

/* A table of these ends with a zeroed row. */
struct substitution {
    const char *from;
    const char *to;
};

const char *substitution_find(const struct substitution *table, struct slice from,
                              const char *otherwise);
