/* One Raft group of this node: drives libraft's raft_step() and carries out what it asks for.
 *
 * Events (messages, finished disk writes, time, proposals) go in; each one is a raft_step() whose
 * effects are executed in one place, group_execute() in group.c, in this order: term and vote to
 * the log, entries to the log, messages to the peers. Messages wait until every term and vote
 * queued before them is durable.
 *
 * The group knows nothing of keys and values: entries are opaque payloads. It does no I/O of its
 * own: the log is raft/log/log.h, everything else goes through `struct group_port`.
 *
 * Sources: Ongaro's Raft dissertation; the event and update model of libraft 0.22. What bites when
 * driving it is written down in docs/replication.md.
 *
 * The group calls nobody back: what happened waits until its owner takes it, see group_take().
 *
 * Threads: loop thread only. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"
#include "base/shard_set.h"
#include "raft/log/log.h"
#include "raft/snapshot/snapshot_stream.h"
#include "raft/transport/peers.h"

struct group;

enum group_role { GROUP_FOLLOWER, GROUP_CANDIDATE, GROUP_LEADER };

/* A replica's view of cluster time: see node/replica/cluster_time.h. A leader's word in an append
 * has no wall clock, and is anchored or not sent at all. */
struct group_clock {
    uint64_t time_ms;
    uint64_t wall_ms;      /* what the time is by the node's wall clock */
    uint64_t host_wall_ms; /* that clock without any correction; 0 below feature level 5 */
    uint64_t age_max_ms;   /* a leader's word: sent at most so long ago; UINT64_MAX: not known */
    bool anchored;
};

struct group_port {
    void *data;
    /* Like peers_send(). */
    bool (*send)(void *data, uint64_t to, enum peer_priority priority,
                 const struct peer_message *message);
    /* Like peers_queued_bytes() and peers_bulk_queued(). */
    uint64_t (*queued_bytes)(void *data, uint64_t to);
    uint64_t (*bulk_queued)(void *data, uint64_t to, uint16_t group);
    /* This node's disk has no room for the group. */
    bool (*disk_low)(void *data, unsigned group);
    /* Counts entries of so many bytes as written. False: the disk has hardly room for what this
     * node has accepted already. May be NULL. */
    bool (*claim_room)(void *data, uint64_t bytes);
    /* Whether an entry only removes expired data, so that a full disk accepts it. May be NULL. */
    bool (*is_purge)(struct slice entry);
    /* This replica's cluster time, for the answer to a probe and for a leader's appends. */
    void (*clock)(void *data, unsigned group, struct group_clock *clock);
};

/* What happened to a group and concerns others. */
enum group_event_kind {
    GROUP_ROLE_CHANGED, /* role, leader or term */
    GROUP_INSTALLED,    /* group_install() finished: the log goes on behind the snapshot */
    GROUP_COMMITTED,    /* the commit index moved */
    GROUP_CLOCK_TOLD, /* `node`, a voter in this leader's term or the leader itself, told `clock` */
    GROUP_READS_CONFIRMED, /* see group_reads_confirmed() */
    GROUP_SNAPSHOT_NEEDED  /* `node`, a follower, needs entries that the log no longer has. Repeated
                              while that is so; ignore it while a snapshot is on its way */
};

struct group_event {
    enum group_event_kind kind;
    uint64_t node;
    struct group_clock clock;
};

struct group_options {
    unsigned number;
    uint64_t self;
    struct log *log;
    unsigned heartbeat_ms;
    unsigned election_ms;
    /* The group did not begin with a log that all voters have: so a replica that never had anything
     * may be a voter, and answers candidates. They know its data directory. */
    bool votes_blank;
    bool reads_only;           /* this node is a reader: see enum group_peer_role */
    struct log_position floor; /* see group_vacate() */
    uint64_t seed;             /* of the election timers' randomness */
    struct group_port port;
    /* It adds itself when anything happens to it. Until then, or until the time that group_tick()
     * has named, there is nothing to take, to flush or to tick. */
    struct shard_set *stirred;
};

