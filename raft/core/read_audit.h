/* Checks that a quorum has confirmed the leader after each linearizable read arrived. Only a
 * checked build calls these functions (base/checked.h).
 *
 * The audit shares no state with read_index.h, and ignores the round that a read was told to wait
 * for. It only observes the probes that leave the node and the replies that return. A reply that
 * names a higher probe than any that had left when a read arrived was written after that moment. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

struct group;

/* The messages of one term in which this node has led. */
struct read_audit {
    uint64_t term;
    uint64_t sent;     /* the highest probe that has left */
    uint64_t answered; /* the highest probe that a quorum has answered */
    struct read_audit_reply {
        uint64_t node;
        uint64_t probe;
    } replies[LIMIT_VOTERS]; /* of the nodes that have answered the highest probes */
};

/* What the leader knew when a read arrived. */
struct read_arrival {
    uint64_t term;
    uint64_t sent;
    uint64_t commit_index;
    bool is_confirmed;
};

void read_audit_on_probe(struct group *group, uint64_t probe);
void read_audit_on_reply(struct group *group, uint64_t from, uint64_t term, uint64_t probe);

struct read_arrival read_audit_on_arrival(const struct group *group);
/* Records that the read itself carries the durable term of its gateway. */
void read_audit_on_gateway_term(const struct group *group, struct read_arrival *read,
                                uint64_t gateway, uint64_t term);
/* Aborts unless the read may run now. A read that runs again keeps its confirmation. */
void read_audit_on_execution(const struct group *group, struct read_arrival *read);
/* Aborts unless a result from the state at `applied_index` may be returned. */
void read_audit_on_result(const struct read_arrival *read, uint64_t applied_index);
