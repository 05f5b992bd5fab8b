/* Orders the backups of one history by the log indexes in their manifests. A backup's name has the
 * time of the host that took it, so names decide only where the indexes do not. */
#pragma once

#include "backup/backups.h"

/* Like backups_list() for one NAME-ID, but in the order of that history. */
enum error_code order_list_history(struct store *store, const char *history,
                                   struct backups *backups, struct error *error);
/* Reorders the backups of one history within a list. They only exchange places with each other, so
 * `history` may point into the list. */
void order_history(struct store *store, struct backups *backups, struct slice history);
void order_all_histories(struct store *store, struct backups *backups);
