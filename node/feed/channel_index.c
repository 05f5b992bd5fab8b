#include "node/feed/channel_index.h"

#include "base/assert.h"
#include "base/fair_share.h"
#include "base/glob.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"

enum { RECEIVERS_WORK = 64 << 10 };

struct channel_project {
    struct trie_member by_name;
    struct trie names[CHANNEL_KINDS];
    struct trie prefixes; /* the patterns, by their literal prefixes */
    size_t bytes;         /* of its channels */
};

struct channel {
    struct trie_member by_name;
    struct trie_member by_prefix; /* patterns only */
    struct channel_project *project;
    uint64_t node; /* 0 except in a mirror */
    uint64_t joined_at;
    unsigned subscribers;
    enum channel_kind kind;
};

static struct channel_project *find_project(const struct channel_index *index, struct slice name) {
    return TRIE_OWNER(trie_find(&index->projects, name), struct channel_project, by_name);
}

static struct channel *find_channel(const struct channel_project *owner, enum channel_kind kind,
                                    struct slice name, uint64_t node) {
    const struct trie_node *found = owner != NULL ? trie_find(&owner->names[kind], name) : NULL;
    if (found != NULL) {
        LIST_EACH(struct channel, channel, &found->members, by_name.link) {
            if (channel->node == node) {
                return channel;
            }
        }
    }
    return NULL;
}

static size_t cost_of(const struct channel *channel) {
    return sizeof *channel +
           (channel->kind == CHANNEL_PATTERN ? 2 : 1) * trie_cost(channel->by_name.node->name.size);
}

static struct channel *add_channel(struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name, uint64_t node) {
    struct channel_project *owner = find_project(index, project);
    if (owner == NULL) {
        owner = mem_zalloc(1, sizeof *owner);
        trie_add(&index->projects, project, &owner->by_name);
    }
    struct channel *channel = mem_alloc(sizeof *channel);
    *channel = (struct channel){.project = owner, .kind = kind, .node = node};
    trie_add(&owner->names[kind], name, &channel->by_name);
    if (kind == CHANNEL_PATTERN) {
        trie_add(&owner->prefixes, glob_literal_prefix(name), &channel->by_prefix);
    }
    owner->bytes += cost_of(channel);
    index->bytes += cost_of(channel);
    return channel;
}

static void remove_channel(struct channel_index *index, struct channel *channel) {
    struct channel_project *owner = channel->project;
    owner->bytes -= cost_of(channel);
    index->bytes -= cost_of(channel);
    trie_remove(&owner->names[channel->kind], &channel->by_name);
    if (channel->kind == CHANNEL_PATTERN) {
        trie_remove(&owner->prefixes, &channel->by_prefix);
    }
    mem_free(channel);
    if (owner->bytes == 0) {
        trie_remove(&index->projects, &owner->by_name);
        mem_free(owner);
    }
}

/* A channel's name can have 64 KiB, which every other node would have to receive and store. */
#define HASH_OF(name) SLICE_U64(digest_seed(name))

static void put_record(struct buffer *out, const struct channel *channel) {
    struct slice name = channel->by_name.node->name;
    if (out != NULL) {
        buffer_put_bytes(out, channel->project->by_name.node->name);
        buffer_put_u8(out, (uint8_t)channel->kind);
        buffer_put_bytes(out, channel->kind == CHANNEL_PATTERN ? name : HASH_OF(name));
        buffer_put_u32(out, channel->subscribers);
    }
}

struct channel *channel_index_join(struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name, uint64_t joined_at) {
    struct channel *channel = find_channel(find_project(index, project), kind, name, 0);
    if (channel == NULL) {
        channel = add_channel(index, project, kind, name, 0);
    }
    channel->subscribers++;
    channel->joined_at = joined_at > channel->joined_at ? joined_at : channel->joined_at;
    put_record(index->journal, channel);
    return channel;
}

void channel_index_leave(struct channel_index *index, struct channel *channel) {
    ASSERT(channel->subscribers > 0);
    channel->subscribers--;
    put_record(index->journal, channel);
    if (channel->subscribers == 0) {
        remove_channel(index, channel);
    }
}

