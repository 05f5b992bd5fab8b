#include <string.h>

#include "base/assert.h"
#include "base/glob.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/machine/project_name.h"
#include "node/sessions/call.h"
#include "node/sessions/limits.h"
#include "node/sessions/project_limits.h"
#include "node/sessions/subscriptions_internal.h"

/* --- names ------------------------------------------------------------------------------------ */

struct name {
    struct channel *channel;
    uint64_t barrier; /* see SUBSCRIPTIONS_NO_BARRIER */
};

/* The read that will provide the barrier is in flight. */
#define BARRIER_REQUESTED (SUBSCRIPTIONS_NO_BARRIER - 1)

/* Sorted by name. A zero-initialized struct is empty. */
struct names {
    struct name *list;
    unsigned count;
    unsigned capacity;
};

/* Returns NULL if the name is missing. *place is its position, or where it would be inserted. */
static const struct name *names_find(const struct names *names, struct slice name,
                                     unsigned *place) {
    unsigned low = 0;
    LOWER_BOUND(low, names->count, i, slice_compare(names->list[i].channel->name, name) < 0);
    *place = low;
    return low < names->count && slice_equal(names->list[low].channel->name, name)
               ? &names->list[low]
               : NULL;
}

static void names_insert(struct names *names, unsigned at, struct name name) {
    ARRAY_GROW(names->list, names->count, names->capacity, 4);
    memmove(names->list + at + 1, names->list + at, (names->count - at) * sizeof names->list[0]);
    names->list[at] = name;
    names->count++;
}

static void names_remove(struct names *names, unsigned at, struct channel_index *index) {
    channel_index_leave(index, names->list[at].channel);
    names->count--;
    memmove(names->list + at, names->list + at + 1, (names->count - at) * sizeof names->list[0]);
}

static void names_free(struct names *names, struct channel_index *index) {
    for (unsigned i = 0; i < names->count; i++) {
        channel_index_leave(index, names->list[i].channel);
    }
    mem_free(names->list);
}

/* --- subscribers ------------------------------------------------------------------------------ */

/* Projects whose subscribers go on in one call. */
enum { RUNS_MAX = 8 };

/* Memory of a name besides its bytes. */
enum { NAME_OVERHEAD = 128 };

/* Subscriptions made in one project. */
struct subscriber {
    struct list_node link; /* in subscriptions->subscribers */
    struct session *session;
    struct feed_reader reader; /* closed while the feed is off */
    uint64_t token;
    uint64_t start; /* events behind this index are told */
    struct buffer project;
    uint64_t project_key;  /* for which it counts in host->projects, 0: none */
    size_t kept;           /* bytes that it counts there */
    struct names names[2]; /* channels, patterns */
    /* An event that was told in part, since the client has enough to read: so many of its messages,
     * and of the next one to so many names: its channel, then patterns. */
    unsigned told;
    unsigned told_names;
    bool has_messages;       /* it has received a published message */
    bool is_throttled;       /* a large message waits for memory until the next tick */
    bool lacks_barrier;      /* some name has SUBSCRIPTIONS_NO_BARRIER */
    struct op *barrier_read; /* in flight, or NULL */
};

struct subscriptions *subscriptions_of(struct session *session) {
    if (session->subscriptions == NULL) {
        session->subscriptions = mem_zalloc(1, sizeof *session->subscriptions);
        list_init(&session->subscriptions->subscribers);
    }
    return session->subscriptions;
}

/* --- pushes ----------------------------------------------------------------------------------- */

bool subscriptions_have_room(const struct session *session) {
    size_t limit = session->host->limits.max_output;
    limit = limit < SUBSCRIPTIONS_OUTPUT ? limit : SUBSCRIPTIONS_OUTPUT;
    return session->unsent + session->queued < limit;
}

/* Delivery costs the product of events, subscribers and patterns. Once all sessions together have
 * used TURN_WORK, each gets only SESSION_WORK. The unit is that of glob_match_counted(). */
enum { BYTES_PER_WORK = 4, TURN_WORK = 4 << 20, SESSION_WORK = 1024 };

static void count_work(struct session *session, uint64_t work) {
    session->subscriptions->work += work;
    session->host->turn_feed_work += work;
}

bool subscriptions_may_work(struct session *session) {
    struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions->turn != session->host->turn) {
        subscriptions->turn = session->host->turn;
        subscriptions->work = 0;
    }
    if (session->host->turn_feed_work >= TURN_WORK && subscriptions->work >= SESSION_WORK) {
        session_notify(session);
        return false;
    }
    count_work(session, CHANNEL_COMPARISON_WORK);
    return true;
}

