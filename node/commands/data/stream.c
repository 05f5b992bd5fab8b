/* Parses the stream commands. The state machine parses entry IDs. */
#include "base/number.h"
#include "base/varint.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/state.h"

#define SLICE_I64(number) SLICE_U64((uint64_t)(number))

static bool any_integer(struct call *call, struct slice text, int64_t *number) {
    return args_integer(call, text, INT64_MIN, number);
}

/* Submits an operation whose first argument is its only key. */
static void submit(struct call *call, enum command_kind kind, unsigned flags,
                   const struct slice *args, unsigned n_args) {
    if (args_key(call, args[0])) {
        call_submit(call, &(struct command){.kind = kind, .flags = (uint8_t)flags}, args, n_args);
    }
}

/* ---- adding and trimming ---- */

struct trim_options {
    unsigned mode; /* enum trim_mode */
    struct slice threshold;
    int64_t length;
    int64_t limit; /* -1 if it is absent */
    unsigned flags;
};

static bool parse_size(struct call *call, struct slice text, const char *name, int64_t *size) {
    return any_integer(call, text, size) &&
           (*size >= 0 || REJECT(call, "The %s argument must be >= 0.", name));
}

/* Parses "[= | ~] threshold" after argv[*at]. */
static bool parse_threshold(struct call *call, unsigned *at, unsigned mode,
                            struct trim_options *trim) {
    if (trim->mode != 0) {
        return REJECT(call,
                      "syntax error, MAXLEN and MINID options at the same time are not compatible");
    }
    int sign = *at + 2 < call->argc ? ARGS_KEYWORD(call->argv[*at + 1], "~", "=") : -1;
    *at += sign < 0 ? 1 : 2;
    trim->mode = mode | (sign == 0 ? TRIM_APPROXIMATE : 0);
    trim->threshold = call->argv[*at];
    return mode == TRIM_MINID || parse_size(call, trim->threshold, "MAXLEN", &trim->length);
}

/* Leaves *at at the first argument that is not an option. */
static bool parse_trim(struct call *call, unsigned *at, struct trim_options *trim) {
    *trim = (struct trim_options){.limit = -1};
    for (*at = 2; *at + 1 < call->argc; ++*at) {
        int found = ARGS_KEYWORD(call->argv[*at], "MAXLEN", "MINID", "LIMIT", "NOMKSTREAM");
        if (found < 0) {
            break;
        }
        if ((found < 2 &&
             !parse_threshold(call, at, found == 0 ? TRIM_MAXLEN : TRIM_MINID, trim)) ||
            (found == 2 && !parse_size(call, call->argv[++*at], "LIMIT", &trim->limit))) {
            return false;
        }
        trim->flags |= found == 3 ? XADD_NOMKSTREAM : 0;
    }
    return trim->limit < 0 || (trim->mode & TRIM_APPROXIMATE) != 0 ||
           REJECT(call, "syntax error, LIMIT cannot be used without %s",
                  trim->mode == 0 ? "specifying a trimming strategy" : "the special ~ option");
}

/* Submits the key, the trim argument and the arguments from argv[at] on. */
static void submit_trim(struct call *call, enum command_kind kind, const struct trim_options *trim,
                        unsigned at) {
    struct buffer encoded = {0};
    if (trim->mode != 0) {
        buffer_put_u8(&encoded, (uint8_t)trim->mode);
        buffer_put_varint(&encoded, trim->limit > 0 ? (uint64_t)trim->limit : 0);
    }
    if ((trim->mode & TRIM_MAXLEN) != 0) {
        buffer_put_varint(&encoded, (uint64_t)trim->length);
    } else {
        buffer_append_slice(&encoded, trim->threshold);
    }
    unsigned n_args = 2 + call->argc - at;
    struct slice *args = mem_dup(call->argv + at - 2, n_args * sizeof *args);
    args[0] = call->argv[1];
    args[1] = buffer_slice(&encoded);
    submit(call, kind, trim->flags, args, n_args);
    mem_free(args);
    buffer_free(&encoded);
}

