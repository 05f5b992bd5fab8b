/* What HTTP decides without a socket: heads and queries, whom the doors let in, what a pass is
 * worth, replies of sessions. */
#include <stdio.h>
#include <stdlib.h>
#include <zlib.h>

#include "base/mem.h"
#include "node/http/api/api.h"
#include "node/http/api/login_cache.h"
#include "node/http/api/tags.h"
#include "node/http/server/access_policy.h"
#include "node/http/server/http_internal.h"
#include "node/http/server/pass.h"
#include "node/http/server/reply.h"
#include "node/http/server/sign_outs.h"
#include "tests/unit/base/tls_fixture.h"
#include "tests/unit/docs_table.h"
#include "tests/unit/test.h"

static void assert_slice(struct slice slice, const char *text) {
    if (!slice_equal(slice, slice_of(text))) {
        fail_msg("'%.*s' is not '%s'", (int)slice.size, (const char *)slice.data, text);
    }
}

/* ---- heads ---- */

/* The request is valid until the next call. */
static unsigned parse(const char *text, struct http_request *request) {
    static struct http_parser *parser;
    const char *reason = NULL;
    http_parser_free(parser);
    parser = http_parser_new();
    (void)http_parser_read_head(parser, slice_of(text));
    *request = *http_parser_request(parser);
    return http_parser_state(parser) == PARSER_HEAD ? 1 : http_parser_error(parser, &reason);
}

TEST(a_head_is_read) {
    struct http_request request;
    assert_int_equal(parse("PUT /api/v1/key?key=a%20b HTTP/1.1\r\nhost: node:7301\r\n"
                           "Content-Length: 12\r\nOrigin:  http://x \r\nX-Invoke-KV: 1\r\n"
                           "Expect: 100-continue\r\nOther: 1\r\nOther: 2\r\n\r\n",
                           &request),
                     0);
    assert_slice(request.method, "PUT");
    assert_slice(request.path, "/api/v1/key");
    assert_slice(request.query, "key=a%20b");
    assert_slice(request.host, "node:7301");
    assert_slice(request.origin, "http://x");
    assert_int_equal(request.length, 12);
    assert_true(request.has_csrf_header && request.keeps_alive && request.expects_continue);
    assert_int_equal(parse("GET / HTTP/1.0\r\n\r\n", &request), 0);
    assert_true(request.is_http_1_0 && !request.keeps_alive);
    assert_int_equal(parse("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", &request), 0);
    assert_true(request.keeps_alive);
    assert_int_equal(parse("GET / HTTP/1.1\r\nConnection: x, close\r\n\r\n", &request), 0);
    assert_false(request.keeps_alive);
}

/* Shell scripts write LF alone, proxies pass lists on in several lines, and some clients end a body
 * with an empty line. */
TEST(heads_of_simple_clients_are_read) {
    struct http_request request;
    assert_int_equal(parse("GET /readyz HTTP/1.0\nHost: x\n\n", &request), 0);
    assert_slice(request.path, "/readyz");
    assert_slice(request.host, "x");
    assert_true(request.is_http_1_0 && request.has_bare_lf);
    assert_int_equal(parse("\r\nGET /readyz HTTP/1.1\r\n\r\n", &request), 0);
    assert_slice(request.path, "/readyz");
    assert_false(request.has_bare_lf);
    assert_int_equal(
        parse("GET / HTTP/1.1\r\nAccept-Encoding: gzip\r\nAccept-Encoding: br\r\n\r\n", &request),
        0);
}

TEST(bad_heads_are_refused) {
    static const struct {
        const char *text;
        unsigned status;
    } cases[] = {
        {"GET\r\n\r\n", 400},
        {"GET /\r\n\r\n", 505},
        {"GET / HTTP/2.0\r\n\r\n", 505},
        {"GET / http/1.1\r\n\r\n", 400},
        {"GET http://user@x/ HTTP/1.1\r\n\r\n", 400},
        {"G T / HTTP/1.1\r\n\r\n", 400},
        {"GET /\x01 HTTP/1.1\r\n\r\n", 400},
        {"GET / HTTP/1.1\nHost: x\r\n\r\n", 400},
        {"GET / HTTP/1.1\r\nHost: x\nOrigin: y\r\n\r\n", 400},
        {"GET / HTTP/1.1\r\nHost: x\n\n", 400},

        {"GET / HTTP/1.1\r\nHost x\r\n\r\n", 400},
        {"GET / HTTP/1.1\r\nHost : x\r\n\r\n", 400},
        {"GET / HTTP/1.1\r\nHost: x\r\n y\r\n\r\n", 400},
        {"GET / HTTP/1.1\r\nHost: x\r\nhost: y\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nContent-Length: +1\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", 400},
        {"PUT / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nContent-Length : 1\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nX:\rxContent-Length: 1\r\n\r\n", 400},
        {"PUT / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n", 400}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct http_request request;
        unsigned status = parse(cases[i].text, &request);
        if (status != cases[i].status) {
            fail_msg("%u for case %zu: %s", status, i, cases[i].text);
        }
    }
}

