/* The framing of a multiplexed connection, which begins after the reply to CLIENT MULTIPLEX.
 *
 * The connection carries any number of lanes. A lane is an ordered exchange of RESP commands and
 * replies that does not wait for other lanes. Each frame has this little-endian header:
 *
 *     u8 kind | u24 size | u32 lane ID
 *
 * The client chooses the IDs. Frames for an unknown lane are ignored, because both sides can close
 * a lane. In each direction, a lane may have one window of data for which the receiver has not yet
 * returned credit. A receiver therefore never has to stop reading because of one lane.
 *
 * This module neither allocates memory nor does I/O. The server and the client library share it. */
#pragma once

#include "base/bytes.h"

enum frame_kind {
    FRAME_OPEN = 1,    /* from the client: creates the lane, and is otherwise like FRAME_DATA */
    FRAME_DATA = 2,    /* is followed by `size` bytes of RESP, which may be split anywhere */
    FRAME_CREDIT = 3,  /* allows the receiver to send `size` more bytes */
    FRAME_CLOSE = 4,   /* ends the lane; its unanswered commands may have been executed */
    FRAME_REFUSE = 5,  /* from the server: the lane was not created, so nothing was executed */
    FRAME_WINDOW = 6,  /* from the client, while it has no lanes: lowers the window to `size` */
    FRAME_STOPPING = 7 /* like FRAME_REFUSE, but the connection is closing, not at a limit */
};

enum {
    FRAME_HEADER_SIZE = 8,
    FRAME_DATA_MAX = 16 * 1024, /* Lanes take turns after this many bytes. */
    FRAME_WINDOW_MIN = 2 * FRAME_DATA_MAX,
    FRAME_WINDOW_MAX = 4 * 1024 * 1024
};

struct frame {
    enum frame_kind kind;
    uint32_t lane;
    uint32_t credit;   /* of FRAME_CREDIT and FRAME_WINDOW */
    struct slice data; /* of FRAME_OPEN and FRAME_DATA; points into the input */
};

/* A zero-initialized decoder expects a header. */
struct frame_decoder {
    uint8_t header[FRAME_HEADER_SIZE];
    unsigned header_size;
    uint32_t missing; /* bytes of the current frame's data that have not arrived */
};

enum frame_status { FRAME_READY, FRAME_INCOMPLETE, FRAME_INVALID };

/* Consumes the next frame from `input`. Data is never buffered: if only a part of it has arrived,
 * the rest is returned by later calls as FRAME_DATA. FRAME_INCOMPLETE means that `input` is used
 * up. After FRAME_INVALID, the caller must close the connection. */
enum frame_status frame_decode(struct frame_decoder *decoder, struct slice *input,
                               struct frame *frame);
void frame_encode_header(uint8_t header[FRAME_HEADER_SIZE], enum frame_kind kind, uint32_t lane,
                         size_t size);

/* The flow control of one lane. A zero-initialized struct belongs to a new lane. */
struct frame_flow {
    uint32_t sent;     /* bytes for which no credit has come back */
    uint32_t received; /* bytes for which no credit has been returned */
};

/* Returns the largest size that the lane's next data frame may have. */
size_t frame_flow_room(const struct frame_flow *flow, uint32_t window);
/* Records a received frame. Returns false if its data or credit exceeds the window. */
bool frame_flow_receive(struct frame_flow *flow, uint32_t window, const struct frame *frame);
/* Returns the credit that the caller must now send, or 0 if it is not yet worth a frame. */
uint32_t frame_flow_take_credit(struct frame_flow *flow, uint32_t window);
/* Whether the other side will return credit once it has read all that was sent. */
bool frame_flow_expects_credit(const struct frame_flow *flow, uint32_t window);
