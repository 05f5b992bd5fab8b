/* ONCE: sessions whose writes are numbered and carried out exactly once. docs/guarantees.md */
#include "base/limits.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/sessions/call.h"

static void refuse_arguments(struct call *call) {
    call_error(call, "ERR", "wrong number of arguments for 'once' command");
}

/* A session as ONCE OPEN answered it, or an error reply. */
static bool parse_session(struct call *call, struct slice text, uint8_t id[COMMAND_SESSION_SIZE]) {
    bool good = hex_decode(text, id, COMMAND_SESSION_SIZE);
    if (!good) {
        call_error(call, "ERR", "a session ID must be the 32 digits that ONCE OPEN returned");
    }
    return good;
}

static bool parse_number(struct call *call, struct slice text, uint64_t most, uint64_t *number) {
    if (!number_parse_range(text, 1, most, number)) {
        call_error(call, "ERR", "value is not an integer or out of range");
        return false;
    }
    return true;
}

/* OPEN and CLOSE */

static bool parse_ttl(struct call *call, uint64_t *ttl_ms) {
    *ttl_ms = LIMIT_ONCE_TTL_DEFAULT_MS;
    if (call->argc == 2) {
        return true;
    }
    if (call->argc != 4 || !slice_equal_nocase(call->argv[2], "TTL")) {
        call_syntax_error(call);
        return false;
    }
    if (!number_parse_range(call->argv[3], LIMIT_ONCE_TTL_MIN_MS, LIMIT_ONCE_TTL_MAX_MS, ttl_ms)) {
        call_error(call, "ERR", "TTL must be from %d to %d milliseconds", LIMIT_ONCE_TTL_MIN_MS,
                   LIMIT_ONCE_TTL_MAX_MS);
        return false;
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
        call_error(call, error_prefix(code), "%s", error.message);
        return;
    }
    struct slice args[] = {slice_make(id, sizeof id), SLICE_U64(ttl_ms)};
    struct command command = {.kind = COMMAND_ONCE_OPEN};
    call_submit(call, &command, args, 2);
}

void once_submit_close(struct call *call) {
    uint8_t id[COMMAND_SESSION_SIZE];
    if (call->argc != 3) {
        refuse_arguments(call);
        return;
    }
    if (parse_session(call, call->argv[2], id)) {
        struct slice arg = slice_make(id, sizeof id);
        struct command command = {.kind = COMMAND_ONCE_CLOSE};
        call_submit(call, &command, &arg, 1);
    }
}

/* A numbered write */

/* *first is where the command begins. False after an error reply. */
bool once_parse_prefix(struct call *call, struct once_prefix *prefix, unsigned *first) {
    *first = 3;
    if (call->argc < 4) {
        refuse_arguments(call);
        return false;
    }
    if (!parse_session(call, call->argv[1], prefix->id) ||
        !parse_number(call, call->argv[2], INT64_MAX, &prefix->sequence)) {
        return false;
    }
    if (!slice_equal_nocase(call->argv[3], "DONE")) {
        return true;
    }
    *first = 5;
    if (call->argc < 6) {
        refuse_arguments(call);
        return false;
    }
    return parse_number(call, call->argv[4], prefix->sequence, &prefix->low);
}
