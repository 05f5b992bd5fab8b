/* The subset of gRPC that the Put and Range calls of etcdserverpb.KV need. Each request is one
 * stream with two frames:
 *
 *     HEADERS  the call, without HPACK's dynamic table or Huffman codes (RFC 7541, 6.1 and 6.2.2)
 *     DATA     u8 0, u32 big-endian size, {bytes key = 1; bytes value = 2, only in a Put}
 *
 * A reply consists of HEADERS, DATA and trailers. An error is a single HEADERS frame. Range is
 * linearizable by default. */
#include "bench/load/dialect.h"

/* A frame of HTTP/2 (RFC 9113, 4.1): u24 size, u8 type, u8 flags, u32 stream, payload. */
enum {
    FRAME_HEAD = 9,
    FRAME_DATA = 0,
    FRAME_HEADERS = 1,
    FRAME_RESET = 3,
    FRAME_SETTINGS = 4,
    FRAME_PING = 6,
    FRAME_GOAWAY = 7,
    FRAME_WINDOW = 8,
    FLAG_ACK = 1,
    FLAG_END_STREAM = 1,
    FLAG_END_HEADERS = 4
};

/* The flow control window for the connection's lifetime. It is never extended. */
enum { WINDOW_GRANTED = 0x7fffffff - 65535 };

enum { HPACK_STATUS_200 = 0x88, GRPC_PREFIX = 5 };

/* Client streams have odd, increasing IDs. This bit marks reads, so that a reply can be checked
 * without remembering its request. */
enum { STREAM_IS_READ = 2 };

static void put_big_endian(struct buffer *out, uint32_t value, unsigned bytes) {
    for (unsigned i = bytes; i > 0; i--) {
        buffer_put_u8(out, (uint8_t)(value >> (8 * (i - 1))));
    }
}

static void put_frame_head(struct buffer *out, size_t size, uint8_t type, uint8_t flags,
                           uint32_t stream) {
    put_big_endian(out, (uint32_t)size, 3);
    buffer_put_u8(out, type);
    buffer_put_u8(out, flags);
    put_big_endian(out, stream, 4);
}

