/* Translates requests of the Upstash REST protocol to RESP, and RESP2 replies to JSON. No I/O. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "protocol/commands/table.h"

enum { REST_ARGUMENTS_MAX = 1000000 /* of all commands of a request */ };

#define REST_BAD_ARGUMENT                                                                          \
    "an argument must be a string, a number, a boolean or {\"base64\": \"...\"}"

enum rest_kind { REST_COMMAND, REST_PIPELINE, REST_TRANSACTION, REST_SUBSCRIPTION };

struct rest_commands {
    enum rest_kind kind;
    struct buffer resp;
    unsigned count;  /* without the MULTI and EXEC of a transaction */
    bool has_local;  /* the node may answer some command without asking a shard */
    bool has_script; /* or ONCE, which may wrap one */
    bool may_block;  /* some command may wait for a write of another client */
    /* The positions (u32, ascending) of a pipeline's commands that fail with REST_BAD_ARGUMENT. In
     * `resp`, an unknown command replaces each, which also aborts an enclosing MULTI. */
    struct buffer rejected;
};

/* Returns whether a request of this kind may contain the command. */
bool rest_is_available(const struct verb *verb, enum rest_kind kind);
/* Returns true if the first segment of the path is an endpoint or the name of a command. */
bool rest_knows_path(struct slice path);
/* Fills a zeroed `commands`. Returns ERROR_INVALID or ERROR_TOOBIG if none of them may run.
 * body.data is NULL if the request has no body, as opposed to an empty one. */
enum error_code rest_decode(struct slice path, struct slice query, struct slice body,
                            struct rest_commands *commands, struct error *error);
/* Call this after an error too. */
void rest_commands_free(struct rest_commands *commands);

/* As JSON, a reply can grow to six times its size, so it is encoded in parts. */
struct rest_writer {
    struct buffer *out;
    bool is_base64;
    /* Optional. It is called between parts and may empty `out`. If it returns false, the output is
     * no longer needed, and stays incomplete. */
    bool (*flush)(void *data);
    void *data;
};

/* Consumes one reply, and appends {"result": ...} or {"error": ...}. */
void rest_put_reply(const struct rest_writer *writer, struct slice *replies);
/* Appends bytes that need no JSON escapes: in base64 if the writer says so, or else unchanged. */
void rest_put_bytes(const struct rest_writer *writer, struct slice bytes);
void rest_put_error(struct buffer *out, struct slice text);
/* Appends a subscription's push, or an error, as a server-sent event. */
void rest_put_event(struct buffer *out, struct slice push);