static bool check_fields(struct call *call, unsigned first) {
    uint64_t size = 0;
    if (first + 2 > call->argc || (call->argc - first) % 2 != 0) {
        return args_wrong_count(call);
    }
    for (unsigned i = first; i < call->argc; i++) {
        size += call->argv[i].size;
    }
    if (size > call_max_value(call)) {
        call_error(call, ERROR_TOOBIG,
                   "entry of %llu bytes exceeds the limit of %llu bytes (max_value)",
                   (unsigned long long)size, (unsigned long long)call_max_value(call));
        return false;
    }
    return true;
}

void verb_xadd(struct call *call) {
    struct trim_options trim;
    unsigned at;
    if (parse_trim(call, &at, &trim) && check_fields(call, at + 1)) {
        submit_trim(call, COMMAND_XADD, &trim, at);
    }
}

void verb_xtrim(struct call *call) {
    struct trim_options trim;
    unsigned at;
    if (parse_trim(call, &at, &trim) && args_require(call, at == call->argc && trim.flags == 0)) {
        submit_trim(call, COMMAND_XTRIM, &trim, at);
    }
}

static bool parse_entries_added(struct call *call, struct slice text, int64_t *added) {
    return any_integer(call, text, added) &&
           (*added >= 0 || REJECT(call, "entries_added must be positive"));
}

void verb_xsetid(struct call *call) {
    struct slice deleted = slice_of("0");
    int64_t added = -1;
    if (args_options(call, 3, NULL,
                     OPTIONS({"ENTRIESADDED", .integer = &added, .parse = parse_entries_added},
                             {"MAXDELETEDID", .text = &deleted}))) {
        const struct slice args[] = {call->argv[1], call->argv[2], deleted, SLICE_I64(added)};
        submit(call, COMMAND_XSETID, 0, args, COUNT(args));
    }
}

/* ---- reading ---- */

static void submit_range(struct call *call, struct slice start, struct slice end, unsigned flags) {
    int64_t count = INT64_MAX;
    if (args_options(call, 4, NULL, OPTIONS({"COUNT", .integer = &count, .parse = any_integer}))) {
        const struct slice args[] = {call->argv[1], start, end, SLICE_I64(count)};
        submit(call, COMMAND_XRANGE, flags, args, COUNT(args));
    }
}

void verb_xrange(struct call *call) {
    submit_range(call, call->argv[2], call->argv[3], 0);
}

void verb_xrevrange(struct call *call) {
    submit_range(call, call->argv[3], call->argv[2], RANGE_REVERSE);
}

struct read_options {
    unsigned flags;
    int64_t count;
    int64_t timeout_ms; /* -1 without BLOCK */
    unsigned group_at;  /* 0 without GROUP */
    unsigned keys_at;
    unsigned n_keys;
};

static bool parse_timeout(struct call *call, struct slice text, int64_t *ms) {
    return args_at_least(call, text, INT64_MIN, ms, "timeout is not an integer or out of range") &&
           (*ms >= 0 || REJECT(call, "timeout is negative")) &&
           (*ms <= INT64_MAX / 2 || REJECT(call, "timeout is out of range"));
}

static bool parse_read(struct call *call, struct read_options *read) {
    const struct arg_option *options =
        OPTIONS({"COUNT", .integer = &read->count, .parse = any_integer},
                {"BLOCK", .integer = &read->timeout_ms, .parse = parse_timeout},
                {"NOACK", .flag = XREADGROUP_NOACK});
    unsigned at = 1;
    for (;; at += 3) {
        if (!args_take_options(call, &at, &read->flags, options)) {
            return false;
        }
        if (at + 2 >= call->argc || !slice_equal_nocase(call->argv[at], "GROUP")) {
            break;
        }
        read->group_at = at + 1;
    }
    if (!args_require(call, at + 1 < call->argc && slice_equal_nocase(call->argv[at], "STREAMS"))) {
        return false;
    }
    read->keys_at = at + 1;
    read->n_keys = (call->argc - read->keys_at) / 2;
    if (read->keys_at + 2 * read->n_keys != call->argc) {
        return REJECT(call, "Unbalanced XREAD list of streams: for each stream key an ID or '$' "
                            "must be specified.");
    }
    if (call->verb->operation == COMMAND_XREADGROUP) {
        return read->group_at != 0 || REJECT(call, "Missing GROUP option for XREADGROUP");
    }
    return (read->group_at == 0 && read->flags == 0) ||
           REJECT(call, "The %s option is only supported by XREADGROUP. You called XREAD instead.",
                  read->group_at != 0 ? "GROUP" : "NOACK");
}

