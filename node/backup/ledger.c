#include "node/backup/ledger.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "backup/format/archive.h"
#include "backup/format/listing.h"
#include "base/crc32c.h"
#include "os/clock.h"
#include "os/fs.h"
#include "protocol/resp.h"

/* The file: "IKVBACK1", the fields of struct verified_backup as u64, and a CRC-32C as u32. */
static const char magic[] = "IKVBACK1";
static const char *const task_names[] = {"backup", "archive"};

enum { MAGIC_SIZE = 8, FILE_SIZE = MAGIC_SIZE + 4 * 8 + 4, FAILURES_MAX = 32 };

struct verified_backup {
    uint64_t expected_s; /* when this node first heard of backups, or 0 */
    uint64_t begun_s;
    uint64_t size;
    uint64_t duration_ms;
};

struct backup_schedule {
    uint64_t newest_s; /* the start of the newest complete backup, verified or not; 0: unknown */
    uint64_t next_s;
};

struct backup_failure {
    enum backup_task task;
    uint64_t reported_ms;
    char host[64];
    char reason[280];
};

struct ledger {
    struct local_node *local;
    struct local_path path;
    struct verified_backup verified;
    struct backup_schedule schedule;
    struct backup_listing listing;
    uint64_t listed_ms; /* the wall time at which it was reported, or 0 */
    unsigned n_failures;
    struct backup_failure failures[FAILURES_MAX];
    bool is_writing; /* meanwhile, the thread pool owns `written` */
    struct verified_backup written;
};

struct ledger *ledger_new(struct local_node *local) {
    struct ledger *ledger = mem_zalloc(1, sizeof *ledger);
    ledger->local = local;
    uint8_t bytes[FILE_SIZE + 1];
    ledger->path = local_path(local, "proved-backup");
    int file = open(ledger->path.text, O_RDONLY | O_CLOEXEC);
    ssize_t size = file >= 0 ? read(file, bytes, sizeof bytes) : 0;
    if (file >= 0) {
        close(file);
    }
    if (size == FILE_SIZE && memcmp(bytes, magic, MAGIC_SIZE) == 0 &&
        bytes_get_u32(bytes + FILE_SIZE - 4) == crc32c(0, bytes, FILE_SIZE - 4)) {
        ledger->verified.expected_s = bytes_get_u64(bytes + MAGIC_SIZE);
        ledger->verified.begun_s = bytes_get_u64(bytes + MAGIC_SIZE + 8);
        ledger->verified.size = bytes_get_u64(bytes + MAGIC_SIZE + 16);
        ledger->verified.duration_ms = bytes_get_u64(bytes + MAGIC_SIZE + 24);
    }
    return ledger;
}

/* A failure is tolerable, because the backup timers report again within the hour. */
static void write_on_pool(void *data) {
    const struct ledger *ledger = data;
    uint8_t bytes[FILE_SIZE];
    memcpy(bytes, magic, MAGIC_SIZE);
    bytes_put_u64(bytes + MAGIC_SIZE, ledger->written.expected_s);
    bytes_put_u64(bytes + MAGIC_SIZE + 8, ledger->written.begun_s);
    bytes_put_u64(bytes + MAGIC_SIZE + 16, ledger->written.size);
    bytes_put_u64(bytes + MAGIC_SIZE + 24, ledger->written.duration_ms);
    bytes_put_u32(bytes + FILE_SIZE - 4, crc32c(0, bytes, FILE_SIZE - 4));
    if (fs_replace(ledger->path.text, slice_make(bytes, FILE_SIZE)) != 0) {
        say_warn(
            "cannot save the time of the latest backup", "path=%s reason=%s detail=%s",
            ledger->path.text, strerror(errno),
            "the backup is not affected, but this node may report an older one after a restart");
    }
}

static void save(struct ledger *ledger);

