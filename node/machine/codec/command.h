/* The encoding of state machine commands in log entries and in messages between nodes.
 *
 * A log entry of kind COMMAND is a batch:
 *
 *     u8   version (1, or 2 from feature level 5 on); from level 7, bits 4 to 7 have share_shift
 *     u64  cluster time of the leader, milliseconds since the Unix epoch
 *     u51  default quota in bytes for projects that this batch creates
 *     u5   memory for idempotency sessions, on a logarithmic scale; 0 below feature level 8
 *     u8   memory budget of each command, in units of COMMAND_BUDGET_UNIT; 0 below feature level 6
 *     u16  number of commands (0: a tick that only moves the clock)
 *     then for each command:
 *       u32  size of the rest of this command
 *       u32  gateway node id      \
 *       u64  gateway boot number   > the request that awaits the result; node 0: none
 *       u64  gateway sequence     /
 *       ...  command, see below
 *     u64  only in version 2: wall time, for point-in-time recovery. A leader writes version 1
 *          while wall time and cluster time agree.
 *
 * A command:
 *
 *     u8   kind
 *     u8   flags
 *     u8   expiry mode
 *     u64  expiry value
 *     u64  token
 *     u32+ project name, see node/machine/codec/project_name.h
 *     u32  number of arguments
 *     u32+ each argument
 *
 * A session is COMMAND_SESSION_SIZE bytes. A nested command is an encoded command; it is checked
 * with the one that holds it.
 *
 * All decoding checks lengths first; a batch that does not decode is corrupt, because
 * leaders check what they propose (admission.h). */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/payload.h"
#include "node/machine/codec/event_kind.h"
#include "protocol/commands/operation.h"
#include "protocol/error_kind.h"
#include "protocol/reply.h"

/* Arguments of TRANSACTION and READ_TRANSACTION:
 *
 *     number of watched keys
 *     key and version (a number) of each of them; version 0: the key is missing
 *     then nested commands, encoded, with the same project and token
 *
 * If a watched key has another version, nothing is executed and the result is nil. Otherwise the
 * commands run in order as one atomic step, and each contributes an element to the result. An error
 * in one does not stop the others. Watched keys, versions, commands and arguments total at most
 * LIMIT_LONG_COMMAND_ARGS. With KEYS or SCAN, which count as LIMIT_TRANSACTION_SCAN_COST more, or
 * in an entry without a budget, the limit is LIMIT_RESP_ARGS.
 *
 * A TRANSACTION cannot contain KEYS or SCAN, because they would stall the log and cursors are not
 * replicated. Nor can it contain GET_VERSION, because a version identifies a state between two
 * entries, not within one. */

/* Arguments of SCRIPT: the reply in RESP, then those of a TRANSACTION. It has zero or more
 * commands: SET, DELETE, EXPIRE and PERSIST, at most one per key, and PUBLISH. It is
 * all-or-nothing. It has no effect if a watched key has another version, or if an earlier SCRIPT in
 * the same entry had none, because it may depend on that script's writes. */

/* SCRIPT_REPLAY is like SCRIPT, but its commands are the script's own writes, in order. Its first
 * argument is the u64 time at which the script ran, the signed u64 change in quota usage, and the
 * encoded result. Only the size of an entry limits its arguments. */

/* Arguments of ATOMIC: its parts, which are nested commands: GET_VERSION, CHECK, DELETE of one key,
 * SET, INCREMENT, EXPIRE and PERSIST. The only flags allowed are SET's KEEPTTL and CHECK's
 * condition. ATOMIC returns versions, so it must be the last command of its entry: a later write in
 * that entry would change a key without changing its version. */

/* The result of XREADGROUP_PROBE if the key is missing or has another type. */
#define PROBE_STREAM_GONE (INT64_MAX - 1)

enum command_expiry {
    COMMAND_EXPIRY_NONE = 0,
    COMMAND_EXPIRY_AFTER = 1, /* milliseconds from the batch's cluster time */
    COMMAND_EXPIRY_AT = 2     /* absolute cluster time in milliseconds */
};

