#include "node/sandbox/keys.h"

#include "base/crc32c.h"
#include "base/mem.h"

static struct sandbox_key *find_or_add(struct sandbox_keys *keys, struct slice name) {
    uint32_t hash = crc32c(0, name.data, name.size);
    HASH_EACH_MATCH(struct sandbox_key, known, &keys->table, node, hash) {
        if (slice_equal(sandbox_key_name(known), name)) {
            return known;
        }
    }
    struct sandbox_key *key = mem_zalloc(1, sizeof *key + name.size);
    memcpy(key->name, name.data, name.size);
    key->size = (uint32_t)name.size;
    hash_table_insert(&keys->table, &key->node, hash);
    return key;
}

struct sandbox_key *sandbox_keys_get(struct sandbox_keys *keys, struct slice name) {
    struct sandbox_key *key = find_or_add(keys, name);
    if (key->batch != keys->batch) {
        key->batch = keys->batch;
        key->is_known = false;
        key->is_loaded = false;
        key->is_written = false;
    }
    return key;
}

void sandbox_keys_touch(struct sandbox_keys *keys, struct sandbox_key *key) {
    if (!key->is_touched) {
        key->is_touched = true;
        key->next_touched = NULL;
        *keys->last_touched = key;
        keys->last_touched = &key->next_touched;
    }
}

void sandbox_keys_begin_script(struct sandbox_keys *keys) {
    for (struct sandbox_key *key = keys->touched; key != NULL; key = key->next_touched) {
        key->is_touched = false;
        key->is_set = false;
        key->is_expiry_changed = false;
    }
    keys->touched = NULL;
    keys->last_touched = &keys->touched;
}

void sandbox_keys_begin_batch(struct sandbox_keys *keys) {
    sandbox_keys_begin_script(keys);
    keys->batch++;
}

void sandbox_keys_clear(struct sandbox_keys *keys) {
    HASH_EACH(struct sandbox_key, key, &keys->table, node) {
        mem_free(key);
    }
    hash_table_free(&keys->table);
    *keys = (struct sandbox_keys){0};
    keys->last_touched = &keys->touched;
}
