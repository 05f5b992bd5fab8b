/* Adjacent keys usually share a prefix. The eight bytes after it are the key's head, which can
 * be compared as one integer. */
#pragma once

#include <string.h>

#include "base/bytes.h"

enum { KEY_HEAD_SIZE = 8 };

/* Returns the length of the common prefix. */
static inline size_t key_common_prefix_size(struct slice a, struct slice b) {
    size_t most = a.size < b.size ? a.size : b.size;
    size_t common = 0;
    while (common < most && most >= KEY_HEAD_SIZE) {
        size_t at = common + KEY_HEAD_SIZE <= most ? common : most - KEY_HEAD_SIZE;
        uint64_t differing = bytes_get_u64(a.data + at) ^ bytes_get_u64(b.data + at);
        if (differing != 0) {
            return at + (size_t)__builtin_ctzll(differing) / 8;
        }
        common = at + KEY_HEAD_SIZE;
    }
    while (common < most && a.data[common] == b.data[common]) {
        common++;
    }
    return common;
}

/* An inline slice_compare(), because a call costs more than comparing a typical key. */
static inline int key_compare(struct slice a, struct slice b) {
    size_t common = key_common_prefix_size(a, b);
    return common < a.size && common < b.size ? a.data[common] - b.data[common]
                                              : (a.size > b.size) - (a.size < b.size);
}

/* Returns the eight bytes at `at` as an integer that sorts like them. A short key is padded with
 * zeros, so equal heads do not imply equal keys. */
static inline uint64_t key_head(struct slice key, size_t at) {
    size_t left = key.size > at ? key.size - at : 0;
    size_t missing = left < KEY_HEAD_SIZE ? KEY_HEAD_SIZE - left : 0;
    uint64_t head = 0;
    if (left == 0) {
        return 0;
    }
    if (key.size >= KEY_HEAD_SIZE) { /* a copy of a fixed size is one instruction */
        memcpy(&head, key.data + at - missing, sizeof head);
        return __builtin_bswap64(head) << 8 * missing;
    }
    memcpy(&head, key.data + at, left);
    return __builtin_bswap64(head);
}
