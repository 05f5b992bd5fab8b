/* ONCE: idempotency sessions, whose writes apply exactly once. See docs/guarantees.md. */
#include "node/commands/connection/once.h"
#include "base/limits.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/state.h"
#include "node/sessions/observe/sent_command.h"

static bool parse_session(struct call *call, struct slice text, uint8_t id[COMMAND_SESSION_SIZE]) {
    return hex_decode(text, id, COMMAND_SESSION_SIZE) ||
           REJECT(call, "a session ID must be the 32 digits that ONCE OPEN returned");
}

static bool parse_number(struct call *call, struct slice text, uint64_t max, uint64_t *number) {
    if (!number_parse_range(text, 1, max, number)) {
        return REJECT(call, "value is not an integer or out of range");
    }
    return true;
}

static bool parse_ttl(struct call *call, uint64_t *ttl_ms) {
    *ttl_ms = LIMIT_ONCE_TTL_DEFAULT_MS;
    struct slice text = {0};
    if (!args_single_option(call, 2, "TTL", &text)) {
        return false;
    }
    if (call->argc > 2 &&
        !number_parse_range(text, LIMIT_ONCE_TTL_MIN_MS, LIMIT_ONCE_TTL_MAX_MS, ttl_ms)) {
        return REJECT(call, "TTL must be from %d to %d milliseconds", LIMIT_ONCE_TTL_MIN_MS,
                      LIMIT_ONCE_TTL_MAX_MS);
    }
    return true;
}

void once_submit_open(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    uint8_t id[COMMAND_SESSION_SIZE];
    uint64_t ttl_ms;
    struct error error;
    if (!parse_ttl(call, &ttl_ms)) {
        return;
    }
    enum error_code code = port->random(port->data, id, sizeof id, &error);
    if (code != ERROR_NONE) {
        call_error(call, code, "%s", error.message);
        return;
    }
    struct slice args[] = {slice_make(id, sizeof id), SLICE_U64(ttl_ms)};
    struct command command = {.kind = COMMAND_ONCE_OPEN};
    call_submit(call, &command, args, 2);
}

void once_submit_close(struct call *call) {
    uint8_t id[COMMAND_SESSION_SIZE];
    if (call->argc != 3) {
        args_wrong_count(call);
        return;
    }
    if (parse_session(call, call->argv[2], id)) {
        struct slice arg = slice_make(id, sizeof id);
        struct command command = {.kind = COMMAND_ONCE_CLOSE};
        call_submit(call, &command, &arg, 1);
    }
}

void once_confirm_order(struct call *call) {
    if (call->argc != 2) {
        args_wrong_count(call);
    } else if (call_check_level(call, MACHINE_LEVEL_8)) {
        call_ok(call);
    }
}

/* Parses numbers that are separated by commas. Each must be lower than the command's own, so that
 * two commands cannot wait for each other. */
static bool parse_predecessors(struct call *call, struct slice text, struct once_prefix *prefix,
                               struct once_order *order) {
    size_t size = sizeof(uint64_t);
    bytes_put_u64(order->bytes, prefix->low);
    for (size_t start = 0, end = 0; end <= text.size; end++) {
        uint64_t sequence;
        if (end < text.size && text.data[end] != ',') {
            continue;
        }
        if (size == sizeof order->bytes || end == start ||
            !number_parse_range(slice_make(text.data + start, end - start), 0, prefix->sequence - 1,
                                &sequence)) {
            return REJECT(call, "AFTER takes 1 to %d lower sequence numbers, separated by commas",
                          LIMIT_ONCE_PREDECESSORS);
        }
        bytes_put_u64(order->bytes + size, sequence);
        size += sizeof(uint64_t);
        start = end + 1;
    }
    prefix->order = slice_make(order->bytes, size);
    return call_check_level(call, MACHINE_LEVEL_8);
}

bool once_parse_prefix(struct call *call, struct once_prefix *prefix, struct once_order *order,
                       unsigned *first) {
    *first = sent_command_once_position(call->argc, call->argv);
    if (call->argc < 4) {
        return args_wrong_count(call);
    }
    if (!parse_session(call, call->argv[1], prefix->id) ||
        !parse_number(call, call->argv[2], INT64_MAX, &prefix->sequence)) {
        return false;
    }
    if (call->argc <= *first) {
        return args_wrong_count(call);
    }
    bool has_done = slice_equal_nocase(call->argv[3], "DONE");
    if (has_done && !parse_number(call, call->argv[4], prefix->sequence, &prefix->low)) {
        return false;
    }
    return *first == (has_done ? 5 : 3) ||
           parse_predecessors(call, call->argv[*first - 1], prefix, order);
}
