/* The clients of some operations. The router uses such a set to delay a client's later operations
 * along with an earlier one, so a false positive only costs time. */
#pragma once

#include "node/router/op.h"

/* A zeroed set is empty. */
struct client_set {
    uint64_t words[16];
};

void client_set_add(struct client_set *set, const struct op *op);
bool client_set_has(const struct client_set *set, const struct op *op);
