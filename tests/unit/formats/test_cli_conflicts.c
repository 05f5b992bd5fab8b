/* The two ways in which an import finds keys that would get the same name. */
#include "formats/key_form.h"
#include "formats/keyv.h"
#include "formats/transfer/origins.h"
#include "tests/unit/test.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static enum origins_result add(struct origins *origins, uint64_t number, uint32_t form) {
    return origins_add(origins, 0, SLICE_U64(number), form);
}

TEST(only_another_form_of_a_name_is_a_conflict) {
    enum { KEYS = 100000 };
    struct origins origins = {.keys_max = KEYS + 1};
    for (uint64_t i = 0; i < KEYS; i++) {
        assert_int_equal(add(&origins, i, 1 + i % 2), ORIGINS_ACCEPTED);
    }
    for (uint64_t i = 0; i < KEYS; i++) {
        assert_int_equal(add(&origins, i, 2 - i % 2), ORIGINS_CONFLICT);
        assert_int_equal(add(&origins, i, 1 + i % 2), ORIGINS_ACCEPTED);
    }
    assert_true(origins.memory_bytes <= (size_t)KEYS * ORIGINS_BYTES_PER_KEY);
    assert_int_equal(origins_add(&origins, 1, SLICE_U64(0), 2), ORIGINS_ACCEPTED);
    assert_int_equal(add(&origins, KEYS, 1), ORIGINS_FULL);
    origins_free(&origins);
}

TEST(a_single_form_has_no_limit) {
    for (uint32_t form = KEY_FORM_VERBATIM; form <= 1; form++) {
        struct origins origins = {.keys_max = form == KEY_FORM_VERBATIM ? UINT64_MAX : 10};
        for (uint64_t i = 0; i < 50000; i++) {
            assert_int_equal(add(&origins, i, form), ORIGINS_ACCEPTED);
        }
        assert_int_equal(origins.memory_bytes, 0);
        assert_int_equal(add(&origins, 0, 2),
                         form == KEY_FORM_VERBATIM ? ORIGINS_LATE_FORM : ORIGINS_FULL);
        origins_free(&origins);
    }
}

static void check_key_is_listed(struct keyv_converter *converter, struct slice key) {
    struct slice name = key;
    struct buffer copy = {0};
    struct key_set keys = {0};
    if (keyv_name_from_redis(converter, &name) && name.size > 0) {
        buffer_assign(&copy, name);
        keyv_list_redis_keys(converter, buffer_slice(&copy), &keys);
        assert_true(key_set_has(&keys, key));
    }
    key_set_free(&keys);
    buffer_free(&copy);
}

/* A key that the list omits could be merged with another one unnoticed. */
TEST(every_key_of_keyv_is_listed_for_its_name) {
    static const char *const words[] = {":", "a", "b", "sets:namespace:"};
    struct keyv_converter converters[] = {{.kind = KEYV_PREFIXES},
                                          {.kind = KEYV_PROJECTS, .project = "a"},
                                          {.kind = KEYV_KV, .project = "a:b"}};
    struct buffer key = {0};
    for (size_t i = 0; i < COUNT(converters); i++) {
        for (size_t number = 1; number < 22000; number++) { /* all keys of up to seven words */
            key.size = 0;
            for (size_t rest = number; rest > 0; rest = (rest - 1) / COUNT(words)) {
                buffer_put_text(&key, words[(rest - 1) % COUNT(words)]);
            }
            check_key_is_listed(&converters[i], buffer_slice(&key));
        }
        for (int size = LIMIT_PROJECT_NAME - 1; size <= LIMIT_PROJECT_NAME + 1; size++) {
            key.size = 0;
            buffer_printf(&key, "%0*d::k", size, 0);
            check_key_is_listed(&converters[i], buffer_slice(&key));
        }
        keyv_free(&converters[i]);
    }
    buffer_free(&key);
}
