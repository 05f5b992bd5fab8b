#include <pthread.h>

#include "base/payload.h"
#include "tests/unit/test.h"

enum { THREADS = 4, ROUNDS = 20000 };

TEST(references_keep_the_bytes) {
    struct payload *payload = payload_copy(slice_of("entry"));
    assert_ptr_equal(payload_ref(payload), payload);
    payload_unref(payload);
    assert_true(slice_equal(payload_slice(payload), slice_of("entry")));
    payload_unref(payload);
    payload_unref(NULL);
}

TEST(empty_payload) {
    struct payload *payload = payload_copy(slice_make(NULL, 0));
    assert_int_equal(payload_slice(payload).size, 0);
    payload_unref(payload);
}

TEST(large_payload_is_widened_in_place) {
    struct payload *payload = payload_new(PAYLOAD_LARGE);
    const uint8_t *data = payload->data;
    memset(payload->data, 'v', payload->size);
    assert_true(payload_is_same_memory(payload, slice_make(data, PAYLOAD_LARGE)));
    assert_true(payload_extend_front(payload, 40));
    assert_ptr_equal(payload->data + 40, data);
    assert_int_equal(payload->size, PAYLOAD_LARGE + 40);
    memset(payload->data, 'h', 40);
    assert_int_equal(data[0], 'v');
    assert_int_equal(data[PAYLOAD_LARGE - 1], 'v');
    assert_false(payload_is_same_memory(payload, slice_make(data, PAYLOAD_LARGE)));
    assert_false(payload_extend_front(payload, PAYLOAD_HEADROOM - 39)); /* not so much is left */
    payload_unref(payload);
}

TEST(shared_or_small_payload_is_not_widened) {
    struct payload *small = payload_copy(slice_of("entry"));
    struct payload *shared = payload_ref(payload_new(PAYLOAD_LARGE));
    assert_false(payload_extend_front(small, 1));
    assert_false(payload_extend_front(shared, 1));
    assert_int_equal(shared->size, PAYLOAD_LARGE);
    payload_unref(shared);
    assert_true(payload_extend_front(shared, 1));
    payload_unref(shared);
    payload_unref(small);
}

static void *take_and_drop(void *argument) {
    struct payload *payload = argument;
    unsigned bad = 0;
    for (unsigned i = 0; i < ROUNDS; i++) {
        payload_ref(payload);
        bad += payload->data[0] != 'x';
        payload_unref(payload);
    }
    payload_unref(payload);
    return bad == 0 ? argument : NULL;
}

/* Each thread holds one reference and takes others; the last one to leave frees. A lost count shows
 * as a leak or a use after free under the sanitizers, and as a wrong count here. */
TEST(references_across_threads) {
    struct payload *payload = payload_copy(slice_of("x"));
    pthread_t threads[THREADS];
    for (unsigned i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, take_and_drop, payload_ref(payload)), 0);
    }
    for (unsigned i = 0; i < THREADS; i++) {
        void *result = NULL;
        assert_int_equal(pthread_join(threads[i], &result), 0);
        assert_ptr_equal(result, payload);
    }
    assert_int_equal(atomic_load(&payload->refs), 1);
    payload_unref(payload);
}
