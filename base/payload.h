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
    uint32_t room; /* unused bytes in front of `data` */
    size_t size;
    uint8_t *data;
    uint8_t memory[];
};

/* Payloads of PAYLOAD_LARGE bytes and more have PAYLOAD_ROOM in front of them, so that a large
 * value need not be copied to get the head of a command, nor that the head of a log entry. */
enum { PAYLOAD_LARGE = 64 * 1024, PAYLOAD_ROOM = 1024 };

/* One reference, `size` uninitialised bytes that the creator fills before sharing it. */
struct payload *payload_new(size_t size);
struct payload *payload_copy(struct slice slice);
struct payload *payload_ref(struct payload *payload);
/* Drops a reference and frees with the last one; NULL is ignored. */
void payload_unref(struct payload *payload);
/* Makes the `n` bytes in front part of the payload, for the caller to fill. False, and nothing has
 * changed, when somebody else holds it too or there is no room. */
bool payload_widen(struct payload *payload, size_t n);
struct slice payload_slice(const struct payload *payload);
/* Whether these bytes are the whole payload, not a copy of it; false for NULL. */
bool payload_is(const struct payload *payload, struct slice bytes);
