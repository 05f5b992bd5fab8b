/* A script on its way: from a client to the shard's leader, and from there to the process that runs
 * it. Pure: encoding only.
 *
 *   CALL     u8 flags, 40 bytes SHA-1 of the text in hexadecimal, u32+ text (for flag TEXT, else
 * the shard has it), u32 number of keys, u32+ each, u32 number of arguments, u32+ each
 *
 * It is the argument of an EVAL command, see protocol/commands.h. Between the node and the process
 * that runs scripts there are frames, each after its size (u32):
 *
 *   BATCH    u64 cluster time, u64 max_value, u32+ project, u32 number of rows, each u32+ key and a
 *            ROW, u32 number of texts, each 40 bytes SHA-1 and u32+ text, u32 number of scripts,
 *            each u64 token, u32 number of its text, u32+ CALL without a text
 *   ROW      u8 whether it exists, u32+ value, u64 version, u64 expiry
 *
 * and back:
 *
 *   u8 'r'                             once: it is ready for batches
 *   u8 'a', u32+ key                   asks for a row, which is the next frame
 *   u8 'p', u32+ channel, u64 size     asks for the result of a PUBLISH, which is the next frame
 *   u8 'd', u32 count, u32+ each       what the first scripts did: SCRIPT commands
 *   u8 'k', u32 number                 that script took too long; the process has ended */
#pragma once

#include "base/bytes.h"

enum { SCRIPT_SHA_SIZE = 40 };

enum script_call_flags {
    SCRIPT_CALL_READS = 1, /* it may not write */
    SCRIPT_CALL_RESP3 = 2, /* its client speaks that */
    SCRIPT_CALL_LOAD = 4,  /* only checks the text and keeps it; answers its SHA-1 */
    SCRIPT_CALL_KILL = 8,  /* no script: ends the one of the project that runs */
    SCRIPT_CALL_TEXT = 16, /* with its text */
    SCRIPT_CALL_FLAGS = 31
};

struct script_call {
    uint8_t flags;
    struct slice sha;
    struct slice text;
    uint32_t n_keys;
    struct slice keys; /* u32+ each */
    uint32_t n_args;
    struct slice args; /* u32+ each */
};

/* The SHA-1 of a text, in hexadecimal. */
void script_hash(struct slice text, char sha[SCRIPT_SHA_SIZE]);

void script_call_encode(struct buffer *out, uint8_t flags, struct slice sha, struct slice text,
                        const struct slice *keys, uint32_t n_keys, const struct slice *args,
                        uint32_t n_args);
/* False when it is malformed. Slices point into `bytes`. */
bool script_call_decode(struct slice bytes, struct script_call *call);
/* Appends the call again, without its text. */
void script_call_copy(struct buffer *out, const struct script_call *call);

struct script_row {
    bool exists;
    struct slice value;
    uint64_t version;
    uint64_t expires_at_ms;
};

void script_row_encode(struct buffer *out, const struct script_row *row);
struct script_row script_row_read(struct reader *reader);
/* The next of those that COMMAND_ROWS answers. */
struct script_row script_row_next(struct reader *rows);

/* Frames: `out` is empty before, and holds a whole one after the end. */
void script_frame_begin(struct buffer *out);
void script_frame_end(struct buffer *out);

enum script_answer {
    SCRIPT_READY = 'r',
    SCRIPT_ASKS = 'a',
    SCRIPT_PUBLISHES = 'p',
    SCRIPT_DONE = 'd',
    SCRIPT_KILLED = 'k'
};
