/* Code shared by the API functions: validates arguments, submits a request and waits for it. */
#pragma once

#include "client/src/request.h"

/* Describes how the caller of an API function receives the result. */
struct call {
    uint32_t timeout_ms;
    bool is_async; /* false for a blocking call */
    ikv_callback callback;
    void *data;
    ikv_reply *reply; /* the result of a blocking call, or NULL */
};

/* Classifies a command for routing and retries. */
enum call_kind {
    CALL_READS,         /* reads keys */
    CALL_WRITES,        /* writes keys, and is sent as an idempotent write */
    CALL_QUERIES_NODE,  /* queries a node and changes nothing */
    CALL_NOT_RETRYABLE, /* is unknown or changes something other than keys; never sent twice */
    CALL_REFUSED        /* would change the state of a shared connection */
};

/* Classifies a command. `argc` must be at least 1. */
enum call_kind call_kind_of(size_t argc, const ikv_bytes *argv);
/* Returns whether the command may wait for a write, unless it is in a transaction. */
bool call_would_block(size_t argc, const ikv_bytes *argv);
/* Returns whether the command only reports on a node, the cluster or a project that it names. Such
 * a command neither reads keys nor changes anything, whichever project's token it is sent with. */
bool call_may_use_any_token(size_t argc, const ikv_bytes *argv);
/* Returns a hash of the project name in a PROJECT command, or 0 if the command names none. */
uint64_t call_named_project(size_t argc, const ikv_bytes *argv);
/* Validates, encodes and submits a command. A blocking call returns the request's error code; an
 * asynchronous call only reports errors in submitting it. */
int call_command(ikv_project *project, enum call_kind kind, size_t argc, const ikv_bytes *argv,
                 struct call *call);
/* Like call_command(), but takes ownership of an encoded request. A NULL request yields
 * IKV_ERR_NOMEM. Must not be called after fork(), because inherited locks may never be released. */
int call_request(ikv_client *client, struct request *request, struct call *call);
/* These return IKV_OK, IKV_ERR_INVALID or IKV_ERR_TOO_BIG. Errors set ikv_last_message(). */
int call_check_arguments(size_t argc, const ikv_bytes *argv);
int call_check_key(ikv_bytes key);
/* Fails a call whose request was not submitted, and returns `error`. A blocking caller still
 * expects a reply, so this creates one with the text of the last message_set(). */
int call_refuse(struct call *call, int error);
/* Replaces a reply of an unexpected type with IKV_ERR_PROTOCOL, and returns that error. */
int call_unexpected_reply(struct call *call);
/* Stores the reply of a blocking call in *reply, or frees it if `reply` is NULL. Returns
 * `error`. */
int call_return_reply(struct call *call, int error, ikv_reply **reply);
