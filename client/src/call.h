/* What the functions of the API share: checking, submitting, waiting. */
#pragma once

#include "client/src/request.h"

/* How a caller wants its answer. */
struct call {
    uint32_t timeout_ms;
    bool is_async; /* else the caller waits */
    ikv_callback callback;
    void *data;
    ikv_reply *reply; /* of one that waits: set by call_command() and the like, or NULL */
};

/* What the library has to know of a command to route and repeat it. */
enum call_kind {
    CALL_READS,  /* reads keys */
    CALL_WRITES, /* writes keys: to be numbered */
    CALL_ASKS,   /* asks a node, changes nothing */
    CALL_ACTS,   /* not known, or changes something else: never sent twice */
    CALL_REFUSED /* changes the connection, which others share */
};

/* argc >= 1. */
enum call_kind call_kind_of(size_t argc, const ikv_bytes *argv);
/* Checks and encodes a command and carries it out as the call wants it. Returns the error, of the
 * request when the caller waited. */
int call_command(ikv_project *project, enum call_kind kind, size_t argc, const ikv_bytes *argv,
                 struct call *call);
/* The same for a request that is made already, which this consumes; NULL: IKV_ERR_NOMEM. Not in a
 * forked process, where locks may be held for ever. */
int call_request(ikv_client *client, struct request *request, struct call *call);
/* IKV_OK, IKV_ERR_INVALID or IKV_ERR_TOO_BIG, with the reason in ikv_last_message(). */
int call_check_arguments(size_t argc, const ikv_bytes *argv);
int call_check_key(ikv_bytes key);
/* Ends a call with an error that no request carries, and returns it: a caller that waits wants a
 * reply all the same. The text is what message_set() noted last. */
int call_refuse(struct call *call, int error);
/* The server answered, but not as it answers this command: the reply becomes IKV_ERR_PROTOCOL,
 * which is returned. */
int call_mismatch(struct call *call);
/* Gives a caller that waited its reply, unless `reply` is NULL; returns the error. */
int call_hand_out(struct call *call, int error, ikv_reply **reply);
