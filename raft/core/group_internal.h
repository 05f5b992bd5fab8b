/* Shared by the files of the consensus driver (group*.c) only. */
#pragma once

#include "base/list.h"
#include "raft/core/group.h"
#include "raft/core/libraft.h"
#include "raft/core/messages.h"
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
    GROUP_FRAME_BYTES = 1 << 20,    /* entries of one message, unless a single one is larger */
    GROUP_QUEUE_BYTES = 8 << 20,    /* stop feeding a peer's queue at this size */
    GROUP_NORMAL_BYTES = 64 * 1024, /* larger appends take the bulk priority */
    GROUP_NOTICE_MS = 3,            /* silence before a follower is told of a commit */
    GROUP_FAST_ELECTIONS = 2,       /* lost ones until timeouts are normal again */
    GROUP_PATIENCE = 10 /* election timeouts for which the log waits for a silent follower */
};

/* What one leader still has to send to one follower: the range of log entries that libraft decided
 * on, waiting for the disk or for room in the peer's queue. Decisions that follow on each other
 * become one range, so that a follower that was waited for gets few large messages. Zeroed: nothing
 * waits. */
struct append_queue {
    uint64_t start; /* index before the first entry that was asked for, to recognise repetitions */
    uint64_t prev;  /* index before the next entry to send */
    uint64_t n;     /* entries left */
};

void append_queue_clear(struct append_queue *queue);
bool append_queue_is_empty(const struct append_queue *queue);
/* Adds entries prev+1 .. prev+n, n > 0. They extend what waits when they follow on it, or when they
 * start where it did (libraft repeats itself while probing). Anything else means that libraft has
 * found another place to go on from: it replaces what waits. */
void append_queue_push(struct append_queue *queue, uint64_t prev, uint64_t n);
/* The first `n` entries that wait were sent. */
void append_queue_advance(struct append_queue *queue, uint64_t n);

/* Progress of sending to one follower. */
struct group_peer {
    struct group *group;
    uint64_t id;
    struct append_queue queue;
    bool reading;             /* a read from the log's files is under way for the front range */
    uint64_t read_term;       /* term in which that read began */
    uint64_t entries_sent_ms; /* when entries were last sent, 0: not in this term */
    uint64_t last_start;      /* index before the newest range that was sent */
    uint64_t handed_to;       /* newest index handed over for sending, 0: start anew */
    uint64_t heard_ms;        /* last answer in this leader's term, 0: none */
    uint64_t heard_sent_ms;   /* ... and when it was sent, by the peer's clock */
    uint64_t followed_ms;     /* when what it answered to was sent, by this node's clock */
    uint64_t told_ms;         /* when an append was last sent */
    uint64_t told_commit;     /* newest committed index that those sent cover */
    uint64_t promised;   /* index up to which it held this leader's log when its link came up */
    bool disk_low;       /* as the peer last reported */
    bool joining;        /* likewise */
    bool needs_snapshot; /* group_take() has yet to tell it */
    enum group_peer_role role;
    /* Lag is measured in rounds (dissertation 4.2.1). A round ends when the follower has stored
     * everything that was committed when the round began. */
    struct {
        uint64_t term;
        uint64_t index;
        uint64_t began_ms;
        uint64_t previous_ms; /* the duration of the previous round */
    } round;
    enum group_condition condition;
    struct group_clock clock; /* as it told it ... */
    uint64_t clock_noted_ms;  /* ... at this time; 0: that was taken */
};

/* Entries on their way to the disk. */
struct group_persist {
    struct log_request request;
    struct list_node link; /* group->persists, in log order */
    struct group *group;
    uint64_t last; /* 0: replaced meanwhile by entries at lower indexes */
};

/* A term and vote on their way to the disk. */
struct group_vote_write {
    struct log_request request;
    struct group *group;
};

/* Messages that wait for a term or vote to become durable. */
struct group_held {
    struct list_node link;
    struct raft_message message;
};

/* What group_take() has yet to tell, besides clocks. */
struct group_due {
    bool role;
    bool commit;
    bool reads;
    bool installed;
    unsigned snapshots; /* peers that need one */
};

struct group {
    struct group_options options;
    struct raft raft;
    bool started;
    bool joining; /* does not stand for election yet, see group_begin_joining() */
    bool knows_present;
    bool refilling; /* likewise, see group_vacate() */
    bool stepping;  /* raft_step() is not re-entrant */
    uint64_t now_ms;
    uint64_t heard_until_ms; /* see group_heard_until() */

    /* The entries that the step under way takes in: libraft hands back a part of this array. */
    struct raft_entry *step_entries;
    struct payload **step_payloads;

    unsigned votes_pending;
    struct list_node held;
    struct list_node persists;

    struct group_peer peers[LIMIT_NODES];
    unsigned n_peers;

