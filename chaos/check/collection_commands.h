/* Random commands on collections, for the chaos workload and the simulator.
 *
 * A history records commands and replies in a short form, in which "#12" stands for an element of
 * 150 to 6,000 bytes. A few dozen elements thus make a tree of many pages and several levels. The
 * short form of a reply lists its strings, integers and nils without their nesting. */
#pragma once

#include "base/prng.h"
#include "chaos/check/history.h"

enum { COLLECTION_TYPES = 5, COLLECTION_KEYS = 2 * COLLECTION_TYPES, COLLECTION_TEXT = 200 };

struct collection_command {
    enum op_kind kind;
    const char *key;
    const char *to; /* the second key, or NULL */
    int64_t ttl_ms;
    char text[COLLECTION_TEXT]; /* the short form, with spaces between the arguments */
};

/* Picks a command on the keys 2 * type and 2 * type + 1. */
struct collection_command collection_draw(struct prng *prng, unsigned type);
/* Returns the command that reads all elements of a key. */
struct collection_command collection_read_all(unsigned key);
/* Fills in the invocation of an operation, except for its client and time. */
void collection_invoke(struct history *history, const struct collection_command *command,
                       struct op *op);
/* Whether a history records this kind of operation and its reply in the short form. */
static inline bool collection_is_short(enum op_kind kind) {
    return kind == OP_UPDATE || kind == OP_QUERY;
}

/* Appends the command with its elements in full, and a NUL that the size does not include. */
void collection_expand(struct buffer *out, const char *text);
/* Adds one value to the short form of a reply. */
void collection_abbreviate(struct buffer *reply, struct slice value);
