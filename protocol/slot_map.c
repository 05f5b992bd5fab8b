#include "protocol/slot_map.h"

#include "base/limits.h"
#include "base/mem.h"

void slot_map_free(struct slot_map *map) {
    mem_free(map->splits);
    mem_free(map->owners);
    *map = (struct slot_map){.n_bootstrap_shards = map->n_bootstrap_shards};
}

/* ---- slots ---- */

unsigned slot_map_shards(const struct slot_map *map) {
    bool is_planned = map->n_splits > 0 && map->splits[map->n_splits - 1].index == 0;
    return map->n_bootstrap_shards + map->n_splits - is_planned;
}

unsigned slot_map_owner(const struct slot_map *map, unsigned slot) {
    if (map->owners != NULL) {
        return map->owners[slot];
    }
    unsigned owner = slot_shard(slot, map->n_bootstrap_shards);
    for (unsigned i = 0; i < map->n_splits; i++) {
        const struct split *split = &map->splits[i];
        if (split->parent == owner && slot >= split->first && slot <= split->last &&
            split->index != 0) {
            owner = map->n_bootstrap_shards + i;
        }
    }
    return owner;
}

static uint16_t *all_owners(const struct slot_map *map) {
    uint16_t *owners = mem_alloc(SLOT_COUNT * sizeof *owners);
    /* No shard owns a slot at or above its end. A split's range often reaches far beyond that. */
    uint16_t *ends = mem_zalloc(slot_map_shards(map), sizeof *ends);
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        owners[slot] = (uint16_t)slot_shard(slot, map->n_bootstrap_shards);
        ends[owners[slot]] = (uint16_t)(slot + 1);
    }
    for (unsigned child = map->n_bootstrap_shards; child < slot_map_shards(map); child++) {
        const struct split *split = slot_map_find_split(map, child);
        unsigned parent_end = ends[split->parent];
        unsigned end = split->last < parent_end ? split->last + 1U : parent_end;
        for (unsigned slot = split->first; slot < end; slot++) {
            owners[slot] = owners[slot] == split->parent ? (uint16_t)child : owners[slot];
        }
        ends[child] = (uint16_t)end;
        if (end == parent_end && split->first < end) {
            ends[split->parent] = (uint16_t)split->first;
        }
    }
    mem_free(ends);
    return owners;
}

void slot_map_build_index(struct slot_map *map) {
    if (map->owners == NULL && map->n_splits > 0) {
        map->owners = all_owners(map);
    }
}

unsigned slot_map_count(const struct slot_map *map, unsigned shard, unsigned first, unsigned last) {
    uint16_t *owners = all_owners(map);
    unsigned n = 0;
    for (unsigned slot = first; slot <= last; slot++) {
        n += owners[slot] == shard;
    }
    mem_free(owners);
    return n;
}

unsigned slot_map_middle(const struct slot_map *map, unsigned shard) {
    unsigned left = slot_map_count(map, shard, 0, SLOT_COUNT - 1) / 2;
    uint16_t *owners = all_owners(map);
    unsigned slot = SLOT_COUNT - 1;
    while (slot > 0 && (owners[slot] != shard || left-- > 1)) {
        slot--;
    }
    mem_free(owners);
    return slot;
}

/* ---- splits ---- */

const struct split *slot_map_find_split(const struct slot_map *map, unsigned child) {
    bool is_known =
        child >= map->n_bootstrap_shards && child - map->n_bootstrap_shards < map->n_splits;
    return is_known ? &map->splits[child - map->n_bootstrap_shards] : NULL;
}

unsigned slot_map_newest(const struct slot_map *map) {
    return map->n_bootstrap_shards + map->n_splits - 1;
}

const struct split *slot_map_unsettled_split(const struct slot_map *map) {
    const struct split *split = slot_map_find_split(map, slot_map_newest(map));
    return split != NULL && !split->is_settled ? split : NULL;
}

unsigned slot_map_initial_ancestor(const struct slot_map *map, unsigned shard) {
    const struct split *split;
    while ((split = slot_map_find_split(map, shard)) != NULL) {
        shard = split->parent;
    }
    return shard;
}

bool slot_map_has_split(const struct slot_map *map, unsigned shard) {
    for (unsigned i = 0; i < map->n_splits; i++) {
        if (map->splits[i].index != 0 &&
            (map->splits[i].parent == shard || map->n_bootstrap_shards + i == shard)) {
            return true;
        }
    }
    return false;
}

/* ---- updates ---- */

static unsigned steps_of(const struct split *split) {
    return split == NULL ? 0 : 1U + (split->index != 0) + split->is_settled;
}

unsigned slot_map_steps(const struct slot_map *map) {
    return map->n_splits > 0 ? 3 * (map->n_splits - 1) + steps_of(&map->splits[map->n_splits - 1])
                             : 0;
}

static bool may_follow(const struct slot_map *map, unsigned child, const struct split *split) {
    return child == map->n_bootstrap_shards + map->n_splits && child < LIMIT_SHARDS &&
           slot_map_unsettled_split(map) == NULL && split->parent < child &&
           split->first <= split->last && split->last < SLOT_COUNT;
}

bool slot_map_record_split(struct slot_map *map, unsigned child, struct split split) {
    const struct split *known = slot_map_find_split(map, child);
    if (steps_of(&split) <= steps_of(known) || (split.is_settled && split.index == 0) ||
        (known == NULL && !may_follow(map, child, &split))) {
        return false;
    }
    if (known == NULL) {
        map->splits = mem_realloc(map->splits, ++map->n_splits * sizeof split);
        map->splits[map->n_splits - 1] = split;
    }
    map->splits[map->n_splits - 1].index = split.index;
    map->splits[map->n_splits - 1].is_settled = split.is_settled;
    mem_free(map->owners);
    map->owners = NULL;
    return true;
}

bool slot_map_merge(struct slot_map *map, const struct slot_map *other) {
    bool has_learnt = false;
    for (unsigned i = 0;
         i < other->n_splits && other->n_bootstrap_shards == map->n_bootstrap_shards; i++) {
        has_learnt =
            slot_map_record_split(map, map->n_bootstrap_shards + i, other->splits[i]) || has_learnt;
    }
    return has_learnt;
}

/* ---- encoding ---- */

void slot_map_encode(const struct slot_map *map, struct buffer *out) {
    buffer_put_u16(out, (uint16_t)map->n_bootstrap_shards);
    for (unsigned i = 0; i < map->n_splits; i++) {
        const struct split *split = &map->splits[i];
        buffer_put_u16(out, split->parent);
        buffer_put_u16(out, split->first);
        buffer_put_u16(out, split->last);
        buffer_put_u8(out, split->is_settled);
        buffer_put_u64(out, split->index);
    }
}

bool slot_map_decode(struct slice bytes, struct slot_map *map) {
    struct reader reader = reader_make(bytes);
    *map = (struct slot_map){.n_bootstrap_shards = reader_u16(&reader)};
    bool is_sound = map->n_bootstrap_shards > 0 && map->n_bootstrap_shards <= LIMIT_SHARDS;
    while (is_sound && reader.rest.size > 0) {
        struct split split;
        split.parent = reader_u16(&reader);
        split.first = reader_u16(&reader);
        split.last = reader_u16(&reader);
        split.is_settled = reader_u8(&reader) != 0;
        split.index = reader_u64(&reader);
        is_sound = !reader.failed &&
                   slot_map_record_split(map, map->n_bootstrap_shards + map->n_splits, split);
    }
    if (!is_sound) {
        slot_map_free(map);
    }
    return is_sound;
}
