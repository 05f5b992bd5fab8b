#include "client/cli/diff/shadow.h"

#include "client/cli/diff/fingerprint.h"

enum {
    MEMORY_MAX = 160 << 20,
    MEMBER_BYTES =
        sizeof(struct shadow_member) + 32 /* with the allocator's and the table's share */
};

void shadows_drop(struct shadows *shadows, struct shadow *shadow) {
    HASH_EACH(struct shadow_member, member, &shadow->members, node) {
        mem_free(member);
    }
    hash_table_free(&shadow->members);
    buffer_free(&shadow->list);
    hash_table_remove(&shadows->table, &shadow->node);
    shadows->memory -= shadow->memory;
    mem_free(shadow);
}

void shadows_free(struct shadows *shadows) {
    HASH_EACH(struct shadow, shadow, &shadows->table, node) {
        shadows_drop(shadows, shadow);
    }
    hash_table_free(&shadows->table);
}

bool shadows_may_hold(uint64_t length) {
    return length < MEMORY_MAX / MEMBER_BYTES;
}

/* Returns false if this shadow alone exceeds the limit. */
static bool set_memory(struct shadows *shadows, struct shadow *shadow, size_t memory) {
    shadows->memory = shadows->memory - shadow->memory + memory;
    shadow->memory = memory;
    if (shadows->memory > MEMORY_MAX) {
        HASH_EACH(struct shadow, other, &shadows->table, node) {
            if (other != shadow && shadows->memory > MEMORY_MAX) {
                shadows_drop(shadows, other);
            }
        }
    }
    return memory <= MEMORY_MAX;
}

struct shadow *shadows_open(struct shadows *shadows, unsigned database, struct slice key) {
    uint64_t hash = fingerprint_key(database, key);
    struct shadow *shadow = HASH_FIND(struct shadow, &shadows->table, node, hash);
    if (shadow == NULL) {
        shadow = mem_zalloc(1, sizeof *shadow);
        hash_table_insert(&shadows->table, &shadow->node, hash);
        (void)set_memory(shadows, shadow, sizeof *shadow);
    }
    return shadow;
}

enum shadow_change shadow_put(struct shadows *shadows, struct shadow *shadow, struct slice name,
                              uint64_t hash) {
    uint64_t name_hash = fingerprint_bytes(0, name);
    HASH_EACH_MATCH(struct shadow_member, known, &shadow->members, node, name_hash) {
        if (slice_equal(slice_make(known->name, known->size), name)) {
            bool is_same = known->hash == hash;
            known->hash = hash;
            known->round = shadow->round;
            return is_same ? SHADOW_SAME : SHADOW_CHANGED;
        }
    }
    if (!set_memory(shadows, shadow, shadow->memory + MEMBER_BYTES + name.size)) {
        return SHADOW_FULL;
    }
    struct shadow_member *member = mem_alloc(sizeof *member + name.size);
    *member =
        (struct shadow_member){.hash = hash, .round = shadow->round, .size = (uint32_t)name.size};
    memcpy(member->name, name.data, name.size);
    hash_table_insert(&shadow->members, &member->node, name_hash);
    return SHADOW_CHANGED;
}

void shadow_remove(struct shadows *shadows, struct shadow *shadow, struct shadow_member *member) {
    (void)set_memory(shadows, shadow, shadow->memory - MEMBER_BYTES - member->size);
    hash_table_remove(&shadow->members, &member->node);
    mem_free(member);
}

void shadow_set_list(struct shadows *shadows, struct shadow *shadow, struct buffer hashes) {
    buffer_free(&shadow->list);
    shadow->list = hashes;
    (void)set_memory(shadows, shadow, sizeof *shadow + hashes.capacity);
}

/* --- lists ------------------------------------------------------------------------------------ */

static size_t length_of(struct slice hashes) {
    return hashes.size / sizeof(uint64_t);
}

/* An index before the start has wrapped around, and is out of range too. */
static bool is_match(struct slice before, size_t i, struct slice after, size_t k) {
    return i < length_of(before) && k < length_of(after) &&
           bytes_get_u64(before.data + i * sizeof(uint64_t)) ==
               bytes_get_u64(after.data + k * sizeof(uint64_t));
}

static struct overlap extend(struct slice before, struct slice after, struct overlap run) {
    while (is_match(before, run.old_start - 1, after, run.new_start - 1)) {
        run = (struct overlap){run.old_start - 1, run.new_start - 1, run.length + 1};
    }
    while (is_match(before, run.old_start + run.length, after, run.new_start + run.length)) {
        run.length++;
    }
    return run;
}

/* A run that is worth keeping contains one of a few evenly spaced elements of the new list. */
struct overlap shadow_overlap(struct slice before, struct slice after) {
    enum { ANCHORS = 8, WORK_PER_ELEMENT = 4 };
    struct overlap best = {0};
    for (size_t anchor = 0; anchor < ANCHORS && 2 * best.length <= length_of(after); anchor++) {
        size_t k = length_of(after) * anchor / ANCHORS;
        size_t work = 0;
        for (size_t i = 0; i < length_of(before) && work < WORK_PER_ELEMENT * length_of(before);
             i++) {
            if (is_match(before, i, after, k)) {
                struct overlap run = extend(before, after, (struct overlap){i, k, 1});
                best = run.length > best.length ? run : best;
                work += run.length;
            }
        }
    }
    return best;
}
