/* How many voters decide: the one place that counts majorities. Pure. */
#pragma once

#include <stdbool.h>

static inline unsigned quorum_size(unsigned n_voters) {
    return n_voters / 2 + 1;
}

/* `n` of them do. */
static inline bool quorum_is_reached(unsigned n, unsigned n_voters) {
    return n >= quorum_size(n_voters);
}