TEST(a_chunked_request_is_parsed_byte_by_byte) {
    static const char text[] =
        "PUT / HTTP/1.1\r\nEmpty:\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"
        "\r\n2;a=b\r\nab\r\n1\r\nc\r\n0\r\nHost: trailer\r\n\r\nnext";
    struct http_parser *parser = http_parser_new();
    struct buffer body = {0};
    size_t used = 0;
    for (size_t end = 0; end < sizeof text; end++) {
        used += http_parser_read_head(parser, slice_make(text + used, end - used));
        used += http_parser_read_body(parser, slice_make(text + used, end - used), &body);
    }
    assert_int_equal(http_parser_state(parser), PARSER_DONE);
    assert_slice(http_parser_request(parser)->host, "x");
    assert_slice(buffer_slice(&body), "abc");
    assert_string_equal(text + used, "next");
    buffer_free(&body);
    http_parser_free(parser);
}

TEST(queries) {
    static const char query[] = "a=1&key=%ff%00+x%2B&b&key=2&bad=%f&worse=%zz&%61=3&e=";
    struct buffer out = {0};
    struct slice text = slice_of(query);
    assert_true(http_query_get(text, "key", &out));
    assert_memory_equal(out.data, "\xff\0 x+", 5);
    assert_int_equal(out.size, 5);
    assert_false(http_query_get(text, "bad", &out));
    assert_false(http_query_get(text, "worse", &out));
    assert_false(http_query_get(text, "c", &out));
    assert_int_equal(out.size, 5);
    assert_true(http_query_has(text, "b") && http_query_has(text, "e"));
    assert_false(http_query_has(text, "c") || http_query_has(slice_of(""), "a"));
    buffer_free(&out);
}

/* ---- compression ---- */

TEST(clients_say_whether_they_take_gzip) {
    static const char *const takes[] = {
        "gzip",   "br, GZIP;q=0.5", "deflate ,gzip; q=1", "*",
        "x-gzip", "br;q=0, *",      "gzip;level=1",       "gzip;q=0.001"};
    static const char *const refuses[] = {
        "", "br", "gzip;q=0", "*, gzip;q=0.000", "*;q=0", "gzip2", "identity", ",", "gzip; q = 0"};
    for (size_t i = 0; i < sizeof takes / sizeof takes[0]; i++) {
        assert_true(http_accepts_gzip(slice_of(takes[i])));
    }
    for (size_t i = 0; i < sizeof refuses / sizeof refuses[0]; i++) {
        assert_false(http_accepts_gzip(slice_of(refuses[i])));
    }
}

TEST(compression_has_its_share_of_time) {
    struct gzip_budget time;
    gzip_budget_init(&time);
    uint64_t now_ms = time.since_ms;
    gzip_budget_spend(&time, 2 * GZIP_BURST_US);
    assert_false(gzip_budget_is_left(&time, now_ms));
    assert_false(gzip_budget_is_left(&time, now_ms + GZIP_BURST_US / GZIP_US_PER_MS));
    assert_true(gzip_budget_is_left(&time, now_ms + GZIP_BURST_US / GZIP_US_PER_MS + 1));
    assert_true(gzip_budget_is_left(&time, now_ms + 1000000000)); /* does not gather for ever */
    gzip_budget_spend(&time, GZIP_BURST_US);
    assert_false(gzip_budget_is_left(&time, now_ms + 1000000000));
}

