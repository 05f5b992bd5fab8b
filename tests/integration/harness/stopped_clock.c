/* A preloaded library that stops a node's clocks, so that the node works only on requests.
 * harness/cost.py sends SIGWINCH. The first signal stops the clocks for good, and each one makes
 * callgrind save the instructions that it has counted since the previous one. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <time.h>
#include <valgrind/callgrind.h>

enum { CLOCKS = 16, NS_PER_S = 1000000000 };

static int (*read_clock)(clockid_t, struct timespec *);
static int (*poll_events)(int, struct epoll_event *, int, int, const sigset_t *);
static atomic_bool is_stopped;
static _Atomic int64_t stopped_ns[CLOCKS];

static void on_signal(int number) {
    (void)number;
    is_stopped = true;
    CALLGRIND_DUMP_STATS;
}

__attribute__((constructor)) static void install(void) {
    *(void **)&read_clock = dlsym(RTLD_NEXT, "clock_gettime");
    *(void **)&poll_events = dlsym(RTLD_NEXT, "epoll_pwait");
    sigaction(SIGWINCH, &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_RESTART}, NULL);
}

/* The real clock is always read, because that is part of a request's cost. A clock stops at a
 * reading that is taken after the signal, so no thread sees it go back. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    if (read_clock == NULL) { /* Another library's constructor has run first. */
        install();
    }
    int result = read_clock(clock, time);
    if (is_stopped && result == 0 && clock >= 0 && clock < CLOCKS) {
        /* The node compares these two clocks, so they must stop together. */
        clock = clock == CLOCK_MONOTONIC_COARSE ? CLOCK_MONOTONIC : clock;
        int64_t unset = 0;
        if (stopped_ns[clock] == unset && read_clock(clock, time) == 0) {
            atomic_compare_exchange_strong(&stopped_ns[clock], &unset,
                                           time->tv_sec * NS_PER_S + time->tv_nsec);
        }
        *time = (struct timespec){stopped_ns[clock] / NS_PER_S, stopped_ns[clock] % NS_PER_S};
    }
    return result;
}

/* A timeout cannot elapse while the clocks are stopped. */
int epoll_pwait(int fd, struct epoll_event *events, int count, int timeout_ms,
                const sigset_t *mask) {
    if (is_stopped) {
        CALLGRIND_START_INSTRUMENTATION; /* Callgrind does not allow this in a signal handler. */
    }
    return poll_events(fd, events, count, is_stopped && timeout_ms > 0 ? -1 : timeout_ms, mask);
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms) {
    return epoll_pwait(fd, events, count, timeout_ms, NULL);
}
