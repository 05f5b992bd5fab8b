#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/mem.h"
#include "bench/bare/bare.h"

enum { LOG_MIB = 64 };

struct bare_log {
    int file;
    off_t offset;
    struct slice bytes;
    bool has_thread;
    sem_t requested;
    int finished;
};

static void write_and_sync(struct bare_log *log) {
    size_t size = log->bytes.size;
    if (log->offset + (off_t)size > (off_t)(LOG_MIB * MIB)) {
        log->offset = 0;
    }
    if (pwrite(log->file, log->bytes.data, size, log->offset) != (ssize_t)size ||
        fdatasync(log->file) != 0) {
        bare_fail("cannot write the log");
    }
    log->offset += (off_t)size;
}

static void *run_thread(void *data) {
    struct bare_log *log = data;
    while (sem_wait(&log->requested) == 0) {
        write_and_sync(log);
        (void)eventfd_write(log->finished, 1);
    }
    bare_fail("sem_wait");
}

struct bare_log *bare_log_open(const char *directory, unsigned node, bool has_thread) {
    /* The server preallocates with writes of this size too. It affects the cost of later syncs. */
    static const uint8_t zeros[64 * KIB];
    struct bare_log *log = mem_zalloc(1, sizeof *log);
    char path[PATH_MAX];
    pthread_t thread;
    (void)snprintf(path, sizeof path, "%s/%u", directory, node);
    log->file = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    log->has_thread = has_thread;
    log->finished = eventfd(0, EFD_CLOEXEC);
    for (size_t size = 0; size < LOG_MIB * MIB; size += sizeof zeros) {
        if (log->file < 0 || write(log->file, zeros, sizeof zeros) != (ssize_t)sizeof zeros) {
            bare_fail(path);
        }
    }
    if (fsync(log->file) != 0 || sem_init(&log->requested, 0, 0) != 0 ||
        (has_thread && pthread_create(&thread, NULL, run_thread, log) != 0)) {
        bare_fail(path);
    }
    return log;
}

bool bare_log_write(struct bare_log *log, struct slice bytes) {
    log->bytes = bytes;
    if (log->has_thread) {
        (void)sem_post(&log->requested);
    } else {
        write_and_sync(log);
    }
    return !log->has_thread;
}

int bare_log_descriptor(const struct bare_log *log) {
    return log->finished;
}

void bare_log_finish(const struct bare_log *log) {
    eventfd_t count;
    (void)eventfd_read(log->finished, &count);
}
