/* SQLite on the simulated disk. */
#pragma once

#include <stdbool.h>

/* Registers the default VFS. Call this once, after configuring SQLite and before using it. */
void vfs_install(void);
/* Injects the faults for writes to databases and journals, including writes that bypass SQLite. */
void vfs_before_write(bool is_database);
