/* Commands to the state machine, as they stand in log entries and travel between nodes.
 *
 * A log entry of kind COMMAND is a batch:
 *
 *     u8   version (1, or 2 from feature level 5 on)
 *     u64  cluster time of the leader, milliseconds since the Unix epoch
 *     u64  default quota in bytes for projects that this batch creates
 *     u16  number of commands (0: a tick that only moves the clock)
 *     then for each command:
 *       u32  size of the rest of this command
 *       u32  origin node id       \
 *       u64  origin boot number    > who waits for the result; node 0: nobody
 *       u64  origin sequence      /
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
 *     u32+ project name, see node/machine/project_name.h
 *     u32  number of arguments
 *     u32+ each argument
 *
 * A session is COMMAND_SESSION_SIZE bytes. A nested command is an encoded command; it is checked
 * with the one that holds it.
 *
 * All decoding checks lengths first; a batch that does not decode is damage, not input, since
 * leaders check what they propose. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/payload.h"

/* COMMAND_SET, COMMAND_GET and so on: the operations of protocol/commands.h. */
enum command_kind {
#define WRITE(name, number, ...) COMMAND_##name = (number),
#define READ(name, number, ...) COMMAND_##name = (number),
#include "protocol/commands.h"
};

/* Arguments of TRANSACTION and READ_TRANSACTION:
 *
 *     number of watched keys
 *     key and version (a number) of each of them; version 0: the key is missing
 *     then nested commands, encoded, with the same project and token
 *
 * When a watched key has another version, nothing is carried out and the answer is nil. Otherwise
 * the commands are carried out one after the other as one step, and each one's result is an element
 * of the answer; an error of one does not keep the others from being carried out. All together they
 * have at most LIMIT_RESP_ARGS watched keys, versions, commands and arguments, where KEYS and SCAN
 * count as LIMIT_TRANSACTION_WALK more.
 *
 * In a TRANSACTION stand neither KEYS nor SCAN, since what they walk over would hold up the log and
 * cursors are not part of the state, nor GET_VERSION: versions tell states apart that lie between
 * entries, and this one would lie within one. */

/* Arguments of SCRIPT: the reply in RESP, then those of a TRANSACTION, whose commands may be SET,
 * DELETE, EXPIRE and PERSIST, each key once, and PUBLISH; there may be none. Either all of it takes
 * effect or nothing: when a watched key has another version, and when a SCRIPT before it in the
 * same entry had no effect, since scripts of one entry saw what those before them had done. */

/* Arguments of ATOMIC: its parts, which are nested commands: GET_VERSION, CHECK, SET, DELETE of one
 * key, INCREMENT, EXPIRE and PERSIST, with no other flags than SET's KEEPTTL and CHECK's condition.
 * Its answer tells versions, so nothing stands behind it in its entry: what wrote the same key
 * there would leave it the version that was told. */

/* A flag belongs to the kinds that are named with it: other kinds may use the same bit. */
enum command_flags {
    COMMAND_FLAG_NX = 1,       /* SET, SET_MANY, RENAME: only when the key is missing;
                                * EXPIRE: only when it has no expiry */
    COMMAND_FLAG_XX = 2,       /* SET: only when the key exists; EXPIRE: only when it has one */
    COMMAND_FLAG_GET = 4,      /* SET answers the old value */
    COMMAND_FLAG_KEEPTTL = 8,  /* SET keeps the expiry that the key has */
    COMMAND_FLAG_ROUND_S = 16, /* PTTL, EXPIRETIME answer seconds, rounded like Redis's TTL:
                                * (ms + 500) / 1000 */
    COMMAND_FLAG_IFEQ = 32,  /* SET, DELETE_MATCHING, CHECK: only when the value equals the one that
                              * follows as one more argument */
    COMMAND_FLAG_IFVER = 64, /* the same with the version, a number; 0: the key is missing */
    COMMAND_FLAG_COUNT = 128, /* SET answers 1 or 0 instead of OK or nil */
    COMMAND_FLAG_GT = 4,      /* EXPIRE: only to a later time; no expiry is the latest */
    COMMAND_FLAG_LT = 8,      /* EXPIRE: only to an earlier time */
    COMMAND_FLAG_PERSIST = 4, /* GETEX removes the expiry */
    COMMAND_FLAG_REPLACE = 4, /* COPY overwrites */
    COMMAND_FLAG_REVERSE = 1, /* BROWSE_RANGE goes backwards */
    COMMAND_FLAG_VALUES = 4,  /* BROWSE_RANGE answers values, too */
    COMMAND_FLAG_TOKEN = 1    /* PROJECT_CREATE adds a token, whose arguments follow */
};

enum command_expiry {
    COMMAND_EXPIRY_NONE = 0,
    COMMAND_EXPIRY_AFTER = 1, /* milliseconds from the batch's cluster time */
    COMMAND_EXPIRY_AT = 2     /* absolute cluster time in milliseconds */
};

