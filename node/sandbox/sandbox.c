#include "node/sandbox/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/sandbox/interpreter.h"
#include "os/fs.h"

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
    NODE = 0, /* descriptor of the connection to the node */
    TICK_MS = 50,
    SCRIPT_TICKS = LIMIT_SCRIPT_MS / TICK_MS,
    LUA_MEMORY = 64 << 20,
    ANSWER_BYTES = 1 << 20 /* a batch ends early once its results reach this size */
};

/* Ticks measure CPU time, so that scripts do not time out early on a busy machine. */
static volatile sig_atomic_t ticks;
static volatile sig_atomic_t script_ticks; /* since the current script began */
static volatile sig_atomic_t script_number = -1;

static struct buffer node_reply; /* the node's reply to the last request */

/* ---- the connection ---- */

static void exit_on_disconnect(void) {
    _exit(EXIT_SUCCESS); /* the node closed the connection */
}

static void read_all(void *to, size_t size) {
    uint8_t *at = to;
    while (size > 0) {
        ssize_t n = read(NODE, at, size);
        if (n > 0) {
            at += n;
            size -= (size_t)n;
        } else if (n == 0 || errno != EINTR) {
            exit_on_disconnect();
        }
    }
}

static void write_all(const void *from, size_t size) {
    if (fs_write(NODE, slice_make(from, size)) != 0) {
        exit_on_disconnect();
    }
}

static void read_frame(struct buffer *frame) {
    uint8_t size[sizeof(uint32_t)];
    read_all(size, sizeof size);
    frame->size = 0;
    buffer_reserve(frame, bytes_get_u32(size));
    frame->size = bytes_get_u32(size);
    read_all(frame->data, frame->size);
}

/* Sends the question and frees it. The node's answer is valid until the next call. */
static struct slice ask_node(struct buffer *question) {
    sigset_t alarm, before;
    (void)sigemptyset(&alarm);
    (void)sigaddset(&alarm, SIGPROF);
    (void)sigaddset(&alarm, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &alarm, &before); /* their handler also writes a frame */
    script_frame_end(question);
    write_all(question->data, question->size);
    buffer_free(question);
    read_frame(&node_reply);
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
    return buffer_slice(&node_reply);
}

static void ask(void *data, struct slice key, struct script_row *row) {
    struct buffer question = {0};
    (void)data;
    script_frame_begin(&question);
    buffer_put_u8(&question, SCRIPT_ASKS);
    buffer_put_bytes(&question, key);
    struct reader reader = reader_make(ask_node(&question));
    *row = script_row_read(&reader);
}

static void admit(enum command_kind operation, struct slice channel, uint64_t size_bytes,
                  struct result *result) {
    struct buffer question = {0};
    /* One byte too many is enough for the node to refuse the channel. */
    channel.size = channel.size > LIMIT_KEY_SIZE ? LIMIT_KEY_SIZE + 1 : channel.size;
    script_frame_begin(&question);
    buffer_put_u8(&question, SCRIPT_ADMITS);
    buffer_put_u8(&question, (uint8_t)operation);
    buffer_put_bytes(&question, channel);
    buffer_put_u64(&question, size_bytes);
    enum error_code code = result_decode(ask_node(&question), result, NULL);
    ASSERT(code == ERROR_NONE);
}

/* ---- limits ---- */

/* Exits directly from the signal handler, because a single library call can run for minutes. */
static void end_script(int number) {
    (void)number;
    if (script_number >= 0) {
        uint8_t frame[4 + 1 + 4];
        bytes_put_u32(frame, 5);
        frame[4] = SCRIPT_KILLED;
        bytes_put_u32(frame + 5, (uint32_t)script_number);
        write_all(frame, sizeof frame);
        _exit(EXIT_SUCCESS);
    }
}

static void on_tick(int number) {
    ticks = ticks + 1;
    script_ticks = script_ticks + 1;
    if (script_ticks > SCRIPT_TICKS) {
        end_script(number);
    }
}

static void start_clock(void) {
    const struct itimerval every = {{0, TICK_MS * 1000}, {0, TICK_MS * 1000}};
    struct sigaction action = {.sa_handler = on_tick, .sa_flags = SA_RESTART};
    (void)sigaction(SIGPROF, &action, NULL);
    action.sa_handler = end_script; /* SCRIPT KILL */
    (void)sigaction(SIGTERM, &action, NULL);
    (void)setitimer(ITIMER_PROF, &every, NULL);
}

/* ---- batches ---- */

struct text {
    struct slice sha;
    struct slice text;
};

static struct slice *read_words(struct slice bytes, uint32_t n) {
    struct slice *words = mem_zalloc((size_t)n + 1, sizeof words[0]);
    struct reader reader = reader_make(bytes);
    for (uint32_t i = 0; i < n; i++) {
        words[i] = reader_bytes(&reader);
    }
    return words;
}

