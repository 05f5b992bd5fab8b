#include "protocol/frame.h"

#include <string.h>

enum { CREDITS_PER_WINDOW = 4 };

_Static_assert(FRAME_WINDOW_MAX < 1 << 24, "a whole window of credit must fit in one frame");

static struct slice take(struct slice *input, size_t max) {
    struct slice part = slice_make(input->data, input->size < max ? input->size : max);
    *input = slice_make(input->data + part.size, input->size - part.size);
    return part;
}

static bool decode_header(struct frame_decoder *decoder, struct frame *frame) {
    uint32_t size = bytes_get_u32(decoder->header) >> 8;
    frame->kind = decoder->header[0];
    switch (decoder->header[0]) {
    case FRAME_OPEN:
    case FRAME_DATA:
        decoder->missing = size;
        return size <= FRAME_DATA_MAX;
    case FRAME_CREDIT:
    case FRAME_WINDOW:
        frame->credit = size;
        return true;
    case FRAME_CLOSE:
    case FRAME_REFUSE:
    case FRAME_STOPPING:
        return size == 0;
    default:
        return false;
    }
}

enum frame_status frame_decode(struct frame_decoder *decoder, struct slice *input,
                               struct frame *frame) {
    if (input->size == 0) {
        return FRAME_INCOMPLETE;
    }
    *frame = (struct frame){.kind = FRAME_DATA};
    if (decoder->missing == 0) {
        struct slice part = take(input, FRAME_HEADER_SIZE - decoder->header_size);
        memcpy(decoder->header + decoder->header_size, part.data, part.size);
        decoder->header_size += (unsigned)part.size;
        if (decoder->header_size < FRAME_HEADER_SIZE) {
            return FRAME_INCOMPLETE;
        }
        decoder->header_size = 0;
        if (!decode_header(decoder, frame)) {
            return FRAME_INVALID;
        }
    }
    frame->lane = bytes_get_u32(decoder->header + 4);
    frame->data = take(input, decoder->missing);
    decoder->missing -= (uint32_t)frame->data.size;
    return FRAME_READY;
}

void frame_encode_header(uint8_t header[FRAME_HEADER_SIZE], enum frame_kind kind, uint32_t lane,
                         size_t size) {
    bytes_put_u32(header, (uint32_t)size << 8 | (uint32_t)kind);
    bytes_put_u32(header + 4, lane);
}

size_t frame_flow_room(const struct frame_flow *flow, uint32_t window) {
    uint32_t room = window - flow->sent;
    return room < FRAME_DATA_MAX ? room : FRAME_DATA_MAX;
}

bool frame_flow_receive(struct frame_flow *flow, uint32_t window, const struct frame *frame) {
    if (frame->credit > flow->sent || frame->data.size > window - flow->received) {
        return false;
    }
    flow->sent -= frame->credit;
    flow->received += (uint32_t)frame->data.size;
    return true;
}

uint32_t frame_flow_take_credit(struct frame_flow *flow, uint32_t window) {
    uint32_t credit = flow->received >= window / CREDITS_PER_WINDOW ? flow->received : 0;
    flow->received -= credit;
    return credit;
}

bool frame_flow_expects_credit(const struct frame_flow *flow, uint32_t window) {
    return flow->sent >= window / CREDITS_PER_WINDOW;
}