/* No access check applies, and a write creates a missing project. */
#define COMMAND_TOKEN_OPEN UINT64_C(0)
/* The gateway has authenticated a service or an administrator. The project must exist. */
#define COMMAND_TOKEN_SERVICE UINT64_MAX

/* The property that INSPECT returns. */
enum command_aspect {
    COMMAND_ASPECT_ENCODING = 0, /* "int", "embstr" or "raw", as Redis would store the value */
    COMMAND_ASPECT_REFCOUNT = 1, /* always 1 */
    COMMAND_ASPECT_IDLETIME = 2, /* always 0: reads leave no trace */
    COMMAND_ASPECT_FREQ = 3,     /* an error, as Redis without an LFU policy */
    COMMAND_ASPECT_MEMORY = 4    /* what the quota counts for the key */
};

/* The measure by which a split balances the two halves of a shard. */
enum split_weight { SPLIT_BY_BYTES, SPLIT_BY_LOAD, SPLIT_BY_PROJECTS };

enum command_access { COMMAND_ACCESS_READONLY = 1, COMMAND_ACCESS_READWRITE = 2 };
enum { COMMAND_SALT_SIZE = 16, COMMAND_HASH_SIZE = 32 };
/* PROJECT_CREATE: the default quota of its batch. */
#define COMMAND_QUOTA_DEFAULT UINT64_MAX

struct command {
    enum command_kind kind;
    uint8_t flags;
    bool is_long; /* set by decoding: it exceeds LIMIT_RESP_ARGS, which needs feature level 6 */
    enum command_expiry expiry_mode;
    uint64_t expiry_ms;
    uint64_t token; /* authorization: a COMMAND_TOKEN_ value or a project token's ID */
    struct slice project;
    uint32_t n_args;
    struct slice args; /* encoded arguments: n_args times u32 length + bytes */
};

/* Identifies the gateway request that waits for a command's result. */
struct gateway_request_id {
    uint32_t node;
    uint64_t boot;
    uint64_t sequence;
};

enum { COMMAND_SESSION_SIZE = 16 };

/* A WRITE or READ row of protocol/commands/all.def. */
struct command_rule {
    enum command_kind kind;
    unsigned traits; /* enum operation_trait */
    uint8_t flags;   /* enum command_flags that may be set */
    uint8_t level;   /* the required feature level; 0: the first */
    bool is_write;
    uint8_t n_letters;
    uint8_t repeats;  /* the number of final letters that repeat */
    const char *args; /* one type letter per argument */
    enum key_type type;
    enum machine_event_kind event; /* 0: none */
};

extern const struct command_rule command_rules[UINT8_MAX + 1]; /* by kind, which is one byte */

