#include "raft/transport/peer_queues.h"

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"

/* The queued messages of one kind of traffic. */
struct traffic_usage {
    uint64_t bytes;
    uint64_t bytes_by_priority[PEER_PRIORITIES];
};

/* One message: a single allocation of the struct, the attachments' pointers, and the head. */
struct queued {
    struct list_node node;
    enum peer_priority priority;
    uint16_t group;
    struct traffic_usage *usage;
    uint64_t memory; /* contribution to `usage` */
    uint64_t left;   /* bytes that no batch has taken yet */
    bool started;
    uint8_t *head;
    size_t head_size;
    unsigned n_attachments;
    unsigned current; /* part being sent: 0 is the head, i is attachment i - 1 */
    size_t offset;    /* in that part */
    struct payload *attachments[];
};

struct peer_queues {
    struct list_node queues[PEER_PRIORITIES];
    struct traffic_usage usage[PEER_TRAFFIC_KINDS];
    uint64_t queue_bytes;
    uint32_t *bulk_by_group;
    unsigned n_groups; /* length of bulk_by_group */

    /* The current batch. */
    bool composed;
    struct list_node done; /* messages whose last byte is in it */
    uint64_t size;
    uint8_t *copied;
    size_t copied_size;
    bool last_is_copied; /* the last piece lies at the end of `copied` */
    struct slice pieces[PEER_QUEUES_PIECES_MAX];
    unsigned n_pieces;
};

struct peer_queues *peer_queues_new(uint64_t queue_bytes) {
    struct peer_queues *queues = mem_zalloc(1, sizeof *queues);
    for (unsigned priority = 0; priority < PEER_PRIORITIES; priority++) {
        list_init(&queues->queues[priority]);
    }
    list_init(&queues->done);
    queues->queue_bytes = queue_bytes;
    queues->copied = mem_alloc(PEER_QUEUES_BATCH_MAX);
    return queues;
}

static void queued_free(struct peer_queues *queues, struct queued *queued) {
    list_remove(&queued->node);
    queued->usage->bytes -= queued->memory;
    queued->usage->bytes_by_priority[queued->priority] -= queued->memory;
    if (queued->priority == PEER_PRIORITY_BULK) {
        queues->bulk_by_group[queued->group]--;
    }
    for (unsigned i = 0; i < queued->n_attachments; i++) {
        payload_unref(queued->attachments[i]);
    }
    mem_free(queued);
}

static void queue_drop(struct peer_queues *queues, struct list_node *queue) {
    struct list_node *node;
    while ((node = list_first(queue)) != NULL) {
        queued_free(queues, LIST_ENTRY(node, struct queued, node));
    }
}

void peer_queues_free(struct peer_queues *queues) {
    if (queues == NULL) {
        return;
    }
    queue_drop(queues, &queues->done);
    for (unsigned priority = 0; priority < PEER_PRIORITIES; priority++) {
        queue_drop(queues, &queues->queues[priority]);
    }
    ASSERT(peer_queues_bytes(queues) == 0);
    mem_free(queues->bulk_by_group);
    mem_free(queues->copied);
    mem_free(queues);
}

static bool has_room(const struct peer_queues *queues, const struct traffic_usage *usage,
                     enum peer_priority priority, uint64_t memory) {
    if (usage->bytes_by_priority[priority] <= queues->queue_bytes / PEER_QUEUE_PARTS) {
        return true;
    }
    uint64_t reserve = priority == PEER_PRIORITY_URGENT ? PEER_URGENT_RESERVE : 0;
    uint64_t limit = queues->queue_bytes + reserve;
    return usage->bytes <= limit && memory <= limit - usage->bytes;
}

static void count_bulk(struct peer_queues *queues, uint16_t group) {
    if (group >= queues->n_groups) {
        unsigned n = (unsigned)group + 1;
        queues->bulk_by_group = mem_realloc(queues->bulk_by_group, n * sizeof(uint32_t));
        memset(queues->bulk_by_group + queues->n_groups, 0,
               (n - queues->n_groups) * sizeof(uint32_t));
        queues->n_groups = n;
    }
    queues->bulk_by_group[group]++;
}

bool peer_queues_push(struct peer_queues *queues, enum peer_priority priority,
                      const struct peer_message *message) {
    ASSERT(priority < PEER_PRIORITIES && message->traffic < PEER_TRAFFIC_KINDS);
    ASSERT(wire_message_is_valid(message));
    size_t pointers = message->n_attachments * sizeof(struct payload *);
    size_t head_size = wire_message_head_size(message);
    uint64_t size = wire_message_size(message);
    uint64_t memory = sizeof(struct queued) + pointers + size;
    struct traffic_usage *usage = &queues->usage[message->traffic];
    if (!has_room(queues, usage, priority, memory)) {
        return false;
    }
    struct queued *queued = mem_alloc(sizeof *queued + pointers + head_size);
    *queued = (struct queued){.priority = priority,
                              .group = message->group,
                              .usage = usage,
                              .memory = memory,
                              .left = size,
                              .head = (uint8_t *)queued->attachments + pointers,
                              .head_size = head_size,
                              .n_attachments = message->n_attachments};
    wire_message_encode_head(message, queued->head);
    for (unsigned i = 0; i < message->n_attachments; i++) {
        queued->attachments[i] = payload_ref(message->attachments[i]);
    }
    list_push(&queues->queues[priority], &queued->node);
    usage->bytes_by_priority[priority] += memory;
    usage->bytes += memory;
    if (priority == PEER_PRIORITY_BULK) {
        count_bulk(queues, message->group);
    }
    return true;
}

