/* Operations that travel from the node a client talks to, to the shard's leader, and their answers.
 * Pure: encoding only. docs/replication.md tells why an operation is never lost and never done
 * twice.
 *
 *   FORWARD  u64 term, u64 stream, u64 boot, u64 sequence, u8 flags, with FORWARD_SESSION or
 *            FORWARD_EVENTUAL u64 bound, then the command, or the command as the only attachment
 *            when it is large
 *   REPLY    u64 term, u64 stream, u64 boot, u64 sequence (as in the FORWARD; term and stream are 0
 *            where the result of a write comes from the log), u8 kind, then, when the kind's
 *            highest bit is set, u64 log index (of the write's entry, or up to which the read saw),
 *            when the next bit is, u64 age in ms of the state that was read,
 *            then the encoded result (kinds RESULT and FAILED), or a bulk result's bytes as the
 *            only attachment when they are large (kind BULK). Nodes up to 0.1 send no index.
 *   RECALL   u64 boot, u64 lowest sequence that is of interest, u8 1: it is about scripts
 *   RECALLED the same, u64 since, u64 term (struct outcomes_span), then records of outcomes.h,
 *            attached when they are large */
#pragma once

#include "node/machine/codec/command.h"
#include "raft/transport/peers.h"

enum {
    PEER_MESSAGE_FORWARD = 16,
    PEER_MESSAGE_REPLY = 17,
    PEER_MESSAGE_DIGEST = 18,
    PEER_MESSAGE_CHANGE = 19,
    PEER_MESSAGE_HEALTH = 20,
    PEER_MESSAGE_LOAD = 21, /* this and the following ones to those who know feature level 3 */
    PEER_MESSAGE_LEADERS = 22,
    PEER_MESSAGE_RECALL = 23,
    PEER_MESSAGE_RECALLED = 24,
    PEER_MESSAGE_FOLLOW = 25,
    PEER_MESSAGE_EVENTS = 26,
    PEER_MESSAGE_SPLITS = 27,
    PEER_MESSAGE_CENSUS = 29, /* this and its reply need feature level 4: see census.c */
    PEER_MESSAGE_CENSUS_REPLY = 30,
    PEER_MESSAGE_REBUILD = 31, /* to nodes that support feature level 4: see healer.c */
    PEER_MESSAGE_FENCES = 40,  /* these three at feature level 4: see docs/recovery.md */
    PEER_MESSAGE_SURVEY = 41,
    PEER_MESSAGE_INVENTORY = 42,
    PEER_MESSAGE_RESTORE = 28 /* only between nodes that were restored from the same backup */
};

enum {
    FORWARD_INLINE_MAX = 32 * 1024, /* larger commands and results travel as an attachment */
    FORWARD_NORMAL_MAX = 128 * 1024 /* larger commands take the bulk priority */
};

enum forward_flags {
    FORWARD_WRITE = 1,
    FORWARD_AFTER_WRITES = 2, /* a read that must see the writes forwarded before it */
    FORWARD_FENCE = 4,        /* a write without effect; `sequence` numbers the sender's fences */
    FORWARD_SCRIPT = 8,       /* an EVAL, or a fence for those; from feature level 2 on */
    /* Reads that any replica answers, from a node without one: */
    FORWARD_SESSION = 16, /* `bound` is the entry that it must have applied */
    FORWARD_EVENTUAL = 32 /* `bound` is the age that it may have, 0: any */
};

struct forward {
    uint64_t term;   /* in which the addressee leads; it refuses when that is over */
    uint64_t stream; /* after one refusal the rest of a stream is refused too, to keep order */
    uint64_t boot;
    uint64_t sequence;
    uint8_t flags;
    uint64_t bound;
    struct slice command;
    struct payload *holder; /* the payload that the command is, not counted; NULL: none */
};

enum forward_reply_kind {
    /* The operation's result, true whichever attempt it answers. */
    FORWARD_REPLY_RESULT = 0,
    FORWARD_REPLY_BULK = 1,
    /* This attempt, known by its stream, was not carried out: */
    FORWARD_REPLY_REFUSED = 2, /* send it again when a leader is ready */
    FORWARD_REPLY_FAILED = 3   /* give up; the result tells why, or is what a script without effect
                                * answers */
};

struct forward_reply {
    uint64_t term;
    uint64_t stream;
    uint64_t boot;
    uint64_t sequence;
    enum forward_reply_kind kind;
    uint64_t index;       /* RESULT and BULK; 0: not known */
    uint64_t age_ms;      /* likewise, of a read with FORWARD_EVENTUAL and a bound */
    struct result result; /* owned; empty when REFUSED */
};

/* Builds the peer message. `header` and `attachment` are storage for it; the caller frees both (the
 * attachment with payload_unref, it may stay NULL). The priority is the sender's choice, since
 * forwarded operations must not overtake each other. */
void forward_encode(const struct forward *forward, uint16_t shard, struct buffer *header,
                    struct payload **attachment, struct peer_message *message);
/* Slices point into the message. */
bool forward_decode(const struct peer_message *message, struct forward *forward);

/* Returns the priority to send it on: replies have no order. */
enum peer_priority forward_reply_encode(const struct forward_reply *reply, uint16_t shard,
                                        struct buffer *header, struct payload **attachment,
                                        struct peer_message *message);
/* Fills reply->result, which the caller frees. */
bool forward_reply_decode(const struct peer_message *message, struct forward_reply *reply);

/* The question what became of writes, and with the last three fields its answer. */
struct forward_recall {
    uint64_t boot;
    uint64_t lowest;
    bool is_scripts;
    uint64_t since;
    uint64_t term;
    struct slice records;
};

/* `type`: PEER_MESSAGE_RECALL or PEER_MESSAGE_RECALLED. Returns the priority. */
enum peer_priority forward_recall_encode(const struct forward_recall *recall, uint8_t type,
                                         uint16_t shard, struct buffer *header,
                                         struct payload **attachment, struct peer_message *message);
/* The records point into the message, and are not looked at. */
bool forward_recall_decode(const struct peer_message *message, struct forward_recall *recall);

/* Ends a message with `body`: behind the header, or attached when it is large. Returns the priority
 * for one that has no order. */
enum peer_priority forward_put_body(uint8_t type, uint16_t shard, struct slice body,
                                    struct buffer *header, struct payload **attachment,
                                    struct peer_message *message);
/* The same out of a message whose header was read up to there. */
bool forward_take_body(const struct peer_message *message, struct reader *reader,
                       struct slice *body);
