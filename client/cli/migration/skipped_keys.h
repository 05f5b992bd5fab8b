/* The keys that an import from a server skipped, grouped by reason. */
#pragma once

#include "client/cli/cli.h"
#include "client/cli/redis/redis_source.h"

/* A zeroed struct is empty. Names beyond a memory limit are only counted, so such a key counts
 * again when it changes, and stays counted when its conflict ends. */
struct skipped_keys {
    struct key_set keys[REDIS_KINDS];
    uint64_t counts[REDIS_KINDS];
};

void skipped_keys_add(struct skipped_keys *skipped_keys, enum redis_kind kind, struct slice key,
                      bool is_scanned);
/* Removes a key that is no longer in conflict. Returns true if the scan had skipped it. */
bool skipped_keys_end_conflict(struct skipped_keys *skipped_keys, struct slice key);
uint64_t skipped_keys_count(const struct skipped_keys *skipped_keys);
/* Prints a note for each reason. */
void skipped_keys_print(const struct skipped_keys *skipped_keys, const struct cli *cli);
/* Adds the skipped keys to the JSON object in cli->out, as the member "left_out". */
void skipped_keys_put(const struct skipped_keys *skipped_keys, struct cli *cli);
void skipped_keys_free(struct skipped_keys *skipped_keys);

/* Unless the set is empty, prints it in a note. With --json, it also adds it to the object in
 * cli->out, unless `member` is NULL. */
void names_report(struct cli *cli, const struct key_set *names, const char *member,
                  const char *label);
