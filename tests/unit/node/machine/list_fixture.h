/* Lists of many pages for the state machine tests. */
#pragma once

#include "tests/unit/node/machine/machine_fixture.h"

/* Appends `n` elements of 400 bytes, so that a leaf holds two. */
static inline void batch_push(struct buffer *batch, const char *project, const char *key,
                              unsigned n) {
    static const uint8_t element[400];
    const struct command push = {
        .kind = COMMAND_LPUSH, .flags = PUSH_LAST, .project = slice_of(project)};
    struct slice *args = mem_zalloc(1 + n, sizeof *args);
    args[0] = slice_of(key);
    for (unsigned i = 1; i <= n; i++) {
        args[i] = slice_make(element, sizeof element);
    }
    batch_add(batch, &push, args, 1 + n);
    mem_free(args);
}
