#include "node/machine/types/stream/consumer_group.h"

#include "node/machine/codec/state.h"

#include "base/limits.h"

/* ---- keys ---- */

/* A key or value under construction. */
struct record {
    size_t size;
    uint8_t data[2 * (LIMIT_STREAM_NAME + 3) + STREAM_ID_SIZE];
};

/* Returns the whole record so far. */
static struct slice append(struct record *record, struct slice bytes) {
    ASSERT(bytes.size <= sizeof record->data - record->size);
    if (bytes.size > 0) {
        memcpy(record->data + record->size, bytes.data, bytes.size);
    }
    record->size += bytes.size;
    return slice_make(record->data, record->size);
}

static struct slice append_name(struct record *key, struct slice name) {
    uint8_t size[2];
    bytes_put_u16(size, (uint16_t)name.size);
    (void)append(key, slice_make(size, sizeof size));
    (void)append(key, name);
    return append(key, slice_make("", 1));
}

static struct slice group_prefix(struct record *key, const struct consumer_group *group) {
    key->size = 0;
    return append_name(key, group->name);
}

static struct slice consumer_key(struct record *key, const struct consumer_group *group,
                                 struct slice name) {
    (void)group_prefix(key, group);
    return append(key, name);
}

/* Returns a key of OWNED, or of PENDING if `consumer` is NULL. */
static struct slice pending_key(struct record *key, const struct consumer_group *group,
                                const struct slice *consumer, struct stream_id id) {
    (void)group_prefix(key, group);
    if (consumer != NULL) {
        (void)append_name(key, *consumer);
    }
    return append(key, ID_BYTES(id));
}

struct slice stream_cut_name(struct slice *key) {
    struct reader reader = reader_make(*key);
    uint16_t size = reader_u16(&reader);
    struct slice name = reader_take(&reader, size);
    (void)reader_u8(&reader);
    *key = reader.rest;
    return name;
}

bool stream_check_name(struct operation *op, struct slice name) {
    return name.size <= LIMIT_STREAM_NAME ||
           OP_REFUSE(op, REFUSAL_STREAM_NAME_SIZE, .numbers = {name.size, LIMIT_STREAM_NAME});
}

/* Without a bound, many groups could multiply a project's size. */
bool stream_may_exceed_quota(const struct stream *stream) {
    enum { OVERHEAD_FACTOR = 8, OVERHEAD_SLACK = 1024 };
    uint64_t bytes = 0;
    for (enum stream_tree tree = STREAM_CONSUMERS; tree <= STREAM_PENDING_BY_CONSUMER; tree++) {
        bytes += tree_bytes(stream_tree(stream, tree));
    }
    return bytes <= OVERHEAD_FACTOR * tree_bytes(stream->entries) + OVERHEAD_SLACK;
}

static struct tree *tree_of(const struct consumer_group *group, enum stream_tree tree) {
    return stream_tree(group->stream, tree);
}

/* ---- groups ---- */

struct consumer_group consumer_group_decode(const struct stream *stream, struct element element) {
    struct reader reader = reader_make(element.value);
    struct stream_id last_id = id_decode(reader_take(&reader, STREAM_ID_SIZE));
    return (struct consumer_group){stream, element.key, last_id, (int64_t)reader_u64(&reader)};
}

bool consumer_group_find(const struct stream *stream, struct slice name,
                         struct consumer_group *group) {
    struct element element;
    bool exists = tree_find(stream_tree(stream, STREAM_GROUPS), name, &element);
    element.key = name;
    *group = consumer_group_decode(stream, element);
    return exists;
}

static struct slice excerpt(struct slice name) {
    enum { EXCERPT_MAX = 200 };
    return slice_make(name.data, name.size < EXCERPT_MAX ? name.size : EXCERPT_MAX);
}

bool consumer_group_require(const struct stream *stream, struct slice name, enum refusal_id refusal,
                            struct consumer_group *group) {
    if (consumer_group_find(stream, name, group)) {
        return true;
    }
    struct record names = {0};
    size_t split = append(&names, excerpt(stream->name)).size;
    return OP_REFUSE(stream->op, refusal, .numbers = {split},
                     .name = append(&names, excerpt(name)));
}

