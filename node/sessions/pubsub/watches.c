/* WATCHKEYS: streams the changes of keys with a prefix, each with its log index. */
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/codec/incarnation.h"
#include "node/sessions/call.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/pubsub/subscriptions_internal.h"
#include "node/sessions/state/memory.h"

static void push_watched(struct watch *watch, uint64_t index, struct slice kind, struct slice key) {
    struct session *session = watch->session;
    struct buffer *out = session_begin_push(session);
    resp_write_push(out, 4, session->version);
    resp_write_bulk(out, slice_of("event"));
    resp_write_integer(out, (int64_t)index);
    resp_write_bulk(out, kind);
    resp_write_bulk(out, key);
    session_end_push(session);
    watch->last_push_ms = session_host_now_ms(session->host);
}

static void push_progress(struct watch *watch, uint64_t index) {
    /* Progress must not go backward for a watch that started ahead of this replica. */
    if (index > watch->settled) {
        watch->settled = index;
    }
    watch->needs_progress = false;
    push_watched(watch, watch->settled, slice_of("progress"), (struct slice){0});
}

/* A client that resumes from before a deletion must still learn that the keys are gone. */
static bool is_watched(const struct watch *watch, const struct machine_event *event) {
    struct slice prefix = buffer_slice(&watch->prefix);
    return event->kind == MACHINE_EVENT_CLEAR ||
           (incarnation_includes(watch->grant.incarnation, event->index) &&
            event->key.size >= prefix.size &&
            slice_equal(slice_make(event->key.data, prefix.size), prefix));
}

/* A program that was written before eviction existed must still see that the key is gone. */
static enum machine_event_kind reported_kind(const struct watch *watch,
                                             const struct machine_event *event) {
    if (event->kind == MACHINE_EVENT_EVICTED) {
        return watch->names_evictions ? MACHINE_EVENT_EVICTED : MACHINE_EVENT_DELETE;
    }
    return machine_event_effect(event);
}

static bool watch_on_event(void *data, const struct machine_event *event) {
    struct watch *watch = data;
    if (watch->grant.is_unverified) {
        return false;
    }
    if (event->kind == MACHINE_EVENT_REVOKED) {
        grant_on_revocation(&watch->grant, event);
        return true;
    }
    if (watch->session->closing || event->index <= watch->start ||
        machine_event_is_message(event) || (event->muted & MUTED_FOR_WATCHES) != 0) {
        return true;
    }
    if (event->database != watch->database || !is_watched(watch, event)) {
        return true;
    }
    if (!subscriptions_may_push(watch->session)) {
        return false;
    }
    push_watched(watch, event->index, feed_event_name(reported_kind(watch, event)), event->key);
    meters_add(watch->session->host->meters, event->project, event->index, USAGE_BYTES_SENT,
               event->key.size);
    watch->needs_progress = true;
    return true;
}

static void watch_on_settled(void *data, uint64_t index) {
    struct watch *watch = data;
    if (watch->needs_progress && !watch->session->closing) {
        push_progress(watch, index);
    }
}

/* Charges the watch's memory to its project (sign 1) or releases it (sign -1). */
static void count_watch(const struct watch *watch, int sign) {
    session_memory_charge(
        watch->session, watch->project_key, MEMORY_SUBSCRIPTIONS,
        sign * (int64_t)(sizeof *watch + watch->prefix.size + trie_cost(watch->prefix.size)));
}

void watch_free(struct watch *watch) {
    count_watch(watch, -1);
    feed_reader_close(&watch->reader);
    list_remove(&watch->link);
    buffer_free(&watch->prefix);
    grant_free(&watch->grant);
    watch->session->subscriptions->watch = NULL;
    mem_free(watch);
}

static void watch_on_lost(void *data, enum feed_loss loss, uint64_t index) {
    struct watch *watch = data;
    struct session *session = watch->session;
    char text[256];
    const char *why = loss == FEED_TOO_SLOW
                          ? "undelivered changes are no longer in this node's history"
                          : "events were missed because this replica skipped log entries";
    snprintf(text, sizeof text,
             "%llu is the oldest index to resume from on this node: %s; reload the keys",
             (unsigned long long)index, why);
    if (session->closing) {
        watch_free(watch);
        return;
    }
    if (session->version == 3) {
        push_watched(watch, index, slice_of("gone"), slice_of(text));
    } else {
        resp_write_error(session_begin_push(session), "GONE", text);
        session_end_push(session);
    }
    session->host->stats.errors++;
    watch_free(watch);
}

