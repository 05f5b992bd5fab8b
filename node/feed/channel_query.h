/* The queries that go to all nodes, one node's answer, and the total of all answers. No I/O.
 *
 *   query   u8 kind, u32+ project, then u32+ for each channel (NUMSUB) or for the optional
 *           pattern (CHANNELS). From feature level 6 on, the highest bit of the kind may be set,
 *           and the project's u64 incarnation then follows the kind.
 *   answer  u8 1 if a limit was exceeded. Otherwise u8 0, then u64 for each channel (NUMSUB) or
 *           u32+ for each name */
#pragma once

#include "node/feed/channel_index.h"
#include "node/machine/codec/command.h"
#include "node/machine/codec/state.h"

enum channel_query_kind {
    CHANNEL_QUERY_NUMSUB = 1,
    CHANNEL_QUERY_CHANNELS = 2,
    CHANNEL_QUERY_NUMPAT = 3,
    /* From feature level 5 on. The formats are those of NUMSUB and CHANNELS. */
    CHANNEL_QUERY_SHARDNUMSUB = 4,
    CHANNEL_QUERY_SHARDCHANNELS = 5,
    /* The argument selects connections (see node/commands/connection/clients.c). Each name in the
     * answer is a line of CLIENT LIST. */
    CHANNEL_QUERY_CLIENTS = 6,
    CHANNEL_QUERY_UNBLOCK = 7,
    /* From feature level 6 on. These have one argument, and the answer is one name in a format of
     * its own. The result is a RESULT_BULK with u32+ for each node that has answered. */
    CHANNEL_QUERY_KILL = 8,   /* see node/commands/connection/clients.c */
    CHANNEL_QUERY_TOTALS = 9, /* see node/sessions/observe/statistics_report.h */
    CHANNEL_QUERY_STATISTICS = 10,
    CHANNEL_QUERY_TAP = 11, /* see node/sessions/observe/taps.h */
    /* From feature level 7 on. It goes only to one node; see sessions/tracking/redirect_target.h.
     */
    CHANNEL_QUERY_REDIRECT = 12
};

struct channel_query {
    enum channel_query_kind kind;
    struct slice project;
    uint64_t incarnation; /* Listings omit what belongs to earlier projects with this name. */
    uint32_t n_args;
    struct slice args; /* u32+ each */
};

/* Whether nodes answer with names rather than with counts. */
static inline bool channel_query_is_listing(const struct channel_query *query) {
    return query->kind != CHANNEL_QUERY_NUMSUB && query->kind != CHANNEL_QUERY_SHARDNUMSUB;
}

static inline bool channel_query_is_for_clients(const struct channel_query *query) {
    return query->kind >= CHANNEL_QUERY_CLIENTS;
}

/* Whether the caller combines the nodes' answers itself. */
static inline bool channel_query_is_gathered(const struct channel_query *query) {
    return query->kind >= CHANNEL_QUERY_KILL;
}

/* Returns the feature level from which nodes understand the query. */
static inline unsigned channel_query_level(enum channel_query_kind kind) {
    return kind >= CHANNEL_QUERY_REDIRECT      ? MACHINE_LEVEL_7
           : kind >= CHANNEL_QUERY_KILL        ? MACHINE_LEVEL_6
           : kind >= CHANNEL_QUERY_SHARDNUMSUB ? MACHINE_LEVEL_5
                                               : MACHINE_LEVEL_4;
}

void channel_query_encode(struct buffer *out, enum channel_query_kind kind, struct slice project,
                          const struct slice *args, unsigned n_args);
/* Adds an incarnation to an encoded query that has none. */
void channel_query_set_incarnation(struct buffer *query, uint64_t incarnation);
/* Returns false if the query is malformed. The slices point into `bytes`. */
bool channel_query_decode(struct slice bytes, struct channel_query *query);

/* An answer that further answers can be added to. */
struct channel_tally {
    struct buffer answer; /* owned by the caller */
    uint32_t n_names;
};

struct channel_tally channel_tally_empty(void);
/* Returns false if the listing has become too large, in which case it takes no more names. */
bool channel_tally_add_name(struct channel_tally *tally, struct slice name);
/* Returns this node's answer to a PUBSUB query. */
struct channel_tally channel_query_answer(const struct channel_query *query,
                                          const struct channel_index *index);
/* Adds another node's answer. Returns false, and changes nothing, if the answer is malformed. */
bool channel_tally_add(struct channel_tally *tally, const struct channel_query *query,
                       struct slice answer);
/* Fills an empty result with the reply for the client. */
void channel_tally_result(const struct channel_tally *tally, const struct channel_query *query,
                          struct result *result);