static void inflate_all(struct slice bytes, struct buffer *out) {
    z_stream stream = {.next_in = (Bytef *)(uintptr_t)bytes.data, .avail_in = (uInt)bytes.size};
    int result = inflateInit2(&stream, MAX_WBITS + 16);
    while (result == Z_OK) {
        buffer_reserve(out, 65536);
        stream.next_out = out->data + out->size;
        stream.avail_out = 65536;
        result = inflate(&stream, Z_NO_FLUSH);
        out->size = (size_t)(stream.next_out - out->data);
    }
    assert_int_equal(result, Z_STREAM_END);
    assert_int_equal(stream.avail_in, 0);
    (void)inflateEnd(&stream);
}

/* Time that ends and comes back within an answer leaves no mark in what the client reads. */
TEST(a_stream_stays_whole_without_time) {
    struct gzip_budget time;
    struct buffer text = {0}, sent = {0}, read = {0};
    gzip_budget_init(&time);
    assert_null((gzip_budget_spend(&time, INT32_MAX), gzip_open(&time)));
    gzip_budget_init(&time);
    struct gzip *gzip = gzip_open(&time);
    for (unsigned i = 0; i < 40; i++) {
        size_t before = text.size;
        for (unsigned k = 0; k < 5000 * (i % 7); k++) {
            buffer_printf(&text, "%u,", k * i);
        }
        time.left_us = i % 3 == 0 ? INT64_MIN / 2 : GZIP_BURST_US;
        gzip_write(gzip, slice_make(text.data + before, text.size - before), i == 39, &sent);
    }
    gzip_free(gzip);
    assert_true(sent.size < text.size);
    inflate_all(buffer_slice(&sent), &read);
    assert_int_equal(read.size, text.size);
    assert_memory_equal(read.data, text.data, text.size);
    buffer_free(&text);
    buffer_free(&sent);
    buffer_free(&read);
}

/* ---- entity tags ---- */

TEST(tags_name_versions) {
    static const struct {
        const char *list;
        bool matches;
    } cases[] = {{"\"12\"", true},
                 {"\"12-gzip\"", true},
                 {"W/\"12\"", true},
                 {"\"1\", \"12\"", true},
                 {"\"a,b\" ,W/\"\",, \"12\"", true},
                 {"\"1\"", false},
                 {"\"012\"", false},
                 {"\"12\" \"13\"", false},
                 {"12", false}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct slice list = slice_of(cases[i].list);
        assert_int_equal(etags_match(list, 12), cases[i].matches);
    }
}

TEST(lists_of_tags_are_checked) {
    static const char *const bad[] = {"",       "12",       "\"12", "'12'",     "\"1\" \"2\"",
                                      "\"1\"2", "w/\"12\"", ",",    "\"1\", *", "W/"};
    assert_int_equal(etags_parse(slice_of("*")), TAGS_ANY);
    assert_int_equal(etags_parse(slice_of("\"1\", W/\"2\" , \"\"")), TAGS_LIST);
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        if (etags_parse(slice_of(bad[i])) != TAGS_BAD) {
            fail_msg("'%s' was taken", bad[i]);
        }
    }
}

/* ---- bounds ---- */

/* Bodies that grow together until nothing fits: one of them gives way, and the others get on. */
TEST(who_finds_no_room_makes_some) {
    struct http http = {.reserved_bytes_max = 100, .project_reserved_max = 100};
    struct http_connection one = {.http = &http};
    struct http_connection other = {.http = &http};
    assert_true(http_reserve_memory(&one, 50));
    assert_true(http_reserve_memory(&other, 50));
    assert_false(http_reserve_memory(&one, 1));
    assert_true(http_reserve_memory(&other, 50));
    http_release(&one);
    assert_int_equal(http.held, 100);
    http_release(&other);
    assert_int_equal(http.held, 0);
    http_memory_release(&one);
    http_memory_release(&other);
}

TEST(a_modest_project_is_not_evicted_in_place_of_the_largest) {
    struct http http = {.reserved_bytes_max = 100, .project_reserved_max = 100};
    struct http_connection connections[] = {
        {.http = &http, .share = 1}, {.http = &http, .share = 2}, {.http = &http, .share = 3}};
    struct http_connection *largest = connections, *modest = largest + 1, *newest = largest + 2;
    for (unsigned i = 0; i < HTTP_PROJECT_BUCKETS; i++) {
        list_init(&http.shares[i].evictable);
    }
    assert_true(http_reserve_memory(largest, 90));
    assert_true(http_reserve_memory(modest, 10));
    list_push(&http.shares[modest->share].evictable, &modest->evictable);
    assert_false(http_reserve_memory(newest, 1));
    assert_int_equal(modest->held, 10);
    for (struct http_connection *each = largest; each <= newest; each++) {
        http_memory_release(each);
    }
}

