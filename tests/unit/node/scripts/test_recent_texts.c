/* Texts of scripts that only read: which a node remembers, and for how long. */
#include "node/scripts/recent_texts.h"

#include <stdio.h>

#include "node/scripts/messages.h"
#include "tests/unit/test.h"

enum { BYTES = 64 * 1024, TEXT = 1000 };

static struct recent_texts *texts;

static void keep(const char *project, const char *text) {
    char sha[SCRIPT_SHA_SIZE];
    script_hash(slice_of(text), sha);
    recent_texts_add(texts, slice_of(project), slice_make(sha, sizeof sha), slice_of(text));
}

static bool knows(const char *project, const char *text) {
    char sha[SCRIPT_SHA_SIZE];
    struct slice found;
    script_hash(slice_of(text), sha);
    return recent_texts_find(texts, slice_of(project), slice_make(sha, sizeof sha), &found) &&
           slice_equal(found, slice_of(text));
}

TEST(each_project_has_its_own) {
    texts = recent_texts_new(BYTES);
    keep("red", "return 1");
    keep("red", "return 1");
    keep("red", "");
    assert_true(knows("red", "return 1"));
    assert_true(knows("red", ""));
    assert_false(knows("blue", "return 1"));
    assert_false(knows("red", "return 2"));
    recent_texts_free(texts);
}

TEST(the_oldest_are_forgotten) {
    char text[TEXT + 1];
    texts = recent_texts_new(BYTES);
    for (unsigned i = 0; i < 10 * BYTES / TEXT; i++) {
        snprintf(text, sizeof text, "%0*u", TEXT, i);
        keep("red", text);
        assert_true(knows("red", text));
    }
    unsigned known = 0;
    for (unsigned i = 0; i < 10 * BYTES / TEXT; i++) {
        snprintf(text, sizeof text, "%0*u", TEXT, i);
        known += knows("red", text);
    }
    assert_in_range(known, 1, BYTES / TEXT);
    snprintf(text, sizeof text, "%0*u", TEXT, 0);
    assert_false(knows("red", text));
    recent_texts_free(texts);
}

TEST(one_larger_than_all_is_not_kept) {
    static char text[2 * BYTES];
    memset(text, ' ', sizeof text - 1);
    texts = recent_texts_new(BYTES);
    keep("red", "return 1");
    keep("red", text);
    assert_false(knows("red", text));
    recent_texts_free(texts);
}
