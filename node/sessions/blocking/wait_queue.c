/* The waiters of one key in order of arrival, and what this node knows about that key. */
#include "base/mem.h"
#include "node/feed/feed.h"
#include "node/lsm/row/digest.h"
#include "node/sessions/blocking/waiters_internal.h"

enum {
    POLL_MS = 50, /* the interval between probes while the feed cannot report changes */
    /* A queue with a backlog outlives its last waiter, so that busy consumers need no probes. */
    LINGER_MS = 1000,
    LINGERING_MAX = 1024
};

struct wait_queue {
    struct hash_node node;
    struct waiters *waiters;
    struct list_node entries;
    struct list_node pending;
    struct timer timer; /* ends the lingering, or triggers a probe */
    struct feed_reader reader;
    struct feed_interest interest;

    int64_t available; /* elements that are not reserved; only an estimate */
    unsigned n_granted;
    unsigned n_probing;
    bool needs_probe; /* the key may have changed since the latest probe began */
    bool is_stream_gone;
    uint64_t last_probe_sent;
    uint64_t last_probe_used;
    uint64_t changes;

    size_t probe_size;
    uint8_t probe[];
};

static struct slice probe_of(const struct wait_queue *queue) {
    return slice_make(queue->probe, queue->probe_size);
}

static void schedule(struct wait_queue *queue) {
    if (list_empty(&queue->pending)) {
        list_push(&queue->waiters->pending, &queue->pending);
    }
}

static void note_change(struct wait_queue *queue) {
    queue->changes++;
    queue->needs_probe = true;
    schedule(queue);
}

static void start_timer(struct wait_queue *queue, uint64_t delay_ms) {
    struct waiters *waiters = queue->waiters;
    timers_start(&waiters->timers, &queue->timer, session_host_now_ms(waiters->host) + delay_ms);
}

/* ---- the change feed ---- */

static bool on_event(void *data, const struct machine_event *event) {
    struct wait_queue *queue = data;
    if (event->kind != MACHINE_EVENT_REVOKED) {
        note_change(queue);
        return true;
    }
    /* The shard refuses the probe of a revoked token, which ends the wait. The probe of a
     * credential would succeed in the next project with this name. */
    LIST_EACH(struct wait_entry, entry, &queue->entries, link) {
        if (machine_event_is_suspension(event) ||
            slice_equal(event->key, SLICE_U64(entry->waiter->token))) {
            if (machine_event_is_deletion(event)) {
                entry->waiter->deleted_index = event->index;
            }
            entry->waiter->must_probe = true;
            waiter_schedule(entry->waiter);
        }
    }
    return true;
}

static void on_settled(void *data, uint64_t index) {
    (void)data;
    (void)index;
}

static void on_lost(void *data, enum feed_loss loss, uint64_t index) {
    (void)loss;
    (void)index;
    note_change(data);
}

static const struct feed_listener listener = {on_event, on_settled, on_lost, NULL};

/* Returns false if the feed is not on this node yet. */
static bool follow_feed(struct wait_queue *queue, const struct session *session) {
    const struct session_port *port = &session->host->port;
    if (feed_reader_is_open(&queue->reader) || !feed_is_on(port->feed)) {
        return true;
    }
    unsigned shard = session_shard(session);
    if (port->feed_is_remote != NULL && port->feed_is_remote(port->data, shard)) {
        return false;
    }
    const struct command probe = command_view(probe_of(queue));
    struct reader args = reader_make(probe.args);
    queue->reader = (struct feed_reader){.listener = &listener, .data = queue, .may_skip = true};
    (void)feed_reader_open(port->feed, &queue->reader, shard, session_project(session));
    feed_interest_add(&queue->reader, &queue->interest,
                      (struct feed_topic){FEED_KEYS, command_next_arg(&args)}, false);
    return true;
}

static bool must_poll(const struct wait_queue *queue) {
    return !feed_reader_is_open(&queue->reader) ||
           feed_is_stale(queue->reader.feed, queue->reader.shard);
}

/* ---- joining and leaving ---- */

static void free_queue(struct wait_queue *queue) {
    struct waiters *waiters = queue->waiters;
    ASSERT(list_empty(&queue->entries) && queue->n_granted == 0 && queue->n_probing == 0);
    waiters->n_lingering--;
    feed_reader_close(&queue->reader);
    timers_stop(&waiters->timers, &queue->timer);
    list_remove(&queue->pending);
    hash_table_remove(&waiters->queues, &queue->node);
    mem_free(queue);
}

static void on_timer(struct timer *timer) {
    struct wait_queue *queue = LIST_ENTRY(timer, struct wait_queue, timer);
    if (list_empty(&queue->entries)) {
        free_queue(queue);
    } else {
        note_change(queue);
    }
}

