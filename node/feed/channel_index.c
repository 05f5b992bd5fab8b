#include "node/feed/channel_index.h"

#include "base/assert.h"
#include "base/glob.h"
#include "base/mem.h"

enum { RECEIVERS_WORK = 64 << 10 };

struct channel_project {
    struct trie_member by_name;
    struct trie names[CHANNEL_KINDS];
    struct trie prefixes; /* the patterns, by their literal prefixes */
    size_t n_channels;
};

struct channel {
    struct trie_member by_name;
    struct trie_member by_prefix; /* patterns only */
    struct channel_project *project;
    uint64_t joined_at;
    unsigned subscribers;
    enum channel_kind kind;
};

static struct channel_project *find_project(const struct channel_index *index, struct slice name) {
    return TRIE_OWNER(trie_find(&index->projects, name), struct channel_project, by_name);
}

static struct channel *find_channel(const struct channel_project *owner, enum channel_kind kind,
                                    struct slice name) {
    return TRIE_OWNER(trie_find(&owner->names[kind], name), struct channel, by_name);
}

struct channel *channel_index_join(struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name, uint64_t joined_at) {
    struct channel_project *owner = find_project(index, project);
    if (owner == NULL) {
        owner = mem_zalloc(1, sizeof *owner);
        trie_add(&index->projects, project, &owner->by_name);
    }
    struct channel *channel = find_channel(owner, kind, name);
    if (channel == NULL) {
        channel = mem_alloc(sizeof *channel);
        *channel = (struct channel){.project = owner, .kind = kind};
        trie_add(&owner->names[kind], name, &channel->by_name);
        if (kind == CHANNEL_PATTERN) {
            trie_add(&owner->prefixes, glob_literal_prefix(name), &channel->by_prefix);
        }
        owner->n_channels++;
    }
    channel->subscribers++;
    channel->joined_at = joined_at > channel->joined_at ? joined_at : channel->joined_at;
    return channel;
}

void channel_index_leave(struct channel_index *index, struct channel *channel) {
    struct channel_project *owner = channel->project;
    ASSERT(channel->subscribers > 0);
    if (--channel->subscribers > 0) {
        return;
    }
    trie_remove(&owner->names[channel->kind], &channel->by_name);
    if (channel->kind == CHANNEL_PATTERN) {
        trie_remove(&owner->prefixes, &channel->by_prefix);
    }
    mem_free(channel);
    if (--owner->n_channels == 0) {
        trie_remove(&index->projects, &owner->by_name);
        mem_free(owner);
    }
}

static uint64_t count_exact(const struct channel_project *owner, enum channel_kind kind,
                            struct slice name) {
    const struct channel *channel = owner != NULL ? find_channel(owner, kind, name) : NULL;
    return channel != NULL ? channel->subscribers : 0;
}

uint64_t channel_index_subscribers(const struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name) {
    return count_exact(find_project(index, project), kind, name);
}

uint64_t channel_index_receivers(const struct channel_index *index, struct slice project,
                                 enum channel_kind kind, struct slice name) {
    const struct channel_project *owner = find_project(index, project);
    uint64_t count = count_exact(owner, kind, name);
    uint64_t work = 0;
    if (owner == NULL || kind == CHANNEL_SHARDED) {
        return count;
    }
    for (const struct trie_node *node = trie_longest_prefix(&owner->prefixes, name); node != NULL;
         node = trie_shorter_prefix(node)) {
        LIST_EACH(const struct channel, pattern, &node->members, by_prefix.link) {
            bool matches = glob_match_bounded(pattern->by_name.node->name, name, &work);
            count += matches ? pattern->subscribers : 0;
            work += CHANNEL_COMPARISON_WORK;
            if (work > RECEIVERS_WORK) {
                return count;
            }
        }
    }
    return count;
}

const struct trie_node *channel_index_first(const struct channel_index *index, struct slice project,
                                            enum channel_kind kind) {
    const struct channel_project *owner = find_project(index, project);
    return owner != NULL ? trie_first(&owner->names[kind]) : NULL;
}

uint64_t channel_index_joined_at(const struct trie_node *name) {
    const struct channel *channel = TRIE_OWNER(name, struct channel, by_name);
    ASSERT(channel != NULL);
    return channel->joined_at;
}
