#include "base/assert.h"
#include "base/glob.h"
#include "base/mem.h"
#include "node/machine/codec/incarnation.h"
#include "node/machine/codec/project_name.h"
#include "node/sessions/call.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/pubsub/project_read.h"
#include "node/sessions/pubsub/subscriptions_internal.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/memory.h"

/* One subscription to a channel or pattern. */
struct name {
    struct trie_member by_name;
    struct trie_member by_prefix; /* patterns only */
    /* Of a subscriber's patterns with the same literal prefix, only the first has an interest. */
    struct feed_interest interest;
    struct channel *channel;
    uint64_t barrier;         /* see SUBSCRIPTIONS_NO_BARRIER */
    uint64_t start;           /* the barrier that SUBSCRIBE itself has obtained, or 0 */
    uint64_t confirmation;    /* subscriptions->n_confirmations when the name was added */
    struct list_node waiting; /* in subscriber->unrequested or ->requested, if it has no barrier */
};

/* The number of subscribers that one subscriptions_run() lets catch up. */
enum { CATCH_UPS_PER_RUN = 8 };

/* The memory of a name apart from the tries: its struct name and struct channel. */
enum { NAME_OVERHEAD = 224 };

struct subscriptions *subscriptions_of(struct session *session) {
    if (session->subscriptions == NULL) {
        session->subscriptions = mem_zalloc(1, sizeof *session->subscriptions);
        list_init(&session->subscriptions->subscribers);
    }
    return session->subscriptions;
}

/* --- pushes ----------------------------------------------------------------------------------- */

bool subscriptions_may_push(const struct session *session) {
    size_t limit = session->host->limits.max_output;
    limit = limit < SUBSCRIPTIONS_UNSENT_BYTES ? limit : SUBSCRIPTIONS_UNSENT_BYTES;
    return session->replies.unsent + session->replies.queued < limit;
}

/* Delivery costs the product of events, subscribers and patterns. Once all sessions together have
 * used WORK_PER_ITERATION, each gets only BUSY_WORK_PER_SESSION. The unit is that of
 * glob_match_bounded(). */
enum { BYTES_PER_WORK = 4, WORK_PER_ITERATION = 4 << 20, BUSY_WORK_PER_SESSION = 1024 };

static void count_work(struct session *session, uint64_t work) {
    session->subscriptions->work += work;
    session->host->iteration_feed_work += work;
}

bool subscriptions_have_budget(struct session *session) {
    struct subscriptions *subscriptions = subscriptions_of(session);
    if (subscriptions->turn != session->host->turn) {
        subscriptions->turn = session->host->turn;
        subscriptions->work = 0;
    }
    if (session->host->iteration_feed_work >= WORK_PER_ITERATION &&
        subscriptions->work >= BUSY_WORK_PER_SESSION) {
        session_notify(session);
        return false;
    }
    count_work(session, CHANNEL_COMPARISON_WORK);
    return true;
}

/* `pattern` is used only for CHANNEL_PATTERN. */
static void push_message(struct session *session, enum channel_kind kind, struct slice pattern,
                         struct slice channel, struct slice message) {
    /* These headers are encoded in advance because every subscriber gets a copy. */
    static const char *const headers[CHANNEL_KINDS][2] = {
        [CHANNEL_PLAIN] = {"*3\r\n$7\r\nmessage\r\n", ">3\r\n$7\r\nmessage\r\n"},
        [CHANNEL_PATTERN] = {"*4\r\n$8\r\npmessage\r\n", ">4\r\n$8\r\npmessage\r\n"},
        [CHANNEL_SHARDED] = {"*3\r\n$8\r\nsmessage\r\n", ">3\r\n$8\r\nsmessage\r\n"}};
    struct buffer *out = session_begin_push(session);
    buffer_put_text(out, headers[kind][session->version == 3]);
    if (kind == CHANNEL_PATTERN) {
        resp_write_bulk(out, pattern);
    }
    resp_write_bulk(out, channel);
    resp_write_bulk(out, message);
    session_end_push(session);
}

