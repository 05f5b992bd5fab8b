#include "node/worker/memory_permit.h"

#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>

#include "base/checked.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/mem.h"
#include "os/clock.h"

enum {
    OFFER_MS = 200,         /* The router retries a read or a grant at its next tick. */
    RESERVATION_MS = 2000,  /* for logging a grant and its write */
    SCRIPT_RERUN_MS = 5000, /* the default time limit of a script */
    ENTRY_WAIT_MS = 250,    /* A reservation ends this early if an entry waits for the permit. */
    IDLE_MS = 2000,         /* A holder that cannot flush retries sooner than this. */
    STALLED_MS = 60000
};

/* Reservations have their own place in the line, so that the shard's reads cannot starve them. */
enum purpose { FOR_JOB, FOR_RESERVATION, PURPOSES };

enum permit_state {
    PERMIT_FREE,     /* There is no holder, and the line is empty. */
    PERMIT_OFFERED,  /* The holder was first in line, and has OFFER_MS to ask again. */
    PERMIT_RESERVED, /* The holder is logging a large write. */
    PERMIT_IN_JOB,   /* A job uses the memory, so the holder cannot change. */
    PERMIT_FOR_ROWS  /* The job has ended, but its rows may not be flushed yet. */
};

struct memory_permit {
    atomic_uint holder; /* changes only under the mutex */
    pthread_mutex_t mutex;
    enum permit_state state;
    enum purpose purpose; /* valid in PERMIT_OFFERED */
    atomic_bool was_handed_over;
    _Atomic uint64_t granted_ms;
    uint64_t reserved_until_ms; /* valid in PERMIT_RESERVED */
    uint64_t active_ms;         /* PERMIT_FOR_ROWS: when the holder was last seen with a job */
    struct list_node line;
    struct list_node places[LIMIT_SHARDS * PURPOSES]; /* in the line, or unlinked */
    atomic_bool leads[LIMIT_SHARDS];
    atomic_bool waits_in_order[LIMIT_SHARDS];
    pthread_cond_t *wake[LIMIT_SHARDS];      /* NULL unless a thread is waiting */
    _Atomic uint64_t stranded[LIMIT_SHARDS]; /* changes only under the mutex, like the total */
    _Atomic uint64_t stranded_total;
    pthread_cond_t *awaits_room[LIMIT_SHARDS]; /* likewise NULL unless a thread is waiting */
    bool is_closed;
};