static unsigned greet(struct buffer *out, const char *token) {
    (void)token;
    buffer_append_slice(out, slice_of("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
    put_frame_head(out, 0, FRAME_SETTINGS, 0, 0);
    put_frame_head(out, 4, FRAME_WINDOW, 0, 0);
    put_big_endian(out, WINDOW_GRANTED, 4);
    return 0;
}

/* A field whose name is number `index` of HPACK's static table. */
static void put_field(struct buffer *out, const char *index, const char *value) {
    buffer_append_slice(out, slice_of(index));
    buffer_put_u8(out, (uint8_t)strlen(value));
    buffer_append_slice(out, slice_of(value));
}

static void put_call(struct buffer *out, const struct request *request) {
    buffer_append_slice(out, slice_of("\x83\x86")); /* :method POST, :scheme http */
    put_field(out, "\x04", request->is_get ? "/etcdserverpb.KV/Range" : "/etcdserverpb.KV/Put");
    put_field(out, "\x01", "localhost");
    put_field(out, "\x0f\x10", "application/grpc");
    buffer_put_u8(out, 0); /* a field with a literal name */
    put_field(out, "\x02te", "trailers");
    if (request->token[0] != '\0') {
        buffer_put_u8(out, 0);
        put_field(out, "\x05token", request->token);
    }
}

static void put_varint(struct buffer *out, size_t value) {
    for (; value > 127; value >>= 7) {
        buffer_put_u8(out, (uint8_t)(value | 128));
    }
    buffer_put_u8(out, (uint8_t)value);
}

static void put_field_bytes(struct buffer *out, uint8_t field, struct slice bytes) {
    buffer_put_u8(out, (uint8_t)(field << 3 | 2));
    put_varint(out, bytes.size);
    buffer_append_slice(out, bytes);
}

/* Stores the size of the data from `start` on in the big-endian field of `bytes` bytes at
 * `place`. */
static void patch_length(struct buffer *out, size_t place, unsigned bytes, size_t start) {
    size_t size = out->size - start;
    for (unsigned i = 0; i < bytes; i++) {
        out->data[place + i] = (uint8_t)(size >> (8 * (bytes - 1 - i)));
    }
}

static void ask(struct buffer *out, const struct request *request) {
    uint32_t stream = 4 * request->number + 1 + (request->is_get ? STREAM_IS_READ : 0);
    size_t at = out->size;
    put_frame_head(out, 0, FRAME_HEADERS, FLAG_END_HEADERS, stream);
    put_call(out, request);
    patch_length(out, at, 3, at + FRAME_HEAD);

    at = out->size;
    put_frame_head(out, 0, FRAME_DATA, FLAG_END_STREAM, stream);
    buffer_put_u8(out, 0); /* not compressed */
    put_big_endian(out, 0, 4);
    size_t message = out->size;
    put_field_bytes(out, 1, slice_make(request->key, KEY_SIZE));
    if (!request->is_get) {
        put_field_bytes(out, 2, request->value);
    }
    patch_length(out, message - 4, 4, message);
    patch_length(out, at, 3, at + FRAME_HEAD);
}

struct frame {
    uint8_t type;
    uint8_t flags;
    bool is_read;
    struct slice payload;
};

static bool next_frame(struct slice in, struct frame *frame, size_t *size) {
    if (in.size < FRAME_HEAD) {
        return false;
    }
    size_t payload = (size_t)in.data[0] << 16 | (size_t)in.data[1] << 8 | in.data[2];
    *size = FRAME_HEAD + payload;
    frame->type = in.data[3];
    frame->flags = in.data[4];
    frame->is_read = (in.data[8] & STREAM_IS_READ) != 0;
    frame->payload = slice_make(in.data + FRAME_HEAD, payload);
    return in.size >= *size;
}

static void answer_settings_or_ping(const struct frame *frame, struct buffer *out) {
    bool is_ping = frame->type == FRAME_PING;
    if ((frame->flags & FLAG_ACK) == 0) {
        put_frame_head(out, is_ping ? frame->payload.size : 0, frame->type, FLAG_ACK, 0);
        buffer_append(out, frame->payload.data, is_ping ? frame->payload.size : 0);
    }
}

/* Trailers also end a stream, but have no HTTP status. */
static bool is_rejection(const struct frame *frame) {
    return (frame->flags & FLAG_END_STREAM) != 0 && frame->payload.size > 0 &&
           frame->payload.data[0] == HPACK_STATUS_200;
}

/* A RangeResponse without a match has only its header field: a tag, a size byte and the header. */
static bool has_match(struct slice reply) {
    size_t header = GRPC_PREFIX + 2;
    return reply.size > header && reply.size > header + reply.data[header - 1];
}

static enum error_code take(struct slice in, size_t *used, uint64_t *n, struct buffer *out,
                            struct error *error) {
    struct frame frame;
    size_t size;
    *used = 0;
    while (next_frame(slice_make(in.data + *used, in.size - *used), &frame, &size)) {
        *used += size;
        switch (frame.type) {
        case FRAME_DATA:
            if (frame.is_read && !has_match(frame.payload)) {
                return error_set(error, ERROR_GENERIC, "etcd did not find a key");
            }
            ++*n;
            break;
        case FRAME_HEADERS:
            if (is_rejection(&frame)) {
                return error_set(error, ERROR_GENERIC, "etcd rejected a request");
            }
            break;
        case FRAME_SETTINGS:
        case FRAME_PING:
            answer_settings_or_ping(&frame, out);
            break;
        case FRAME_RESET:
        case FRAME_GOAWAY:
            return error_set(error, ERROR_GENERIC, "etcd ends a connection");
        default:
            break;
        }
    }
    return ERROR_NONE;
}

const struct dialect dialect_etcd = {
    .tls_protocol = "\x02h2", .greet = greet, .ask = ask, .take = take};
