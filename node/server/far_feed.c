/* The change feed of a shard that is far. While it has subscribers this node fills its own history
 * from that of the nearest replica, so that they are served, held up and resumed as everywhere. It
 * asks for what came behind its index, and the answer waits until there is something: so a lost
 * message, or another replica, only means the same question again.
 *
 *   FOLLOW  u64 question, u64 after
 *   EVENTS  the same, u64 since, u64 index (see feed_import()), u16 the newest shard and u64 the
 * index of the split that made it (0: none did), then the events, attached when they are large */
#include "node/router/forward.h"
#include "node/server/places.h"
#include "node/server/splits.h"

enum {
    ANSWER_MS = 500,        /* without events, a question is answered after this */
    PATIENCE_MS = 1500,     /* without an answer, or with none that gets on, another one is asked */
    GIVE_UP_MS = 10000,     /* then a replica of its own counts, with a gap */
    BIRTH_MS = 2000,        /* a shard that came from a split is waited for so long */
    LINGER_MS = 30000,      /* behind the last subscriber: who lost its connection comes back */
    ANSWER_BYTES = 32 << 20 /* more events than these are a gap */
};

void server_open_far_feed(struct server *server, unsigned shard) {
    list_init(&server->far_feeds[shard].waiting);
    server->far_feeds[shard].replica_index = server->shards[shard].state.applied_index;
}

/* --- splits ----------------------------------------------------------------------------------- */

static void hand_over_all(struct server *server) {
    while (server->splits.n_fed < server->n_shards) {
        feed_hand_over(server->feed, &server->slots, server->splits.n_fed++);
    }
}

/* The split whose subscribers are still with the parent; NULL: none. */
static const struct split *unfed_split(const struct server *server) {
    return server->splits.n_fed < server->n_shards
               ? slot_map_split(&server->slots, server->splits.n_fed)
               : NULL;
}

/* A replica of the parent here first tells them what happened before the split. Without one they
 * get that from the child's replicas, which have taken it over. */
void server_hand_over_feeds(struct server *server, uint64_t now_ms) {
    const struct split *split = unfed_split(server);
    unsigned child = server->splits.n_fed;
    if (split != NULL && (server_is_far(server, split->parent) || child + 1 < server->n_shards ||
                          feed_index(server->feed, split->parent) >= split->index ||
                          now_ms >= server->splits.changed_ms[child] + BIRTH_MS)) {
        hand_over_all(server);
    }
}

/* The shard's feed is about to go on up to this index. */
static void hand_over_before(struct server *server, unsigned shard, uint64_t index) {
    const struct split *split = unfed_split(server);
    if (split != NULL &&
        (shard >= server->splits.n_fed || server->splits.n_fed + 1 < server->n_shards ||
         (shard == split->parent && index > split->index))) {
        hand_over_all(server);
    }
}

/* New subscribers wait a moment. */
static bool is_coming(const struct server *server, unsigned shard) {
    bool is_young = shard >= server->config->shards &&
                    server_now(NULL) < server->splits.changed_ms[shard] + BIRTH_MS;
    return shard >= server->splits.n_fed || (is_young && !server_is_far(server, shard) &&
                                             !router_replica_is_whole(server->router, shard));
}

/* --- being followed --------------------------------------------------------------------------- */

static void answer(struct server *server, unsigned shard, const struct feed_asker *asker) {
    struct buffer header = {0};
    struct buffer events = {0};
    struct payload *attachment = NULL;
    struct peer_message message;
    uint64_t index = feed_index(server->feed, shard);
    uint64_t since = feed_export(server->feed, shard, asker->after, &events);
    if (events.size > ANSWER_BYTES) {
        events.size = 0;
        since = index;
    }
    buffer_put_u64(&header, asker->question);
    buffer_put_u64(&header, asker->after);
    buffer_put_u64(&header, since);
    buffer_put_u64(&header, index);
    const struct split *newest = slot_map_split(&server->slots, server->n_shards - 1);
    buffer_put_u16(&header, (uint16_t)(server->n_shards - 1));
    buffer_put_u64(&header, newest != NULL ? newest->index : 0);
    enum peer_priority priority =
        forward_put_body(PEER_MESSAGE_EVENTS, (uint16_t)shard, buffer_slice(&events), &header,
                         &attachment, &message);
    (void)peers_send(server->peers, asker->node, priority, &message);
    payload_unref(attachment);
    buffer_free(&events);
    buffer_free(&header);
}

