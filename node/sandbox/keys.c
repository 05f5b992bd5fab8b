#include "node/sandbox/keys.h"

#include "base/crc32c.h"
#include "base/mem.h"

static void put_into(struct sandbox_key **buckets, unsigned n_buckets, struct sandbox_key *key) {
    struct sandbox_key **bucket = &buckets[key->hash & (n_buckets - 1)];
    key->next_in_bucket = *bucket;
    *bucket = key;
}

static void grow(struct sandbox_keys *keys) {
    unsigned n_buckets = keys->n_buckets == 0 ? 256 : 2 * keys->n_buckets;
    struct sandbox_key **buckets = mem_zalloc(n_buckets, sizeof(struct sandbox_key *));
    for (unsigned i = 0; i < keys->n_buckets; i++) {
        struct sandbox_key *next;
        for (struct sandbox_key *key = keys->buckets[i]; key != NULL; key = next) {
            next = key->next_in_bucket;
            put_into(buckets, n_buckets, key);
        }
    }
    mem_free(keys->buckets);
    keys->buckets = buckets;
    keys->n_buckets = n_buckets;
}

struct sandbox_key *sandbox_keys_get(struct sandbox_keys *keys, struct slice name) {
    uint32_t hash = crc32c(0, name.data, name.size);
    if (keys->count == keys->n_buckets) {
        grow(keys);
    }
    struct sandbox_key *key = keys->buckets[hash & (keys->n_buckets - 1)];
    while (key != NULL && (key->hash != hash || !slice_equal(sandbox_key_name(key), name))) {
        key = key->next_in_bucket;
    }
    if (key == NULL) {
        key = mem_zalloc(1, sizeof *key + name.size);
        memcpy(key->name, name.data, name.size);
        key->size = (uint32_t)name.size;
        key->hash = hash;
        put_into(keys->buckets, keys->n_buckets, key);
        keys->count++;
    }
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
    for (unsigned i = 0; i < keys->n_buckets; i++) {
        struct sandbox_key *next;
        for (struct sandbox_key *key = keys->buckets[i]; key != NULL; key = next) {
            next = key->next_in_bucket;
            mem_free(key);
        }
    }
    mem_free(keys->buckets);
    *keys = (struct sandbox_keys){0};
    keys->last_touched = &keys->touched;
}