static bool has_token(uint64_t token) {
    return token != COMMAND_TOKEN_OPEN && token != COMMAND_TOKEN_SERVICE;
}

/* --- channels and patterns -------------------------------------------------------------------- */

static void take_charge(struct session *session, struct charge *charge, uint64_t project_key,
                        size_t bytes) {
    ASSERT(charge->bytes == 0);
    *charge = (struct charge){project_key, bytes};
    session_memory_charge(session, project_key, MEMORY_SUBSCRIPTIONS, (int64_t)bytes);
}

static void release_charge(struct session *session, struct charge *charge) {
    session_memory_charge(session, charge->project_key, MEMORY_SUBSCRIPTIONS,
                          -(int64_t)charge->bytes);
    *charge = (struct charge){0};
}

/* Every subscriber gets its own copy of a message, so the copies of a large one count toward the
 * project's share of memory. Such a copy fills the output, so a session has at most one. */
static bool charge_message(struct subscriber *subscriber, size_t size) {
    struct session *session = subscriber->session;
    if (size < SUBSCRIPTIONS_UNSENT_BYTES || subscriber->project_key == 0) {
        return true;
    }
    release_charge(session, &session->subscriptions->message);
    if (!project_limits_may_subscribe(session->host->projects, subscriber->project_key)) {
        subscriber->is_throttled = true;
        session->host->subscribers_need_tick = true;
        return false;
    }
    take_charge(session, &session->subscriptions->message, subscriber->project_key, size);
    return true;
}

static struct name *find_name(const struct subscriber *subscriber, enum channel_kind kind,
                              struct slice text) {
    return TRIE_OWNER(trie_find(&subscriber->names[kind], text), struct name, by_name);
}

static struct name *first_pattern(const struct trie_node *prefix) {
    return TRIE_OWNER(prefix, struct name, by_prefix);
}

/* Returns the next pattern whose literal prefix is the same or shorter, or NULL. */
static const struct name *pattern_after(const struct name *pattern) {
    const struct trie_member *member = &pattern->by_prefix;
    return member->link.next != &member->node->members
               ? LIST_ENTRY(member->link.next, struct name, by_prefix.link)
               : first_pattern(trie_shorter_prefix(member->node));
}

/* Pushes a message for one matching subscription. Returns false if it has to wait. */
static bool deliver(struct subscriber *subscriber, const struct machine_event *event,
                    enum channel_kind kind, const struct name *name, struct slice channel,
                    struct slice text) {
    bool is_published = machine_event_is_message(event);
    if (event->index <= (is_published ? name->barrier : name->start)) {
        return true;
    }
    if (name->confirmation == subscriber->session->subscriptions->n_confirmations) {
        subscriber->is_throttled = true;
        return false;
    }
    if (!subscriptions_may_push(subscriber->session) || !charge_message(subscriber, text.size)) {
        return false;
    }
    push_message(subscriber->session, kind, name->by_name.node->name, channel, text);
    meters_add(subscriber->session->host->meters, event->project, event->index, USAGE_BYTES_SENT,
               channel.size + text.size);
    count_work(subscriber->session, text.size / BYTES_PER_WORK);
    subscriber->has_messages = subscriber->has_messages || is_published;
    return true;
}

/* Pushes the message once for each matching subscription. Returns false if some have to wait. */
static bool deliver_message(struct subscriber *subscriber, const struct machine_event *event,
                            const struct feed_message *message) {
    struct session *session = subscriber->session;
    struct slice channel =
        feed_topic_channel(message->topic, event->database, &session->subscriptions->channel);
    if (!subscriber->is_channel_done) {
        enum channel_kind kind =
            message->topic.space == FEED_SHARDED_CHANNELS ? CHANNEL_SHARDED : CHANNEL_PLAIN;
        const struct name *name = find_name(subscriber, kind, channel);
        count_work(session, channel.size);
        if (name != NULL && !deliver(subscriber, event, kind, name, channel, message->text)) {
            return false;
        }
        if (kind == CHANNEL_SHARDED) {
            return true;
        }
        subscriber->is_channel_done = true;
        subscriber->next_pattern =
            first_pattern(trie_longest_prefix(&subscriber->prefixes, channel));
    }
    const struct name *pattern;
    while ((pattern = subscriber->next_pattern) != NULL) {
        uint64_t steps = 0;
        if (!subscriptions_have_budget(session)) {
            return false;
        }
        bool matches = glob_match_bounded(pattern->by_name.node->name, channel, &steps);
        count_work(session, steps);
        if (matches &&
            !deliver(subscriber, event, CHANNEL_PATTERN, pattern, channel, message->text)) {
            return false;
        }
        subscriber->next_pattern = pattern_after(pattern);
    }
    subscriber->is_channel_done = false;
    return true;
}