struct contender {
    struct semaphore *semaphore;
    enum { QUEUED, ADMITTED, REFUSED } state;
};

static void contend(void *data) {
    struct contender *contender = data;
    contender->state = semaphore_acquire(contender->semaphore, 3600000) ? ADMITTED : REFUSED;
}

TEST(fibers_get_permits_in_order_until_they_are_canceled) {
    struct scheduler *scheduler = scheduler_new();
    struct semaphore semaphore;
    struct contender contenders[3];
    struct fiber *last = NULL;
    semaphore_init(&semaphore, 1);
    for (unsigned i = 0; i < 3; i++) {
        contenders[i] = (struct contender){.semaphore = &semaphore};
        last = fiber_start(scheduler, contend, &contenders[i]);
    }
    assert_false(scheduler_run(scheduler));
    assert_true(contenders[0].state == ADMITTED && contenders[1].state == QUEUED);
    fiber_wake(last); /* an unrelated event must not let it overtake */
    semaphore_release(&semaphore);
    assert_false(scheduler_run(scheduler));
    assert_true(contenders[1].state == ADMITTED && contenders[2].state == QUEUED);
    scheduler_cancel(scheduler);
    assert_false(scheduler_run(scheduler));
    assert_int_equal(contenders[2].state, REFUSED);
    semaphore_release(&semaphore);
    assert_int_equal(semaphore.available, 1);
    scheduler_free(scheduler);
}

TEST(a_cached_login_matches_only_the_same_attempt) {
    struct login_cache *cache = login_cache_new();
    const struct login_attempt good = {.peer = "10.0.0.1:1",
                                       .user = slice_of("admin"),
                                       .secret = slice_of("secret"),
                                       .generation = 1,
                                       .now_ms = 5};
    struct login_attempt others[] = {good, good, good, good, good, good};
    struct identity who = {.role = ROLE_ADMIN};
    others[0].peer = "10.0.0.2:1";
    others[1].user = slice_of("service");
    others[2].generation++;
    others[3].now_ms += LOGIN_CACHE_MS;
    others[4].omits_user = true;
    others[5].secret = slice_of("guess");
    login_cache_add(cache, &good, &who);
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        assert_true(login_cache_find(cache, &good, &who));
        assert_false(login_cache_find(cache, &others[i], &who));
    }
    assert_false(login_cache_find(cache, &good, &who)); /* the guess has evicted it */
    mem_free(cache);
}

/* The two attempts share a slot at about one address in 2,048. */
TEST(a_cached_login_without_a_user_matches_no_attempt_with_one) {
    struct login_cache *cache = login_cache_new();
    char peer[32];
    const struct login_attempt alone = {
        .peer = peer, .omits_user = true, .secret = slice_of("secret")};
    const struct login_attempt named = {
        .peer = peer, .user = slice_of("admin"), .secret = alone.secret};
    struct identity who = {.role = ROLE_TOKEN, .token = 1, .project = "admin", .project_size = 5};
    for (unsigned i = 0; i < 1 << 16; i++) {
        snprintf(peer, sizeof peer, "10.0.%u.%u:1", i >> 8, i & 0xff);
        login_cache_add(cache, &alone, &who);
        assert_true(login_cache_find(cache, &alone, &who));
        assert_false(login_cache_find(cache, &named, &who));
    }
    mem_free(cache);
}

/* ---- access policy ---- */

/* Two nodes: the one that is asked, and another. */
static struct access_policy policy;

static int setup_policy(void **state) {
    (void)state;
    policy = (struct access_policy){.has_auth = true, .listen = "0.0.0.0", .n_nodes = 2};
    policy.nodes[0] = (struct policy_node){
        .client = "kv-1.example", .peer = "10.0.0.1", .console = "https://kv-1.example:7301"};
    policy.nodes[1] = (struct policy_node){
        .client = "kv-2.example", .peer = "10.0.0.2", .console = "https://kv-2.example:7301"};
    return 0;
}

