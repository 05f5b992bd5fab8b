#include "node/sandbox/engine/string_set.h"

#include "base/mem.h"
#include "node/lsm/row/digest.h"

struct string_slot {
    uint32_t hash;
    uint32_t number; /* the string's number plus one, or 0 if the slot is free */
};

struct string_set string_set_make(uint32_t capacity) {
    uint32_t n_slots = 4;
    while (n_slots / 4 * 3 < capacity) {
        n_slots *= 2;
    }
    struct string_set set = {.offsets = mem_zalloc((size_t)capacity + 1, sizeof(uint32_t)),
                             .capacity = capacity,
                             .mask = n_slots - 1,
                             .slots = mem_zalloc(n_slots, sizeof(struct string_slot))};
    buffer_reserve(&set.bytes, (size_t)capacity + 1);
    return set;
}

struct slice string_set_at(const struct string_set *set, uint32_t number) {
    ASSERT(number < set->count);
    uint32_t start = set->offsets[number];
    return slice_make(set->bytes.data + start, set->offsets[number + 1] - start);
}

/* Clients cannot predict the seed. */
static uint32_t hash_of(const struct string_set *set, struct slice text) {
    return (uint32_t)digest_bytes((uintptr_t)set->slots, text);
}

/* Returns the string's slot, or the free one where it belongs. */
static struct string_slot *probe(const struct string_set *set, struct slice text, uint32_t hash) {
    for (uint32_t at = hash;; at++) {
        struct string_slot *slot = &set->slots[at & set->mask];
        if (slot->number == 0 ||
            (slot->hash == hash && slice_equal(string_set_at(set, slot->number - 1), text))) {
            return slot;
        }
    }
}

uint32_t string_set_add(struct string_set *set, struct slice text) {
    uint32_t hash = hash_of(set, text);
    struct string_slot *slot = probe(set, text, hash);
    if (slot->number == 0) {
        ASSERT(set->count < set->capacity && text.size <= UINT32_MAX - set->bytes.size);
        buffer_append_slice(&set->bytes, text);
        set->offsets[++set->count] = (uint32_t)set->bytes.size;
        *slot = (struct string_slot){hash, set->count};
    }
    return slot->number - 1;
}

bool string_set_find(const struct string_set *set, struct slice text, uint32_t *number) {
    uint32_t found = set->count > 0 ? probe(set, text, hash_of(set, text))->number : 0;
    *number = found - 1;
    return found != 0;
}

void string_set_free(struct string_set *set) {
    buffer_free(&set->bytes);
    mem_free(set->offsets);
    mem_free(set->slots);
    *set = (struct string_set){0};
}
