#include "base/hash_table.h"

#include <stdlib.h>

#include "base/assert.h"

enum { ONLY_BUCKET_MAX = 4 };

static struct hash_node **bucket_of(struct hash_table *table, uint64_t hash) {
    return table->buckets != NULL ? &table->buckets[hash & table->mask] : &table->only_bucket;
}

static void link_node(struct hash_table *table, struct hash_node *node) {
    struct hash_node **bucket = bucket_of(table, node->hash);
    node->next = *bucket;
    *bucket = node;
    table->count++;
}

/* Uses calloc() directly, because the client library must not abort when memory runs out. */
static void grow(struct hash_table *table) {
    size_t n = 2 * (table->buckets != NULL ? table->mask + 1 : ONLY_BUCKET_MAX);
    struct hash_table larger = {.buckets = calloc(n, sizeof(struct hash_node *)), .mask = n - 1};
    if (larger.buckets == NULL) {
        return;
    }
    for (size_t i = 0; i <= table->mask; i++) {
        for (struct hash_node *node = hash_table_chain(table, i), *next; node != NULL;
             node = next) {
            next = node->next;
            link_node(&larger, node);
        }
    }
    free(table->buckets);
    *table = larger;
}

void hash_table_insert(struct hash_table *table, struct hash_node *node, uint64_t hash) {
    if (table->count > table->mask && table->count >= ONLY_BUCKET_MAX) {
        grow(table);
    }
    node->hash = hash;
    link_node(table, node);
}

void hash_table_remove(struct hash_table *table, const struct hash_node *node) {
    struct hash_node **link = bucket_of(table, node->hash);
    while (*link != node) {
        ASSERT(*link != NULL);
        link = &(*link)->next;
    }
    *link = node->next;
    table->count--;
}

void hash_table_free(struct hash_table *table) {
    free(table->buckets);
    *table = (struct hash_table){0};
}

size_t hash_table_memory(const struct hash_table *table) {
    return table->buckets != NULL ? (table->mask + 1) * sizeof(struct hash_node *) : 0;
}

void *hash_table_next_element(const struct hash_table *table, const struct hash_node *node,
                              size_t offset) {
    struct hash_node *next = node != NULL ? node->next : NULL;
    size_t bucket = node != NULL ? (node->hash & table->mask) + 1 : 0;
    while (next == NULL && bucket <= table->mask) {
        next = hash_table_chain(table, bucket++);
    }
    return next != NULL ? (char *)next - offset : NULL;
}

uint64_t hash_bytes(struct slice bytes) {
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < bytes.size; i++) {
        hash = (hash ^ bytes.data[i]) * UINT64_C(0x100000001b3);
    }
    return hash ^ hash >> 32;
}
