/* Audit records of restores and forced recoveries. These run in a terminal while the node is
 * stopped, so they leave a note in the data directory, and the node logs it when it next starts.
 *
 * The file `audit` (os/whole_file.h) holds u32+ action, u32+ user and u64 Unix time in seconds. */
#pragma once

#include "node/config/config.h"

/* A failure is logged as a warning, because the action has already happened. */
void audit_note_save(const struct config *config, const char *action);
/* Logs and removes the note, if there is one. The caller holds the lock of the data directory. */
void audit_note_publish(const struct config *config);
