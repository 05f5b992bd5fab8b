/* Logs what has become of the replies to blocking pops, in one batch per database at a time, and
 * repeats each batch until it succeeds. Event loop only. */
#pragma once

#include "node/machine/codec/receipt.h"
#include "node/sessions/blocking/timers.h"
#include "node/sessions/host.h"

struct settlement {
    uint8_t id[RECEIPT_ID_SIZE];
    uint64_t attempt;
    enum delivery delivery;
};

/* The owner sets the first three fields, and zeroes the others. */
struct settlements {
    struct session_host *host;
    struct timers *timers;
    uint64_t seed;
    struct hash_table queues;
    size_t n_undelivered;
    uint64_t added_ms;
};

void settlements_add(struct settlements *settlements, struct slice database,
                     struct settlement settlement);
/* Whether a stopping node should keep running for them. */
bool settlements_delay_stop(const struct settlements *settlements);
/* All operations must have ended. */
void settlements_free(struct settlements *settlements);