static bool watch_has_budget(void *data) {
    const struct watch *watch = data;
    return subscriptions_have_budget(watch->session);
}

static const struct feed_listener watch_listener = {
    watch_on_event,
    watch_on_settled,
    watch_on_lost,
    watch_has_budget,
};

/* Returns false if the history does not reach back to the starting index. */
static bool open_watch(struct watch *watch, bool from_now, uint64_t *index, uint64_t since) {
    const struct session *session = watch->session;
    struct feed *feed = session->host->port.feed;
    unsigned shard = session_shard(session);
    if (from_now && since == SUBSCRIPTIONS_NOW) {
        *index = feed_reader_open(feed, &watch->reader, shard, session_project(session));
        return true;
    }
    *index = from_now ? feed_index(feed, shard) : *index;
    return feed_reader_open_from(feed, &watch->reader, shard, session_project(session),
                                 since < *index ? since : *index);
}

enum watch_start subscriptions_watch(struct session *session, struct slice prefix, bool from_now,
                                     uint64_t *index, const struct access_check *check) {
    struct subscriptions *subscriptions = subscriptions_of(session);
    struct feed *feed = session->host->port.feed;
    ASSERT(subscriptions->watch == NULL);
    if (!feed_is_on(feed)) {
        return WATCH_OFF;
    }
    struct watch *watch = mem_zalloc(1, sizeof *watch);
    watch->session = session;
    watch->database = session->access.database;
    watch->reader.listener = &watch_listener;
    watch->reader.data = watch;
    grant_init(&watch->grant, session, check, subscriptions_feed_index(session));
    if (!open_watch(watch, from_now, index, check->since)) {
        *index = feed_oldest_index(feed, session_shard(session), session_project(session));
        grant_free(&watch->grant);
        mem_free(watch);
        return WATCH_GONE;
    }
    buffer_append_slice(&watch->prefix, prefix);
    feed_interest_add(&watch->reader, &watch->interest, (struct feed_topic){FEED_KEYS, prefix},
                      true);
    watch->project_key = session->usage.project_key;
    count_watch(watch, 1);
    watch->start = *index;
    watch->settled = *index;
    watch->last_push_ms = session_host_now_ms(session->host);
    list_push(&session->host->watches, &watch->link);
    subscriptions->watch = watch;
    return WATCH_STARTED;
}

void subscriptions_name_evictions(struct session *session) {
    ASSERT(subscriptions_is_watching(session));
    session->subscriptions->watch->names_evictions = true;
}

bool subscriptions_is_watching(const struct session *session) {
    return session->subscriptions != NULL && session->subscriptions->watch != NULL;
}

struct slice subscriptions_watched_prefix(const struct session *session) {
    ASSERT(subscriptions_is_watching(session));
    return buffer_slice(&session->subscriptions->watch->prefix);
}

/* A live reader has delivered everything up to the feed's index. For a reader that is behind, only
 * its last progress report is certain. */
uint64_t subscriptions_unwatch(struct session *session) {
    ASSERT(subscriptions_is_watching(session));
    struct watch *watch = session->subscriptions->watch;
    uint64_t index = feed_index(watch->reader.feed, watch->reader.shard);
    if (feed_reader_is_behind(&watch->reader) || index < watch->settled) {
        index = watch->settled;
    }
    watch_free(watch);
    return index;
}

void watches_tick(struct session_host *host, uint64_t now_ms) {
    LIST_EACH(struct watch, watch, &host->watches, link) {
        const struct feed_reader *reader = &watch->reader;
        grant_verify(&watch->grant);
        if (feed_is_stale(reader->feed, reader->shard)) {
            if (now_ms >= host->stale_grace_until_ms) {
                subscriptions_drop_stale(watch->session);
            }
        } else if (now_ms >= watch->last_push_ms + SUBSCRIPTIONS_PROGRESS_MS &&
                   subscriptions_may_push(watch->session) && !watch->session->closing &&
                   !feed_reader_is_behind(reader)) {
            push_progress(watch, feed_index(reader->feed, reader->shard));
        }
    }
}
