#include "node/http/server/parser.h"

#include <llhttp.h>

enum { FRAMING_MAX = 16 * 1024 /* chunk sizes, extensions and trailers between bytes of data */ };

#define HEADER(name, member, repeats)                                                              \
    {                                                                                              \
        name, "duplicate header: " name, sizeof(name) - 1, offsetof(struct http_request, member),  \
            repeats                                                                                \
    }

static const struct header {
    const char *name;
    const char *if_repeated;
    size_t name_size;
    size_t offset;
    bool may_repeat; /* the last line is used */
} headers[] = {HEADER("Host", host, false),
               HEADER("Authorization", authorization, false),
               HEADER("Content-Type", content_type, false),
               HEADER("Content-Encoding", content_encoding, false),
               HEADER("Content-Range", content_range, true),
               HEADER("Accept-Encoding", accept_encoding, true),
               HEADER("Origin", origin, false),
               HEADER("If-Match", if_match, true),
               HEADER("If-None-Match", if_none_match, true),
               HEADER("Last-Event-ID", last_event_id, false),
               HEADER("Transfer-Encoding", transfer_encoding, false),
               HEADER("X-Forwarded-For", forwarded_for, true),
               HEADER("X-Invoke-KV-Project", project, false),
               HEADER("Upstash-Encoding", upstash_encoding, false),
               HEADER("Upstash-Response-Format", upstash_format, false)};

enum { HEADERS = sizeof headers / sizeof headers[0] };

struct http_parser {
    llhttp_t llhttp;
    enum http_parser_state state;
    struct http_request request;
    unsigned status;
    const char *reason;

    struct buffer text; /* the target, followed by the headers that the server uses */
    size_t target_size;
    size_t name_at; /* the positions of the current header in `text` */
    size_t value_at;
    struct {
        size_t at; /* 0 if the header is absent */
        size_t size;
    } values[HEADERS];
    size_t head_size;
    size_t searched; /* this much of the unconsumed input contains no line feed */

    struct buffer *body;
    size_t framing_size;
};

void http_parser_fail(struct http_parser *parser, unsigned status, const char *reason) {
    if (parser->state != PARSER_FAILED) {
        parser->state = PARSER_FAILED;
        parser->status = status;
        parser->reason = reason;
    }
}

/* --- callbacks of llhttp; those for headers also run for trailers, which are ignored --- */

static int reject(struct http_parser *parser, unsigned status, const char *reason) {
    http_parser_fail(parser, status, reason);
    return -1;
}

static int on_text(llhttp_t *llhttp, const char *at, size_t size) {
    struct http_parser *parser = llhttp->data;
    if (parser->state == PARSER_HEAD) {
        buffer_append(&parser->text, at, size);
    }
    return 0;
}

/* Removes the scheme and the authority from a target in absolute form (RFC 9112, 3.2.2), and
 * returns the authority. Returns an empty slice for any other target. */
static struct slice cut_authority(struct slice *target) {
    struct slice rest = *target;
    struct slice scheme = slice_cut(&rest, '/');
    if (!(slice_equal_nocase(scheme, "http:") || slice_equal_nocase(scheme, "https:")) ||
        !slice_has_prefix(rest, "/")) {
        return (struct slice){0};
    }
    size_t end = 1;
    while (end < rest.size && rest.data[end] != '/' && rest.data[end] != '?') {
        end++;
    }
    *target = slice_make(rest.data + end, rest.size - end);
    return slice_make(rest.data + 1, end - 1);
}

static void read_target(struct http_request *request, struct slice target) {
    struct slice authority = cut_authority(&target);
    struct slice path = slice_cut(&target, '?');
    request->host = authority.size > 0 ? authority : request->host;
    request->path = path.size > 0 ? path : slice_of("/");
    request->query = target;
}