static enum policy_verdict try_door(const char *method, const char *host, const char *origin,
                                    bool has_csrf_header, const struct visitor *visitor) {
    char words[POLICY_MESSAGE_SIZE];
    struct http_request request = {
        .method = slice_of(method), .host = slice_of(host), .has_csrf_header = has_csrf_header};
    if (origin != NULL) {
        request.origin = slice_of(origin);
    }
    enum policy_verdict verdict = access_policy_check(&policy, visitor, &request, words);
    assert_true((verdict == POLICY_ALLOWED) == (words[0] == '\0'));
    return verdict;
}

static const struct visitor local = {.is_local = true};
static const struct visitor far_away = {.has_tls = true};

TEST_WITH(other_hosts_need_tls_and_authentication, setup_policy, NULL) {
    const struct visitor plain = {.has_tls = false};
    assert_int_equal(try_door("GET", "10.0.0.1", NULL, false, &far_away), POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "10.0.0.1", NULL, false, &plain), POLICY_INSECURE);
    assert_int_equal(try_door("GET", "127.0.0.1", NULL, false, &local), POLICY_ALLOWED);
    policy.has_auth = false;
    assert_int_equal(try_door("GET", "10.0.0.1", NULL, false, &far_away), POLICY_INSECURE);
    assert_int_equal(try_door("GET", "127.0.0.1", NULL, false, &local), POLICY_ALLOWED);
}

TEST_WITH(a_closed_network_may_use_plaintext_at_the_public_name, setup_policy, NULL) {
    const struct visitor plain = {.is_local = false};
    policy.public_url = (struct config_url){.origin = "http://kv:7301", .host = "kv"};
    assert_int_equal(try_door("GET", "kv:7301", NULL, false, &plain), POLICY_INSECURE);
    policy.allows_plaintext = true;
    assert_int_equal(try_door("GET", "kv:7301", NULL, false, &plain), POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "other:7301", NULL, false, &plain), POLICY_BAD_HOST);
    assert_int_equal(try_door("GET", "kv:7301", "http://kv", false, &plain), POLICY_BAD_ORIGIN);
}

TEST_WITH(names_that_are_not_the_clusters_are_refused, setup_policy, NULL) {
    static const char *const known[] = {"127.0.0.1",          "127.0.0.1:7301",    "[::1]:7301",
                                        "localhost",          "kv-1.example:7301", "KV-2.example",
                                        "192.0.2.7",          "10.0.0.2:80",       "LOCALHOST",
                                        "kv-1.example.:7301", "localhost."};
    static const char *const strange[] = {"",
                                          "evil.example",
                                          "evil.example:7301",
                                          "localhost.evil.example",
                                          "[::1",
                                          "kv-1.example.evil",
                                          "127.0.0.1.evil",
                                          "7301",
                                          ":7301",
                                          ".",
                                          "kv-1.example.."};
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        assert_int_equal(try_door("GET", known[i], NULL, false, &local), POLICY_ALLOWED);
    }
    for (size_t i = 0; i < sizeof strange / sizeof strange[0]; i++) {
        assert_int_equal(try_door("GET", strange[i], NULL, false, &local), POLICY_BAD_HOST);
    }
}

TEST_WITH(a_certificates_names_are_known, setup_policy, NULL) {
    struct tls_authority authority;
    struct tls_pair pair;
    struct tls_keys *keys = NULL;
    struct error error;
    tls_authority_make(&authority, "ours");
    tls_pair_make(&pair, &authority,
                  &(struct tls_wish){.names = "DNS:kv.example.org, DNS:*.kv.example.org"});
    const struct tls_settings settings = tls_settings_of(&pair, &authority, TLS_VERIFY_OFF);
    assert_int_equal(tls_keys_load(&keys, &settings, &error), ERROR_NONE);
    assert_int_equal(try_door("GET", "kv.example.org", NULL, false, &far_away), POLICY_BAD_HOST);
    policy.tls = keys;
    assert_int_equal(try_door("GET", "kv.example.org", NULL, false, &far_away), POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "a.kv.example.org:1", NULL, false, &far_away), POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "example.org", NULL, false, &far_away), POLICY_BAD_HOST);
    tls_keys_free(keys);
    tls_pair_free(&pair);
    tls_authority_free(&authority);
}

