/* How collections are stored in rows. Replicas compare these bytes, so a change needs a feature
 * level.
 *
 * The key's own row, the *head*, has the collection's type and this value:
 *
 *     u8   1 if an ID follows, or 0 if the collection has never had a page
 *     u64  ID
 *     ...  the head of its forest (node/tree/forest.h)
 *
 * All other rows are in the database's companion (node/machine/codec/project_name.h). Their keys
 * are two big-endian u64:
 *
 *     ID, number   a page
 *     0, number    garbage: a u64 ID, and a page list of subtrees that have to be freed
 *
 * The companion also holds the receipts of blocking pops (node/machine/codec/receipt.h).
 *
 * A garbage row always expires in the next millisecond, so the leader finds it as it finds expired
 * keys. It stays valid until its pages are freed.
 *
 * IDs and garbage numbers come from one counter, which is stored as the companion's quota. It
 * therefore needs no lookup, and follows the project through splits and resharding. */
#pragma once

#include "node/tree/forest.h"

/* The quota counts this many bytes for each element, besides its key and value. It does not count
 * the second tree of a sorted set, which only repeats the first in another order. */
enum { ELEMENT_OVERHEAD_BYTES = 8 };
enum { PAGE_KEY_SIZE = 16, GARBAGE_ID = 0 };
/* Keeps the IDs that a mirror assigns apart from those that it has fetched. */
#define MIRROR_ID_BIT (UINT64_C(1) << 63)

struct head {
    uint64_t id; /* 0: none */
    struct slice forest;
    uint64_t size; /* what the quota counts besides the key */
    uint64_t length;
    bool has_pages;
};

/* Returns false if the value is malformed. */
bool head_decode(uint8_t type, struct slice value, struct head *head);
/* The same, but sets only `id` and `forest`. */
bool head_decode_prefix(struct slice value, struct head *head);
/* Appends the part that precedes the forest's head. */
void head_put_id(struct buffer *value, uint64_t id);
/* Returns what the quota counts for these elements, which is 0 only if there are none. */
uint64_t head_quota_size(uint8_t type, const struct forest_totals *totals);

struct slice page_key(uint64_t id, uint64_t number, uint8_t bytes[PAGE_KEY_SIZE]);
bool page_key_decode(struct slice key, uint64_t *id, uint64_t *number);
bool garbage_decode(struct slice value, uint64_t *id, struct slice *list);
