#include "node/cluster/relay/relay.h"

#include "node/router/forward.h"
#include "os/clock.h"

/* FOLLOW: u64 sequence, u64 after.
 * EVENTS: the same, u64 since, u64 index (see feed_import()), u16 newest shard, u64 index of the
 * split that created it (or 0), and then the events, as an attachment if they are large. */
enum {
    LONG_POLL_MS = 500,             /* a poll is answered after this long, even without events */
    SWITCH_REPLICA_AFTER_MS = 1500, /* another replica is polled after this long without progress */
    LOCAL_TAKEOVER_AFTER_MS =
        10000,              /* a new local replica takes over after this long, leaving a gap */
    CHILD_WAIT_MS = 2000,   /* how long subscribers wait for the child of a split */
    LINGER_MS = 30000,      /* polling outlasts the last subscriber, which may reconnect */
    ANSWER_BYTES = 32 << 20 /* a larger answer is replaced by a gap */
};
static_assert(ANSWER_BYTES <= LIMIT_ENTRY_SIZE, "an answer fits in an attachment");

/* A feed becomes stale after 5 s by default, which is enough for an election with a split vote. */
enum { STALE_MS = 3000, STALE_ELECTION_TIMEOUTS = 4, STALE_CHECK_MS = 200 };

struct feed_poll {
    uint64_t node;
    uint64_t poll_sequence;
    uint64_t after;
    uint64_t polled_ms;
};

struct relay_shard {
    uint64_t replica_index; /* applied by the local replica */
    bool is_following;
    bool is_current;             /* an answer has arrived */
    struct list_node waiting;    /* operations that wait for that */
    uint64_t last_subscribed_ms; /* when there last were subscribers */
    uint64_t poll_sequence;      /* of the latest poll */
    uint64_t polled_ms;
    uint64_t progress_ms;      /* when the feed last advanced or was up to date */
    unsigned replicas_to_skip; /* see router_nearest_replica() */
    uint64_t checked_index;    /* of the feed, at the last check_staleness() */
    uint64_t
        alive_ms; /* when the feed last advanced or matched a leader's commit index; 0: never */
    unsigned n_polls;
    struct feed_poll polls[LIMIT_NODES]; /* from other nodes */
};

struct relay {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    struct splitter *splitter;
    struct router *router;
    struct feed *feed;
    unsigned n_shards_with_feed; /* the subscribers of later shards are still with the parents */
    uint64_t checked_ms;
    struct relay_shard states[LIMIT_SHARDS];
};

struct relay *relay_new(const struct local_node *local, struct shards *shards,
                        struct registry *registry, const struct locator *locator,
                        struct splitter *splitter, struct router *router, struct feed *feed) {
    struct relay *relay = mem_zalloc(1, sizeof *relay);
    relay->local = local;
    relay->shards = shards;
    relay->registry = registry;
    relay->locator = locator;
    relay->splitter = splitter;
    relay->router = router;
    relay->feed = feed;
    while (relay->n_shards_with_feed < shards_count(shards)) {
        relay_add_shard(relay, relay->n_shards_with_feed++);
    }
    return relay;
}

void relay_add_shard(struct relay *relay, unsigned shard) {
    list_init(&relay->states[shard].waiting);
    relay->states[shard].replica_index = shards_get(relay->shards, shard)->state.applied_index;
}

void relay_on_replica_deleted(struct relay *relay, unsigned shard) {
    relay->states[shard].replica_index = 0;
}

static bool is_served_elsewhere(const struct relay *relay, unsigned shard) {
    return locator_is_remote(relay->locator, shard) ||
           shard_is_bypassed(shards_get(relay->shards, shard));
}

static void split_all_feeds(struct relay *relay) {
    while (relay->n_shards_with_feed < shards_count(relay->shards)) {
        feed_move_to_child(relay->feed, shards_slots(relay->shards), relay->n_shards_with_feed++);
    }
}

/* Returns the split whose subscribers are still with the parent, or NULL. */
static const struct split *pending_feed_split(const struct relay *relay) {
    return relay->n_shards_with_feed < shards_count(relay->shards)
               ? slot_map_find_split(shards_slots(relay->shards), relay->n_shards_with_feed)
               : NULL;
}

/* A local replica of the parent first delivers the events from before the split. Without one,
 * subscribers get those events from the child's replicas, which inherit them. */
