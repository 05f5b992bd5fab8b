#include "node/sessions/pubsub/publish.h"

#include "node/feed/feed.h"
#include "node/sessions/state/session.h"

/* A message must stay in the history until remote nodes and busy subscribers have read it. */
static uint64_t size_limit(const struct feed *feed) {
    uint64_t limit = feed != NULL ? feed_capacity(feed) / 4 : LIMIT_MESSAGE_SIZE;
    return limit < LIMIT_MESSAGE_SIZE ? limit : LIMIT_MESSAGE_SIZE;
}

void publish_admit(struct session_host *host, enum command_kind operation, struct slice project,
                   struct slice channel, uint64_t size_bytes, struct result *result) {
    uint64_t limit = size_limit(host->port.feed);
    bool is_sharded = operation == COMMAND_SPUBLISH;
    struct error error;
    if (session_host_require_level(host, command_rules[operation].level,
                                   is_sharded ? "spublish" : "publish", &error) != ERROR_NONE) {
        result_set_error(result, error.code, "%s", error.message);
    } else if (limit == 0) {
        result_set_error(
            result, ERROR_GENERIC,
            "PUBLISH needs the change feed, which is off on this node (feed_history = 0)");
    } else if (machine_channel_is_reserved(channel)) {
        result_set_error(result, ERROR_GENERIC,
                         "channels that start with __keyspace@ or __keyevent@ are reserved for "
                         "keyspace notifications");
    } else if (channel.size > LIMIT_KEY_SIZE) {
        result_set_error(result, ERROR_TOOBIG, "the channel exceeds the limit of %d bytes",
                         LIMIT_KEY_SIZE);
    } else if (size_bytes > limit) {
        result_set_error(result, ERROR_TOOBIG,
                         "cannot publish %llu bytes: the limit for one command or script is %llu "
                         "bytes, including channel names%s",
                         (unsigned long long)size_bytes, (unsigned long long)limit,
                         limit < LIMIT_MESSAGE_SIZE ? " (a quarter of the shard's feed_history)"
                                                    : "");
    } else {
        result->kind = RESULT_INTEGER;
        result->integer =
            (int64_t)channel_index_receivers(&host->channels, &host->remote_channels, project,
                                             is_sharded ? CHANNEL_SHARDED : CHANNEL_PLAIN, channel);
    }
}
