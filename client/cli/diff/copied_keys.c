#include "client/cli/diff/copied_keys.h"

#include "client/cli/diff/fingerprint.h"

enum { STALE = 1, USED = 2, SLOTS_MIN = 1024 };

static uint64_t hash_of(unsigned database, struct slice key) {
    return fingerprint_key(database, key) << 2 | USED;
}

static uint64_t *find_slot(const struct copied_keys *keys, uint64_t hash) {
    size_t mask = keys->n_slots - 1;
    size_t i = hash >> 2 & mask;
    while (keys->slots[i] != 0 && (keys->slots[i] | STALE) != (hash | STALE)) {
        i = (i + 1) & mask;
    }
    return &keys->slots[i];
}

static void grow(struct copied_keys *keys) {
    const struct copied_keys old = *keys;
    keys->n_slots = old.n_slots > 0 ? 2 * old.n_slots : SLOTS_MIN;
    keys->slots = mem_zalloc(keys->n_slots, sizeof *keys->slots);
    for (size_t i = 0; i < old.n_slots; i++) {
        if (old.slots[i] != 0) {
            *find_slot(keys, old.slots[i]) = old.slots[i];
        }
    }
    mem_free(old.slots);
}

void copied_keys_add(struct copied_keys *keys, unsigned database, struct slice key) {
    if (keys->count >= keys->n_slots / 8 * 7) {
        grow(keys);
    }
    uint64_t hash = hash_of(database, key);
    uint64_t *slot = find_slot(keys, hash);
    keys->count += *slot == 0;
    *slot = hash;
}

static void clear_slot(struct copied_keys *keys, size_t i) {
    size_t mask = keys->n_slots - 1;
    keys->slots[i] = 0;
    keys->count--;
    /* A search stops at a free slot, so the hashes that follow it must be inserted again. */
    for (i = (i + 1) & mask; keys->slots[i] != 0; i = (i + 1) & mask) {
        uint64_t hash = keys->slots[i];
        keys->slots[i] = 0;
        *find_slot(keys, hash) = hash;
    }
}

void copied_keys_remove(struct copied_keys *keys, unsigned database, struct slice key) {
    if (copied_keys_has(keys, database, key)) {
        clear_slot(keys, (size_t)(find_slot(keys, hash_of(database, key)) - keys->slots));
    }
}

void copied_keys_remove_stale(struct copied_keys *keys) {
    for (size_t i = 0; i < keys->n_slots; i++) {
        while ((keys->slots[i] & STALE) != 0) {
            clear_slot(keys, i);
        }
    }
}

bool copied_keys_has(const struct copied_keys *keys, unsigned database, struct slice key) {
    return keys->count > 0 && *find_slot(keys, hash_of(database, key)) != 0;
}

void copied_keys_mark_all_stale(struct copied_keys *keys) {
    for (size_t i = 0; i < keys->n_slots; i++) {
        keys->slots[i] |= keys->slots[i] != 0 ? STALE : 0;
    }
}

bool copied_keys_is_stale(const struct copied_keys *keys, unsigned database, struct slice key) {
    return keys->count > 0 && (*find_slot(keys, hash_of(database, key)) & STALE) != 0;
}

void copied_keys_free(struct copied_keys *keys) {
    mem_free(keys->slots);
    *keys = (struct copied_keys){0};
}
