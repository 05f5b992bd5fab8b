#include "node/metrics/status.h"

#include <stddef.h>
#include <string.h>

#include "base/mem.h"

void status_copy(struct status *to, const struct status *from) {
    struct status_shard *shards = to->shards;
    if (to->n_shards != from->n_shards) {
        mem_free(shards);
        shards = mem_alloc(from->n_shards * sizeof *shards);
    }
    *to = *from;
    to->shards = shards;
    for (unsigned i = 0; i < from->n_shards; i++) {
        const struct status_shard *shard = &from->shards[i];
        memcpy(&shards[i], shard,
               offsetof(struct status_shard, members) +
                   shard->n_members * sizeof shard->members[0]);
    }
}
