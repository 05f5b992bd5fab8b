/* One Raft group on this node. It drives libraft's raft_step() and executes the resulting effects.
 *
 * Each input (a message, a completed disk write, a timeout or a proposal) becomes one raft_step().
 * group_execute() then writes the term and vote, writes entries, and sends messages, in that order.
 * A message is held until all earlier term and vote writes are durable.
 *
 * Entries are opaque payloads. The group does I/O only through raft/log/log.h and `struct
 * group_port`. Instead of running callbacks, it queues events for group_take_event(). Event loop
 * only.
 *
 * The design follows Ongaro's Raft dissertation and the event model of libraft 0.22.
 * raft/README.md lists libraft's pitfalls. */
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

/* A replica's view of cluster time; see node/replica/cluster_time.h. A leader's APPEND carries no
 * wall clock, and carries the cluster time only if it is anchored. */
struct group_clock {
    uint64_t time_ms;
    uint64_t wall_ms;      /* the time according to the node's wall clock */
    uint64_t host_wall_ms; /* that clock without any correction; 0 below feature level 5 */
    uint64_t age_max_ms;   /* upper bound on the age of a leader's time, or UINT64_MAX */
    bool anchored;
};

struct group_port {
    void *data;
    /* Like peers_send(). */
    bool (*send)(void *data, uint64_t to, enum peer_priority priority,
                 const struct peer_message *message);
    /* Like peers_traffic_bytes() and peers_bulk_queued(). */
    uint64_t (*queued_bytes)(void *data, uint64_t to, enum peer_traffic traffic);
    uint64_t (*bulk_queued)(void *data, uint64_t to, uint16_t group);
    /* Returns true if this node lacks disk space for the group. */
    bool (*disk_low)(void *data, unsigned group);
    /* Reserves disk space for `bytes` of entries. Returns false if the remaining space is needed
     * for entries that were already accepted. May be NULL. */
    bool (*reserve_disk_space)(void *data, uint64_t bytes);
    /* Whether an entry only removes expired data, so that a full disk accepts it. May be NULL. */
    bool (*is_purge)(struct slice entry);
    /* Whether `node` should lead only if no other voter can. May be NULL. */
    bool (*peer_is_unfit)(void *data, uint64_t node);
    /* Like peers_revision(). May be NULL. */
    unsigned (*peer_revision)(void *data, uint64_t node);
    /* Reports this replica's cluster time, for probe replies and a leader's appends. */
    void (*clock)(void *data, unsigned group, struct group_clock *clock);
};

/* Events for the group's owner. */
enum group_event_kind {
    GROUP_ROLE_CHANGED,    /* the role, leader or term changed */
    GROUP_INSTALLED,       /* group_install() has finished */
    GROUP_COMMITTED,       /* the commit index moved */
    GROUP_CLOCK_REPORTED,  /* `node`, a voter or the leader of this term, reported `clock` */
    GROUP_READS_CONFIRMED, /* see group_reads_confirmed() */
    /* Follower `node` needs truncated entries. The event repeats, so ignore it while a snapshot is
     * being sent. */
    GROUP_SNAPSHOT_NEEDED,
    /* The link to `node` still delivers appends from before this node stepped down. They keep that
     * node from electing a successor, so the link should be replaced. */
    GROUP_LINK_BACKLOGGED,
    GROUP_CONFLICT, /* The log conflicts with that of `node` at `index`; see group_conflicts.c. */
    GROUP_DIVERGED  /* Likewise, but `node` is a leader with a quorum. The replica must stop. */
};

struct group_event {
    enum group_event_kind kind;
    uint64_t node;
    uint64_t index;
    struct group_clock clock;
};

struct group_options {
    unsigned number;
    uint64_t self;
    struct log *log;
    unsigned heartbeat_ms;
    unsigned election_ms;
    /* Lets an empty replica vote. Set it if the group's voters did not all start with a log, so
     * that an empty replica may be a voter. Candidates have verified its data directory. */
    bool may_vote_when_empty;
    bool reads_only;           /* this node is a read replica; see enum group_peer_role */
    struct log_position floor; /* see group_discard_log() */
    uint64_t seed;             /* seeds the randomized election timeouts */
    struct group_port port;
    /* The group adds its number to this set on any activity. Other groups need no
     * group_take_event(), group_flush_reads() or group_tick() until the time that group_tick()
     * returned. */
    struct shard_set *active_groups;
};

/* A member in a Raft configuration. */
struct group_server {
    uint64_t id;
    const char *address; /* "host:port" of its peer address */
    bool voter;
};

struct group *group_new(const struct group_options *options);
/* Frees the group. Close the log first, because its completions refer to the group. */
void group_free(struct group *group);

/* Encodes a configuration as it is stored in CHANGE entries and in the state machine. */
struct payload *group_encode_config(const struct group_server *servers, unsigned n);
/* False when the bytes are not a configuration. */
bool group_config_is_valid(struct slice config);

/* Returns a copy of the address of server `id`, which the caller frees with mem_free(). Returns
 * NULL if the configuration is invalid or has no such server. */
char *group_config_address(struct slice config, uint64_t id);

