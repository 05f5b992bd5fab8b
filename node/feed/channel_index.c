#include "node/feed/channel_index.h"

#include <search.h>
#include <string.h>

#include "base/assert.h"
#include "base/glob.h"
#include "base/mem.h"

enum { RECEIVERS_WORK = 64 << 10 };

struct channel_project {
    struct slice name;
    void *trees[2]; /* channels and patterns */
    struct list_node lists[2];
};

/* Every element of a tree starts with its name. */
static int compare_names(const void *a, const void *b) {
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

static void *find(void *const *tree, struct slice name) {
    void *const *node = tfind(&name, tree, compare_names);
    return node != NULL ? *node : NULL;
}

/* Inserts a zeroed element of `size` bytes, followed by the bytes of its name. */
static void *insert(void **tree, size_t size, struct slice name) {
    void *element = mem_zalloc(1, size + name.size);
    uint8_t *copy = (uint8_t *)element + size;
    if (name.size > 0) {
        memcpy(copy, name.data, name.size);
    }
    *(struct slice *)element = slice_make(copy, name.size);
    if (tsearch(element, tree, compare_names) == NULL) {
        assert_fatal("out of memory for a subscription");
    }
    return element;
}

static void erase(void **tree, void *element) {
    (void)tdelete(element, tree, compare_names);
    mem_free(element);
}

struct channel *channel_index_join(struct channel_index *index, struct slice project,
                                   bool is_pattern, struct slice name) {
    struct channel_project *owner = find(&index->projects, project);
    if (owner == NULL) {
        owner = insert(&index->projects, sizeof *owner, project);
        list_init(&owner->lists[false]);
        list_init(&owner->lists[true]);
    }
    struct channel *channel = find(&owner->trees[is_pattern], name);
    if (channel == NULL) {
        channel = insert(&owner->trees[is_pattern], sizeof *channel, name);
        channel->project = owner;
        channel->is_pattern = is_pattern;
        list_push(&owner->lists[is_pattern], &channel->link);
    }
    channel->subscribers++;
    return channel;
}

void channel_index_leave(struct channel_index *index, struct channel *channel) {
    struct channel_project *owner = channel->project;
    ASSERT(channel->subscribers > 0);
    if (--channel->subscribers > 0) {
        return;
    }
    list_remove(&channel->link);
    erase(&owner->trees[channel->is_pattern], channel);
    if (owner->trees[false] == NULL && owner->trees[true] == NULL) {
        erase(&index->projects, owner);
    }
}

uint64_t channel_index_subscribers(const struct channel_index *index, struct slice project,
                                   struct slice name) {
    const struct channel_project *owner = find(&index->projects, project);
    const struct channel *channel = owner != NULL ? find(&owner->trees[false], name) : NULL;
    return channel != NULL ? channel->subscribers : 0;
}

uint64_t channel_index_receivers(const struct channel_index *index, struct slice project,
                                 struct slice name) {
    const struct list_node *patterns = channel_index_list(index, project, true);
    if (patterns == NULL) {
        return 0;
    }
    uint64_t count = channel_index_subscribers(index, project, name);
    uint64_t work = 0;
    LIST_EACH(const struct channel, pattern, patterns, link) {
        count += glob_match_counted(pattern->name, name, &work) ? pattern->subscribers : 0;
        work += CHANNEL_COMPARISON_WORK;
        if (work > RECEIVERS_WORK) {
            break;
        }
    }
    return count;
}

const struct list_node *channel_index_list(const struct channel_index *index, struct slice project,
                                           bool is_pattern) {
    const struct channel_project *owner = find(&index->projects, project);
    return owner != NULL ? &owner->lists[is_pattern] : NULL;
}
