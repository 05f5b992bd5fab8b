/* Copies all keys of the source: at the start, and again after changes may have been missed. */
#pragma once

#include "client/cli/migration/migration.h"

/* Updates the set of the source's databases, and the number of its keys. */
int scan_find_databases(struct migration *migration);
/* Also commits a replacement, and deletes earlier copies of keys that the source no longer has. */
int scan_copy_all(struct migration *migration);
/* Fails unless the scanned keys may replace those of the project. */
int scan_check_replacement(const struct migration *migration);
