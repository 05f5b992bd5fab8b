/* The channels and patterns that clients have subscribed to, by project. An index stores each name
 * once per node and counts its subscribers. A node has one index for its own clients, and a
 * *mirror* of the other nodes' indexes, which it builds from their records:
 *
 *   record  u32+ project, u8 kind, u32+ pattern or 8-byte hash of the channel, u32 subscribers
 *
 * Event loop only. */
#pragma once

#include "node/feed/trie.h"

/* The fixed cost of comparing a name, in the unit of glob_match_counted(). */
enum { CHANNEL_COMPARISON_WORK = 32 };

/* The separate namespaces of SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE. */
enum channel_kind { CHANNEL_PLAIN, CHANNEL_PATTERN, CHANNEL_SHARDED, CHANNEL_KINDS };

/* A zero-initialized index is empty, and an empty index holds no memory. */
struct channel_index {
    struct trie projects;
    size_t bytes;
    struct buffer *journal; /* gets a record for each join and leave; may be NULL */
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
/* Counts the subscribers in both indexes, and for a plain channel also those of matching patterns.
 * The work is limited, so the result is a lower bound if very many patterns have to be compared. */
uint64_t channel_index_receivers(const struct channel_index *index,
                                 const struct channel_index *mirror, struct slice project,
                                 enum channel_kind kind, struct slice name);
/* Returns the project's first name of this kind, for trie_next(), or NULL. */
const struct trie_node *channel_index_first(const struct channel_index *index, struct slice project,
                                            enum channel_kind kind);
/* Returns the highest log index at which a subscriber has joined this name. */
uint64_t channel_index_joined_at(const struct trie_node *name);

/* Appends a record for each name, until `out` has reached `limit_bytes`. */
void channel_index_export(const struct channel_index *index, size_t limit_bytes,
                          struct buffer *out);
/* Applies a node's records to a mirror. Omits the names that exceed their project's fair share of
 * `limit_bytes`. Returns false at the first malformed record. */
bool channel_index_import(struct channel_index *mirror, uint64_t node, struct slice records,
                          size_t limit_bytes);
/* Removes a node's names from a mirror, or all names if `node` is 0. */
void channel_index_forget(struct channel_index *mirror, uint64_t node);
