#include "node/cluster/membership/proposal_check.h"

#include "base/assert.h"
#include "node/cluster/view/marks.h"

static const struct group_server *find(const struct group_server *servers, unsigned n,
                                       uint64_t id) {
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].id == id) {
            return &servers[i];
        }
    }
    return NULL;
}

/* A node with a new data directory may have forgotten a vote, so it has to leave and join again. */
static void check_identity(const struct group_server *before, const struct group_server *after) {
    const struct marks old = marks_read_member(before->address);
    const struct marks next = marks_read_member(after->address);
    ASSERT(next.membership == old.membership);
    ASSERT(old.directory == 0 || next.directory == old.directory);
}

void proposal_check(const struct group *group, uint64_t self, const struct group_server *servers,
                    unsigned n) {
    struct group_server old[LIMIT_NODES];
    unsigned n_old = group_servers(group, old);
    unsigned n_changed_votes = 0;
    for (unsigned i = 0; i < n_old; i++) {
        const struct group_server *next = find(servers, n, old[i].id);
        n_changed_votes += old[i].voter != (next != NULL && next->voter);
        if (next != NULL) {
            check_identity(&old[i], next);
        }
    }
    /* Only then does every old quorum intersect every new one (Raft thesis, section 4.1). */
    ASSERT(n_changed_votes <= 1 && !group_has_pending_config(group));
    for (unsigned i = 0; i < n; i++) {
        ASSERT(servers[i].id != 0 && find(servers, i, servers[i].id) == NULL);
        /* A new member starts as a learner. */
        ASSERT(!servers[i].voter || find(old, n_old, servers[i].id) != NULL);
    }
    const struct group_server *leader = find(servers, n, self);
    ASSERT(leader != NULL && leader->voter);
}