/* True when the log holds nothing for this group: it was never part of a cluster. */
bool group_is_blank(const struct group *group);
/* Writes the initial configuration, which must be identical on every node, as the first entry of a
 * blank group. Call it before group_start(). `request` completes when the entry is durable. */
void group_bootstrap(struct group *group, struct payload *config, struct log_request *request);

/* Marks an empty replica as joining an existing shard. Call it before group_start().
 *
 * The log that it copies may list its node ID as a voter, even as the only one, because an earlier
 * node had that ID. A joining replica therefore does not campaign, and leaders do not promote it.
 * Its configuration is known to be current once it has a committed entry from the term of a leader
 * that it hears from. That leader has accepted this data directory, so all configurations that
 * meant the earlier node precede its term. After recording this durably, the caller ends the
 * joining state with group_end_joining(). */
void group_begin_joining(struct group *group);
bool group_is_joining(const struct group *group);
/* Returns true if a joining replica is ready for group_end_joining(). */
bool group_has_current_config(const struct group *group);
void group_end_joining(struct group *group);
/* Returns whether `node` was joining in its last reply to this leader. */
bool group_peer_is_joining(const struct group *group, uint64_t node);

/* A read replica only copies the log. Regardless of the configuration, it never votes, campaigns or
 * confirms leadership. It always reports that it is joining, so that no leader promotes it. */
enum group_peer_role { GROUP_PEER_UNKNOWN, GROUP_PEER_MAY_VOTE, GROUP_PEER_READ_REPLICA };
/* Returns the role that `node` last reported, or GROUP_PEER_UNKNOWN if it has not replied to this
 * process. */
enum group_peer_role group_peer_role(const struct group *group, uint64_t node);

/* Discards the log of a replica that is no longer a member.
 *
 * Other nodes may still use an old configuration in which it votes, and safety requires it to
 * reject candidates that lack entries which it helped to commit. It therefore keeps its term, its
 * vote and a *floor*: a committed position at or after the end of the discarded log. It never votes
 * for a candidate whose log ends before the floor. Until its own log reaches the floor again, it is
 * *refilling*, and neither campaigns nor is promoted.
 *
 * The caller must persist the floor first, and pass it in the options at every later start. The
 * group returns to the unstarted state. `request` completes when the empty log is durable. */
void group_discard_log(struct group *group, struct log_position floor, struct log_request *request);
/* Returns true if this replica does not lead, has no log I/O in flight, and `floor` is recent
 * enough. */
bool group_may_discard_log(const struct group *group, struct log_position floor);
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

/* Starts the group from its log and the state machine's applied index, which is 0 for an empty
 * state. Resets the log if the state machine is ahead of it. That happens if a crash lost the reset
 * after a snapshot, or if entries were applied before they were durable locally. Fails with
 * ERROR_CORRUPT if the log and the state machine are inconsistent. */
enum error_code group_start(struct group *group, uint64_t now_ms, uint64_t applied_index,
                            uint64_t applied_term, uint64_t config_index, struct slice config,
                            struct error *error);

/* Declares that all messages that arrived by `ms` have been delivered. Peer timeouts use this time,
 * because a heartbeat may be waiting in a socket while this node is busy. If it is never called,
 * they use the time of group_tick(). */
void group_set_received_until(struct group *group, uint64_t ms);

/* Takes the next event, or returns false. Call it at the end of each loop iteration. */
bool group_take_event(struct group *group, uint64_t now_ms, struct group_event *event);

/* Handles timeouts. Returns the monotonic time of the next call, which is `now_ms` if events are
 * pending. */
uint64_t group_tick(struct group *group, uint64_t now_ms);

/* Handles a message from raft/core/messages.h and takes ownership of its attachments. Returns false
 * if it is malformed. */
bool group_receive(struct group *group, uint64_t now_ms, uint64_t from,
                   struct peer_message *message);

/* Reports a new link to or from `node`, so that lost messages are sent again. */
void group_link_up(struct group *group, uint64_t now_ms, uint64_t node);

/* Reports that the process of `node` has exited. If it was the leader, the election timeout is
 * shortened. A false report is harmless because of pre-vote. */
void group_peer_gone(struct group *group, uint64_t now_ms, uint64_t node);

/* Campaigns immediately in a new group whose other replicas are about to start. Retries for two
 * election timeouts, or until there is a leader. */
void group_campaign_at_start(struct group *group, uint64_t now_ms);

/* Proposes command entries, takes references to the payloads, and sets *first to the first index.
 * Returns false and proposes nothing if this node is not the leader or is transferring
 * leadership. */
bool group_propose(struct group *group, uint64_t now_ms, struct payload *const *payloads,
                   unsigned n, uint64_t *first);

/* Proposes a configuration that differs from the current one by at most one server. Returns false
 * if this node is not the leader, another change is uncommitted, or no entry of its term is
 * committed yet. A leader cannot remove itself, and must transfer leadership first. */
bool group_propose_config(struct group *group, uint64_t now_ms, struct payload *config);
/* Lists the servers of the current configuration and returns their number. The addresses are valid
 * until the next call that may change the configuration. */
