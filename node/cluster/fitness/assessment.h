/* Judges this node's fitness to lead, and records what its peers say about their own. Pure.
 *
 * A problem is first a *symptom*, and becomes a *fault* if it lasts. A successor that has a symptom
 * of the leader's fault counts as having that fault. Nodes with the same problem therefore never
 * pass a shard to each other, even if one of them notices the problem later.
 *
 * The start of a stall or of missing links is a *relapse*, and so is a pause in which the node did
 * not hear most of its peers. A *probation* follows, which doubles with each relapse. */
#pragma once

#include "node/cluster/fitness/message.h"

enum {
    FITNESS_MESSAGE_MS = 200,
    /* Durations that depend on the environment are multiples of a unit, which is the election
     * timeout but at least this long. */
    FITNESS_UNIT_MIN_MS = 500,
    FITNESS_SYMPTOM_UNITS = 2,
    FITNESS_FAULT_UNITS = 6,
    /* A symptom is remembered for this long. Otherwise two disks that hover around their limits
     * would pass a shard back and forth. */
    FITNESS_MEMORY_MS = 10000,
    FITNESS_PROBATION_MS = 10000,
    FITNESS_PROBATION_MAX_MS = 300000,
    FITNESS_FORGET_MS = 300000, /* Relapses are forgotten this long after the probation. */
    FITNESS_RECENT_MS = 120000, /* Only these relapses can make a node unstable. */
    FITNESS_RECENT_RELAPSES_MAX = 40,
    FITNESS_UNSTABLE_RELAPSES = 3,
    FITNESS_UNSTABLE_MS = 20000,
    /* An idle log counts as slow for this long after a slow write. This outlasts the instability
     * that such writes cause, which would otherwise start an election when the clients pause. */
    FITNESS_SLOW_LOG_MS = FITNESS_UNSTABLE_MS + FITNESS_MEMORY_MS,
    FITNESS_FAULT_KINDS = 6
};

struct assessed_peer {
    uint64_t id; /* 0: the slot is free */
    struct fitness_message latest;
    uint64_t heard_ms;
    uint64_t resumed_ms; /* when its last silence ended */
    uint64_t missed_ms;  /* when this node last found that it had missed messages, or 0 */
};

struct assessment {
    uint64_t self;
    uint64_t unit_ms;
    uint64_t started_ms;
    uint64_t now_ms;
    /* The members that can hold data and vote. Only links between them count. */
    unsigned n_members;
    uint64_t members[LIMIT_NODES];
    struct assessed_peer peers[LIMIT_NODES];

    unsigned faults;
    unsigned current_symptoms;
    uint64_t symptom_until_ms[FITNESS_FAULT_KINDS];
    uint64_t log_batches;
    uint64_t log_wait_ms;        /* how long the log has been writing without finishing a batch */
    uint64_t log_grace_ms;       /* the part of that time which the size of the batch explains */
    uint64_t longest_wait_ms[2]; /* in this period of FITNESS_MEMORY_MS, and in the previous one */
    uint64_t slow_log_until_ms;  /* 0 after a quick write */
    uint64_t stall_ms;           /* log_wait_ms when FITNESS_DISK_STALLED last held */
    uint64_t stall_until_ms;     /* That stall is reported until then, or until a quick write. */
    uint64_t missing_links_ms;
    unsigned relapses;
    uint64_t relapsed_ms[FITNESS_RECENT_RELAPSES_MAX]; /* newest first; 0 for none */
    uint64_t last_fault_ms; /* the last moment of a relapse, or of the fault that began with it */
    uint64_t probation_until_ms;
    uint64_t sent_ms;
};

struct assessment_input {
    uint64_t now_ms;
    uint64_t elapsed_ms; /* since the previous update, without pauses of this process */
    uint64_t log_batches;
    uint64_t latest_batch_ms;
    uint64_t latest_batch_bytes;
    uint64_t log_queued_bytes;
    bool log_lacks_space;
    bool is_disk_low;
    bool has_diverged;
};

void assessment_init(struct assessment *assessment, uint64_t self, uint64_t election_ms,
                     uint64_t now_ms);
void assessment_update(struct assessment *assessment, const struct assessment_input *input);
/* Records a relapse that the inputs do not show. */
void assessment_note_relapse(struct assessment *assessment);
/* Makes the probation last at least until the given time. */
void assessment_extend_probation(struct assessment *assessment, uint64_t until_ms);
/* Returns the length of the disk's current stall, or of a recent one if the disk is still slow. A
 * disk that stalls in every write has the fault only near the end of each. */
uint64_t assessment_stall_ms(const struct assessment *assessment);
/* Returns how much longer FITNESS_UNSTABLE lasts without another relapse. */
uint64_t assessment_unstable_ms(const struct assessment *assessment);

bool assessment_message_is_due(const struct assessment *assessment);
void assessment_take_message(struct assessment *assessment, struct fitness_message *message);
void assessment_receive(struct assessment *assessment, uint64_t from,
                        const struct fitness_message *message, uint64_t now_ms);
/* Forgets a peer that runs a release which sends no such messages. */
void assessment_forget(struct assessment *assessment, uint64_t node);

/* The remaining functions consider a peer fit if it has never sent a message. */

unsigned assessment_peer_faults(const struct assessment *assessment, uint64_t node);
/* Returns the peer's faults, and those of `own_faults` that it would probably have too. */
unsigned assessment_successor_faults(const struct assessment *assessment, uint64_t node,
                                     unsigned own_faults);
/* Whether the node, which may be this one, would probably store a vote only after the candidate has
 * given up. Unlike a fault, this persists between the writes of a disk that is always slow. */
bool assessment_votes_slowly(const struct assessment *assessment, uint64_t node);
/* Whether the peer may be given a shard merely to balance the load. */
bool assessment_peer_may_lead(const struct assessment *assessment, uint64_t node,
                              bool waives_probation);
/* Whether the peer reports a working link to `other`. Returns `if_unknown` if either of them may
 * run a release that sends no such messages. */
bool assessment_peer_reaches(const struct assessment *assessment, uint64_t node, uint64_t other,
                             bool if_unknown);
