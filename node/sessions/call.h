/* What a command answers, and what it submits: operations under way and replies, in the order of
 * the commands.
 *
 * A large value is moved from the result to the socket, never copied. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/sessions/session.h"
#include "node/sessions/verb.h"

/* For handlers. */

/* The buffer to append the reply to. Valid until the handler returns. */
struct buffer *call_reply(struct call *call);
int call_version(const struct call *call);
void call_error(struct call *call, const char *prefix, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void call_ok(struct call *call);
/* "ERR syntax error" */
void call_syntax_error(struct call *call);
/* False: no project can have this name, and the command is answered with an error. */
bool call_check_project(struct call *call, struct slice name);
/* False, and answered likewise: members of an older release might not be able to read it. */
bool call_check_level(struct call *call, unsigned level);
/* An operation whose result has to be worked on before it is a reply, or that is for another
 * project than the connection's. Made by mem_zalloc(), often as the head of something larger; the
 * session frees it, also when the connection goes first. */
struct call_step {
    /* Called when the operation is done, while the connection is there. True: the RESP value in the
     * empty `out` is the reply; false: the result itself is. When it prepares another command and
     * sets `again`, that one is submitted next, and neither counts; only for a step that blocks. If
     * this is NULL, the result is the reply. */
    bool (*done)(struct call_step *step, struct session *session, const struct result *result,
                 struct buffer *out);
    void (*release)(struct call_step *step); /* frees what else it holds; may be NULL */
    bool blocks;                             /* the session takes no command until it is done */
    bool again;
    /* Reads only: this node answers it, as soon as it has applied what the session has seen. Else
     * the leader does. */
    bool is_local;
    bool is_eventual;    /* any replica may answer, even without a quorum */
    bool needs_feed;     /* see op.needs_feed */
    uint64_t seen_index; /* for `done`: see op.seen_index */
    uint64_t new_id;     /* of the token or credential that it creates, for the audit log */

    /* By call_step_prepare(). */
    struct buffer command;
    unsigned shard;
    bool is_write;
};

/* `command` is complete: with project and token. A command without a project goes to shard 0
 * unless `shard` is set afterwards. */
void call_step_prepare(struct call_step *step, const struct session *session,
                       const struct command *command, const struct slice *args, unsigned n_args);
/* Whatever level the session reads at, and never answered with -MOVED. */
void call_submit_step(struct call *call, struct call_step *step);

/* The encoded header of a command without its project has at most as many bytes. */
enum { CALL_HEADER_SIZE = 64 };

/* A command on its way out, with what is not the same for all. */
struct submission {
    const struct command *command; /* kind, flags and expiry */
    const struct slice *args;
    unsigned n_args;
    enum read_level level;
    /* EXEC: the result is rendered as the plan says, which is taken. */
    bool is_exec;
    struct transaction_plan plan;
    /* Sees the result before the client and may change it; not called when the connection has gone.
     * May be NULL. */
    void (*settle)(struct session *session, uint32_t number, struct result *result);
    uint32_t settle_number;
};

/* As call_submit(), but never queued or redirected. Behind ONCE only what may stand there. */
void call_submit_as(struct call *call, struct submission *submission);
/* Encodes the submitted command into the op, whose is_write is set. `command` is complete. */
void call_encode(struct call *call, struct op *op, const struct command *command,
                 const struct submission *submission);

/* What becomes of a command between MULTI and EXEC. */
struct queueing {
    struct buffer reply; /* what the handler answers */
    bool answered;
    bool is_command;           /* it is in the queue already */
    struct call_step *dry_run; /* a read that precedes the QUEUED reply, or NULL */
    enum error_code code;
    struct error error;
};

/* What stands before a numbered write, see commands/once.c. */
struct once_prefix {
    uint8_t id[COMMAND_SESSION_SIZE];
    uint64_t sequence;
    uint64_t low; /* 0: not said */
};

/* The command with what the session knows: project and token. */
struct command call_complete(const struct session *session, const struct command *command);

/* For pushes. */

/* Where a push is to be appended, whole, before session_end_push(). Not while a command is being
 * carried out. */
struct buffer *session_begin_push(struct session *session);
void session_end_push(struct session *session);

/* For connections/dispatch.c. */

/* The command has answered or submitted: counts what it wrote. */
void call_end(struct session *session);
/* As a command that was answered beside the others: nothing is counted but its reply. */
void session_count_reply(struct session *session);
/* Submits the next operation of a step (see call_step.again), or the next deferred read. */
void session_send_again(struct session *session);
/* Returns whether session_send_again() has work. */
bool session_has_to_send_again(const struct session *session);
/* No session is left: frees what was kept for the next operations. */
void session_host_free_spares(struct session_host *host);
/* The connection goes: operations under way complete into nothing. */
void session_abandon_operations(struct session *session);

/* Results of the state machine as RESP. Pure. */

/* All of a result but the bytes of a bulk, which the caller may move instead of copying them. */
void render_result(struct buffer *out, const struct result_view *result, int version);

/* The next one of the results of a transaction, whole. */
void render_next_result(struct buffer *out, struct reader *results, int version);
