#include "base/payload.h"

#include "base/assert.h"
#include "base/mem.h"

static struct payload *allocate(size_t inline_bytes) {
    struct payload *payload = mem_alloc(sizeof(struct payload) + inline_bytes);
    atomic_init(&payload->refs, 1);
    return payload;
}

struct payload *payload_new(size_t size) {
    ASSERT(size <= SIZE_MAX - sizeof(struct payload) - PAYLOAD_HEADROOM);
    uint32_t room = size >= PAYLOAD_LARGE ? PAYLOAD_HEADROOM : 0;
    struct payload *payload = allocate(size < MEM_LARGE ? room + size : 0);
    payload->room = (uint16_t)room;
    payload->size = size;
    payload->has_own_block = size >= MEM_LARGE;
    payload->data =
        (payload->has_own_block ? (uint8_t *)mem_alloc(room + size) : payload->memory) + room;
    return payload;
}

struct payload *payload_from_buffer(struct buffer *bytes) {
    ASSERT(bytes->data != NULL);
    struct payload *payload = allocate(0);
    payload->room = 0;
    payload->size = bytes->size;
    payload->has_own_block = true;
    payload->data = mem_realloc(bytes->data, bytes->size); /* Only the size counts toward limits. */
    *bytes = (struct buffer){0};
    return payload;
}

struct buffer payload_extract(struct payload *payload, struct slice part) {
    struct buffer bytes = {0};
    if (payload == NULL || !payload->has_own_block || part.size < MEM_LARGE ||
        atomic_load_explicit(&payload->refs, memory_order_acquire) != 1) {
        buffer_append_slice(&bytes, part);
        return bytes;
    }
    bytes = (struct buffer){.data = payload->data - payload->room,
                            .size = part.size,
                            .capacity = payload->room + payload->size};
    memmove(bytes.data, part.data, part.size);
    payload->room = 0;
    payload->size = 0;
    payload->has_own_block = false;
    payload->data = payload->memory;
    return bytes;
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
        if (payload->has_own_block) {
            mem_free(payload->data - payload->room);
        }
        mem_free(payload);
    }
}

bool payload_extend_front(struct payload *payload, size_t n) {
    /* Acquire ordering ensures that the previous owners' accesses have completed. */
    if (atomic_load_explicit(&payload->refs, memory_order_acquire) != 1 || payload->room < n) {
        return false;
    }
    payload->room = (uint16_t)(payload->room - n);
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

struct buffer buffer_reuse(struct buffer *source, struct slice head, struct slice part) {
    struct buffer result = *source;
    size_t offset = (size_t)(part.data - source->data);
    ASSERT(part.size > 0 && offset + part.size <= source->size);
    *source = (struct buffer){0};
    buffer_reserve(&result, head.size);
    memmove(result.data + head.size, result.data + offset, part.size);
    result.size = 0;
    buffer_append_slice(&result, head);
    result.size += part.size;
    return result;
}
