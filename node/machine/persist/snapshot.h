/* Creates snapshots, either as a set of files or as one legacy database. */
#pragma once

#include "node/machine/persist/instance.h"

/* Opens the state that the export holds for reading, on any thread. The new machine takes over the
 * export's files, and must be closed before the shard's own machine. It is NULL on error. */
enum error_code machine_export_open(struct machine_export *export, struct machine **machine,
                                    struct error *error);
