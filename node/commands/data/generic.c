/* Parses the commands for keys of any type. */
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/state.h"

/* ---- databases ---- */

static void submit_clear(struct call *call, enum command_kind kind) {
    /* Both modes are the same here, because clearing takes constant time. */
    if (args_require(call,
                     call->argc == 1 ||
                         (call->argc == 2 && ARGS_KEYWORD(call->argv[1], "ASYNC", "SYNC") >= 0))) {
        call_submit(call, &(struct command){.kind = kind}, NULL, 0);
    }
}

void verb_flushdb(struct call *call) {
    submit_clear(call, COMMAND_CLEAR);
}

void verb_flushall(struct call *call) {
    submit_clear(call, COMMAND_CLEAR_ALL);
}

static bool parse_database(struct call *call, struct slice text, int64_t *database) {
    return args_integer(call, text, INT64_MIN, database) &&
           ((*database >= 0 && *database < LIMIT_DATABASES) ||
            REJECT(call, "DB index is out of range"));
}

/* Only the session of a script has no access to the node's status. */
static bool may_leave_database(struct call *call) {
    return call->session->host->port.status != NULL ||
           REJECT_AS(call, ERROR_KIND_RESTRICTION, "a script cannot use another database");
}

/* Some clients ignore an error from SELECT, and would go on to use the wrong database. Closing the
 * connection makes them try again. */
static bool check_select_level(struct call *call) {
    struct session *session = call->session;
    if (call_check_level(call, MACHINE_LEVEL_5)) {
        return true;
    }
    session->closing = !session_command_waits(session);
    return false;
}

void verb_select(struct call *call) {
    int64_t database;
    if (!parse_database(call, call->argv[1], &database)) {
        return;
    }
    if (database == call->session->access.database) {
        call_ok(call);
    } else if (!may_leave_database(call) || !check_select_level(call)) {
        return;
    } else if (call->queueing != NULL) {
        /* EXEC must fail, or the following commands would change the wrong database. */
        call->queueing->answered = true;
        call->queueing->is_command = true;
        call->queueing->code =
            error_set(&call->queueing->error, ERROR_GENERIC,
                      "a transaction cannot change the database; send SELECT before MULTI");
    } else {
        session_access_select(&call->session->access, (unsigned)database);
        call_ok(call);
    }
}

static void submit_copy(struct call *call, int64_t database, struct slice destination,
                        unsigned flags) {
    struct command command = {.kind = COMMAND_COPY, .flags = (uint8_t)flags};
    bool stays = database == call->session->access.database;
    if (stays && slice_equal(call->argv[1], destination)) {
        call_error(call, ERROR_GENERIC, "source and destination objects are the same");
    } else if (stays) {
        call_submit(call, &command, call->argv + 1, 2);
    } else if (may_leave_database(call)) {
        const struct slice args[] = {call->argv[1], SLICE_U64((uint64_t)database), destination};
        command.kind = COMMAND_COPY_TO_DATABASE;
        call_submit(call, &command, args, COUNT(args));
    }
}

void verb_copy(struct call *call) {
    unsigned flags = 0;
    int64_t database = call->session->access.database;
    const struct arg_option *options =
        OPTIONS({"REPLACE", .flag = COMMAND_FLAG_REPLACE},
                {"DB", .integer = &database, .parse = parse_database});
    if (args_options(call, 3, &flags, options) && args_keys(call, 1, 3)) {
        submit_copy(call, database, call->argv[2], flags);
    }
}

void verb_move(struct call *call) {
    int64_t database;
    if (parse_database(call, call->argv[2], &database) && args_keys(call, 1, 2)) {
        submit_copy(call, database, call->argv[1], COMMAND_FLAG_MOVE);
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
        call_error(call, ERROR_GENERIC, "Unsupported option %.*s", EXCERPT(call->argv[at], 128));
    } else if ((flags & COMMAND_FLAG_NX) != 0 && flags != COMMAND_FLAG_NX) {
        call_error(call, ERROR_GENERIC,
                   "NX and XX, GT or LT options at the same time are not compatible");
    } else if ((flags & order) == order) {
        call_error(call, ERROR_GENERIC, "GT and LT options at the same time are not compatible");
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

/* Returns KEY_ANY for an unknown name. */
static enum key_type type_named(struct slice name) {
    for (enum key_type type = KEY_STRING; type <= KEY_QUEUE; type++) {
        if (slice_equal_nocase(name, key_type_name(type))) {
            return type;
        }
    }
    return KEY_ANY;
}

void verb_scan(struct call *call) {
    int64_t cursor;
    int64_t count = 10;
    struct slice pattern = slice_of("*");
    struct slice type_name = slice_of("string");
    unsigned has_type = 0;
    const struct arg_option *options =
        OPTIONS({"MATCH", .text = &pattern}, {"TYPE", .flag = 1, .text = &type_name},
                {"COUNT", .integer = &count, .parse = args_scan_count});
    if (!number_parse_integer(call->argv[1], &cursor) || cursor < 0) {
        call_error(call, ERROR_GENERIC, "invalid cursor");
        return;
    }
    if (!args_options(call, 2, &has_type, options) || !args_pattern(call, pattern)) {
        return;
    }
    enum key_type type = type_named(type_name);
    if (type == KEY_ANY) {
        struct buffer *out = call_reply(call);
        resp_write_array(out, 2);
        resp_write_bulk(out, slice_of("0"));
        resp_write_array(out, 0);
        return;
    }
    struct slice args[] = {SLICE_U64((uint64_t)cursor), SLICE_U64((uint64_t)count), pattern,
                           SLICE_U64(type)};
    struct command command = {.kind = has_type ? COMMAND_SCAN_TYPE : COMMAND_SCAN};
    call_submit(call, &command, args, has_type ? 4 : 3);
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

void verb_touch(struct call *call) {
    const struct command command = {
        .kind = session_has_level(call->session, MACHINE_LEVEL_7) ? COMMAND_TOUCH : COMMAND_EXISTS};
    call_submit_words(call, &command, call->argv + 1, call->argc - 1);
}
