/* Immutable, reference-counted bytes of one log entry, shared by the entry cache, the log thread,
 * the peer links and the state machine threads without copying. Reference counts are atomic. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct payload {
    atomic_uint refs;
    uint16_t room;      /* unused bytes in front of `data` */
    bool has_own_block; /* `data` is not in `memory`, so it can move to or from a buffer. */
    size_t size;
    uint8_t *data;
    uint8_t memory[];
};

/* Payloads of at least PAYLOAD_LARGE bytes have PAYLOAD_HEADROOM bytes of headroom, so that command
 * and log entry headers can be prepended without copying a large value. */
enum { PAYLOAD_LARGE = 64 * 1024, PAYLOAD_HEADROOM = 1024 };

/* Allocates `size` uninitialized bytes with one reference. Fill them before sharing the payload. */
struct payload *payload_new(size_t size);
struct payload *payload_copy(struct slice slice);
/* Takes the memory of a buffer that is not empty. */
struct payload *payload_from_buffer(struct buffer *bytes);
/* Returns a part of the payload as a buffer. A large payload that is not shared gives up its memory
 * and becomes empty. Otherwise, or if `payload` is NULL, the part is copied. */
struct buffer payload_extract(struct payload *payload, struct slice part);
struct payload *payload_ref(struct payload *payload);
/* Drops a reference, and frees the payload if it was the last. NULL is ignored. */
void payload_unref(struct payload *payload);
/* Extends the payload by `n` bytes at the front, which the caller fills. Returns false and changes
 * nothing if the payload is shared or has too little headroom. */
bool payload_extend_front(struct payload *payload, size_t n);
struct slice payload_slice(const struct payload *payload);
/* Returns true if `bytes` has the payload's address and size. Returns false for a NULL payload. */
bool payload_is_same_memory(const struct payload *payload, struct slice bytes);

/* Returns `head` followed by `part`, which lies within `source`. The result reuses the memory of
 * `source`, which becomes empty. A copy would be several times slower, because of its page faults.
 */
struct buffer buffer_reuse(struct buffer *source, struct slice head, struct slice part);