    struct read_index reads;
    uint64_t reads_sent_ms; /* when the newest probes were sent ... */
    bool reads_asked_all;   /* ... to all voters, or to a majority */

    uint64_t commit_seen;    /* configurations up to here were fed back */
    uint64_t first_until_ms; /* see group_stand_first() */
    uint64_t first_again_ms;
    bool fast_election;      /* the election timeout is lowered */
    unsigned lost_elections; /* with short timeouts */
    uint64_t elections;
    uint64_t started_ms;
    uint64_t leader_sent_ms;   /* of the newest APPEND, by its sender's clock ... */
    uint64_t leader_sent_term; /* ... and its term */
    uint64_t contact_ms;
    uint64_t contact_term;        /* newest term whose leader was heard */
    struct group_contact contact; /* as follower; at_ms is 0 before the first */
    uint64_t contact_noted_term;  /* of `contact` */
    uint64_t leader_reported;     /* as GROUP_ROLE_CHANGED told it */

    struct {
        uint64_t node;
        uint64_t term; /* of the election that the transfer causes */
        uint64_t until_ms;
    } successor;

    enum group_condition condition;
    bool declines_entries;
    uint64_t had_leader_ms;  /* when this unhealthy replica last led, or became unhealthy */
    uint64_t yield_since_ms; /* when it began to look for a successor */
    uint64_t yield_again_ms; /* the earliest time for the next transfer */
    struct group_leadership overheard; /* at contact_ms, while the group is not started */

    bool installing;
    struct raft_snapshot_metadata install;
    struct log_request install_request;

    struct group_due due;
};

static inline void group_stir(const struct group *group) {
    shard_set_add(group->options.stirred, group->options.number);
}

static inline bool group_may_stand(const struct group *group) {
    return !group->joining && !group->refilling;
}

/* group.c */
void group_init(struct group *group, const struct group_options *options);
void group_step(struct group *group, struct raft_event *event);
struct group_peer *group_peer_of(struct group *group, uint64_t id);
/* Term and vote, in memory and on their way to the disk. */
void group_write_vote(struct group *group, uint64_t term, uint64_t voted_for);

/* Time as the caller has it, never backwards: libraft subtracts without looking. */
void group_set_now(struct group *group, uint64_t now_ms);
/* Lowers the election timeout while the leader is known to be gone. */
void group_set_fast_election(struct group *group, bool fast);

/* Returns the most up-to-date voter that responds and is in condition `worst` or better, or 0. */
uint64_t group_best_successor(const struct group *group, enum group_condition worst);

/* group_vacate.c */
/* The log has the floor, or a snapshot that ends at `covered` has. */
bool group_has_floor(const struct group *group, uint64_t covered);
/* Ends the refilling when that is so on the disk. */
void group_note_refilled(struct group *group);

/* group_condition.c */
/* Skips an election timeout, or starts a transfer, in favor of healthier replicas. */
void group_yield(struct group *group, bool has_timed_out);
void group_overhear(struct group *group, uint64_t now_ms, uint64_t from,
                    const struct peer_message *message);

/* group_state.c */
/* When a majority of voters, this leader included, was last known to follow, which is when the
 * messages were sent that they answered, not when the answers came; 0: not in this term. */
uint64_t group_majority_followed_ms(const struct group *group);

/* group_config.c */
/* Decodes into *config, which the caller closes or hands to libraft; empty when false. */
bool group_config_decode(struct slice bytes, struct raft_configuration *config);
/* This node votes by that configuration; `alone`: and nobody else does. */
bool group_self_votes(const struct group *group, struct slice config, bool alone);
/* Address of a server as the configuration has it; never NULL. */
const char *group_address_of(const struct group *group, uint64_t id);

/* group_send.c: raft messages to peer messages */
void group_send_message(struct group *group, const struct raft_message *message);
/* This leader's cluster time is known. */
bool group_has_open_clock(const struct group *group);
/* GROUP_SNAPSHOT_NEEDED for that follower. */
void group_note_snapshot_needed(struct group *group, uint64_t to);
void group_send_wire(struct group *group, uint64_t to, struct raft_wire *wire);
/* Sends what waits in the append queues, as far as the peers' queues have room. */
void group_pump(struct group *group);
void group_forget_sends(struct group *group);
void group_forget_peer(struct group_peer *peer);
/* Entries first .. first+n-1 were proposed: sends them where libraft would wait. */
void group_feed_idle(struct group *group, uint64_t first, uint64_t n);
/* Followers that hold what was committed since they heard last are told so, unless something was
 * just sent to them. Returns when to call again. */
uint64_t group_tell_commit(struct group *group, uint64_t next_ms);
/* The successor holds the whole log by now. */
void group_send_timeout_now(struct group *group, uint64_t to);
/* Records a leadership transfer for group_successor(). */
void group_expect_successor(struct group *group, uint64_t node, uint64_t term);
