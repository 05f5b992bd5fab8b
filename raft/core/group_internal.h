/* Shared by the files of the consensus driver (group*.c) only. */
#pragma once

#include "base/list.h"
#include "raft/core/group.h"
#include "raft/core/libraft.h"
#include "raft/core/messages.h"
#include "raft/core/read_audit.h"
#include "raft/core/read_index.h"

/* libraft defines these without parentheses. */
#define UPDATE_VOTE ((RAFT_UPDATE_CURRENT_TERM) | (RAFT_UPDATE_VOTED_FOR))
#define UPDATE_ENTRIES (RAFT_UPDATE_ENTRIES)
#define UPDATE_SNAPSHOT (RAFT_UPDATE_SNAPSHOT)
#define UPDATE_MESSAGES (RAFT_UPDATE_MESSAGES)
#define UPDATE_STATE (RAFT_UPDATE_STATE)
#define UPDATE_COMMIT (RAFT_UPDATE_COMMIT_INDEX)

enum {
    GROUP_INFLIGHT_ENTRIES = 1024,  /* unacknowledged entries per follower */
    GROUP_FRAME_BYTES = 1 << 20,    /* payload limit per message; a single entry may exceed it */
    GROUP_QUEUE_BYTES = 8 << 20,    /* Large appends wait while more entries are queued. */
    GROUP_NORMAL_BYTES = 64 * 1024, /* larger appends take the bulk priority */
    GROUP_COMMIT_NOTICE_MS = 3,     /* idle time before a commit is announced separately */
    GROUP_HELD_MESSAGES = 256,      /* messages that wait for a term or vote to become durable */
    GROUP_FAST_ELECTIONS = 2,       /* failed elections before the normal timeout is restored */
    /* Election timeouts for which entries are retained for an unresponsive follower. */
    GROUP_RETENTION_TIMEOUTS = 10
};

/* The range of entries that a leader still has to send to a follower, while it waits for a disk
 * read or for space in the send queue. Consecutive requests from libraft are merged, so that a
 * delayed follower gets a few large messages. A zeroed queue is empty. */
struct append_queue {
    uint64_t start; /* initial value of `prev`, to detect repeated requests */
    uint64_t prev;  /* index before the next entry to send */
    uint64_t n;     /* entries left */
};

void append_queue_clear(struct append_queue *queue);
bool append_queue_is_empty(const struct append_queue *queue);
/* Queues entries prev+1 .. prev+n, where n > 0. They extend the queued range if they follow it or
 * have the same start, as when libraft repeats a probe. Otherwise libraft has chosen a new
 * position, and they replace the range. */
void append_queue_push(struct append_queue *queue, uint64_t prev, uint64_t n);
/* Removes the first `n` entries after they were sent. */
void append_queue_advance(struct append_queue *queue, uint64_t n);

/* A conflict between the logs of a leader and a follower; see group_conflicts.c. */
struct group_conflict {
    uint64_t term; /* of the leader, or 0 for no conflict */
    uint64_t index;
};

/* Progress of sending to one follower. */
struct group_peer {
    struct group *group;
    uint64_t id;
    struct append_queue queue;
    bool reading;              /* a disk read for the queued range is in flight */
    uint64_t read_term;        /* term in which that read began */
    uint64_t entries_sent_ms;  /* when entries were last sent, 0: not in this term */
    uint64_t last_start;       /* index before the newest range that was sent */
    uint64_t queued_index;     /* last index queued for sending, or 0 after a reset */
    uint64_t heard_ms;         /* when its last reply in this term arrived, or 0 */
    uint64_t heard_sent_ms;    /* when that reply was sent, by the peer's clock */
    uint64_t followed_ms;      /* local send time of the last APPEND that it acknowledged */
    uint64_t matched_ms;       /* likewise, for the last one that confirmed the commit index */
    uint64_t append_sent_ms;   /* when an append was last sent */
    uint64_t sent_commit;      /* highest commit index conveyed to it */
    uint64_t match_at_connect; /* its match index when its link came up */
    bool disk_low;             /* as the peer last reported */
    bool disk_full;            /* as the peer last reported */
    bool stopping;             /* as the peer last reported */
    bool lags;                 /* as the peer last reported */
    bool joining;              /* as the peer last reported */
    uint64_t connected_ms;     /* when the link to it last came up */
    uint64_t backlog_seen_ms;  /* when it first answered an old append after a step-down */
    bool needs_snapshot;       /* a GROUP_SNAPSHOT_NEEDED event is pending */
    enum group_peer_role role;
    /* Lag is measured in rounds (dissertation 4.2.1). A round ends when the follower has stored
     * everything that was committed when the round began. */
    struct {
        uint64_t term;
        uint64_t index;
        uint64_t began_ms;
        uint64_t previous_ms; /* the duration of the previous round */
    } round;
    struct group_conflict conflict;
    uint64_t conflict_ms; /* when this leader learned of the conflict */
    enum group_condition condition;
    struct group_clock clock; /* the peer's last reported clock */
    uint64_t clock_noted_ms;  /* when `clock` arrived; 0 once group_take_event() has returned it */
};

