#include "node/router/forward.h"

#include <string.h>

#include "base/threshold.h"
#include "node/machine/codec/admission.h"

enum { KIND_WITH_INDEX = 0x80, KIND_WITH_AGE = 0x40 };
enum { FOR_REPLICA = FORWARD_SESSION | FORWARD_EVENTUAL };

static_assert(FORWARD_INLINE_MAX <= PEER_HEADER_MAX / 2, "an inline body leaves room for fields");
/* See budget_reply_bytes(). */
static_assert(RESULT_HEADER_SIZE + LIMIT_REPLY_SIZE + 2 * LIMIT_KEY_SIZE <= LIMIT_ENTRY_SIZE,
              "the result of a single command fits in an attachment");
static_assert(RESULT_HEADER_SIZE + LIMIT_VALUE_SIZE_MAX + 2 * LIMIT_KEY_SIZE <= LIMIT_ENTRY_SIZE,
              "the largest value fits in an attachment, with its key and a cursor");

static void finish(uint8_t type, uint16_t shard, struct slice body, struct payload *holder,
                   struct buffer *header, struct payload **attachment,
                   struct peer_message *message) {
    bool large = body.size > THRESHOLD(FORWARD_INLINE_MAX);
    *attachment = NULL;
    if (large) {
        *attachment =
            payload_is_same_memory(holder, body) ? payload_ref(holder) : payload_copy(body);
    } else {
        buffer_append_slice(header, body);
    }
    *message = (struct peer_message){.type = type,
                                     .group = shard,
                                     .header = buffer_slice(header),
                                     .n_attachments = large ? 1 : 0,
                                     .attachments = large ? attachment : NULL};
}

enum peer_priority forward_put_body(uint8_t type, uint16_t shard, struct slice body,
                                    struct buffer *header, struct payload **attachment,
                                    struct peer_message *message) {
    finish(type, shard, body, NULL, header, attachment, message);
    return *attachment != NULL ? PEER_PRIORITY_BULK : PEER_PRIORITY_NORMAL;
}

/* The body is either inline or attached, but not both. */
bool forward_take_body(const struct peer_message *message, struct reader *reader,
                       struct slice *body) {
    if (message->n_attachments == 0) {
        *body = reader_take(reader, reader->rest.size);
        return true;
    }
    *body = payload_slice(message->attachments[0]);
    return message->n_attachments == 1 && reader_done(reader);
}

void forward_encode(const struct forward *forward, uint16_t shard, struct buffer *header,
                    struct payload **attachment, struct peer_message *message) {
    buffer_put_u64(header, forward->term);
    buffer_put_u64(header, forward->series);
    buffer_put_u64(header, forward->boot);
    buffer_put_u64(header, forward->sequence);
    buffer_put_u8(header, forward->flags);
    if ((forward->flags & FOR_REPLICA) != 0) {
        buffer_put_u64(header, forward->bound);
    }
    finish(PEER_MESSAGE_FORWARD, shard, forward->command, forward->holder, header, attachment,
           message);
}

bool forward_decode(const struct peer_message *message, struct forward *forward) {
    struct reader reader = reader_make(message->header);
    forward->term = reader_u64(&reader);
    forward->series = reader_u64(&reader);
    forward->boot = reader_u64(&reader);
    forward->sequence = reader_u64(&reader);
    forward->flags = reader_u8(&reader);
    forward->bound = (forward->flags & FOR_REPLICA) != 0 ? reader_u64(&reader) : 0;
    if (reader.failed || !forward_take_body(message, &reader, &forward->command)) {
        return false;
    }
    forward->holder = message->n_attachments > 0 ? message->attachments[0] : NULL;
    struct command command;
    bool is_write = (forward->flags & FORWARD_WRITE) != 0;
    if (admission_check_operation(forward->command, is_write, &command, NULL) != ERROR_NONE) {
        return false;
    }
    bool is_fence = (forward->flags & FORWARD_FENCE) != 0;
    bool after_writes = (forward->flags & FORWARD_AFTER_WRITES) != 0;
    bool is_script = (forward->flags & FORWARD_SCRIPT) != 0;
    const unsigned known = FORWARD_WRITE | FORWARD_AFTER_WRITES | FORWARD_FENCE | FORWARD_SCRIPT |
                           (is_write ? FORWARD_RESERVE : FORWARD_CONFIRMS_TERM);
    return !(is_write && after_writes) && (command.kind == COMMAND_FENCE) == is_fence &&
           command_runs_script(forward->command) == (is_script && !is_fence) &&
           ((forward->flags & ~known) == 0 || forward->flags == FORWARD_SESSION ||
            forward->flags == FORWARD_EVENTUAL);
}

static bool is_result(unsigned kind) {
    return kind == FORWARD_REPLY_RESULT || kind == FORWARD_REPLY_BULK;
}

bool forward_result_fits(const struct result *result) {
    return RESULT_HEADER_SIZE + result->data.size <= LIMIT_ENTRY_SIZE;
}

/* The event loop does this, where copying a large result would delay every project. */
static struct buffer encode_body(const struct forward_reply *reply, bool is_raw) {
    struct buffer body = {0};
    if (reply->kind == FORWARD_REPLY_SCRIPT_TIME) {
        buffer_put_u32(&body, reply->script_cpu_ms);
    } else if (reply->held_for != 0) {
        buffer_put_u8(&body, reply->held_for);
    }
    if (reply->kind != FORWARD_REPLY_RESULT && reply->kind != FORWARD_REPLY_FAILED) {
        return body;
    }
    bool moves = reply->owner != NULL && reply->result.data.size > THRESHOLD(FORWARD_INLINE_MAX);
    if (moves && is_raw) {
        body = reply->owner->data;
        *reply->owner = (struct result){0};
    } else if (moves) {
        body = result_encode_in_place(reply->owner);
    } else if (is_raw) {
        buffer_append_slice(&body, buffer_slice(&reply->result.data));
    } else {
        result_encode(&body, &reply->result);
    }
    return body;
}

