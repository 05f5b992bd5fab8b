#include "base/nearest.h"
#include "tests/unit/test.h"

static void check(const char *word, const char *hint) {
    static const char *const names[] = {"key", "value", "ttl_ms", "if_version", "project"};
    struct nearest nearest = {.word = slice_of(word)};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        nearest_try(&nearest, slice_of(names[i]));
    }
    assert_string_equal(nearest_hint(&nearest), hint);
}

TEST(a_name_that_is_near_is_found) {
    check("ttlMs", "; did you mean 'ttl_ms'?");
    check("TTL (ms)", "; did you mean 'ttl_ms'?");
    check("ttl", "; did you mean 'ttl_ms'?");
    check("projct", "; did you mean 'project'?");
    check("if-versoin", "; did you mean 'if_version'?");
    check("kye", "");
    check("valeu", "; did you mean 'value'?");
}

TEST(a_name_that_is_far_is_not) {
    check("nx", "");
    check("", "");
    check("___", "");
    check("\xC3\xA9\xC3\xA9", "");
    check("a name that is much longer than any that is known here", "");
}
