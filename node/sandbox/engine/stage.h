/* Runs the commands of scripts. An ordinary client session parses them, and the ordinary handlers
 * execute them on the working set, so they behave exactly as they do outside scripts. */
#pragma once

#include "node/sandbox/engine/effects.h"
#include "node/scripts/messages.h"

struct stage;

struct stage *stage_new(struct working_set *set, struct effects *effects);
void stage_free(struct stage *stage);
/* Seeds commands such as SPOP. */
void stage_seed(struct stage *stage, uint64_t seed);

void stage_begin_batch(struct stage *stage, struct slice database, uint64_t max_value);
void stage_begin_script(struct stage *stage, const struct script_call *call);
/* Follows each script or transaction. */
void stage_end_request(struct stage *stage);
bool stage_is_read_only(const struct stage *stage);
/* Makes the current script read-only, for the `no-writes` shebang flag. */
void stage_forbid_writes(struct stage *stage);
/* Records that the current script has met a limit or restriction that Redis does not have. Scripts
 * do not expect such an error, so one that then fails must not keep its writes. */
void stage_note_limit(struct stage *stage);
bool stage_has_met_limit(const struct stage *stage);
/* Executes a command from this line of the script. The reply uses RESP `version` and is valid until
 * the next call. */
struct slice stage_call(struct stage *stage, const struct slice *argv, unsigned argc, int version,
                        int line);
/* Returns true if stage_call() permits the command, ignoring its argument count. Sets *known to
 * false if the command does not exist. */
bool stage_allows(const struct stage *stage, const struct slice *argv, unsigned argc, bool *known);
/* Executes an operation that shares a transaction with scripts. */
void stage_execute(struct stage *stage, struct command command, struct result *result);
