/* Parses the queue commands. */
#include "node/commands/data/queue.h"

#include <inttypes.h>

#include "base/number.h"
#include "node/commands/handlers.h"
#include "protocol/commands/queue.h"

enum { IMPLIED_ARGS_MAX = 8, HAS_ID = 1, HAS_DELAY = 2, HAS_STATE = 4 };

/* Collects the arguments of an operation. */
struct parser {
    struct call *call;
    struct slice *args;
    uint64_t *numbers;
    unsigned n;
};

static struct parser parser_make(struct call *call) {
    size_t capacity = call->argc + IMPLIED_ARGS_MAX;
    return (struct parser){.call = call,
                           .args = mem_alloc(capacity * sizeof(struct slice)),
                           .numbers = mem_alloc(capacity * sizeof(uint64_t))};
}

static void parser_free(struct parser *parser) {
    mem_free(parser->args);
    mem_free(parser->numbers);
}

/* ---- single arguments ---- */

static bool add(struct parser *parser, struct slice arg) {
    parser->args[parser->n++] = arg;
    return true;
}

static bool add_number(struct parser *parser, uint64_t number) {
    return add(parser, slice_encode_u64((uint8_t *)&parser->numbers[parser->n], number));
}

static bool parse_range(struct call *call, const char *name, struct slice text, uint64_t min,
                        uint64_t max, uint64_t *number) {
    return number_parse_range(text, min, max, number) ||
           REJECT(call, "%s must be an integer from %" PRIu64 " to %" PRIu64, name, min, max);
}

static bool add_in_range(struct parser *parser, const char *name, struct slice text, uint64_t min,
                         uint64_t max) {
    uint64_t number;
    return parse_range(parser->call, name, text, min, max, &number) && add_number(parser, number);
}

static bool add_key(struct parser *parser) {
    return args_key(parser->call, parser->call->argv[1]) && add(parser, parser->call->argv[1]);
}

static bool add_id(struct parser *parser, struct slice id) {
    if (id.size > 0 && id.size <= QUEUE_ID_MAX) {
        return add(parser, id);
    }
    return REJECT_AS(parser->call, id.size > 0 ? ERROR_KIND_LEVEL_7_LIMIT : ERROR_KIND_ORDINARY,
                     "a job ID must have 1 to %d bytes", QUEUE_ID_MAX);
}

static bool add_payload(struct parser *parser, struct slice payload) {
    uint64_t limit = call_max_value(parser->call);
    limit = limit < QUEUE_PAYLOAD_MAX ? limit : QUEUE_PAYLOAD_MAX;
    if (payload.size > limit) {
        call_error(parser->call, ERROR_TOOBIG,
                   "the payload of %zu bytes exceeds the limit of %" PRIu64 " bytes", payload.size,
                   limit);
        return false;
    }
    return add(parser, payload);
}

static bool add_state(struct parser *parser, struct slice word) {
    int state = ARGS_KEYWORD(word, QUEUE_STATE_NAMES);
    return state >= 0 ? add_number(parser, (uint64_t)state)
                      : REJECT(parser->call, "the state must be due, delayed, active or dead");
}

static bool add_lease(struct parser *parser, struct slice text) {
    return add_in_range(parser, "LEASE", text, QUEUE_LEASE_MIN_MS, QUEUE_LEASE_MAX_MS);
}

/* Adds a positive random number. */
static bool add_random(struct parser *parser) {
    const struct session_port *port = &parser->call->session->host->port;
    struct error error;
    uint64_t number;
    return port->random(port->data, &number, sizeof number, &error) == ERROR_NONE
               ? add_number(parser, 1 + number % INT64_MAX)
               : REJECT(parser->call, "%s", error.message);
}

/* Adds an ID and a receipt. Receipts are opaque, so a malformed one merely matches no claim. */
static bool add_claim(struct parser *parser, const struct slice *words) {
    uint64_t receipt = 0;
    (void)number_parse_range(words[1], 1, INT64_MAX, &receipt);
    return add_id(parser, words[0]) && add_number(parser, receipt);
}

static bool add_lone_id(struct parser *parser, const struct slice *words) {
    return add_id(parser, words[0]);
}

static bool add_job(struct parser *parser, const struct slice *words) {
    return add_id(parser, words[0]) && add_payload(parser, words[1]) &&
           add_state(parser, words[2]) &&
           add_in_range(parser, "time", words[3], 0, QUEUE_TIME_MAX_MS) &&
           add_in_range(parser, "attempt", words[4], 0, QUEUE_ATTEMPTS_MAX) &&
           add_in_range(parser, "attempts", words[5], 1, QUEUE_ATTEMPTS_MAX) &&
           add_in_range(parser, "backoff", words[6], 0, QUEUE_DELAY_MAX_MS) &&
           add_in_range(parser, "created", words[7], 0, QUEUE_TIME_MAX_MS) && add(parser, words[8]);
}

/* ---- commands ---- */

/* Parses everything after the key in groups of `size` words, one for each job. */
static bool parse_groups(struct parser *parser, unsigned size,
                         bool (*add_group)(struct parser *parser, const struct slice *words)) {
    struct call *call = parser->call;
    if ((call->argc - 2) % size != 0) {
        return args_wrong_count(call);
    }
    if ((call->argc - 2) / size > QUEUE_BATCH_MAX) {
        call_error(call, ERROR_TOOBIG, "a command accepts at most %d jobs", QUEUE_BATCH_MAX);
        return false;
    }
    unsigned at = 2;
    while (at < call->argc && add_group(parser, call->argv + at)) {
        at += size;
    }
    return at == call->argc;
}

