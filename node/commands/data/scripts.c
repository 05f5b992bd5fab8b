/* EVAL, its variants and SCRIPT. See node/scripts/scripts.h for how a call is executed. */
#include <string.h>

#include "base/limits.h"
#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/machine.h"
#include "node/metrics/status.h"
#include "node/scripts/messages.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/observe/sent_command.h"
#include "protocol/resp.h"

/* ---- running scripts ---- */

/* Converts a SHA-1 to lowercase. Returns false if it has the wrong length. */
static bool parse_sha(struct slice text, char sha[SCRIPT_SHA_SIZE]) {
    for (size_t i = 0; i < text.size && i < SCRIPT_SHA_SIZE; i++) {
        sha[i] = (char)ascii_lower(text.data[i]);
    }
    return text.size == SCRIPT_SHA_SIZE;
}

/* Older leaders cannot run a script in MULTI or ONCE. The refusal makes EXEC fail. */
static bool check_nesting(struct call *call) {
    struct queueing *queueing = call->queueing;
    struct error error;
    if ((queueing == NULL && call->once == NULL) ||
        session_host_require_level(call->session->host, MACHINE_LEVEL_5,
                                   "a script in MULTI or ONCE", &error) == ERROR_NONE) {
        return true;
    }
    if (queueing != NULL) {
        *queueing = (struct queueing){
            .answered = true, .is_command = true, .code = error.code, .error = error};
    } else {
        call_error(call, error.code, "%s", error.message);
    }
    return false;
}

static void submit_call(struct call *call, unsigned flags, const char sha[SCRIPT_SHA_SIZE],
                        struct slice text, uint32_t n_keys) {
    /* The commands within a script cannot wait for the level. */
    if (level_wait_begin(call->session, MACHINE_LEVEL_5) || !check_nesting(call)) {
        return;
    }
    bool has_words = call->argc > 3;
    const struct slice *words = has_words ? call->argv + 3 : NULL;
    uint32_t n_words = has_words ? call->argc - 3 : 0;
    struct buffer bytes = {0};
    flags |= command_is_write(call->verb->operation) ? 0 : SCRIPT_CALL_READ_ONLY;
    flags |= call_resp_version(call) == 3 ? SCRIPT_CALL_RESP3 : 0;
    script_call_encode(&bytes, (uint8_t)flags, slice_make(sha, SCRIPT_SHA_SIZE), text, words,
                       n_keys, has_words ? words + n_keys : NULL, n_words - n_keys);
    /* A transaction with any script runs on the leader. */
    struct command command = {.kind =
                                  call->queueing != NULL ? COMMAND_EVAL : call->verb->operation};
    struct slice arg = buffer_slice(&bytes);
    if (arg.size <= LIMIT_VALUE_SIZE_MAX) {
        call_submit(call, &command, &arg, 1);
    } else {
        call_error(call, ERROR_TOOBIG,
                   "a script call of %zu bytes, including its keys and arguments, exceeds the "
                   "limit of %llu bytes",
                   arg.size, (unsigned long long)LIMIT_VALUE_SIZE_MAX);
    }
    buffer_free(&bytes);
}

/* Returns false after an error reply. */
static bool parse_numkeys(struct call *call, uint32_t *n_keys) {
    int64_t n;
    if (!args_integer(call, call->argv[2], INT64_MIN, &n)) {
        return false;
    }
    if (n > (int64_t)call->argc - 3) {
        return REJECT(call, "Number of keys can't be greater than number of args");
    }
    if (n < 0) {
        return REJECT(call, "Number of keys can't be negative");
    }
    *n_keys = (uint32_t)n;
    return true;
}

static bool check_text(struct call *call, struct slice text) {
    if (text.size <= LIMIT_SCRIPT_TEXT) {
        return true;
    }
    call_error(call, ERROR_TOOBIG, "script of %zu bytes exceeds the limit of %llu bytes", text.size,
               (unsigned long long)LIMIT_SCRIPT_TEXT);
    return false;
}

void verb_eval(struct call *call) {
    char sha[SCRIPT_SHA_SIZE];
    uint32_t n_keys;
    if (check_text(call, call->argv[1]) && parse_numkeys(call, &n_keys)) {
        script_hash(call->argv[1], sha);
        submit_call(call, SCRIPT_CALL_HAS_SOURCE, sha, call->argv[1], n_keys);
    }
}

void verb_evalsha(struct call *call) {
    char sha[SCRIPT_SHA_SIZE];
    uint32_t n_keys;
    if (!parse_numkeys(call, &n_keys)) {
        return;
    }
    if (!parse_sha(call->argv[1], sha)) {
        call_error_as(call, ERROR_KIND_RESTRICTION, "NOSCRIPT",
                      "No matching script. Please use EVAL.");
        return;
    }
    submit_call(call, 0, sha, (struct slice){0}, n_keys);
}