struct memory_permit *memory_permit_new(void) {
    struct memory_permit *permit = mem_zalloc(1, sizeof *permit);
    permit->holder = PERMIT_NO_HOLDER;
    pthread_mutex_init(&permit->mutex, NULL);
    list_init(&permit->line);
    for (unsigned i = 0; i < LIMIT_SHARDS * PURPOSES; i++) {
        list_init(&permit->places[i]);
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

/* The allocator keeps what the previous holder has freed for that holder's thread. */
static void trim_after_handover(struct memory_permit *permit) {
    if (atomic_exchange(&permit->was_handed_over, false)) {
        (void)malloc_trim(0);
    }
}

static struct list_node *place_of(struct memory_permit *permit, unsigned shard,
                                  enum purpose purpose) {
    return &permit->places[shard * PURPOSES + purpose];
}

void memory_permit_set_leader(struct memory_permit *permit, unsigned shard, bool leads) {
    permit->leads[shard] = leads;
}

/* This function and the next four are called with the mutex. */
static bool may_enter(const struct memory_permit *permit, enum permit_state state,
                      unsigned holder) {
    enum permit_state from = permit->state;
    bool is_same_holder = holder == permit->holder;
    bool may_pass_on = from != PERMIT_FREE && from != PERMIT_IN_JOB;
    switch (state) {
    case PERMIT_FREE:
        return may_pass_on && list_empty(&permit->line);
    case PERMIT_OFFERED:
        return may_pass_on && permit->wake[holder] == NULL;
    case PERMIT_RESERVED:
        return from == PERMIT_FREE ||
               (is_same_holder && from == PERMIT_OFFERED && permit->purpose == FOR_RESERVATION);
    case PERMIT_IN_JOB:
        return from == PERMIT_FREE || is_same_holder ||
               (may_pass_on && permit->wake[holder] != NULL);
    case PERMIT_FOR_ROWS:
        return is_same_holder && (from == PERMIT_IN_JOB || from == PERMIT_FOR_ROWS);
    }
    return false;
}

static void set_state(struct memory_permit *permit, enum permit_state state, unsigned holder) {
    CHECKED_ASSERT(state == PERMIT_FREE ? holder == PERMIT_NO_HOLDER : holder < LIMIT_SHARDS);
    CHECKED_ASSERT(may_enter(permit, state, holder));
    permit->state = state;
    permit->holder = holder;
}

static unsigned next_place(const struct memory_permit *permit) {
    for (const struct list_node *at = permit->line.next; at != &permit->line; at = at->next) {
        unsigned place = (unsigned)(at - permit->places), shard = place / PURPOSES;
        if (permit->leads[shard] && permit->wake[shard] != NULL && !permit->waits_in_order[shard]) {
            return place;
        }
    }
    return (unsigned)(permit->line.next - permit->places);
}

static void pass_on(struct memory_permit *permit) {
    if (list_empty(&permit->line)) {
        set_state(permit, PERMIT_FREE, PERMIT_NO_HOLDER);
        return;
    }
    unsigned next = next_place(permit), shard = next / PURPOSES;
    /* A reservation would be useless while an earlier entry of its shard waits. */
    permit->purpose = permit->wake[shard] != NULL ? FOR_JOB : next % PURPOSES;
    list_remove(place_of(permit, shard, permit->purpose));
    permit->was_handed_over = permit->holder != shard;
    permit->granted_ms = clock_coarse_ms();
    set_state(permit, permit->wake[shard] != NULL ? PERMIT_IN_JOB : PERMIT_OFFERED, shard);
    if (permit->wake[shard] != NULL) {
        pthread_cond_signal(permit->wake[shard]);
    }
}

/* An entry may always use its shard's permit, because nothing else can run before it. */
static bool take_or_queue(struct memory_permit *permit, unsigned shard, enum purpose purpose,
                          bool is_entry) {
    bool is_usable = is_entry || (permit->state == PERMIT_OFFERED && permit->purpose == purpose) ||
                     (permit->state == PERMIT_IN_JOB && purpose == FOR_JOB);
    if (permit->holder != PERMIT_NO_HOLDER && (permit->holder != shard || !is_usable)) {
        if (list_empty(place_of(permit, shard, purpose))) {
            list_push(&permit->line, place_of(permit, shard, purpose));
        }
        return false;
    }
    permit->granted_ms = clock_coarse_ms();
    set_state(permit, purpose == FOR_JOB ? PERMIT_IN_JOB : PERMIT_RESERVED, shard);
    return true;
}

bool memory_permit_reserve(struct memory_permit *permit, unsigned shard, bool is_script) {
    pthread_mutex_lock(&permit->mutex);
    bool is_reserved = take_or_queue(permit, shard, FOR_RESERVATION, false);
    if (is_reserved) {
        permit->reserved_until_ms =
            permit->granted_ms + RESERVATION_MS + (is_script ? SCRIPT_RERUN_MS : 0);
    }
    pthread_mutex_unlock(&permit->mutex);
    return is_reserved;
}

bool memory_permit_try(struct memory_permit *permit, unsigned shard, bool is_read) {
    pthread_mutex_lock(&permit->mutex);
    bool is_taken = take_or_queue(permit, shard, FOR_JOB, !is_read);
    pthread_mutex_unlock(&permit->mutex);
    if (is_taken && !is_read) {
        trim_after_handover(permit);
    }
    return is_taken;
}

void memory_permit_wait(struct memory_permit *permit, unsigned shard) {
    pthread_cond_t wake;
    pthread_cond_init(&wake, NULL);
    pthread_mutex_lock(&permit->mutex);
    CHECKED_ASSERT(permit->wake[shard] == NULL); /* A shard applies one entry at a time. */
    permit->wake[shard] = &wake;
    while (!take_or_queue(permit, shard, FOR_JOB, true)) {
        pthread_cond_wait(&wake, &permit->mutex);
    }
    permit->wake[shard] = NULL;
    pthread_mutex_unlock(&permit->mutex);
    pthread_cond_destroy(&wake);
    trim_after_handover(permit);
}

void memory_permit_wait_in_order(struct memory_permit *permit, unsigned shard) {
    permit->waits_in_order[shard] = true;
    memory_permit_wait(permit, shard);
    permit->waits_in_order[shard] = false;
}

void memory_permit_end_job(struct memory_permit *permit, unsigned shard, bool has_rows) {
    pthread_mutex_lock(&permit->mutex);
    if (permit->holder == shard &&
        (permit->state == PERMIT_IN_JOB || permit->state == PERMIT_FOR_ROWS)) {
        set_state(permit, PERMIT_FOR_ROWS, shard);
        permit->active_ms = clock_coarse_ms();
        if (!has_rows) {
            pass_on(permit);
        }
    }
    pthread_mutex_unlock(&permit->mutex);
}

static bool has_waiting_entry(const struct memory_permit *permit) {
    for (const struct list_node *at = permit->line.next; at != &permit->line; at = at->next) {
        if (permit->wake[(at - permit->places) / PURPOSES] != NULL) {
            return true;
        }
    }
    return false;
}

bool memory_permit_reclaim(struct memory_permit *permit, unsigned holder, bool has_jobs,
                           bool is_urgent) {
    uint64_t now_ms = clock_coarse_ms();
    bool is_unused = false;
    pthread_mutex_lock(&permit->mutex);
    if (permit->holder == holder && permit->state == PERMIT_OFFERED) {
        is_unused = is_urgent || now_ms >= permit->granted_ms + OFFER_MS;
    } else if (permit->holder == holder && permit->state == PERMIT_RESERVED) {
        /* A waiting entry stalls its whole shard, whereas the reserved write may be far away. */
        is_unused = is_urgent || now_ms >= permit->reserved_until_ms ||
                    (now_ms >= permit->granted_ms + ENTRY_WAIT_MS && has_waiting_entry(permit));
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

/* Called with the mutex. */
static void announce_room(struct memory_permit *permit) {
    for (unsigned shard = 0; shard < LIMIT_SHARDS; shard++) {
        if (permit->awaits_room[shard] != NULL) {
            pthread_cond_signal(permit->awaits_room[shard]);
        }
    }
}

void memory_permit_set_stranded(struct memory_permit *permit, unsigned shard, uint64_t bytes) {
    if (permit->stranded[shard] != bytes) {
        pthread_mutex_lock(&permit->mutex);
        permit->stranded_total += bytes - permit->stranded[shard];
        permit->stranded[shard] = bytes;
        announce_room(permit);
        pthread_mutex_unlock(&permit->mutex);
    }
}

uint64_t memory_permit_stranded_bytes(const struct memory_permit *permit) {
    return permit->stranded_total;
}

bool memory_permit_is_stranded(const struct memory_permit *permit, unsigned shard) {
    return permit->stranded[shard] > 0;
}

/* The rows of waiting shards do not count, because those cannot flush. */
static bool has_room(const struct memory_permit *permit, uint64_t max_bytes) {
    uint64_t bytes = permit->stranded_total;
    for (unsigned shard = 0; shard < LIMIT_SHARDS && bytes > max_bytes; shard++) {
        bytes -= permit->awaits_room[shard] != NULL ? permit->stranded[shard] : 0;
    }
    return bytes <= max_bytes || permit->is_closed;
}

void memory_permit_await_room(struct memory_permit *permit, unsigned shard, uint64_t max_bytes) {
    pthread_cond_t wake;
    pthread_cond_init(&wake, NULL);
    pthread_mutex_lock(&permit->mutex);
    permit->awaits_room[shard] = &wake;
    while (!has_room(permit, max_bytes)) {
        /* The shard could not take up an offer, because its other jobs wait behind this one. */
        list_remove(place_of(permit, shard, FOR_JOB));
        list_remove(place_of(permit, shard, FOR_RESERVATION));
        set_state(permit, PERMIT_FOR_ROWS, shard);
        pass_on(permit);
        while (!has_room(permit, max_bytes)) {
            pthread_cond_wait(&wake, &permit->mutex);
        }
        pthread_mutex_unlock(&permit->mutex);
        memory_permit_wait(permit, shard);
        pthread_mutex_lock(&permit->mutex);
    }
    permit->awaits_room[shard] = NULL;
    pthread_mutex_unlock(&permit->mutex);
    pthread_cond_destroy(&wake);
}

void memory_permit_close(struct memory_permit *permit) {
    pthread_mutex_lock(&permit->mutex);
    permit->is_closed = true;
    announce_room(permit);
    pthread_mutex_unlock(&permit->mutex);
}

bool memory_permit_is_queued(struct memory_permit *permit, unsigned shard) {
    pthread_mutex_lock(&permit->mutex);
    bool is_queued = !list_empty(place_of(permit, shard, FOR_JOB));
    pthread_mutex_unlock(&permit->mutex);
    return is_queued;
}

bool memory_permit_is_reserved(struct memory_permit *permit, unsigned shard) {
    pthread_mutex_lock(&permit->mutex);
    bool is_reserved = permit->holder == shard && permit->state == PERMIT_RESERVED;
    pthread_mutex_unlock(&permit->mutex);
    return is_reserved;
}

bool memory_permit_has_stalled(const struct memory_permit *permit) {
    return permit->holder != PERMIT_NO_HOLDER &&
           clock_coarse_ms() >= permit->granted_ms + STALLED_MS;
}

bool memory_permit_is_delaying(struct memory_permit *permit, unsigned shard) {
    if (permit->holder == PERMIT_NO_HOLDER) {
        return false;
    }
    pthread_mutex_lock(&permit->mutex);
    bool is_delaying = permit->wake[shard] != NULL && !memory_permit_has_stalled(permit);
    pthread_mutex_unlock(&permit->mutex);
    return is_delaying;
}
