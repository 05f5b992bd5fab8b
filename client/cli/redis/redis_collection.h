/* Reads the collections of a Redis server as elements (formats/elements.h). A collection that
 * changes meanwhile may be inconsistent, and change tracking then reports it again. */
#pragma once

#include "client/cli/redis/redis_source.h"

/* Reads those collections among the measured items that fit in one small page, in a pipeline. The
 * others get `is_large`. Call redis_items_free() afterwards, even on error. */
enum error_code redis_collections_read_small(struct redis_source *source, struct redis_item *items,
                                             size_t count, struct error *error);

/* Passes a collection to `each` in chunks, until that returns false. Sets the item's kind to
 * REDIS_MISSING if the key disappears, in which case the last chunk is never passed. */
enum error_code redis_collection_read(struct redis_source *source, struct redis_item *item,
                                      bool (*each)(void *data, const struct entry *entry),
                                      void *data, struct error *error);

/* Reads a collection that has `is_large` into the item, and clears that flag. Sets `is_paged`
 * instead if its share of a transaction would exceed `bytes_max`. */
enum error_code redis_collection_read_whole(struct redis_source *source, struct redis_item *item,
                                            size_t bytes_max, struct error *error);

/* Reads a list with one command, because pushes and pops would shift its pages. `element_bytes` is
 * the expected size of an element. *list is NULL if the list is too large or has disappeared. */
enum error_code redis_list_read_at_once(struct redis_source *source, struct redis_item *item,
                                        uint64_t element_bytes, redisReply **list,
                                        struct error *error);
