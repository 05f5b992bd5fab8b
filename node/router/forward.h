/* Encodes the operations that a gateway forwards to a shard's leader, and their replies.
 * docs/replication.md explains why an operation is never lost or applied twice.
 *
 * FORWARD: u64 term, u64 series, u64 boot, u64 sequence, u8 flags, u64 bound (only with
 * FORWARD_SESSION or FORWARD_EVENTUAL), and the command. A large command is the only attachment.
 *
 * REPLY: u64 term, u64 series, u64 boot and u64 sequence as in the FORWARD, and u8 kind. Term and
 * series are 0 if the result of a write comes from the log. If bit 7 of the kind is set, a u64 log
 * index follows: that of the write's entry, or the last one that the read saw. Releases up to 0.1
 * send no index. If bit 6 is set, the u64 age of the state that was read follows, in milliseconds.
 * RESULT and FAILED end with the encoded result. BULK has the bytes of a large bulk result as its
 * only attachment. SCRIPT_TIME ends with the u32 CPU time in milliseconds. From feature level 7 on,
 * HELD ends with a u8 wait_reason.
 *
 * RECALL: u64 boot, u64 lowest sequence of interest, and a u8 that is 1 for the script route.
 *
 * RECALLED: the fields of RECALL, u64 since, u64 term (see struct outcomes_span), and the records
 * of outcomes.h, which are attached if they are large. */
#pragma once

#include "node/machine/codec/command.h"
#include "raft/transport/peers.h"

enum {
    PEER_MESSAGE_FORWARD = 16,
    PEER_MESSAGE_REPLY = 17,
    PEER_MESSAGE_DIGEST = 18,
    PEER_MESSAGE_CHANGE = 19,
    PEER_MESSAGE_HEALTH = 20,
    PEER_MESSAGE_LOAD = 21,
    PEER_MESSAGE_LEADERS = 22,
    PEER_MESSAGE_RECALL = 23,
    PEER_MESSAGE_RECALLED = 24,
    PEER_MESSAGE_FOLLOW = 25,
    PEER_MESSAGE_EVENTS = 26,
    PEER_MESSAGE_SPLITS = 27,
    PEER_MESSAGE_CENSUS = 29, /* see census.c */
    PEER_MESSAGE_CENSUS_REPLY = 30,
    PEER_MESSAGE_REBUILD = 31, /* see healer.c */
    PEER_MESSAGE_FENCES = 40,  /* these three: see docs/recovery.md */
    PEER_MESSAGE_SURVEY = 41,
    PEER_MESSAGE_INVENTORY = 42,
    PEER_MESSAGE_WORKING = 56,     /* u64 shard, at feature level 6: see router_timeouts.c */
    PEER_MESSAGE_PURGED = 48,      /* u64 applied index, at feature level 6: see shard_expiry.c */
    PEER_MESSAGE_SUBSCRIBERS = 70, /* at feature level 7: see subscriber_sync.c */
    PEER_MESSAGE_SUBSCRIBERS_ACK = 71,
    PEER_MESSAGE_FITNESS = 72, /* see node/cluster/fitness/message.h */
    PEER_MESSAGE_RESTORE = 28  /* only between nodes that were restored from the same backup */
};

enum {
    FORWARD_INLINE_MAX = 32 * 1024, /* larger commands and results travel as an attachment */
    FORWARD_NORMAL_MAX = 128 * 1024 /* larger commands take the bulk priority */
};

enum forward_flags {
    FORWARD_WRITE = 1,
    FORWARD_AFTER_WRITES = 2, /* a read that must see the writes forwarded before it */
    FORWARD_FENCE = 4,        /* a write without effect; `sequence` numbers the sender's fences */
    FORWARD_SCRIPT = 8,       /* runs an EVAL, or fences scripts; needs feature level 2 */
    /* A read whose `term` is the durable term of the sender's replica. Needs feature level 7. */
    FORWARD_CONFIRMS_TERM = 64,
    /* Reads from a gateway without a replica, which any replica can serve. */
    FORWARD_SESSION = 16,  /* `bound` is the index that the replica must have applied. */
    FORWARD_EVENTUAL = 32, /* `bound` is the maximum age of the state, or 0 for no limit. */
    FORWARD_RESERVE = 128  /* op.may_use_reserve; needs feature level 7 */
};