bool queue_is_option(enum command_kind kind, struct slice word) {
    return (kind == COMMAND_QADD &&
            ARGS_KEYWORD(word, "ID", "DELAY", "ATTEMPTS", "BACKOFF") >= 0) ||
           (kind == COMMAND_QFAIL && ARGS_KEYWORD(word, "DELAY", "ERROR") >= 0);
}

static bool parse_add(struct parser *parser) {
    struct slice id = slice_of(""), delay = slice_of("0");
    struct slice attempts = slice_of("5"), backoff = slice_of("1000");
    unsigned flags = 0;
    return args_options(parser->call, 3, &flags,
                        OPTIONS({"ID", HAS_ID, .text = &id}, {"DELAY", .text = &delay},
                                {"ATTEMPTS", .text = &attempts}, {"BACKOFF", .text = &backoff})) &&
           (flags == HAS_ID ? add_id(parser, id) : add(parser, id)) &&
           add_in_range(parser, "DELAY", delay, 0, QUEUE_DELAY_MAX_MS) &&
           add_in_range(parser, "ATTEMPTS", attempts, 1, QUEUE_ATTEMPTS_MAX) &&
           add_in_range(parser, "BACKOFF", backoff, 0, QUEUE_DELAY_MAX_MS) &&
           add_payload(parser, parser->call->argv[2]) &&
           (flags == HAS_ID ? add_number(parser, 0) : add_random(parser));
}

static bool parse_take(struct parser *parser, unsigned first) {
    struct slice count = slice_of("1"), lease = slice_of("30000");
    return args_options(parser->call, first, NULL,
                        OPTIONS({"COUNT", .text = &count}, {"LEASE", .text = &lease})) &&
           add_in_range(parser, "COUNT", count, 1, QUEUE_BATCH_MAX) && add_lease(parser, lease) &&
           add_random(parser);
}

static bool parse_fail(struct parser *parser) {
    struct slice delay = {0}, error = slice_of("");
    unsigned flags = 0;
    return args_options(parser->call, 4, &flags,
                        OPTIONS({"DELAY", HAS_DELAY, .text = &delay}, {"ERROR", .text = &error})) &&
           add_claim(parser, parser->call->argv + 2) &&
           (flags == HAS_DELAY ? add_in_range(parser, "DELAY", delay, 0, QUEUE_DELAY_MAX_MS)
                               : add_number(parser, QUEUE_USE_BACKOFF)) &&
           add(parser, error);
}

static bool parse_list(struct parser *parser) {
    struct slice state = {0}, cursor = slice_of("");
    struct slice count = slice_of("100"), limit = slice_of("1048576");
    unsigned flags = 0;
    return args_options(parser->call, 2, &flags,
                        OPTIONS({"STATE", HAS_STATE, .text = &state}, {"CURSOR", .text = &cursor},
                                {"COUNT", .text = &count}, {"TRUNCATE", .text = &limit})) &&
           add_in_range(parser, "COUNT", count, 1, QUEUE_BATCH_MAX) &&
           add_in_range(parser, "TRUNCATE", limit, 0, QUEUE_PAYLOAD_MAX) &&
           (flags == HAS_STATE ? add_state(parser, state) : add_number(parser, QUEUE_STATES)) &&
           add(parser, cursor);
}

static bool parse(struct parser *parser, enum command_kind kind) {
    if (!add_key(parser)) {
        return false;
    }
    switch (kind) {
    case COMMAND_QADD:
        return parse_add(parser);
    case COMMAND_QTAKE:
        return parse_take(parser, 2);
    case COMMAND_QACK:
        return parse_groups(parser, 2, add_claim);
    case COMMAND_QFAIL:
        return parse_fail(parser);
    case COMMAND_QEXTEND:
        return add_claim(parser, parser->call->argv + 2) &&
               add_lease(parser, parser->call->argv[4]);
    case COMMAND_QRESTORE:
        return parse_groups(parser, QUEUE_FIELDS, add_job);
    case COMMAND_QLIST:
        return parse_list(parser);
    default:
        return parse_groups(parser, 1, add_lone_id);
    }
}

bool queue_encode(struct call *call, enum command_kind kind, struct buffer *out) {
    struct parser parser = parser_make(call);
    bool is_valid = parse(&parser, kind);
    if (is_valid) {
        const struct command command =
            call_with_project_and_token(call->session, &(struct command){.kind = kind});
        command_encode(out, &command, parser.args, parser.n);
    }
    parser_free(&parser);
    return is_valid;
}

void verb_queue(struct call *call) {
    struct parser parser = parser_make(call);
    struct command command = {.kind = call->verb->operation};
    if (command.kind == COMMAND_QRETRY && call->argc == 2) {
        command.kind = COMMAND_QRETRY_DEAD;
    }
    if (parse(&parser, command.kind)) {
        call_submit(call, &command, parser.args, parser.n);
    }
    parser_free(&parser);
}

/* The claim of a client that has left needs no receipt, because its lease expires. */
void verb_bqtake(struct call *call) {
    struct parser parser = parser_make(call);
    struct blocking blocking = {.n_keys = 1, .probe = COMMAND_QPROBE};
    if (add_key(&parser) &&
        parse_range(call, "the timeout", call->argv[2], 0, QUEUE_DELAY_MAX_MS,
                    &blocking.timeout_ms) &&
        parse_take(&parser, 3)) {
        call_submit_blocking(call, &(struct command){.kind = COMMAND_QTAKE}, parser.args, parser.n,
                             &blocking);
    }
    parser_free(&parser);
}