static void add_piece(struct peer_queues *queues, struct slice piece, bool is_copied) {
    ASSERT(queues->n_pieces < PEER_QUEUES_PIECES_MAX);
    queues->pieces[queues->n_pieces++] = piece;
    queues->last_is_copied = is_copied;
}

/* Allocates `size` bytes in the copy buffer, extending the last piece if it is adjacent. */
static uint8_t *add_copied(struct peer_queues *queues, size_t size) {
    ASSERT(queues->copied_size + size <= PEER_QUEUES_BATCH_MAX);
    uint8_t *at = queues->copied + queues->copied_size;
    queues->copied_size += size;
    if (queues->n_pieces > 0 && queues->last_is_copied) {
        queues->pieces[queues->n_pieces - 1].size += size;
    } else {
        add_piece(queues, slice_make(at, size), true);
    }
    return at;
}

static void add_bytes(struct peer_queues *queues, struct slice bytes) {
    if (bytes.size > PEER_QUEUES_COPY_MAX) {
        add_piece(queues, bytes, false);
    } else {
        memcpy(add_copied(queues, bytes.size), bytes.data, bytes.size);
    }
}

/* The next bytes of the message, at most `max`, all from one part. */
static struct slice queued_take(struct queued *queued, size_t max) {
    for (;;) {
        struct slice part = queued->current == 0
                                ? slice_make(queued->head, queued->head_size)
                                : payload_slice(queued->attachments[queued->current - 1]);
        if (queued->offset < part.size) {
            size_t n = part.size - queued->offset < max ? part.size - queued->offset : max;
            struct slice bytes = slice_make(part.data + queued->offset, n);
            queued->offset += n;
            return bytes;
        }
        ASSERT(queued->current < queued->n_attachments);
        queued->current++;
        queued->offset = 0;
    }
}

static size_t next_fragment_size(const struct queued *queued) {
    return queued->left < WIRE_FRAGMENT_BODY_MAX ? (size_t)queued->left : WIRE_FRAGMENT_BODY_MAX;
}

static void add_fragment(struct peer_queues *queues, struct queued *queued) {
    size_t size = next_fragment_size(queued);
    unsigned flags = queued->started ? 0 : WIRE_FLAG_FIRST;
    flags |= size == queued->left ? WIRE_FLAG_LAST : 0;
    uint8_t *header = add_copied(queues, WIRE_FRAGMENT_HEADER);
    uint32_t crc = wire_fragment_begin(header, queued->priority, flags, size);
    for (size_t taken = 0; taken < size;) {
        struct slice bytes = queued_take(queued, size - taken);
        crc = crc32c(crc, bytes.data, bytes.size);
        add_bytes(queues, bytes);
        taken += bytes.size;
    }
    wire_fragment_finish(header, crc);
    queued->started = true;
    queued->left -= size;
    queues->size += WIRE_FRAGMENT_HEADER + size;
    if (queued->left == 0) {
        list_move(&queues->done, &queued->node);
    }
}

/* Fills the batch from one priority, leaving `reserve` bytes for others. */
static void fill_from_priority(struct peer_queues *queues, enum peer_priority priority,
                               uint64_t reserve) {
    LIST_DRAIN(struct queued, queued, &queues->queues[priority], node) {
        uint64_t size = WIRE_FRAGMENT_HEADER + next_fragment_size(queued);
        if (queues->size + size + reserve > PEER_QUEUES_BATCH_MAX) {
            return;
        }
        add_fragment(queues, queued);
    }
}

unsigned peer_queues_compose(struct peer_queues *queues, const struct slice **pieces) {
    ASSERT(!queues->composed);
    uint64_t reserve = 0;
    for (unsigned priority = 0; priority < PEER_PRIORITIES; priority++) {
        reserve += list_empty(&queues->queues[priority]) ? 0 : PEER_QUEUES_FRAGMENT_MAX;
    }
    for (unsigned priority = 0; priority < PEER_PRIORITIES; priority++) {
        reserve -= list_empty(&queues->queues[priority]) ? 0 : PEER_QUEUES_FRAGMENT_MAX;
        fill_from_priority(queues, (enum peer_priority)priority, reserve);
    }
    ASSERT(reserve == 0);
    queues->composed = queues->n_pieces > 0;
    *pieces = queues->pieces;
    return queues->n_pieces;
}

void peer_queues_release(struct peer_queues *queues) {
    ASSERT(queues->composed);
    queue_drop(queues, &queues->done);
    queues->composed = false;
    queues->size = 0;
    queues->copied_size = 0;
    queues->n_pieces = 0;
}

uint64_t peer_queues_bytes(const struct peer_queues *queues) {
    return queues->usage[PEER_TRAFFIC_OTHER].bytes + queues->usage[PEER_TRAFFIC_ENTRIES].bytes;
}

uint64_t peer_queues_traffic_bytes(const struct peer_queues *queues, enum peer_traffic traffic) {
    return queues->usage[traffic].bytes;
}

uint64_t peer_queues_bulk_queued(const struct peer_queues *queues, uint16_t group) {
    return group < queues->n_groups ? queues->bulk_by_group[group] : 0;
}
