#include "client/cli/redis/redis_keyv.h"

#include "protocol/slot.h"

enum { PIPELINE_BYTES = 1024 * 1024, PTTL_MISSING = -2 };

/* Older releases of @keyv/redis keep a set of each namespace's keys, which holds no data. */
static bool is_index(struct slice key, bool is_set) {
    static const char prefix[] = "namespace:";
    return is_set && key.size >= sizeof prefix && slice_has_prefix(key, prefix);
}

static struct slice name_of(struct keyv_converter *converter, struct slice key) {
    (void)keyv_name_from_redis(converter, &key);
    return key;
}

void keyv_lookup_add(struct keyv_lookup *lookup, struct slice name) {
    lookup->names.value_size = sizeof(uint32_t);
    key_set_add(&lookup->names, name);
}

void keyv_lookup_add_items(struct keyv_lookup *lookup, struct keyv_converter *converter,
                           const struct redis_item *items, size_t count) {
    for (size_t i = 0; i < count; i++) {
        struct slice name = items[i].entry.key;
        if (name.size <= LIMIT_KEY_SIZE && keyv_name_from_redis(converter, &name) &&
            name.size > 0) {
            keyv_lookup_add(lookup, name);
        }
    }
}

/* --- asking the source ------------------------------------------------------------------------ */

static struct redis_client *client_for(const struct redis_nodes *nodes, struct slice key) {
    return &redis_nodes_owner(nodes, slot_of_key(key))->source.data;
}

/* An import copies neither of these kinds of keys, so they cannot cause a conflict. */
static bool is_left_out(const struct redis_nodes *nodes, struct slice key) {
    return key.size > LIMIT_KEY_SIZE || !redis_source_matches(&nodes->all->source, key);
}

/* The ACL may hide a key, which then fails the scan if it exists. With --single-node, a key may
 * belong to a primary that the user has left out. */
static bool is_out_of_reach(const struct redis_nodes *nodes, struct slice error) {
    return (slice_has_prefix(error, "NOPERM") && !slice_contains(error, "to run the")) ||
           (slice_has_prefix(error, "MOVED ") && nodes->owners == NULL);
}

/* Every import needs PTTL, but one of strings does not need TYPE, so the ACL may deny the latter.
 */
static void request_existence(const struct redis_nodes *nodes, struct slice key) {
    struct redis_client *client = client_for(nodes, key);
    redis_client_add(client, 2, (const struct slice[]){slice_of("PTTL"), key});
    if (is_index(key, true)) {
        redis_client_add(client, 2, (const struct slice[]){slice_of("TYPE"), key});
    }
}

static enum error_code receive_existence(const struct redis_nodes *nodes, struct slice key,
                                         bool *exists, struct error *error) {
    struct redis_client *client = client_for(nodes, key);
    redisReply *ttl = NULL, *type = NULL;
    enum error_code code = redis_client_reply(client, &ttl, error);
    if (code == ERROR_NONE && is_index(key, true)) {
        code = redis_client_reply(client, &type, error);
    }
    if (code == ERROR_NONE && ttl->type == REDIS_REPLY_INTEGER) {
        bool is_set = type != NULL && slice_equal(redis_text(type), slice_of("set"));
        *exists = ttl->integer != PTTL_MISSING && !is_index(key, is_set);
    } else if (code == ERROR_NONE && !is_out_of_reach(nodes, redis_text(ttl))) {
        struct slice text = redis_text(ttl);
        code = error_set(error, ERROR_IO, "PTTL: %.*s", (int)text.size, (const char *)text.data);
    }
    freeReplyObject(ttl);
    freeReplyObject(type);
    return code;
}

static enum error_code find_existing(struct keyv_lookup *lookup, struct keyv_converter *converter,
                                     const struct redis_nodes *nodes, const struct key_set *keys,
                                     struct error *error) {
    enum error_code code = ERROR_NONE;
    struct slice key;
    for (size_t at = 0; key_set_next(keys, &at, &key);) {
        if (!is_left_out(nodes, key)) {
            request_existence(nodes, key);
        }
    }
    for (size_t at = 0; code == ERROR_NONE && key_set_next(keys, &at, &key);) {
        bool exists = false;
        code = is_left_out(nodes, key) ? ERROR_NONE : receive_existence(nodes, key, &exists, error);
        if (exists) {
            uint8_t *count = key_set_value(&lookup->names, name_of(converter, key));
            bytes_put_u32(count, bytes_get_u32(count) + 1);
            key_set_add(&lookup->keys, key);
        }
    }
    return code;
}

enum error_code keyv_lookup_run(struct keyv_lookup *lookup, struct keyv_converter *converter,
                                const struct redis_nodes *nodes, struct error *error) {
    enum error_code code = ERROR_NONE;
    struct key_set candidates = {0};
    struct slice name;
    for (size_t at = 0, n = 1; code == ERROR_NONE && key_set_next(&lookup->names, &at, &name);
         n++) {
        keyv_list_redis_keys(converter, name, &candidates);
        if (n == lookup->names.count || key_set_memory(&candidates) > PIPELINE_BYTES) {
            code = find_existing(lookup, converter, nodes, &candidates, error);
            key_set_free(&candidates);
        }
    }
    return code;
}

/* --- the results ------------------------------------------------------------------------------ */

uint32_t keyv_lookup_count(const struct keyv_lookup *lookup, struct slice name) {
    return key_set_has(&lookup->names, name) ? bytes_get_u32(key_set_value(&lookup->names, name))
                                             : 0;
}

bool keyv_lookup_classify(const struct keyv_lookup *lookup, struct keyv_converter *converter,
                          struct redis_item *item) {
    struct slice name = item->entry.key;
    if (converter->kind == KEYV_NONE) {
        return true;
    }
    if (!keyv_name_from_redis(converter, &name) ||
        is_index(item->entry.key, item->kind == REDIS_SET)) {
        item->kind = REDIS_EXCLUDED;
        return false;
    }
    if (name.size == 0 || item->kind == REDIS_BAD_KEY) {
        item->kind = REDIS_BAD_KEY;
        return false;
    }
    uint32_t n_keys = keyv_lookup_count(lookup, name);
    if (n_keys > 0 && !key_set_has(&lookup->keys, item->entry.key)) {
        item->kind = REDIS_MISSING;
        return false;
    }
    item->kind = n_keys > 1 ? REDIS_CONFLICT : item->kind;
    return true;
}

void keyv_lookup_free(struct keyv_lookup *lookup) {
    key_set_free(&lookup->names);
    key_set_free(&lookup->keys);
}

struct entry redis_keyv_convert(struct keyv_converter *converter, struct redis_item *item) {
    struct entry entry = item->entry;
    if (item->kind == REDIS_STRING && converter->kind != KEYV_NONE) {
        keyv_from_redis(converter, &entry.key);
        enum keyv_result result = keyv_convert(converter, &entry, 0);
        if (result == KEYV_EXPIRED) {
            item->kind = REDIS_MISSING;
        } else if (result == KEYV_BAD) {
            item->kind = REDIS_NOT_KEYV;
        }
    }
    if (item->kind != REDIS_STRING) {
        entry.key = name_of(converter, item->entry.key);
    }
    entry.ttl_ms = redis_item_ttl_ms(item); /* It comes from Redis, not from Keyv's wrapper. */
    return entry;
}
