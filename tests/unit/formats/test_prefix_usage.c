#include <inttypes.h>

#include "formats/prefix_usage.h"
#include "tests/unit/test.h"

/* Appends the closed groups as "name=keys;", and frees the usage. */
static void describe(struct prefix_usage *usage, struct buffer *out) {
    for (size_t i = 0; i < usage->n_largest; i++) {
        const struct prefix_group *group = &usage->largest[i];
        buffer_append(out, group->name, group->name_size);
        buffer_printf(out, "=%" PRIu64 ";", group->totals.keys);
    }
    mem_free(usage);
}

/* Scans the space-separated keys, optionally with a page for each. */
static void check(const char *base, const char *keys, bool is_paged, const char *expected) {
    struct prefix_usage *usage = prefix_usage_new(slice_of(base), slice_of(""), 2);
    struct buffer found = {0};
    for (struct slice rest = slice_of(keys); rest.size > 0;) {
        prefix_usage_add(usage, 0, slice_cut(&rest, ' '), 100, -1);
        if (is_paged) {
            struct buffer cursor = {0};
            prefix_usage_suspend(usage, &cursor);
            describe(usage, &found);
            usage = prefix_usage_new(slice_of(base), slice_of(""), 2);
            struct reader reader = reader_make(buffer_slice(&cursor));
            assert_true(prefix_usage_resume(usage, &reader));
            buffer_free(&cursor);
        }
    }
    prefix_usage_close_group(usage);
    describe(usage, &found);
    buffer_put_u8(&found, 0);
    assert_string_equal((char *)found.data, expected);
    buffer_free(&found);
}

TEST(a_group_is_named_after_its_longest_common_prefix) {
    check("", "task-meta-1a-x task-meta-1b-y", false, "task-meta-=2;");
    check("", "a a:b:1 a:b:2 a:c ab", false, "a:=3;");
    check("a:", "a: a:b:1 a:b:2 a:c", false, "b:=2;");
}

TEST(only_the_largest_groups_are_kept) {
    check("", "a:1 b:1 b:2 c:1 d:1 d:2 d:3 e:1", false, "d:=3;b:=2;");
}

TEST(a_group_that_spans_pages_is_listed_once) {
    check("", "a:x:1 a:x:2 a:y b c:1 c:2", true, "a:=3;c:=2;");
}

TEST(names_are_limited) {
    char key[PREFIX_NAME_MAX + 2] = {0};
    memset(key, 'x', PREFIX_NAME_MAX);
    key[PREFIX_NAME_MAX] = ':';
    check("", key, true, "");

    struct buffer cursor = {0};
    buffer_append(&cursor, &(struct prefix_totals){0}, sizeof(struct prefix_totals));
    buffer_put_bytes(&cursor, slice_of(key));
    struct reader reader = reader_make(buffer_slice(&cursor));
    struct prefix_usage *usage = prefix_usage_new(slice_of(""), slice_of(""), 1);
    assert_false(prefix_usage_resume(usage, &reader));
    mem_free(usage);
    buffer_free(&cursor);
}
