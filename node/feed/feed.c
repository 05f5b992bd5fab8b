#include "node/feed/feed.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/feed/feed_history.h"
#include "node/machine/codec/project_name.h"

/* The readers of one project. */
struct feed_audience {
    struct feed_project *project;
    struct list_node link; /* in shard->audiences */
    unsigned n_readers;
    struct list_node live;                 /* readers at the end of the stream */
    struct list_node behind;               /* readers that are catching up */
    struct trie names[FEED_NAMESPACES];    /* interests in exact names */
    struct trie prefixes[FEED_NAMESPACES]; /* interests in prefixes */
    uint64_t offers; /* numbers the events, so that a reader with several matches gets each once */
};

struct feed_shard {
    struct feed_history history;
    uint64_t applied; /* the index up to which events have been added to the history */
    struct list_node audiences;
    bool is_stale;
};

struct feed {
    size_t history_bytes;
    unsigned n_shards;
    struct feed_shard shards[];
};

struct feed *feed_new(unsigned n_shards, size_t history_bytes) {
    ASSERT(n_shards <= LIMIT_SHARDS);
    struct feed *feed = mem_zalloc(1, sizeof *feed + LIMIT_SHARDS * sizeof feed->shards[0]);
    feed->history_bytes = history_bytes;
    while (feed->n_shards < n_shards) {
        feed_add_shard(feed, history_bytes);
    }
    return feed;
}

void feed_add_shard(struct feed *feed, size_t history_bytes) {
    ASSERT(feed->n_shards < LIMIT_SHARDS);
    struct feed_shard *shard = &feed->shards[feed->n_shards++];
    feed_history_init(&shard->history, history_bytes);
    list_init(&shard->audiences);
    for (unsigned i = 0; i < feed->n_shards && history_bytes < feed->history_bytes; i++) {
        feed_history_lower_limit(&feed->shards[i].history, history_bytes);
    }
    feed->history_bytes = history_bytes;
}

void feed_free(struct feed *feed) {
    if (feed == NULL) {
        return;
    }
    for (unsigned i = 0; i < feed->n_shards; i++) {
        ASSERT(list_empty(&feed->shards[i].audiences));
        feed_history_free(&feed->shards[i].history);
    }
    mem_free(feed);
}

bool feed_is_on(const struct feed *feed) {
    return feed != NULL && feed->history_bytes > 0;
}

size_t feed_capacity(const struct feed *feed) {
    return feed->history_bytes;
}

/* --- readers ---------------------------------------------------------------------------------- */

static struct feed_shard *shard_of(const struct feed_reader *reader) {
    return &reader->feed->shards[reader->shard];
}

static struct feed_audience *hold_audience(struct feed_shard *shard, struct slice name) {
    struct feed_project *project = feed_history_project(&shard->history, name);
    if (project->audience == NULL) {
        struct feed_audience *audience = mem_zalloc(1, sizeof *audience);
        audience->project = project;
        list_push(&shard->audiences, &audience->link);
        list_init(&audience->live);
        list_init(&audience->behind);
        project->audience = audience;
    }
    project->audience->n_readers++;
    return project->audience;
}

static void release_audience(struct feed_shard *shard, struct feed_audience *audience) {
    if (--audience->n_readers > 0) {
        return;
    }
    struct feed_project *project = audience->project;
    list_remove(&audience->link);
    mem_free(audience);
    project->audience = NULL;
    feed_history_remove_if_unused(&shard->history, project);
}

static void set_live(struct feed_reader *reader) {
    list_move(&reader->audience->live, &reader->link);
    reader->block = NULL;
    LIST_DRAIN(struct trie_member, member, &reader->parked, link) {
        list_move(&member->node->members, &member->link);
    }
}

static void set_behind(struct feed_reader *reader, struct feed_block *block,
                       const struct machine_event_cursor *at) {
    list_move(&reader->audience->behind, &reader->link);
    list_remove(&reader->touched);
    reader->block = block;
    reader->at = *at;
}

static void open_reader(struct feed *feed, struct feed_reader *reader, unsigned shard,
                        struct slice project, uint64_t after) {
    ASSERT(feed_is_on(feed) && reader->feed == NULL && shard < feed->n_shards);
    reader->feed = feed;
    reader->shard = shard;
    reader->audience = hold_audience(&feed->shards[shard], project);
    reader->after = after;
    reader->offered = 0;
    list_init(&reader->link);
    list_init(&reader->interests);
    list_init(&reader->parked);
    list_init(&reader->touched);
    set_live(reader);
}

uint64_t feed_reader_open(struct feed *feed, struct feed_reader *reader, unsigned shard,
                          struct slice project) {
    uint64_t index = feed_index(feed, shard);
    open_reader(feed, reader, shard, project, index);
    return index;
}

