#include "node/router/client_set.h"

#include "node/lsm/row/digest.h"

/* A forwarded read does not name its client, so the project stands in for it. */
static unsigned bit_of(const struct op *op) {
    uint64_t hash = op->submission.is_forwarded
                        ? digest_bytes(0, command_project(buffer_slice(&op->command)))
                        : digest_mix(op->client);
    return (unsigned)(hash % (sizeof(struct client_set) * 8));
}

void client_set_add(struct client_set *set, const struct op *op) {
    unsigned bit = bit_of(op);
    set->words[bit / 64] |= UINT64_C(1) << bit % 64;
}

bool client_set_has(const struct client_set *set, const struct op *op) {
    unsigned bit = bit_of(op);
    return (set->words[bit / 64] >> bit % 64 & 1) != 0;
}