static void on_written(void *data) {
    struct ledger *ledger = data;
    ledger->is_writing = false;
    if (memcmp(&ledger->written, &ledger->verified, sizeof ledger->written) != 0) {
        save(ledger);
    }
}

/* Of two concurrent writes, the older one could finish last. */
static void save(struct ledger *ledger) {
    if (!ledger->is_writing) {
        ledger->is_writing = true;
        ledger->written = ledger->verified;
        local_offload(ledger->local, write_on_pool, on_written, ledger);
    }
}

static void remove_failure(struct ledger *ledger, unsigned i) {
    ledger->failures[i] = ledger->failures[--ledger->n_failures];
}

void ledger_clear_failures(struct ledger *ledger, enum backup_task task) {
    for (unsigned i = ledger->n_failures; i-- > 0;) {
        if (ledger->failures[i].task == task) {
            remove_failure(ledger, i);
        }
    }
}

/* Returns n_failures if there is no match. */
static unsigned find_failure(const struct ledger *ledger, enum backup_task task, const char *host) {
    unsigned i = 0;
    while (i < ledger->n_failures &&
           (ledger->failures[i].task != task || strcmp(ledger->failures[i].host, host) != 0)) {
        i++;
    }
    return i;
}

/* Does nothing unless the list is full. */
static void evict_oldest(struct ledger *ledger) {
    unsigned oldest = 0;
    for (unsigned i = 0; i < ledger->n_failures; i++) {
        oldest =
            ledger->failures[i].reported_ms < ledger->failures[oldest].reported_ms ? i : oldest;
    }
    if (ledger->n_failures == FAILURES_MAX) {
        remove_failure(ledger, oldest);
    }
}

void ledger_record_failure(struct ledger *ledger, const struct backup_request *request,
                           bool is_resolved) {
    struct backup_failure failure = {.task = request->task, .reported_ms = clock_monotonic_ms()};
    slice_to_text(request->host, failure.host, sizeof failure.host);
    slice_to_text(request->reason, failure.reason, sizeof failure.reason);
    if (failure.task == BACKUP_TASK_BACKUP && ledger->verified.expected_s == 0) {
        ledger->verified.expected_s = clock_wall_ms() / 1000;
        save(ledger);
    }
    unsigned i = find_failure(ledger, failure.task, failure.host);
    if (i < ledger->n_failures) {
        remove_failure(ledger, i);
    }
    if (failure.reason[0] != '\0' && !is_resolved) {
        evict_oldest(ledger);
        ledger->failures[ledger->n_failures++] = failure;
    }
}

void ledger_record(struct ledger *ledger, const struct backup_request *request) {
    struct verified_backup *verified = &ledger->verified;
    struct verified_backup before = *verified;
    if (request->kind == BACKUP_PLAN) {
        ledger->schedule =
            (struct backup_schedule){.newest_s = request->begun_s, .next_s = request->next_s};
        return;
    }
    if (request->kind == BACKUP_LIST) {
        ledger->listing = *request->listing;
        ledger->listed_ms = clock_wall_ms();
        return;
    }
    if (request->kind == BACKUP_FORGET) {
        memset(&ledger->listing, 0, sizeof ledger->listing);
        ledger->listed_ms = 0;
        ledger->schedule = (struct backup_schedule){0};
        *verified = (struct verified_backup){0};
        ledger_clear_failures(ledger, BACKUP_TASK_BACKUP);
        ledger_clear_failures(ledger, BACKUP_TASK_ARCHIVE);
    } else {
        /* Until there is a backup, its age counts from when one was first expected. */
        verified->expected_s = before.expected_s != 0 ? before.expected_s : clock_wall_ms() / 1000;
        verified->begun_s = request->begun_s;
        verified->size = request->size;
        verified->duration_ms = request->duration_ms;
    }
    if (verified->begun_s > before.begun_s) {
        ledger_clear_failures(ledger, BACKUP_TASK_BACKUP);
    }
    if (memcmp(verified, &before, sizeof before) != 0) {
        save(ledger);
    }
}

