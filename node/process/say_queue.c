#include "node/process/say_queue.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/list.h"
#include "base/mem.h"
#include "node/process/short_turns.h"
#include "os/clock.h"

enum {
    /* Callers wait for this much time in writes, which is well below an election timeout. */
    PATIENCE_US = 200000,
    PATIENCE_DIVISOR = 20, /* Patience returns at this fraction of the elapsed time. */
    DRAIN_WRITE_US = 2000000,
    STACK_BYTES = 256 << 10
};

struct queued_line {
    struct list_node link;
    struct say_loss gap; /* what was dropped directly before this line */
    bool is_audit;
    size_t size;
    char text[];
};

static struct {
    atomic_bool is_started;
    atomic_bool is_halted;
    int fd;
    say_gap_fn format_gap;

    /* These change under the mutex. say_queue_drain() reads them without it. */
    _Atomic uint64_t n_added;
    _Atomic uint64_t n_finished;     /* written or lost */
    _Atomic uint64_t write_began_us; /* 0 unless the thread is writing */

    pthread_mutex_t mutex; /* protects the fields below */
    pthread_cond_t has_line;
    pthread_cond_t has_finished;
    struct list_node lines;
    struct say_loss dropped; /* since the last line was queued */
    struct say_queue_stats stats;
    int64_t patience_us;
    uint64_t patience_at_us; /* when patience_us was computed */

    /* Only the thread uses these. */
    struct say_loss gap;  /* what has to be reported before the next line */
    bool is_line_unended; /* A write has failed in the middle of a line. */
} queue = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static void add_loss(struct say_loss *sum, struct say_loss loss) {
    sum->lines += loss.lines;
    sum->audit_records += loss.audit_records;
}

/* ---- the thread ---- */

/* Another process may have made the descriptor non-blocking. */
static bool write_all(const char *text, size_t size) {
    for (size_t done = 0; done < size;) {
        ssize_t n = write(queue.fd, text + done, size - done);
        if (n > 0) {
            done += (size_t)n;
            queue.is_line_unended = done < size;
        } else if (n < 0 && errno == EAGAIN) {
            (void)poll(&(struct pollfd){.fd = queue.fd, .events = POLLOUT}, 1, -1);
        } else if (n == 0 || errno != EINTR) {
            return false;
        }
    }
    return true;
}

/* Returns the remaining patience. A write in progress has not been deducted yet. */
static int64_t renew_patience(uint64_t now_us) {
    int64_t us = queue.patience_us + (int64_t)((now_us - queue.patience_at_us) / PATIENCE_DIVISOR);
    queue.patience_us = us < PATIENCE_US ? us : PATIENCE_US;
    queue.patience_at_us = now_us;
    return queue.patience_us;
}

/* This function and the next two are called with the mutex, and release it while they write. Each
 * line has its own write(), so that it cannot mix with the output of other processes. */
static bool write_line(const char *text, size_t size) {
    queue.write_began_us = clock_monotonic_us();
    pthread_mutex_unlock(&queue.mutex);
    bool is_written = (!queue.is_line_unended || write_all("\n", 1)) && write_all(text, size);
    pthread_mutex_lock(&queue.mutex);
    uint64_t now_us = clock_monotonic_us();
    int64_t left_us = renew_patience(now_us) - (int64_t)(now_us - queue.write_began_us);
    queue.patience_us = left_us > -PATIENCE_US ? left_us : -PATIENCE_US;
    queue.write_began_us = 0;
    return is_written;
}

/* After a failure, the gap is reported before the next line. */
static bool report_gap(struct say_loss *more) {
    add_loss(&queue.gap, *more);
    *more = (struct say_loss){0};
    char text[SAY_GAP_LINE_SIZE];
    if (queue.gap.lines > 0 && !write_line(text, queue.format_gap(text, queue.gap))) {
        return false;
    }
    queue.stats.unreported_audit_records -= queue.gap.audit_records;
    queue.gap = (struct say_loss){0};
    return true;
}

static void write_first_line(void) {
    struct queued_line *line = LIST_ENTRY(list_first(&queue.lines), struct queued_line, link);
    list_remove(&line->link);
    if (report_gap(&line->gap) && write_line(line->text, line->size)) {
        queue.stats.unreported_audit_records -= line->is_audit;
    } else {
        add_loss(&queue.gap, (struct say_loss){1, line->is_audit});
        add_loss(&queue.stats.lost, (struct say_loss){1, line->is_audit});
    }
    queue.stats.queued_bytes -= sizeof *line + line->size;
    mem_free(line);
    while (list_empty(&queue.lines) && queue.dropped.lines > 0) {
        (void)report_gap(&queue.dropped);
    }
    queue.n_finished++;
    pthread_cond_broadcast(&queue.has_finished);
}

