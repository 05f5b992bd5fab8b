/* Verifies this node's replicas and staged copies before a recovery relies on them. A corrupt
 * replica is quarantined and a corrupt staged copy is set aside, so the next plan avoids them.
 * The node learns the splits of an intact staged copy, for the reason that log_scanner.h gives.
 * A copy whose splits contradict the cluster's is not offered as a source. Event loop only. */
#pragma once

#include "node/cluster/recovery/messages.h"
#include "node/cluster/split/splitter.h"

/* Appended to the name of a staged copy that has failed its verification. */
#define STAGED_CORRUPT_SUFFIX ".corrupt"

struct verifier;

/* Free the result with mem_free(). */
struct verifier *verifier_new(struct local_node *local, struct shards *shards,
                              struct splitter *splitter, const struct fences *fences);
/* Call this on every tick. */
void verifier_update(struct verifier *verifier);
/* Adds the results so far to the inventory, and queues the verifications that the survey lacks. */
void verifier_answer(struct verifier *verifier, const struct survey *survey,
                     struct inventory *inventory);
