#include "bench/slow_sync/slow_sync.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "bench/load/machine.h"

enum { SUSPENDED_MAX = 1024, NS_PER_S = 1000000000 };

/* All syncs have the same delay, so they resume in order of arrival. */
static struct {
    int listener;
    uint64_t delay_ns;
    struct {
        uint64_t id;
        uint64_t due_ns;
    } calls[SUSPENDED_MAX];
    uint64_t n_suspended;
    _Atomic uint64_t n_resumed;
} disk;

static void suspend_next(void) {
    struct seccomp_notif call = {0};
    /* This fails if the caller has been interrupted or killed. */
    if (ioctl(disk.listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
        size_t slot = disk.n_suspended++ % SUSPENDED_MAX;
        disk.calls[slot].id = call.id;
        disk.calls[slot].due_ns = now_ns() + disk.delay_ns;
    }
}

/* Returns the time until the next call is due. */
static uint64_t resume_due(void) {
    for (; disk.n_resumed < disk.n_suspended; disk.n_resumed++) {
        size_t slot = disk.n_resumed % SUSPENDED_MAX;
        uint64_t now = now_ns();
        if (now < disk.calls[slot].due_ns) {
            return disk.calls[slot].due_ns - now;
        }
        struct seccomp_notif_resp response = {.id = disk.calls[slot].id,
                                              .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        (void)ioctl(disk.listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    }
    return NS_PER_S;
}

static void *delay_syncs(void *unused) {
    /* A real disk does not wait for a processor. Without the privilege, syncs are slower. */
    (void)pthread_setschedparam(pthread_self(), SCHED_FIFO,
                                &(struct sched_param){.sched_priority = 1});
    for (;;) {
        uint64_t wait_ns = resume_due();
        struct timespec timeout = {.tv_sec = (time_t)(wait_ns / NS_PER_S),
                                   .tv_nsec = (long)(wait_ns % NS_PER_S)};
        struct pollfd listener = {.fd = disk.listener, .events = POLLIN};
        bool is_full = disk.n_suspended - disk.n_resumed == SUSPENDED_MAX;
        if (ppoll(&listener, is_full ? 0 : 1, &timeout, NULL) > 0) {
            suspend_next();
        }
    }
    return unused;
}

int slow_sync_start(uint64_t delay_ns) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {.len = sizeof rules / sizeof rules[0], .filter = rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) {
        return errno;
    }
    disk.delay_ns = delay_ns;
    disk.listener =
        (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                     SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter);
    pthread_t thread;
    return disk.listener < 0 ? errno : pthread_create(&thread, NULL, delay_syncs, NULL);
}

uint64_t slow_sync_count(void) {
    return disk.n_resumed;
}