const char *subscriptions_kind(enum machine_event_kind kind) {
    switch (kind) {
    case MACHINE_EVENT_SET:
    case MACHINE_EVENT_SET_TIMED:
        return "set";
    case MACHINE_EVENT_DELETE:
        return "del";
    case MACHINE_EVENT_EXPIRED:
        return "expired";
    case MACHINE_EVENT_EXPIRE:
        return "expire";
    case MACHINE_EVENT_PERSIST:
        return "persist";
    case MACHINE_EVENT_CLEAR:
        return "clear";
    case MACHINE_EVENT_REVOKED:
    case MACHINE_EVENT_UNKNOWN:
    case MACHINE_EVENT_MESSAGE:
        break;
    }
    assert_fatal("unknown event type %d", (int)kind);
}

static void push_message(struct session *session, const struct slice *pattern, struct slice channel,
                         struct slice message) {
    struct buffer *out = session_begin_push(session);
    resp_write_push(out, pattern != NULL ? 4 : 3, session->version);
    resp_write_bulk(out, slice_of(pattern != NULL ? "pmessage" : "message"));
    if (pattern != NULL) {
        resp_write_bulk(out, *pattern);
    }
    resp_write_bulk(out, channel);
    resp_write_bulk(out, message);
    session_end_push(session);
}

static void end_access(struct session *session, const char *why) {
    if (session->closing) {
        return;
    }
    resp_write_error(session_begin_push(session), "NOAUTH", why);
    session->host->stats.errors++;
    session->closing = true;
    session_end_push(session);
}

void subscriptions_revoke(struct session *session, uint64_t token,
                          const struct machine_event *event) {
    ASSERT(event->key.size == sizeof token);
    if (bytes_get_u64(event->key.data) == token) {
        end_access(session, "a token used by this connection's subscriptions was revoked or has "
                            "expired, or its project was deleted");
    }
}

static bool has_token(uint64_t token) {
    return token != COMMAND_TOKEN_OPEN && token != COMMAND_TOKEN_SERVICE;
}

/* --- channels and patterns -------------------------------------------------------------------- */

/* What an event is for subscribers: a text on a channel. */
struct message {
    const char *view; /* what the channel begins with */
    struct slice rest;
    struct slice text;
};
enum { MESSAGES_MAX = 4 };

/* As in Redis each kind comes on the channel of the key, then the key on that of the kind, and a
 * value that comes with an expiry is two kinds. */
static unsigned messages_of(const struct machine_event *event,
                            struct message messages[MESSAGES_MAX]) {
    if (event->kind == MACHINE_EVENT_MESSAGE) {
        messages[0].view = "";
        bool is_valid = machine_message_decode(event->key, &messages[0].rest, &messages[0].text);
        ASSERT(is_valid);
        return 1;
    }
    const enum machine_event_kind kinds[] = {event->kind, MACHINE_EVENT_EXPIRE};
    unsigned n_kinds = event->kind == MACHINE_EVENT_SET_TIMED ? 2 : 1;
    unsigned n = 0;
    for (unsigned i = 0; i < n_kinds; i++) {
        struct slice kind = slice_of(subscriptions_kind(kinds[i]));
        messages[n++] = (struct message){SUBSCRIPTIONS_KEYSPACE, event->key, kind};
        if (event->kind != MACHINE_EVENT_CLEAR) { /* a client would take its "" for a key */
            messages[n++] = (struct message){SUBSCRIPTIONS_KEYEVENT, kind, event->key};
        }
    }
    return n;
}

static void release_charge(struct session *session) {
    struct subscriptions *subscriptions = session->subscriptions;
    session_limits_subscribe(session, subscriptions->charged_key,
                             -(int64_t)subscriptions->charged_bytes);
    subscriptions->charged_key = 0;
    subscriptions->charged_bytes = 0;
}

/* Every subscriber gets its own copy of a message, so the copies of a large one count toward the
 * project's share of memory. Such a copy fills the output, so a session has at most one. */
static bool charge_message(struct subscriber *subscriber, size_t size) {
    struct session *session = subscriber->session;
    if (size < SUBSCRIPTIONS_OUTPUT || subscriber->project_key == 0) {
        return true;
    }
    release_charge(session);
    if (!project_limits_may_subscribe(session->host->projects, subscriber->project_key)) {
        subscriber->is_throttled = true;
        session->host->subscribers_need_tick = true;
        return false;
    }
    session->subscriptions->charged_key = subscriber->project_key;
    session->subscriptions->charged_bytes = size;
    session_limits_subscribe(session, subscriber->project_key, (int64_t)size);
    return true;
}