unsigned group_servers(const struct group *group, struct group_server servers[LIMIT_NODES]);
/* True while a change of the configuration is not committed yet. */
bool group_has_pending_config(const struct group *group);

/* Registers a linearizable read on the leader, and returns the probe round that must be confirmed
 * first. The read may use the current group_commit_index(), provided that an entry of this term, or
 * the whole log that the leader had when elected, is committed by then. If the role or term
 * changes, the caller must drop the read, because rounds of a later term do not validate it. */
uint64_t group_request_read_index(struct group *group);
/* Whether this replica may vouch that group_term() is the highest term in which it has voted. */
bool group_may_confirm_term(const struct group *group);
/* Replaces the round for one read, if `node` has confirmed this leader's term since that read began
 * and the two are a quorum. Returns true in that case, and reports GROUP_READS_CONFIRMED. */
bool group_confirm_read(struct group *group, uint64_t node);
/* Newest confirmed round. */
uint64_t group_reads_confirmed(const struct group *group);
/* Sends the probes of the next round, when reads wait for one. Called at the end of each loop
 * iteration. */
void group_flush_reads(struct group *group, uint64_t now_ms);
/* Asks all other voters for their clocks, which arrive as GROUP_CLOCK_REPORTED. Leader only. */
void group_poll_clocks(struct group *group);

/* Transfers leadership to `to`, or to the best responsive follower if `to` is 0. Returns false if a
 * transfer cannot start now. */
bool group_transfer(struct group *group, uint64_t now_ms, uint64_t to);
/* Called repeatedly while the node stops. Transfers the leadership, and tells leaders not to choose
 * this node. Returns true once it does not lead, or all other voters are stopping too. */
bool group_prepare_stop(struct group *group, uint64_t now_ms);

/* Truncates the log once the state machine is durable up to `index`. Keeps up to `trailing` of
 * those entries for slow followers. `config` is the configuration at `index`. */
void group_compact_log(struct group *group, uint64_t now_ms, uint64_t index, uint64_t config_index,
                       struct slice config, unsigned trailing);

/* Offers a received snapshot to Raft, and returns false if it is not needed. Otherwise the caller
 * must replace the state machine and call group_install(). No entries are accepted in between. */
bool group_offer_snapshot(struct group *group, uint64_t now_ms, uint64_t from,
                          const struct snapshot_info *info);
void group_install(struct group *group);

/* State. */
enum group_role group_role(const struct group *group);
uint64_t group_leader(const struct group *group); /* node id, 0 when unknown */
uint64_t group_term(const struct group *group);
uint64_t group_commit_index(const struct group *group);
uint64_t group_last_index(const struct group *group);
struct log_position group_last_position(const struct group *group);
/* Whether this replica would vote for a candidate whose log is recent enough. */
bool group_grants_votes(const struct group *group);
bool group_is_transferring(const struct group *group);
/* During the election of a planned leadership transfer, returns the node that is to win it.
 * Returns 0 at all other times, and when that election has failed or is overdue. */
uint64_t group_successor(const struct group *group, uint64_t now_ms);
bool group_is_installing(const struct group *group);
/* Index up to which `node` is known to hold this leader's log; 0 when unknown or not leader. */
uint64_t group_match_index(const struct group *group, uint64_t node);
/* Whether the follower responds to this leader and lags by less than an election timeout. */
bool group_is_caught_up(const struct group *group, uint64_t node, uint64_t now_ms);
/* Reports the progress of the state machine. Call this periodically. */
void group_set_applied(struct group *group, uint64_t index);
/* Whether the follower's state machine is an election timeout behind. Its log may be complete, but
 * as the leader it could serve nothing until it had applied that log. */
bool group_peer_lags(const struct group *group, uint64_t node);
/* Whether this leader and the voters that are caught up form a quorum. */
bool group_quorum_is_caught_up(const struct group *group, uint64_t now_ms);
/* Returns the lowest match index among followers that have replied recently. Returns UINT64_MAX if
 * there is none or this node is not the leader. */
uint64_t group_min_follower_match(const struct group *group);
/* Whether this follower has heard from no leader for two election timeouts. */
bool group_leader_is_silent(const struct group *group, uint64_t now_ms);
/* A bound on a replica's staleness. */
struct group_contact {
    uint64_t at_ms;  /* the latest time at which the current leader is known to have had a quorum */
    uint64_t commit; /* the commit index at that time, or a later one */
    /* The leader's cluster time was at most this then. It is 0 if the leader had none yet. */
    uint64_t time_max_ms;
};
/* Returns false if no round trip has confirmed the current term's leader yet. */
bool group_contact(const struct group *group, struct group_contact *contact);
bool group_is_started(const struct group *group);
/* True unless a majority of voters, this node included, has reported a nearly full disk, or
 * group_needs_full_voter() holds. */
bool group_quorum_has_space(const struct group *group);
/* Whether this leader has no quorum without a follower whose disk is so full that it discards
 * entries. Such followers then use their last space, so the leader must refuse all writes. */
bool group_needs_full_voter(const struct group *group);
/* The disk state that a follower last reported to this leader. */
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