bool feed_reader_open_from(struct feed *feed, struct feed_reader *reader, unsigned shard,
                           struct slice project, uint64_t index) {
    if (index < feed_oldest_index(feed, shard, project)) {
        return false;
    }
    open_reader(feed, reader, shard, project, index);
    struct feed_block *block = feed_block_after(reader->audience->project, index);
    if (block != NULL) {
        set_behind(reader, block, &(struct machine_event_cursor){0});
    }
    return true;
}

void feed_reader_close(struct feed_reader *reader) {
    if (reader->feed == NULL) {
        return;
    }
    LIST_DRAIN(struct feed_interest, interest, &reader->interests, link) {
        feed_interest_remove(interest);
    }
    list_remove(&reader->touched);
    list_remove(&reader->link);
    release_audience(shard_of(reader), reader->audience);
    reader->feed = NULL;
    reader->audience = NULL;
    reader->block = NULL;
}

bool feed_reader_is_open(const struct feed_reader *reader) {
    return reader->feed != NULL;
}

bool feed_reader_is_behind(const struct feed_reader *reader) {
    return reader->block != NULL;
}

struct slice feed_reader_project(const struct feed_reader *reader) {
    ASSERT(reader->feed != NULL);
    const struct feed_project *project = reader->audience->project;
    return slice_make(project->name, project->name_size);
}

void feed_interest_add(struct feed_reader *reader, struct feed_interest *interest,
                       struct feed_topic topic, bool is_prefix) {
    struct feed_audience *audience = reader->audience;
    if (audience == NULL || interest->reader != NULL) {
        return;
    }
    interest->reader = reader;
    interest->trie = is_prefix ? &audience->prefixes[topic.space] : &audience->names[topic.space];
    list_push(&reader->interests, &interest->link);
    trie_add(interest->trie, topic.name, &interest->member);
}

void feed_interest_remove(struct feed_interest *interest) {
    if (interest->reader != NULL) {
        trie_remove(interest->trie, &interest->member);
        list_remove(&interest->link);
        interest->reader = NULL;
    }
}

static void report_loss(struct feed_reader *reader, enum feed_loss loss, uint64_t index) {
    const struct feed_listener *listener = reader->listener;
    void *data = reader->data;
    if (reader->may_skip && loss == FEED_GAP) {
        reader->after = index;
        set_live(reader);
    } else {
        feed_reader_close(reader);
    }
    listener->on_lost(data, loss, index);
}

static bool deliver_event(const struct feed_reader *reader, const struct machine_event *event) {
    const struct feed_listener *listener = reader->listener;
    return (listener->has_budget == NULL || listener->has_budget(reader->data)) &&
           listener->on_event(reader->data, event);
}

/* --- catching up ------------------------------------------------------------------------------ */

/* Delivers the rest of the reader's block. Returns false if the reader declines an event or the
 * budget runs out. */
static bool run_block(struct feed_reader *reader, size_t *budget) {
    struct slice bytes = buffer_slice(&reader->block->bytes);
    struct machine_event_cursor next = reader->at;
    struct machine_event event;
    while (machine_event_next(bytes, &next, &event)) {
        size_t size = next.offset - reader->at.offset;
        event.project = feed_reader_project(reader);
        if (event.index > reader->after && !deliver_event(reader, &event)) {
            return false;
        }
        reader->at = next;
        *budget = size < *budget ? *budget - size : 0;
        if (*budget == 0) {
            return false;
        }
    }
    return true;
}

void feed_reader_catch_up(struct feed_reader *reader) {
    size_t budget = THRESHOLD(FEED_RUN_BYTES);
    if (reader->block == NULL) {
        return;
    }
    while (run_block(reader, &budget)) {
        struct feed_block *next = feed_block_next(reader->block);
        if (next == NULL) {
            set_live(reader);
            reader->listener->on_settled(reader->data, shard_of(reader)->applied);
            return;
        }
        reader->block = next;
        reader->at = (struct machine_event_cursor){0};
    }
}

/* --- new events ------------------------------------------------------------------------------- */

/* An event on its way to the readers that are not behind. */
struct offer {
    const struct machine_event *event;
    struct feed_block *block; /* its position in the history */
    struct machine_event_cursor at;
    struct list_node *touched; /* collects the readers that take it */
};

static void offer_to_reader(const struct offer *offer, struct feed_reader *reader) {
    if (reader->offered == reader->audience->offers || offer->event->index <= reader->after) {
        return;
    }
    reader->offered = reader->audience->offers;
    if (!deliver_event(reader, offer->event)) {
        set_behind(reader, offer->block, &offer->at);
    } else if (list_empty(&reader->touched)) {
        list_push(offer->touched, &reader->touched);
    }
}

