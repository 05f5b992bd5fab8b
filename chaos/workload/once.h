/* Idempotent writes over RESP (docs/guarantees.md), which are retried on other nodes. */
#pragma once

#include "chaos/workload/load.h"

/* A session in the shard of one project. A zeroed struct has none yet. */
struct once {
    char id[80]; /* empty if no session is open */
    uint64_t number;
};

/* Runs a write and fills client->answer. The outcome is ANSWER_UNKNOWN if no attempt got a result
 * but one may have taken effect. */
void once_command(struct client *client, struct once *once, const char *project,
                  const struct words *words);
