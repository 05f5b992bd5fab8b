/* The two ways in which an import finds keys that would get the same name. */
#include "formats/key_form.h"
#include "formats/keyv.h"
#include "formats/transfer/origins.h"
#include "tests/unit/test.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static bool add(struct origins *origins, uint64_t number, uint32_t form) {
    return origins_add(origins, 0, SLICE_U64(number), form);
}

TEST(only_another_form_of_a_name_is_a_conflict) {
    enum { KEYS = 100000 };
    struct origins origins = {.keys_max = KEYS + 1};
    for (uint64_t i = 0; i < KEYS; i++) {
        assert_true(add(&origins, i, 1 + i % 2));
    }
    for (uint64_t i = 0; i < KEYS; i++) {
        assert_false(add(&origins, i, 2 - i % 2));
        assert_true(add(&origins, i, 1 + i % 2));
    }
    assert_true(origins.memory_bytes <= (size_t)KEYS * ORIGINS_BYTES_PER_KEY);
    assert_true(origins_add(&origins, 1, SLICE_U64(0), 2));
    assert_false(origins.may_miss_conflicts);
    origins_free(&origins);
}

TEST(a_full_table_accepts_keys_and_reports_what_it_cannot_check) {
    enum { KEYS = 50000 };
    for (uint32_t form = KEY_FORM_VERBATIM; form <= 1; form++) {
        struct origins origins = {.keys_max = form == KEY_FORM_VERBATIM ? UINT64_MAX : 10};
        for (uint64_t i = 0; i < KEYS; i++) {
            assert_true(add(&origins, i, form));
        }
        assert_true(origins.memory_bytes <= (size_t)512 * 1024);
        assert_false(add(&origins, 0, 2));
        assert_false(origins.may_miss_conflicts);
        assert_true(add(&origins, KEYS - 1, 2));
        assert_true(origins.may_miss_conflicts);
        origins_free(&origins);
    }
}

TEST(a_freed_table_reports_what_it_cannot_check) {
    for (uint32_t second_form = 1; second_form <= 2; second_form++) {
        struct origins origins = {.keys_max = 10};
        assert_true(add(&origins, 0, 1) && add(&origins, 1, second_form));
        origins_give_up(&origins);
        assert_true(add(&origins, 1, 1));
        assert_int_equal(origins.may_miss_conflicts, second_form != 1);
        assert_int_equal(origins.memory_bytes, 0);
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
