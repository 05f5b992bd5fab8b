/* The channels and patterns that this node's clients have subscribed to, by project. The index
 * stores each name once and counts its subscribers. Event loop only. */
#pragma once

#include "node/feed/trie.h"

/* The fixed cost of comparing a name, in the unit of glob_match_counted(). */
enum { CHANNEL_COMPARISON_WORK = 32 };

/* The separate namespaces of SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE. */
enum channel_kind { CHANNEL_PLAIN, CHANNEL_PATTERN, CHANNEL_SHARDED, CHANNEL_KINDS };

/* A zero-initialized index is empty, and an empty index holds no memory. */
struct channel_index {
    struct trie projects;
};

struct channel;

/* Adds a subscriber that receives the events from the log index `joined_at` on. The result is valid
 * until the matching channel_index_leave(). */
struct channel *channel_index_join(struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name, uint64_t joined_at);
void channel_index_leave(struct channel_index *index, struct channel *channel);

/* Counts the subscribers of exactly this name. */
uint64_t channel_index_subscribers(const struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name);
/* For a plain channel, also counts the subscribers of matching patterns. The work is limited, so
 * the result is a lower bound if very many distinct patterns have to be compared. */
uint64_t channel_index_receivers(const struct channel_index *index, struct slice project,
                                 enum channel_kind kind, struct slice name);
/* Returns the project's first name of this kind, for trie_next(), or NULL. */
const struct trie_node *channel_index_first(const struct channel_index *index, struct slice project,
                                            enum channel_kind kind);
/* Returns the highest log index at which a subscriber has joined this name. */
uint64_t channel_index_joined_at(const struct trie_node *name);