static void load(struct interpreter *interpreter, const struct text *text, struct buffer *reply) {
    if (interpreter_compiles(interpreter, text->sha, text->text, reply)) {
        buffer_printf(reply, "$%d\r\n%.*s\r\n", SCRIPT_SHA_SIZE, SCRIPT_SHA_SIZE,
                      (const char *)text->sha.data);
    }
}

static void run_script(struct interpreter *interpreter, const struct script_call *call,
                       const struct text *text, struct buffer *reply) {
    if ((call->flags & SCRIPT_CALL_LOAD) != 0) {
        load(interpreter, text, reply);
        return;
    }
    struct slice *keys = read_words(call->keys, call->n_keys);
    struct slice *args = read_words(call->args, call->n_args);
    const struct interpreter_call run = {.text = text->text,
                                         .sha = text->sha,
                                         .keys = keys,
                                         .n_keys = call->n_keys,
                                         .args = args,
                                         .n_args = call->n_args,
                                         .version = (call->flags & SCRIPT_CALL_RESP3) ? 3 : 2};
    interpreter_run(interpreter, &run, reply);
    mem_free(keys);
    mem_free(args);
}

static void preload_rows(struct stage *stage, struct reader *batch) {
    for (uint32_t left = reader_u32(batch); left > 0; left--) {
        struct slice key = reader_bytes(batch);
        struct script_row row = script_row_read(batch);
        stage_preload(stage, key, &row);
    }
}

static struct text *read_texts(struct reader *batch) {
    uint32_t n = reader_u32(batch);
    struct text *texts = mem_zalloc((size_t)n + 1, sizeof texts[0]);
    for (uint32_t i = 0; i < n; i++) {
        texts[i].sha = reader_take(batch, SCRIPT_SHA_SIZE);
        texts[i].text = reader_bytes(batch);
    }
    return texts;
}

static bool batch_has_budget(int began, const struct buffer *answer) {
    return ticks == began && answer->size < ANSWER_BYTES;
}

/* Runs a batch. Stops early after a timer tick or ANSWER_BYTES of results, so that the replies of
 * finished scripts are not delayed. */
static void run_batch(struct stage *stage, struct interpreter *interpreter, struct reader *batch,
                      struct buffer *answer) {
    uint64_t time_ms = reader_u64(batch);
    uint64_t max_value = reader_u64(batch);
    struct slice project = reader_bytes(batch);
    stage_begin_batch(stage, time_ms, max_value);
    preload_rows(stage, batch);
    struct text *texts = read_texts(batch);
    uint32_t n_scripts = reader_u32(batch);
    struct buffer reply = {0};
    int began = ticks;
    uint32_t done = 0;
    for (; done < n_scripts && (done == 0 || batch_has_budget(began, answer)); done++) {
        struct script_call call = {0};
        uint64_t token = reader_u64(batch);
        const struct text *text = &texts[reader_u32(batch)];
        (void)script_call_decode(reader_bytes(batch), &call);
        script_ticks = 0;
        script_number = (sig_atomic_t)done;
        stage_begin_script(stage, (call.flags & SCRIPT_CALL_READS) != 0);
        reply.size = 0;
        run_script(interpreter, &call, text, &reply);
        size_t size_at = answer->size;
        buffer_put_u32(answer, 0);
        stage_end_script(stage, project, token, buffer_slice(&reply), answer);
        bytes_put_u32(answer->data + size_at,
                      (uint32_t)(answer->size - size_at - sizeof(uint32_t)));
    }
    script_number = -1;
    bytes_put_u32(answer->data + sizeof(uint32_t) + 1, done);
    buffer_free(&reply);
    mem_free(texts);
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

/* Releases the memory of an unusually large batch. */
static void free_if_large(struct buffer *buffer) {
    if (buffer->capacity > 4 * ANSWER_BYTES) {
        buffer_free(buffer);
    }
}

int sandbox_main(void) {
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)close_range(3, ~0U, 0);
    raise_oom_score();
    struct stage *stage = stage_new(ask, admit, NULL);
    struct interpreter *interpreter = interpreter_new(stage, LUA_MEMORY);
    struct buffer batch = {0};
    struct buffer answer = {0};
    start_clock();
    confine(LIMIT_SCRIPT_PROCESS);
    script_frame_begin(&answer);
    buffer_put_u8(&answer, SCRIPT_READY);
    script_frame_end(&answer);
    write_all(answer.data, answer.size);
    for (;;) {
        read_frame(&batch);
        struct reader reader = reader_make(buffer_slice(&batch));
        answer.size = 0;
        script_frame_begin(&answer);
        buffer_put_u8(&answer, SCRIPT_DONE);
        buffer_put_u32(&answer, 0);
        run_batch(stage, interpreter, &reader, &answer);
        script_frame_end(&answer);
        write_all(answer.data, answer.size);
        free_if_large(&batch);
        free_if_large(&answer);
    }
}
