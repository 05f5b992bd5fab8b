/* The peer protocol's wire format, with encoders and incremental decoders that do no I/O. All
 * integers are little-endian. peers.h explains the protocol.
 *
 * A handshake frame has the same header layout in every version:
 *
 *      0        4         6      7      8         12        16
 *     +--------+---------+------+------+---------+---------+------------
 *     | "IKVP" | version | kind | zero | length  | crc32c  | body ...
 *     +--------+---------+------+------+---------+---------+------------
 *       u8[4]     u16       u8     u8      u32       u32     length bytes, at most 1 KiB
 *
 *     crc32c covers bytes 0..11 and the body.
 *     HELLO (1):   cluster (u32 length, bytes), from u64, incarnation u64, boot u64, epoch u64,
 *                  to u64, identity
 *     WELCOME (2): cluster (u32 length, bytes), from u64, incarnation u64, boot u64, identity
 *     REFUSED (3): error code u32, reason (u32 length, bytes)
 *     identity:    cluster id u64, level u32, lowest and highest fragment version u16 each,
 *                  release (u32 length, bytes), named u8 (from feature level 2 on), restoring u8
 *                  (from level 4 on), revision u8 (see peers_revision()); a later release may
 *                  append to it
 *
 * All data after the handshake consists of fragments:
 *
 *      0       1          2       3      4         8         12
 *     +-------+----------+-------+------+---------+---------+------------
 *     | magic | priority | flags | zero | length  | crc32c  | body ...
 *     +-------+----------+-------+------+---------+---------+------------
 *        u8        u8        u8     u8      u32       u32     length bytes, 1 .. 64 KiB
 *
 *     magic is 0xB1, whose low four bits are the version. Flag 1 marks the first fragment of a
 *     message, and flag 2 the last. crc32c covers bytes 0..7 and the body.
 *
 * A message is the concatenation of its fragments' bodies. The first fragment contains at least the
 * 12-byte prefix and the sizes:
 *
 *      0      1      2       4             8               12
 *     +------+------+-------+-------------+---------------+----------+--------+-------------
 *     | type | zero | group | header size | n attachments | sizes[n] | header | attachments
 *     +------+------+-------+-------------+---------------+----------+--------+-------------
 *        u8     u8     u16        u32            u32        u32 each */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "raft/transport/peers.h"

enum {
    WIRE_VERSION = 1,
    WIRE_FRAGMENT_MAGIC = 0xB0 | WIRE_VERSION,
    WIRE_FRAGMENT_HEADER = 12,
    WIRE_FRAGMENT_BODY_MAX = 64 * 1024,
    WIRE_FLAG_FIRST = 1,
    WIRE_FLAG_LAST = 2,
    WIRE_PREFIX_SIZE = 12,
    WIRE_PREFIX_MAX = WIRE_PREFIX_SIZE + 4 * PEER_ATTACHMENTS_MAX,
    WIRE_HANDSHAKE_HEADER = 16,
    WIRE_HANDSHAKE_BODY_MAX = 1024,
    WIRE_HANDSHAKE_MAX = WIRE_HANDSHAKE_HEADER + WIRE_HANDSHAKE_BODY_MAX,
    WIRE_CLUSTER_MAX = 255, /* bytes of a cluster's name */
    WIRE_RELEASE_MAX = PEER_RELEASE_SIZE - 1,
    WIRE_REASON_MAX = 511 /* bytes of a refusal's reason */
};

static_assert(WIRE_PREFIX_MAX <= WIRE_FRAGMENT_BODY_MAX, "the first fragment holds all sizes");
static_assert(WIRE_REASON_MAX < (int)ERROR_MESSAGE_SIZE, "a reason fits into struct error");
static_assert(WIRE_CLUSTER_MAX + WIRE_RELEASE_MAX + 64 <= WIRE_HANDSHAKE_BODY_MAX, "HELLO fits");
static_assert(WIRE_REASON_MAX + 8 <= WIRE_HANDSHAKE_BODY_MAX, "REFUSED fits");

