/* Makes nodes run short of memory, disk space, bandwidth and threads. These shortages have their
 * own schedule, so they overlap with each other and with the faults of nemesis.h. */
#pragma once

#include "raft/transport/peers.h"

/* After `duration_ns`, all shortages end, and no further call is delayed. */
void pressure_start(uint64_t duration_ns);
/* Overload is one of these faults, so heavy clients send only light requests while this is false.
 */
bool pressure_is_on(void);
/* Called for each peer message. Snapshots and large replies take only milliseconds, so this
 * sometimes obstructs them on purpose. */
void pressure_on_message(unsigned from, unsigned to, const struct peer_message *message);
/* Called by the thread that is about to run a state machine job. */
void pressure_delay_job(void);
