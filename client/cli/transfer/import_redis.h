/* import from a running Redis, Valkey or KeyDB. */
#pragma once

#include "base/key_set.h"
#include "client/cli/commands.h"
#include "client/cli/redis/redis_source.h"
#include "formats/entries.h"

/* `url`: the first word of the command line, see redis_url_is(). */
int import_redis(struct cli *cli, const struct arguments *arguments, const char *url,
                 bool replaces);

/* The keys that an import from a server skipped, grouped by reason. */

/* A zeroed struct is empty. Names beyond LEFT_OUT_MEMORY are not kept: the count is then a lower
 * bound. */
struct left_out {
    struct key_set keys[REDIS_KINDS];
    bool is_more[REDIS_KINDS];
};

void left_out_add(struct left_out *left_out, enum redis_kind kind, struct slice key);
uint64_t left_out_count(const struct left_out *left_out);
/* Prints a note for each reason. */
void left_out_tell(const struct left_out *left_out, const struct cli *cli);
/* Adds the skipped keys to the JSON object in cli->out, as the member "left_out". */
void left_out_put(const struct left_out *left_out, struct cli *cli);
void left_out_free(struct left_out *left_out);
