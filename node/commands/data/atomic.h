#pragma once

#include "base/bytes.h"

/* Returns the number of words in the ATOMIC part that starts at words[0], or 0 if it is invalid.
 * The part's key is words[1]. */
unsigned atomic_part_size(const struct slice *words, unsigned n_words);