static void split_feeds_if_due(struct relay *relay, uint64_t now_ms) {
    const struct split *split = pending_feed_split(relay);
    unsigned child = relay->n_shards_with_feed;
    if (split != NULL &&
        (is_served_elsewhere(relay, split->parent) || child + 1 < shards_count(relay->shards) ||
         feed_index(relay->feed, split->parent) >= split->index ||
         now_ms >= splitter_split_ms(relay->splitter, child) + CHILD_WAIT_MS)) {
        split_all_feeds(relay);
    }
}

/* Called before the shard's feed advances to `index`. */
static void split_feeds_before_index(struct relay *relay, unsigned shard, uint64_t index) {
    const struct split *split = pending_feed_split(relay);
    if (split != NULL && (shard >= relay->n_shards_with_feed ||
                          relay->n_shards_with_feed + 1 < shards_count(relay->shards) ||
                          (shard == split->parent && index > split->index))) {
        split_all_feeds(relay);
    }
}

/* New subscribers wait while this is true. */
static bool is_being_created(const struct relay *relay, unsigned shard) {
    bool is_young =
        shard >= relay->local->config->shards &&
        clock_monotonic_ms() < splitter_split_ms(relay->splitter, shard) + CHILD_WAIT_MS;
    return shard >= relay->n_shards_with_feed ||
           (is_young && !is_served_elsewhere(relay, shard) &&
            !router_replica_is_readable(relay->router, shard));
}

/* --- serving a local replica's events --------------------------------------------------------- */

static void answer_poll(struct relay *relay, unsigned shard, const struct feed_poll *poll) {
    struct buffer header = {0};
    struct buffer events = {0};
    struct payload *attachment = NULL;
    struct peer_message message;
    uint64_t index = feed_index(relay->feed, shard);
    uint64_t since = feed_export(relay->feed, shard, poll->after, &events);
    if (events.size > ANSWER_BYTES) {
        events.size = 0;
        since = index;
    }
    buffer_put_u64(&header, poll->poll_sequence);
    buffer_put_u64(&header, poll->after);
    buffer_put_u64(&header, since);
    buffer_put_u64(&header, index);
    const struct split *newest =
        slot_map_find_split(shards_slots(relay->shards), shards_count(relay->shards) - 1);
    buffer_put_u16(&header, (uint16_t)(shards_count(relay->shards) - 1));
    buffer_put_u64(&header, newest != NULL ? newest->index : 0);
    enum peer_priority priority =
        forward_put_body(PEER_MESSAGE_EVENTS, (uint16_t)shard, buffer_slice(&events), &header,
                         &attachment, &message);
    (void)peers_send(registry_peers(relay->registry), poll->node, priority, &message);
    payload_unref(attachment);
    buffer_free(&events);
    buffer_free(&header);
}

static void answer_due_polls(struct relay *relay, unsigned shard, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    for (unsigned i = state->n_polls; i-- > 0 && !relay->local->is_closing;) {
        struct feed_poll *poll = &state->polls[i];
        if (poll->after < feed_index(relay->feed, shard) ||
            now_ms >= poll->polled_ms + LONG_POLL_MS) {
            answer_poll(relay, shard, poll);
            *poll = state->polls[--state->n_polls];
        }
    }
}

static void receive_poll(struct relay *relay, unsigned shard, const struct feed_poll *poll) {
    struct relay_shard *state = &relay->states[shard];
    unsigned i = 0;
    while (i < state->n_polls && state->polls[i].node != poll->node) {
        i++;
    }
    if (i < LIMIT_NODES && feed_is_on(relay->feed) &&
        router_replica_is_readable(relay->router, shard)) {
        state->polls[i] = *poll;
        state->n_polls += i == state->n_polls ? 1 : 0;
        answer_due_polls(relay, shard, poll->polled_ms);
    }
}

void relay_on_applied(struct relay *relay, unsigned shard, const struct shard_event *event) {
    struct relay_shard *state = &relay->states[shard];
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t before = event->job != NULL ? event->job->apply.entries[0].index - 1 : event->index;
    state->replica_index = event->index;
    split_feeds_before_index(relay, shard, event->job != NULL ? event->index : event->index + 1);
    if (!state->is_following) {
        feed_restart(relay->feed, shard, before);
    }
    uint64_t has = feed_index(relay->feed, shard);
    if (event->job != NULL && before <= has && has < event->index) {
        feed_add_applied_events(relay->feed, shard, &event->job->applied.events, event->index,
                                now_ms);
    }
    split_feeds_if_due(relay, now_ms);
    if (state->n_polls > 0) {
        answer_due_polls(relay, shard, now_ms);
    }
}

bool relay_must_wait(const struct relay *relay, unsigned shard) {
    return feed_is_on(relay->feed) &&
           (is_being_created(relay, shard) ||
            (is_served_elsewhere(relay, shard) && !relay->states[shard].is_current));
}