/* ---- SCRIPT ---- */

void verb_script_load(struct call *call) {
    char sha[SCRIPT_SHA_SIZE];
    struct slice text = call->argv[2];
    if (check_text(call, text)) {
        script_hash(text, sha);
        submit_call(call, SCRIPT_CALL_LOAD | SCRIPT_CALL_HAS_SOURCE, sha, text, 0);
    }
}

struct exists_step {
    struct call_step step;
    unsigned n;
};

static bool write_exists_reply(struct call_step *step, struct session *session,
                               const struct result *result, struct buffer *out) {
    unsigned n = ((struct exists_step *)step)->n;
    (void)session;
    if (result->kind == RESULT_ERROR && result->code == ERROR_INVALID) {
        /* The leader runs a release without scripts. */
        resp_write_array(out, n);
        for (unsigned i = 0; i < n; i++) {
            resp_write_integer(out, 0);
        }
        return true;
    }
    if (result->kind != RESULT_INTEGERS) {
        return false;
    }
    struct reader versions = reader_make(buffer_slice(&result->data));
    resp_write_array(out, result->data.size / sizeof(uint64_t));
    while (versions.rest.size > 0) {
        resp_write_integer(out, reader_u64(&versions) != 0);
    }
    return true;
}

void verb_script_exists(struct call *call) {
    unsigned n = call->argc - 2;
    struct exists_step *exists_step = mem_zalloc(1, sizeof *exists_step);
    struct call_step *step = &exists_step->step;
    exists_step->n = n;
    struct buffer name = project_of_scripts(session_project(call->session));
    struct slice *keys = mem_zalloc(n, sizeof keys[0]);
    char(*shas)[SCRIPT_SHA_SIZE] = mem_zalloc(n, sizeof shas[0]);
    for (unsigned i = 0; i < n; i++) {
        /* An invalid SHA-1 is replaced with a key that no script has. */
        keys[i] = parse_sha(call->argv[2 + i], shas[i]) ? slice_make(shas[i], SCRIPT_SHA_SIZE)
                                                        : slice_of("-");
    }
    struct command command = {.kind = COMMAND_VERSIONS, .project = buffer_slice(&name)};
    step->done = write_exists_reply;
    call_step_prepare(step, call->session, &command, keys, n);
    call_submit_step(call, step);
    buffer_free(&name);
    mem_free(shas);
    mem_free(keys);
}

/* The script cache has no tokens, so a second read checks the connection's permission. It comes
 * last, because a new project could take the name in between. */
struct show_step {
    struct call_step step;
    bool has_read_cache;
    bool is_cached;
    struct buffer source;
};

static void release_show(struct call_step *step) {
    buffer_free(&((struct show_step *)step)->source);
}

static bool continue_show(struct call_step *step, struct session *session,
                          const struct result *result, struct buffer *out) {
    struct show_step *show = (struct show_step *)step;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    if (show->has_read_cache) {
        if (show->is_cached) {
            resp_write_bulk(out, buffer_slice(&show->source));
        } else {
            resp_write_error(out, "NOSCRIPT", "No matching script.");
        }
        return true;
    }
    show->has_read_cache = true;
    show->is_cached = result->kind == RESULT_BULK;
    if (show->is_cached) {
        const struct display whole = {.word_bytes = LIMIT_SCRIPT_TEXT};
        display_word(&whole, buffer_slice(&result->data), &show->source);
    }
    struct command probe =
        call_with_project_and_token(session, &(struct command){.kind = COMMAND_VERSIONS});
    const struct slice key = slice_of("-");
    call_step_prepare(step, session, &probe, &key, 1);
    step->again = true;
    return false;
}

void verb_script_show(struct call *call) {
    char sha[SCRIPT_SHA_SIZE];
    if (!parse_sha(call->argv[2], sha)) {
        call_error_as(call, ERROR_KIND_RESTRICTION, "NOSCRIPT", "No matching script.");
        return;
    }
    struct buffer name = project_of_scripts(session_project(call->session));
    struct command get = {.kind = COMMAND_GET, .project = buffer_slice(&name)};
    const struct slice key = slice_make(sha, sizeof sha);
    struct show_step *show = mem_zalloc(1, sizeof *show);
    show->step = (struct call_step){.done = continue_show, .release = release_show, .blocks = true};
    call_step_prepare(&show->step, call->session, &get, &key, 1);
    call_submit_step(call, &show->step);
    buffer_free(&name);
}

