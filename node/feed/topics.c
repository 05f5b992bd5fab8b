#include "node/feed/topics.h"

#include <assert.h>

#include "base/assert.h"
#include "base/limits.h"
#include "node/machine/catalog/notifications.h"

#define PREFIXES(n)                                                                                \
    { [FEED_KEYS] = "__keyspace@" #n "__:", [FEED_EVENT_NAMES] = "__keyevent@" #n "__:" }
static const char *const prefixes[][2] = {PREFIXES(0),  PREFIXES(1),  PREFIXES(2),  PREFIXES(3),
                                          PREFIXES(4),  PREFIXES(5),  PREFIXES(6),  PREFIXES(7),
                                          PREFIXES(8),  PREFIXES(9),  PREFIXES(10), PREFIXES(11),
                                          PREFIXES(12), PREFIXES(13), PREFIXES(14), PREFIXES(15)};
static_assert(sizeof prefixes / sizeof prefixes[0] == LIMIT_DATABASES,
              "each database has channels");

static const struct {
    const char *name;
    enum notification_flag flag;
} changes[] = {
    [MACHINE_EVENT_SET] = {"set", NOTIFY_STRING},
    [MACHINE_EVENT_SET_TIMED] = {"set", NOTIFY_STRING},
    [MACHINE_EVENT_DELETE] = {"del", NOTIFY_GENERIC},
    [MACHINE_EVENT_EXPIRED] = {"expired", NOTIFY_EXPIRED},
    [MACHINE_EVENT_EXPIRE] = {"expire", NOTIFY_GENERIC},
    [MACHINE_EVENT_PERSIST] = {"persist", NOTIFY_GENERIC},
    [MACHINE_EVENT_CLEAR] = {"clear", NOTIFY_GENERIC},
    [MACHINE_EVENT_CHANGE] = {"change", 0},
#define CHANGE(kind, number, name, class) [number] = {name, NOTIFY_##class},
#include "node/machine/codec/changes.def"
};

struct slice feed_event_name(enum machine_event_kind kind) {
    ASSERT((size_t)kind < sizeof changes / sizeof changes[0] && changes[kind].name != NULL);
    return slice_of(changes[kind].name);
}

static struct feed_message published_message(const struct machine_event *event) {
    struct feed_message message = {.topic.space = event->kind == MACHINE_EVENT_MESSAGE
                                                      ? FEED_CHANNELS
                                                      : FEED_SHARDED_CHANNELS};
    bool is_valid = machine_message_decode(event->key, &message.topic.name, &message.text);
    ASSERT(is_valid);
    return message;
}

unsigned feed_event_topics(const struct machine_event *event,
                           struct feed_topic topics[FEED_TOPICS_MAX]) {
    if (event->kind == MACHINE_EVENT_CLEAR || event->kind == MACHINE_EVENT_REVOKED) {
        return 0;
    }
    if (machine_event_is_message(event)) {
        topics[0] = published_message(event).topic;
        return 1;
    }
    topics[0] = (struct feed_topic){FEED_KEYS, event->key};
    topics[1] = (struct feed_topic){FEED_EVENT_NAMES, feed_event_name(event->kind)};
    if (event->kind != MACHINE_EVENT_SET_TIMED) {
        return 2;
    }
    topics[2] = (struct feed_topic){FEED_EVENT_NAMES, feed_event_name(MACHINE_EVENT_EXPIRE)};
    return 3;
}

/* As in Redis, the key's channel gets the event name, and then the event's channel gets the key. */
static unsigned put_notifications(const struct machine_event *event, enum machine_event_kind kind,
                                  struct feed_message *messages) {
    struct slice name = feed_event_name(kind);
    unsigned n = 0;
    if ((event->muted & (changes[kind].flag | NOTIFY_KEYSPACE)) == 0) {
        messages[n++] = (struct feed_message){{FEED_KEYS, event->key}, name};
    }
    /* A client would mistake the empty key of `clear` for a real one. */
    if ((event->muted & (changes[kind].flag | NOTIFY_KEYEVENT)) == 0 &&
        kind != MACHINE_EVENT_CLEAR) {
        messages[n++] = (struct feed_message){{FEED_EVENT_NAMES, name}, event->key};
    }
    return n;
}

unsigned feed_event_messages(const struct machine_event *event,
                             struct feed_message messages[FEED_MESSAGES_MAX]) {
    if (machine_event_is_message(event)) {
        messages[0] = published_message(event);
        return 1;
    }
    if (event->kind == MACHINE_EVENT_CHANGE) {
        return 0;
    }
    unsigned n = put_notifications(event, event->kind, messages);
    if (event->kind == MACHINE_EVENT_SET_TIMED) {
        n += put_notifications(event, MACHINE_EVENT_EXPIRE, messages + n);
    }
    return n;
}

struct feed_topic feed_channel_topic(enum channel_kind kind, struct slice name) {
    if (kind == CHANNEL_SHARDED) {
        return (struct feed_topic){FEED_SHARDED_CHANNELS, name};
    }
    for (unsigned i = 0; i < LIMIT_DATABASES && machine_channel_is_reserved(name); i++) {
        for (enum feed_namespace space = FEED_KEYS; space <= FEED_EVENT_NAMES; space++) {
            size_t size = strlen(prefixes[i][space]);
            if (slice_has_prefix(name, prefixes[i][space])) {
                return (struct feed_topic){space, slice_make(name.data + size, name.size - size)};
            }
        }
    }
    return (struct feed_topic){FEED_CHANNELS, name};
}

struct slice feed_topic_channel(struct feed_topic topic, unsigned database,
                                struct buffer *scratch) {
    if (topic.space != FEED_KEYS && topic.space != FEED_EVENT_NAMES) {
        return topic.name;
    }
    buffer_assign(scratch, slice_of(prefixes[database][topic.space]));
    buffer_append_slice(scratch, topic.name);
    return buffer_slice(scratch);
}

static bool is_proper_prefix(struct slice prefix, const char *text) {
    return prefix.size < strlen(text) && slice_equal(prefix, slice_make(text, prefix.size));
}

bool feed_prefix_covers_all_keys(struct slice prefix) {
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        if (is_proper_prefix(prefix, prefixes[i][FEED_KEYS]) ||
            is_proper_prefix(prefix, prefixes[i][FEED_EVENT_NAMES])) {
            return true;
        }
    }
    return false;
}
