#include "node/lsm/manifest/clears.h"

#include <string.h>

#include "base/mem.h"
#include "base/search.h"

/* The first item of this project or a later one. */
static size_t find(const struct clears *clears, uint64_t project) {
    size_t low = 0;
    LOWER_BOUND(low, clears->n, i, clears->items[i].project < project);
    return low;
}

void clears_add(struct clears *clears, struct clear clear) {
    bool is_last = clears->n == 0 || clears->items[clears->n - 1].project < clear.project;
    size_t at = is_last ? clears->n : find(clears, clear.project);
    if (at < clears->n && clears->items[at].project == clear.project) {
        struct clear *item = &clears->items[at];
        item->epoch = clear.epoch > item->epoch ? clear.epoch : item->epoch;
        item->number = clear.number > item->number ? clear.number : item->number;
        item->bytes += clear.bytes;
        return;
    }
    if (clears->n == clears->capacity) {
        clears->capacity += clears->capacity / 2 + 1;
        clears->items = mem_realloc(clears->items, clears->capacity * sizeof *clears->items);
    }
    memmove(&clears->items[at + 1], &clears->items[at], (clears->n - at) * sizeof *clears->items);
    clears->items[at] = clear;
    clears->n++;
}

/* Merges the lists in one pass, because a split can clear tens of thousands of projects. */
void clears_take(struct clears *clears, struct clears *from) {
    if (from->n > 0) {
        struct clears both = {0};
        for (size_t i = 0, j = 0; i < clears->n || j < from->n;) {
            bool is_own = j == from->n ||
                          (i < clears->n && clears->items[i].project < from->items[j].project);
            clears_add(&both, is_own ? clears->items[i++] : from->items[j++]);
        }
        clears_free(clears);
        *clears = both;
    }
    clears->number = from->number;
    clears_free(from);
}

struct clears clears_copy(const struct clears *clears) {
    struct clears copy = {.n = clears->n, .capacity = clears->n, .number = clears->number};
    copy.items = clears->n > 0 ? mem_dup(clears->items, clears->n * sizeof *clears->items) : NULL;
    return copy;
}

bool clears_have(const struct clears *clears, uint64_t project, uint64_t epoch) {
    size_t at = clears->n > 0 ? find(clears, project) : 0;
    return at < clears->n && clears->items[at].project == project &&
           epoch <= clears->items[at].epoch;
}

bool clears_forget(struct clears *clears, uint64_t number) {
    size_t kept = 0;
    for (size_t i = 0; i < clears->n; i++) {
        if (clears->items[i].number > number) {
            clears->items[kept++] = clears->items[i];
        }
    }
    bool has_forgotten = kept < clears->n;
    clears->n = kept;
    return has_forgotten;
}

uint64_t clears_bytes(const struct clears *clears, uint64_t number) {
    uint64_t bytes = 0;
    for (size_t i = 0; i < clears->n; i++) {
        bytes += clears->items[i].number > number ? clears->items[i].bytes : 0;
    }
    return bytes;
}

void clears_free(struct clears *clears) {
    mem_free(clears->items);
    *clears = (struct clears){0};
}