struct forward {
    uint64_t term;   /* The receiver refuses the operation unless it leads in this term. */
    uint64_t series; /* after one refusal the rest of a series is refused too, to keep order */
    uint64_t boot;
    uint64_t sequence;
    uint8_t flags;
    uint64_t bound;
    struct slice command;
    struct payload *holder; /* a borrowed payload that holds the command, or NULL */
};

enum forward_reply_kind {
    /* The operation's result, which is valid for every attempt. */
    FORWARD_REPLY_RESULT = 0,
    FORWARD_REPLY_BULK = 1,
    /* The attempt that `series` identifies had no effect. */
    FORWARD_REPLY_REFUSED = 2, /* The gateway resends it when a leader is ready. */
    FORWARD_REPLY_FAILED = 3,  /* The result is final: an error, or the reply of a script. */
    /* The attempt was accepted and waits: see script_lock.c. */
    FORWARD_REPLY_HELD = 4,
    /* A long script has run, and its result will follow. Needs feature level 6. */
    FORWARD_REPLY_SCRIPT_TIME = 5
};

struct forward_reply {
    uint64_t term;
    uint64_t series;
    uint64_t boot;
    uint64_t sequence;
    enum forward_reply_kind kind;
    uint32_t script_cpu_ms; /* for SCRIPT_TIME */
    uint8_t held_for;       /* for HELD; may be 0 */
    uint64_t index;         /* for RESULT and BULK; 0 if unknown */
    uint64_t age_ms;        /* for a read with FORWARD_EVENTUAL and a bound */
    struct result result;   /* owned; empty when REFUSED */
    /* If this is set, `result` is a shallow copy of it, and encoding may take its data. */
    struct result *owner;
};

/* Builds the peer message in `header` and `attachment`. The caller frees both, and the attachment
 * may stay NULL. The caller also chooses the priority, because forwarded operations must not
 * overtake each other. */
void forward_encode(const struct forward *forward, uint16_t shard, struct buffer *header,
                    struct payload **attachment, struct peer_message *message);
/* Slices point into the message. */
bool forward_decode(const struct peer_message *message, struct forward *forward);

/* Whether a reply can carry the result. */
bool forward_result_fits(const struct result *result);
/* Returns the priority to use. Replies may overtake each other. The result must fit. */
enum peer_priority forward_reply_encode(const struct forward_reply *reply, uint16_t shard,
                                        struct buffer *header, struct payload **attachment,
                                        struct peer_message *message);
/* Fills reply->result, which the caller frees. It may take the memory of a large attachment. */
bool forward_reply_decode(const struct peer_message *message, struct forward_reply *reply);

/* A request for the outcome of writes. Only the response uses the last three fields. */
struct forward_recall {
    uint64_t boot;
    uint64_t lowest;
    bool is_scripts;
    uint64_t since;
    uint64_t term;
    struct slice records;
};

/* `type` is PEER_MESSAGE_RECALL or PEER_MESSAGE_RECALLED. Returns the priority to use. */
enum peer_priority forward_recall_encode(const struct forward_recall *recall, uint8_t type,
                                         uint16_t shard, struct buffer *header,
                                         struct payload **attachment, struct peer_message *message);
/* The records point into the message, and are not validated. */
bool forward_recall_decode(const struct peer_message *message, struct forward_recall *recall);

/* Appends `body` to the header, or attaches it if it is large. Returns the priority to use if the
 * message needs no ordering. */
enum peer_priority forward_put_body(uint8_t type, uint16_t shard, struct slice body,
                                    struct buffer *header, struct payload **attachment,
                                    struct peer_message *message);
/* Extracts such a body. `reader` must be at the end of the header's fixed fields. */
bool forward_take_body(const struct peer_message *message, struct reader *reader,
                       struct slice *body);
