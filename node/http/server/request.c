#include "node/http/server/request.h"

#include <string.h>

#include "base/number.h"

size_t http_head_size(struct slice input, size_t from) {
    static const char *const ends[] = {"\r\n\r\n", "\n\n"};
    size_t begin = from > 3 ? from - 3 : 0;
    size_t size = 0;
    for (size_t i = 0; i < sizeof ends / sizeof ends[0] && begin < input.size; i++) {
        size_t length = strlen(ends[i]);
        size_t left = (size > 0 ? size : input.size) - begin;
        const uint8_t *found = memmem(input.data + begin, left, ends[i], length);
        size = found != NULL ? (size_t)(found - input.data) + length : size;
    }
    return size;
}

static struct slice trim(struct slice text) {
    while (text.size > 0 && (text.data[0] == ' ' || text.data[0] == '\t')) {
        text = slice_make(text.data + 1, text.size - 1);
    }
    while (text.size > 0 && (text.data[text.size - 1] == ' ' || text.data[text.size - 1] == '\t')) {
        text.size--;
    }
    return text;
}

static bool is_token(struct slice text) {
    static const char others[] = "!#$%&'*+-.^_`|~";
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!is_letter && (c < '0' || c > '9') && (c == '\0' || strchr(others, c) == NULL)) {
            return false;
        }
    }
    return text.size > 0;
}

/* Visible characters of a header's value, blanks and bytes of other encodings. */
static bool is_clean(struct slice text) {
    for (size_t i = 0; i < text.size; i++) {
        if ((text.data[i] < ' ' && text.data[i] != '\t') || text.data[i] == 0x7f) {
            return false;
        }
    }
    return true;
}

/* --- the query -------------------------------------------------------------------------------- */

static bool decode(struct slice text, struct buffer *out) {
    size_t start = out->size;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i] == '+' ? ' ' : text.data[i];
        if (c == '%') {
            int escaped = number_hex_byte(text, i + 1);
            if (escaped < 0) {
                out->size = start;
                return false;
            }
            c = (uint8_t)escaped;
            i += 2;
        }
        buffer_put_u8(out, c);
    }
    return true;
}

bool http_query_next(struct slice *rest, struct slice *name, struct slice *value) {
    while (rest->size > 0) {
        struct slice part;
        if (!slice_try_cut(rest, '&', &part)) {
            part = *rest;
            rest->size = 0;
        }
        *value = part;
        if (!slice_try_cut(value, '=', name)) {
            *name = part;
            value->size = 0;
        }
        if (part.size > 0) {
            return true;
        }
    }
    return false;
}

/* The value of the first parameter of that name, as it stands there. */
static bool find(struct slice query, const char *name, struct slice *value) {
    struct slice key, text;
    while (http_query_next(&query, &key, &text)) {
        if (slice_equal(key, slice_of(name))) {
            *value = text;
            return true;
        }
    }
    return false;
}

bool http_query_get(struct slice query, const char *name, struct buffer *out) {
    struct slice value;
    return find(query, name, &value) && decode(value, out);
}

bool http_query_has(struct slice query, const char *name) {
    struct slice value;
    return find(query, name, &value);
}

/* --- the first line --------------------------------------------------------------------------- */

static unsigned parse_version(struct slice version, struct http_request *request,
                              const char **reason) {
    bool is_new = slice_equal(version, slice_of("HTTP/1.1"));
    request->is_old = slice_equal(version, slice_of("HTTP/1.0"));
    request->keeps_alive = is_new;
    if (is_new || request->is_old) {
        return 0;
    }
    *reason = "only HTTP/1.1 and HTTP/1.0 are supported";
    return 505;
}

static unsigned parse_line(struct slice line, struct http_request *request, const char **reason) {
    struct slice target;
    *reason = "malformed request line";
    if (!slice_try_cut(&line, ' ', &request->method) || !slice_try_cut(&line, ' ', &target) ||
        !is_token(request->method) || target.size == 0 || target.data[0] != '/') {
        return 400;
    }
    for (size_t i = 0; i < target.size; i++) {
        if (target.data[i] <= ' ' || target.data[i] >= 0x7f) {
            return 400;
        }
    }
    if (slice_try_cut(&target, '?', &request->path)) {
        request->query = target;
    } else {
        request->path = target;
    }
    return parse_version(line, request, reason);
}

/* --- headers ---------------------------------------------------------------------------------- */

/* Whether a word is among those that are separated by commas. */
static bool lists(struct slice text, const char *word) {
    struct slice part;
    while (slice_try_cut(&text, ',', &part)) {
        if (slice_equal_nocase(trim(part), word)) {
            return true;
        }
    }
    return slice_equal_nocase(trim(text), word);
}

