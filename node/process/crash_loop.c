#include "node/process/crash_loop.h"

#include <inttypes.h>
#include <limits.h>

#include "node/process/logging.h"
#include "os/clock.h"
#include "os/fs.h"
#include "os/whole_file.h"

enum { LOOP_DEATHS = 3, LOOP_WINDOW_MS = 15 * 60 * 1000, STABLE_MIN_MS = 10000 };

/* The body of the file (os/whole_file.h) has these times as u64. */
struct restarts {
    uint64_t wall_ms[LOOP_DEATHS]; /* of the starts that followed a death, newest first, or 0 */
};
static const char file_name[] = "running";
static const char magic[] = "IKVRUNNG";

/* The result includes this start. */
static struct restarts load_restarts(const char *dir) {
    struct restarts restarts = {0};
    struct buffer bytes = {0};
    struct reader body;
    struct error error = {0};
    bool found = false;
    if (whole_file_load(dir, file_name, magic, &bytes, &body, &found, &error) != ERROR_NONE) {
        say_warn("ignoring the unreadable record of restarts", "reason=%s", error.message);
    } else if (found) {
        restarts.wall_ms[0] = clock_wall_ms();
        for (unsigned i = 1; i < LOOP_DEATHS; i++) {
            restarts.wall_ms[i] = reader_u64(&body);
        }
    }
    buffer_free(&bytes);
    return restarts;
}

static void save_restarts(const char *dir, const struct restarts *restarts) {
    struct buffer bytes = {0};
    struct error error = {0};
    whole_file_begin(&bytes, magic);
    for (unsigned i = 0; i < LOOP_DEATHS; i++) {
        buffer_put_u64(&bytes, restarts->wall_ms[i]);
    }
    if (whole_file_replace(dir, file_name, &bytes, &error) != ERROR_NONE) {
        say_warn("cannot save the record of restarts", "reason=%s", error.message);
    }
    buffer_free(&bytes);
}

/* Returns how long the process has to run to end the loop, or 0 if there is none. */
static uint64_t required_uptime_ms(const struct restarts *restarts) {
    uint64_t left_ms = LOOP_WINDOW_MS;
    uint64_t uptime_ms = STABLE_MIN_MS;
    for (unsigned i = 1; i < LOOP_DEATHS; i++) {
        uint64_t newer = restarts->wall_ms[i - 1], older = restarts->wall_ms[i];
        /* The clock may have been set back. */
        uint64_t interval_ms = newer > older ? newer - older : older - newer;
        if (older == 0 || interval_ms > left_ms) {
            return 0;
        }
        left_ms -= interval_ms;
        uptime_ms = 2 * interval_ms > uptime_ms ? 2 * interval_ms : uptime_ms;
    }
    return uptime_ms;
}

struct crash_loop crash_loop_on_start(const char *dir) {
    const struct restarts restarts = load_restarts(dir);
    save_restarts(dir, &restarts);
    uint64_t uptime_ms = required_uptime_ms(&restarts);
    if (uptime_ms == 0) {
        return (struct crash_loop){0};
    }
    say_warn("the process has died repeatedly", "stable_after_ms=%" PRIu64 " detail=%s", uptime_ms,
             "see docs/runbook.md#a-node-keeps-crashing");
    return (struct crash_loop){.until_ms = clock_monotonic_ms() + uptime_ms};
}

void crash_loop_on_clean_stop(const char *dir) {
    char path[PATH_MAX];
    if (whole_file_path(path, dir, file_name, NULL) == ERROR_NONE && fs_unlink(path) == 0) {
        (void)fs_sync_parent(path);
    }
}

void crash_loop_write_report(const struct crash_loop *loop, struct buffer *out) {
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms < loop->until_ms) {
        buffer_printf(out, "crash_loop_s:%" PRIu64 "\r\n", (loop->until_ms - now_ms + 999) / 1000);
    }
}