bool relay_is_serving(const struct relay *relay, unsigned shard) {
    return relay->local->is_started &&
           (is_served_elsewhere(relay, shard) ? !relay_must_wait(relay, shard)
                                              : router_replica_is_readable(relay->router, shard));
}

/* --- following a remote replica --------------------------------------------------------------- */

static void send_poll(struct relay *relay, unsigned shard, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    uint64_t source = router_nearest_replica(relay->router, shard, state->replicas_to_skip);
    struct buffer header = {0};
    buffer_put_u64(&header, ++state->poll_sequence);
    buffer_put_u64(&header, feed_index(relay->feed, shard));
    const struct peer_message message = {
        .type = PEER_MESSAGE_FOLLOW, .group = (uint16_t)shard, .header = buffer_slice(&header)};
    bool is_sent = source != 0 && peers_send(registry_peers(relay->registry), source,
                                             PEER_PRIORITY_NORMAL, &message);
    state->polled_ms = is_sent ? now_ms : 0;
    buffer_free(&header);
}

/* Without subscribers, the feed starts with the replica's whole history, so clients can resume. */
static void begin_following(struct relay *relay, unsigned shard, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    if (!feed_has_readers(relay->feed, shard)) {
        feed_drop_history(relay->feed, shard);
    }
    state->is_following = true;
    state->last_subscribed_ms = now_ms;
    state->progress_ms = now_ms;
    state->replicas_to_skip = 0;
    send_poll(relay, shard, now_ms);
}

/* Submits the operations whose deadline is `until_ms` or earlier. */
static void submit_waiting(struct relay *relay, unsigned shard, uint64_t until_ms) {
    struct list_node *first;
    while ((first = list_first(&relay->states[shard].waiting)) != NULL &&
           LIST_ENTRY(first, struct op, link)->deadline_ms <= until_ms) {
        list_remove(first);
        router_submit(relay->router, LIST_ENTRY(first, struct op, link));
    }
}

static void end_following(struct relay *relay, unsigned shard) {
    struct relay_shard *state = &relay->states[shard];
    state->is_following = false;
    state->is_current = false;
    if (is_served_elsewhere(relay, shard)) {
        feed_drop_history(relay->feed, shard);
    }
    submit_waiting(relay, shard, UINT64_MAX);
}

void relay_submit(struct relay *relay, struct op *op) {
    struct relay_shard *state = &relay->states[op->shard];
    uint64_t now_ms = clock_monotonic_ms();
    if (!relay_must_wait(relay, op->shard)) {
        router_submit(relay->router, op);
        return;
    }
    op->deadline_ms = now_ms + relay->local->config->request_timeout_ms;
    list_push(&state->waiting, &op->link);
    if (!state->is_following && !is_being_created(relay, op->shard)) {
        begin_following(relay, op->shard, now_ms);
    }
}

void relay_close(struct relay *relay) {
    for (unsigned i = 0; i < shards_count(relay->shards); i++) {
        submit_waiting(relay, i, UINT64_MAX);
    }
}

static void keep_following(struct relay *relay, unsigned shard, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    if (state->polled_ms != 0 && now_ms >= state->polled_ms + SWITCH_REPLICA_AFTER_MS) {
        state->replicas_to_skip++;
        send_poll(relay, shard, now_ms);
    } else if (state->polled_ms == 0) {
        send_poll(relay, shard, now_ms);
    }
    submit_waiting(relay, shard, now_ms);
}

static void update_feed(struct relay *relay, unsigned shard, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    bool is_remote = is_served_elsewhere(relay, shard);
    bool is_wanted = feed_has_readers(relay->feed, shard) || !list_empty(&state->waiting);
    state->last_subscribed_ms = is_wanted ? now_ms : state->last_subscribed_ms;
    bool ends = is_remote ? now_ms >= state->last_subscribed_ms + LINGER_MS
                          : feed_index(relay->feed, shard) >= state->replica_index ||
                                now_ms >= state->progress_ms + LOCAL_TAKEOVER_AFTER_MS;
    if (state->is_following && ends) {
        end_following(relay, shard);
    } else if (state->is_following) {
        keep_following(relay, shard, now_ms);
    } else if (is_remote && is_wanted) {
        begin_following(relay, shard, now_ms);
    }
    if (!state->is_following && !is_remote) {
        feed_restart(relay->feed, shard, state->replica_index);
        submit_waiting(relay, shard, UINT64_MAX);
    }
    answer_due_polls(relay, shard, now_ms);
}