static bool subscriber_on_event(void *data, const struct machine_event *event) {
    struct subscriber *subscriber = data;
    struct session *session = subscriber->session;
    bool is_revocation = event->kind == MACHINE_EVENT_REVOKED;
    subscriber->delivered_index = event->index - 1;
    /* The error for a revocation must be the last reply, so it waits for the confirmation. */
    if (subscriber->grant.is_unverified ||
        (is_revocation && session->subscriptions->is_first_unconfirmed)) {
        subscriber->is_throttled = true;
        return false;
    }
    if (is_revocation) {
        grant_on_revocation(&subscriber->grant, event);
        return true;
    }
    if (session->closing || event->index <= subscriber->start ||
        !incarnation_includes(subscriber->grant.incarnation, event->index)) {
        return true;
    }
    struct feed_message messages[FEED_MESSAGES_MAX];
    unsigned n = feed_event_messages(event, messages);
    for (; subscriber->n_delivered < n; subscriber->n_delivered++) {
        if (!deliver_message(subscriber, event, &messages[subscriber->n_delivered])) {
            return false;
        }
    }
    subscriber->n_delivered = 0;
    return true;
}

static void subscriber_on_settled(void *data, uint64_t index) {
    (void)data;
    (void)index;
}

static void subscriber_on_lost(void *data, enum feed_loss loss, uint64_t index) {
    struct subscriber *subscriber = data;
    (void)index;
    subscriber->n_delivered = 0; /* the partly delivered event will not be resumed */
    subscriber->is_channel_done = false;
    subscriber->next_pattern = NULL;
    if (loss == FEED_TOO_SLOW) {
        session_drop(subscriber->session,
                     "the client does not read its messages fast enough: undelivered events were "
                     "discarded from the change feed's history (feed_history)");
    } else if (has_token(subscriber->grant.token)) {
        grant_end(&subscriber->grant, "NOAUTH",
                  "the subscription ended because this replica skipped log entries and cannot "
                  "tell whether the token was revoked; connect again");
    } else if (subscriber->has_messages) {
        /* Redis clients expect to lose messages only together with their connection. */
        session_drop(subscriber->session, "the subscriber may have missed messages, because this "
                                          "node's change feed skipped log entries");
    }
}

static bool subscriber_has_budget(void *data) {
    const struct subscriber *subscriber = data;
    return subscriptions_have_budget(subscriber->session);
}

static const struct feed_listener subscriber_listener = {
    subscriber_on_event,
    subscriber_on_settled,
    subscriber_on_lost,
    subscriber_has_budget,
};

static struct subscriber *find_subscriber(struct subscriptions *subscriptions,
                                          struct slice project) {
    LIST_EACH(struct subscriber, subscriber, &subscriptions->subscribers, link) {
        if (slice_equal(buffer_slice(&subscriber->project), project)) {
            return subscriber;
        }
    }
    return NULL;
}

/* Returns false if the history does not reach back to `since`. */
static bool open_subscriber(struct subscriber *subscriber, uint64_t since) {
    const struct session *session = subscriber->session;
    struct feed *feed = session->host->port.feed;
    struct slice project = session_project(session);
    uint64_t index = subscriptions_feed_index(session);
    uint64_t incarnation = subscriber->grant.incarnation;
    subscriber->start = index > incarnation ? index : incarnation;
    if (!feed_is_on(feed)) {
        return true;
    }
    if (since != SUBSCRIPTIONS_NOW) {
        return feed_reader_open_from(feed, &subscriber->reader, session_shard(session), project,
                                     since);
    }
    (void)feed_reader_open(feed, &subscriber->reader, session_shard(session), project);
    return true;
}

