/* Copies the file of a snapshot, as a backup or a sender reads it. */
#pragma once

#include <stdio.h>

#include "node/worker/snapshot_file.h"
#include "tests/unit/test.h"

static inline void snapshot_copy(struct snapshot_file *file, const char *to) {
    uint8_t bytes[20000];
    struct error error;
    FILE *out = fopen(to, "wb");
    assert_non_null(out);
    for (uint64_t at = 0; at < snapshot_file_size(file); at += sizeof bytes) {
        uint64_t left = snapshot_file_size(file) - at;
        size_t size = left < sizeof bytes ? (size_t)left : sizeof bytes;
        if (snapshot_file_read(file, at, bytes, size, &error) != ERROR_NONE) {
            fail_msg("%s", error.message);
        }
        assert_int_equal(fwrite(bytes, 1, size, out), size);
    }
    assert_int_equal(fclose(out), 0);
}
