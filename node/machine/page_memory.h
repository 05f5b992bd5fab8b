/* Where SQLite has its memory from. Its page caches take and give back blocks of one size by the
 * thousand, above all for large values: these come from pool.h, behind a lock that the event loop
 * never waits for. */
#pragma once

#include <stddef.h>

/* Before anything else uses SQLite. */
void page_memory_install(void);
/* What the chunks take, whether in use or not. */
size_t page_memory_bytes(void);