/* Returns NULL for an unknown kind. */
static inline const struct command_rule *command_rule_of(unsigned kind) {
    return kind <= UINT8_MAX && command_rules[kind].kind != 0 ? &command_rules[kind] : NULL;
}
static inline bool command_is_write(enum command_kind kind) {
    return command_rules[(uint8_t)kind].is_write;
}
/* Whether the operation has any of these traits. */
static inline bool command_has_trait(enum command_kind kind, unsigned traits) {
    return (command_rules[(uint8_t)kind].traits & traits) != 0;
}
/* Returns the type letter of argument `i`, or NUL for an argument that the table does not list. */
static inline char command_arg_letter(const struct command_rule *rule, uint32_t i) {
    uint32_t n_fixed = (uint32_t)rule->n_letters - rule->repeats;
    return rule
        ->args[i < n_fixed ? i : n_fixed + (rule->repeats > 1 ? (i - n_fixed) % rule->repeats : 0)];
}
/* Whether a write returns a key's value, which may be large. */
bool command_returns_value(const struct command *command);
/* Whether that value is a whole string, as opposed to elements of a collection. */
static inline bool command_returns_string(const struct command *command) {
    enum key_type type = command_rules[command->kind].type;
    return command_returns_value(command) && (type == KEY_STRING || type == KEY_ANY);
}
/* Whether a write changes only a key's expiry, and not its value. */
static inline bool command_changes_only_expiry(enum command_kind kind) {
    enum machine_event_kind event = command_rules[kind].event;
    return event == MACHINE_EVENT_EXPIRE || event == MACHINE_EVENT_PERSIST;
}
static inline bool command_is_script_effects(unsigned kind) {
    return kind == COMMAND_SCRIPT || kind == COMMAND_SCRIPT_REPLAY;
}
static inline bool command_keeps_expiry(const struct command *command) {
    return command->kind == COMMAND_SET && (command->flags & COMMAND_FLAG_KEEPTTL) != 0;
}
/* Whether an encoded operation, or one nested in it, has any of these traits. */
bool command_includes_trait(struct slice bytes, unsigned traits);
/* Returns the traits of a decoded operation and of those nested in it. */
unsigned command_all_traits(const struct command *command);
/* Returns the feature level that an encoded operation and those nested in it require. */
unsigned command_level(struct slice bytes);
/* Whether an encoded command is of that kind. */
static inline bool command_is(struct slice bytes, enum command_kind kind) {
    return bytes.size > 0 && bytes.data[0] == (uint8_t)kind;
}
/* Whether an encoded write is or contains an EVAL. */
static inline bool command_runs_script(struct slice bytes) {
    return bytes.size > 0 && command_has_trait(bytes.data[0], TRAIT_RUNS_SCRIPT | TRAIT_NESTS) &&
           command_includes_trait(bytes, TRAIT_RUNS_SCRIPT);
}
/* Whether a decoded command is a read, or the effects of a script that has written nothing. */
bool command_only_reads(const struct command *command);
/* Returns the u64 sequence numbers that a ONCE must follow. The arguments may be malformed. */
struct slice command_once_predecessors(const struct command *once);
/* Whether a ONCE that has predecessors may hold this read. */
bool command_may_be_ordered_read(enum command_kind kind);
/* Returns the encoded write of a decoded ONCE. */
struct slice command_unwrap_once(const struct command *once);
/* Returns the project_owner() of an encoded command, or an empty slice if it has none or is
 * malformed. */
struct slice command_project(struct slice bytes);

/* Appends the encoded command with the given arguments. */
void command_encode(struct buffer *out, const struct command *command, const struct slice *args,
                    uint32_t n_args);
/* Appends the encoded command with its own arguments. */
void command_copy(struct buffer *out, const struct command *command);
/* Does the same with a u32 size before it, which makes it an argument of another command. */
void command_put_nested(struct buffer *out, const struct command *command);
/* command_encode_numbers() encodes a command with up to this many numeric arguments. */
enum { COMMAND_NUMBERS_MAX = 11 };
void command_encode_numbers(struct buffer *out, const struct command *command,
                            const uint64_t *numbers, uint32_t n);
/* Decodes and checks everything: kind, flags, project size, argument count and sizes against what
 * the kind takes. Slices point into `bytes`. */
enum error_code command_decode(struct slice bytes, struct command *command, struct error *error);
/* Decodes without validation. The bytes must have passed command_decode() before. */
struct command command_view(struct slice bytes);
/* Returns how much a nested command counts toward a transaction's argument limit. */
uint64_t command_argument_cost(enum command_kind kind, uint32_t n_args);
/* Whether a command of `kind` may be nested in an `outer` one. */
bool command_may_nest(enum command_kind outer, enum command_kind kind);
/* Whether a script's process can run the operation, as a part of a transaction with scripts. */
bool command_may_join_script(enum command_kind kind);
/* Decodes and checks a nested command: an argument of `outer`. */
enum error_code command_decode_nested(const struct command *outer, struct slice bytes,
                                      struct command *nested, struct error *error);
/* Next argument of a decoded command; call it n_args times on one reader made of command.args. */
struct slice command_next_arg(struct reader *args);

/* From feature level 6 on, this replaces LIMIT_RESP_ARGS for commands and transactions on keys. */
#define LIMIT_LONG_COMMAND_ARGS 1048576

