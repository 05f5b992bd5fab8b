/*
 * Lets command handlers reply or submit operations, and keeps the replies in command order.
 *
 * A large value is moved from the result to the socket, never copied.
 */
#pragma once

#include "node/machine/codec/command.h"
#include "node/sessions/state/session.h"
#include "node/sessions/verb.h"

/* For handlers. */

/* The buffer to append the reply to. Valid until the handler returns. */
struct buffer *call_reply(struct call *call);
int call_resp_version(const struct call *call);
/* Replies with an error, whose prefix and kind follow from the code. */
void call_error(struct call *call, enum error_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Replies with an error whose prefix has no code, or does not imply its kind. */
void call_error_as(struct call *call, enum error_kind kind, const char *prefix, const char *format,
                   ...) __attribute__((format(printf, 4, 5)));
void call_ok(struct call *call);
/* "ERR syntax error" */
void call_syntax_error(struct call *call);
/* Returns false, and replies with an error, if the project name is invalid. */
bool call_check_project(struct call *call, struct slice name);
/* Returns false if the cluster is not known to have this feature level. The call has then replied
 * with an error or will run again (see level_wait.h), so the handler must only clean up. */
bool call_check_level(struct call *call, unsigned level);
/* An operation whose result needs processing before it becomes a reply, or that targets a project
 * other than the connection's. Allocate it with mem_zalloc(), optionally as the first member of a
 * larger struct. The session frees it, even if the client disconnects first. */
struct call_step {
    /* Called when the operation completes, unless the client has disconnected. Returns true if it
     * has written the RESP reply to `out`, or false to reply with the result. A blocking step may
     * instead prepare another command and set `again`, which submits that command next. If this is
     * NULL, the result is the reply. */
    bool (*done)(struct call_step *step, struct session *session, const struct result *result,
                 struct buffer *out);
    void (*release)(struct call_step *step); /* frees the step's other resources; may be NULL */
    bool blocks;                             /* later commands wait for this step */
    bool again;
    /* `done` may set this instead of `again`. The command then has no operation until
     * session_continue_step() or session_end_step(). */
    bool suspends;
    /* Optional. The client has disconnected while the operation is in flight. */
    void (*on_abandoned)(struct call_step *step);
    bool returns_values; /* for a write; see reply_memory.h */
    /* For reads: this node answers instead of the leader, once it has applied everything that the
     * session has seen. */
    bool is_local;
    bool is_eventual;    /* any replica may answer, even without a quorum */
    bool needs_feed;     /* see op.needs_feed */
    uint64_t seen_index; /* for the callbacks: see op.run.seen_index */
    uint64_t new_id;     /* of the token or credential that it creates, for the audit log */

    /* The handler's `done`, if call_submit_query() has replaced it. */
    bool (*queued_done)(struct call_step *step, struct session *session,
                        const struct result *result, struct buffer *out);

    /* Set by call_step_prepare(). */
    struct buffer command;
    unsigned shard;
    bool is_write;
};

/* `command` must include its project and token. A command without a project goes to shard 0, unless
 * the caller sets `shard` afterward. */
void call_step_prepare(struct call_step *step, const struct session *session,
                       const struct command *command, const struct slice *args, unsigned n_args);
/* Ignores the session's consistency level, and never replies with -MOVED. */
void call_submit_step(struct call *call, struct call_step *step);
/* Submits the command that the session's suspended step has prepared. */
void session_continue_step(struct session *session);
/* Ends the suspended step, which may free it. Takes the reply, which may be empty. */
void session_end_step(struct session *session, struct buffer *reply);

/* The maximum size of a command's encoded header, without its project name. */
enum { CALL_HEADER_SIZE = 64 };

/* A command to submit, with its options. */
struct submission {
    const struct command *command; /* kind, flags and expiry */
    const struct slice *args;
    unsigned n_args;
    enum read_level level;
    /* For EXEC: the plan describes how to render the result. The call takes ownership of it. */
    bool is_exec;
    struct transaction_plan plan;
    /* Optional. May change the result before it is sent. Not called after a disconnect. */
    void (*settle)(struct session *session, uint32_t number, struct result *result);
    uint32_t settle_number;
};

/* Like call_submit(), but never queues or redirects. After ONCE, the command must be one that ONCE
 * accepts. */
void call_submit_as(struct call *call, struct submission *submission);
/* Encodes the command, which includes its project and token. op->is_write must already be set. */
void call_encode(struct call *call, struct op *op, const struct command *command,
                 const struct submission *submission);

/* The outcome of queueing a command between MULTI and EXEC. */
struct queueing {
    struct buffer reply;        /* the handler's immediate reply */
    enum error_kind reply_kind; /* if that reply is an error */
    bool answered;
    bool is_command;           /* the handler has queued an operation */
    struct call_step *dry_run; /* a read that precedes the QUEUED reply, or NULL */
    enum error_code code;
    struct error error;
};

/* The arguments of ONCE that precede an idempotent write; see commands/connection/once.c. */
struct once_prefix {
    uint8_t id[COMMAND_SESSION_SIZE];
    uint64_t sequence;
    uint64_t low; /* 0 if the client omitted it */
    /* With AFTER, this holds `low` and the predecessors as they are logged. Otherwise it is empty.
     */
    struct slice order;
};

/* Returns a copy of the command with the session's project and token. */
struct command call_with_project_and_token(const struct session *session,
                                           const struct command *command);

/* For pushes. */

/* Returns the buffer to which the caller appends one complete push before session_end_push(). Must
 * not be called while a handler is writing its reply. */
struct buffer *session_begin_push(struct session *session);
void session_end_push(struct session *session);

/* Runs right after a reply has entered the output, so its pushes precede the next reply. It does
 * not run after a disconnect. `index` is op.run.seen_index, and the result's data may be gone. */
typedef void (*reply_observer)(struct session *session, const struct result *result,
                               uint64_t index);
/* Call this after every command of the session. Returns false if the command has already replied,
 * and is therefore not observed. */
bool session_observe_reply(struct session *session, reply_observer observer);

/* For connections/dispatch.c. */

/* Call this after the handler has replied or submitted. Updates metrics and output accounting. */
void call_end(struct session *session);
/* Accounts for the size of a reply without counting a request in the metrics. */
void session_count_reply(struct session *session);
/* Submits the next operation of a step (see call_step.again), a deferred read or a waiting write.
 */
void session_send_again(struct session *session);
/* Returns whether session_send_again() has work. */
bool session_has_to_send_again(const struct session *session);
/* Frees the pool of reply slots. Call it when the last session has ended. */
void session_host_free_spares(struct session_host *host);
/* Detaches the operations in flight from a closing session. Their results are discarded. */
void session_abandon_operations(struct session *session);
/* A large reply advances by one step each time that its session resumes (rendering.h). */
bool session_may_render(const struct session *session);
void session_continue_rendering(struct session *session);
