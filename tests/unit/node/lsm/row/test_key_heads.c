/* What compares keys by words and heads, against what does so byte by byte. */
#include "base/prng.h"
#include "node/lsm/manifest/version.h"
#include "node/lsm/row/key_prefix.h"
#include "tests/unit/test.h"

enum { KEY_MOST = 40, FILES = 30 };

static struct prng prng;

/* Zeros or 0xFF, which heads mistake for the end of a key or of all, with a few other bytes. */
static void any_key(struct buffer *key, size_t common, uint8_t usual) {
    size_t size = common + prng_below(&prng, KEY_MOST - common);
    key->size = 0;
    for (size_t i = 0; i < size; i++) {
        buffer_put_u8(key, i < common || prng_below(&prng, 8) > 0 ? usual : 'a');
    }
}

TEST(keys_of_any_size_differ_at_any_place) {
    uint8_t a[KEY_MOST] = {0};
    for (size_t at = 0; at < KEY_MOST; at++) {
        uint8_t b[KEY_MOST] = {0};
        b[at] = 1;
        for (size_t size = 0; size <= KEY_MOST; size++) {
            assert_int_equal(key_common_prefix_size(slice_make(a, size), slice_make(b, KEY_MOST)),
                             at < size ? at : size);
        }
    }
}

static void check_stretch(const struct lsm_version *list, struct slice key) {
    struct lsm_file *const *wanted = NULL;
    for (unsigned i = 0; i < FILES && slice_compare(list->intervals[i].from, key) <= 0; i++) {
        wanted = list->intervals[i].files;
    }
    assert_ptr_equal(version_find_interval(list, key).files, wanted);
}

TEST(a_key_is_in_the_last_stretch_that_begins_at_or_before_it) {
    struct buffer key = {0};
    prng_seed(&prng, 1);
    for (unsigned round = 0; round < 200; round++) {
        struct lsm_file file = {.refs = FILES};
        struct lsm_file *gone = NULL;
        struct lsm_version *list = mem_dup(&(struct lsm_version){.refs = 1}, sizeof *list);
        size_t common = round % 25;
        uint8_t usual = round % 2 == 0 ? 0 : UINT8_MAX;
        for (unsigned run = 0; run < FILES; run++) {
            any_key(&key, common, usual);
            version_add_part(list, &file, run, buffer_slice(&key));
        }
        version_finish(list);
        for (unsigned i = 0; i < 200; i++) {
            any_key(&key, i % 2 == 0 ? common : 0, usual);
            check_stretch(list, buffer_slice(&key));
        }
        version_unref(list, &gone);
    }
    buffer_free(&key);
}