enum peer_priority forward_reply_encode(const struct forward_reply *reply, uint16_t shard,
                                        struct buffer *header, struct payload **attachment,
                                        struct peer_message *message) {
    bool large = reply->kind == FORWARD_REPLY_RESULT && reply->result.kind == RESULT_BULK &&
                 !reply->result.is_replay &&
                 reply->result.data.size > THRESHOLD(FORWARD_INLINE_MAX);
    struct buffer encoded = encode_body(reply, large);
    struct payload *holder =
        encoded.size > THRESHOLD(FORWARD_INLINE_MAX) ? payload_from_buffer(&encoded) : NULL;
    const struct slice body = holder != NULL ? payload_slice(holder) : buffer_slice(&encoded);
    buffer_put_u64(header, reply->term);
    buffer_put_u64(header, reply->series);
    buffer_put_u64(header, reply->boot);
    buffer_put_u64(header, reply->sequence);
    unsigned kind = large ? FORWARD_REPLY_BULK : reply->kind;
    if (is_result(kind) && reply->index > 0) {
        kind |= KIND_WITH_INDEX | (reply->age_ms > 0 ? KIND_WITH_AGE : 0);
        buffer_put_u8(header, (uint8_t)kind);
        buffer_put_u64(header, reply->index);
        if (reply->age_ms > 0) {
            buffer_put_u64(header, reply->age_ms);
        }
    } else {
        buffer_put_u8(header, (uint8_t)kind);
    }
    finish(PEER_MESSAGE_REPLY, shard, body, holder, header, attachment, message);
    payload_unref(holder);
    buffer_free(&encoded);
    return *attachment != NULL ? PEER_PRIORITY_BULK : PEER_PRIORITY_NORMAL;
}

bool forward_reply_decode(const struct peer_message *message, struct forward_reply *reply) {
    struct reader reader = reader_make(message->header);
    struct slice body;
    memset(reply, 0, sizeof *reply);
    reply->term = reader_u64(&reader);
    reply->series = reader_u64(&reader);
    reply->boot = reader_u64(&reader);
    reply->sequence = reader_u64(&reader);
    unsigned kind = reader_u8(&reader);
    if ((kind & KIND_WITH_INDEX) != 0) {
        bool has_age = (kind & KIND_WITH_AGE) != 0;
        kind &= ~(unsigned)(KIND_WITH_INDEX | KIND_WITH_AGE);
        reply->index = reader_u64(&reader);
        reply->age_ms = has_age ? reader_u64(&reader) : 0;
        if (!is_result(kind) || reply->index == 0 || (has_age && reply->age_ms == 0)) {
            return false;
        }
    }
    if (reader.failed || !forward_take_body(message, &reader, &body)) {
        return false;
    }
    reply->kind = (enum forward_reply_kind)kind;
    struct payload *holder = message->n_attachments > 0 ? message->attachments[0] : NULL;
    switch (kind) {
    case FORWARD_REPLY_RESULT:
        if (result_parse(body, &reply->result, &body, NULL) != ERROR_NONE) {
            return false;
        }
        reply->result.data = payload_extract(holder, body);
        return true;
    case FORWARD_REPLY_BULK:
        reply->result.kind = RESULT_BULK;
        reply->result.data = payload_extract(holder, body);
        return true;
    case FORWARD_REPLY_REFUSED:
        return body.size == 0;
    case FORWARD_REPLY_HELD:
        reply->held_for = body.size == 1 ? body.data[0] : 0;
        return body.size == 0 || reply->held_for != 0;
    case FORWARD_REPLY_SCRIPT_TIME:
        reader = reader_make(body);
        reply->script_cpu_ms = reader_u32(&reader);
        return reader_done(&reader);
    case FORWARD_REPLY_FAILED:
        return result_decode(body, &reply->result, NULL) == ERROR_NONE &&
               (reply->result.kind == RESULT_ERROR || reply->result.kind == RESULT_REPLY);
    default:
        return false;
    }
}

enum peer_priority forward_recall_encode(const struct forward_recall *recall, uint8_t type,
                                         uint16_t shard, struct buffer *header,
                                         struct payload **attachment,
                                         struct peer_message *message) {
    buffer_put_u64(header, recall->boot);
    buffer_put_u64(header, recall->lowest);
    buffer_put_u8(header, recall->is_scripts);
    if (type == PEER_MESSAGE_RECALLED) {
        buffer_put_u64(header, recall->since);
        buffer_put_u64(header, recall->term);
    }
    (void)forward_put_body(type, shard, recall->records, header, attachment, message);
    /* An answer reports large results as lost, so it must not overtake their replies. */
    return type == PEER_MESSAGE_RECALLED ? PEER_PRIORITY_BULK : PEER_PRIORITY_NORMAL;
}

bool forward_recall_decode(const struct peer_message *message, struct forward_recall *recall) {
    struct reader reader = reader_make(message->header);
    bool is_answer = message->type == PEER_MESSAGE_RECALLED;
    recall->boot = reader_u64(&reader);
    recall->lowest = reader_u64(&reader);
    uint8_t is_scripts = reader_u8(&reader);
    recall->is_scripts = is_scripts == 1;
    recall->since = is_answer ? reader_u64(&reader) : 0;
    recall->term = is_answer ? reader_u64(&reader) : 0;
    return !reader.failed && is_scripts <= 1 &&
           forward_take_body(message, &reader, &recall->records) &&
           (is_answer || recall->records.size == 0);
}