static void charge_subscriber(struct subscriber *subscriber, size_t bytes) {
    subscriber->charged_bytes += bytes;
    session_memory_charge(subscriber->session, subscriber->project_key, MEMORY_SUBSCRIPTIONS,
                          (int64_t)bytes);
}

static void refund_subscriber(struct subscriber *subscriber, size_t bytes) {
    subscriber->charged_bytes -= bytes;
    session_memory_charge(subscriber->session, subscriber->project_key, MEMORY_SUBSCRIPTIONS,
                          -(int64_t)bytes);
}

static struct subscriber *new_subscriber(struct session *session) {
    struct subscriber *subscriber = mem_zalloc(1, sizeof *subscriber);
    subscriber->session = session;
    subscriber->reader.listener = &subscriber_listener;
    subscriber->reader.data = subscriber;
    subscriber->reader.may_skip = true;
    subscriber->created_ms = session_host_now_ms(session->host);
    list_init(&subscriber->requested);
    list_init(&subscriber->unrequested);
    buffer_append_slice(&subscriber->project, session_project(session));
    subscriber->project_key = session->usage.project_key;
    charge_subscriber(subscriber, sizeof *subscriber + subscriber->project.size);
    list_push(&session->subscriptions->subscribers, &subscriber->link);
    return subscriber;
}

/* The subscriber, the channel index and the feed each store the name. The first two also store a
 * pattern's literal prefix. */
static size_t name_cost(enum channel_kind kind, size_t size) {
    return NAME_OVERHEAD + (kind == CHANNEL_PATTERN ? 5 : 3) * trie_cost(size);
}

static void register_prefix(struct subscriber *subscriber, const struct trie_node *prefix) {
    feed_interest_add(&subscriber->reader, &first_pattern(prefix)->interest,
                      feed_channel_topic(CHANNEL_PATTERN, prefix->name), true);
}

static void index_pattern(struct subscriber *subscriber, struct name *pattern) {
    struct slice prefix = glob_literal_prefix(pattern->by_name.node->name);
    trie_add(&subscriber->prefixes, prefix, &pattern->by_prefix);
    register_prefix(subscriber, pattern->by_prefix.node);
    if (feed_prefix_covers_all_keys(prefix) && subscriber->n_all_keys_patterns++ == 0) {
        feed_interest_add(&subscriber->reader, &subscriber->all_keys,
                          (struct feed_topic){.space = FEED_KEYS}, true);
    }
}

static void unindex_pattern(struct subscriber *subscriber, struct name *pattern) {
    const struct trie_node *prefix = pattern->by_prefix.node;
    bool is_shared = prefix->n_members > 1;
    if (subscriber->next_pattern == pattern) {
        subscriber->next_pattern = pattern_after(pattern);
    }
    if (feed_prefix_covers_all_keys(prefix->name) && --subscriber->n_all_keys_patterns == 0) {
        feed_interest_remove(&subscriber->all_keys);
    }
    trie_remove(&subscriber->prefixes, &pattern->by_prefix);
    if (is_shared) {
        register_prefix(subscriber, prefix);
    }
}

static void add_name(struct subscriber *subscriber, enum channel_kind kind, struct slice text,
                     uint64_t barrier) {
    struct session *session = subscriber->session;
    struct name *name = mem_zalloc(1, sizeof *name);
    name->channel = channel_index_join(&session->host->channels, buffer_slice(&subscriber->project),
                                       kind, text, subscriber->start + 1);
    name->barrier = barrier;
    name->start = barrier != SUBSCRIPTIONS_NO_BARRIER ? barrier : 0;
    name->confirmation = session->subscriptions->n_confirmations;
    list_init(&name->waiting);
    if (barrier == SUBSCRIPTIONS_NO_BARRIER) {
        list_push(&subscriber->unrequested, &name->waiting);
        session->host->subscribers_need_tick = true;
    }
    trie_add(&subscriber->names[kind], text, &name->by_name);
    if (kind == CHANNEL_PATTERN) {
        index_pattern(subscriber, name);
    } else {
        feed_interest_add(&subscriber->reader, &name->interest, feed_channel_topic(kind, text),
                          false);
    }
    subscriber->n_names++;
    session->subscriptions->count[kind]++;
    session->subscriptions->bytes += text.size;
    charge_subscriber(subscriber, name_cost(kind, text.size));
}

