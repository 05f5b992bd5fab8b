/* Decoders of forwarded operations and their answers. The first byte picks the type (bits 0 and 2)
 * and whether what follows the header comes as an attachment (bit 1): then a u16 gives the
 * header's size. What decodes must encode to a message that decodes to the same. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/assert.h"
#include "node/machine/keyspace/events.h"
#include "node/router/forward.h"
#include "node/router/outcomes/outcomes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_forward(const struct peer_message *message) {
    struct forward forward;
    struct forward again;
    if (!forward_decode(message, &forward)) {
        return;
    }
    struct buffer header = {0};
    struct payload *attachment = NULL;
    struct peer_message encoded;
    forward_encode(&forward, message->group, &header, &attachment, &encoded);
    ASSERT(forward_decode(&encoded, &again));
    ASSERT(again.term == forward.term && again.series == forward.series);
    ASSERT(again.boot == forward.boot && again.sequence == forward.sequence);
    ASSERT(again.flags == forward.flags && slice_equal(again.command, forward.command));
    payload_unref(attachment);
    buffer_free(&header);
}

static void try_reply(const struct peer_message *message) {
    struct forward_reply reply;
    struct forward_reply again;
    if (forward_reply_decode(message, &reply)) {
        struct buffer header = {0};
        struct payload *attachment = NULL;
        struct peer_message encoded;
        if (reply.kind == FORWARD_REPLY_BULK) {
            reply.kind = FORWARD_REPLY_RESULT; /* which of the two is the encoder's choice */
        }
        (void)forward_reply_encode(&reply, message->group, &header, &attachment, &encoded);
        ASSERT(forward_reply_decode(&encoded, &again));
        ASSERT(again.term == reply.term && again.series == reply.series);
        ASSERT(again.boot == reply.boot && again.sequence == reply.sequence);
        ASSERT(again.result.kind == reply.result.kind && again.result.code == reply.result.code);
        ASSERT(again.result.integer == reply.result.integer);
        ASSERT(slice_equal(buffer_slice(&again.result.data), buffer_slice(&reply.result.data)));
        result_free(&again.result);
        payload_unref(attachment);
        buffer_free(&header);
    }
    result_free(&reply.result);
}

static void try_recalled(const struct peer_message *message) {
    struct forward_recall recall;
    if (forward_recall_decode(message, &recall)) {
        struct reader records = reader_make(recall.records);
        for (struct job_result result; outcomes_next(&records, &result);) {
            result_free(&result.result);
        }
    }
}

/* What is called sound is read without further checks. */
static void try_events(struct slice events) {
    enum { LAST = 1000 };
    struct machine_event_cursor at = {0};
    struct machine_event event;
    if (machine_events_are_valid(events, LAST)) {
        while (machine_event_next(events, &at, &event)) {
            ASSERT(event.index <= LAST);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader reader = reader_make(slice_make(data, size));
    uint8_t choice = reader_u8(&reader);
    struct payload *attachment = NULL;
    struct peer_message message = {.group = 3};
    if (choice & 2) {
        uint16_t header_size = reader_u16(&reader);
        message.header = reader_take(&reader, header_size);
        attachment = payload_copy(reader.rest);
        message.n_attachments = 1;
        message.attachments = &attachment;
    } else {
        message.header = reader.rest;
    }
    if (choice & 4) {
        message.type = choice & 1 ? PEER_MESSAGE_RECALLED : PEER_MESSAGE_RECALL;
        try_recalled(&message);
        try_events(reader.rest);
    } else if (choice & 1) {
        message.type = PEER_MESSAGE_REPLY;
        try_reply(&message);
    } else {
        message.type = PEER_MESSAGE_FORWARD;
        try_forward(&message);
    }
    payload_unref(attachment);
    return 0;
}
