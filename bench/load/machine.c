#include "bench/load/machine.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

enum {
    NAP_NS = 500000,
    STOP_NS = 2000000, /* A shorter pause may be just an interrupt. */
    SYNC_NAP_NS = 10000000
};

static void *watch_stops(void *data) {
    struct stops *stops = data;
    const struct timespec nap = {.tv_nsec = NAP_NS};
    while (!atomic_load(&stops->is_over)) {
        uint64_t before_ns = now_ns();
        (void)nanosleep(&nap, NULL);
        uint64_t took_ns = now_ns() - before_ns;
        if (took_ns >= STOP_NS) {
            stops->total_ns += took_ns;
            stops->longest_ns = took_ns > stops->longest_ns ? took_ns : stops->longest_ns;
        }
    }
    return NULL;
}

bool stops_begin(struct stops *stops) {
    const struct sched_param first = {.sched_priority = 1};
    pthread_attr_t attributes;
    *stops = (struct stops){0};
    if (pthread_attr_init(&attributes) != 0) {
        return false;
    }
    bool began = pthread_attr_setinheritsched(&attributes, PTHREAD_EXPLICIT_SCHED) == 0 &&
                 pthread_attr_setschedpolicy(&attributes, SCHED_FIFO) == 0 &&
                 pthread_attr_setschedparam(&attributes, &first) == 0 &&
                 pthread_create(&stops->thread, &attributes, watch_stops, stops) == 0;
    (void)pthread_attr_destroy(&attributes);
    return began;
}

void stops_end(struct stops *stops) {
    atomic_store(&stops->is_over, true);
    (void)pthread_join(stops->thread, NULL);
}

static void *watch_syncs(void *data) {
    struct syncs *syncs = data;
    const struct timespec nap = {.tv_nsec = SYNC_NAP_NS};
    while (!atomic_load(&syncs->is_over)) {
        uint64_t before_ns = now_ns();
        if (pwrite(syncs->fd, "x", 1, 0) == 1 && fdatasync(syncs->fd) == 0) {
            longest_note(&syncs->longest, before_ns, now_ns());
        }
        (void)nanosleep(&nap, NULL);
    }
    return NULL;
}

enum error_code syncs_begin(struct syncs *syncs, const char *directory, struct error *error) {
    *syncs = (struct syncs){.fd = open(directory, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600)};
    /* Allocate the block now, so that later syncs write only data. */
    if (syncs->fd < 0 || pwrite(syncs->fd, "x", 1, 0) != 1 || fsync(syncs->fd) != 0) {
        return error_set_errno(error, errno, "a file in %s", directory);
    }
    int failed = pthread_create(&syncs->thread, NULL, watch_syncs, syncs);
    return failed == 0 ? ERROR_NONE : error_set_errno(error, failed, "a thread");
}

void syncs_end(struct syncs *syncs) {
    atomic_store(&syncs->is_over, true);
    (void)pthread_join(syncs->thread, NULL);
    close(syncs->fd);
}
