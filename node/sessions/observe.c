#include "node/sessions/observe.h"

#include <stdio.h>

#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/metrics/requests.h"
#include "node/sessions/auth/redaction.h"

enum { SAMPLED_ARGS = 16 };

/* The state machine keeps the command of a read that has timed out. */
static struct command command_of(const struct observed_request *request) {
    struct command command = {0};
    if (request->op->command.size > 0) {
        command = command_view(buffer_slice(&request->op->command));
    } else if (request->session != NULL) {
        command.project = session_project(request->session);
        command.token = session_access_token(&request->session->access);
    }
    return command;
}

/* Returns a log index at which the request's project existed, an earlier index, or 0. A later index
 * could attribute the request to the next project with that name. */
static uint64_t origin_index(const struct observed_request *request,
                             const struct command *command) {
    const struct op *op = request->op;
    enum error_code code =
        request->result->kind == RESULT_ERROR ? request->result->code : ERROR_NONE;
    if (code == ERROR_NOAUTH || code == ERROR_NOPROJECT || code == ERROR_WRONGPASS) {
        return 0;
    }
    if (command->token != COMMAND_TOKEN_OPEN && command->token != COMMAND_TOKEN_SERVICE) {
        uint64_t login_index =
            request->session == NULL
                ? 0
                : session_access_login_index(&request->session->access,
                                             project_owner(command->project), command->token);
        /* A failed request may not have reached the check of its token. */
        if (login_index != 0 || code != ERROR_NONE) {
            return login_index;
        }
    }
    /* A script can finish after its project was deleted. */
    uint64_t index = command_runs_script(buffer_slice(&op->command)) ? op->index : op->seen_index;
    return op->min_index != SESSION_SEEN_UNKNOWN && op->min_index > index ? op->min_index : index;
}

/* ---- the slow log ---- */

/* Appends an argument to a slow log entry as the client wrote it. Returns false for the argument
 * types that are omitted: secrets and values that the node has added. */
static bool put_word(struct buffer *words, char letter, struct slice arg) {
    char number[24];
    if (letter == 'i' || letter == 'o') {
        int size = snprintf(number, sizeof number, "%lld", (long long)bytes_get_u64(arg.data));
        slow_log_put_arg(words, slice_make(number, (size_t)size));
        return true;
    }
    if (letter == '\0' || strchr("kvpf", letter) == NULL) {
        return false;
    }
    slow_log_put_arg(words, arg);
    return true;
}

/* Reconstructs the client's command line, and returns the number of words. For a command of kind 0,
 * it writes only the name. */
static uint32_t put_words(struct buffer *words, const char *name, const struct command *command) {
    const struct command_rule *rule = command_rule_of((unsigned)command->kind);
    struct reader args = reader_make(command->args);
    uint32_t i = 0, n = 1;
    slow_log_put_arg(words, slice_of(name));
    for (; i < command->n_args && n < SLOW_LOG_ARGS_MAX && rule != NULL && rule->n_letters > 0;
         i++) {
        n += put_word(words, command_arg_letter(rule, i), command_next_arg(&args));
    }
    if (n == SLOW_LOG_ARGS_MAX && i < command->n_args) {
        char text[40];
        snprintf(text, sizeof text, "... (of %u arguments)", command->n_args);
        slow_log_put_arg(words, slice_of(text));
        n++;
    }
    return n;
}

void observe_slow_request(struct observed_request request, uint64_t took_us) {
    const struct session_host *host = request.host;
    const struct session *session = request.session;
    struct command command = command_of(&request);
    struct slow_operation slow = {.at_ms = host->port.wall_ms(host->port.data),
                                  .index = origin_index(&request, &command),
                                  .duration_us = took_us,
                                  .failed = request.result->kind == RESULT_ERROR,
                                  .project = project_owner(command.project),
                                  .client = slice_of(session != NULL ? session->peer : ""),
                                  .name = slice_of(session != NULL ? session->name : "")};
    if (request.is_step) {
        command.kind = 0;
        slow.project = redaction_public_part(host->credentials, slow.project);
    }
    struct buffer words = {0};
    slow.n_words = put_words(&words, requests_verb_name(request.verb), &command);
    slow.words = buffer_slice(&words);
    if (slow.project.size > 0) {
        slow_log_add(host->slow_log, &slow);
    }
    buffer_free(&words);
}

/* ---- hot keys ---- */

static void sample_keys(const struct session_host *host, const struct command *command,
                        uint64_t index) {
    struct reader args = reader_make(command->args);
    for (uint32_t i = 0; i < command->n_args && i < SAMPLED_ARGS; i++) {
        struct slice arg = command_next_arg(&args);
        struct command nested;
        if (command_has_trait(command->kind, TRAIT_NESTS)) {
            if (command_decode_nested(command, arg, &nested, NULL) == ERROR_NONE) {
                sample_keys(host, &nested, index);
            }
        } else if (command_arg_letter(&command_rules[command->kind], i) == 'k') {
            busy_keys_record_sample(host->busy_keys, project_owner(command->project), arg, index,
                                    host->sample_weight);
        }
    }
}

void observe_keys(struct observed_request request) {
    struct session_host *host = request.host;
    if (host->busy_keys != NULL) {
        const struct command command = command_of(&request);
        sample_keys(host, &command, origin_index(&request, &command));
        host->requests_until_sample =
            busy_keys_next_sample(host->busy_keys, session_host_now_us(host), &host->sample_weight);
    }
}