TEST_WITH(only_pages_of_the_cluster_may_ask, setup_policy, NULL) {
    static const struct {
        const char *host;
        const char *origin;
        enum policy_verdict verdict;
    } cases[] = {{"kv-1.example:7301", "https://kv-1.example:7301", POLICY_ALLOWED},
                 {"kv-1.example:7301", "https://kv-2.example:7301", POLICY_ALLOWED},
                 {"10.0.0.1:7301", "https://10.0.0.2:7301", POLICY_ALLOWED},
                 {"kv-1.example:7301", "https://kv-2.example:80", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "https://kv-2.example", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "https://evil.example:7301", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "https://192.0.2.7:7301", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "http://127.0.0.1:7301", POLICY_BAD_ORIGIN},
                 {"127.0.0.1:7301", "http://localhost:7301", POLICY_ALLOWED},
                 {"127.0.0.1:7301", "http://localhost:3000", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "null", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "", POLICY_BAD_ORIGIN},
                 {"kv-1.example:7301", "file://kv-1.example:7301", POLICY_BAD_ORIGIN}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        enum policy_verdict verdict = try_door("GET", cases[i].host, cases[i].origin, true, &local);
        if (verdict != cases[i].verdict) {
            fail_msg("%s at %s: %d", cases[i].origin, cases[i].host, (int)verdict);
        }
    }
}

/* Browsers leave a scheme's own port out of the origin. */
TEST_WITH(pages_at_a_schemes_own_port_may_ask, setup_policy, NULL) {
    policy.nodes[1] = (struct policy_node){
        .client = "kv-2.example", .peer = "10.0.0.2", .console = "https://kv-2.example:443"};
    assert_int_equal(try_door("GET", "kv-1.example", "https://kv-2.example", true, &local),
                     POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "kv-1.example", "http://kv-2.example", true, &local),
                     POLICY_BAD_ORIGIN);
}

/* Browsers write an IPv6 address in their way, and leave it out of a policy. */
TEST_WITH(nodes_with_ipv6_addresses_know_each_other, setup_policy, NULL) {
    struct buffer origins = {0};
    policy.nodes[0] = (struct policy_node){
        .client = "FD00:0::1", .peer = "fd00::1", .console = "https://[FD00:0::1]:7301"};
    policy.nodes[1] = (struct policy_node){
        .client = "10.0.0.2", .peer = "10.0.0.2", .console = "https://[fd00::2]:7301"};
    access_policy_write_origins(&policy, &origins);
    assert_slice(buffer_slice(&origins), " https://*:7301 https://*:7301");
    buffer_free(&origins);
    assert_int_equal(try_door("GET", "[fd00::2]:7301", "https://[fd00::1]:7301", true, &far_away),
                     POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "[fd00::1]:7301", "https://[fd00::2]:7301", true, &far_away),
                     POLICY_ALLOWED);
    assert_int_equal(try_door("GET", "[fd00::1]:7301", "https://[fd00::3]:7301", true, &far_away),
                     POLICY_BAD_ORIGIN);
}

TEST_WITH(changes_need_the_mark, setup_policy, NULL) {
    static const char *const changing[] = {"POST", "PUT", "PATCH", "DELETE", "get", "X"};
    for (size_t i = 0; i < sizeof changing / sizeof changing[0]; i++) {
        assert_int_equal(try_door(changing[i], "localhost", NULL, false, &local),
                         POLICY_NO_CSRF_HEADER);
        assert_int_equal(try_door(changing[i], "localhost", NULL, true, &local), POLICY_ALLOWED);
    }
    assert_int_equal(try_door("HEAD", "localhost", NULL, false, &local), POLICY_ALLOWED);
    assert_int_equal(try_door("OPTIONS", "localhost", NULL, false, &local), POLICY_ALLOWED);
}

/* ---- passes ---- */

enum { NOW_S = 1790000000 };

static struct credentials credentials_of(uint8_t admin) {
    struct credentials credentials = {.required = true, .has_admin = true};
    memset(credentials.admin, admin, sizeof credentials.admin);
    return credentials;
}