static unsigned count_ids(const struct call *call, const struct read_options *read,
                          const char *id) {
    unsigned n = 0;
    for (unsigned i = read->keys_at + read->n_keys; i < call->argc; i++) {
        n += slice_equal_nocase(call->argv[i], id);
    }
    return n;
}

static void submit_read(struct call *call, const struct read_options *read,
                        const struct slice *args, unsigned n_args) {
    const struct command command = {.kind = call->verb->operation, .flags = (uint8_t)read->flags};
    struct blocking blocking = {.timeout_ms = (uint64_t)read->timeout_ms,
                                .n_keys = read->n_keys,
                                .keys = {n_args - 2 * read->n_keys, 2},
                                .probe = COMMAND_XREADGROUP_PROBE};
    if (read->group_at == 0) {
        blocking.probe = COMMAND_XREAD_PROBE;
        blocking.details = (struct blocking_positions){2, 2};
        blocking.resolve = count_ids(call, read, "$") > 0 ? COMMAND_XREAD_RESOLVE : 0;
    }
    /* A read of pending entries always has a reply. */
    if (read->timeout_ms < 0 ||
        (read->group_at != 0 && count_ids(call, read, ">") < read->n_keys)) {
        call_submit(call, &command, args, n_args);
    } else {
        call_submit_blocking(call, &command, args, n_args, &blocking);
    }
}

void verb_xread(struct call *call) {
    struct read_options read = {.timeout_ms = -1};
    if (!parse_read(call, &read) || !args_keys(call, read.keys_at, read.keys_at + read.n_keys)) {
        return;
    }
    struct slice *args = mem_alloc(call->argc * sizeof *args);
    unsigned n_args = 0;
    if (read.group_at != 0) {
        args[n_args++] = call->argv[read.group_at];
        args[n_args++] = call->argv[read.group_at + 1];
    }
    args[n_args++] = SLICE_I64(read.count > 0 ? read.count : INT64_MAX);
    for (unsigned i = read.keys_at; i < read.keys_at + read.n_keys; i++) {
        args[n_args++] = call->argv[i];
        args[n_args++] = call->argv[i + read.n_keys];
    }
    submit_read(call, &read, args, n_args);
    mem_free(args);
}

/* ---- consumer groups ---- */

void verb_stream_subcommand(struct call *call) {
    submit(call, call->verb->operation, 0, call->argv + 2, call->argc - 2);
}

static bool parse_entries_read(struct call *call, struct slice text, int64_t *read) {
    return any_integer(call, text, read) &&
           (*read >= -1 || REJECT(call, "value for ENTRIESREAD must be positive or -1"));
}

void verb_xgroup_position(struct call *call) {
    enum command_kind kind = call->verb->operation;
    unsigned flags = 0;
    int64_t read = -1;
    if (args_options(call, 5, &flags,
                     OPTIONS({"MKSTREAM", .flag = XGROUP_MKSTREAM},
                             {"ENTRIESREAD", .integer = &read, .parse = parse_entries_read})) &&
        args_require(call, flags == 0 || kind == COMMAND_XGROUP_CREATE)) {
        const struct slice args[] = {call->argv[2], call->argv[3], call->argv[4], SLICE_I64(read)};
        submit(call, kind, flags, args, COUNT(args));
    }
}

void verb_xinfo_stream(struct call *call) {
    enum { DEFAULT_COUNT = 10 };
    bool is_full = call->argc > 3;
    int64_t count = -1;
    if (args_require(call, !is_full || slice_equal_nocase(call->argv[3], "FULL")) &&
        args_options(call, 4, NULL, OPTIONS({"COUNT", .integer = &count, .parse = any_integer}))) {
        count = count < 0 ? DEFAULT_COUNT : count;
        const struct slice args[] = {call->argv[2], SLICE_I64(count > 0 ? count : INT64_MAX)};
        submit(call, COMMAND_XINFO_STREAM, is_full ? XINFO_FULL : 0, args, COUNT(args));
    }
}