void consumer_group_save(const struct consumer_group *group) {
    uint8_t value[STREAM_ID_SIZE + sizeof(uint64_t)];
    (void)id_encode(group->last_id, value);
    bytes_put_u64(value + STREAM_ID_SIZE, (uint64_t)group->entries_read);
    (void)tree_put(tree_of(group, STREAM_GROUPS), group->name, slice_make(value, sizeof value));
}

struct span consumer_group_span(const struct consumer_group *group, enum stream_tree tree) {
    struct record key;
    struct slice prefix = group_prefix(&key, group);
    uint64_t first = tree_rank(tree_of(group, tree), prefix);
    key.data[key.size - 1] = 1;
    return (struct span){first, tree_rank(tree_of(group, tree), prefix)};
}

/* Whether XDEL may have left a gap at or after `id`. */
static bool has_gap(const struct stream *stream, struct stream_id id, struct stream_id first_id) {
    return tree_count(stream->entries) > 0 &&
           !id_less(stream->state.max_deleted_id, id_max(id, first_id));
}

/* Returns how many entries were ever added up to `id`. Ranks could tell in more cases, but clients
 * expect the values of Redis, which knows this only at the ends of a stream. */
static int64_t entries_until(const struct stream *stream, struct stream_id id,
                             struct stream_id first_id) {
    const struct stream_state *state = &stream->state;
    int64_t length = (int64_t)tree_count(stream->entries);
    if (id_less(state->last_id, id)) {
        return ENTRIES_READ_UNKNOWN;
    }
    if (length == 0 || id_equal(id, state->last_id)) {
        return state->entries_added;
    }
    if (id_less(first_id, id) || has_gap(stream, first_id, first_id)) {
        return ENTRIES_READ_UNKNOWN;
    }
    return state->entries_added - length + id_equal(id, first_id);
}

/* Below this level, as in Redis 7.0, the counter misses entries that were removed unread. */
static bool counts_removed(const struct stream *stream) {
    return keyspace_has_level(stream->op, MACHINE_LEVEL_6);
}

/* Whether the group's counter is known, and no entry after `id` has been removed. */
static bool is_counting(const struct consumer_group *group, struct stream_id id,
                        struct stream_id first_id) {
    return group->entries_read >= 0 && !has_gap(group->stream, id, first_id) &&
           !(counts_removed(group->stream) && id_less(id, first_id));
}

/* The newest entry resets the counter, which corrects one that an earlier level left too low. */
void consumer_group_advance(struct consumer_group *group, struct stream_id id,
                            struct stream_id first_id) {
    const struct stream *stream = group->stream;
    bool counts = counts_removed(stream) ? is_counting(group, group->last_id, first_id) &&
                                               !id_equal(id, stream->state.last_id)
                                         : is_counting(group, id, first_id);
    group->entries_read =
        counts ? counter_next(group->entries_read) : entries_until(stream, id, first_id);
    group->last_id = id;
}

static bool has_unread(const struct consumer_group *group) {
    uint64_t length = tree_count(group->stream->entries);
    return length > 0 && id_less(group->last_id, stream_id_at(group->stream->entries, length - 1));
}

bool consumer_group_lag(const struct consumer_group *group, int64_t *lag) {
    const struct stream *stream = group->stream;
    struct stream_id first_id = stream_id_at(stream->entries, 0);
    int64_t added = stream->state.entries_added;
    int64_t read = is_counting(group, group->last_id, first_id)
                       ? group->entries_read
                       : entries_until(stream, group->last_id, first_id);
    if (counts_removed(stream) && (read < 0 || tree_count(stream->entries) == 0) &&
        !has_unread(group)) {
        read = added;
    }
    *lag = added > 0 && read >= 0 ? added - read : 0;
    return added == 0 || read >= 0;
}

/* ---- consumers ---- */

struct consumer consumer_decode(struct element element) {
    struct reader value = reader_make(element.value);
    (void)stream_cut_name(&element.key);
    return (struct consumer){element.key, reader_u64(&value)};
}

bool consumer_exists(const struct consumer_group *group, struct slice name) {
    struct record key;
    struct element element;
    return tree_find(tree_of(group, STREAM_CONSUMERS), consumer_key(&key, group, name), &element);
}

