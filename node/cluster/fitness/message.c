#include "node/cluster/fitness/message.h"

enum { FLAG_SYMPTOM_NOW = 1, FLAG_PROBATION = 2, FLAG_VOTES_SLOWLY = 4 };

static_assert(LIMIT_NODES <= UINT8_MAX, "the number of links is a byte");

void fitness_message_encode(const struct fitness_message *message, struct buffer *out) {
    buffer_put_u8(out, message->faults);
    buffer_put_u8(out, message->symptoms);
    buffer_put_u8(out, (uint8_t)((message->has_symptom_now ? FLAG_SYMPTOM_NOW : 0) |
                                 (message->is_on_probation ? FLAG_PROBATION : 0) |
                                 (message->votes_slowly ? FLAG_VOTES_SLOWLY : 0)));
    buffer_put_u8(out, message->recent_relapses);
    buffer_put_u64(out, message->longest_wait_ms);
    buffer_put_u64(out, message->uptime_ms);
    buffer_put_u64(out, message->interval_ms);
    buffer_put_u8(out, (uint8_t)message->n_links);
    for (unsigned i = 0; i < message->n_links; i++) {
        buffer_put_u32(out, message->links[i].node);
        buffer_put_u8(out, message->links[i].is_mutual);
    }
}

bool fitness_message_decode(struct slice bytes, struct fitness_message *message) {
    struct reader reader = reader_make(bytes);
    message->faults = reader_u8(&reader);
    message->symptoms = reader_u8(&reader);
    uint8_t flags = reader_u8(&reader);
    message->has_symptom_now = (flags & FLAG_SYMPTOM_NOW) != 0;
    message->is_on_probation = (flags & FLAG_PROBATION) != 0;
    message->votes_slowly = (flags & FLAG_VOTES_SLOWLY) != 0;
    message->recent_relapses = reader_u8(&reader);
    message->longest_wait_ms = reader_u64(&reader);
    message->uptime_ms = reader_u64(&reader);
    message->interval_ms = reader_u64(&reader);
    message->n_links = reader_u8(&reader);
    if (message->n_links > LIMIT_NODES) {
        return false;
    }
    for (unsigned i = 0; i < message->n_links; i++) {
        message->links[i].node = reader_u32(&reader);
        message->links[i].is_mutual = reader_u8(&reader) != 0;
    }
    return !reader.failed;
}

const struct fitness_link *fitness_message_link(const struct fitness_message *message,
                                                uint64_t node) {
    for (unsigned i = 0; i < message->n_links; i++) {
        if (message->links[i].node == node) {
            return &message->links[i];
        }
    }
    return NULL;
}
