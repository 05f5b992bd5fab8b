#include "node/sandbox/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <malloc.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "node/sandbox/engine/runner.h"
#include "node/sandbox/fork_server.h"
#include "node/sandbox/lua/interpreter.h"
#include "node/sandbox/memory_report.h"
#include "node/sandbox/node_link.h"
#include "os/clock.h"

/* A sandbox is confined to computation and I/O on its existing descriptors. */

#if defined(__x86_64__)
#define ARCHITECTURE AUDIT_ARCH_X86_64
#elif defined(__aarch64__)
#define ARCHITECTURE AUDIT_ARCH_AARCH64
#endif

static void limit(__rlimit_resource_t resource, rlim_t most) {
    const struct rlimit both = {most, most};
    (void)setrlimit(resource, &both);
}

/* Sanitizers need additional system calls, so their builds have no filter. */
#if defined(ARCHITECTURE) && !defined(IKV_SANITIZED)

#define ALLOW(name)                                                                                \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __NR_##name, 0, 1),                                        \
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)

/* Installs a seccomp filter under which all unlisted system calls fail with EPERM. */
static void filter_calls(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ARCHITECTURE, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        ALLOW(read),
        ALLOW(pread64),
        ALLOW(write),
        ALLOW(mmap),
        ALLOW(munmap),
        ALLOW(mremap),
        ALLOW(mprotect),
        ALLOW(madvise),
        ALLOW(brk),
        ALLOW(futex),
        ALLOW(clock_gettime),
        ALLOW(rt_sigreturn),
        ALLOW(rt_sigprocmask),
        ALLOW(restart_syscall),
        ALLOW(getpid),
        ALLOW(gettid),
        ALLOW(exit),
        ALLOW(exit_group),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
    };
    const struct sock_fprog program = {sizeof rules / sizeof rules[0], rules};
    (void)prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
}

#else

static void filter_calls(void) {
}

#endif

/* Irreversibly limits memory and forbids new files, sockets and processes. Open all required
 * resources first. */
static void confine(size_t memory_max) {
    (void)prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    (void)prctl(PR_SET_DUMPABLE, 0);
    limit(RLIMIT_CORE, 0);
    limit(RLIMIT_FSIZE, 0);
    limit(RLIMIT_NOFILE, 0);
    limit(RLIMIT_NPROC, 0);
#ifdef IKV_SANITIZED
    (void)memory_max; /* sanitizers reserve terabytes of address space */
#else
    limit(RLIMIT_AS, memory_max);
#endif
    filter_calls();
}

enum {
    TICK_MS = 10,
    BATCH_TICKS = 8,
    LUA_MEMORY = 256 << 20,
    KEPT_BYTES = 1 << 20 /* of the input buffer between batches */
};

/* Ticks measure CPU time, so that scripts do not time out early on a busy machine. */
static volatile sig_atomic_t ticks;
static volatile sig_atomic_t script_ms; /* since the current script's first tick, or -1 */
static volatile sig_atomic_t max_script_ms;
static volatile sig_atomic_t script_number = -1;
static volatile sig_atomic_t must_stop;

static struct runner runner;
static struct interpreter *interpreter;

/* ---- limits ---- */

/* Returns the CPU time since the previous call. The profiling timer makes the process's clock
 * coarse, so this uses the thread's. */
static uint32_t take_cpu_us(void) {
    static uint64_t taken_us;
    uint64_t before_us = taken_us;
    taken_us = clock_read_ns(CLOCK_THREAD_CPUTIME_ID) / 1000;
    return (uint32_t)(taken_us - before_us);
}

/* A run takes one tick more, on average, than the time between its first tick and its last. The
 * frame is small enough for one write, so a signal handler's frame cannot split it. */
static void report_script_time(void) {
    if (script_ms > 0) {
        uint8_t frame[4 + 1 + 4 + 4] = {[4] = SCRIPT_TIME};
        bytes_put_u32(frame, sizeof frame - 4);
        bytes_put_u32(frame + 5, (uint32_t)script_number);
        bytes_put_u32(frame + 9, (uint32_t)script_ms + TICK_MS);
        node_link_write(slice_make(frame, sizeof frame));
    }
}

