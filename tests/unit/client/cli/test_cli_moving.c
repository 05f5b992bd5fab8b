/* The pure parts of moving in: where a server is, sets of keys. */
#include <stdio.h>
#include <string.h>

#include "base/key_set.h"
#include "client/cli/redis/redis_url.h"
#include "tests/unit/test.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* --- URLs ------------------------------------------------------------------------------------- */

/* What a URL says, as one text; "" when it is refused. */
static const char *read_url(const char *text, char *out, size_t size) {
    struct redis_url url;
    struct error error = {0};
    out[0] = '\0';
    if (redis_url_parse(text, &url, &error) == ERROR_NONE) {
        char port[8];
        snprintf(port, sizeof port, "%u", url.port);
        snprintf(out, size, "%s%s|%s|%s|%s|%u|%s", url.has_tls ? "tls " : "",
                 url.is_socket ? "unix" : port, url.host, url.user, url.password, (unsigned)url.db,
                 url.label);
    } else {
        assert_null(strstr(error.message, "secret"));
    }
    return out;
}

TEST(urls) {
    static const char *const cases[][2] = {
        {"redis://localhost", "6379|localhost|||0|localhost:6379/0"},
        {"redis://localhost:7000/3", "7000|localhost|||3|localhost:7000/3"},
        {"rediss://cache.example/", "tls 6379|cache.example|||0|cache.example:6379/0"},
        {"redis://:secret@h:1/2", "1|h||secret|2|h:1/2"},
        {"redis://me:secret%40%2F%3a@h", "6379|h|me|secret@/:|0|h:6379/0"},
        {"redis://me:secret@at@h", "6379|h|me|secret@at|0|h:6379/0"},
        {"redis://[::1]:7000/1", "7000|::1|||1|::1:7000/1"},
        {"redis://[::1]", "6379|::1|||0|::1:6379/0"},
        {"unix:///run/redis.sock", "unix|/run/redis.sock|||0|/run/redis.sock/0"},
        {"unix://:secret@/run/a%20b@c?db=4", "unix|/run/a b@c||secret|4|/run/a b@c/4"},
        {"redis://h?db=2", "6379|h|||2|h:6379/2"},
        {"redis://h:7/?db=2", "7|h|||2|h:7/2"},
        {"redis://h/1?db=2", ""},
        {"redis://h?ssl=1", ""},
        {"redis://", ""},
        {"redis://h:0", ""},
        {"redis://h:65536", ""},
        {"redis://h:x", ""},
        {"redis://h/x", ""},
        {"redis://h/-1", ""},
        {"redis://h/1/2", ""},
        {"redis://[::1", ""},
        {"redis://[::1]7000", ""},
        {"redis://:secret%4@h", ""},
        {"redis://:secret%00@h", ""},
        {"redis://:secret/x@h", ""},
        {"unix://run/redis.sock", ""},
        {"unix:///run/redis.sock?x=1", ""}};
    char out[8192];
    for (size_t i = 0; i < COUNT(cases); i++) {
        assert_true(is_redis_url(cases[i][0]));
        assert_string_equal(read_url(cases[i][0], out, sizeof out), cases[i][1]);
    }
    assert_false(is_redis_url("redis.json"));
    assert_false(is_redis_url("-"));
}

TEST(urls_have_a_bound) {
    char text[3 * REDIS_URL_FIELD_SIZE] = "redis://";
    char out[8192];
    memset(text + strlen(text), 'h', REDIS_URL_FIELD_SIZE - 1);
    assert_true(strlen(read_url(text, out, sizeof out)) > REDIS_URL_FIELD_SIZE);
    text[strlen(text)] = 'h';
    assert_string_equal(read_url(text, out, sizeof out), "");
}

/* --- sets of keys ----------------------------------------------------------------------------- */

TEST(sets_hold_each_key_once) {
    enum { KEYS = 5000 };
    struct key_set set = {.count = 0};
    struct slice key;
    char name[16];
    size_t at = 0;
    assert_false(key_set_next(&set, &at, &key));
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < KEYS; i++) {
            snprintf(name, sizeof name, "%d", i);
            assert_int_equal(key_set_add(&set, slice_of(name)), round == 0);
        }
    }
    assert_true(key_set_add(&set, slice_make("", 0)));
    assert_false(key_set_add(&set, slice_make("", 0)));
    assert_int_equal(set.count, KEYS + 1);
    for (int i = 0; i < KEYS; i++) {
        snprintf(name, sizeof name, "%d", i);
        assert_true(key_set_next(&set, &at, &key));
        assert_true(slice_equal(key, slice_of(name)));
    }
    assert_true(key_set_next(&set, &at, &key));
    assert_int_equal(key.size, 0);
    assert_false(key_set_next(&set, &at, &key));
    assert_true(key_set_memory(&set) > KEYS * sizeof(size_t));
    key_set_free(&set);
    assert_int_equal(key_set_memory(&set), 0);
}
