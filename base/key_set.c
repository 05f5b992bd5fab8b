#include "base/key_set.h"

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"

enum { INITIAL_SLOT_COUNT = 64 };

static struct slice name_at(const struct key_set *set, size_t at) {
    const uint8_t *data = set->names.data + at;
    return slice_make(data + 4, bytes_get_u32(data));
}

/* The slot that holds the key, or the free one where it belongs. */
static size_t *find_slot(const struct key_set *set, struct slice key) {
    size_t mask = set->n_slots - 1;
    size_t i = crc32c(0, key.data, key.size) & mask;
    while (set->slots[i] != 0 && !slice_equal(name_at(set, set->slots[i] - 1), key)) {
        i = (i + 1) & mask;
    }
    return &set->slots[i];
}

static void grow(struct key_set *set) {
    size_t at = 0;
    size_t place = 0;
    struct slice key;
    mem_free(set->slots);
    set->n_slots = set->n_slots > 0 ? 2 * set->n_slots : INITIAL_SLOT_COUNT;
    set->slots = mem_alloc(set->n_slots * sizeof *set->slots);
    memset(set->slots, 0, set->n_slots * sizeof *set->slots);
    while (key_set_next(set, &at, &key)) {
        *find_slot(set, key) = place + 1;
        place = at;
    }
}

bool key_set_add(struct key_set *set, struct slice key) {
    if (2 * set->count >= set->n_slots) {
        grow(set);
    }
    size_t *slot = find_slot(set, key);
    if (*slot != 0) {
        return false;
    }
    *slot = set->names.size + 1;
    buffer_put_bytes(&set->names, key);
    for (size_t i = 0; i < set->value_size; i++) {
        buffer_put_u8(&set->names, 0);
    }
    set->count++;
    return true;
}

bool key_set_has(const struct key_set *set, struct slice key) {
    return set->count > 0 && *find_slot(set, key) != 0;
}

uint8_t *key_set_value(const struct key_set *set, struct slice key) {
    size_t slot = *find_slot(set, key);
    ASSERT(slot != 0);
    return set->names.data + slot - 1 + 4 + key.size;
}

bool key_set_next(const struct key_set *set, size_t *at, struct slice *key) {
    if (*at == set->names.size) {
        return false;
    }
    *key = name_at(set, *at);
    *at += 4 + key->size + set->value_size;
    return true;
}

size_t key_set_memory(const struct key_set *set) {
    return set->names.capacity + set->n_slots * sizeof *set->slots;
}

void key_set_free(struct key_set *set) {
    buffer_free(&set->names);
    mem_free(set->slots);
    *set = (struct key_set){.count = 0};
}
