/* How events map to the topics by which the feed indexes its readers, and to the messages that
 * subscribers receive. Pure. */
#pragma once

#include "node/feed/channel_index.h"
#include "node/machine/keyspace/events.h"

/* The longest prefix of a keyspace notification's channel. A key or an event name follows. */
enum { FEED_PREFIX_MAX = sizeof "__keyspace@15__:" - 1 };

enum feed_namespace {
    FEED_KEYS,
    FEED_EVENT_NAMES,
    FEED_CHANNELS,
    FEED_SHARDED_CHANNELS,
    FEED_NAMESPACES
};

/* All databases share the topics, so a reader must check the database of each event. */
struct feed_topic {
    enum feed_namespace space;
    struct slice name;
};

struct feed_message {
    struct feed_topic topic;
    struct slice text;
};

enum { FEED_TOPICS_MAX = 3, FEED_MESSAGES_MAX = 4 };

/* The name under which clients see a change of keys, such as "del". */
struct slice feed_event_name(enum machine_event_kind kind);
/* Returns the number of topics, or 0 if the event concerns every reader of its project. */
unsigned feed_event_topics(const struct machine_event *event,
                           struct feed_topic topics[FEED_TOPICS_MAX]);
/* Returns the number of messages. The notifications that the project has disabled are left out. */
unsigned feed_event_messages(const struct machine_event *event,
                             struct feed_message messages[FEED_MESSAGES_MAX]);

/* The topic of a channel, or of the literal prefix of a pattern. */
struct feed_topic feed_channel_topic(enum channel_kind kind, struct slice name);
/* The channel of a topic. The result may point into `scratch`. */
struct slice feed_topic_channel(struct feed_topic topic, unsigned database, struct buffer *scratch);
/* Whether a literal prefix, such as that of "__key*", is so short that its pattern may match the
 * notifications of any key in addition to the prefix's own topic. */
bool feed_prefix_covers_all_keys(struct slice prefix);
