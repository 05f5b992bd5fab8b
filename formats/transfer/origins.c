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
    /* Most files have only unconverted keys, which cannot conflict, so few of them are recorded. */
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

static bool has_room(const struct origins *origins) {
    bool is_verbatim = !origins->has_several_forms && origins->first_form == KEY_FORM_VERBATIM;
    return origins->n_keys < origins->keys_max &&
           (!is_verbatim || origins->n_keys < VERBATIM_KEYS_MAX);
}

/* A name that the table lacks may still belong to a key that was not recorded. */
static void accept_new_name(struct origins *origins, uint32_t form, bool is_recorded) {
    bool differs = origins->has_unrecorded_keys &&
                   (origins->has_several_unrecorded_forms || form != origins->unrecorded_form);
    origins->may_miss_conflicts |= differs;
    if (!is_recorded && !origins->has_unrecorded_keys) {
        origins->has_unrecorded_keys = true;
        origins->unrecorded_form = form;
    }
}

bool origins_add(struct origins *origins, uint64_t scope, struct slice name, uint32_t form) {
    if (origins->keys_max == 0) {
        accept_new_name(origins, form, false);
        return true;
    }
    if (origins->segments == NULL) {
        create_table(origins, form);
    }
    origins->has_several_forms |= form != origins->first_form;
    uint64_t seed = XXH3_64bits_withSeed(&scope, sizeof scope, origins->seed);
    XXH128_hash_t hash = XXH3_128bits_withSeed(name.data, name.size, seed);
    struct origins_segment *segment = &origins->segments[hash.high64 % SEGMENTS];
    struct origin origin = {(uint32_t)hash.low64, (uint32_t)(hash.low64 >> 32), form};
    origin.check += origin.check == 0;
    bool is_recorded = has_room(origins);
    if (is_recorded && segment->count >= segment->n_slots / 8 * 7) {
        grow(origins, segment);
    }
    struct origin *slot = segment->n_slots > 0 ? find_slot(segment, origin) : NULL;
    if (slot != NULL && slot->check != 0) {
        return slot->form == form;
    }
    accept_new_name(origins, form, is_recorded);
    if (is_recorded && slot != NULL) {
        *slot = origin;
        segment->count++;
        origins->n_keys++;
    }
    return true;
}

void origins_give_up(struct origins *origins) {
    if (origins->segments != NULL) {
        origins->has_unrecorded_keys = true;
        origins->unrecorded_form = origins->first_form;
        origins->has_several_unrecorded_forms = origins->has_several_forms;
    }
    origins->keys_max = 0;
    origins_free(origins);
}

void origins_free(struct origins *origins) {
    for (size_t i = 0; origins->segments != NULL && i < SEGMENTS; i++) {
        mem_free(origins->segments[i].slots);
    }
    mem_free(origins->segments);
    origins->segments = NULL;
    origins->memory_bytes = 0;
}