/* The state of SCRIPT FLUSH and SCRIPT KILL. A command without effect first checks the
 * connection's permission. The commands are then tried in order until one finds something to
 * do. */
struct guarded_step {
    struct call_step step;
    struct buffer commands[2];
    unsigned n_commands;
    unsigned n_sent;
};

static void release_guarded(struct call_step *step) {
    struct guarded_step *guarded_step = (struct guarded_step *)step;
    for (unsigned i = 0; i < guarded_step->n_commands; i++) {
        buffer_free(&guarded_step->commands[i]);
    }
}

static bool found_nothing(const struct result *result) {
    return result->kind == RESULT_REPLY && result->data.data[0] == '-';
}

static bool continue_guarded(struct call_step *step, struct session *session,
                             const struct result *result, struct buffer *out) {
    struct guarded_step *guarded_step = (struct guarded_step *)step;
    (void)session;
    (void)out;
    if (guarded_step->n_sent == guarded_step->n_commands || result->kind == RESULT_ERROR ||
        (guarded_step->n_sent > 0 && !found_nothing(result))) {
        return false;
    }
    step->command = guarded_step->commands[guarded_step->n_sent];
    guarded_step->commands[guarded_step->n_sent++] = (struct buffer){0};
    step->is_write = true; /* The probe may have been a read. */
    step->again = true;
    return false;
}

static void add_guarded_command(struct guarded_step *guarded_step, const struct command *command,
                                const struct slice *args, uint32_t n_args) {
    command_encode(&guarded_step->commands[guarded_step->n_commands++], command, args, n_args);
}

/* Adds a call of a script that does not exist. */
static void add_guarded_script(struct guarded_step *guarded_step, const struct session *session,
                               const struct command *command, uint8_t flags) {
    char sha[SCRIPT_SHA_SIZE];
    struct buffer bytes = {0};
    memset(sha, '0', sizeof sha);
    script_call_encode(&bytes, flags, slice_make(sha, sizeof sha), (struct slice){0}, NULL, 0, NULL,
                       0);
    struct command complete = call_with_project_and_token(session, command);
    struct slice arg = buffer_slice(&bytes);
    add_guarded_command(guarded_step, &complete, &arg, 1);
    buffer_free(&bytes);
}

static void submit_guarded(struct call *call, struct guarded_step *guarded_step,
                           bool probe_writes) {
    /* No key ever has this version. */
    const struct command write = {.kind = COMMAND_DELETE_MATCHING, .flags = COMMAND_FLAG_IFVER};
    const struct command read = {.kind = COMMAND_VERSIONS};
    const struct slice args[] = {slice_of("-"), SLICE_U64(UINT64_MAX)};
    struct command first =
        call_with_project_and_token(call->session, probe_writes ? &write : &read);
    guarded_step->step.done = continue_guarded;
    guarded_step->step.release = release_guarded;
    guarded_step->step.blocks = true;
    call_step_prepare(&guarded_step->step, call->session, &first, args, probe_writes ? 2 : 1);
    call_submit_step(call, &guarded_step->step);
}

void verb_script_flush(struct call *call) {
    if (call->argc > 3 || (call->argc == 3 && ARGS_KEYWORD(call->argv[2], "SYNC", "ASYNC") < 0)) {
        call_error(call, ERROR_GENERIC, "SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    struct buffer name = project_of_scripts(session_project(call->session));
    const struct command clear = {.kind = COMMAND_CLEAR, .project = buffer_slice(&name)};
    struct guarded_step *guarded_step = mem_zalloc(1, sizeof *guarded_step);
    /* A release without scripts cannot decode this write. A script call waits until all nodes
     * support scripts. */
    if (!session_has_level(call->session, MACHINE_LEVEL_2)) {
        const struct command eval = {.kind = COMMAND_EVAL};
        add_guarded_script(guarded_step, call->session, &eval, 0);
    }
    add_guarded_command(guarded_step, &clear, NULL, 0);
    submit_guarded(call, guarded_step, true);
    buffer_free(&name);
}

/* Read-only scripts run on their client's node, and other scripts on the leader. */
void verb_script_kill(struct call *call) {
    const struct command here = {.kind = COMMAND_EVAL_RO}, there = {.kind = COMMAND_EVAL};
    struct guarded_step *guarded_step = mem_zalloc(1, sizeof *guarded_step);
    add_guarded_script(guarded_step, call->session, &here, SCRIPT_CALL_KILL);
    add_guarded_script(guarded_step, call->session, &there, SCRIPT_CALL_KILL);
    /* A write would wait for a script that holds the project. A read shows that the token is still
     * valid, and a token's access never changes. */
    submit_guarded(call, guarded_step, !session_access_may_write(&call->session->access));
}