/* Compares the channel with the subscriber's channels, or with its next pattern. */
static const struct name *next_match(const struct subscriber *subscriber, struct slice channel) {
    if (subscriber->told_names == 0) {
        unsigned place;
        return names_find(&subscriber->names[false], channel, &place);
    }
    const struct name *pattern = &subscriber->names[true].list[subscriber->told_names - 1];
    uint64_t steps = 0;
    bool matches = glob_match_counted(pattern->channel->name, channel, &steps);
    count_work(subscriber->session, steps);
    return matches ? pattern : NULL;
}

/* Pushes the message once for each matching subscription. Returns false if some have to wait. */
static bool tell_message(struct subscriber *subscriber, const struct machine_event *event,
                         const struct message *message) {
    struct session *session = subscriber->session;
    bool is_published = event->kind == MACHINE_EVENT_MESSAGE;
    struct slice channel = message->rest;
    if (!is_published) {
        struct buffer *joined = &session->subscriptions->channel;
        buffer_assign(joined, slice_of(message->view));
        buffer_append_slice(joined, message->rest);
        channel = buffer_slice(joined);
    }
    for (; subscriber->told_names <= subscriber->names[true].count; subscriber->told_names++) {
        if (!subscriptions_have_room(session) || !subscriptions_may_work(session)) {
            return false;
        }
        const struct name *name = next_match(subscriber, channel);
        if (name == NULL || (is_published && event->index <= name->barrier)) {
            continue;
        }
        if (!charge_message(subscriber, message->text.size)) {
            return false;
        }
        push_message(session, name->channel->is_pattern ? &name->channel->name : NULL, channel,
                     message->text);
        count_work(session, message->text.size / BYTES_PER_WORK);
        subscriber->has_messages = subscriber->has_messages || is_published;
    }
    subscriber->told_names = 0;
    return true;
}

static bool subscriber_on_event(void *data, const struct machine_event *event) {
    struct subscriber *subscriber = data;
    struct session *session = subscriber->session;
    if (event->kind == MACHINE_EVENT_REVOKED) {
        subscriptions_revoke(session, subscriber->token, event);
        return true;
    }
    if (session->closing || event->index <= subscriber->start) {
        return true;
    }
    struct message messages[MESSAGES_MAX];
    unsigned n = messages_of(event, messages);
    for (; subscriber->told < n; subscriber->told++) {
        if (!tell_message(subscriber, event, &messages[subscriber->told])) {
            return false;
        }
    }
    subscriber->told = 0;
    return true;
}

static void subscriber_on_settled(void *data, uint64_t index) {
    (void)data;
    (void)index;
}

static void subscriber_on_lost(void *data, enum feed_loss loss, uint64_t index) {
    struct subscriber *subscriber = data;
    (void)index;
    subscriber->told = 0; /* another event comes next */
    subscriber->told_names = 0;
    if (loss == FEED_TOO_SLOW) {
        session_drop(subscriber->session,
                     "the client does not read its messages fast enough: undelivered events were "
                     "discarded from the change feed's history (feed_history)");
    } else if (has_token(subscriber->token)) {
        end_access(subscriber->session,
                   "the subscription ended because this replica skipped log entries and cannot "
                   "tell whether the token was revoked; connect again");
    } else if (subscriber->has_messages) {
        /* Redis clients expect to lose messages only together with their connection. */
        session_drop(subscriber->session, "the subscriber may have missed messages, because this "
                                          "node's change feed skipped log entries");
    }
}

