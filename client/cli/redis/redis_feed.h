/* Collects the names of the keys that change in a source.
 *
 * The names come from the invalidation messages for client-side caches (CLIENT TRACKING in
 * broadcast mode), which need no configuration, or else from keyspace notifications. They arrive on
 * a separate connection. A caller that scans all keys after redis_source_follow(), and rereads each
 * reported key in every database, ends up with the server's state, except for consumer groups. */
#pragma once

#include "client/cli/redis/redis_source.h"

/* What to do about notify-keyspace-events if the source lacks CLIENT TRACKING. */
struct notifications {
    enum { NOTIFICATIONS_CHECK, NOTIFICATIONS_ENABLE, NOTIFICATIONS_ASSUME } mode;
    bool is_dry; /* NOTIFICATIONS_ENABLE only tests whether it could change the setting */
    struct changed_setting {
        struct redis_url url;
        char original[32];
    } * changed;
    size_t n_changed;
    size_t capacity;
};

/* Returns ERROR_GENERIC if the server does not support or permit either method. The message
 * is then its reply to the first one. */
enum error_code redis_source_follow(struct redis_source *source, const struct redis_url *url,
                                    struct notifications *notifications, struct error *error);
/* Whether notify-keyspace-events is readable and covers every change. */
bool redis_source_notifies(struct redis_source *source);
/* Undoes NOTIFICATIONS_ENABLE. Returns false if that fails. */
bool redis_restore_notifications(const struct changed_setting *setting);

/* Adds reported keys to `changed`. Waits up to `wait_ms` for the first one. */
enum error_code redis_source_listen(struct redis_source *source, int wait_ms, struct error *error);
/* Waits until `changed` includes every key that was written before this call. */
enum error_code redis_source_sync(struct redis_source *source, struct error *error);