/* Whether a command has failed because of a limit that Redis does not have. */
static inline bool result_is_limit(const struct result *result) {
    return result->kind == RESULT_ERROR && error_kind_of(result->code) == ERROR_KIND_LIMIT;
}

/* A grant of this credit admits one write, even if that is free. */
enum { CREDIT_ONE_WRITE = 1 };

/* Whether a write had no effect, and its gateway will resend it: see exec/credits.h. */
static inline bool result_is_postponed(const struct result *result) {
    return result->kind == RESULT_ERROR &&
           (result->integer == REFUSAL_POSTPONED || result->integer == REFUSAL_LARGE ||
            result->integer == REFUSAL_EVICTING);
}

/* Batches. */
enum { COMMAND_BATCH_HEADER_SIZE = 1 + 8 + 8 + 2, COMMAND_FRAME_SIZE = 4 + 4 + 8 + 8 };
enum { COMMAND_BUDGET_UNIT = 16 << 20 };

struct command_batch {
    uint64_t time_ms;
    uint64_t default_quota;
    uint16_t count;
    uint8_t share_shift; /* see budget_share_bytes(); 0 if no write is postponed for its size */
    struct reader rest;
    int64_t lag_ms;        /* wall time minus time_ms */
    uint64_t budget_bytes; /* see node/machine/keyspace/budget.h */
    uint64_t once_bytes;   /* for the shard's idempotency sessions; 0 if they have no limit */
};

void command_batch_begin(struct buffer *out, uint64_t time_ms, uint64_t default_quota);
/* `out` must start with command_batch_begin(); keeps the count in the header up to date. */
void command_batch_add(struct buffer *out, struct gateway_request_id request_id,
                       struct slice command);
/* Builds a batch of one large command. `holder` is the payload that contains the command, or NULL.
 * If it can be extended in place, it becomes the batch and the command is not copied. */
struct payload *command_batch_of_one(uint64_t default_quota, struct gateway_request_id request_id,
                                     struct slice command, struct payload *holder);
/* Returns the next of batch->count commands without checking it. */
struct slice command_batch_next_bytes(struct command_batch *batch);
/* A SPLIT command is alone in its batch. */
static inline bool command_batch_is_split(struct slice batch) {
    const size_t at = COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE;
    return batch.size > at && batch.data[at] == COMMAND_SPLIT;
}
/* Sets the time, which is known only at proposal. The batch must not be shared yet. */
void command_batch_set_time(struct payload *batch, uint64_t time_ms);
/* Sets the memory budget in the same way, rounded up to the unit. */
void command_batch_set_budget(uint8_t *batch, uint64_t bytes);
/* Needs feature level 7. */
void command_batch_set_share(uint8_t *batch, unsigned share_shift);
/* Needs feature level 8. The size is rounded down by up to a quarter, and to 0.5 to 512 MiB. */
void command_batch_set_once_bytes(uint8_t *batch, uint64_t bytes);
/* Returns a copy of a finished batch that also records the wall time. */
struct payload *command_batch_with_wall(struct slice batch, uint64_t wall_ms);
size_t command_batch_size_without_wall(struct slice batch);
enum error_code command_batch_decode(struct slice bytes, struct command_batch *batch,
                                     struct error *error);
/* Decodes the next of batch->count commands. */
enum error_code command_batch_next(struct command_batch *batch,
                                   struct gateway_request_id *request_id, struct command *command,
                                   struct error *error);

/* Whether the command comes from the cluster or its operator, and does not make a project active.
 * The router asks this repeatedly, so the answer must not take a walk through a transaction. */
static inline bool command_is_housekeeping(struct slice bytes) {
    return command_is(bytes, COMMAND_FENCE) ||
           (!command_is(bytes, COMMAND_TRANSACTION) &&
            !command_is(bytes, COMMAND_READ_TRANSACTION) &&
            command_includes_trait(bytes, TRAIT_ADMINISTERS | TRAIT_PROJECTLESS));
}

static inline bool command_reads_script_rows(enum command_kind kind) {
    return kind == COMMAND_SCRIPT_ROWS || kind == COMMAND_SCRIPT_BEGIN;
}
