#include "node/worker/memory_permit.h"

#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>

#include "base/limits.h"
#include "base/list.h"
#include "base/mem.h"
#include "os/clock.h"

enum {
    OFFER_MS = 200, /* The router retries a read at its next tick. */
    IDLE_MS = 2000, /* A holder that cannot flush retries sooner than this. */
    STALLED_MS = 60000
};

struct place {
    struct list_node link; /* in the line, or unlinked */
    pthread_cond_t *wake;  /* NULL unless a thread is waiting */
};

struct memory_permit {
    atomic_uint holder; /* changes only under the mutex */
    pthread_mutex_t mutex;
    enum { PERMIT_OFFERED, PERMIT_IN_JOB, PERMIT_FOR_ROWS } state;
    uint64_t granted_ms;
    uint64_t active_ms; /* when the holder was last seen with a job */
    struct list_node line;
    struct place places[LIMIT_SHARDS];
};

struct memory_permit *memory_permit_new(void) {
    struct memory_permit *permit = mem_zalloc(1, sizeof *permit);
    permit->holder = PERMIT_NO_HOLDER;
    pthread_mutex_init(&permit->mutex, NULL);
    list_init(&permit->line);
    for (unsigned i = 0; i < LIMIT_SHARDS; i++) {
        list_init(&permit->places[i].link);
    }
    return permit;
}

void memory_permit_free(struct memory_permit *permit) {
    pthread_mutex_destroy(&permit->mutex);
    mem_free(permit);
}

unsigned memory_permit_holder(const struct memory_permit *permit) {
    return permit->holder;
}

/* This function and the next are called with the mutex. */
static void pass_on(struct memory_permit *permit) {
    if (list_empty(&permit->line)) {
        permit->holder = PERMIT_NO_HOLDER;
        return;
    }
    struct place *next = LIST_ENTRY(list_first(&permit->line), struct place, link);
    list_remove(&next->link);
    permit->holder = (unsigned)(next - permit->places);
    permit->granted_ms = clock_coarse_ms();
    permit->state = next->wake != NULL ? PERMIT_IN_JOB : PERMIT_OFFERED;
    if (next->wake != NULL) {
        pthread_cond_signal(next->wake);
    }
}

static bool take_or_queue(struct memory_permit *permit, unsigned shard, bool is_read) {
    if (permit->holder == PERMIT_NO_HOLDER) {
        permit->holder = shard;
        permit->granted_ms = clock_coarse_ms();
    } else if (permit->holder != shard || (is_read && permit->state == PERMIT_FOR_ROWS)) {
        if (list_empty(&permit->places[shard].link)) {
            list_push(&permit->line, &permit->places[shard].link);
        }
        return false;
    }
    permit->state = PERMIT_IN_JOB;
    return true;
}

bool memory_permit_try(struct memory_permit *permit, unsigned shard, bool is_read) {
    pthread_mutex_lock(&permit->mutex);
    bool is_taken = take_or_queue(permit, shard, is_read);
    pthread_mutex_unlock(&permit->mutex);
    return is_taken;
}

void memory_permit_wait(struct memory_permit *permit, unsigned shard) {
    pthread_cond_t wake;
    pthread_cond_init(&wake, NULL);
    pthread_mutex_lock(&permit->mutex);
    permit->places[shard].wake = &wake;
    while (!take_or_queue(permit, shard, false)) {
        pthread_cond_wait(&wake, &permit->mutex);
    }
    permit->places[shard].wake = NULL;
    pthread_mutex_unlock(&permit->mutex);
    pthread_cond_destroy(&wake);
    /* The allocator keeps what the previous holder has freed for that holder's thread. */
    (void)malloc_trim(0);
}

void memory_permit_end_job(struct memory_permit *permit, unsigned shard, bool has_rows) {
    pthread_mutex_lock(&permit->mutex);
    if (permit->holder == shard && permit->state != PERMIT_OFFERED) {
        permit->state = PERMIT_FOR_ROWS;
        permit->active_ms = clock_coarse_ms();
        if (!has_rows) {
            pass_on(permit);
        }
    }
    pthread_mutex_unlock(&permit->mutex);
}

bool memory_permit_reclaim(struct memory_permit *permit, unsigned holder, bool has_jobs,
                           bool is_urgent) {
    uint64_t now_ms = clock_coarse_ms();
    bool is_unused = false;
    pthread_mutex_lock(&permit->mutex);
    if (permit->holder == holder && permit->state == PERMIT_OFFERED) {
        is_unused = is_urgent || now_ms >= permit->granted_ms + OFFER_MS;
    } else if (permit->holder == holder && permit->state == PERMIT_FOR_ROWS) {
        permit->active_ms = has_jobs ? now_ms : permit->active_ms;
        is_unused = !has_jobs && (is_urgent || now_ms >= permit->active_ms + IDLE_MS);
    }
    if (is_unused) {
        pass_on(permit);
    }
    pthread_mutex_unlock(&permit->mutex);
    return is_unused;
}

bool memory_permit_is_queued(struct memory_permit *permit, unsigned shard) {
    pthread_mutex_lock(&permit->mutex);
    bool is_queued = !list_empty(&permit->places[shard].link);
    pthread_mutex_unlock(&permit->mutex);
    return is_queued;
}

bool memory_permit_is_delaying(struct memory_permit *permit, unsigned shard) {
    if (permit->holder == PERMIT_NO_HOLDER) {
        return false;
    }
    pthread_mutex_lock(&permit->mutex);
    bool is_delaying =
        permit->places[shard].wake != NULL && clock_coarse_ms() < permit->granted_ms + STALLED_MS;
    pthread_mutex_unlock(&permit->mutex);
    return is_delaying;
}
