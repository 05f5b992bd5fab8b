#include "node/sessions/pubsub/drain.h"

#include "base/mem.h"
#include "node/sessions/pubsub/subscriptions_internal.h"

enum { RETRY_MS = 100, GIVE_UP_MS = 4000 };

/* The projects take turns, so that a connection has at most one read in flight. */
struct drain {
    struct list_node link; /* in host->drains */
    struct session *session;
    struct list_node subscribers; /* The fields below refer to the first one. */
    struct op *read;              /* in flight, or NULL */
    bool has_index;
    uint64_t index;
    uint64_t began_ms;
    uint64_t retry_ms;
};

static void on_read(struct op *op, struct result *result) {
    struct drain *drain = op->data;
    if (drain != NULL) {
        uint64_t now_ms = session_host_now_ms(drain->session->host);
        drain->read = NULL;
        drain->has_index = result->kind != RESULT_ERROR;
        drain->index = op->run.seen_index;
        drain->retry_ms = now_ms + RETRY_MS;
        if (!drain->has_index && now_ms >= drain->began_ms + GIVE_UP_MS) {
            subscriptions_drop_stale(drain->session);
        }
    }
    op_free_command(op);
    mem_free(op);
}

static bool has_delivered(const struct subscriber *subscriber, uint64_t index) {
    const struct feed_reader *reader = &subscriber->reader;
    return !feed_reader_is_open(reader) ||
           index <= (feed_reader_is_behind(reader) ? subscriber->delivered_index
                                                   : feed_index(reader->feed, reader->shard));
}

/* Returns true once all subscribers are drained. */
static bool advance(struct drain *drain, uint64_t now_ms) {
    LIST_DRAIN(struct subscriber, subscriber, &drain->subscribers, draining) {
        if (!drain->has_index && drain->read == NULL && now_ms >= drain->retry_ms) {
            drain->read = subscriber_read_index(subscriber, on_read, drain);
        }
        if (!drain->has_index || !has_delivered(subscriber, drain->index)) {
            return false;
        }
        list_remove(&subscriber->draining);
        drain->has_index = false;
        drain->began_ms = drain->retry_ms = now_ms;
    }
    return true;
}

static bool has_any(const struct trie *subscribed, const struct slice *names, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        if (trie_find(subscribed, names[i]) != NULL) {
            return true;
        }
    }
    return false;
}

bool drain_begin(struct session *session, enum channel_kind kind, const struct slice *names,
                 unsigned n) {
    struct subscriptions *subscriptions = session->subscriptions;
    if (subscriptions == NULL || session->pending.has_drained) {
        return false;
    }
    struct drain *drain = mem_alloc(sizeof *drain);
    *drain = (struct drain){.session = session, .began_ms = session_host_now_ms(session->host)};
    list_init(&drain->subscribers);
    LIST_EACH(struct subscriber, subscriber, &subscriptions->subscribers, link) {
        if (feed_reader_is_open(&subscriber->reader) &&
            (n == 0 || has_any(&subscriber->names[kind], names, n))) {
            list_push(&drain->subscribers, &subscriber->draining);
        }
    }
    if (advance(drain, drain->began_ms)) {
        mem_free(drain);
        return false;
    }
    list_push(&session->host->drains, &drain->link);
    subscriptions->drain = drain;
    session->pending.is_draining = true;
    return true;
}

void drain_cancel(struct session *session) {
    if (!session->pending.is_draining) {
        return;
    }
    struct drain *drain = session->subscriptions->drain;
    if (drain->read != NULL) {
        drain->read->data = NULL;
    }
    list_remove(&drain->link);
    mem_free(drain);
    session->subscriptions->drain = NULL;
    session->pending.is_draining = false;
}

void drain_update(struct session_host *host) {
    if (list_empty(&host->drains)) {
        return;
    }
    uint64_t now_ms = session_host_now_ms(host);
    LIST_EACH_SAFE(struct drain, drain, &host->drains, link) {
        struct session *session = drain->session;
        if (session->closing || advance(drain, now_ms)) {
            drain_cancel(session);
            session->pending.has_drained = true;
            session_notify(session);
        }
    }
}
