/* Clients that use valid, revoked, expired and wrong tokens on random nodes. Each reply must agree
 * with what the administrator in work_projects.c knows at that time. A value must have been written
 * since the project was created, with a token that may write. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/workloads/projects.h"

enum { PIPELINE = 4, TOKEN_KEYS = 3, TURNS_PER_NODE = 40, SECRET_OFFSET = 30 };

enum asked {
    ASKED_AUTH,
    ASKED_WRONG_AUTH,
    ASKED_USE,
    ASKED_GET,
    ASKED_SET,
    ASKED_DEL,
    ASKED_TO_QUEUE, /* MULTI, and what is between it and EXEC */
    ASKED_EXEC
};

struct holder {
    struct worker worker;
    struct project_token *now; /* the connection's current token, or NULL */
    /* Tokens that the connection has authenticated with. */
    struct project_token *shown[LIVE_PROJECTS_MAX];
    struct project_token *wanted; /* the token that the pending AUTH or PROJECT USE selects */
    enum asked asked[1 + 3 * PIPELINE];
    unsigned n_asked;
    uint64_t called;
};

static void holder_down(struct worker *worker) {
    struct holder *holder = (struct holder *)worker;
    holder->now = NULL;
    memset(holder->shown, 0, sizeof holder->shown);
}

static void holder_init(struct worker *worker, unsigned number) {
    snprintf(worker->project, sizeof worker->project, "holder-%u", number);
}

/* ---- commands ---- */

