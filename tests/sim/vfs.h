/* SQLite on the simulated disk. */
#pragma once

/* Makes it SQLite's default. Once, before anything else of SQLite but its configuration. */
void vfs_install(void);