/* Parking keeps the readers that are behind from adding to the cost of every later event. */
static void offer_to_interests(const struct offer *offer, struct trie_node *node) {
    LIST_EACH_SAFE(struct feed_interest, interest, &node->members, member.link) {
        if (feed_reader_is_behind(interest->reader)) {
            list_move(&interest->reader->parked, &interest->member.link);
        } else {
            offer_to_reader(offer, interest->reader);
        }
    }
}

static void dispatch_event(struct feed_audience *audience, const struct offer *offer) {
    struct feed_topic topics[FEED_TOPICS_MAX];
    unsigned n_topics = feed_event_topics(offer->event, topics);
    audience->offers++;
    if (n_topics == 0) {
        LIST_EACH_SAFE(struct feed_reader, reader, &audience->live, link) {
            offer_to_reader(offer, reader);
        }
    }
    for (const struct feed_topic *topic = topics; topic < topics + n_topics; topic++) {
        struct trie_node *node = trie_find(&audience->names[topic->space], topic->name);
        if (node != NULL) {
            offer_to_interests(offer, node);
        }
        node = trie_longest_prefix(&audience->prefixes[topic->space], topic->name);
        for (; node != NULL; node = trie_shorter_prefix(node)) {
            offer_to_interests(offer, node);
        }
    }
}

static void notify_settled(struct list_node *touched, uint64_t index) {
    LIST_DRAIN(struct feed_reader, reader, touched, touched) {
        list_remove(&reader->touched);
        reader->listener->on_settled(reader->data, index);
    }
}

/* Closes the readers that still need a block that is about to be evicted. */
static void close_slow_readers(struct feed_shard *shard, struct feed_audience *audience,
                               const struct feed_block *block) {
    audience->n_readers++; /* keeps the audience alive during the loop */
    LIST_EACH_SAFE(struct feed_reader, reader, &audience->behind, link) {
        if (reader->block == block) {
            report_loss(reader, FEED_TOO_SLOW, block->last_index);
        }
    }
    release_audience(shard, audience);
}

/* Evicts blocks until the history is within its limit. */
static void trim(struct feed_shard *shard, uint64_t now_ms) {
    struct feed_block *block;
    while ((block = feed_history_next_to_evict(&shard->history, now_ms)) != NULL) {
        if (block->project->audience != NULL) {
            close_slow_readers(shard, block->project->audience, block);
        }
        feed_history_drop(&shard->history, block);
    }
}

/* Reports that the events up to `index` are unknown. A reader that starts after that index has
 * missed nothing. The caller holds a reference to the audience. */
static void report_gap(struct feed_audience *audience, uint64_t index) {
    while (!list_empty(&audience->behind)) {
        report_loss(LIST_ENTRY(audience->behind.next, struct feed_reader, link), FEED_GAP, index);
    }
    LIST_EACH_SAFE(struct feed_reader, reader, &audience->live, link) {
        if (reader->after < index) {
            report_loss(reader, FEED_GAP, index);
        }
    }
}

/* Handles a gap in one project's events. The gap marker is stored to keep the project's entry
 * alive; otherwise an export would have to report a possible gap for every project. No reader is
 * positioned before the marker. */
static void add_project_gap(struct feed_shard *shard, const struct machine_event *event,
                            uint64_t now_ms) {
    struct feed_audience *audience = hold_audience(shard, event->project);
    struct machine_event_cursor at;
    report_gap(audience, event->index);
    feed_history_record_gap(&shard->history, audience->project, event->index);
    (void)feed_history_add(&shard->history, audience->project, event, now_ms, &at);
    release_audience(shard, audience);
}

/* Adds a batch of events to the history and offers each one to the live readers. */
static void add_events(struct feed_shard *shard, struct slice batch, uint64_t index,
                       uint64_t now_ms) {
    uint64_t already_applied = shard->applied;
    struct machine_event_cursor next = {0};
    struct machine_event event;
    struct feed_project *project = NULL;
    size_t project_at = 0;
    struct list_node touched;
    list_init(&touched);
    shard->applied = index;
    shard->history.batch_index = index;
    while (machine_event_next(batch, &next, &event)) {
        if (event.index <= already_applied) {
            continue;
        }
        if (project == NULL || next.project_at != project_at) {
            trim(shard, now_ms);
            project_at = next.project_at;
            project = feed_history_project(&shard->history, event.project);
        }
        if (event.kind == MACHINE_EVENT_UNKNOWN) {
            add_project_gap(shard, &event, now_ms);
            project = NULL; /* its entry may have been freed */
            continue;
        }
        struct machine_event_cursor at;
        struct feed_block *block = feed_history_add(&shard->history, project, &event, now_ms, &at);
        if (project->audience != NULL) {
            dispatch_event(project->audience, &(struct offer){&event, block, at, &touched});
        }
    }
    notify_settled(&touched, shard->applied);
    trim(shard, now_ms);
}

