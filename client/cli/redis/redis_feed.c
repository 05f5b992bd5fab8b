#include "client/cli/redis/redis_feed.h"

#include <stdio.h>

static enum error_code run(struct redis_client *client, const char *words, struct error *error) {
    redisReply *reply = NULL;
    enum error_code code = redis_client_call(client, words, &reply, error);
    freeReplyObject(reply);
    return code;
}

/* --- subscribing ------------------------------------------------------------------------------ */

static bool is_invoke_kv(struct redis_source *source) {
    redisReply *reply = NULL;
    bool is_found = redis_client_call(&source->data, "INFO server", &reply, NULL) == ERROR_NONE &&
                    reply->str != NULL && strstr(reply->str, "\ninvoke_kv_version:") != NULL;
    freeReplyObject(reply);
    return is_found;
}

static enum error_code start_tracking(struct redis_source *source, struct error *error) {
    redisReply *reply;
    char words[96];
    if (is_invoke_kv(source)) {
        return error_set(error, ERROR_GENERIC,
                         "its CLIENT TRACKING reports a delay like a FLUSHDB");
    }
    enum error_code code = redis_client_call(&source->feed, "CLIENT ID", &reply, error);
    if (code != ERROR_NONE) {
        return code;
    }
    snprintf(words, sizeof words, "CLIENT TRACKING ON REDIRECT %lld BCAST", reply->integer);
    freeReplyObject(reply);
    code = run(&source->feed, "SUBSCRIBE __redis__:invalidate", error);
    return code == ERROR_NONE ? run(&source->data, words, error) : code;
}

static bool get_events(struct redis_source *source, char *events, size_t size) {
    redisReply *reply = NULL;
    bool is_known = redis_client_call(&source->data, "CONFIG GET notify-keyspace-events", &reply,
                                      NULL) == ERROR_NONE &&
                    reply->elements == 2;
    if (is_known) {
        slice_to_text(redis_text(reply->element[1]), events, size);
    }
    freeReplyObject(reply);
    return is_known;
}

static bool set_events(struct redis_source *source, const char *events) {
    const struct slice argv[] = {slice_of("CONFIG"), slice_of("SET"),
                                 slice_of("notify-keyspace-events"), slice_of(events)};
    redisReply *reply = NULL;
    redis_client_add(&source->data, 4, argv);
    bool is_set = redis_client_reply(&source->data, &reply, NULL) == ERROR_NONE &&
                  reply->type == REDIS_REPLY_STATUS;
    freeReplyObject(reply);
    return is_set;
}

bool redis_source_notifies(struct redis_source *source) {
    static const char classes[] = "g$lshzxet";
    char events[32] = "";
    return get_events(source, events, sizeof events) && strpbrk(events, "KE") != NULL &&
           (strchr(events, 'A') != NULL || strspn(classes, events) == strlen(classes));
}

static bool enable_events(struct redis_source *source, const struct redis_url *url,
                          struct notifications *notifications) {
    struct changed_setting setting = {.url = *url};
    char events[sizeof setting.original + 2];
    if (!get_events(source, setting.original, sizeof setting.original)) {
        return false;
    }
    snprintf(events, sizeof events, "%s%s", setting.original, notifications->is_dry ? "" : "EA");
    bool is_set = set_events(source, events);
    if (is_set && !notifications->is_dry) {
        ARRAY_GROW(notifications->changed, notifications->n_changed, notifications->capacity, 1);
        notifications->changed[notifications->n_changed++] = setting;
    }
    return is_set;
}

bool redis_restore_notifications(const struct changed_setting *setting) {
    struct redis_source source;
    bool is_set = redis_source_open(&source, &setting->url, NULL, NULL) == ERROR_NONE &&
                  set_events(&source, setting->original);
    redis_source_close(&source);
    return is_set;
}

static bool start_notifications(struct redis_source *source, const struct redis_url *url,
                                struct notifications *notifications) {
    return run(&source->feed, "PSUBSCRIBE __keyevent@*__:* __keyspace@*__:*", NULL) == ERROR_NONE &&
           (notifications->mode == NOTIFICATIONS_ASSUME || redis_source_notifies(source) ||
            (notifications->mode == NOTIFICATIONS_ENABLE &&
             enable_events(source, url, notifications)));
}

enum error_code redis_source_follow(struct redis_source *source, const struct redis_url *url,
                                    struct notifications *notifications, struct error *error) {
    enum error_code code = redis_client_open(&source->feed, url, error);
    code = code == ERROR_NONE ? run(&source->feed, "PING", error) : code; /* Each sync needs it. */
    if (code == ERROR_NONE) {
        code = start_tracking(source, error);
        source->uses_notifications =
            code == ERROR_GENERIC && start_notifications(source, url, notifications);
        code = source->uses_notifications ? ERROR_NONE : code;
    }
    if (code != ERROR_NONE) {
        redis_client_close(&source->feed);
    }
    return code;
}

/* --- messages --------------------------------------------------------------------------------- */

static void note_key(struct redis_source *source, struct slice key) {
    if (redis_source_matches(source, key)) {
        key_set_add(&source->changed, key);
    }
}

static void note_notification(struct redis_source *source, struct slice channel,
                              struct slice text) {
    bool is_keyspace = slice_has_prefix(slice_cut(&channel, ':'), "__keyspace@");
    struct slice event = is_keyspace ? text : channel;
    if (slice_equal(event, slice_of("clear"))) { /* The source is an invoke-kv cluster. */
        source->was_flushed = true;
        return;
    }
    /* A miss changes nothing, and the import's own reads cause some. */
    if (!slice_equal(event, slice_of("keymiss"))) {
        note_key(source, is_keyspace ? channel : text);
    }
}

/* ["message", channel, keys or nil], ["pmessage", pattern, channel, text], or ["pong", ""]. */
static void parse_message(struct redis_source *source, const redisReply *message) {
    struct slice kind = redis_text(message->elements > 0 ? message->element[0] : message);
    if (slice_equal_nocase(kind, "pong")) {
        source->n_pongs++;
    } else if (slice_equal_nocase(kind, "pmessage") && message->elements == 4) {
        note_notification(source, redis_text(message->element[2]), redis_text(message->element[3]));
    } else if (slice_equal_nocase(kind, "message") && message->elements == 3) {
        const redisReply *keys = message->element[2];
        source->was_flushed |= keys->type != REDIS_REPLY_ARRAY;
        for (size_t i = 0; i < keys->elements; i++) {
            note_key(source, redis_text(keys->element[i]));
        }
    }
}

enum error_code redis_source_listen(struct redis_source *source, int wait_ms, struct error *error) {
    for (;;) {
        redisReply *message;
        enum error_code code = redis_client_poll(&source->feed, wait_ms, &message, error);
        if (code != ERROR_NONE || message == NULL) {
            return code;
        }
        parse_message(source, message);
        freeReplyObject(message);
        wait_ms = 0;
    }
}

enum error_code redis_source_sync(struct redis_source *source, struct error *error) {
    uint64_t before = source->n_pongs;
    enum error_code code = ERROR_NONE;
    redis_client_add_text(&source->feed, "PING");
    while (code == ERROR_NONE && source->n_pongs == before) {
        redisReply *message;
        code = redis_client_reply(&source->feed, &message, error);
        if (code == ERROR_NONE) {
            parse_message(source, message);
            freeReplyObject(message);
        }
    }
    /* Losing the data connection silently ends CLIENT TRACKING. */
    return code == ERROR_NONE ? run(&source->data, "PING", error) : code;
}
