/* Keeps leadership away from replicas with a corrupt state machine. See enum group_condition.
 *
 * Such a replica must still be able to win an election. It may have the longest log of the voters
 * that are up, and only a leader can pass those entries on. */
#include "raft/core/group_internal.h"

/* In election timeouts. */
enum {
    CAMPAIGN_DELAY = 3, /* for each step of the condition */
    YIELD_TIMEOUT = 3,
    YIELD_RETRY = 10 /* A transfer that fails blocks writes for one timeout. */
};

static uint64_t timeouts_ms(const struct group *group, unsigned n) {
    return (uint64_t)n * group->options.election_ms;
}

void group_set_condition(struct group *group, uint64_t now_ms, enum group_condition condition) {
    group_set_now(group, now_ms);
    group->condition = condition;
    group->declines_entries = false;
    group->had_leader_ms = now_ms;
    group->yield_since_ms = now_ms;
    group->yield_again_ms = 0;
}

void group_decline_entries(struct group *group) {
    group->declines_entries = true;
}

bool group_declines_entries(const struct group *group) {
    return group->declines_entries;
}

bool group_awaits_rebuild(const struct group *group) {
    return !group->started && group->condition == GROUP_HALTED;
}

bool group_is_last_resort(const struct group *group, uint64_t now_ms) {
    uint64_t voters[LIMIT_NODES];
    return group->condition != GROUP_HEALTHY && group_role(group) == GROUP_LEADER &&
           (group_voters(group, voters) == 1 ||
            now_ms >= group->yield_since_ms + timeouts_ms(group, YIELD_TIMEOUT));
}

static void transfer_to_healthier(struct group *group) {
    uint64_t to = group_best_successor(group, GROUP_HEALTHY);
    if (to == 0 && group->condition == GROUP_HALTED) {
        to = group_best_successor(group, GROUP_CORRUPT);
    }
    if (to != 0 && group->now_ms >= group->yield_again_ms &&
        group_transfer(group, group->now_ms, to) && group_is_last_resort(group, group->now_ms)) {
        group->yield_again_ms = group->now_ms + timeouts_ms(group, YIELD_RETRY);
    }
}

void group_yield_to_healthier(struct group *group, bool has_timed_out) {
    uint64_t since_ms =
        group->contact_ms > group->had_leader_ms ? group->contact_ms : group->had_leader_ms;
    if (group_role(group) == GROUP_LEADER) {
        group->had_leader_ms = group->now_ms;
        transfer_to_healthier(group);
    } else if (has_timed_out && group_role(group) == GROUP_FOLLOWER &&
               group->now_ms < since_ms + timeouts_ms(group, CAMPAIGN_DELAY * group->condition)) {
        libraft_skip_election(&group->raft, group->now_ms);
        group->leader_reported = 0;
        group->due.role = true;
    }
}

void group_observe_leader(struct group *group, uint64_t now_ms, uint64_t from,
                          const struct peer_message *message) {
    struct raft_wire wire;
    if (group_awaits_rebuild(group) && message->type == PEER_MESSAGE_APPEND &&
        raft_wire_decode(message->type, message->header, &wire) &&
        wire.term >= group->overheard.term) {
        group->overheard = (struct group_leadership){from, wire.term, wire.append.commit};
        group->contact_ms = now_ms;
    }
}

struct group_leadership group_leadership(const struct group *group, uint64_t now_ms) {
    if (group->started) {
        return (struct group_leadership){group_leader(group), group_term(group),
                                         group_commit_index(group)};
    }
    struct group_leadership known = group->overheard;
    known.leader = group_leader_is_silent(group, now_ms) ? 0 : known.leader;
    return known;
}
