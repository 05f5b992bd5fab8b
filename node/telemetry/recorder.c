#include "node/telemetry/recorder.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "os/clock.h"
#include "os/fs.h"

enum { SAVE_MS = 10000, HOUR_MS = 3600 * 1000 };

struct recorder {
    struct local_node *local;
    struct local_path path;
    struct history *history;
    uint64_t saved_ms;
    unsigned saved_level; /* a new level is saved at once, so that a restart does not announce it */
    bool has_failed;
    bool is_writing; /* meanwhile, the thread pool owns the fields below */
    struct buffer changes;
    int failure; /* errno */
};

struct recorder *recorder_new(struct local_node *local) {
    struct recorder *recorder = mem_zalloc(1, sizeof *recorder);
    recorder->local = local;
    recorder->path = local_path(local, "history");
    recorder->history = history_open(local->id);
    int descriptor = open(recorder->path.text, O_RDONLY | O_CLOEXEC);
    if (descriptor >= 0) {
        struct buffer file = {0};
        buffer_reserve(&file, HISTORY_FILE_SIZE);
        ssize_t size = fs_read_at(descriptor, 0, file.data, HISTORY_FILE_SIZE);
        file.size = size > 0 ? (size_t)size : 0;
        close(descriptor);
        history_load(recorder->history, buffer_slice(&file));
        buffer_free(&file);
    }
    recorder->saved_level = recorder_level(recorder);
    return recorder;
}

unsigned recorder_level(const struct recorder *recorder) {
    return history_level(recorder->history);
}

void recorder_free(struct recorder *recorder) {
    history_close(recorder->history);
    mem_free(recorder);
}

static void write_on_pool(void *data) {
    struct recorder *recorder = data;
    struct reader reader = reader_make(buffer_slice(&recorder->changes));
    int file = open(recorder->path.text, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    bool is_good = file >= 0;
    while (is_good && reader.rest.size > 0) {
        uint64_t offset = reader_u64(&reader);
        struct slice bytes = reader_bytes(&reader);
        errno = ENOSPC; /* for a short write */
        is_good = pwrite(file, bytes.data, bytes.size, (off_t)offset) == (ssize_t)bytes.size;
    }
    recorder->failure = is_good ? 0 : errno;
    if (file >= 0) {
        close(file);
    }
}

static void on_written(void *data) {
    struct recorder *recorder = data;
    if (recorder->failure != 0) {
        history_set_unsaved(recorder->history);
        if (!recorder->has_failed) {
            say_warn("cannot save the metric history", "path=%s reason=%s detail=%s",
                     recorder->path.text, strerror(recorder->failure),
                     "the console's charts may have a gap after a restart; stored keys are not "
                     "affected");
        }
    }
    recorder->has_failed = recorder->failure != 0;
    recorder->is_writing = false;
    buffer_free(&recorder->changes);
}

void recorder_save(struct recorder *recorder) {
    if (!recorder->is_writing) {
        recorder->is_writing = true;
        recorder->saved_ms = clock_monotonic_ms();
        recorder->saved_level = recorder_level(recorder);
        history_take_changes(recorder->history, &recorder->changes);
        local_offload(recorder->local, write_on_pool, on_written, recorder);
    }
}

void recorder_on_report(struct recorder *recorder, uint64_t node, struct slice report) {
    const struct history_time time = {.now_ms = clock_monotonic_ms(), .wall_ms = clock_wall_ms()};
    history_record_report(recorder->history, node, report, time);
    if (node == recorder->local->id) {
        history_tick(recorder->history, time);
        if (time.now_ms >= recorder->saved_ms + SAVE_MS ||
            recorder_level(recorder) > recorder->saved_level) {
            recorder_save(recorder);
        }
    }
}

void recorder_query(struct recorder *recorder, const struct history_query *question,
                    struct buffer *out, int version) {
    struct history_query whole = *question;
    uint64_t now_ms = clock_wall_ms();
    whole.to_ms = question->to_ms > 0 ? question->to_ms : now_ms;
    whole.from_ms = question->from_ms > 0 ? question->from_ms : whole.to_ms - HOUR_MS;
    history_write(recorder->history, &whole, now_ms, out, version);
}
