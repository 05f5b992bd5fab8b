/* Parses one HTTP/1 request incrementally with llhttp, and adds this server's limits. Pure. */
#pragma once

#include "node/http/server/request.h"

enum { HTTP_HEAD_MAX = 208 * 1024 /* fits the longest key with every byte percent-encoded */ };

enum http_parser_state { PARSER_HEAD, PARSER_BODY, PARSER_DONE, PARSER_FAILED };

struct http_parser;

struct http_parser *http_parser_new(void);
/* Accepts NULL. */
void http_parser_free(struct http_parser *parser);

/* These return the number of bytes consumed. The next call must start with the remaining bytes.
 * The first stops at the end of the headers. The second appends the decoded body to `out`, and
 * stops at the end of the request. */
size_t http_parser_read_head(struct http_parser *parser, struct slice input);
size_t http_parser_read_body(struct http_parser *parser, struct slice input, struct buffer *out);

enum http_parser_state http_parser_state(const struct http_parser *parser);
/* The number of bytes that http_parser_read_head() has consumed. */
size_t http_parser_head_size(const struct http_parser *parser);
/* Empty until the headers are complete. The parser owns the memory. */
struct http_request *http_parser_request(struct http_parser *parser);

/* Enters PARSER_FAILED. Only the first error is kept. `reason` must be static. */
void http_parser_fail(struct http_parser *parser, unsigned status, const char *reason);
/* Returns the status for the response in PARSER_FAILED. */
unsigned http_parser_error(const struct http_parser *parser, const char **reason);
