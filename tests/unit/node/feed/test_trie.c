/* The radix tree, compared with a linear search. */
#include <stdio.h>

#include "base/prng.h"
#include "node/feed/name_filter.h"
#include "node/feed/trie.h"
#include "tests/unit/test.h"

enum { ENTRIES = 60, NAME_SIZE = 20 };

static struct entry {
    struct trie_member member;
    uint8_t bytes[NAME_SIZE];
    struct slice name;
} entries[ENTRIES];

/* Most bytes are equal, so names also differ beyond the label of an edge. */
static void draw_name(struct prng *prng, struct entry *entry) {
    for (unsigned i = 0; i < NAME_SIZE; i++) {
        entry->bytes[i] = (uint8_t)(prng_below(prng, 6) == 0 ? 127 * prng_below(prng, 3) : 127);
    }
    entry->name = slice_make(entry->bytes, prng_below(prng, NAME_SIZE + 1));
}

static void check_prefixes(const struct trie *trie, struct slice text) {
    const struct trie_node *node = trie_longest_prefix(trie, text);
    for (size_t size = text.size + 1; size-- > 0;) {
        struct slice prefix = slice_make(text.data, size);
        unsigned count = 0;
        for (unsigned i = 0; i < ENTRIES; i++) {
            count += entries[i].member.node != NULL && slice_equal(entries[i].name, prefix);
        }
        assert_ptr_equal(trie_find(trie, prefix), count > 0 ? node : NULL);
        if (count > 0) {
            assert_true(slice_equal(TRIE_OWNER(node, struct entry, member)->name, prefix));
            assert_int_equal(list_count(&node->members), count);
            node = trie_shorter_prefix(node);
        }
    }
    assert_null(node);
}

static unsigned count_in_order(const struct trie *trie) {
    unsigned count = 0;
    for (const struct trie_node *node = trie_first(trie), *next; node != NULL; node = next) {
        next = trie_next(node);
        assert_true(next == NULL || slice_compare(node->name, next->name) < 0);
        count += node->n_members;
    }
    return count;
}

/* The long names share the bytes that the filter hashes, so they saturate one of its counters. */
static struct slice numbered_name(unsigned number, const char *suffix) {
    static char text[128];
    snprintf(text, sizeof text, "user:%0*u:%s", number % 5 == 0 ? 80 : 12, number, suffix);
    return slice_of(text);
}

TEST(the_filter_rejects_most_absent_names_and_no_present_one) {
    enum { NAMES = 5000 };
    static struct trie_member members[NAMES];
    struct trie trie = {0};
    unsigned false_positives = 0;
    for (unsigned i = 0; i < NAMES; i++) {
        trie_add(&trie, numbered_name(i, "b"), &members[i]);
    }
    for (unsigned i = 0; i < NAMES; i++) {
        false_positives +=
            i % 5 != 0 && name_filter_may_contain_prefix(trie.filter, numbered_name(i, "a"));
    }
    assert_in_range(false_positives, 0, NAMES / 10);
    for (unsigned i = 0; i < NAMES; i++) {
        assert_ptr_equal(trie_find(&trie, numbered_name(i, "b")), members[i].node);
        assert_ptr_equal(trie_longest_prefix(&trie, numbered_name(i, "b")), members[i].node);
        assert_ptr_equal(trie_longest_prefix(&trie, numbered_name(i, "bc")), members[i].node);
        trie_remove(&trie, &members[i]);
        assert_null(trie_find(&trie, numbered_name(i, "b")));
    }
    assert_null(trie.filter);
}

TEST(random_changes) {
    struct trie trie = {0};
    struct prng prng;
    unsigned count = 0;
    prng_seed(&prng, tests_seed());
    for (unsigned step = 0; step < 20000; step++) {
        struct entry *entry = &entries[prng_below(&prng, ENTRIES)];
        if (entry->member.node != NULL) {
            trie_remove(&trie, &entry->member);
            count--;
        } else {
            draw_name(&prng, entry);
            trie_add(&trie, entry->name, &entry->member);
            count++;
        }
        check_prefixes(&trie, slice_make(entry->bytes, NAME_SIZE));
        assert_int_equal(count_in_order(&trie), count);
    }
    while (count-- > 0) {
        trie_remove(&trie, &TRIE_OWNER(trie_first(&trie), struct entry, member)->member);
    }
    assert_null(trie.root);
}