void verb_xpending(struct call *call) {
    const struct slice *argv = call->argv;
    if (call->argc == 3) {
        submit(call, COMMAND_XPENDING, 0, argv + 1, 2);
        return;
    }
    bool has_idle = slice_equal_nocase(argv[3], "IDLE");
    unsigned at = has_idle ? 5 : 3;
    if (args_require(call, call->argc >= at + 3 && call->argc <= 9)) {
        bool has_consumer = call->argc > at + 3;
        const struct command command = {.kind = COMMAND_XPENDING_RANGE,
                                        .flags = has_consumer ? XPENDING_OF_CONSUMER : 0};
        const struct slice idle = has_idle ? argv[4] : slice_of("0");
        const struct slice consumer = has_consumer ? argv[at + 3] : slice_of("");
        const struct slice words[] = {argv[at], argv[at + 1], argv[at + 2], idle,
                                      consumer, argv[1],      argv[2]};
        call_submit_words(call, &command, words, COUNT(words));
    }
}

static bool parse_claim_count(struct call *call, struct slice text, int64_t *count) {
    return (number_parse_integer(text, count) && *count > 0 && *count <= INT64_MAX / 16) ||
           REJECT(call, "COUNT must be > 0");
}

void verb_xautoclaim(struct call *call) {
    const struct slice *argv = call->argv;
    unsigned flags = 0;
    int64_t idle_ms, count = 100;
    if (args_at_least(call, argv[4], INT64_MIN, &idle_ms,
                      "Invalid min-idle-time argument for XAUTOCLAIM") &&
        args_options(call, 6, &flags,
                     OPTIONS({"COUNT", .integer = &count, .parse = parse_claim_count},
                             {"JUSTID", .flag = XCLAIM_JUSTID}))) {
        const struct slice args[] = {argv[1], argv[2],         argv[3], SLICE_I64(idle_ms),
                                     argv[5], SLICE_I64(count)};
        submit(call, COMMAND_XAUTOCLAIM, flags, args, COUNT(args));
    }
}

void verb_xclaim(struct call *call) {
    enum { FIXED = 7 };
    unsigned flags = 0, n_words = FIXED;
    struct slice *words = mem_alloc((call->argc + FIXED) * sizeof *words);
    memcpy(words, call->argv + 1, 4 * sizeof *words);
    words[4] = words[6] = slice_of("0");
    words[5] = slice_of("-1");
    const struct arg_option *options =
        OPTIONS({"IDLE", .excludes = XCLAIM_TIME, .text = &words[4]},
                {"TIME", XCLAIM_TIME, .text = &words[4]}, {"RETRYCOUNT", .text = &words[5]},
                {"LASTID", .text = &words[6]}, {"FORCE", .flag = XCLAIM_FORCE},
                {"JUSTID", .flag = XCLAIM_JUSTID});
    for (unsigned at = 5; args_take_options(call, &at, &flags, options) && at < call->argc;) {
        if ((flags & XCLAIM_TIME) != 0 && slice_equal_nocase(call->argv[at], "IDLE")) {
            flags &= ~(unsigned)XCLAIM_TIME; /* The later option takes effect. */
        } else {
            words[n_words++] = call->argv[at++];
        }
    }
    unsigned limit = n_words > LIMIT_RESP_ARGS && session_has_level(call->session, MACHINE_LEVEL_6)
                         ? LIMIT_LONG_COMMAND_ARGS
                         : LIMIT_RESP_ARGS;
    if (n_words > limit) {
        call_error(call, ERROR_TOOBIG, "XCLAIM accepts at most %u IDs", limit - FIXED);
    } else {
        call_submit_words(call, &(struct command){.kind = COMMAND_XCLAIM, .flags = (uint8_t)flags},
                          words, n_words);
    }
    mem_free(words);
}
