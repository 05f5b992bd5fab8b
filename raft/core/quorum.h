/* The single definition of a quorum: more than half of the voters. */
#pragma once

#include <stdbool.h>

static inline unsigned quorum_size(unsigned n_voters) {
    return n_voters / 2 + 1;
}

static inline bool quorum_is_reached(unsigned n, unsigned n_voters) {
    return n >= quorum_size(n_voters);
}
