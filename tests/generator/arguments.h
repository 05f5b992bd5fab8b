/* Writes commands with random arguments. Keys, members and IDs come from small sets, so that
 * commands meet each other's data. */
#pragma once

#include "base/prng.h"
#include "protocol/commands/table.h"

enum { ARGUMENT_TEXT_SIZE = 48, BULK_ORDINARY = 300 };

struct arguments {
    struct prng prng;
    char project[ARGUMENT_TEXT_SIZE];
    char lease_token[ARGUMENT_TEXT_SIZE]; /* from the latest QTAKE */
    unsigned bulk_max;                    /* the most elements of a bulk load */
    uint64_t now_ms;                      /* approximately, for absolute expiry times */
};

/* Appends space-separated words, none of which is empty. A script's own arguments are left out. */
void arguments_put_command(struct arguments *arguments, const struct verb *verb,
                           struct buffer *out);
/* The same for a command that adds many different elements to one key. */
void arguments_put_bulk_load(struct arguments *arguments, const struct verb *verb,
                             struct buffer *out);
/* Appends a key that usually has the type of this group of commands. */
void arguments_put_key(struct prng *prng, const char *group, struct buffer *out);
