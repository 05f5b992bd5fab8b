#include "node/metrics/memory_holders.h"

#include <string.h>

#include "base/assert.h"

static unsigned find(const struct memory_holders *holders, struct slice name) {
    unsigned at = 0;
    while (at < holders->n &&
           !slice_equal(slice_make(holders->list[at].name, holders->list[at].name_size), name)) {
        at++;
    }
    return at;
}

void memory_holders_add(struct memory_holders *holders, struct slice name, uint64_t bytes) {
    ASSERT(name.size > 0 && name.size <= LIMIT_PROJECT_NAME);
    unsigned at = find(holders, name);
    if (at < holders->n) {
        bytes += holders->list[at].bytes;
    } else if (holders->n < MEMORY_HOLDERS_MAX) {
        holders->n++;
    } else if (bytes <= holders->list[--at].bytes) {
        return;
    }
    for (; at > 0 && holders->list[at - 1].bytes < bytes; at--) {
        holders->list[at] = holders->list[at - 1];
    }
    holders->list[at].bytes = bytes;
    holders->list[at].name_size = name.size;
    memcpy(holders->list[at].name, name.data, name.size);
}
