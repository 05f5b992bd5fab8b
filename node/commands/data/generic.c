/* Parses the commands for keys of any type. */
#include "base/number.h"
#include "node/commands/handlers.h"

void verb_flushdb(struct call *call) {
    /* Both modes are the same here, because clearing takes constant time. */
    if (args_require(call,
                     call->argc == 1 ||
                         (call->argc == 2 && ARGS_KEYWORD(call->argv[1], "ASYNC", "SYNC") >= 0))) {
        call_submit(call, &(struct command){.kind = COMMAND_CLEAR}, NULL, 0);
    }
}

static bool parse_database(struct call *call, struct slice text, int64_t *database) {
    return args_integer(call, text, INT64_MIN, database) &&
           (*database == 0 || REJECT(call, "DB index is out of range"));
}

void verb_copy(struct call *call) {
    unsigned flags = 0;
    int64_t database = 0;
    const struct arg_option *options =
        OPTIONS({"REPLACE", .flag = COMMAND_FLAG_REPLACE},
                {"DB", .integer = &database, .parse = parse_database});
    if (!args_options(call, 3, &flags, options) || !args_keys(call, 1, 3)) {
        return;
    }
    if (slice_equal(call->argv[1], call->argv[2])) {
        call_error(call, "ERR", "source and destination objects are the same");
    } else {
        const struct command command = {.kind = COMMAND_COPY, .flags = (uint8_t)flags};
        call_submit(call, &command, call->argv + 1, 2);
    }
}

/* ---- expiry ---- */

static void submit_expire(struct call *call, unsigned option) {
    const unsigned order = COMMAND_FLAG_GT | COMMAND_FLAG_LT;
    unsigned at = 3, flags = 0;
    (void)args_take_options(
        call, &at, &flags,
        OPTIONS({"NX", .flag = COMMAND_FLAG_NX}, {"XX", .flag = COMMAND_FLAG_XX},
                {"GT", .flag = COMMAND_FLAG_GT}, {"LT", .flag = COMMAND_FLAG_LT}));
    struct command command = {.kind = COMMAND_EXPIRE, .flags = (uint8_t)flags};
    if (at < call->argc) {
        call_error(call, "ERR", "Unsupported option %.*s", EXCERPT(call->argv[at], 128));
    } else if ((flags & COMMAND_FLAG_NX) != 0 && flags != COMMAND_FLAG_NX) {
        call_error(call, "ERR", "NX and XX, GT or LT options at the same time are not compatible");
    } else if ((flags & order) == order) {
        call_error(call, "ERR", "GT and LT options at the same time are not compatible");
    } else if (args_expiry(call, option, call->argv[2], INT64_MIN, &command)) {
        call_submit_words(call, &command, call->argv + 1, 1);
    }
}

void verb_expire(struct call *call) {
    submit_expire(call, OPTION_EX);
}

void verb_pexpire(struct call *call) {
    submit_expire(call, OPTION_PX);
}

void verb_expireat(struct call *call) {
    submit_expire(call, OPTION_EXAT);
}

void verb_pexpireat(struct call *call) {
    submit_expire(call, OPTION_PXAT);
}

/* ---- listing keys ---- */

void verb_randomkey(struct call *call) {
    struct slice arg = SLICE_U64(call_seed(call));
    struct command command = {.kind = COMMAND_RANDOM_KEY};
    call_submit(call, &command, &arg, 1);
}

void verb_scan(struct call *call) {
    int64_t cursor;
    int64_t count = 10;
    struct slice pattern = slice_of("*");
    struct slice type = slice_of("string");
    const struct arg_option *options =
        OPTIONS({"MATCH", .text = &pattern}, {"TYPE", .text = &type},
                {"COUNT", .integer = &count, .parse = args_scan_count});
    if (!number_parse_integer(call->argv[1], &cursor) || cursor < 0) {
        call_error(call, "ERR", "invalid cursor");
        return;
    }
    if (!args_options(call, 2, NULL, options) || !args_pattern(call, pattern)) {
        return;
    }
    if (!slice_equal_nocase(type, "string")) {
        struct buffer *out = call_reply(call);
        resp_write_array(out, 2);
        resp_write_bulk(out, slice_of("0"));
        resp_write_array(out, 0);
        return;
    }
    struct slice args[] = {SLICE_U64((uint64_t)cursor), SLICE_U64((uint64_t)count), pattern};
    struct command command = {.kind = COMMAND_SCAN};
    call_submit(call, &command, args, 3);
}

/* ---- OBJECT and MEMORY ---- */

static void submit_inspect(struct call *call, enum command_aspect aspect) {
    struct slice args[] = {call->argv[2], SLICE_U64(aspect)};
    struct command command = {.kind = COMMAND_INSPECT};
    if (args_keys(call, 2, 3)) {
        call_submit(call, &command, args, 2);
    }
}

void verb_object_encoding(struct call *call) {
    submit_inspect(call, COMMAND_ASPECT_ENCODING);
}

void verb_object_freq(struct call *call) {
    submit_inspect(call, COMMAND_ASPECT_FREQ);
}

void verb_object_idletime(struct call *call) {
    submit_inspect(call, COMMAND_ASPECT_IDLETIME);
}

void verb_object_refcount(struct call *call) {
    submit_inspect(call, COMMAND_ASPECT_REFCOUNT);
}

void verb_memory_usage(struct call *call) {
    int64_t samples;
    struct slice text = slice_of("0");
    if (args_single_option(call, 3, "SAMPLES", &text) &&
        args_integer(call, text, INT64_MIN, &samples) && args_require(call, samples >= 0)) {
        submit_inspect(call, COMMAND_ASPECT_MEMORY);
    }
}