static void ask(struct holder *holder, enum asked asked, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

static void ask(struct holder *holder, enum asked asked, const char *format, ...) {
    char command[2 * PROJECT_TOKEN_TEXT_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(command, sizeof command, format, arguments);
    va_end(arguments);
    holder->asked[holder->n_asked++] = asked;
    worker_send(&holder->worker, "%s", command);
}

/* Returns false if no token is available. */
static bool change_token(struct holder *holder) {
    struct project_token *back = holder->shown[kernel_random(LIVE_PROJECTS_MAX)];
    if (back != NULL && kernel_random(3) == 0) {
        holder->wanted = back;
        ask(holder, ASKED_USE, "PROJECT USE %s", back->project);
        return true;
    }
    holder->wanted = projects_some_token();
    if (holder->wanted == NULL) {
        return false;
    }
    char text[PROJECT_TOKEN_TEXT_SIZE];
    bool is_wrong = kernel_random(10) == 0;
    snprintf(text, sizeof text, "%s", holder->wanted->text);
    if (is_wrong) {
        text[SECRET_OFFSET] = text[SECRET_OFFSET] == 'x' ? 'y' : 'x';
    }
    ask(holder, is_wrong ? ASKED_WRONG_AUTH : ASKED_AUTH, "AUTH %s %s", holder->wanted->project,
        text);
    return true;
}

/* The value records its project, and whether its token may write. */
static void set_key(struct holder *holder, enum asked asked, unsigned key) {
    ask(holder, asked, "SET k%u %llu%c", key, (unsigned long long)holder->now->incarnation,
        holder->now->facts.reads_only ? 'r' : 'w');
}

static void work(struct holder *holder, bool only_reads) {
    unsigned key = (unsigned)kernel_random(TOKEN_KEYS);
    uint64_t choice = only_reads ? 0 : kernel_random(8);
    if (choice < 3) {
        ask(holder, ASKED_GET, "GET k%u", key);
    } else if (choice < 6) {
        set_key(holder, ASKED_SET, key);
    } else if (choice == 6) {
        ask(holder, ASKED_DEL, "DEL k%u", key);
    } else {
        ask(holder, ASKED_TO_QUEUE, "MULTI");
        set_key(holder, ASKED_TO_QUEUE, key);
        ask(holder, ASKED_EXEC, "EXEC");
    }
}

static void holder_act(struct worker *worker) {
    struct holder *holder = (struct holder *)worker;
    if (kernel_random(TURNS_PER_NODE) == 0) {
        worker_switch_node(worker);
        return;
    }
    holder->called = kernel_now();
    holder->n_asked = 0;
    bool changes = (holder->now == NULL || kernel_random(6) == 0) && change_token(holder);
    for (uint64_t n = 1 + kernel_random(PIPELINE); n > 0; n--) {
        /* The token of these commands is not known until AUTH has returned. */
        work(holder, changes || holder->now == NULL);
    }
}

/* ---- replies ---- */

static void check_token_use(const struct holder *holder, const struct token *token, bool writes,
                            enum token_answer answer, const struct reply_value *value) {
    const struct token_use use = {
        .writes = writes, .called = holder->called, .returned = kernel_now(), .answer = answer};
    projects_check_token_use(&holder->worker, token, &use, value);
    if (answer == TOKEN_SERVED) {
        cover("commands served by a token");
    } else if (answer == TOKEN_NOPERM) {
        cover("writes by tokens that only read refused");
    } else if (holder->called > token->ended) {
        cover("tokens that were ended refused");
    } else if (token->revoke_sent_ns == TOKEN_NEVER) {
        cover("tokens that expired refused");
    }
}

static void on_token_switch_reply(struct holder *holder, enum asked asked,
                                  const struct reply_value *value) {
    bool is_wrong = reply_has_error(value, "WRONGPASS");
    if (value->kind == LINE_ERROR && !is_wrong) {
        worker_fail(&holder->worker, "unexpected error", value);
    }
    if (asked == ASKED_WRONG_AUTH) {
        if (!is_wrong) {
            worker_fail(&holder->worker, "a wrong secret was let in", value);
        }
        cover("wrong secrets refused");
        return;
    }
    if (asked == ASKED_AUTH) {
        check_token_use(holder, &holder->wanted->facts, false,
                        is_wrong ? TOKEN_REFUSED : TOKEN_SERVED, value);
    }
    if (!is_wrong) {
        holder->now = holder->wanted;
        holder->shown[holder->wanted->place] = holder->wanted;
    }
}

static void check_value(const struct holder *holder, const struct reply_value *value) {
    char expected[32];
    snprintf(expected, sizeof expected, "%lluw", (unsigned long long)holder->now->incarnation);
    if (value->kind != LINE_NIL && !reply_equals(value, expected)) {
        worker_fail(&holder->worker, "a value of an earlier project, or of a token that only reads",
                    value);
    }
}

static void on_data_reply(struct holder *holder, enum asked asked,
                          const struct reply_value *value) {
    bool is_refused = reply_has_error(value, "NOAUTH");
    if (holder->now == NULL) {
        if (!is_refused && !reply_has_error(value, "NOPROJECT no project is selected")) {
            worker_fail(&holder->worker, "served without a token", value);
        }
        return;
    }
    bool is_noperm = reply_has_error(value, "NOPERM");
    if (value->kind == LINE_ERROR && !is_refused && !is_noperm &&
        !reply_has_error(value, "QUOTA")) {
        worker_fail(&holder->worker, "unexpected error", value);
    }
    enum token_answer answer = is_refused ? TOKEN_REFUSED : is_noperm ? TOKEN_NOPERM : TOKEN_SERVED;
    check_token_use(holder, &holder->now->facts, asked != ASKED_GET, answer, value);
    if (asked == ASKED_GET && answer == TOKEN_SERVED) {
        check_value(holder, value);
    }
}

static void holder_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct holder *holder = (struct holder *)worker;
    enum asked asked = holder->asked[at];
    if (worker_is_refusal(value) || reply_has_error(value, "EXECABORT")) {
        if (asked == ASKED_AUTH || asked == ASKED_WRONG_AUTH || asked == ASKED_USE) {
            holder->now = NULL; /* The previous project must no longer be served. */
        }
        return;
    }
    switch (asked) {
    case ASKED_AUTH:
    case ASKED_WRONG_AUTH:
    case ASKED_USE:
        on_token_switch_reply(holder, asked, value);
        return;
    case ASKED_TO_QUEUE:
        if (value->kind == LINE_ERROR) {
            worker_fail(worker, "unexpected error", value);
        }
        return;
    case ASKED_GET:
    case ASKED_SET:
    case ASKED_DEL:
    case ASKED_EXEC:
        on_data_reply(holder, asked, value);
        return;
    }
}

const struct worker_kind worker_tokens = {.size = sizeof(struct holder),
                                          .login = WORKER_BY_TOKENS,
                                          .init = holder_init,
                                          .act = holder_act,
                                          .reply = holder_reply,
                                          .down = holder_down};