/* A pending log write of entries. */
struct group_persist {
    struct log_request request;
    struct list_node link; /* group->persists, in log order */
    struct group *group;
    uint64_t last; /* last index of the write that is still valid, or 0 */
};

/* A pending log write of the term and vote. */
struct group_vote_write {
    struct log_request request;
    struct group *group;
};

/* Messages that wait for a term or vote to become durable. */
struct group_held_message {
    struct list_node link;
    struct raft_message message;
};

/* Pending events for group_take_event(), other than clock reports. */
struct group_pending_events {
    bool role;
    bool commit;
    bool reads;
    bool installed;
    unsigned snapshots;          /* number of peers that need a snapshot */
    uint64_t backlogged;         /* the node of a GROUP_LINK_BACKLOGGED event, or 0 */
    struct group_event conflict; /* none if its node is 0 */
};

struct group {
    struct group_options options;
    struct raft raft;
    bool started;
    bool joining; /* must not campaign; see group_begin_joining() */
    bool is_config_current;
    bool refilling; /* must not campaign; see group_discard_log() */
    bool stopping;  /* see group_prepare_stop() */
    /* The lag of a follower's state machine, which is measured in rounds like that of a log. */
    struct {
        uint64_t index;       /* see group_set_applied() */
        uint64_t round_index; /* the leader's commit index at round_ms */
        uint64_t round_ms;
        uint64_t current_ms; /* Everything that was committed by then is applied. */
    } applying;
    bool stepping; /* raft_step() is not re-entrant */
    uint64_t now_ms;
    uint64_t heard_until_ms; /* see group_set_received_until() */

    /* The input entries of the current step. libraft's update points into this array. */
    struct raft_entry *step_entries;
    struct payload **step_payloads;
    /* While a commit notice is processed, the index that its sender knows to be stored; else 0. */
    uint64_t step_known_match;

    unsigned votes_pending;
    struct list_node held;
    unsigned n_held;
    struct list_node persists;

    struct group_peer peers[LIMIT_NODES];
    unsigned n_peers;

    struct read_index reads;
    struct read_audit read_audit;
    uint64_t
        reads_sent_ms; /* when the oldest round in flight was sent, resent, or became the oldest */
    bool has_probed_all_voters; /* they went to all voters instead of only a quorum */

    uint64_t commit_seen;       /* configurations up to this index were reported to libraft */
    uint64_t campaign_until_ms; /* see group_campaign_at_start() */
    uint64_t campaign_again_ms;
    bool fast_election;      /* the election timeout is lowered */
    unsigned lost_elections; /* elections lost with the shortened timeout */
    uint64_t elections;
    uint64_t started_ms;
    uint64_t role_since_ms;
    uint64_t leader_sent_ms;   /* send time of the last APPEND, by the leader's clock */
    uint64_t leader_sent_term; /* term of that APPEND */
    uint64_t contact_ms;
    uint64_t contact_term;        /* newest term whose leader was heard */
    struct group_contact contact; /* as a follower; at_ms is 0 until the first contact */
    uint64_t contact_noted_term;  /* the term in which `contact` was recorded */
    uint64_t leader_reported;     /* the leader as of the last GROUP_ROLE_CHANGED */

    struct {
        uint64_t node;
        uint64_t term; /* of the election that the transfer causes */
        uint64_t until_ms;
    } successor;

    uint64_t refused_leader; /* Its log conflicts with this one. */
    struct group_conflict refusal;

    enum group_condition condition;
    bool declines_entries;
    uint64_t had_leader_ms;  /* when this unhealthy replica last led, or became unhealthy */
    uint64_t yield_since_ms; /* when it began to look for a successor */
    uint64_t yield_again_ms; /* the earliest time for the next transfer */
    struct group_leadership overheard; /* at contact_ms, while the group is not started */

    bool installing;
    struct raft_snapshot_metadata install;
    struct log_request install_request;

    struct group_pending_events due;
};

static inline void group_mark_dirty(const struct group *group) {
    shard_set_add(group->options.active_groups, group->options.number);
}

static inline bool group_may_campaign(const struct group *group) {
    return !group->joining && !group->refilling;
}