TEST(a_pass_is_good_on_every_node_until_it_ends) {
    const struct credentials credentials = credentials_of(1);
    struct pass pass = {.who = {.role = ROLE_TOKEN, .may_write = true, .token = 77},
                        .since_s = NOW_S,
                        .until_s = NOW_S + PASS_LIFETIME_S};
    uint8_t key[PASS_KEY_SIZE], other[PASS_KEY_SIZE];
    struct buffer text = {0};
    struct pass read;
    pass.who.project_size = 4;
    memcpy(pass.who.project, "shop", 4);
    pass_derive_signing_key(&credentials, "prod", key);
    pass_derive_signing_key(&credentials, "prod", other); /* another node's */
    pass_write(key, &pass, &text);
    assert_true(pass_read(other, buffer_slice(&text), NOW_S, &read));
    assert_int_equal(read.who.role, ROLE_TOKEN);
    assert_true(read.who.may_write && read.who.token == 77);
    assert_slice(slice_make(read.who.project, read.who.project_size), "shop");
    assert_false(pass_read(key, buffer_slice(&text), NOW_S + PASS_LIFETIME_S, &read));
    assert_false(pass_read(key, buffer_slice(&text), NOW_S - 2 * PASS_CLOCK_SKEW_S, &read));
    buffer_free(&text);
}

TEST(a_pass_is_worth_nothing_when_changed_or_elsewhere) {
    const struct credentials credentials = credentials_of(1);
    const struct credentials changed = credentials_of(2);
    const struct pass pass = {.who = {.role = ROLE_SERVICE}, .until_s = NOW_S + 100};
    uint8_t key[PASS_KEY_SIZE], other[PASS_KEY_SIZE];
    struct buffer text = {0};
    struct pass read;
    pass_derive_signing_key(&credentials, "prod", key);
    pass_write(key, &pass, &text);
    assert_true(pass_read(key, buffer_slice(&text), NOW_S, &read));
    for (size_t i = 0; i < text.size; i++) {
        uint8_t before = text.data[i];
        text.data[i] = before == 'A' ? 'B' : 'A';
        assert_false(pass_read(key, buffer_slice(&text), NOW_S, &read));
        assert_false(pass_read(key, slice_make(text.data, i), NOW_S, &read));
        text.data[i] = before;
    }
    pass_derive_signing_key(&changed, "prod", other);
    assert_false(pass_read(other, buffer_slice(&text), NOW_S, &read));
    pass_derive_signing_key(&credentials, "test", other);
    assert_false(pass_read(other, buffer_slice(&text), NOW_S, &read));
    buffer_free(&text);
}

/* ---- sign-outs ---- */

static struct pass pass_made(uint8_t number, uint64_t at_s) {
    return (struct pass){.id = {number, 7}, .since_s = at_s, .until_s = at_s + PASS_LIFETIME_S};
}

/* What `from` says of itself, as another node hears it. */
static void tell(const struct sign_outs *from, uint64_t now_s, struct sign_outs *to) {
    struct buffer report = {0};
    buffer_append_slice(&report, slice_of("ready:1\r\n"));
    sign_outs_write(from, now_s, &report);
    buffer_append_slice(&report, slice_of("pace:1\r\n"));
    sign_outs_merge(to, buffer_slice(&report));
    for (size_t size = 0; size < report.size; size++) { /* nothing cut off is read beyond its end */
        struct sign_outs other = {.since_s = now_s};
        uint8_t *part = mem_alloc(size + 1);
        memcpy(part, report.data, size);
        sign_outs_merge(&other, slice_make(part, size));
        mem_free(part);
    }
    buffer_free(&report);
}

TEST(a_sign_out_reaches_nodes_that_were_away_through_others) {
    struct sign_outs asked = {.since_s = NOW_S - 100};
    struct sign_outs other = {.since_s = NOW_S - 50};
    struct sign_outs away = {.since_s = NOW_S + 20};
    struct pass ended = pass_made(1, NOW_S);
    struct pass lasting = pass_made(2, NOW_S);
    sign_outs_add(&asked, ended.id, NOW_S + 10);
    assert_int_equal(sign_outs_check(&other, &ended), SESSION_IS_VALID);
    tell(&asked, NOW_S + 11, &other);
    assert_int_equal(sign_outs_check(&other, &ended), SESSION_HAS_ENDED);

    assert_int_equal(sign_outs_check(&away, &ended), SESSION_IS_UNKNOWN);
    assert_int_equal(sign_outs_check(&away, &lasting), SESSION_IS_UNKNOWN);
    assert_false(away.has_heard);
    tell(&other, NOW_S + 21, &away);
    assert_true(away.has_heard);
    assert_int_equal(sign_outs_check(&away, &ended), SESSION_HAS_ENDED);
    assert_int_equal(sign_outs_check(&away, &lasting), SESSION_IS_VALID);
}

