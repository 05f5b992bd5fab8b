#include "node/process/last_words.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "node/process/say_queue.h"

enum {
    DRAIN_MS = 1000, /* The log's own thread may be the one that has failed. */
    REPORT_S = 3,
    ABORT_S = 10 /* The thread may still have to sync a death note (node/worker/deaths.h). */
};

static bool is_enabled;
static atomic_long dying_thread;
static atomic_bool is_muted;

void last_words_enable(void) {
    is_enabled = true;
}

static void on_alarm(int number, siginfo_t *info, void *context) {
    (void)context;
    if (info->si_code == SI_TKILL) {
        return; /* The interrupted write restarts with the new descriptor. */
    }
    if (atomic_exchange(&is_muted, true)) {
        (void)signal(SIGABRT, SIG_DFL);
        abort();
    }
    int saved_errno = errno;
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (null >= 0) {
        (void)dup2(null, STDERR_FILENO);
    }
    (void)alarm(ABORT_S);
    (void)syscall(SYS_tgkill, getpid(), atomic_load(&dying_thread), number);
    errno = saved_errno;
}

void last_words_begin(void) {
    long none = 0;
    if (!is_enabled || !atomic_compare_exchange_strong(&dying_thread, &none, syscall(SYS_gettid))) {
        return;
    }
    struct sigaction action = {.sa_sigaction = on_alarm, .sa_flags = SA_SIGINFO | SA_RESTART};
    sigemptyset(&action.sa_mask);
    (void)sigaction(SIGALRM, &action, NULL);
    (void)alarm(REPORT_S);
    say_queue_drain(DRAIN_MS);
    say_queue_halt();
}
