/* Copies keys from the selected database of the current node, and records what became of each.
 *
 * A key of the project is overwritten only by a complete value, and is deleted or patched only if
 * this import has written it. */
#pragma once

#include "client/cli/migration/migration.h"

int copy_keys(struct migration *migration, const struct key_set *names);
/* Copies and frees items whose kind and `has_copy` are known. A stream that was read with
 * `omits_entries` must differ from its copy at most in idle times, unless it has `is_paged`. */
int copy_items(struct migration *migration, struct redis_item *items, size_t count);
/* Whether this import has written the project's key for this item. */
bool copy_exists(struct migration *migration, const struct redis_item *item);