void ledger_extend_window(struct ledger *ledger, uint64_t archive_age_ms) {
    /* While nothing is written, the archiver reports progress that no file records yet. */
    enum { UNRECORDED_MS = ARCHIVE_IDLE_INTERVAL_MS + 5000 };
    struct restore_window *window = &ledger->listing.windows[0];
    uint64_t now_ms = clock_wall_ms();
    uint64_t behind_ms = archive_age_ms + UNRECORDED_MS;
    if (ledger->listing.is_open && now_ms > behind_ms && now_ms - behind_ms > window->to_ms) {
        window->to_ms = now_ms - behind_ms;
    }
}

void ledger_close_window(struct ledger *ledger) {
    ledger->listing.is_open = false;
}

static void write_windows(const struct backup_listing *listing, struct buffer *out, int version) {
    unsigned n = 0;
    for (unsigned i = 0; i < listing->n_windows; i++) {
        n += listing->windows[i].from_ms <= listing->windows[i].to_ms;
    }
    resp_write_array_field(out, "windows", n);
    for (unsigned i = 0; i < listing->n_windows; i++) {
        const struct restore_window *window = &listing->windows[i];
        if (window->from_ms <= window->to_ms) {
            resp_write_map(out, 2, version);
            resp_write_number_field(out, "from_ms", window->from_ms);
            resp_write_number_field(out, "to_ms", window->to_ms);
        }
    }
}

void ledger_write_listing(const struct ledger *ledger, struct buffer *out, int version) {
    const struct backup_listing *listing = &ledger->listing;
    resp_write_map(out, 4, version);
    resp_write_number_field(out, "listed_ms", ledger->listed_ms);
    resp_write_number_field(out, "total", listing->total);
    resp_write_array_field(out, "backups", listing->n_backups);
    for (unsigned i = 0; i < listing->n_backups; i++) {
        const struct listed_backup *backup = &listing->backups[i];
        resp_write_map(out, 4, version);
        resp_write_text_field(out, "name", backup->name);
        resp_write_text_field(out, "state", backup_state_name(backup->state));
        resp_write_number_field(out, "begun_ms", backup->begun_ms);
        resp_write_number_field(out, "bytes", backup->bytes);
    }
    write_windows(listing, out, version);
}

void ledger_fill_status(const struct ledger *ledger, struct status *to) {
    const struct verified_backup *verified = &ledger->verified;
    uint64_t since_ms = 1000 * (verified->begun_s != 0 ? verified->begun_s : verified->expected_s);
    uint64_t now_ms = clock_wall_ms();
    to->backup_age_ms = since_ms == 0 ? 0 : now_ms > since_ms ? now_ms - since_ms : 1;
    to->backup_is_missing = verified->begun_s == 0 && verified->expected_s != 0;
    to->backup_troubles = ledger->n_failures;
    to->backup_size = verified->size;
    to->backup_duration_ms = verified->duration_ms;
}

void ledger_write_report(const struct ledger *ledger, struct buffer *out) {
    buffer_printf(out,
                  "backup_proved_s:%" PRIu64 "\r\nbackup_newest_s:%" PRIu64
                  "\r\nbackup_next_s:%" PRIu64 "\r\n",
                  ledger->verified.begun_s, ledger->schedule.newest_s, ledger->schedule.next_s);

    for (unsigned i = 0; i < ledger->n_failures; i++) {
        const struct backup_failure *failure = &ledger->failures[i];
        size_t start = out->size;
        buffer_printf(out, "trouble:%s %s %s", task_names[failure->task], failure->host,
                      failure->reason);
        for (size_t k = start; k < out->size; k++) { /* keep it on one line */
            out->data[k] = out->data[k] < ' ' ? ' ' : out->data[k];
        }
        buffer_append(out, "\r\n", 2);
    }
}