/* Nobody checks it, and a write creates the project when it is missing. */
#define COMMAND_TOKEN_OPEN UINT64_C(0)
/* A service's or administrator's credential was checked by the node that took the command: the
 * project must exist. */
#define COMMAND_TOKEN_SERVICE UINT64_MAX

/* What INSPECT tells. */
enum command_aspect {
    COMMAND_ASPECT_ENCODING = 0, /* "int", "embstr" or "raw", as Redis would store the value */
    COMMAND_ASPECT_REFCOUNT = 1, /* always 1 */
    COMMAND_ASPECT_IDLETIME = 2, /* always 0: reads leave no trace */
    COMMAND_ASPECT_FREQ = 3,     /* an error, as Redis without an LFU policy */
    COMMAND_ASPECT_MEMORY = 4    /* what the quota counts for the key */
};

/* What a token allows. */
/* What the halves of a shard are to be alike in. */
enum split_weight { SPLIT_BY_BYTES, SPLIT_BY_LOAD, SPLIT_BY_PROJECTS };

enum command_access { COMMAND_ACCESS_READONLY = 1, COMMAND_ACCESS_READWRITE = 2 };
enum { COMMAND_SALT_SIZE = 16, COMMAND_HASH_SIZE = 32 };
/* PROJECT_CREATE: the default quota of its batch. */
#define COMMAND_QUOTA_DEFAULT UINT64_MAX

struct command {
    enum command_kind kind;
    uint8_t flags;
    enum command_expiry expiry_mode;
    uint64_t expiry_ms;
    uint64_t token; /* what allows it: a COMMAND_TOKEN_ value or the number of a project's token */
    struct slice project;
    uint32_t n_args;
    struct slice args; /* encoded arguments: n_args times u32 length + bytes */
};

/* Who waits for a command's result. */
struct command_origin {
    uint32_t node;
    uint64_t boot;
    uint64_t sequence;
};

enum { COMMAND_SESSION_SIZE = 16 };

/* What protocol/commands.h says of an operation. */
struct command_rule {
    enum command_kind kind;
    unsigned traits; /* command.c */
    uint8_t flags;   /* enum command_flags that may be set */
    uint8_t level;   /* feature level since which all members know it; 0: the first one */
    bool is_write;
    bool repeats;     /* the arguments may come any number of times, but once */
    bool in_memory;   /* where its rows are in memory, so is all that it needs; but see SET */
    bool copies;      /* see command_may_copy() */
    const char *args; /* a letter for each */
};

extern const struct command_rule command_rules[UINT8_MAX + 1]; /* by kind, which is one byte */

/* NULL: there is none of that number. */
static inline const struct command_rule *command_rule_of(unsigned kind) {
    return kind <= UINT8_MAX && command_rules[kind].kind != 0 ? &command_rules[kind] : NULL;
}
static inline bool command_is_write(enum command_kind kind) {
    return command_rules[(uint8_t)kind].is_write;
}
/* A write that answers a value of a key, which may be large. */
bool command_answers_value(const struct command *command);
/* About projects and tokens rather than about keys. */
bool command_is_administrative(enum command_kind kind);
/* False: it belongs to a shard. */
bool command_has_project(enum command_kind kind);
/* Whether an encoded write may make the state larger: refused when disks run full. */
bool command_may_grow(struct slice bytes);
/* Whether an encoded write copies a stored value, which may be far larger than the write. */
bool command_may_copy(struct slice bytes);
/* Whether a valid encoded write is a PUBLISH, or a SCRIPT that contains one. */
bool command_publishes(struct slice bytes);
/* The same for SPUBLISH. */
bool command_publishes_sharded(struct slice bytes);
/* Whether an encoded write has to be the last one of its entry, see ATOMIC above. */
bool command_ends_entry(struct slice bytes);
/* Whether an encoded command is of that kind. */
static inline bool command_is(struct slice bytes, enum command_kind kind) {
    return bytes.size > 0 && bytes.data[0] == (uint8_t)kind;
}
/* The project of an encoded command; empty when it has none or is damaged. */
struct slice command_project(struct slice bytes);

/* Appends the encoded command with the given arguments. */
void command_encode(struct buffer *out, const struct command *command, const struct slice *args,
                    uint32_t n_args);
/* The same where all are numbers, up to COMMAND_NUMBERS_MAX. */
enum { COMMAND_NUMBERS_MAX = 8 };
void command_encode_numbers(struct buffer *out, const struct command *command,
                            const uint64_t *numbers, uint32_t n);
/* Decodes and checks everything: kind, flags, project size, argument count and sizes against what
 * the kind takes. Slices point into `bytes`. */
enum error_code command_decode(struct slice bytes, struct command *command, struct error *error);
/* The same, without a check, for bytes that have passed it. */
struct command command_view(struct slice bytes);
/* What a nested command with this many arguments counts as in a transaction. */
uint64_t command_words(enum command_kind kind, uint32_t n_args);
/* Whether `kind` may stand among the nested commands of an `outer` one. */
bool command_may_nest(enum command_kind outer, enum command_kind kind);
/* Decodes and checks a nested command: an argument of `outer`. */
enum error_code command_decode_nested(const struct command *outer, struct slice bytes,
                                      struct command *nested, struct error *error);
