/* SQLite on the simulated disk. */
#pragma once

#include <stdbool.h>

/* Makes it SQLite's default. Once, before anything else of SQLite but its configuration. */
void vfs_install(void);
/* The faults that aim at databases and their journals; also for those that SQLite does not write.
 */
void vfs_before_write(bool is_database);
