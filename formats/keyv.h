/* Converts entries that Keyv wrote to another store into the layout that the Node.js adapter
 * expects.
 *
 * Keyv writes {"value":...,"expires":...} under NAMESPACE:KEY. With namespaces as prefixes, the
 * adapter uses the same names in one project. With namespaces as projects, each project has
 * unprefixed keys. Values are unchanged, except for createKeyv() and the functions' kv, which store
 * them without the wrapper. */
#pragma once

#include "base/key_set.h"
#include "formats/entries.h"

enum keyv_kind { KEYV_NONE, KEYV_PREFIXES, KEYV_PROJECTS, KEYV_KV };

/* Starts as {.kind = kind, .project = name}. */
struct keyv_converter {
    enum keyv_kind kind;
    bool is_requested; /* by the user; otherwise Keyv is only assumed from the file format */
    const char *project;
    struct buffer name;
    struct buffer value;
};

enum keyv_result {
    KEYV_CONVERTED,
    KEYV_EXPIRED,         /* or set to undefined, which Keyv also reads as a missing key */
    KEYV_OTHER_NAMESPACE, /* of another namespace */
    KEYV_BAD              /* not what Keyv writes */
};

/* Converts the entry's key, value and ttl_ms. The result is valid until the next call. `now_ms` is
 * a Unix time. */
enum keyv_result keyv_convert(struct keyv_converter *keyv_converter, struct entry *entry,
                              int64_t now_ms);
/* The namespace of an entry: its namespace column, or else the key up to the first colon. Empty if
 * the entry has neither. */
struct slice keyv_namespace(const struct entry *entry);
/* Converts only the key. Returns false if it belongs to another namespace. */
bool keyv_convert_name(struct keyv_converter *keyv_converter, struct slice *key);
/* Converts a key of @keyv/redis, NAMESPACE::KEY or in older releases sets:namespace:NAMESPACE:KEY,
 * to Keyv's own name for it. */
void keyv_from_redis(struct keyv_converter *keyv_converter, struct slice *key);
/* Converts a key of @keyv/redis to its name in the project. Returns false if it belongs to another
 * namespace. Without Keyv, every key keeps its name. */
bool keyv_name_from_redis(struct keyv_converter *keyv_converter, struct slice *key);
/* The inverse: adds every key that keyv_name_from_redis() converts to `name`, which must not point
 * into the converter. */
void keyv_list_redis_keys(struct keyv_converter *keyv_converter, struct slice name,
                          struct key_set *keys);
void keyv_free(struct keyv_converter *keyv_converter);