static void *thread_main(void *data) {
    (void)request_short_time_slices(); /* The event loop waits for this thread. */
    pthread_mutex_lock(&queue.mutex);
    for (;;) {
        while (list_empty(&queue.lines) || queue.is_halted) {
            pthread_cond_wait(&queue.has_line, &queue.mutex);
        }
        write_first_line();
    }
    return data;
}

void say_queue_start(int fd, say_gap_fn format_gap) {
    ASSERT(!queue.is_started);
    queue.fd = fd;
    queue.format_gap = format_gap;
    queue.patience_us = PATIENCE_US;
    list_init(&queue.lines);
    pthread_cond_init(&queue.has_line, NULL);
    pthread_condattr_t monotonic;
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&queue.has_finished, &monotonic);
    pthread_condattr_destroy(&monotonic);

    /* The thread can be stuck in the kernel, where it would delay a signal for the process. */
    sigset_t blocked, previous;
    sigemptyset(&blocked);
    const int signals[] = {SIGTERM, SIGINT, SIGHUP, SIGCHLD, SIGALRM};
    for (size_t i = 0; i < sizeof signals / sizeof signals[0]; i++) {
        sigaddset(&blocked, signals[i]);
    }
    pthread_t thread;
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    (void)pthread_attr_setstacksize(&attributes, STACK_BYTES);
    (void)pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    pthread_sigmask(SIG_BLOCK, &blocked, &previous);
    int code = pthread_create(&thread, &attributes, thread_main, NULL);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    pthread_attr_destroy(&attributes);
    if (code != 0) {
        assert_fatal("cannot start the thread that writes the log: error %d", code);
    }
    queue.is_started = true;
}

bool say_queue_is_started(void) {
    return queue.is_started;
}

/* ---- callers ---- */

/* Only time in write() uses up patience, so a busy processor does not make logging asynchronous. */
static void await_line(uint64_t number) {
    while (queue.n_finished < number && !queue.is_halted) {
        uint64_t now_us = clock_monotonic_us();
        uint64_t began_us = queue.write_began_us != 0 ? queue.write_began_us : now_us;
        int64_t left_us = renew_patience(now_us) - (int64_t)(now_us - began_us);
        if (left_us <= 0) {
            return;
        }
        uint64_t until_us = now_us + (uint64_t)left_us;
        const struct timespec until = {.tv_sec = (time_t)(until_us / 1000000),
                                       .tv_nsec = (long)(until_us % 1000000 * 1000)};
        (void)pthread_cond_timedwait(&queue.has_finished, &queue.mutex, &until);
    }
}

bool say_queue_add(enum say_class class, struct slice text) {
    if (!queue.is_started) {
        return false;
    }
    struct queued_line *line = mem_alloc(sizeof *line + text.size);
    *line = (struct queued_line){.is_audit = class != SAY_MESSAGE, .size = text.size};
    memcpy(line->text, text.data, text.size);
    pthread_mutex_lock(&queue.mutex);
    queue.stats.unreported_audit_records += line->is_audit;
    uint64_t bytes = queue.stats.queued_bytes + sizeof *line + text.size;
    if (bytes > ((uint64_t) class + 1) * SAY_QUEUE_CLASS_BYTES) {
        add_loss(&queue.dropped, (struct say_loss){1, line->is_audit});
        add_loss(&queue.stats.lost, (struct say_loss){1, line->is_audit});
        mem_free(line);
    } else {
        line->gap = queue.dropped;
        queue.dropped = (struct say_loss){0};
        queue.stats.queued_bytes = bytes;
        list_push(&queue.lines, &line->link);
        pthread_cond_signal(&queue.has_line);
        await_line(++queue.n_added);
    }
    pthread_mutex_unlock(&queue.mutex);
    return true;
}

void say_queue_inherit_loss(uint64_t audit_records) {
    const struct say_loss loss = {audit_records, audit_records};
    pthread_mutex_lock(&queue.mutex);
    add_loss(&queue.dropped, loss);
    add_loss(&queue.stats.lost, loss);
    queue.stats.unreported_audit_records += audit_records;
    pthread_mutex_unlock(&queue.mutex);
}

struct say_queue_stats say_queue_stats(void) {
    if (!queue.is_started) {
        return (struct say_queue_stats){0};
    }
    pthread_mutex_lock(&queue.mutex);
    struct say_queue_stats stats = queue.stats;
    pthread_mutex_unlock(&queue.mutex);
    return stats;
}

void say_queue_drain(unsigned limit_ms) {
    uint64_t until_us = clock_monotonic_us() + 1000 * (uint64_t)limit_ms;
    for (uint64_t last = queue.n_added; queue.n_finished < last; clock_sleep_ms(1)) {
        uint64_t began_us = queue.write_began_us;
        uint64_t now_us = clock_monotonic_us();
        if (now_us >= until_us || (began_us != 0 && now_us > began_us + DRAIN_WRITE_US)) {
            return;
        }
    }
}

void say_queue_halt(void) {
    queue.is_halted = true;
}
