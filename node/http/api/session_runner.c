#include "node/http/api/session_runner.h"

#include "protocol/error_kind.h"

static void add_command(struct runner *base, size_t argc, const struct slice *argv) {
    struct session_runner *runner = (struct session_runner *)base;
    fiber_yield_if_due();
    if (runner->selected != base->database) {
        runner->selected = base->database;
        base->has_failed = !api_select(runner->exchange, base->database);
    }
    if (base->has_failed) {
        return;
    }
    if (runner->n_commands++ == 0) {
        link_send_strings(&runner->exchange->link, "MULTI");
    }
    link_send(&runner->exchange->link, (unsigned)argc, argv);
}

static bool receive_results(struct session_runner *runner) {
    struct exchange *exchange = runner->exchange;
    link_send_strings(&exchange->link, "EXEC");
    for (unsigned i = 0; i <= runner->n_commands; i++) { /* MULTI has a reply too. */
        if (!api_receive(exchange, &runner->results)) {
            return false;
        }
    }
    if (!api_await_reply(exchange, &runner->results)) {
        return api_fail_link(exchange);
    }
    runner->base.is_rolled_back = error_kind_implied_by(runner->results) == ERROR_KIND_LIMIT;
    if (runner->base.is_rolled_back) {
        return true;
    }
    const struct reply header = reply_next(&runner->results);
    return header.kind != REPLY_ERROR || api_fail_reply(exchange, header.text);
}

static int exec_transaction(struct runner *base) {
    struct session_runner *runner = (struct session_runner *)base;
    base->has_failed = base->has_failed || !receive_results(runner);
    runner->n_commands = 0;
    return base->has_failed ? 1 : 0;
}

struct runner_result session_runner_parse(struct slice *replies) {
    struct reply reply = reply_next(replies);
    return (struct runner_result){.type = reply.kind == REPLY_NIL       ? RUNNER_NIL
                                          : reply.kind == REPLY_INTEGER ? RUNNER_INTEGER
                                          : reply.kind == REPLY_BULK    ? RUNNER_STRING
                                          : reply.kind == REPLY_ERROR   ? RUNNER_ERROR
                                          : reply.kind == REPLY_ARRAY   ? RUNNER_ARRAY
                                                                        : RUNNER_OTHER,
                                  .integer = reply.integer,
                                  .text = reply.text};
}

static struct runner_result next_result(struct runner *base) {
    struct session_runner *runner = (struct session_runner *)base;
    struct slice error = runner->results;
    return session_runner_parse(base->is_rolled_back ? &error : &runner->results);
}

struct session_runner session_runner_make(struct exchange *exchange) {
    return (struct session_runner){
        .base = {.add = add_command, .exec = exec_transaction, .next = next_result},
        .exchange = exchange};
}