static void remove_name(struct subscriber *subscriber, enum channel_kind kind, struct name *name) {
    struct session *session = subscriber->session;
    size_t size = name->by_name.node->name.size;
    if (kind == CHANNEL_PATTERN) {
        unindex_pattern(subscriber, name);
    }
    feed_interest_remove(&name->interest);
    trie_remove(&subscriber->names[kind], &name->by_name);
    list_remove(&name->waiting);
    channel_index_leave(&session->host->channels, name->channel);
    mem_free(name);
    subscriber->n_names--;
    session->subscriptions->count[kind]--;
    session->subscriptions->bytes -= size;
    refund_subscriber(subscriber, name_cost(kind, size));
}

static void free_subscriber(struct subscriber *subscriber) {
    for (enum channel_kind kind = CHANNEL_PLAIN; kind < CHANNEL_KINDS; kind++) {
        const struct trie_node *first;
        while ((first = trie_first(&subscriber->names[kind])) != NULL) {
            remove_name(subscriber, kind, TRIE_OWNER(first, struct name, by_name));
        }
    }
    refund_subscriber(subscriber, subscriber->charged_bytes);
    feed_reader_close(&subscriber->reader);
    list_remove(&subscriber->link);
    buffer_free(&subscriber->project);
    grant_free(&subscriber->grant);
    if (subscriber->barrier_read != NULL) {
        subscriber->barrier_read->data = NULL;
    }
    mem_free(subscriber);
}

bool subscriptions_reserve(struct session *session, enum channel_kind kind,
                           const struct slice *names, unsigned n) {
    struct subscriptions *subscriptions = subscriptions_of(session);
    const struct subscriber *subscriber = find_subscriber(subscriptions, session_project(session));
    unsigned count = subscriptions->count[CHANNEL_PLAIN] + subscriptions->count[CHANNEL_PATTERN] +
                     subscriptions->count[CHANNEL_SHARDED];
    size_t bytes = subscriptions->bytes;
    size_t cost = 0;
    for (unsigned i = 0; i < n; i++) {
        bool is_new = subscriber == NULL || find_name(subscriber, kind, names[i]) == NULL;
        count += is_new;
        bytes += is_new ? names[i].size : 0;
        cost += is_new ? name_cost(kind, names[i].size) : names[i].size;
    }
    if (count > SUBSCRIPTIONS_MAX || bytes > SUBSCRIPTIONS_BYTES) {
        return false;
    }
    take_charge(session, &subscriptions->reservation, session->usage.project_key, cost);
    return true;
}

void subscriptions_end_reservation(struct session *session) {
    if (session->subscriptions != NULL) {
        release_charge(session, &session->subscriptions->reservation);
    }
}

bool subscriptions_are_stale(const struct session *session) {
    return feed_is_stale(session->host->port.feed, session_shard(session));
}

void subscriptions_drop_stale(struct session *session) {
    session_drop(session, "the subscriber may miss events, because this node's change feed is not "
                          "receiving updates from the shard's leader");
}

bool subscriptions_are_served(const struct session *session) {
    const struct session_port *port = &session->host->port;
    return port->replica_is_readable == NULL ||
           port->replica_is_readable(port->data, session_shard(session));
}

bool subscriptions_feed_is_remote(const struct session *session) {
    const struct session_port *port = &session->host->port;
    return port->feed_is_remote != NULL && port->feed_is_remote(port->data, session_shard(session));
}

uint64_t subscriptions_feed_index(const struct session *session) {
    const struct feed *feed = session->host->port.feed;
    return feed_is_on(feed) ? feed_index(feed, session_shard(session)) : 0;
}

bool subscriptions_need_barrier(const struct session *session) {
    return feed_is_on(session->host->port.feed);
}

