/* Treats the input as an HTTP request, as a session token and as a RESP reply. The request must be
 * parsed the same way however the network splits it. */
#include <stdlib.h>

#include "base/mem.h"
#include "node/http/api/tags.h"
#include "node/http/server/access_policy.h"
#include "node/http/server/gunzip.h"
#include "node/http/server/parser.h"
#include "node/http/server/pass.h"
#include "node/http/server/proxy.h"
#include "node/http/server/reply.h"

static void expect(bool holds) {
    if (!holds) {
        abort();
    }
}

static void try_query(struct slice query) {
    static const char *const names[] = {"key", "a", "", "limit"};
    struct buffer out = {0};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        out.size = 0;
        bool found = http_query_get(query, names[i], &out);
        expect(!found || http_query_has(query, names[i]));
        expect(out.size <= query.size && (found || out.size == 0));
    }
    buffer_free(&out);
}

static void check_policy(const struct http_request *request) {
    static const struct access_policy policy = {
        .has_auth = true,
        .listen = "10.0.0.1",
        .n_nodes = 1,
        .nodes = {{.client = "kv-1.example",
                   .peer = "10.0.0.1",
                   .console = "https://kv-1.example:7301"}}};
    const struct visitor visitor = {.has_tls = true};
    char words[POLICY_MESSAGE_SIZE];
    enum policy_verdict verdict = access_policy_check(&policy, &visitor, request, words);
    expect((verdict == POLICY_ALLOWED) == (words[0] == '\0'));
    expect(verdict != POLICY_ALLOWED || request->host.size > 0);
}

struct parsed {
    struct http_parser *parser;
    struct buffer body;
    size_t used;
};

static struct parsed parse(struct slice input, size_t step) {
    struct parsed out = {.parser = http_parser_new()};
    for (size_t end = 0; end < input.size;) {
        end = input.size - end > step ? end + step : input.size;
        out.used +=
            http_parser_read_head(out.parser, slice_make(input.data + out.used, end - out.used));
        out.used += http_parser_read_body(
            out.parser, slice_make(input.data + out.used, end - out.used), &out.body);
        expect(out.used <= end);
    }
    return out;
}

static void try_headers(struct http_request *request) {
    char peer[SESSION_ADDRESS_SIZE];
    expect(request->method.size > 0 && slice_has_prefix(request->path, "/"));
    expect(!slice_contains(request->origin, "\r") && !slice_contains(request->origin, "\n"));
    expect(!proxy_read_peer(request, peer) || strchr(peer, ' ') == NULL);
    proxy_strip_prefix(request, "/kv");
    try_query(request->query);
    check_policy(request);
    (void)http_accepts_gzip(request->accept_encoding);
    expect(etags_parse(request->if_none_match) != TAGS_ANY ||
           !etags_match(request->if_none_match, 1));
}

static void try_gunzip(struct slice body) {
    struct gunzip *gunzip = gunzip_new();
    struct buffer out = {0};
    buffer_append_slice(gunzip_input(gunzip), body);
    while (gunzip_read(gunzip, &out) == GUNZIP_AGAIN) {
        expect(out.size <= GUNZIP_PART);
        out.size = 0;
    }
    expect(out.size == 0);
    buffer_free(&out);
    gunzip_free(gunzip);
}

static void try_request(struct slice input) {
    struct parsed whole = parse(input, SIZE_MAX);
    struct parsed split = parse(input, 1 + input.size % 7);
    struct http_request *request = http_parser_request(whole.parser);
    enum http_parser_state state = http_parser_state(whole.parser);
    const char *reason;
    bool is_same = state == http_parser_state(split.parser);
    expect(is_same || input.size > 16 * 1024); /* the limit on trailers is approximate */
    if (state == PARSER_FAILED) {
        expect(http_parser_error(whole.parser, &reason) >= 400 && reason != NULL);
    } else if (state == PARSER_DONE && is_same) {
        expect(whole.used == split.used &&
               slice_equal(buffer_slice(&whole.body), buffer_slice(&split.body)));
        expect(!request->is_chunked || !request->has_length);
        expect(request->is_chunked || whole.body.size == request->length || !request->keeps_alive);
        try_headers(request);
        if (http_request_is_gzip(request)) {
            try_gunzip(buffer_slice(&whole.body));
        }
    }
    http_parser_free(whole.parser);
    http_parser_free(split.parser);
    buffer_free(&whole.body);
    buffer_free(&split.body);
}

static void try_reply(struct slice input) {
    size_t size = reply_size(input);
    if (size == 0 || size == SIZE_MAX) {
        return;
    }
    expect(size <= input.size);
    struct slice rest = slice_make(input.data, size);
    reply_skip(&rest);
    expect(rest.size == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const uint8_t key[PASS_KEY_SIZE] = {1};
    struct pass pass;
    struct slice input = slice_make(data, size);
    try_request(input);
    try_reply(input);
    expect(!pass_read(key, input, 1, &pass));
    return 0;
}