/* A server of a configuration. */
struct group_server {
    uint64_t id;
    const char *address; /* "host:port" of its peer address */
    bool voter;
};

struct group *group_new(const struct group_options *options);
/* Frees the group. The log must be closed before: its completions refer to the group. */
void group_free(struct group *group);

/* Encoded configuration as it stands in CHANGE entries and in the state machine. */
struct payload *group_encode_config(const struct group_server *servers, unsigned n);
/* False when the bytes are not a configuration. */
bool group_config_is_valid(struct slice config);

/* What it says behind a server's id, for mem_free(); NULL: that is none of it. */
char *group_config_address(struct slice config, uint64_t id);

/* True when the log holds nothing for this group: it was never part of a cluster. */
bool group_is_blank(const struct group *group);
/* Writes the first entry, the cluster's initial configuration, which must be the same on every
 * node. For a blank group, before group_start(). `request` completes when it is durable. */
void group_bootstrap(struct group *group, struct payload *config, struct log_request *request);

/* This data directory comes, with nothing, to a shard that others have: before group_start(). What
 * it copies may name it as a voter, even as the only one, since an earlier node had its number.
 * That was for the earlier one to stand for election by: a joining replica does not stand, and
 * leaders do not make it a voter. It knows the present once it holds an entry that was committed in
 * the term of a leader it hears: that leader counts this directory, so all configurations that
 * meant the earlier one lie before its term. When that is noted durably, group_arrive() makes it a
 * member like others. */
void group_begin_joining(struct group *group);
bool group_is_joining(const struct group *group);
/* A joining replica that is ready for group_arrive(). */
bool group_knows_present(const struct group *group);
void group_arrive(struct group *group);
/* As a node last told this leader. */
bool group_peer_is_joining(const struct group *group, uint64_t node);

/* A reader copies the log and nothing else: whatever configurations say, it neither votes nor
 * stands for election nor confirms that somebody leads. It is joining for ever, so that no leader
 * makes it a voter. */
enum group_peer_role { GROUP_PEER_UNKNOWN, GROUP_PEER_VOTES, GROUP_PEER_READS };
/* As a node last told this leader; unknown: nothing in this process's life. */
enum group_peer_role group_peer_role(const struct group *group, uint64_t node);

/* A replica whose node is no member any more gives its log up. Others may still go by an old
 * configuration in which it votes, and those who committed entries with it count on it to refuse a
 * candidate that lacks them. So it keeps term and vote, and a *floor*: a committed entry that is no
 * older than the end of that log. Until its log has that entry again it is *refilling*: it votes
 * for no candidate whose log ends before the floor, does not stand, and is not made a voter.
 *
 * The floor must be durable before, and be in the options at each later start. The group is not
 * started from here on; `request` completes when the log is empty on the disk. */
void group_vacate(struct group *group, struct log_position floor, struct log_request *request);
/* Nothing is under way, and that is such an entry. */
bool group_may_vacate(const struct group *group, struct log_position floor);
bool group_is_refilling(const struct group *group);
/* Returns the group to its state before group_start(), and leaves the log unchanged. Returns false
 * while log I/O is in flight. */
bool group_reset(struct group *group);

/* The condition of a replica's state machine, from best to worst. Its log is intact in any case, so
 * it keeps storing entries and voting. An unhealthy replica campaigns only after better ones have
 * had their chance, and transfers leadership to a better one as soon as it can. */
enum group_condition {
    GROUP_HEALTHY,
    GROUP_CORRUPT, /* Some data is unreadable. */
    GROUP_HALTED   /* The state machine cannot run at all. */
};
void group_set_condition(struct group *group, uint64_t now_ms, enum group_condition condition);
/* Makes a halted follower decline further entries, until its condition changes. */
void group_decline_entries(struct group *group);
bool group_declines_entries(const struct group *group);
/* Whether the group cannot start before its state machine is rebuilt. Until then, it neither votes
 * nor stores entries, and it does not know its members. */