/* The result of feeding bytes to a decoder. */
enum wire_status {
    WIRE_FOUND, /* a message or handshake frame is complete */
    WIRE_MORE,  /* the input is consumed and more is needed */
    WIRE_BROKEN /* invalid data; the connection must be closed */
};

enum wire_handshake_kind { WIRE_HELLO = 1, WIRE_WELCOME = 2, WIRE_REFUSED = 3 };

struct wire_handshake {
    enum wire_handshake_kind kind;
    char cluster[WIRE_CLUSTER_MAX + 1]; /* HELLO and WELCOME */
    uint64_t from;
    uint64_t incarnation;
    uint64_t boot;
    uint64_t epoch; /* HELLO */
    uint64_t to;    /* HELLO */
    /* This and the next five fields are in HELLO and WELCOME; see peer_identity. */
    uint64_t cluster_id;
    uint32_t level;    /* see peer_identity */
    uint16_t wire_min; /* range of fragment versions that the sender supports */
    uint16_t wire_max;
    char release[WIRE_RELEASE_MAX + 1];
    bool named;           /* see peer_identity; not sent at feature level 1 */
    bool is_restoring;    /* see peer_identity */
    uint8_t revision;     /* see peers_revision() */
    enum error_code code; /* REFUSED */
    char reason[WIRE_REASON_MAX + 1];
};

/* Encodes a handshake frame and returns its size. Strings that are too long are truncated. */
size_t wire_handshake_encode(const struct wire_handshake *handshake,
                             uint8_t frame[WIRE_HANDSHAKE_MAX]);

/* Accumulates one handshake frame from input of any size. Initialize it with zeros. */
struct wire_handshake_decoder {
    uint8_t frame[WIRE_HANDSHAKE_MAX];
    size_t size;
};

/* Consumes `input` up to the end of the frame. Returns WIRE_BROKEN with ERROR_VERSION for another
 * protocol version, and with ERROR_CORRUPT for other invalid input. A REFUSED frame of any version
 * is decoded, so that its reason can be logged. */
enum wire_status wire_handshake_decode(struct wire_handshake_decoder *decoder, struct slice *input,
                                       struct wire_handshake *handshake, struct error *error);

/* Returns true if the message is within the limits in raft/transport/peers.h. */
bool wire_message_is_valid(const struct peer_message *message);

/* Return the size of a valid message's head (prefix, sizes and header), and its total size. */
size_t wire_message_head_size(const struct peer_message *message);
uint64_t wire_message_size(const struct peer_message *message);

/* Writes prefix, sizes and header: wire_message_head_size() bytes. */
void wire_message_encode_head(const struct peer_message *message, uint8_t *head);

/* A fragment header is written in two steps, because the body may consist of several pieces.
 * wire_fragment_begin() returns the header's checksum, the caller extends it over the body with
 * crc32c(), and wire_fragment_finish() stores it. */
uint32_t wire_fragment_begin(uint8_t header[WIRE_FRAGMENT_HEADER], enum peer_priority priority,
                             unsigned flags, size_t length);
void wire_fragment_finish(uint8_t header[WIRE_FRAGMENT_HEADER], uint32_t crc);

/* Reassembles fragments, one message at a time per priority. Each byte is copied once, into the
 * head buffer or into an attachment. Attachments are allocated on demand, so each priority uses at
 * most the received bytes plus one attachment. */
struct wire_decoder;

struct wire_decoder *wire_decoder_new(void);
void wire_decoder_free(struct wire_decoder *decoder);

/* Takes bytes from the front of `input` until a message is complete or the input is used up. On
 * WIRE_FOUND, `message` is valid until the next call and the caller takes over its attachments'
 * references. After WIRE_BROKEN every call returns WIRE_BROKEN. */
enum wire_status wire_decoder_next(struct wire_decoder *decoder, struct slice *input,
                                   enum peer_priority *priority, struct peer_message *message,
                                   struct error *error);

/* Returns the decoder's memory usage, including partially received messages. */
uint64_t wire_decoder_memory(const struct wire_decoder *decoder);