/* Returns the latest commit index that a leader has reported, and when. All zero if unknown. */
static struct group_contact leader_contact(const struct relay *relay, unsigned shard) {
    struct group_contact contact;
    if (locator_is_remote(relay->locator, shard)) {
        const struct announcement *latest = locator_announcement(relay->locator, shard);
        return (struct group_contact){.at_ms = latest->heard_ms, .commit = latest->commit};
    }
    return group_contact(shards_group(relay->shards, shard), &contact) ? contact
                                                                       : (struct group_contact){0};
}

/* Contact alone is not enough: a replica with a full or stalled disk hears its leader but applies
 * nothing. A feed that lags but advances is not stale. */
static void check_staleness(struct relay *relay, unsigned shard, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    struct group_contact contact = leader_contact(relay, shard);
    uint64_t index = feed_index(relay->feed, shard);
    bool is_unused = is_served_elsewhere(relay, shard) && !state->is_following;
    if (index > state->checked_index) {
        state->alive_ms = now_ms;
    } else if ((is_unused || index >= contact.commit) && contact.at_ms > state->alive_ms) {
        state->alive_ms = contact.at_ms;
    }
    state->checked_index = index;
    uint64_t limit_ms = STALE_MS + STALE_ELECTION_TIMEOUTS * relay->local->config->election_ms;
    feed_set_stale(relay->feed, shard,
                   state->alive_ms != 0 && now_ms >= state->alive_ms + limit_ms);
}

void relay_update(struct relay *relay, uint64_t now_ms) {
    bool is_check_due = now_ms >= relay->checked_ms + STALE_CHECK_MS;
    relay->checked_ms = is_check_due ? now_ms : relay->checked_ms;
    split_feeds_if_due(relay, now_ms);
    for (unsigned i = 0; i < shards_count(relay->shards) && feed_is_on(relay->feed); i++) {
        if (!is_being_created(relay, i)) {
            update_feed(relay, i, now_ms);
        }
        /* A stale feed accepts subscribers again as soon as possible. */
        if (is_check_due || feed_is_stale(relay->feed, i)) {
            check_staleness(relay, i, now_ms);
        }
    }
}

/* A replica that is cut off from its leader still answers, but has no new events. */
static void note_progress(struct relay *relay, unsigned shard, uint64_t before, uint64_t now_ms) {
    struct relay_shard *state = &relay->states[shard];
    uint64_t index = feed_index(relay->feed, shard);
    if (index > before || index >= locator_announcement(relay->locator, shard)->commit) {
        state->progress_ms = now_ms;
    } else if (now_ms >= state->progress_ms + SWITCH_REPLICA_AFTER_MS) {
        state->replicas_to_skip++;
    }
}

static bool receive_events(struct relay *relay, const struct peer_message *message,
                           struct reader *reader, const struct feed_poll *asked) {
    unsigned shard = message->group;
    struct relay_shard *state = &relay->states[shard];
    uint64_t before = feed_index(relay->feed, shard);
    uint64_t since = reader_u64(reader);
    uint64_t index = reader_u64(reader);
    unsigned newest = reader_u16(reader);
    uint64_t split_index = reader_u64(reader);
    struct slice events;
    if (reader->failed || !forward_take_body(message, reader, &events) ||
        !machine_events_are_valid(events, index)) {
        return false;
    }
    if (!state->is_following || asked->after > before ||
        !splitter_record_split(relay->splitter, newest, split_index)) {
        return true;
    }
    /* A replica that knows of a split may have moved the child's events out of the parent's feed,
     * including those from before the split. The child's subscribers must not advance past them. */
    split_feeds_before_index(relay, shard,
                             newest >= relay->n_shards_with_feed ? UINT64_MAX : index);
    feed_import(relay->feed, shard, since, events, index, asked->polled_ms);
    note_progress(relay, shard, before, asked->polled_ms);
    state->is_current = true;
    submit_waiting(relay, shard, UINT64_MAX);
    if (asked->poll_sequence == state->poll_sequence || index > before) {
        send_poll(relay, shard, asked->polled_ms);
    }
    return true;
}

bool relay_receive(struct relay *relay, uint64_t from, const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    struct feed_poll poll = {.node = from, .polled_ms = clock_monotonic_ms()};
    poll.poll_sequence = reader_u64(&reader);
    poll.after = reader_u64(&reader);
    if (message->type == PEER_MESSAGE_EVENTS) {
        return receive_events(relay, message, &reader, &poll);
    }
    if (reader_done(&reader) && relay->local->is_started) {
        receive_poll(relay, message->group, &poll);
    }
    return reader_done(&reader);
}
