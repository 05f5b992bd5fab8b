/* Injects faults at rare moments. A fault at a random time almost always meets a steady cluster,
 * because elections, snapshots and recalls take only milliseconds. Here each kind of job or message
 * can trigger a fault at its node, and does so less often the more common it is. */
#pragma once

#include "node/worker/jobs.h"
#include "raft/transport/peers.h"
#include "tests/sim/cluster.h"

void triggers_start(uint64_t duration_ns);
void triggers_on_job(const struct node *node, const struct job *job);
void triggers_on_message(unsigned from, unsigned to, const struct peer_message *message);
