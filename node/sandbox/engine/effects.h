/* Encodes what the scripts of a batch have done, as the commands that the leader proposes.
 *
 * A script that changes only strings becomes a SCRIPT with the final state of each key, which every
 * release can apply. Any other script becomes a SCRIPT_REPLAY with its write commands, because
 * replicas accept no pages from an untrusted process. */
#pragma once

#include "node/sandbox/engine/working_set.h"

struct effects {
    struct buffer frame; /* the batch's results */
    struct buffer ends;  /* u64 for each script: the size of `frame` after it */

    /* The current script. */
    struct slice project;
    uint64_t token;
    struct buffer writes; /* u32+ each */
    uint32_t n_writes;
    struct buffer messages; /* u32+ each */
    uint32_t n_messages;
    bool renames;
    bool may_grow;    /* A write other than a lease has TRAIT_GROWS. */
    bool sets_lease;  /* see reserve_is_lease() */
    bool needs_space; /* whatever the writes free */
};

void effects_begin_batch(struct effects *effects);
void effects_begin_script(struct effects *effects, const struct command *request);
/* Records a write that has changed something, or a message. */
void effects_add(struct effects *effects, struct command command);
/* Drops the current script's writes and messages. Its reply still depends on the keys it read. */
void effects_discard_writes(struct effects *effects, struct working_set *set);
/* `is_nested` means that the script is in MULTI or ONCE. */
void effects_end_script(struct effects *effects, struct working_set *set,
                        const struct result *result, bool is_nested);
/* Drops the discarded scripts. The caller appends the rest of the frame. */
void effects_end_batch(struct effects *effects, struct working_set *set);
void effects_free(struct effects *effects);
