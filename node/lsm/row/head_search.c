#include "node/lsm/row/head_search.h"

#include "base/assert.h"

/* The search is branch-free, because the CPU would mispredict half of its branches. */
static void count_below(struct head_search *searches, unsigned n) {
    uint64_t left[HEAD_SEARCHES_MAX];
    uint64_t most = 0;
    for (unsigned i = 0; i < n; i++) {
        searches[i].below = 0;
        left[i] = searches[i].n;
        most = left[i] > most ? left[i] : most;
    }
    for (; most > 1; most -= most / 2) {
        for (unsigned i = 0; i < n; i++) {
            struct head_search *search = &searches[i];
            uint64_t half = left[i] / 2;
            search->below += half * (search->heads[search->below + half] < search->head);
            left[i] -= half;
        }
    }
    for (unsigned i = 0; i < n; i++) {
        searches[i].below += searches[i].heads[searches[i].below] < searches[i].head;
    }
}

static uint64_t count_up_to(const struct head_search *search) {
    if (search->below == search->n || search->heads[search->below] != search->head) {
        return search->below;
    }
    struct head_search next = {.heads = search->heads, .n = search->n, .head = search->head + 1};
    count_below(&next, 1);
    return next.head > 0 ? next.below : search->n;
}

void head_search_all(struct head_search *searches, unsigned n) {
    ASSERT(n <= HEAD_SEARCHES_MAX);
    count_below(searches, n);
    for (unsigned i = 0; i < n; i++) {
        searches[i].up_to = count_up_to(&searches[i]);
    }
}
