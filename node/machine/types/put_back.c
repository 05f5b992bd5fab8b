/* Returns the elements that a blocking pop could not deliver at feature level 5. They were within
 * the quota before the pop, and refusing them now would lose them. */
#include "node/machine/keyspace/collection.h"

void apply_list_put_back(struct operation *op) {
    keyspace_waive_quota(op);
    apply_lpush(op);
}

void apply_zset_put_back(struct operation *op) {
    keyspace_waive_quota(op);
    apply_zadd(op);
}