static void on_barrier_read(struct op *op, struct result *result) {
    struct subscriber *subscriber = op->data;
    if (subscriber != NULL) {
        subscriber->barrier_read = NULL;
        if (result->kind == RESULT_ERROR) {
            list_splice_tail(&subscriber->unrequested, &subscriber->requested);
            subscriber->session->host->subscribers_need_tick = true;
        }
        LIST_DRAIN(struct name, name, &subscriber->requested, waiting) {
            list_remove(&name->waiting);
            name->barrier = op->run.seen_index;
        }
    }
    op_free_command(op);
    mem_free(op);
}

struct op *subscriber_read_index(const struct subscriber *subscriber, op_done done, void *data) {
    return project_read(subscriber->session, COMMAND_DBSIZE, buffer_slice(&subscriber->project),
                        done, data);
}

/* The read serves only the names that exist now: its index may be too early for later ones. */
static void request_barrier(struct subscriber *subscriber) {
    list_splice_tail(&subscriber->requested, &subscriber->unrequested);
    subscriber->barrier_read = subscriber_read_index(subscriber, on_barrier_read, subscriber);
}

bool subscriptions_add(struct session *session, enum channel_kind kind, struct slice name,
                       const struct access_check *check) {
    struct subscriptions *subscriptions = subscriptions_of(session);
    struct subscriber *subscriber = find_subscriber(subscriptions, session_project(session));
    if (subscriber == NULL) {
        subscriptions->is_first_unconfirmed = list_empty(&subscriptions->subscribers);
        subscriber = new_subscriber(session);
        grant_init(&subscriber->grant, session, check, subscriptions_feed_index(session));
        if (!open_subscriber(subscriber, check->since)) {
            free_subscriber(subscriber);
            return false;
        }
    }
    if (find_name(subscriber, kind, name) == NULL) {
        add_name(subscriber, kind, name, check->barrier);
    }
    return true;
}

void subscriptions_confirm(struct session *session) {
    struct subscriptions *subscriptions = subscriptions_of(session);
    struct subscriber *subscriber = find_subscriber(subscriptions, session_project(session));
    subscriptions->n_confirmations++;
    subscriptions->is_first_unconfirmed = false;
    if (subscriber != NULL) {
        subscriber->is_throttled = false;
    }
}

bool subscriptions_are_confirmed(const struct session *session) {
    const struct subscriptions *subscriptions = session->subscriptions;
    return subscriptions != NULL && !list_empty(&subscriptions->subscribers) &&
           !subscriptions->is_first_unconfirmed;
}

void subscriptions_remove(struct session *session, enum channel_kind kind, struct slice name) {
    struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL) {
        return;
    }
    LIST_EACH_SAFE(struct subscriber, subscriber, &subscriptions->subscribers, link) {
        struct name *found = find_name(subscriber, kind, name);
        if (found != NULL) {
            remove_name(subscriber, kind, found);
        }
        if (subscriber->n_names == 0) {
            free_subscriber(subscriber);
        }
    }
}

bool subscriptions_pick_name(const struct session *session, enum channel_kind kind,
                             struct slice *name) {
    const struct subscriptions *subscriptions = session->subscriptions;
    *name = (struct slice){0};
    if (subscriptions == NULL) {
        return false;
    }
    LIST_EACH(const struct subscriber, subscriber, &subscriptions->subscribers, link) {
        const struct trie_node *first = trie_first(&subscriber->names[kind]);
        if (first != NULL) {
            *name = first->name;
            return true;
        }
    }
    return false;
}

unsigned subscriptions_count(const struct session *session, enum channel_kind kind) {
    return session->subscriptions != NULL ? session->subscriptions->count[kind] : 0;
}

/* --- the session's side ----------------------------------------------------------------------- */

bool subscriptions_exist(const struct session *session) {
    return session->subscriptions != NULL && (session->subscriptions->watch != NULL ||
                                              !list_empty(&session->subscriptions->subscribers));
}