static uint64_t count_exact(const struct channel_project *owner, enum channel_kind kind,
                            struct slice name) {
    const struct trie_node *found = owner != NULL ? trie_find(&owner->names[kind], name) : NULL;
    uint64_t count = 0;
    if (found != NULL) {
        LIST_EACH(const struct channel, channel, &found->members, by_name.link) {
            count += channel->subscribers;
        }
    }
    return count;
}

uint64_t channel_index_subscribers(const struct channel_index *index, struct slice project,
                                   enum channel_kind kind, struct slice name) {
    return count_exact(find_project(index, project), kind, name);
}

static uint64_t count_patterns(const struct channel_project *owner, enum channel_kind kind,
                               struct slice name) {
    uint64_t count = 0, work = 0;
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

uint64_t channel_index_receivers(const struct channel_index *index,
                                 const struct channel_index *mirror, struct slice project,
                                 enum channel_kind kind, struct slice name) {
    const struct channel_project *local = find_project(index, project);
    const struct channel_project *remote = find_project(mirror, project);
    uint64_t count = count_exact(local, kind, name) + count_patterns(local, kind, name);
    if (remote != NULL) {
        count += count_exact(remote, kind, HASH_OF(name)) + count_patterns(remote, kind, name);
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

/* ---- mirrors ---- */

/* Returns the first channel from this project and kind on, or NULL. */
static struct channel *first_from(const struct trie_node *project, unsigned kind) {
    for (; project != NULL; project = trie_next(project), kind = 0) {
        const struct channel_project *owner = TRIE_OWNER(project, struct channel_project, by_name);
        for (; kind < CHANNEL_KINDS; kind++) {
            if (owner->names[kind].n_names > 0) {
                return TRIE_OWNER(trie_first(&owner->names[kind]), struct channel, by_name);
            }
        }
    }
    return NULL;
}

static struct channel *channel_after(const struct channel *channel) {
    const struct trie_member *member = &channel->by_name;
    if (member->link.next != &member->node->members) {
        return LIST_ENTRY(member->link.next, struct channel, by_name.link);
    }
    struct channel *next = TRIE_OWNER(trie_next(member->node), struct channel, by_name);
    return next != NULL ? next : first_from(channel->project->by_name.node, channel->kind + 1U);
}

void channel_index_export(const struct channel_index *index, size_t limit_bytes,
                          struct buffer *out) {
    for (const struct channel *channel = first_from(trie_first(&index->projects), 0);
         channel != NULL && out->size < limit_bytes; channel = channel_after(channel)) {
        put_record(out, channel);
    }
}

bool channel_index_import(struct channel_index *mirror, uint64_t node, struct slice records,
                          size_t limit_bytes) {
    for (struct reader reader = reader_make(records); reader.rest.size > 0;) {
        struct slice project = reader_bytes(&reader);
        enum channel_kind kind = (enum channel_kind)reader_u8(&reader);
        struct slice name = reader_bytes(&reader);
        uint32_t subscribers = reader_u32(&reader);
        if (reader.failed || kind >= CHANNEL_KINDS || name.size > LIMIT_PATTERN_SIZE ||
            project.size > LIMIT_PROJECT_NAME) {
            return false;
        }
        const struct channel_project *owner = find_project(mirror, project);
        struct channel *channel = find_channel(owner, kind, name, node);
        if (channel != NULL && subscribers == 0) {
            remove_channel(mirror, channel);
        } else if (channel != NULL) {
            channel->subscribers = subscribers;
        } else if (subscribers > 0 && fair_share_allows(limit_bytes, mirror->bytes,
                                                        owner != NULL ? owner->bytes : 0)) {
            add_channel(mirror, project, kind, name, node)->subscribers = subscribers;
        }
    }
    return true;
}

void channel_index_forget(struct channel_index *mirror, uint64_t node) {
    for (struct channel *next = first_from(trie_first(&mirror->projects), 0); next != NULL;) {
        struct channel *channel = next;
        next = channel_after(channel);
        if (node == 0 || channel->node == node) {
            remove_channel(mirror, channel);
        }
    }
}