TEST(more_sign_outs_than_have_room_revive_none) {
    struct sign_outs outs = {.since_s = NOW_S - 100};
    struct pass first = pass_made(1, NOW_S);
    struct pass newer = pass_made(2, NOW_S + 100);
    sign_outs_add(&outs, first.id, NOW_S + 1);
    for (unsigned i = 0; i < SIGN_OUTS_MAX; i++) {
        const uint8_t id[PASS_ID_SIZE] = {(uint8_t)i, 8};
        assert_int_equal(sign_outs_check(&outs, &first), SESSION_HAS_ENDED);
        sign_outs_add(&outs, id, NOW_S + 2);
    }
    assert_int_equal(sign_outs_check(&outs, &first), SESSION_IS_UNKNOWN);
    assert_int_equal(sign_outs_check(&outs, &newer), SESSION_IS_VALID);
}

/* ---- replies of sessions ---- */

TEST(replies_are_measured_and_read) {
    static const char text[] =
        "*5\r\n$1\r\na\r\n:-7\r\n$-1\r\n*2\r\n+OK\r\n-ERR no\r\n*-1\r\n:9\r\n";
    size_t whole = sizeof text - 1 - 4;
    for (size_t size = 0; size < sizeof text; size++) {
        assert_int_equal(reply_size(slice_make(text, size)), size >= whole ? whole : 0);
    }
    struct slice rest = slice_make(text, whole);
    assert_int_equal(reply_next(&rest).integer, 5);
    assert_slice(reply_next(&rest).text, "a");
    assert_int_equal(reply_next(&rest).integer, -7);
    assert_int_equal(reply_next(&rest).kind, REPLY_NIL);
    reply_skip(&rest);
    assert_int_equal(reply_next(&rest).kind, REPLY_NIL);
    assert_int_equal(rest.size, 0);
    assert_true(reply_size(slice_of("?\r\n")) == SIZE_MAX);
    assert_true(reply_size(slice_of("\r\n")) == SIZE_MAX);
}

/* --- the API's routes ------------------------------------------------------------------------- */

static void put_members(struct buffer *out, const struct api_field *field) {
    const char *between = "{";
    for (; field->name != NULL; field++) {
        buffer_printf(out, "%s\"%s\"%s", between, field->name, field->is_required ? "" : "?");
        bool is_list = field->type == API_LIST;
        if (is_list || field->members != NULL) {
            buffer_append_slice(out, slice_of(is_list ? ": [" : ": "));
            if (field->members != NULL) {
                put_members(out, field->members);
            }
            buffer_append_slice(out, slice_of(!is_list                 ? ""
                                              : field->members != NULL ? ", ...]"
                                                                       : "...]"));
        }
        between = ", ";
    }
    buffer_put_u8(out, '}');
}

/* As docs/api.md has it. */
static void put_route(struct buffer *out, const struct api_route *route) {
    const char *between = "?";
    buffer_printf(out, "| `%s %s", route->method, route->path);
    for (const struct api_field *field = route->query; field->name != NULL; field++) {
        buffer_printf(out, "%s%s=", between, field->name);
        between = "&";
    }
    buffer_put_u8(out, '`');
    if (route->members[0].name != NULL) {
        buffer_append_slice(out, slice_of(" `"));
        put_members(out, route->members);
        buffer_put_u8(out, '`');
    }
    buffer_printf(out, " | %s | %s |\n", api_role_name(route->role), route->help);
}

/* /openapi.json has an object for each path. */
TEST(routes_of_a_path_stand_together) {
    const struct api_route *route;
    for (size_t i = 1; (route = api_route_at(i)) != NULL; i++) {
        bool is_next = strcmp(route->path, api_route_at(i - 1)->path) == 0;
        for (size_t k = 0; k < i && !is_next; k++) {
            assert_string_not_equal(route->path, api_route_at(k)->path);
        }
    }
}

TEST(routes_stand_in_the_documentation) {
    struct buffer rows = {0};
    const struct api_route *route;
    for (size_t i = 0; (route = api_route_at(i)) != NULL; i++) {
        /* Lists end within the room that they have. */
        assert_null(route->query[API_FIELDS_MAX - 1].name);
        assert_null(route->members[API_FIELDS_MAX - 1].name);
        put_route(&rows, route);
    }
    docs_check_table("api.md", "| Request | Required role | Description |\n|---|---|---|\n",
                     buffer_slice(&rows));
    buffer_free(&rows);
}
