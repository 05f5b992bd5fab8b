/* Keys that stand together in order mostly begin alike. They are told apart by the bytes behind
 * what they have in common, their heads, which compare as numbers. */
#pragma once

#include <string.h>

#include "base/bytes.h"

enum { KEY_HEAD_SIZE = 8 };

/* How many bytes both begin with. */
static inline size_t key_common(struct slice a, struct slice b) {
    size_t most = a.size < b.size ? a.size : b.size;
    if (most == 0 || memcmp(a.data, b.data, most) == 0) {
        return most;
    }
    size_t common = 0;
    while (common < most && a.data[common] == b.data[common]) {
        common++;
    }
    return common;
}

/* The bytes from `at` on, as a number of the same order. A key that ends early counts as if zeros
 * followed: the same head says nothing. */
static inline uint64_t key_head(struct slice key, size_t at) {
    uint8_t bytes[KEY_HEAD_SIZE] = {0};
    size_t left = key.size > at ? key.size - at : 0;
    if (left > 0) {
        memcpy(bytes, key.data + at, left < KEY_HEAD_SIZE ? left : KEY_HEAD_SIZE);
    }
    uint64_t head;
    memcpy(&head, bytes, sizeof head);
    return __builtin_bswap64(head);
}
