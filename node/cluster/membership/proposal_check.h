/* The invariants of a membership change, which checked programs assert before they propose one. */
#pragma once

#include "raft/core/group.h"

/* Aborts unless `servers` may follow the configuration of the group, which node `self` leads. */
void proposal_check(const struct group *group, uint64_t self, const struct group_server *servers,
                    unsigned n);