static const struct feed_listener subscriber_listener = {
    subscriber_on_event,
    subscriber_on_settled,
    subscriber_on_lost,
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

/* False when it cannot begin so early. */
static bool open_subscriber(struct subscriber *subscriber, uint64_t since) {
    const struct session *session = subscriber->session;
    struct feed *feed = session->host->port.feed;
    struct slice project = session_project(session);
    if (!feed_is_on(feed)) {
        return true;
    }
    subscriber->start = feed_index(feed, session_shard(session));
    if (since != SUBSCRIPTIONS_NOW) {
        return feed_reader_open_from(feed, &subscriber->reader, session_shard(session), project,
                                     since);
    }
    (void)feed_reader_open(feed, &subscriber->reader, session_shard(session), project);
    return true;
}

static void keep(struct subscriber *subscriber, size_t bytes) {
    subscriber->kept += bytes;
    session_limits_subscribe(subscriber->session, subscriber->project_key, (int64_t)bytes);
}

static void let_go(struct subscriber *subscriber, size_t bytes) {
    subscriber->kept -= bytes;
    session_limits_subscribe(subscriber->session, subscriber->project_key, -(int64_t)bytes);
}

static struct subscriber *new_subscriber(struct session *session) {
    struct subscriber *subscriber = mem_zalloc(1, sizeof *subscriber);
    subscriber->session = session;
    subscriber->reader.listener = &subscriber_listener;
    subscriber->reader.data = subscriber;
    subscriber->reader.may_skip = true;
    buffer_append_slice(&subscriber->project, session_project(session));
    subscriber->project_key = session->project_key;
    subscriber->token = session_access_token(&session->access);
    keep(subscriber, sizeof *subscriber + subscriber->project.size);
    list_push(&session->subscriptions->subscribers, &subscriber->link);
    return subscriber;
}

static void free_subscriber(struct subscriber *subscriber) {
    let_go(subscriber, subscriber->kept);
    feed_reader_close(&subscriber->reader);
    list_remove(&subscriber->link);
    buffer_free(&subscriber->project);
    if (subscriber->barrier_read != NULL) {
        subscriber->barrier_read->data = NULL;
    }
    names_free(&subscriber->names[false], &subscriber->session->host->channels);
    names_free(&subscriber->names[true], &subscriber->session->host->channels);
    mem_free(subscriber);
}

bool subscriptions_fit(const struct session *session, const struct slice *names, unsigned n) {
    const struct subscriptions *subscriptions = session->subscriptions;
    size_t bytes = subscriptions != NULL ? subscriptions->bytes : 0;
    unsigned count = subscriptions_count(session, false) + subscriptions_count(session, true);
    if (n > SUBSCRIPTIONS_MAX - count) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        bytes += names[i].size;
    }
    return bytes <= SUBSCRIPTIONS_BYTES;
}

bool subscriptions_are_served(const struct session *session) {
    const struct session_port *port = &session->host->port;
    return port->replica_is_whole == NULL ||
           port->replica_is_whole(port->data, session_shard(session));
}

bool subscriptions_are_far(const struct session *session) {
    const struct session_port *port = &session->host->port;
    return port->feed_is_far != NULL && port->feed_is_far(port->data, session_shard(session));
}

uint64_t subscriptions_index(const struct session *session) {
    const struct feed *feed = session->host->port.feed;
    return feed_is_on(feed) ? feed_index(feed, session_shard(session)) : 0;
}

bool subscriptions_need_barrier(const struct session *session, struct slice name) {
    return feed_is_on(session->host->port.feed) && !machine_channel_is_reserved(name);
}

static void schedule_barrier(struct subscriber *subscriber) {
    subscriber->lacks_barrier = true;
    subscriber->session->host->subscribers_need_tick = true;
}

static void replace_barriers(struct subscriber *subscriber, uint64_t from, uint64_t to) {
    for (struct names *names = subscriber->names; names < subscriber->names + 2; names++) {
        for (unsigned i = 0; i < names->count; i++) {
            names->list[i].barrier = names->list[i].barrier == from ? to : names->list[i].barrier;
        }
    }
}

static void on_barrier_read(struct op *op, struct result *result) {
    struct subscriber *subscriber = op->data;
    if (subscriber != NULL) {
        subscriber->barrier_read = NULL;
        if (result->kind == RESULT_ERROR) {
            schedule_barrier(subscriber);
        } else {
            replace_barriers(subscriber, BARRIER_REQUESTED, op->seen_index);
        }
    }
    op_free_command(op);
    mem_free(op);
}

/* The read serves only the names that exist now: its index may be too early for later ones. */
static void request_barrier(struct subscriber *subscriber) {
    const struct session *session = subscriber->session;
    const struct command command = {.kind = COMMAND_DBSIZE,
                                    .project = buffer_slice(&subscriber->project)};
    struct op *op = mem_alloc(sizeof *op);
    *op =
        (struct op){.shard = slot_map_owner(session_slots(session), project_slot(command.project)),
                    .level = READ_LINEARIZABLE,
                    .client = (uintptr_t)op,
                    .done = on_barrier_read,
                    .data = subscriber};
    command_encode(&op->command, &command, NULL, 0);
    replace_barriers(subscriber, SUBSCRIPTIONS_NO_BARRIER, BARRIER_REQUESTED);
    subscriber->lacks_barrier = false;
    subscriber->barrier_read = op;
    session->host->port.submit(session->host->port.data, op);
}

