/* The channels and patterns that this node's clients have subscribed to, by project. The index
 * stores each name once and counts its subscribers. Event loop only. */
#pragma once

#include "base/bytes.h"
#include "base/list.h"

/* The fixed cost of comparing a name, in the unit of glob_match_counted(). */
enum { CHANNEL_COMPARISON_WORK = 32 };

/* A zero-initialized index is empty, and an empty index holds no memory. */
struct channel_index {
    void *projects; /* a tree of tsearch() */
};

/* A channel or a pattern. */
struct channel {
    struct slice name;
    struct channel_project *project;
    struct list_node link;
    unsigned subscribers;
    bool is_pattern;
};

/* Adds a subscriber. The result is valid until the matching channel_index_leave(). */
struct channel *channel_index_join(struct channel_index *index, struct slice project,
                                   bool is_pattern, struct slice name);
void channel_index_leave(struct channel_index *index, struct channel *channel);

/* Counts the subscribers of exactly this channel. */
uint64_t channel_index_subscribers(const struct channel_index *index, struct slice project,
                                   struct slice name);
/* Also counts the subscribers of matching patterns. The work is limited, so the result is a lower
 * bound if the project has very many distinct patterns. */
uint64_t channel_index_receivers(const struct channel_index *index, struct slice project,
                                 struct slice name);
/* Returns the project's list of struct channel, or NULL if it has no subscribers. */
const struct list_node *channel_index_list(const struct channel_index *index, struct slice project,
                                           bool is_pattern);