/* Counts entries of this size as written, unless the log or the disk is full. */
static inline bool group_reserve_space(const struct group *group, uint64_t bytes) {
    const struct group_port *port = &group->options.port;
    return log_has_space(group->options.log) &&
           (port->reserve_disk_space == NULL || port->reserve_disk_space(port->data, bytes));
}

/* group.c */
void group_init(struct group *group, const struct group_options *options);
void group_step(struct group *group, struct raft_event *event);
struct group_peer *group_peer_of(struct group *group, uint64_t id);
/* Queues a log write of the term and vote. Messages are held until it completes. */
void group_write_vote(struct group *group, uint64_t term, uint64_t voted_for);

/* Advances the group's time. It never goes backwards, because libraft's subtractions would
 * underflow. */
void group_set_now(struct group *group, uint64_t now_ms);
/* Lowers the election timeout while the leader is known to be gone. */
void group_set_fast_election(struct group *group, bool fast);

/* Returns the most up-to-date voter that responds and is in condition `worst` or better, or 0. */
uint64_t group_best_successor(const struct group *group, enum group_condition worst);

/* group_vacate.c */
/* Returns true if the log, or a snapshot up to index `covered`, contains the floor entry. */
bool group_has_floor(const struct group *group, uint64_t covered);
/* Ends the refilling state once the floor entry is durable. */
void group_note_refilled(struct group *group);

/* group_condition.c */
/* Skips an election timeout, or starts a transfer, in favor of healthier replicas. */
void group_yield_to_healthier(struct group *group, bool has_timed_out);
void group_observe_leader(struct group *group, uint64_t now_ms, uint64_t from,
                          const struct peer_message *message);

/* group_conflicts.c */
/* Returns the entry that the receiver of this message should compare with its own. */
struct raft_entry_id group_reference_for(const struct group *group, uint64_t to,
                                         const struct raft_wire *wire);
/* Checks an APPEND that is not from an earlier term, and answers it if it is refused. */
bool group_refuses_append(struct group *group, uint64_t from, const struct raft_wire *wire,
                          const struct peer_message *message);
/* Checks a message of any other type. */
bool group_ignores_for_conflict(struct group *group, uint64_t from, const struct raft_wire *wire);
void group_receive_conflict(struct group *group, uint64_t from, const struct raft_wire *wire);
void group_report_conflict(struct group *group, uint64_t node, uint64_t index);
/* Such a follower gets group_announce_conflict() instead of entries and heartbeats. */
bool group_has_conflict_with(const struct group *group, const struct group_peer *peer);
void group_announce_conflict(struct group *group, const struct group_peer *peer);

/* group_state.c */
/* Returns the last time at which a quorum was known to follow this leader, or 0 if there is none in
 * this term. It uses the send times of the acknowledged messages, not the arrival times of the
 * replies. */
uint64_t group_quorum_acked_ms(const struct group *group);

/* group_config.c */
/* Decodes into *config, which the caller must close or pass to libraft. On failure, returns false
 * and leaves it empty. */
bool group_config_decode(struct slice bytes, struct raft_configuration *config);
/* Whether the node is a voter in the newest configuration. */
bool group_is_voter(const struct group *group, uint64_t id);
/* Returns true if this node is a voter in `config`. With `alone`, it must be the only voter. */
bool group_self_votes(const struct group *group, struct slice config, bool alone);
/* Returns a server's address in the current configuration, or "unknown". */
const char *group_address_of(const struct group *group, uint64_t id);

/* group_send.c: raft messages to peer messages */
void group_send_message(struct group *group, const struct raft_message *message);
/* Returns true once this leader's cluster time is anchored. */
bool group_has_open_clock(const struct group *group);
/* Queues a GROUP_SNAPSHOT_NEEDED event for the follower. */
void group_note_snapshot_needed(struct group *group, uint64_t to);
void group_send_wire(struct group *group, uint64_t to, struct raft_wire *wire);
/* Sends queued entries while the transport's queues have space. */
void group_send_queued_entries(struct group *group);
void group_forget_sends(struct group *group);
void group_forget_peer(struct group_peer *peer);
/* Sends newly proposed entries to followers for which libraft would wait until the next
 * heartbeat. */
void group_send_to_idle_followers(struct group *group, uint64_t first, uint64_t n);
/* Sends the commit index to followers that store newly committed entries, unless they were just
 * sent an APPEND. Returns the time of the next call, at most `next_ms`. */
uint64_t group_announce_commit(struct group *group, uint64_t next_ms);
/* Tells the target of a leadership transfer to campaign, once it has the whole log. */
void group_send_timeout_now(struct group *group, uint64_t to);
/* Records a leadership transfer for group_successor(). */
void group_expect_successor(struct group *group, uint64_t node, uint64_t term);