bool subscriptions_add(struct session *session, bool is_pattern, struct slice name, uint64_t since,
                       uint64_t barrier) {
    struct subscriptions *subscriptions = subscriptions_of(session);
    struct subscriber *subscriber = find_subscriber(subscriptions, session_project(session));
    if (subscriber == NULL) {
        subscriber = new_subscriber(session);
        if (!open_subscriber(subscriber, since)) {
            free_subscriber(subscriber);
            return false;
        }
    }
    unsigned place;
    if (names_find(&subscriber->names[is_pattern], name, &place) == NULL) {
        struct channel *channel = channel_index_join(&session->host->channels,
                                                     session_project(session), is_pattern, name);
        names_insert(&subscriber->names[is_pattern], place, (struct name){channel, barrier});
        if (barrier == SUBSCRIPTIONS_NO_BARRIER) {
            schedule_barrier(subscriber);
        }
        subscriber->told_names += is_pattern && place + 1 < subscriber->told_names;
        subscriptions->count[is_pattern]++;
        subscriptions->bytes += name.size;
        keep(subscriber, name.size + NAME_OVERHEAD);
    }
    return true;
}

void subscriptions_remove(struct session *session, bool is_pattern, struct slice name) {
    struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL) {
        return;
    }
    LIST_EACH_SAFE(struct subscriber, subscriber, &subscriptions->subscribers, link) {
        unsigned place;
        if (names_find(&subscriber->names[is_pattern], name, &place) == NULL) {
            continue;
        }
        names_remove(&subscriber->names[is_pattern], place, &session->host->channels);
        subscriber->told_names -= is_pattern && place + 1 < subscriber->told_names;
        subscriptions->count[is_pattern]--;
        subscriptions->bytes -= name.size;
        let_go(subscriber, name.size + NAME_OVERHEAD);
        if (subscriber->names[false].count + subscriber->names[true].count == 0) {
            free_subscriber(subscriber);
        }
    }
}

bool subscriptions_any(const struct session *session, bool is_pattern, struct slice *name) {
    const struct subscriptions *subscriptions = session->subscriptions;
    *name = (struct slice){0};
    if (subscriptions == NULL) {
        return false;
    }
    LIST_EACH(const struct subscriber, subscriber, &subscriptions->subscribers, link) {
        if (subscriber->names[is_pattern].count > 0) {
            *name = subscriber->names[is_pattern].list[0].channel->name;
            return true;
        }
    }
    return false;
}

unsigned subscriptions_count(const struct session *session, bool is_pattern) {
    return session->subscriptions != NULL ? session->subscriptions->count[is_pattern] : 0;
}

/* --- the session's side ----------------------------------------------------------------------- */

bool subscriptions_exist(const struct session *session) {
    return session->subscriptions != NULL && (session->subscriptions->watch != NULL ||
                                              !list_empty(&session->subscriptions->subscribers));
}

bool subscriptions_are_due(const struct session *session) {
    const struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL || session->closing || !subscriptions_have_room(session)) {
        return false;
    }
    if (subscriptions->watch != NULL && feed_reader_is_behind(&subscriptions->watch->reader)) {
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
    for (unsigned runs = 0; runs < RUNS_MAX && node != &subscriptions->subscribers;) {
        struct subscriber *subscriber = LIST_ENTRY(node, struct subscriber, link);
        bool is_last = node == last;
        node = node->next;
        if (feed_reader_is_behind(&subscriber->reader)) {
            feed_reader_run(&subscriber->reader);
            list_remove(&subscriber->link); /* the others' turn comes first */
            list_push(&subscriptions->subscribers, &subscriber->link);
            runs++;
        }
        if (is_last) {
            break;
        }
    }
    if (subscriptions->watch != NULL) {
        feed_reader_run(&subscriptions->watch->reader);
    }
}

void subscriptions_on_sent(struct session *session) {
    if (subscriptions_have_room(session)) {
        release_charge(session);
    }
}

static void tick_subscribers(struct session *session) {
    LIST_EACH(struct subscriber, subscriber, &session->subscriptions->subscribers, link) {
        if (subscriber->lacks_barrier && subscriber->barrier_read == NULL) {
            request_barrier(subscriber);
        } else if (subscriber->lacks_barrier) {
            schedule_barrier(subscriber);
        }
        if (subscriber->is_throttled) {
            subscriber->is_throttled = false;
            session_notify(session);
        }
    }
}

void subscriptions_tick(struct session_host *host, uint64_t now_ms) {
    watches_tick(host, now_ms);
    if (!host->subscribers_need_tick) {
        return;
    }
    host->subscribers_need_tick = false;
    LIST_EACH(struct session, session, &host->sessions, link) {
        if (session->subscriptions != NULL && !session->closing) {
            tick_subscribers(session);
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
    release_charge(session);
    buffer_free(&subscriptions->channel);
    mem_free(subscriptions);
    session->subscriptions = NULL;
}
