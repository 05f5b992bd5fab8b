#include "chaos/check/texts.h"

#include "base/assert.h"
#include "base/mem.h"

/* Bytes per text in the allocator, the list and the table. */
enum { TEXT_OVERHEAD = 40 };

struct text {
    struct hash_node node;
    uint32_t number;
    uint32_t size;
    uint8_t data[];
};

uint32_t texts_add(struct texts *texts, struct slice text) {
    uint32_t number = texts_find(texts, text);
    if (number != 0) {
        return number;
    }
    ASSERT(texts->n < UINT32_MAX / 4 && text.size <= UINT32_MAX);
    struct text *added = mem_alloc(sizeof *added + text.size);
    ARRAY_GROW(texts->list, texts->n, texts->capacity, 1024);
    texts->list[texts->n++] = added;
    added->number = texts->n;
    added->size = (uint32_t)text.size;
    if (text.size > 0) {
        memcpy(added->data, text.data, text.size);
    }
    hash_table_insert(&texts->table, &added->node, hash_bytes(text));
    texts->bytes += sizeof *added + text.size + TEXT_OVERHEAD;
    return added->number;
}

uint32_t texts_find(const struct texts *texts, struct slice text) {
    uint64_t hash = hash_bytes(text);
    HASH_EACH_MATCH(const struct text, known, &texts->table, node, hash) {
        if (slice_equal(slice_make(known->data, known->size), text)) {
            return known->number;
        }
    }
    return 0;
}

struct slice texts_get(const struct texts *texts, uint32_t number) {
    ASSERT(number <= texts->n);
    const struct text *text = number > 0 ? texts->list[number - 1] : NULL;
    return text != NULL ? slice_make(text->data, text->size) : slice_make(NULL, 0);
}

void texts_free(struct texts *texts) {
    for (uint32_t i = 0; i < texts->n; i++) {
        mem_free(texts->list[i]);
    }
    mem_free(texts->list);
    hash_table_free(&texts->table);
    *texts = (struct texts){0};
}