bool consumer_save(const struct consumer_group *group, struct consumer consumer) {
    struct record key;
    return tree_put(tree_of(group, STREAM_CONSUMERS), consumer_key(&key, group, consumer.name),
                    SLICE_U64(consumer.seen_ms));
}

void consumer_touch(const struct consumer_group *group, struct slice name) {
    if (consumer_save(group, (struct consumer){name, keyspace_now_ms(group->stream->op)})) {
        collection_notify(group->stream->collection, "xgroup-createconsumer");
    }
}

uint64_t consumer_remove(const struct consumer_group *group, struct slice name) {
    struct tree *owned = tree_of(group, STREAM_PENDING_BY_CONSUMER);
    struct span span = pending_range(group, &name, STREAM_ID_MIN, STREAM_ID_MAX).span;
    struct record key;
    struct element element;
    for (uint64_t rank = span.first; rank < span.end && tree_at(owned, rank, &element); rank++) {
        (void)tree_delete(tree_of(group, STREAM_PENDING),
                          pending_key(&key, group, NULL, id_decode(element.key)));
    }
    tree_remove_range(owned, span.first, span_count(span));
    (void)tree_delete(tree_of(group, STREAM_CONSUMERS), consumer_key(&key, group, name));
    return span_count(span);
}

/* ---- pending entries ---- */

struct pending_entry pending_decode(struct element element) {
    struct reader value = reader_make(element.value);
    struct pending_entry pending = {id_decode(element.key), .delivered_ms = reader_u64(&value)};
    pending.deliveries = (int64_t)reader_u64(&value);
    pending.consumer = value.rest;
    return pending;
}

struct pending_range pending_range(const struct consumer_group *group, const struct slice *consumer,
                                   struct stream_id start, struct stream_id end) {
    struct pending_range range = {group, .tree = consumer != NULL ? STREAM_PENDING_BY_CONSUMER
                                                                  : STREAM_PENDING};
    struct tree *tree = tree_of(group, range.tree);
    struct record key;
    range.span.end = stream_rank_after(tree, pending_key(&key, group, consumer, end));
    range.span.first = tree_rank(tree, pending_key(&key, group, consumer, start));
    return range;
}

bool pending_next(struct pending_range *range, struct pending_entry *pending) {
    struct element element;
    if (span_count(range->span) == 0 ||
        !tree_at(tree_of(range->group, range->tree), range->span.first++, &element)) {
        return false;
    }
    *pending = pending_decode(element);
    return range->tree == STREAM_PENDING || pending_find(range->group, pending->id, pending);
}

bool pending_find(const struct consumer_group *group, struct stream_id id,
                  struct pending_entry *pending) {
    struct record key;
    struct element element;
    bool exists =
        tree_find(tree_of(group, STREAM_PENDING), pending_key(&key, group, NULL, id), &element);
    *pending = pending_decode(element);
    return exists;
}

static void remove_from_consumer_index(const struct consumer_group *group,
                                       const struct pending_entry *pending) {
    struct record key;
    (void)tree_delete(tree_of(group, STREAM_PENDING_BY_CONSUMER),
                      pending_key(&key, group, &pending->consumer, pending->id));
}

void pending_put(const struct consumer_group *group, struct pending_entry pending) {
    struct record key, value;
    struct pending_entry old;
    if (pending_find(group, pending.id, &old) && !slice_equal(old.consumer, pending.consumer)) {
        remove_from_consumer_index(group, &old);
    }
    (void)tree_put(tree_of(group, STREAM_PENDING_BY_CONSUMER),
                   pending_key(&key, group, &pending.consumer, pending.id), slice_of(""));
    value.size = 0;
    (void)append(&value, SLICE_U64(pending.delivered_ms));
    (void)append(&value, SLICE_U64((uint64_t)pending.deliveries));
    (void)tree_put(tree_of(group, STREAM_PENDING), pending_key(&key, group, NULL, pending.id),
                   append(&value, pending.consumer));
}

bool pending_remove(const struct consumer_group *group, struct stream_id id) {
    struct record key;
    struct pending_entry pending;
    if (!pending_find(group, id, &pending)) {
        return false;
    }
    remove_from_consumer_index(group, &pending);
    return tree_delete(tree_of(group, STREAM_PENDING), pending_key(&key, group, NULL, id));
}