/* Exits directly from the signal handler, because a single library call can run for minutes. */
static void end_script(int number) {
    (void)number;
    if (script_number >= 0) {
        report_script_time();
        uint8_t frame[4 + 1 + 4 + 1 + 4];
        bytes_put_u32(frame, sizeof frame - 4);
        frame[4] = SCRIPT_KILLED;
        bytes_put_u32(frame + 5, (uint32_t)script_number);
        frame[9] = runner.set.n_guesses > 0 || !working_set_is_valid(&runner.set);
        bytes_put_u32(frame + 10, take_cpu_us());
        node_link_write(slice_make(frame, sizeof frame));
        _exit(EXIT_SUCCESS);
    }
}

/* The node sends this signal only once, and it can arrive before a script has begun. The ticks then
 * end the next script that keeps running. */
static void on_stop(int number) {
    must_stop = 1;
    end_script(number);
}

/* Ticks merge while the process is in the kernel, so counting them would extend the limit. */
static void on_tick(int number) {
    static uint64_t previous_ms;
    uint64_t now_ms = clock_read_ns(CLOCK_THREAD_CPUTIME_ID) / 1000000;
    ticks = ticks + 1;
    script_ms = script_ms < 0 ? 0 : script_ms + (sig_atomic_t)(now_ms - previous_ms);
    previous_ms = now_ms;
    if (script_ms >= max_script_ms || (must_stop && script_ms > 0)) {
        end_script(number);
    } else if (script_number >= 0) { /* Otherwise another frame may be half written. */
        int saved_errno = errno;
        memory_report_send();
        errno = saved_errno;
    }
}

static void start_clock(void) {
    const struct itimerval every = {{0, TICK_MS * 1000}, {0, TICK_MS * 1000}};
    struct sigaction action = {.sa_handler = on_tick, .sa_flags = SA_RESTART};
    (void)sigaction(SIGPROF, &action, NULL);
    action.sa_handler = on_stop; /* SCRIPT KILL */
    (void)sigaction(SIGTERM, &action, NULL);
    (void)setitimer(ITIMER_PROF, &every, NULL);
}

/* ---- batches ---- */

/* A batch stops early rather than delay the replies of its finished scripts. */
static bool batch_may_continue(int began) {
    return ticks - began < BATCH_TICKS && runner_may_continue(&runner);
}

static bool interpret(void *data, const struct script_call *call, struct buffer *reply) {
    (void)data;
    return interpreter_run(interpreter, call, reply);
}

static void run_batch(struct reader batch) {
    max_script_ms = (sig_atomic_t)reader_u32(&batch);
    uint32_t n_runs = runner_begin_batch(&runner, &batch);
    int began = ticks;
    for (uint32_t i = 0; i < n_runs && (i == 0 || batch_may_continue(began)); i++) {
        script_ms = -1;
        script_number = (sig_atomic_t)i;
        runner_run(&runner, &batch, i);
        report_script_time();
    }
    script_number = -1;
    bool has_freed_rows = runner_end_batch(&runner, take_cpu_us());
    if (interpreter_trim(interpreter) || has_freed_rows) {
        (void)malloc_trim(0);
    }
}

/* Makes the OOM killer choose this process before the node. */
static void raise_oom_score(void) {
    int file = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (file >= 0) {
        ssize_t written = write(file, "900", 3);
        (void)written;
        (void)close(file);
    }
}

int sandbox_main(void) {
    const uint8_t ready[] = {1, 0, 0, 0, SCRIPT_READY};
    struct buffer batch = {0};
    uint64_t seed;
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)close_range(3, ~0U, 0);
    raise_oom_score();
    runner_init(&runner,
                &(struct engine_port){NULL, interpret, node_link_exchange, node_link_finish});
    interpreter = interpreter_new(runner.stage, LUA_MEMORY);
    fork_server_run();
    if (getrandom(&seed, sizeof seed, 0) != sizeof seed) {
        return EXIT_FAILURE;
    }
    stage_seed(runner.stage, seed);
    interpreter_seed(interpreter, seed);
    memory_report_init();
    start_clock();
    confine(LIMIT_SCRIPT_ADDRESS_SPACE);
    node_link_write(slice_make(ready, sizeof ready));
    (void)take_cpu_us(); /* No project pays for the start. */
    for (;;) {
        run_batch(reader_make(node_link_read(&batch)));
        if (batch.capacity > KEPT_BYTES) {
            buffer_free(&batch);
        }
        memory_report_send();
    }
}
