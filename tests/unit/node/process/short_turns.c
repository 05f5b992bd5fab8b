#include "node/process/short_turns.h"
#include "tests/unit/test.h"

#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

/* See sched_getattr(2): the length of a turn is the fourth word. */
static uint64_t turn_ns(void) {
    uint64_t words[6] = {0};
    assert_int_equal(syscall(SYS_sched_getattr, 0, words, 48, 0), 0);
    return words[3];
}

static bool kernel_has_turns(void) {
    struct utsname name;
    assert_int_equal(uname(&name), 0);
    char *rest = NULL;
    unsigned long major = strtoul(name.release, &rest, 10);
    return major > 6 || (major == 6 && strtoul(rest + 1, NULL, 10) >= 12);
}

static void *note_turn(void *data) {
    *(uint64_t *)data = turn_ns();
    return NULL;
}

static uint64_t turn_of_new_thread_ns(void) {
    pthread_t thread;
    uint64_t ns = 0;
    assert_int_equal(pthread_create(&thread, NULL, note_turn, &ns), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    return ns;
}

TEST(only_the_length_of_turns_changes) {
    int policy = sched_getscheduler(0);
    uint64_t usual_ns = turn_ns();
    int nice_before = getpriority(PRIO_PROCESS, 0);
    assert_true(request_short_time_slices());
    assert_int_equal(sched_getscheduler(0) & ~SCHED_RESET_ON_FORK, policy);
    assert_int_equal(getpriority(PRIO_PROCESS, 0), nice_before);
    if (kernel_has_turns()) {
        assert_int_equal(turn_ns(), 100000);
    }
    /* The loop starts threads that compute, also later on. */
    assert_int_equal(turn_of_new_thread_ns(), usual_ns);
}
