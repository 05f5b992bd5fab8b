/* The next step of a leader towards the members that are wanted. */
#include <string.h>

#include "node/cluster/membership/steps.h"
#include "tests/unit/test.h"

/* A text has the digits of the nodes that are meant; node 1 leads. */
struct situation {
    const char *voters;
    const char *standbys; /* those behind a slash are readers */
    const char *wanted;   /* behind a slash: without a vote; with a plus: in a shard that moves */
    const char *connected;
    const char *caught_up;
    enum membership_step step;
    uint64_t id;
};

static const struct situation situations[] = {
    {"123", "", "123", "", "", MEMBERSHIP_NONE, 0},
    {"13", "", "123", "3", "", MEMBERSHIP_ADD, 2},
    /* A standby gets its vote when it is there and has the log. */
    {"13", "2", "123", "", "", MEMBERSHIP_NONE, 0},
    {"13", "2", "123", "2", "", MEMBERSHIP_NONE, 0},
    {"13", "2", "123", "", "2", MEMBERSHIP_NONE, 0},
    {"13", "2", "123", "2", "2", MEMBERSHIP_PROMOTE, 2},
    /* A voter leaves when all that stay are there and have the log, a standby at any time. */
    {"123", "", "13", "23", "23", MEMBERSHIP_REMOVE, 2},
    {"123", "", "13", "", "", MEMBERSHIP_UNSAFE, 2},
    {"123", "", "13", "3", "", MEMBERSHIP_UNSAFE, 2},
    {"123", "", "13", "", "3", MEMBERSHIP_UNSAFE, 2},
    {"123", "", "13", "2", "2", MEMBERSHIP_UNSAFE, 2},
    {"13", "2", "13", "", "", MEMBERSHIP_REMOVE, 2},
    {"13", "2", "13", "2", "2", MEMBERSHIP_REMOVE, 2},
    {"1", "2", "2", "", "", MEMBERSHIP_UNSAFE, 1}, /* the last voter */
    {"123", "", "23", "23", "23", MEMBERSHIP_TRANSFER_LEADER, 1},
    /* 2 is dead and to be taken out, 4 takes its place: with 4 as a voter 3 can be spared, too. */
    {"123", "4", "134", "4", "4", MEMBERSHIP_PROMOTE, 4},
    /* While it is not known who is wanted nobody comes or goes, but who was added gets its vote. */
    {"15", "2", "", "25", "5", MEMBERSHIP_NONE, 0},
    {"15", "2", "", "25", "25", MEMBERSHIP_PROMOTE, 2},
    /* A reader stays what it is, and holds up nobody. */
    {"13", "/2", "123", "2", "2", MEMBERSHIP_NONE, 0},
    {"13", "4/2", "1234", "24", "24", MEMBERSHIP_PROMOTE, 4},
    {"135", "/2", "123", "3", "3", MEMBERSHIP_REMOVE, 5},
    {"13", "/2", "13", "", "", MEMBERSHIP_REMOVE, 2},
    /* A shard moves from 2 to 4: the new voter is there before the old one goes. */
    {"123", "", "+134", "23", "23", MEMBERSHIP_ADD, 4},
    {"123", "4", "+134", "234", "23", MEMBERSHIP_NONE, 0},
    {"123", "4", "+134", "234", "234", MEMBERSHIP_PROMOTE, 4},
    {"1234", "", "+134", "234", "234", MEMBERSHIP_REMOVE, 2},
    /* Meanwhile 3 is taken out, and has no successor yet: 2 stays until it has. */
    {"124", "", "+14", "24", "24", MEMBERSHIP_NONE, 0},
    {"124", "", "+14/2", "24", "24", MEMBERSHIP_NONE, 0},
    {"1245", "", "+145", "245", "245", MEMBERSHIP_REMOVE, 2},
    /* A failed voter needs only a quorum to be removed. A working one stays while it is needed. */
    {"12345", "", "1235", "23", "23", MEMBERSHIP_REMOVE, 4},
    {"1235", "4", "1234", "23", "23", MEMBERSHIP_REMOVE, 5},
    {"12345", "", "1235", "2", "2", MEMBERSHIP_UNSAFE, 4},
    {"12345", "", "1235", "234", "234", MEMBERSHIP_UNSAFE, 4},
    {"1234", "", "+134", "24", "24", MEMBERSHIP_REMOVE, 2},
    /* A leader whose replica moves transfers its leadership before the promotion, if it can. */
    {"123", "4", "+234", "234", "234", MEMBERSHIP_TRANSFER_LEADER, 1},
    {"123", "4", "+345", "24", "24", MEMBERSHIP_PROMOTE, 4},
    /* A spare keeps its copy, and gets no vote. */
    {"1234", "", "+134/2", "234", "234", MEMBERSHIP_DEMOTE, 2},
    {"1234", "", "+234/1", "234", "234", MEMBERSHIP_TRANSFER_LEADER, 1},
    {"134", "2", "+134/2", "234", "234", MEMBERSHIP_NONE, 0},
};

static bool has(const char *ids, uint64_t id) {
    return strchr(ids, (int)('0' + id)) != NULL;
}

TEST(next_steps) {
    for (size_t i = 0; i < sizeof situations / sizeof situations[0]; i++) {
        struct situation now = situations[i];
        const char *readers = strchr(now.standbys, '/');
        const char *spares = strchr(now.wanted, '/');
        struct membership_goal goal = {.replicas = 3, .self = 1};
        for (uint64_t id = 1; id <= 5; id++) {
            if (has(now.voters, id) || has(now.standbys, id)) {
                bool reads_only = readers != NULL && has(readers, id);
                goal.members[goal.n_members++] =
                    (struct member){.id = id,
                                    .voter = has(now.voters, id),
                                    .is_current = has(now.connected, id) && has(now.caught_up, id),
                                    .reads_only = reads_only,
                                    .may_lead = true,
                                    .is_spare = spares != NULL && has(spares, id),
                                    .can_wait = now.wanted[0] == '+'};
            }
            if (has(now.wanted, id)) {
                goal.wanted[goal.n_wanted++] = id;
            }
        }
        uint64_t id = 99;
        enum membership_step step = membership_next(&goal, &id);
        if (step != now.step || id != now.id) {
            fail_msg("situation %zu: step %d of node %d", i, (int)step, (int)id);
        }
    }
}
