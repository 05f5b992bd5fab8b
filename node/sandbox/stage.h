/* The staging area in which scripts run their commands. It consists of an in-memory state machine
 * with the batch's keys and an ordinary client session, so commands behave exactly as they do
 * outside scripts. After each script, it encodes the writes as a SCRIPT command that also checks
 * the versions of the keys that the script accessed.
 *
 * The scripts of a batch run in order, and each sees the writes of earlier ones. Times are cluster
 * time in milliseconds. */
#pragma once

#include "base/bytes.h"
#include "node/machine/codec/command.h"
#include "node/scripts/messages.h"

struct stage;

/* Fetches a key that was not sent with the batch. The value must stay valid until the next call. */
typedef void (*stage_ask)(void *data, struct slice key, struct script_row *row);

/* Asks the node whether the script may use an operation: see scripts_options.admit. */
typedef void (*stage_admit)(enum command_kind operation, struct slice channel, uint64_t size_bytes,
                            struct result *result);

struct stage *stage_new(stage_ask ask, stage_admit admit, void *data);

/* Starts a batch and invalidates all keys of the previous one. */
void stage_begin_batch(struct stage *stage, uint64_t time_ms, uint64_t max_value);
/* Supplies a row that was sent with the batch. The key and value must stay valid until the batch
 * ends. */
void stage_preload(struct stage *stage, struct slice key, const struct script_row *row);

void stage_begin_script(struct stage *stage, bool is_read_only);
bool stage_is_read_only(const struct stage *stage);
/* Makes the current script read-only, for the `no-writes` shebang flag. */
void stage_forbid_writes(struct stage *stage);
/* Executes a command for the script. The reply uses RESP `version` and is valid until the next
 * call. */
struct slice stage_call(struct stage *stage, const struct slice *argv, unsigned argc, int version);
/* Returns true if stage_call() permits the command, ignoring its argument count. Sets *known to
 * false if the command does not exist. */
bool stage_allows(const struct stage *stage, const struct slice *argv, unsigned argc, bool *known);
/* Appends the SCRIPT command, see node/machine/codec/command.h. */
void stage_end_script(struct stage *stage, struct slice project, uint64_t token, struct slice reply,
                      struct buffer *out);
