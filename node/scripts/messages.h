/* The encoding of script calls, and the protocol between a node and its sandbox processes. "u32+"
 * means a byte string preceded by its u32 length.
 *
 * A CALL is the argument of an EVAL command (protocol/commands/all.def):
 *
 *   CALL     u8 flags, the source's SHA-1 as 40 hex digits, u32+ source (empty without
 *            SCRIPT_CALL_TEXT), u32 key count, u32+ each, u32 argument count, u32+ each
 *
 * Each frame of the sandbox protocol starts with its u32 size. The node sends:
 *
 *   BATCH    u64 cluster time, u64 max_value, u32+ project,
 *            u32 row count, each with u32+ key and a ROW,
 *            u32 source count, each with 40 bytes SHA-1 and u32+ source,
 *            u32 script count, each with u64 token, u32 source index and u32+ CALL without source
 *   ROW      u8 whether it exists, u32+ value, u64 version, u64 expiry
 *
 * The sandbox sends:
 *
 *   u8 'r'                             ready for batches; sent once
 *   u8 'a', u32+ key                   requests a ROW
 *   u8 'p', u8 operation, u32+ name,   asks whether the script may use an operation; see
 *           u64 size                   scripts_options.admit
 *   u8 'd', u32 count, u32+ each       the effects of the first `count` scripts, as SCRIPT commands
 *   u8 'k', u32 index                  this script timed out or was killed, and the process exits
 */
#pragma once

#include "base/bytes.h"

enum { SCRIPT_SHA_SIZE = 40 };

enum script_call_flags {
    SCRIPT_CALL_READS = 1, /* the script is read-only */
    SCRIPT_CALL_RESP3 = 2, /* the client uses RESP3 */
    SCRIPT_CALL_LOAD = 4,  /* only compiles and stores the source; returns its SHA-1 */
    SCRIPT_CALL_KILL = 8,  /* SCRIPT KILL: stops the project's running script */
    SCRIPT_CALL_TEXT = 16, /* the call includes the source */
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
/* Returns false if the call is malformed. The decoded slices point into `bytes`. */
bool script_call_decode(struct slice bytes, struct script_call *call);
/* Appends the encoded call without its source. */
void script_call_copy(struct buffer *out, const struct script_call *call);

struct script_row {
    bool exists;
    struct slice value;
    uint64_t version;
    uint64_t expires_at_ms;
};

void script_row_encode(struct buffer *out, const struct script_row *row);
struct script_row script_row_read(struct reader *reader);
/* Reads the next row from a COMMAND_ROWS result. */
struct script_row script_row_next(struct reader *rows);

/* Begin a frame in the empty buffer `out`, and fill in its size after the body has been
 * appended. */
void script_frame_begin(struct buffer *out);
void script_frame_end(struct buffer *out);

enum script_answer {
    SCRIPT_READY = 'r',
    SCRIPT_ASKS = 'a',
    SCRIPT_ADMITS = 'p',
    SCRIPT_DONE = 'd',
    SCRIPT_KILLED = 'k'
};