bool group_awaits_rebuild(const struct group *group);
/* Whether this unhealthy replica leads and no better one has taken over in time. */
bool group_is_last_resort(const struct group *group, uint64_t now_ms);

struct group_leadership {
    uint64_t leader; /* 0 if unknown */
    uint64_t term;
    uint64_t commit;
};
/* Also works for a halted replica whose group could not be started, from the leader's messages. */
struct group_leadership group_leadership(const struct group *group, uint64_t now_ms);

/* Starts from the log and from what the state machine has applied (index 0: nothing). Where the
 * state machine is ahead of the log (a snapshot was installed and the log's reset was lost in a
 * crash, or entries were applied that were not on this disk yet), the log is reset. ERROR_CORRUPT
 * when the two do not fit together. */
enum error_code group_start(struct group *group, uint64_t now_ms, uint64_t applied_index,
                            uint64_t applied_term, uint64_t config_index, struct slice config,
                            struct error *error);

/* Everything that had arrived by then was handed over. Others are silent only when that tells so: a
 * heartbeat may wait in a socket while this node is busy. Never called: group_tick()'s time. */
void group_heard_until(struct group *group, uint64_t ms);

/* Takes the next event; false when there is none. At the end of each loop iteration. */
bool group_take(struct group *group, uint64_t now_ms, struct group_event *event);

/* Time passed; returns when to call again (monotonic ms): at once when there are events to take. */
uint64_t group_tick(struct group *group, uint64_t now_ms);

/* A peer message of one of the kinds in raft/core/messages.h arrived. Takes over the attachments'
 * references. A malformed message is dropped and false is returned. */
bool group_receive(struct group *group, uint64_t now_ms, uint64_t from,
                   struct peer_message *message);

/* The link to or from `node` came up, so that what was lost before can be sent again. */
void group_link_up(struct group *group, uint64_t now_ms, uint64_t node);

/* `node` is known to be gone (its process ended): when it led, an election starts at once rather
 * than after the election timeout. Safe in any case: pre-vote asks the others first. */
void group_peer_gone(struct group *group, uint64_t now_ms, uint64_t node);

/* The group is new, and so are the other replicas in a moment: this one asks them at once, and
 * again and again for a while, until somebody leads. */
void group_stand_first(struct group *group, uint64_t now_ms);

/* Proposes command entries; takes own references. False when this node does not lead or is handing
 * leadership over: nothing was proposed. Otherwise *first is the index of the first one. */
bool group_propose(struct group *group, uint64_t now_ms, struct payload *const *payloads,
                   unsigned n, uint64_t *first);

/* Proposes a new configuration; it may differ from the present one by a single server. False when
 * this node does not lead, or when an earlier change or every entry of its term is not committed
 * yet: try again later. A leader does not take itself out: it hands its leadership over first. */
bool group_change(struct group *group, uint64_t now_ms, struct payload *config);
/* Servers of the present configuration; the addresses are valid until the next call that may change
 * it. Returns their number. */
unsigned group_servers(const struct group *group, struct group_server servers[LIMIT_NODES]);
/* True while a change of the configuration is not committed yet. */
bool group_is_changing(const struct group *group);

/* A linearizable read arrives at this leader: returns the round to wait for. The read
 * may be answered from group_commit() as of now, provided that an entry of this leader's term, or
 * all that it found in its log when it was elected, is committed by then. When role or term change
 * the read must be dropped: rounds of a later term prove nothing about it. */
uint64_t group_read(struct group *group);
/* Newest confirmed round. */
uint64_t group_reads_confirmed(const struct group *group);
/* Sends the probes of the next round, when reads wait for one. Called at the end of each loop
 * iteration. */
void group_flush_reads(struct group *group, uint64_t now_ms);
/* Asks all other voters for their clocks, which arrive as GROUP_CLOCK_TOLD. Leader only. */
void group_poll_clocks(struct group *group);