static struct wait_queue *find_or_create(struct waiters *waiters, struct slice probe) {
    uint64_t hash = digest_bytes(waiters->seed, probe);
    HASH_EACH_MATCH(struct wait_queue, found, &waiters->queues, node, hash) {
        if (slice_equal(probe_of(found), probe)) {
            return found;
        }
    }
    struct wait_queue *queue = mem_zalloc(1, sizeof *queue + probe.size);
    queue->waiters = waiters;
    queue->timer.fire = on_timer;
    queue->needs_probe = true;
    queue->probe_size = probe.size;
    memcpy(queue->probe, probe.data, probe.size);
    list_init(&queue->entries);
    list_init(&queue->pending);
    hash_table_insert(&waiters->queues, &queue->node, hash);
    waiters->n_lingering++;
    return queue;
}

size_t wait_queue_join(struct wait_entry *entry, struct slice probe) {
    struct wait_queue *queue = find_or_create(entry->waiter->waiters, probe);
    queue->waiters->n_lingering -= list_empty(&queue->entries);
    entry->queue = queue;
    list_push(&queue->entries, &entry->link);
    return sizeof *queue + probe.size + trie_cost(probe.size);
}

/* The waiter may have taken any number of elements from this key, including none. */
static void end_grant(struct wait_entry *entry) {
    if (entry->waiter->grant == entry->queue) {
        entry->waiter->grant = NULL;
        entry->queue->n_granted--;
        entry->queue->needs_probe = true;
    }
}

void wait_queue_leave(struct wait_entry *entry) {
    struct wait_queue *queue = entry->queue;
    end_grant(entry);
    if (entry->probe != 0) {
        queue->n_probing--;
        queue->needs_probe = true;
    }
    list_remove(&entry->link);
    if (!list_empty(&queue->entries)) {
        schedule(queue);
    } else if (++queue->waiters->n_lingering <= LINGERING_MAX && queue->available > 0) {
        start_timer(queue, LINGER_MS);
    } else {
        free_queue(queue);
    }
}

void wait_queues_free(struct waiters *waiters) {
    HASH_EACH(struct wait_queue, queue, &waiters->queues, node) {
        free_queue(queue);
    }
    hash_table_free(&waiters->queues);
}

/* ---- probes and attempts ---- */

/* The reader opens before the linearizable probe, so no change can fall between the two. */
struct slice wait_queue_begin_probe(struct wait_entry *entry, bool *needs_feed) {
    struct wait_queue *queue = entry->queue;
    if (!follow_feed(queue, entry->waiter->session)) {
        *needs_feed = true;
    }
    entry->probe = ++queue->last_probe_sent;
    queue->n_probing++;
    queue->needs_probe = false;
    return probe_of(queue);
}

void wait_queue_end_probe(struct wait_entry *entry, int64_t result) {
    struct wait_queue *queue = entry->queue;
    uint64_t number = entry->probe;
    entry->probe = 0;
    queue->n_probing--;
    schedule(queue);
    if (number < queue->last_probe_used) {
        return; /* A later probe has overtaken this one. */
    }
    queue->last_probe_used = number;
    queue->is_stream_gone = result == PROBE_STREAM_GONE;
    queue->available = result > queue->n_granted ? result - queue->n_granted : 0;
    if (must_poll(queue) && (result >= 0 || result < -POLL_MS)) {
        start_timer(queue, POLL_MS);
    } else if (result < 0) {
        start_timer(queue, 0 - (uint64_t)result);
    } else {
        timers_stop(&queue->waiters->timers, &queue->timer);
    }
}

void wait_queue_on_empty(struct wait_entry *entry) {
    end_grant(entry);
    entry->queue->available = 0;
    entry->queue->needs_probe = true;
    schedule(entry->queue);
}

uint64_t wait_queue_changes(const struct wait_queue *queue) {
    return queue->changes;
}

bool wait_queue_is_stream_gone(const struct wait_queue *queue) {
    return queue->is_stream_gone;
}

bool wait_queue_grant(struct wait_entry *entry) {
    struct wait_queue *queue = entry->queue;
    if (queue->available == 0) {
        return false;
    }
    queue->available--;
    queue->n_granted++;
    entry->waiter->grant = queue;
    return true;
}

/* The first waiter for which nothing is left probes on behalf of all later ones. */
static void serve(struct wait_queue *queue) {
    LIST_EACH(struct wait_entry, entry, &queue->entries, link) {
        struct waiter *waiter = entry->waiter;
        if (waiter->grant != NULL || waiter->state == WAITER_ATTEMPTING ||
            waiter_is_paused(waiter)) {
            continue;
        }
        if (wait_queue_grant(entry)) {
            waiter_schedule(waiter);
            continue;
        }
        if (queue->needs_probe && queue->n_probing == 0) {
            waiter->must_probe = true;
            waiter_schedule(waiter);
        }
        return;
    }
}

void wait_queues_serve(struct waiters *waiters) {
    LIST_DRAIN(struct wait_queue, queue, &waiters->pending, pending) {
        list_remove(&queue->pending);
        serve(queue);
    }
}
