/* A request over HTTP as anybody may send it: head, query, pass; and the same bytes as a reply of a
 * session. Whatever they are, what is found lies within them. */
#include <stdlib.h>

#include "base/mem.h"
#include "node/http/api/tags.h"
#include "node/http/server/doors.h"
#include "node/http/server/pass.h"
#include "node/http/server/reply.h"

static void expect(bool holds) {
    if (!holds) {
        abort();
    }
}

static void expect_within(struct slice part, struct slice whole) {
    expect(part.size == 0 ||
           (part.data >= whole.data && part.data + part.size <= whole.data + whole.size));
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

static void try_doors(const struct http_request *request) {
    static const struct doors doors = {
        .has_auth = true,
        .listen = "10.0.0.1",
        .n_nodes = 1,
        .nodes = {{"kv-1.example", "10.0.0.1", "https://kv-1.example:7301"}}};
    const struct visitor visitor = {.has_tls = true};
    char words[DOOR_WORDS];
    enum door door = doors_try(&doors, &visitor, request, words);
    expect((door == DOOR_OPEN) == (words[0] == '\0'));
    expect(door != DOOR_OPEN || request->host.size > 0);
}

static void try_head(struct slice input) {
    struct http_request request;
    const char *reason = NULL;
    size_t size = http_head_size(input, 0);
    expect(size <= input.size);
    if (size == 0) {
        return;
    }
    struct slice head = slice_make(input.data, size);
    unsigned status = http_request_parse(head, &request, &reason);
    if (status != 0) {
        expect(status >= 400 && status < 600 && reason != NULL);
        return;
    }
    const struct slice parts[] = {
        request.method,      request.path,          request.query,         request.host,
        request.origin,      request.authorization, request.if_none_match, request.accept_encoding,
        request.content_type};
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        expect_within(parts[i], head);
    }
    expect(request.method.size > 0 && request.path.size > 0 && request.path.data[0] == '/');
    try_query(request.query);
    try_doors(&request);
    bool is_any = tags_read(request.if_none_match) == TAGS_ANY;
    expect(!is_any || !tags_name(request.if_none_match, 1, false));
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
    try_head(input);
    try_reply(input);
    expect(!pass_read(key, input, 1, &pass));
    return 0;
}