/* Hands leadership to `to`, or when 0 to the best follower among those that answer. False when that
 * is impossible now. */
bool group_transfer(struct group *group, uint64_t now_ms, uint64_t to);
/* Called repeatedly while the node stops. Transfers the leadership, and tells leaders not to choose
 * this node. Returns true once it does not lead, or all other voters are stopping too. */
bool group_prepare_stop(struct group *group, uint64_t now_ms);

/* The state machine durably holds everything up to `index`: the log may be cut, but for up to
 * `trailing` entries behind it that help slow followers. `config` is the configuration at `index`.
 */
void group_cut(struct group *group, uint64_t now_ms, uint64_t index, uint64_t config_index,
               struct slice config, unsigned trailing);

/* A received snapshot is ready to replace the state machine. False: it is not wanted (any more).
 * True: replace the state machine, then call group_install(); until then no entries arrive. */
bool group_offer_snapshot(struct group *group, uint64_t now_ms, uint64_t from,
                          const struct snapshot_info *info);
void group_install(struct group *group);

/* State. */
enum group_role group_role(const struct group *group);
uint64_t group_leader(const struct group *group); /* node id, 0 when unknown */
uint64_t group_term(const struct group *group);
uint64_t group_commit(const struct group *group);
uint64_t group_last(const struct group *group);
struct log_position group_last_position(const struct group *group);
/* Whether this replica would vote for a candidate whose log is recent enough. */
bool group_grants_votes(const struct group *group);
bool group_is_transferring(const struct group *group);
/* During the election of a planned leadership transfer, returns the node that is to win it.
 * Returns 0 at all other times, and when that election has failed or is overdue. */
uint64_t group_successor(const struct group *group, uint64_t now_ms);
bool group_is_installing(const struct group *group);
/* Index up to which `node` is known to hold this leader's log; 0 when unknown or not leader. */
uint64_t group_match(const struct group *group, uint64_t node);
/* Whether the follower responds to this leader and lags by less than an election timeout. */
bool group_is_caught_up(const struct group *group, uint64_t node, uint64_t now_ms);
/* Whether this leader and the voters that are caught up form a quorum. */
bool group_quorum_is_caught_up(const struct group *group, uint64_t now_ms);
/* Index up to which all followers hold this leader's log that have answered within some election
 * timeouts; UINT64_MAX: none is known to lack anything, or this node does not lead. */
uint64_t group_held_by_followers(const struct group *group);
/* Whether this follower has heard from no leader for two election timeouts. */
bool group_leader_is_silent(const struct group *group, uint64_t now_ms);
/* What a replica knows of how new its state is. */
struct group_contact {
    uint64_t at_ms;  /* a leader of the current term led then; or, as leader, a majority answered */
    uint64_t commit; /* the commit index at that time, or a later one */
};
/* False when no leader of the current term has answered to what this node sent it yet. */
bool group_contact(const struct group *group, struct group_contact *contact);
bool group_is_started(const struct group *group);
/* True unless a majority of voters, this node included, has reported a nearly full disk, or
 * group_needs_full_voter() holds. */
bool group_quorum_has_space(const struct group *group);
/* Whether this leader has no quorum without a follower whose disk is so full that it discards
 * entries. Such followers then use their last space, so the leader must refuse all writes. */
bool group_needs_full_voter(const struct group *group);
/* What the other node last said of its disk to this leader. */
enum group_space {
    GROUP_SPACE_UNKNOWN, /* it has not answered for an election timeout, or this node does not lead
                          */
    GROUP_SPACE_LOW,
    GROUP_SPACE_FINE
};
enum group_space group_peer_space(const struct group *group, uint64_t node);
/* Ids of the current voters; returns their number. */
unsigned group_voters(const struct group *group, uint64_t ids[LIMIT_NODES]);
uint64_t group_elections(const struct group *group); /* times this node became candidate */
