/* Reason codes for health problems, readiness and refusals. Programs branch on the code, and people
 * read the text that this module renders from the table in reasons.def.
 *
 * Between processes a reason travels as text that ends in a tag with the code and the numeric
 * parameters: "node 2 does not vote in shard 3 [not_voter node=2 shard=3]". Released programs treat
 * the tag as part of the message. All functions are pure and thread-safe. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum reason_code {
    REASON_NONE,
#define REASON(symbol, ...) REASON_##symbol,
#include "protocol/health/reasons.def"
    REASON_COUNT
};

enum { REASON_WIRE_SIZE = 256 }; /* every release relays a message of this size intact */

struct reason_info {
    const char *code;
    const char *text;   /* {x} is a member of struct reason; {is|are} agrees with the last list */
    const char *legacy; /* an fnmatch() pattern that identifies the message without a tag */
    const char *advice; /* what the operator should do about a health problem */
    enum error_code error; /* of a refusal; the default is ERROR_INVALID */
    bool is_critical;
};
extern const struct reason_info reason_table[REASON_COUNT];

struct reason_ids {
    const uint64_t *ids;
    unsigned n;
    bool is_all; /* the text says "all shards" instead of listing them */
};

/* The parameters of a code are the members that its text names. Pointers are borrowed. */
struct reason {
    enum reason_code code;
    enum reason_code cause; /* the code of `detail`, if that quotes another reason */
    uint64_t node, peer, shard, child, count, total, limit, level, bytes, entries, seconds;
    uint64_t entry, operation;
    const char *name, *detail;
    struct reason_ids nodes, shards;
    unsigned n_more; /* further reasons that this one summarizes */
    bool is_of_read_replica;
};

/* Returns the code of a message from a node of any release, or REASON_NONE. */
enum reason_code reason_of(const char *message);
/* Returns the message without its tag. */
struct slice reason_strip_tag(const char *message);

/* Writes the text, truncated if necessary so that the tag always fits. */
void reason_format(const struct reason *reason, bool has_tag, char *text, size_t size);
/* Appends "code", "cause", "parameters" and "text" to an open JSON object. */
void reason_put_json(const struct reason *reason, struct buffer *out);
/* Like error_set(), with the tagged text as the message. */
enum error_code reason_refuse(struct error *error, const struct reason *reason);
#define REFUSE(error, ...) reason_refuse(error, &(struct reason){.code = __VA_ARGS__})