void feed_add_applied_events(struct feed *feed, unsigned number,
                             const struct machine_events *events, uint64_t index, uint64_t now_ms) {
    if (!feed_is_on(feed)) {
        return;
    }
    struct feed_shard *shard = &feed->shards[number];
    ASSERT(index >= shard->applied);
    if (events->lost) {
        feed_restart(feed, number, index);
        return;
    }
    add_events(shard, buffer_slice(&events->bytes), index, now_ms);
}

struct split_target {
    const struct slot_map *slots;
    unsigned child;
};

/* Includes the projects of the child's own descendants, whose splits are processed next. */
static bool moves_to_child(const void *data, struct slice project) {
    const struct split_target *target = data;
    unsigned owner = slot_map_owner(target->slots, project_slot(project));
    while (owner > target->child && owner >= target->slots->n_bootstrap_shards) {
        owner = slot_map_find_split(target->slots, owner)->parent;
    }
    return owner == target->child;
}

static void set_readers_shard(struct list_node *readers, unsigned shard) {
    LIST_EACH(struct feed_reader, reader, readers, link) {
        reader->shard = shard;
    }
}

void feed_move_to_child(struct feed *feed, const struct slot_map *slots, unsigned child) {
    const struct split *split = slot_map_find_split(slots, child);
    const struct split_target target = {.slots = slots, .child = child};
    struct feed_shard *from = &feed->shards[split->parent];
    struct feed_shard *to = &feed->shards[child];
    uint64_t child_applied =
        to->applied; /* nonzero if the child existed before this node started */
    if (!feed_is_on(feed)) {
        return;
    }
    to->applied = from->applied < split->index ? from->applied : split->index;
    feed_history_move(&from->history, &to->history, to->applied, moves_to_child, &target);
    LIST_EACH_SAFE(struct feed_audience, audience, &from->audiences, link) {
        if (moves_to_child(&target,
                           slice_make(audience->project->name, audience->project->name_size))) {
            list_move(&to->audiences, &audience->link);
            set_readers_shard(&audience->live, child);
            set_readers_shard(&audience->behind, child);
        }
    }
    feed_restart(feed, child, child_applied);
}

uint64_t feed_export(const struct feed *feed, unsigned shard, uint64_t after, struct buffer *out) {
    return feed_history_export(&feed->shards[shard].history, after, out);
}

void feed_import(struct feed *feed, unsigned shard, uint64_t since, struct slice events,
                 uint64_t index, uint64_t now_ms) {
    ASSERT(feed_is_on(feed));
    if (index > feed_index(feed, shard)) {
        feed_restart(feed, shard, since < index ? since : index);
        add_events(&feed->shards[shard], events, index, now_ms);
    }
}

bool feed_has_readers(const struct feed *feed, unsigned shard) {
    return !list_empty(&feed->shards[shard].audiences);
}

void feed_drop_history(struct feed *feed, unsigned number) {
    struct feed_shard *shard = &feed->shards[number];
    ASSERT(!feed_has_readers(feed, number));
    feed_history_free(&shard->history);
    feed_history_init(&shard->history, feed->history_bytes);
    shard->applied = 0;
}

void feed_restart(struct feed *feed, unsigned number, uint64_t index) {
    if (!feed_is_on(feed)) {
        return;
    }
    struct feed_shard *shard = &feed->shards[number];
    if (index <= shard->applied) {
        return; /* a replica that rolled back on a full disk got a snapshot, but missed no event */
    }
    shard->applied = index;
    LIST_EACH_SAFE(struct feed_audience, audience, &shard->audiences, link) {
        audience->n_readers++; /* keeps the audience alive during the call */
        report_gap(audience, index);
        release_audience(shard, audience);
    }
    feed_history_restart(&shard->history, index);
}

void feed_set_stale(struct feed *feed, unsigned shard, bool is_stale) {
    feed->shards[shard].is_stale = is_stale;
}

bool feed_is_stale(const struct feed *feed, unsigned shard) {
    return feed_is_on(feed) && feed->shards[shard].is_stale;
}

bool feed_has_stale_readers(const struct feed *feed) {
    for (unsigned i = 0; feed_is_on(feed) && i < feed->n_shards; i++) {
        if (feed->shards[i].is_stale && feed_has_readers(feed, i)) {
            return true;
        }
    }
    return false;
}

uint64_t feed_index(const struct feed *feed, unsigned shard) {
    return feed->shards[shard].applied;
}

uint64_t feed_oldest_index(const struct feed *feed, unsigned shard, struct slice project) {
    return feed_history_oldest(&feed->shards[shard].history, project);
}

uint64_t feed_oldest_of_all(const struct feed *feed, unsigned shard) {
    return feed->shards[shard].history.dropped;
}

uint64_t feed_bytes(const struct feed *feed) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < feed->n_shards; i++) {
        bytes += feed->shards[i].history.bytes;
    }
    return bytes;
}