/* Next argument of a decoded command; call it n_args times on one reader made of command.args. */
struct slice command_next_arg(struct reader *args);

/* Batches. */
enum { COMMAND_BATCH_HEADER_SIZE = 1 + 8 + 8 + 2, COMMAND_FRAME_SIZE = 4 + 4 + 8 + 8 };

struct command_batch {
    uint64_t time_ms;
    uint64_t default_quota;
    uint16_t count;
    struct reader rest;
    int64_t lag_ms; /* wall time minus time_ms */
};

void command_batch_begin(struct buffer *out, uint64_t time_ms, uint64_t default_quota);
/* `out` must start with command_batch_begin(); keeps the count in the header up to date. */
void command_batch_add(struct buffer *out, struct command_origin origin, struct slice command);
/* A finished batch of one command: for large values. `holder` is the payload that the command is,
 * or NULL; where it can be widened the batch is that payload, and the command is not copied. */
struct payload *command_batch_of_one(uint64_t default_quota, struct command_origin origin,
                                     struct slice command, struct payload *holder);
/* The project of the next of batch->count commands, whose other parts are not checked. */
struct slice command_batch_next_project(struct command_batch *batch);
/* Sets the time of a batch that nobody shares yet: it is known only when the batch is proposed. */
void command_batch_set_time(struct payload *batch, uint64_t time_ms);
/* Returns a copy of a finished batch that also records the wall time. */
struct payload *command_batch_with_wall(struct slice batch, uint64_t wall_ms);
size_t command_batch_size_without_wall(struct slice batch);
enum error_code command_batch_decode(struct slice bytes, struct command_batch *batch,
                                     struct error *error);
/* Decodes the next of batch->count commands. */
enum error_code command_batch_next(struct command_batch *batch, struct command_origin *origin,
                                   struct command *command, struct error *error);

/* Results. */
enum result_kind {
    RESULT_OK = 0,
    RESULT_NIL = 1,
    RESULT_INTEGER = 2,
    RESULT_BULK = 3,
    RESULT_ERROR = 4,    /* code, and the text in data without the RESP prefix */
    RESULT_INTEGERS = 5, /* data holds u64 numbers, little-endian */
    RESULT_ARRAY = 6,    /* data: u32 number of elements, then each, see below */
    RESULT_STATUS = 7,   /* a word in data, such as "string" */
    /* Results of nested commands. data: u32 count, then each: u32 size, encoded result. Errors may
     * be among them, but no RESULT_RESULTS. */
    RESULT_RESULTS = 8,
    RESULT_REPLY = 9, /* data is a whole reply in RESP, for the version that was asked for */
    RESULT_LOST = 10  /* of a SCRIPT: it had no effect and has to run again */
};

/* An element of a RESULT_ARRAY:
 *
 *     u8   tag
 *     ...  NIL: nothing; BULK: u32+ bytes; INTEGER: u64; ARRAY: u32 number of elements, which
 *          follow */
enum result_tag {
    RESULT_TAG_NIL = 0,
    RESULT_TAG_BULK = 1,
    RESULT_TAG_INTEGER = 2,
    RESULT_TAG_ARRAY = 3
};

struct result {
    enum result_kind kind;
    enum error_code code;
    int64_t integer;
    struct buffer data; /* owned by the result */
};

/* A result whose data belongs to somebody else. */
struct result_view {
    enum result_kind kind;
    enum error_code code;
    int64_t integer;
    struct slice data;
};

void result_free(struct result *result);
struct result_view result_view_of(const struct result *result);
void result_set_error(struct result *result, enum error_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* ERROR_ELSEWHERE, with the newest split that the shard knows to have happened. No client sees it.
 */
void result_set_elsewhere(struct result *result, unsigned child, uint64_t index);
/* False: it is another one. */
bool result_is_elsewhere(const struct result *result, unsigned *child, uint64_t *index);
/* Makes `result` an array, to be followed by `count` elements. */
void result_begin_array(struct result *result, uint32_t count);
void result_add_nil(struct result *result);
void result_add_bulk(struct result *result, struct slice bytes);
void result_add_integer(struct result *result, int64_t integer);
void result_add_array(struct result *result, uint32_t count);
/* Makes `result` a RESULT_RESULTS, to be followed by `count` elements. */
void result_begin_results(struct result *result, uint32_t count);
/* Copies the element. */
void result_add_result(struct result *result, const struct result *element);
/* The next element of a RESULT_RESULTS; call it as often as the count says, on one reader behind
 * the count. The view points into the results. */
struct result_view result_next(struct reader *elements);
void result_encode(struct buffer *out, const struct result *result);
/* Copies what it keeps. */
enum error_code result_decode(struct slice bytes, struct result *result, struct error *error);