static int on_target_complete(llhttp_t *llhttp) {
    struct http_parser *parser = llhttp->data;
    parser->target_size = parser->name_at = parser->text.size;
    struct slice target = buffer_slice(&parser->text);
    bool is_valid = slice_has_prefix(target, "/");
    if (!is_valid) {
        struct slice authority = cut_authority(&target);
        is_valid = authority.size > 0 && !slice_contains(authority, "@");
    }
    for (size_t i = 0; i < parser->text.size && is_valid; i++) {
        is_valid = parser->text.data[i] > ' ' && parser->text.data[i] < 0x7f;
    }
    return is_valid ? 0
                    : reject(parser, 400,
                             "the request target must be a percent-encoded path, or an HTTP URL "
                             "without a user");
}

static int on_name_complete(llhttp_t *llhttp) {
    struct http_parser *parser = llhttp->data;
    parser->value_at = parser->text.size;
    return 0;
}

static int on_value_complete(llhttp_t *llhttp) {
    struct http_parser *parser = llhttp->data;
    struct buffer *text = &parser->text;
    if (parser->state != PARSER_HEAD) {
        return 0;
    }
    struct slice name =
        slice_make(text->data + parser->name_at, parser->value_at - parser->name_at);
    struct slice value =
        http_trim(slice_make(text->data + parser->value_at, text->size - parser->value_at));
    if (name.size == 0 || name.data[name.size - 1] == ' ') {
        return reject(parser, 400, "malformed header");
    }
    for (size_t i = 0; i < HEADERS; i++) {
        if (name.size == headers[i].name_size && slice_equal_nocase(name, headers[i].name)) {
            if (parser->values[i].at != 0 && !headers[i].may_repeat) {
                return reject(parser, 400, headers[i].if_repeated);
            }
            parser->values[i].at = (size_t)(value.data - text->data);
            parser->values[i].size = value.size;
            parser->name_at = text->size;
            return 0;
        }
    }
    if (slice_equal_nocase(name, "X-Invoke-KV")) {
        parser->request.has_csrf_header = true;
    } else if (slice_equal_nocase(name, "Expect")) {
        parser->request.expects_continue = slice_equal_nocase(value, "100-continue");
    }
    text->size = parser->name_at;
    return 0;
}

static int on_headers_complete(llhttp_t *llhttp) {
    struct http_parser *parser = llhttp->data;
    struct http_request *request = &parser->request;
    if (llhttp->http_major != 1) {
        return reject(parser, 505, "only HTTP/1.1 and HTTP/1.0 are supported");
    }
    for (size_t i = 0; i < HEADERS; i++) {
        if (parser->values[i].at != 0) {
            struct slice value = {parser->text.data + parser->values[i].at, parser->values[i].size};
            memcpy((char *)request + headers[i].offset, &value, sizeof value);
        }
    }
    request->method = slice_of(llhttp_method_name((llhttp_method_t)llhttp->method));
    read_target(request, slice_make(parser->text.data, parser->target_size));
    request->is_http_1_0 = llhttp->http_minor == 0;
    request->keeps_alive = llhttp_should_keep_alive(llhttp) && llhttp->method != HTTP_CONNECT;
    request->has_length = (llhttp->flags & F_CONTENT_LENGTH) != 0;
    request->length = request->has_length ? llhttp->content_length : 0;
    request->is_chunked = (llhttp->flags & F_CHUNKED) != 0;
    if (request->last_event_id.size == 0) { /* an EventSource cannot set headers */
        (void)http_query_find(request->query, "lastEventId", &request->last_event_id);
    }
    if (request->transfer_encoding.data != NULL &&
        (request->is_http_1_0 || !slice_equal_nocase(request->transfer_encoding, "chunked"))) {
        return reject(parser, 400, "the only supported Transfer-Encoding is chunked, in HTTP/1.1");
    }
    parser->state = PARSER_BODY;
    return 0;
}

static int on_body(llhttp_t *llhttp, const char *at, size_t size) {
    struct http_parser *parser = llhttp->data;
    buffer_append(parser->body, at, size);
    return 0;
}

static int on_message_complete(llhttp_t *llhttp) {
    struct http_parser *parser = llhttp->data;
    parser->state = PARSER_DONE;
    return HPE_PAUSED;
}

static const llhttp_settings_t settings = {.on_url = on_text,
                                           .on_url_complete = on_target_complete,
                                           .on_header_field = on_text,
                                           .on_header_field_complete = on_name_complete,
                                           .on_header_value = on_text,
                                           .on_header_value_complete = on_value_complete,
                                           .on_headers_complete = on_headers_complete,
                                           .on_body = on_body,
                                           .on_message_complete = on_message_complete};