/* q=0 says what a client does not take. */
static bool is_refused(struct slice parameter) {
    struct slice name;
    if (!slice_try_cut(&parameter, '=', &name) || !slice_equal_nocase(trim(name), "q")) {
        return false;
    }
    parameter = trim(parameter);
    for (size_t i = 0; i < parameter.size; i++) {
        if (parameter.data[i] != '0' && parameter.data[i] != '.') {
            return false;
        }
    }
    return parameter.size > 0;
}

bool http_accepts_gzip(struct slice accept_encoding) {
    bool takes_others = false;
    bool is_last = accept_encoding.size == 0;
    while (!is_last) {
        struct slice part, name;
        is_last = !slice_try_cut(&accept_encoding, ',', &part);
        part = is_last ? accept_encoding : part;
        bool has_quality = slice_try_cut(&part, ';', &name);
        name = trim(has_quality ? name : part);
        bool is_taken = !has_quality || !is_refused(part);
        if (slice_equal_nocase(name, "gzip") || slice_equal_nocase(name, "x-gzip")) {
            return is_taken;
        }
        takes_others = takes_others || (is_taken && slice_equal(name, slice_of("*")));
    }
    return takes_others;
}

static bool take_length(struct slice value, struct http_request *request) {
    if (request->has_length || !number_parse_range(value, 0, INT64_MAX, &request->length)) {
        return false;
    }
    request->has_length = true;
    return true;
}

/* Of a header that may stand there once. */
static bool take_text(struct slice value, struct slice *to) {
    bool is_first = to->data == NULL;
    *to = value;
    return is_first;
}

static unsigned take_header(struct slice name, struct slice value, struct http_request *request,
                            const char **reason) {
    const struct {
        const char *name;
        struct slice *to;
        bool is_list; /* may go on in another line; the last one is looked at */
    } texts[] = {{"Host", &request->host, false},
                 {"Origin", &request->origin, false},
                 {"Authorization", &request->authorization, false},
                 {"If-Match", &request->if_match, true},
                 {"If-None-Match", &request->if_none_match, true},
                 {"Accept-Encoding", &request->accept_encoding, true},
                 {"Content-Type", &request->content_type, false},
                 {"Last-Event-ID", &request->last_event_id, false}};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (slice_equal_nocase(name, texts[i].name) && !take_text(value, texts[i].to) &&
            !texts[i].is_list) {
            *reason = "duplicate header";
            return 400;
        }
    }
    if (slice_equal_nocase(name, "Content-Length") && !take_length(value, request)) {
        *reason = "invalid Content-Length";
        return 400;
    }
    if (slice_equal_nocase(name, "Transfer-Encoding")) {
        *reason = "a request body requires Content-Length";
        return 411;
    }
    if (slice_equal_nocase(name, "Connection")) {
        request->keeps_alive =
            (request->keeps_alive || lists(value, "keep-alive")) && !lists(value, "close");
    }
    request->has_mark = request->has_mark || slice_equal_nocase(name, "X-Invoke-KV");
    request->expects_continue =
        request->expects_continue ||
        (slice_equal_nocase(name, "Expect") && slice_equal_nocase(value, "100-continue"));
    return 0;
}

/* The next line of the head; false at the empty one. */
static bool next_line(struct slice *head, bool is_bare, struct slice *line, bool *is_sound) {
    *is_sound = slice_try_cut(head, '\n', line) &&
                (is_bare || (line->size > 0 && line->data[line->size - 1] == '\r'));
    if (!*is_sound) {
        return false;
    }
    line->size -= !is_bare;
    return line->size > 0;
}

/* As the first line ends, so do all: a CR elsewhere is no clean character. */
static bool has_bare_lines(struct slice head) {
    const uint8_t *end = head.size > 0 ? memchr(head.data, '\n', head.size) : NULL;
    return end != NULL && (end == head.data || end[-1] != '\r');
}

unsigned http_request_parse(struct slice head, struct http_request *request, const char **reason) {
    struct slice line;
    bool is_sound = true;
    if (head.size > 2 && memcmp(head.data, "\r\n", 2) == 0) {
        head = slice_make(head.data + 2, head.size - 2); /* some end a body so */
    }
    *request = (struct http_request){.is_bare = has_bare_lines(head)};
    *reason = "a line does not end in CR LF";
    if (!next_line(&head, request->is_bare, &line, &is_sound)) {
        return 400;
    }
    unsigned status = parse_line(line, request, reason);
    while (status == 0 && next_line(&head, request->is_bare, &line, &is_sound)) {
        struct slice name;
        if (!slice_try_cut(&line, ':', &name) || !is_token(name) || !is_clean(line)) {
            *reason = "malformed header";
            return 400;
        }
        status = take_header(name, trim(line), request, reason);
    }
    if (request->last_event_id.size == 0) { /* where pages cannot set headers */
        (void)find(request->query, "lastEventId", &request->last_event_id);
    }
    if (status == 0 && !is_sound) {
        *reason = "a line does not end in CR LF";
        return 400;
    }
    return status;
}

bool http_request_is(const struct http_request *request, const char *method) {
    return slice_equal(request->method, slice_of(method));
}
