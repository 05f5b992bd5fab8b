#include "node/process/short_turns.h"

#include <linux/sched.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { TIME_SLICE_NS = 100000 /* the kernel's minimum time slice */ };

/* struct sched_attr of sched_setattr(2). The C library has it in its newest releases only. */
struct attributes {
    uint32_t size;
    uint32_t policy; /* SCHED_OTHER */
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t runtime_ns; /* the time slice under this policy */
    uint64_t deadline_ns;
    uint64_t period_ns;
};

bool request_short_time_slices(void) {
    struct attributes attributes = {0};
    if (syscall(SYS_sched_getattr, 0, &attributes, (unsigned)sizeof attributes, 0) != 0) {
        return false;
    }
    attributes.runtime_ns = TIME_SLICE_NS;
    attributes.flags |= SCHED_FLAG_RESET_ON_FORK;
    return syscall(SYS_sched_setattr, 0, &attributes, 0) == 0;
}
