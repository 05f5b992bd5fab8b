#include "node/sessions/observe/recording.h"

#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/scripts/messages.h"
#include "node/sessions/auth/redaction.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/sent_command.h"

enum { LISTED_KEYS = 32, SEARCHED_ARGS = 128, NOTED_KEYS = 4 };

/* The state machine keeps the command of a read that has timed out. A login may come from a session
 * that has no project to stand in for it. */
static struct command command_of(const struct observed_request *request) {
    struct command command = {0};
    if (request->op->command.size > 0) {
        command = command_view(buffer_slice(&request->op->command));
    } else if (request->session != NULL && session_access_has_project(&request->session->access)) {
        command.project = session_database(request->session);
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
    uint64_t index =
        command_runs_script(buffer_slice(&op->command)) ? op->run.index : op->run.seen_index;
    return op->min_index != SESSION_SEEN_UNKNOWN && op->min_index > index ? op->min_index : index;
}

/* ---- keys ---- */

/* The first distinct keys of a request, and the script that it calls. */
struct key_list {
    unsigned n;
    unsigned n_searched;
    struct slice keys[LISTED_KEYS];
    struct slice script;
    bool has_several_scripts;
};

static void add_key(struct key_list *list, struct slice key) {
    for (unsigned i = 0; i < list->n; i++) {
        if (slice_equal(list->keys[i], key)) {
            return;
        }
    }
    if (list->n < LISTED_KEYS && key.size > 0) {
        list->keys[list->n++] = key;
    }
}

static void add_declared_keys(struct key_list *list, struct slice encoded_call) {
    struct script_call call;
    if (script_call_decode(encoded_call, &call) &&
        (call.flags & (SCRIPT_CALL_LOAD | SCRIPT_CALL_KILL)) == 0) {
        list->has_several_scripts |= list->script.size > 0 && !slice_equal(list->script, call.sha);
        list->script = call.sha;
        struct reader keys = reader_make(call.keys);
        for (uint32_t i = 0; i < call.n_keys && i < LISTED_KEYS; i++) {
            add_key(list, reader_bytes(&keys));
        }
    }
}

static void add_keys(struct key_list *list, const struct command *command) {
    const struct command_rule *rule = &command_rules[command->kind];
    struct reader args = reader_make(command->args);
    bool is_transaction = command_has_trait(command->kind, TRAIT_WATCHES);
    uint64_t n_skipped = is_transaction ? 2 * bytes_get_u64(command_next_arg(&args).data) : 0;
    for (; n_skipped > 0; n_skipped--) {
        (void)command_next_arg(&args); /* watched keys and their versions */
    }
    for (uint32_t i = 0; args.rest.size > 0 && list->n_searched++ < SEARCHED_ARGS; i++) {
        struct slice arg = command_next_arg(&args);
        if (is_transaction || command_arg_letter(rule, i) == 'c') {
            const struct command nested = command_view(arg);
            add_keys(list, &nested);
        } else if (command->kind == COMMAND_EVAL || command->kind == COMMAND_EVAL_RO) {
            add_declared_keys(list, arg);
        } else if (command_arg_letter(rule, i) == 'k') {
            add_key(list, arg);
        }
    }
}

/* ---- the slow log ---- */

/* EXEC alone would not tell which transaction was slow. Returns the number of words. */
static uint32_t put_key_note(struct buffer *words, const struct display *display,
                             const struct command *command) {
    struct key_list list = {0};
    struct buffer note = {0};
    add_keys(&list, command);
    if (list.n == 0) {
        return 0;
    }
    for (unsigned i = 0; i < list.n && i < NOTED_KEYS; i++) {
        buffer_put_text(&note, i == 0 ? "(keys: " : ", ");
        display_word(display, list.keys[i], &note);
    }
    buffer_put_text(&note, list.n > NOTED_KEYS ? ", ...)" : ")");
    buffer_put_bytes(words, buffer_slice(&note));
    buffer_free(&note);
    return 1;
}

/* Without its operation, a request is attributed to the session's current project, which a pipeline
 * may have changed in the meantime. */
static bool is_project_certain(const struct observed_request *request,
                               const struct command *command) {
    return command->kind != 0 ||
           (request->meter != NULL &&
            slice_equal(meter_project(request->meter), project_owner(command->project)));
}

static uint32_t put_words(struct buffer *words, const struct observed_request *request,
                          const struct command *command) {
    bool has_token = command->token != COMMAND_TOKEN_SERVICE &&
                     (request->session == NULL || command->token != COMMAND_TOKEN_OPEN ||
                      request->session->access.role == ROLE_TOKEN);
    const struct display display = {is_project_certain(request, command) ? SLOW_LOG_ARGS_MAX : 1,
                                    SLOW_LOG_ARG_BYTES,
                                    display_credentials(request->host, has_token)};
    struct slice argv[SLOW_LOG_ARGS_MAX];
    const struct sent_command sent = sent_command_read(request->sent, request->verb, argv);
    /* Programs rely on the name being in lowercase. */
    argv[0] = slice_make(sent.verb->name, strcspn(sent.verb->name, "|"));
    uint32_t n = sent_command_show(sent, &display, words);
    return request->verb->operation == COMMAND_TRANSACTION
               ? n + put_key_note(words, &display, command)
               : n;
}

/* In a transaction with several scripts, any of them could be the slow one. */
static struct slice only_script(const struct command *command) {
    struct key_list list = {0};
    add_keys(&list, command);
    bool is_ambiguous = list.has_several_scripts || list.n_searched > SEARCHED_ARGS;
    return is_ambiguous ? slice_of("") : list.script;
}

void observe_slow_request(struct observed_request request, uint64_t took_us) {
    const struct session_host *host = request.host;
    const struct session *session = request.session;
    struct command command = command_of(&request);
    struct slow_operation slow = {.at_ms = host->port.wall_ms(host->port.data),
                                  .duration_us = took_us,
                                  .script_cpu_ms = request.op->run.script_cpu_ms,
                                  .project = project_owner(command.project)};
    if (request.is_step) {
        slow.project = redaction_public_part(host->credentials, slow.project);
    }
    /* Reading the log must not displace its entries. */
    if (slow.project.size == 0 || !slow_log_admits(host->slow_log, &slow) ||
        strstr(request.verb->name, "slowlog") != NULL) {
        return;
    }
    slow.index = origin_index(&request, &command);
    slow.database = (uint8_t)(project_database(command.project) % LIMIT_DATABASES);
    slow.wait = request.op->wait.reason;
    slow.script = only_script(&command);
    slow.failed = result_is_error(request.result);
    slow.client = slice_of(session != NULL ? session->peer : "");
    slow.name = redaction_public_part(NULL, slice_of(session != NULL ? session->name : ""));
    slow.is_of_service = session != NULL && session->access.role != ROLE_TOKEN;
    struct buffer words = {0};
    slow.n_words = put_words(&words, &request, &command);
    slow.words = buffer_slice(&words);
    slow_log_add(host->slow_log, &slow);
    buffer_free(&words);
}

/* ---- hot keys ---- */

void observe_keys(struct observed_request request) {
    struct session_host *host = request.host;
    if (host->busy_keys != NULL) {
        const struct command command = command_of(&request);
        uint64_t index = origin_index(&request, &command);
        struct key_list list = {0};
        add_keys(&list, &command);
        for (unsigned i = 0; i < list.n; i++) {
            busy_keys_record_sample(host->busy_keys, command.project,
                                    redaction_public_part(NULL, list.keys[i]), index,
                                    host->sample_weight);
        }
        host->requests_until_sample =
            busy_keys_next_sample(host->busy_keys, session_host_now_us(host), &host->sample_weight);
    }
}
