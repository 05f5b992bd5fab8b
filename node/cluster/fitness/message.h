/* The message in which a node tells its peers how fit it is to lead. Pure.
 *
 * PEER_MESSAGE_FITNESS: u8 faults, u8 symptoms, u8 flags (1 has a symptom now, 2 on probation,
 * 4 votes slowly), u8 recent relapses, u64 longest_wait_ms, u64 uptime_ms, u64 interval_ms, u8 n,
 * and n times { u32 node, u8 is_mutual }. A receiver ignores further flags and bytes. */
#pragma once

#include "base/bytes.h"
#include "base/limits.h"

/* A higher bit is a worse fault, so two sets of faults compare as numbers. */
enum fitness_fault {
    FITNESS_UNSTABLE = 1,      /* The node relapses much more often than its peers. */
    FITNESS_MISSING_LINKS = 2, /* A peer has working links to more members than this node. */
    FITNESS_DISK_LOW = 4,
    FITNESS_APPLY_STALLED = 8, /* This fault concerns one shard, at its leader. */
    FITNESS_DISK_STALLED = 16,
    FITNESS_DIVERGED = 32 /* A quorum has another digest than a replica of the node. */
};

struct fitness_link {
    uint32_t node;  /* The sender hears this node. */
    bool is_mutual; /* That node also hears the sender. */
};

struct fitness_message {
    uint8_t faults;
    uint8_t symptoms; /* includes the faults, and the recent signs of one */
    bool has_symptom_now;
    bool is_on_probation;
    bool votes_slowly; /* see assessment_votes_slowly() */
    uint8_t recent_relapses;
    uint64_t longest_wait_ms; /* of the recent writes to the log */
    uint64_t uptime_ms;
    uint64_t interval_ms; /* since the sender's previous message */
    unsigned n_links;
    struct fitness_link links[LIMIT_NODES];
};

void fitness_message_encode(const struct fitness_message *message, struct buffer *out);
bool fitness_message_decode(struct slice bytes, struct fitness_message *message);
/* Returns NULL unless the sender hears `node`. */
const struct fitness_link *fitness_message_link(const struct fitness_message *message,
                                                uint64_t node);
