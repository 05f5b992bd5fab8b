/* RESP2 and RESP3, the Redis serialization protocol: an incremental parser for the commands that
 * clients send, and writers for replies. Pure: no I/O.
 *
 * Commands come as arrays of bulk strings or as inline lines. A large argument is read straight
 * into memory of its exact size. Source: redis.io/docs/reference/protocol-spec. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/payload.h"

struct resp_parser;

struct resp_limits {
    size_t max_args;    /* arguments of a command */
    size_t max_bulk;    /* bytes per argument; see resp_command.oversized */
    size_t max_request; /* bytes of all arguments of a command together */
    size_t max_inline;  /* bytes of an inline command */
};

struct resp_parser *resp_parser_new(const struct resp_limits *limits);
void resp_parser_free(struct resp_parser *parser);

/* Returns the buffer for the next socket read, which has at least one byte and is valid until the
 * next call on the parser. Memory stays bounded only if the caller reads after resp_parser_next()
 * has returned RESP_MORE. Otherwise the input buffer grows. */
void resp_parser_read_buffer(struct resp_parser *parser, uint8_t **data, size_t *size);
/* Reports that `size` bytes were read into the buffer from resp_parser_read_buffer(). */
void resp_parser_filled(struct resp_parser *parser, size_t size);
/* Returns the parser's current memory usage in bytes. */
size_t resp_parser_memory(const struct resp_parser *parser);
/* Frees the buffers of an idle parser. As in a new parser, they are allocated when input
 * arrives. */
void resp_parser_release_buffers(struct resp_parser *parser);
/* Frees all input, including the last command, and starts over. */
void resp_parser_discard(struct resp_parser *parser);
/* Returns true if the parser holds no partial or unparsed command. */
bool resp_parser_is_idle(const struct resp_parser *parser);

struct resp_command {
    unsigned argc;
    struct slice *argv; /* valid until the next resp_parser_next() */
    /* The size of the largest argument above max_bulk, or else the total size if it exceeds
     * max_request, or else 0. The first argument over a limit and all later ones are empty in argv.
     * The caller replies -TOOBIG, and the connection stays usable. */
    uint64_t oversized;
    /* The argument count if it exceeds max_args, or else 0. In that case argc is 1 and the other
     * arguments are skipped. The caller replies -TOOBIG, and the connection stays usable. */
    uint64_t too_many;
    /* The whole command in RESP, valid as long as argv. It is empty unless the command is small
     * and has arrived in one piece. */
    struct slice wire;
};

enum resp_status {
    RESP_COMMAND, /* *command is filled; argc may be 0 for an empty line or array: ignore it */
    RESP_MORE,    /* needs more bytes */
    RESP_BROKEN,  /* protocol error: answer resp_parser_error() and close */
    RESP_WRONG_PROTOCOL /* like RESP_BROKEN, but the client uses another protocol, such as HTTP */
};

enum resp_status resp_parser_next(struct resp_parser *parser, struct resp_command *command);
/* Takes ownership of the payload that holds `value`, a large argument of the last command, and
 * empties its argv entry. Returns NULL if the argument has no payload of its own with at least
 * `room` unused bytes before the data. */
struct payload *resp_parser_take_payload(struct resp_parser *parser, struct slice value,
                                         size_t room);
/* Returns the error message in Redis's wording, for example "Protocol error: invalid bulk
 * length". */
const char *resp_parser_error(const struct resp_parser *parser);
/* After RESP_WRONG_PROTOCOL: returns whether the other protocol is HTTP. */
bool resp_parser_saw_http(const struct resp_parser *parser);

/* Detect another protocol from the first byte or the first line of a command. */
bool resp_is_foreign_byte(uint8_t first);
bool resp_is_foreign_line(struct slice line);

/* As a `version`, selects RESP2 with scores such as 0.1 instead of Redis's 0.10000000000000001.
 * @upstash/redis converts only the short form to a number. */
enum { RESP2_SHORT_DOUBLES = 1 };

/* Replies; `version` is 2 or 3 where the two protocols differ. */
void resp_write_simple(struct buffer *out, const char *text);
/* One line "-PREFIX text"; CR and LF in the text become spaces. */
void resp_write_error(struct buffer *out, const char *prefix, const char *text);
void resp_write_integer(struct buffer *out, int64_t value);
void resp_write_bulk(struct buffer *out, struct slice bytes);
void resp_write_bulk_header(struct buffer *out, size_t size); /* then the bytes, then CR LF */
void resp_write_null(struct buffer *out, int version);
/* RESP2 distinguishes a null array from a null bulk string. */
void resp_write_null_array(struct buffer *out, int version);
void resp_write_array(struct buffer *out, size_t count);
void resp_write_push(struct buffer *out, size_t count, int version); /* RESP2: an array */
void resp_write_map(struct buffer *out, size_t pairs, int version);  /* RESP2: array of 2 * pairs */
void resp_write_set(struct buffer *out, size_t count, int version);  /* RESP2: an array */
void resp_write_double(struct buffer *out, double value, int version); /* RESP2: a bulk string */
/* Each of these writes one key and value of a map. */
void resp_write_text_field(struct buffer *out, const char *name, const char *text);
void resp_write_array_field(struct buffer *out, const char *name, size_t count);
void resp_write_number_field(struct buffer *out, const char *name, uint64_t number);