static void answer_due(struct server *server, unsigned shard, uint64_t now_ms) {
    struct server_far_feed *far = &server->far_feeds[shard];
    for (unsigned i = far->n_askers; i-- > 0 && !server->closing;) {
        struct feed_asker *asker = &far->askers[i];
        if (asker->after < feed_index(server->feed, shard) ||
            now_ms >= asker->asked_ms + ANSWER_MS) {
            answer(server, shard, asker);
            *asker = far->askers[--far->n_askers];
        }
    }
}

static void take_question(struct server *server, unsigned shard, const struct feed_asker *asker) {
    struct server_far_feed *far = &server->far_feeds[shard];
    unsigned i = 0;
    while (i < far->n_askers && far->askers[i].node != asker->node) {
        i++;
    }
    if (i < LIMIT_NODES && feed_is_on(server->feed) &&
        router_replica_is_whole(server->router, shard)) {
        far->askers[i] = *asker;
        far->n_askers += i == far->n_askers ? 1 : 0;
        answer_due(server, shard, asker->asked_ms);
    }
}

/* --- this node's own replica ------------------------------------------------------------------ */

void server_feed_applied(struct server *server, unsigned shard, const struct shard_event *event) {
    struct server_far_feed *far = &server->far_feeds[shard];
    uint64_t now_ms = server_now(server);
    uint64_t before = event->job != NULL ? event->job->entries[0].index - 1 : event->index;
    far->replica_index = event->index;
    hand_over_before(server, shard, event->job != NULL ? event->index : event->index + 1);
    if (!far->is_following) {
        feed_restart(server->feed, shard, before);
    }
    uint64_t has = feed_index(server->feed, shard);
    if (event->job != NULL && before <= has && has < event->index) {
        feed_applied(server->feed, shard, &event->job->events, event->index, now_ms);
    }
    server_hand_over_feeds(server, now_ms);
    if (far->n_askers > 0) {
        answer_due(server, shard, now_ms);
    }
}

bool server_feed_is_far(void *data, unsigned shard) {
    const struct server *server = data;
    return feed_is_on(server->feed) &&
           (is_coming(server, shard) ||
            (server_is_far(server, shard) && !server->far_feeds[shard].is_current));
}

bool server_feed_is_served(void *data, unsigned shard) {
    const struct server *server = data;
    return server->started &&
           (server_is_far(server, shard) ? !server_feed_is_far(data, shard)
                                         : router_replica_is_whole(server->router, shard));
}

/* --- following -------------------------------------------------------------------------------- */

static void ask(struct server *server, unsigned shard, uint64_t now_ms) {
    struct server_far_feed *far = &server->far_feeds[shard];
    uint64_t source = router_replica(server->router, shard, far->skip);
    struct buffer header = {0};
    buffer_put_u64(&header, ++far->question);
    buffer_put_u64(&header, feed_index(server->feed, shard));
    const struct peer_message message = {
        .type = PEER_MESSAGE_FOLLOW, .group = (uint16_t)shard, .header = buffer_slice(&header)};
    bool is_sent = source != 0 && peers_send(server->peers, source, PEER_PRIORITY_NORMAL, &message);
    far->asked_ms = is_sent ? now_ms : 0;
    buffer_free(&header);
}

/* Without subscribers it begins with all that the replica has: somebody may want to resume. */
static void begin_following(struct server *server, unsigned shard, uint64_t now_ms) {
    struct server_far_feed *far = &server->far_feeds[shard];
    if (!feed_has_readers(server->feed, shard)) {
        feed_forget(server->feed, shard);
    }
    far->is_following = true;
    far->wanted_ms = now_ms;
    far->progress_ms = now_ms;
    far->skip = 0;
    ask(server, shard, now_ms);
}

/* Those that have waited until `until_ms`. */
static void let_pass(struct server *server, unsigned shard, uint64_t until_ms) {
    struct list_node *first;
    while ((first = list_first(&server->far_feeds[shard].waiting)) != NULL &&
           LIST_ENTRY(first, struct op, link)->deadline_ms <= until_ms) {
        list_remove(first);
        router_submit(server->router, LIST_ENTRY(first, struct op, link));
    }
}

static void end_following(struct server *server, unsigned shard) {
    struct server_far_feed *far = &server->far_feeds[shard];
    far->is_following = false;
    far->is_current = false;
    if (server_is_far(server, shard)) {
        feed_forget(server->feed, shard);
    }
    let_pass(server, shard, UINT64_MAX);
}

