#include "formats/transfer/origins.h"

#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "formats/key_form.h"
#include "os/clock.h"

enum {
    /* Segments grow one at a time, which avoids a long pause and a second copy of the table. */
    SEGMENTS = 256,
    SLOTS_MIN = 16,
    /* A file that starts with unconverted keys rarely has others, so it gets a small table. */
    VERBATIM_KEYS_MAX = 20000
};

struct origin {
    uint32_t position; /* selects the slot */
    uint32_t check;    /* 0 in a free slot */
    uint32_t form;
};

/* An open-addressing table. */
struct origins_segment {
    struct origin *slots;
    size_t n_slots; /* a power of two, or 0 */
    size_t count;
};

static struct origin *find_slot(const struct origins_segment *segment, struct origin wanted) {
    size_t mask = segment->n_slots - 1;
    for (size_t i = wanted.position & mask;; i = (i + 1) & mask) {
        struct origin *slot = &segment->slots[i];
        if (slot->check == 0 ||
            (slot->check == wanted.check && slot->position == wanted.position)) {
            return slot;
        }
    }
}

static void grow(struct origins *origins, struct origins_segment *segment) {
    const struct origins_segment old = *segment;
    segment->n_slots = old.n_slots > 0 ? 2 * old.n_slots : SLOTS_MIN;
    segment->slots = mem_zalloc(segment->n_slots, sizeof *segment->slots);
    for (size_t i = 0; i < old.n_slots; i++) {
        if (old.slots[i].check != 0) {
            *find_slot(segment, old.slots[i]) = old.slots[i];
        }
    }
    mem_free(old.slots);
    origins->memory_bytes += (segment->n_slots - old.n_slots) * sizeof *segment->slots;
}

/* The seed is random so that the author of a file cannot make its keys collide. */
static void create_table(struct origins *origins, uint32_t form) {
    if (getentropy(&origins->seed, sizeof origins->seed) != 0) {
        origins->seed = clock_monotonic_ns();
    }
    origins->segments = mem_zalloc(SEGMENTS, sizeof *origins->segments);
    origins->first_form = form;
}

static enum origins_result insert(struct origins *origins, uint64_t scope, struct slice name,
                                  uint32_t form) {
    uint64_t seed = XXH3_64bits_withSeed(&scope, sizeof scope, origins->seed);
    XXH128_hash_t hash = XXH3_128bits_withSeed(name.data, name.size, seed);
    struct origins_segment *segment = &origins->segments[hash.high64 % SEGMENTS];
    struct origin origin = {(uint32_t)hash.low64, (uint32_t)(hash.low64 >> 32), form};
    origin.check += origin.check == 0;
    if (segment->count >= segment->n_slots / 8 * 7) {
        grow(origins, segment);
    }
    struct origin *slot = find_slot(segment, origin);
    if (slot->check != 0) {
        return slot->form == form ? ORIGINS_ACCEPTED : ORIGINS_CONFLICT;
    }
    if (origins->has_several_forms && origins->n_keys >= origins->keys_max) {
        return ORIGINS_FULL;
    }
    *slot = origin;
    segment->count++;
    origins->n_keys++;
    return ORIGINS_ACCEPTED;
}

enum origins_result origins_add(struct origins *origins, uint64_t scope, struct slice name,
                                uint32_t form) {
    if (origins->is_dropped) {
        return form == origins->first_form                ? ORIGINS_ACCEPTED
               : origins->first_form == KEY_FORM_VERBATIM ? ORIGINS_LATE_FORM
                                                          : ORIGINS_FULL;
    }
    if (origins->segments == NULL) {
        create_table(origins, form);
    }
    origins->has_several_forms |= form != origins->first_form;
    enum origins_result result = insert(origins, scope, name, form);
    uint64_t keys_max = form == KEY_FORM_VERBATIM ? VERBATIM_KEYS_MAX : origins->keys_max;
    if (!origins->has_several_forms && origins->n_keys > keys_max) {
        origins_free(origins);
        origins->is_dropped = true;
    }
    return result;
}

void origins_free(struct origins *origins) {
    for (size_t i = 0; origins->segments != NULL && i < SEGMENTS; i++) {
        mem_free(origins->segments[i].slots);
    }
    mem_free(origins->segments);
    origins->segments = NULL;
    origins->memory_bytes = 0;
}
