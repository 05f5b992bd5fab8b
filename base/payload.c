#include "base/payload.h"

#include "base/assert.h"
#include "base/mem.h"

struct payload *payload_new(size_t size) {
    ASSERT(size <= SIZE_MAX - sizeof(struct payload) - PAYLOAD_HEADROOM);
    uint32_t room = size >= PAYLOAD_LARGE ? PAYLOAD_HEADROOM : 0;
    struct payload *payload = mem_alloc(sizeof(struct payload) + room + size);
    atomic_init(&payload->refs, 1);
    payload->room = room;
    payload->size = size;
    payload->data = payload->memory + room;
    return payload;
}

struct payload *payload_copy(struct slice slice) {
    struct payload *payload = payload_new(slice.size);
    if (slice.size > 0) {
        memcpy(payload->data, slice.data, slice.size);
    }
    return payload;
}

struct payload *payload_ref(struct payload *payload) {
    /* Relaxed ordering suffices, because the caller's reference keeps the payload alive. */
    unsigned before = atomic_fetch_add_explicit(&payload->refs, 1, memory_order_relaxed);
    ASSERT(before > 0 && before < UINT32_MAX);
    return payload;
}

void payload_unref(struct payload *payload) {
    if (payload == NULL) {
        return;
    }
    /* Acquire-release ordering makes every thread's accesses happen before the payload is freed. */
    unsigned before = atomic_fetch_sub_explicit(&payload->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1) {
        mem_free(payload);
    }
}

bool payload_extend_front(struct payload *payload, size_t n) {
    /* Acquire ordering ensures that the previous owners' accesses have completed. */
    if (atomic_load_explicit(&payload->refs, memory_order_acquire) != 1 || payload->room < n) {
        return false;
    }
    payload->room -= (uint32_t)n;
    payload->data -= n;
    payload->size += n;
    return true;
}

struct slice payload_slice(const struct payload *payload) {
    return slice_make(payload->data, payload->size);
}

bool payload_is_same_memory(const struct payload *payload, struct slice bytes) {
    return payload != NULL && payload->data == bytes.data && payload->size == bytes.size;
}