bool subscriptions_are_due(const struct session *session) {
    const struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL || session->closing || !subscriptions_may_push(session)) {
        return false;
    }
    const struct watch *watch = subscriptions->watch;
    if (watch != NULL && feed_reader_is_behind(&watch->reader) && !watch->grant.is_unverified) {
        return true;
    }
    LIST_EACH(const struct subscriber, subscriber, &subscriptions->subscribers, link) {
        if (feed_reader_is_behind(&subscriber->reader) && !subscriber->is_throttled) {
            return true;
        }
    }
    return false;
}

void subscriptions_run(struct session *session) {
    struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL) {
        return;
    }
    struct list_node *node = subscriptions->subscribers.next;
    struct list_node *last = subscriptions->subscribers.prev;
    for (unsigned runs = 0; runs < CATCH_UPS_PER_RUN && node != &subscriptions->subscribers;) {
        struct subscriber *subscriber = LIST_ENTRY(node, struct subscriber, link);
        bool is_last = node == last;
        node = node->next;
        if (feed_reader_is_behind(&subscriber->reader)) {
            feed_reader_catch_up(&subscriber->reader);
            list_remove(&subscriber->link); /* round-robin among the subscribers */
            list_push(&subscriptions->subscribers, &subscriber->link);
            runs++;
        }
        if (is_last) {
            break;
        }
    }
    if (subscriptions->watch != NULL) {
        feed_reader_catch_up(&subscriptions->watch->reader);
    }
}

void subscriptions_on_sent(struct session *session) {
    if (subscriptions_may_push(session)) {
        release_charge(session, &session->subscriptions->message);
    }
}

static void tick_subscribers(struct session *session, uint64_t now_ms) {
    LIST_EACH(struct subscriber, subscriber, &session->subscriptions->subscribers, link) {
        /* The grace period slows down a client that keeps reconnecting to the same node. */
        if (feed_is_stale(subscriber->reader.feed, subscriber->reader.shard) &&
            now_ms >= subscriber->created_ms + SUBSCRIPTIONS_GRACE_MS &&
            now_ms >= session->host->stale_grace_until_ms) {
            subscriptions_drop_stale(session);
            return;
        }
        if (subscriber->grant.is_unverified) {
            session->host->subscribers_need_tick = true;
            if (!session->subscriptions->is_first_unconfirmed) {
                grant_verify(&subscriber->grant);
            }
        }
        bool lacks_barrier = !list_empty(&subscriber->unrequested);
        if (lacks_barrier && subscriber->barrier_read == NULL) {
            request_barrier(subscriber);
        } else if (lacks_barrier) {
            session->host->subscribers_need_tick = true;
        }
        if (subscriber->is_throttled) {
            subscriber->is_throttled = false;
            session_notify(session);
        }
    }
}

void subscriptions_tick(struct session_host *host, uint64_t now_ms) {
    /* After a pause, the feed is stale only because the node has not yet read the leader's
     * messages. Disconnecting the subscribers now would lose events that are about to arrive. */
    if (now_ms > host->subscriptions_tick_ms + SUBSCRIPTIONS_PAUSE_MS) {
        host->stale_grace_until_ms = now_ms + SUBSCRIPTIONS_GRACE_MS;
    }
    host->subscriptions_tick_ms = now_ms;
    watches_tick(host, now_ms);
    if (!host->subscribers_need_tick && !feed_has_stale_readers(host->port.feed)) {
        return;
    }
    host->subscribers_need_tick = false;
    LIST_EACH(struct session, session, &host->sessions, link) {
        if (session->subscriptions != NULL && !session->closing) {
            tick_subscribers(session, now_ms);
        }
    }
}

void subscriptions_free(struct session *session) {
    struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL) {
        return;
    }
    struct list_node *node;
    while ((node = list_first(&subscriptions->subscribers)) != NULL) {
        free_subscriber(LIST_ENTRY(node, struct subscriber, link));
    }
    if (subscriptions->watch != NULL) {
        watch_free(subscriptions->watch);
    }
    release_charge(session, &session->subscriptions->message);
    subscriptions_end_reservation(session);
    buffer_free(&subscriptions->channel);
    mem_free(subscriptions);
    session->subscriptions = NULL;
}