void server_await_feed(struct server *server, struct op *op) {
    struct server_far_feed *far = &server->far_feeds[op->shard];
    uint64_t now_ms = server_now(server);
    if (!server_feed_is_far(server, op->shard)) {
        router_submit(server->router, op);
        return;
    }
    op->deadline_ms = now_ms + server->config->request_timeout_ms;
    list_push(&far->waiting, &op->link);
    if (!far->is_following && !is_coming(server, op->shard)) {
        begin_following(server, op->shard, now_ms);
    }
}

void server_close_far_feeds(struct server *server) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        let_pass(server, i, UINT64_MAX);
    }
}

static void go_on_following(struct server *server, unsigned shard, uint64_t now_ms) {
    struct server_far_feed *far = &server->far_feeds[shard];
    if (far->asked_ms != 0 && now_ms >= far->asked_ms + PATIENCE_MS) {
        far->skip++;
        ask(server, shard, now_ms);
    } else if (far->asked_ms == 0) {
        ask(server, shard, now_ms);
    }
    let_pass(server, shard, now_ms);
}

static void update_feed(struct server *server, unsigned shard, uint64_t now_ms) {
    struct server_far_feed *far = &server->far_feeds[shard];
    bool is_far = server_is_far(server, shard);
    bool is_wanted = feed_has_readers(server->feed, shard) || !list_empty(&far->waiting);
    far->wanted_ms = is_wanted ? now_ms : far->wanted_ms;
    bool ends = is_far ? now_ms >= far->wanted_ms + LINGER_MS
                       : feed_index(server->feed, shard) >= far->replica_index ||
                             now_ms >= far->progress_ms + GIVE_UP_MS;
    if (far->is_following && ends) {
        end_following(server, shard);
    } else if (far->is_following) {
        go_on_following(server, shard, now_ms);
    } else if (is_far && is_wanted) {
        begin_following(server, shard, now_ms);
    }
    if (!far->is_following && !is_far) {
        feed_restart(server->feed, shard, far->replica_index);
        let_pass(server, shard, UINT64_MAX);
    }
    answer_due(server, shard, now_ms);
}

void server_update_far_feeds(struct server *server, uint64_t now_ms) {
    server_hand_over_feeds(server, now_ms);
    for (unsigned i = 1; i < server->n_shards && feed_is_on(server->feed); i++) {
        if (!is_coming(server, i)) {
            update_feed(server, i, now_ms);
        }
    }
}

/* A replica that is cut off from its leader answers, and has nothing new. */
static void note_progress(struct server *server, unsigned shard, uint64_t before, uint64_t now_ms) {
    struct server_far_feed *far = &server->far_feeds[shard];
    uint64_t index = feed_index(server->feed, shard);
    if (index > before || index >= server->places.leads[shard].commit) {
        far->progress_ms = now_ms;
    } else if (now_ms >= far->progress_ms + PATIENCE_MS) {
        far->skip++;
    }
}

static bool take_events(struct server *server, const struct peer_message *message,
                        struct reader *reader, const struct feed_asker *asked) {
    unsigned shard = message->group;
    struct server_far_feed *far = &server->far_feeds[shard];
    uint64_t before = feed_index(server->feed, shard);
    uint64_t since = reader_u64(reader);
    uint64_t index = reader_u64(reader);
    unsigned newest = reader_u16(reader);
    uint64_t split_index = reader_u64(reader);
    struct slice events;
    if (reader->failed || !forward_take_body(message, reader, &events) ||
        !machine_events_are_sound(events, index)) {
        return false;
    }
    if (!far->is_following || asked->after > before ||
        !server_learn_split(server, newest, split_index)) {
        return true;
    }
    hand_over_before(server, shard, index);
    feed_import(server->feed, shard, since, events, index, asked->asked_ms);
    note_progress(server, shard, before, asked->asked_ms);
    far->is_current = true;
    let_pass(server, shard, UINT64_MAX);
    if (asked->question == far->question || index > before) {
        ask(server, shard, asked->asked_ms);
    }
    return true;
}

bool server_receive_feed(struct server *server, uint64_t from, const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    struct feed_asker asker = {.node = from, .asked_ms = server_now(server)};
    asker.question = reader_u64(&reader);
    asker.after = reader_u64(&reader);
    if (message->type == PEER_MESSAGE_EVENTS) {
        return take_events(server, message, &reader, &asker);
    }
    if (reader_done(&reader) && server->started) {
        take_question(server, message->group, &asker);
    }
    return reader_done(&reader);
}
