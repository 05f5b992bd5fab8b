#include "base/hash_table.h"
#include "base/mem.h"
#include "base/prng.h"
#include "tests/unit/test.h"

struct item {
    uint64_t key;
    struct hash_node node;
};

/* Three keys share each hash, and different hashes share a bucket. */
static uint64_t weak_hash(uint64_t key) {
    return key / 3 * 20;
}

static struct item *find(const struct hash_table *table, uint64_t key) {
    HASH_EACH_MATCH(struct item, item, table, node, weak_hash(key)) {
        assert_int_equal(weak_hash(item->key), weak_hash(key));
        if (item->key == key) {
            return item;
        }
    }
    return NULL;
}

static struct item *add(struct hash_table *table, uint64_t key) {
    struct item *item = mem_alloc(sizeof *item);
    item->key = key;
    hash_table_insert(table, &item->node, weak_hash(key));
    return item;
}

TEST(hash_table_agrees_with_an_array) {
    enum { KEYS = 2000 };
    struct item *model[KEYS] = {0};
    struct hash_table table = {0};
    struct prng prng;
    size_t count = 0;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < 20 * KEYS; i++) {
        uint64_t key = prng_next(&prng) % KEYS;
        assert_ptr_equal(find(&table, key), model[key]);
        if (model[key] == NULL) {
            model[key] = add(&table, key);
            count++;
        } else {
            hash_table_remove(&table, &model[key]->node);
            mem_free(model[key]);
            model[key] = NULL;
            count--;
        }
        assert_int_equal(table.count, count);
    }
    HASH_EACH(struct item, item, &table, node) {
        assert_ptr_equal(item, model[item->key]);
        model[item->key] = NULL;
        mem_free(item);
        count--;
    }
    assert_int_equal(count, 0);
    hash_table_free(&table);
}

TEST(hash_table_can_be_emptied_during_iteration_at_every_size) {
    struct hash_table table = {0};
    for (size_t n = 0; n < 70; n++) {
        for (size_t key = 0; key < n; key++) {
            add(&table, key);
        }
        assert_in_range(hash_table_memory(&table) / sizeof(void *), n > 4 ? n : 0, 2 * n);
        HASH_EACH(struct item, item, &table, node) {
            hash_table_remove(&table, &item->node);
            assert_null(find(&table, item->key));
            mem_free(item);
        }
        assert_int_equal(table.count, 0);
        hash_table_free(&table);
    }
}
