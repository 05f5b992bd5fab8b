#include "node/cluster/relay/subscriber_sync.h"

#include "node/router/forward.h"

/* SUBSCRIBERS: u64 link epoch, u64 sequence, u8 whether the records replace all earlier ones, and
 * the records, as an attachment if they are large.
 * SUBSCRIBERS_ACK: the same epoch and sequence. */
enum { RECORDS_BYTES_MAX = 16 << 20, CHECK_MS = 100, RETRY_MS = 1000 };
static_assert(2 * RECORDS_BYTES_MAX <= LIMIT_ENTRY_SIZE, "the records fit in an attachment");

struct subscriber_sync {
    const struct local_node *local;
    struct registry *registry;
    struct session_host *sessions;
    struct buffer journal; /* the changes that will get the next sequence */
    uint64_t sequence;
    uint64_t checked_ms;
    struct list_node waiting; /* operations, by the sequence in their `index` */
};

struct subscriber_sync *subscriber_sync_new(const struct local_node *local,
                                            struct registry *registry,
                                            struct session_host *sessions) {
    struct subscriber_sync *sync = mem_alloc(sizeof *sync);
    *sync = (struct subscriber_sync){.local = local, .registry = registry, .sessions = sessions};
    list_init(&sync->waiting);
    sessions->channels.journal = &sync->journal;
    return sync;
}

static uint64_t timeout_ms(const struct subscriber_sync *sync) {
    return sync->local->config->request_timeout_ms / 10;
}

static void complete_operations(struct subscriber_sync *sync, uint64_t sequence, uint64_t now_ms) {
    LIST_DRAIN(struct op, op, &sync->waiting, link) {
        if (op->run.index > sequence && now_ms < op->deadline_ms) {
            return;
        }
        list_remove(&op->link);
        op->done(op, &(struct result){.kind = RESULT_OK});
    }
}

void subscriber_sync_free(struct subscriber_sync *sync) {
    if (sync != NULL) {
        complete_operations(sync, UINT64_MAX, 0);
        channel_index_forget(&sync->sessions->remote_channels, 0);
        sync->sessions->channels.journal = NULL;
        buffer_free(&sync->journal);
        mem_free(sync);
    }
}

void subscriber_sync_await(struct subscriber_sync *sync, struct op *op) {
    op->run.index = sync->sequence + (sync->journal.size > 0);
    op->deadline_ms = session_host_now_ms(sync->sessions) + timeout_ms(sync);
    list_push(&sync->waiting, &op->link);
}

/* All sizes use one priority, because the transport keeps the order only within a priority. */
static void send_records(const struct subscriber_sync *sync, struct peer_record *peer,
                         struct slice records, bool replaces, uint64_t now_ms) {
    struct peers *peers = registry_peers(sync->registry);
    struct mirror_progress *mirror = &peer->mirror;
    struct buffer header = {0};
    struct payload *attachment = NULL;
    struct peer_message message;
    buffer_put_u64(&header, mirror->epoch);
    buffer_put_u64(&header, sync->sequence);
    buffer_put_u8(&header, replaces);
    (void)forward_put_body(PEER_MESSAGE_SUBSCRIBERS, 0, records, &header, &attachment, &message);
    mirror->has_gap = !peers_send(peers, peer->id, PEER_PRIORITY_NORMAL, &message);
    mirror->sent_ms = now_ms;
    mirror->silent_since_ms = mirror->silent_since_ms != 0 ? mirror->silent_since_ms : now_ms;
    payload_unref(attachment);
    buffer_free(&header);
}

static void update_peer(const struct subscriber_sync *sync, struct peer_record *peer,
                        uint64_t now_ms) {
    struct mirror_progress *mirror = &peer->mirror;
    uint64_t epoch = peers_epoch(registry_peers(sync->registry), peer->id);
    /* An acknowledgment can be lost with the other link, so an empty message asks for it again. */
    bool is_retry_due = now_ms >= mirror->sent_ms + RETRY_MS &&
                        (mirror->has_gap || mirror->acknowledged < sync->sequence);
    if (mirror->epoch != epoch || sync->journal.size > RECORDS_BYTES_MAX ||
        (mirror->has_gap && is_retry_due)) {
        struct buffer all = {0};
        *mirror = (struct mirror_progress){.epoch = epoch};
        channel_index_export(&sync->sessions->channels, RECORDS_BYTES_MAX, &all);
        send_records(sync, peer, buffer_slice(&all), true, now_ms);
        buffer_free(&all);
    } else if (!mirror->has_gap && (sync->journal.size > 0 || is_retry_due)) {
        send_records(sync, peer, buffer_slice(&sync->journal), false, now_ms);
    }
}

void subscriber_sync_run(struct subscriber_sync *sync, uint64_t now_ms) {
    const struct config *config = sync->local->config;
    if (sync->journal.size == 0 && list_empty(&sync->waiting) &&
        (sync->sequence == 0 || now_ms < sync->checked_ms + CHECK_MS)) {
        return;
    }
    sync->checked_ms = now_ms;
    sync->sequence += sync->journal.size > 0;
    uint64_t acknowledged = sync->sequence;
    for (unsigned i = 0; i < config->n_nodes && !sync->local->is_closing; i++) {
        uint64_t id = config->nodes[i].id;
        if (id == config->node_id || !registry_is_connected(sync->registry, id) ||
            registry_get(sync->registry, id)->handshake.level < MACHINE_LEVEL_7) {
            continue;
        }
        struct peer_record *peer = registry_get_or_create(sync->registry, id);
        update_peer(sync, peer, now_ms);
        if (!peer->mirror.has_gap && peer->mirror.acknowledged < acknowledged &&
            now_ms < peer->mirror.silent_since_ms + timeout_ms(sync)) {
            acknowledged = peer->mirror.acknowledged;
        }
    }
    buffer_free(&sync->journal);
    complete_operations(sync, acknowledged, now_ms);
}

bool subscriber_sync_receive(struct subscriber_sync *sync, uint64_t from,
                             const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    uint64_t epoch = reader_u64(&reader);
    uint64_t sequence = reader_u64(&reader);
    if (message->type == PEER_MESSAGE_SUBSCRIBERS_ACK) {
        struct mirror_progress *mirror = &registry_get_or_create(sync->registry, from)->mirror;
        if (reader_done(&reader) && epoch == mirror->epoch) {
            mirror->acknowledged = sequence;
            mirror->silent_since_ms =
                sequence < sync->sequence ? session_host_now_ms(sync->sessions) : 0;
        }
        return reader_done(&reader);
    }
    bool replaces = reader_u8(&reader) != 0;
    struct slice records;
    struct buffer answer = {0};
    if (reader.failed || !forward_take_body(message, &reader, &records)) {
        return false;
    }
    if (replaces) {
        channel_index_forget(&sync->sessions->remote_channels, from);
    }
    buffer_put_u64(&answer, epoch);
    buffer_put_u64(&answer, sequence);
    registry_send(sync->registry, from, PEER_MESSAGE_SUBSCRIBERS_ACK, &answer);
    return channel_index_import(&sync->sessions->remote_channels, from, records,
                                sync->local->config->max_memory_inflight / 4);
}
