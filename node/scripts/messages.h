/* The encoding of script calls, and the protocol between a node and its sandbox processes. "u32+"
 * means a byte string preceded by its u32 length.
 *
 * A CALL is the argument of an EVAL command (protocol/commands/all.def):
 *
 *   CALL     u8 flags, the source's SHA-1 as 40 hex digits, u32+ source (empty without
 *            SCRIPT_CALL_HAS_SOURCE), u32 key count, u32+ each, u32 argument count, u32+ each
 *
 * Each frame of the sandbox protocol starts with its u32 size. The node sends:
 *
 *   BATCH    u32 limit on each run's CPU time in milliseconds,
 *            u64 cluster time, u64 max_value, u64 memory budget, u32 work budget,
 *            u8 enum script_batch_flags,
 *            u8 feature level, u32+ database, u32+ NAMEs, u32+ their ROWS,
 *            u32 source count, each with 40 bytes SHA-1, u8 whether it is known and u32+ source,
 *                in order of their SHA-1,
 *            u32 run count, each with u8 whether it is in ONCE, and u32+ a command, which is an
 *                EVAL or a TRANSACTION that contains one
 *   ROWS     u64 the index at which they were read, u8 whether the project's other writes are held
 *            from then until the batch's entry, and a ROW for each of the first NAMEs
 *
 * NAME and ROW are described in node/machine/codec/script_rows.h. The sandbox sends:
 *
 *   u8 'r'                             ready for batches; sent once
 *   u8 'm', u64 bytes                  its memory has changed; sent at any time
 *   u8 't', u32 index, u32 ms          the CPU time of a run that was long enough to measure
 *   u8 'a', NAMEs                      requests ROWS, and gets at least one
 *   u8 's', a command                  requests the result of a command of script_is_scan()
 *   u8 'p', u8 operation, u32+ name,   asks whether the script may use an operation; see
 *           u64 size                   scripts_options.admit
 *   u8 'd', u32 count, each with       the effects of the first `count` runs, as SCRIPT or
 *           u8 grows, u32+ effects,    SCRIPT_REPLAY commands, and whether each source compiled;
 *           u8 for each source         the other runs must be repeated
 *   u8 'k', u32 index, u8 doubt        this run timed out or was killed, and the process exits;
 *                                      `doubt` means that it may have seen wrong rows
 *
 * The frames 'd' and 'k' end with the u32 CPU time of the batch in microseconds.
 */
#pragma once

#include "node/machine/codec/command.h"
#include "node/machine/codec/script_rows.h"

enum {
    SCRIPT_SHA_SIZE = 40,
    SCRIPT_NAMES_BYTES = 1 << 20 /* A list of names ends once it has reached this size. */
};

enum script_batch_flags {
    SCRIPT_BATCH_LEVEL_5 = 1,  /* the cluster has feature level 5 */
    SCRIPT_BATCH_UNLOGGED = 2, /* a read-only script, whose reads no log entry validates */
    SCRIPT_BATCH_RETRY = 4     /* the sandbox may hold writes that did not take effect */
};

enum script_call_flags {
    SCRIPT_CALL_READ_ONLY = 1,   /* the script is read-only */
    SCRIPT_CALL_RESP3 = 2,       /* the client uses RESP3 */
    SCRIPT_CALL_LOAD = 4,        /* only compiles and stores the source; returns its SHA-1 */
    SCRIPT_CALL_KILL = 8,        /* SCRIPT KILL: stops the project's running script */
    SCRIPT_CALL_HAS_SOURCE = 16, /* the call includes the source */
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
/* Encodes a decoded call. */
void script_call_reencode(struct buffer *out, const struct script_call *call);

/* Whether the operation reads the whole keyspace, of which a sandbox has only a part. */
static inline bool script_is_scan(enum command_kind kind) {
    return command_has_trait(kind, TRAIT_WALKS) || kind == COMMAND_DBSIZE;
}

/* Begin a frame in the empty buffer `out`, and fill in its size after the body has been
 * appended. */
void script_frame_begin(struct buffer *out);
void script_frame_end(struct buffer *out);

enum sandbox_message_kind {
    SCRIPT_READY = 'r',
    SCRIPT_MEMORY = 'm',
    SCRIPT_TIME = 't',
    SCRIPT_REQUEST_ROWS = 'a',
    SCRIPT_REQUEST_SCAN = 's',
    SCRIPT_REQUEST_ADMISSION = 'p',
    SCRIPT_DONE = 'd',
    SCRIPT_KILLED = 'k'
};

/* A message to the fork server. If a socket is attached, it starts a sandbox in the slot. Otherwise
 * it signals the slot's sandbox. */
struct fork_request {
    unsigned slot;
    int signal;
};