/* --- input --- */

static size_t execute(struct http_parser *parser, struct slice input) {
    const char *bytes = (const char *)input.data;
    llhttp_errno_t code = llhttp_execute(&parser->llhttp, bytes, input.size);
    if (code == HPE_PAUSED) {
        return (size_t)(llhttp_get_error_pos(&parser->llhttp) - bytes);
    }
    if (code != HPE_OK) {
        http_parser_fail(parser, 400, llhttp_get_error_reason(&parser->llhttp));
    }
    return input.size;
}

/* Versions of llhttp differ in what they accept as the end of a line, and a proxy that disagrees
 * with the server allows request smuggling. All lines must therefore end like the request line: in
 * CR LF, or in LF alone, as health checks in shell scripts do. Folded lines are rejected. */
static void read_line(struct http_parser *parser, struct slice line) {
    bool has_bare_lf = line.size < 2 || line.data[line.size - 2] != '\r';
    struct slice content = slice_make(line.data, line.size - (has_bare_lf ? 1 : 2));
    if (parser->target_size == 0) {
        parser->request.has_bare_lf = has_bare_lf;
    }
    if (has_bare_lf != parser->request.has_bare_lf ||
        memchr(content.data, '\r', content.size) != NULL) {
        http_parser_fail(parser, 400, "a line does not end in CR LF");
    } else if (line.data[0] == ' ' || line.data[0] == '\t') {
        http_parser_fail(parser, 400, "a line starts with white space");
    } else if (has_bare_lf) {
        (void)execute(parser, content);
        (void)execute(parser, slice_of("\r\n"));
    } else {
        (void)execute(parser, line);
    }
}

size_t http_parser_read_head(struct http_parser *parser, struct slice input) {
    size_t used = 0;
    while (parser->state == PARSER_HEAD && used + parser->searched < input.size) {
        const uint8_t *start = input.data + used;
        size_t left = input.size - used;
        const uint8_t *end = memchr(start + parser->searched, '\n', left - parser->searched);
        size_t size = end != NULL ? (size_t)(end - start) + 1 : left;
        parser->searched = end != NULL ? 0 : left;
        if (parser->head_size + size > HTTP_HEAD_MAX) {
            http_parser_fail(parser, 431, "the request headers exceed the limit of 208 KiB");
        } else if (end != NULL) {
            read_line(parser, slice_make(start, size));
            parser->head_size += size;
            used += size;
        }
    }
    return used;
}

size_t http_parser_read_body(struct http_parser *parser, struct slice input, struct buffer *out) {
    if (parser->state != PARSER_BODY || input.size == 0) {
        return 0;
    }
    size_t before = out->size;
    parser->body = out;
    size_t used = execute(parser, input);
    parser->body = NULL;
    parser->framing_size = out->size > before ? 0 : parser->framing_size + used;
    if (parser->framing_size > FRAMING_MAX) {
        http_parser_fail(parser, 400,
                         "the chunk extensions or trailers exceed the limit of 16 KiB");
    }
    return used;
}

struct http_parser *http_parser_new(void) {
    struct http_parser *parser = mem_alloc(sizeof *parser);
    *parser = (struct http_parser){.state = PARSER_HEAD};
    llhttp_init(&parser->llhttp, HTTP_REQUEST, &settings);
    parser->llhttp.data = parser;
    buffer_reserve(&parser->text, 512);
    return parser;
}

void http_parser_free(struct http_parser *parser) {
    if (parser != NULL) {
        buffer_wipe(&parser->text);
        mem_free(parser);
    }
}

enum http_parser_state http_parser_state(const struct http_parser *parser) {
    return parser->state;
}

size_t http_parser_head_size(const struct http_parser *parser) {
    return parser->head_size;
}

struct http_request *http_parser_request(struct http_parser *parser) {
    return &parser->request;
}

unsigned http_parser_error(const struct http_parser *parser, const char **reason) {
    *reason = parser->reason;
    return parser->status;
}
