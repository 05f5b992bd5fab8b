#include "node/telemetry/audit_backlog.h"

#include <errno.h>
#include <inttypes.h>

#include "base/mem.h"
#include "node/process/logging.h"
#include "node/process/say_queue.h"
#include "os/fs.h"
#include "os/whole_file.h"

static const char name[] = "audit-backlog";
static const char magic[] = "IKVAUDBL";

struct audit_backlog {
    struct local_node *local;
    bool is_saving; /* Meanwhile, the thread pool owns `saved`. */
    uint64_t saved;
};

struct audit_backlog *audit_backlog_open(struct local_node *local) {
    struct audit_backlog *backlog = mem_zalloc(1, sizeof *backlog);
    struct buffer bytes = {0};
    struct reader body;
    struct error error;
    bool found = false;
    backlog->local = local;
    if (!say_queue_is_started()) {
        return backlog; /* Logging is synchronous, so no record ever waits. */
    }
    if (whole_file_load(local->config->data_dir, name, magic, &bytes, &body, &found, &error) !=
        ERROR_NONE) {
        backlog->saved = 1; /* The file exists only if a record was waiting. */
    } else if (found) {
        backlog->saved = reader_u64(&body);
    }
    buffer_free(&bytes);
    if (backlog->saved > 0) {
        say_queue_inherit_loss(backlog->saved);
        say_error("audit records were unwritten when the node stopped", "count=%" PRIu64,
                  backlog->saved);
    }
    return backlog;
}

/* After a failure, the next update tries again. */
static void save(void *data) {
    struct audit_backlog *backlog = data;
    uint64_t count = say_queue_stats().unreported_audit_records;
    bool is_saved;
    if (count == 0) {
        is_saved = fs_unlink(local_path(backlog->local, name).text) == 0 || errno == ENOENT;
    } else {
        struct buffer bytes = {0};
        struct error error;
        whole_file_begin(&bytes, magic);
        buffer_put_u64(&bytes, count);
        is_saved = whole_file_replace(backlog->local->config->data_dir, name, &bytes, &error) ==
                   ERROR_NONE;
        buffer_free(&bytes);
    }
    backlog->saved = is_saved ? count : backlog->saved;
}

static void on_saved(void *data) {
    ((struct audit_backlog *)data)->is_saving = false;
}

static bool is_stale(const struct audit_backlog *backlog) {
    return !backlog->is_saving && backlog->saved != say_queue_stats().unreported_audit_records;
}

void audit_backlog_update(struct audit_backlog *backlog) {
    if (is_stale(backlog)) {
        backlog->is_saving = true;
        local_offload(backlog->local, save, on_saved, backlog);
    }
}

void audit_backlog_close(struct audit_backlog *backlog) {
    enum { DRAIN_MS = 5000 };
    say_queue_drain(DRAIN_MS);
    if (is_stale(backlog)) {
        save(backlog);
    }
    mem_free(backlog);
}
