/* The keys that scripts see: a state machine in memory that holds what the scripts of a batch asked
 * for, behind the front end that clients talk to. So a command means the same in a script as
 * elsewhere, to the word. Afterwards the stage tells what a script did, as a SCRIPT command that
 * watches what the script saw.
 *
 * Scripts of a batch run one behind the other, and each sees what those before it did. Times are
 * cluster time in milliseconds. */
#pragma once

#include "base/bytes.h"
#include "node/machine/command.h"
#include "node/scripts/messages.h"

struct stage;

/* Asks the shard for a key that nobody brought along. The value must stay valid until the next
 * call. */
typedef void (*stage_ask)(void *data, struct slice key, struct script_row *row);

/* Asks the node for the result of a PUBLISH: see publish_admit(). */
typedef void (*stage_admit)(struct slice channel, uint64_t size_bytes, struct result *result);

struct stage *stage_new(stage_ask ask, stage_admit admit, void *data);

/* Forgets all keys. */
void stage_begin_batch(struct stage *stage, uint64_t time_ms, uint64_t max_value);
/* Key and value must stay valid until the batch ends. */
void stage_bring(struct stage *stage, struct slice key, const struct script_row *row);

void stage_begin_script(struct stage *stage, bool is_read_only);
bool stage_is_read_only(const struct stage *stage);
/* The script has said so itself. */
void stage_forbid_writes(struct stage *stage);
/* Carries out a command of the script. The reply, in RESP for `version`, is valid until the next
 * call. */
struct slice stage_call(struct stage *stage, const struct slice *argv, unsigned argc, int version);
/* Whether stage_call() would carry out the command, however many arguments it has. False in
 * `known`: there is none of this name. */
bool stage_allows(const struct stage *stage, const struct slice *argv, unsigned argc, bool *known);
/* Appends the SCRIPT command, see node/machine/command.h. */
void stage_end_script(struct stage *stage, struct slice project, uint64_t token, struct slice reply,
                      struct buffer *out);
