#include "node/worker/deaths.h"

#include <inttypes.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "node/process/crash.h"
#include "node/process/logging.h"
#include "node/process/memory_size.h"
#include "os/clock.h"
#include "os/fs.h"
#include "os/whole_file.h"

enum { LINE_SIZE = 128 };

/* --- the host --------------------------------------------------------------------------------- */

struct death_options death_options_detect(const char *dir, uint64_t max_memory) {
    uint64_t limit = memory_size("");
    const uint64_t limits[] = {max_memory, limit};
    uint32_t build = crc32c(0, crash_build_id(), strlen(crash_build_id()));
    return (struct death_options){.dir = dir,
                                  .root = "",
                                  .max_memory = max_memory,
                                  .memory_limit = limit,
                                  .environment = crc32c(build, limits, sizeof limits)};
}

/* Finds the first line that starts with `prefix`. */
static bool read_proc_line(const char *root, const char *name, const char *prefix,
                           char line[LINE_SIZE]) {
    char path[PATH_MAX];
    bool is_found = false;
    snprintf(path, sizeof path, "%s/proc/%s", root, name);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return false;
    }
    while (!is_found && fgets(line, LINE_SIZE, file) != NULL) {
        is_found = slice_has_prefix(slice_of(line), prefix);
    }
    (void)fclose(file);
    return is_found;
}

/* Returns a number that changes when the host boots. A sandbox such as systemd's ProcSubset=pid
 * hides the boot ID, and the time of the boot then stands in for it. That time also changes when
 * the clock is set, which merely leaves one death uncounted. */
static uint32_t read_host_boot(const char *root) {
    char line[LINE_SIZE];
    return read_proc_line(root, "sys/kernel/random/boot_id", "", line)
               ? crc32c(0, line, strlen(line))
               : (uint32_t)clock_boot_s();
}

/* The host's counter includes kills in containers, and outlives their cgroups. */
static uint64_t read_oom_kills(const char *root) {
    static const char name[] = "oom_kill ";
    char line[LINE_SIZE];
    return read_proc_line(root, "vmstat", name, line) ? strtoull(line + strlen(name), NULL, 10) : 0;
}

/* --- notes ------------------------------------------------------------------------------------ */

enum evidence { EVIDENCE_NONE, EVIDENCE_OVER_MAX_MEMORY, EVIDENCE_NEAR_LIMIT, EVIDENCE_CRASH };

/* A signal handler cannot allocate, so the file is a copy of this struct. It is not synced, because
 * only a process on the same running host needs it. */
struct note {
    uint64_t index;
    uint64_t environment;
    uint64_t oom_kills;
    uint32_t host_boot;
    uint32_t operation;
    uint32_t evidence;
    struct bad_entry_project project;
    uint32_t checksum;
};

struct death_watch {
    const struct death_options *options;
    char *note_path;
    struct crash_observer observer;
    _Atomic(const struct job *) job; /* Only the event loop frees jobs, so it may read this one. */
    atomic_bool is_crashing;
    /* Event loop only. */
    uint64_t baseline_bytes; /* the resident size when the job was first seen, or 0 */
    uint64_t noted_bytes;    /* the resident size at the latest note, or 0 */
};

static char *note_path(const char *dir, unsigned shard) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/bad-entry-%u.note", dir, shard);
    return mem_strdup(path);
}

static uint32_t note_checksum(const struct note *note) {
    return crc32c(0, note, offsetof(struct note, checksum));
}

/* Async-signal-safe for EVIDENCE_CRASH. After a failure, the death is merely not counted. */
static void write_note(const struct death_watch *watch, const struct job *job,
                       enum evidence evidence) {
    struct note note;
    memset(&note, 0, sizeof note);
    note.index = job->work.index;
    note.operation = job->work.operation;
    const struct job_entry *entry = job_find_entry(job, note.index);
    if (entry == NULL || job->work.index != note.index) {
        return;
    }
    if (evidence != EVIDENCE_CRASH) {
        note.host_boot = read_host_boot(watch->options->root);
        note.oom_kills = read_oom_kills(watch->options->root);
    }
    note.evidence = evidence;
    note.environment = watch->options->environment;
    note.project = bad_entry_project(payload_slice(entry->payload), note.operation);
    note.checksum = note_checksum(&note);
    int file = fs_open_to_overwrite(watch->note_path, 0600);
    if (file < 0) {
        return;
    }
    if (evidence == EVIDENCE_CRASH || !watch->is_crashing) {
        (void)fs_write_at(file, 0, slice_make(&note, sizeof note));
    }
    (void)close(file);
}

/* Whether the entry caused the death, as opposed to running when something else ended the node. */
static bool is_conclusive(const struct note *note, const char *root) {
    if (note->evidence == EVIDENCE_CRASH) {
        return true;
    }
    return note->host_boot != 0 && note->host_boot == read_host_boot(root) &&
           (note->evidence == EVIDENCE_NEAR_LIMIT || read_oom_kills(root) > note->oom_kills);
}

/* The removal comes first and is durable, so that no death counts twice. */
static bool take_note(const struct death_options *options, unsigned shard, struct note *note) {
    char *path = note_path(options->dir, shard);
    int file = fs_open(path);
    bool is_valid = false;
    if (file >= 0) {
        is_valid = fs_read_at(file, 0, note, sizeof *note) == (ssize_t)sizeof *note &&
                   note->checksum == note_checksum(note);
        (void)close(file);
        is_valid = fs_unlink(path) == 0 && fs_sync_parent(path) == 0 && is_valid;
    }
    mem_free(path);
    return is_valid && is_conclusive(note, options->root);
}

static void on_crash(void *data) {
    struct death_watch *watch = data;
    watch->is_crashing = true;
    write_note(watch, watch->job, EVIDENCE_CRASH);
}

struct death_watch *death_watch_new(const struct death_options *options, unsigned shard) {
    struct death_watch *watch = mem_zalloc(1, sizeof *watch);
    watch->options = options;
    watch->note_path = note_path(options->dir, shard);
    watch->observer = (struct crash_observer){.on_crash = on_crash, .data = watch};
    return watch;
}

void death_watch_free(struct death_watch *watch) {
    mem_free(watch->note_path);
    mem_free(watch);
}

void death_watch_begin(struct death_watch *watch, const struct job *job) {
    atomic_store_explicit(&watch->job, job, memory_order_release);
    crash_set_observer(&watch->observer);
}

void death_watch_end(struct death_watch *watch) {
    crash_set_observer(NULL);
    atomic_store_explicit(&watch->job, NULL, memory_order_release);
}

/* A job that merely runs in a process that was already large is not a suspect. */
static bool has_grown_past(const struct death_watch *watch, uint64_t resident, uint64_t limit) {
    enum { GROWTH_DIVISOR = 8 };
    return limit > 0 && resident >= limit &&
           resident >= watch->baseline_bytes + limit / GROWTH_DIVISOR;
}

static enum evidence weigh_memory(const struct death_watch *watch, uint64_t resident) {
    const struct death_options *options = watch->options;
    if (has_grown_past(watch, resident, options->memory_limit / 4 * 3)) {
        return EVIDENCE_NEAR_LIMIT;
    }
    return has_grown_past(watch, resident, options->max_memory) ? EVIDENCE_OVER_MAX_MEMORY
                                                                : EVIDENCE_NONE;
}

static void withdraw_note(struct death_watch *watch) {
    if (watch->noted_bytes > 0 && !watch->is_crashing) {
        (void)fs_unlink(watch->note_path);
        watch->noted_bytes = 0;
    }
}

void death_watch_check_memory(struct death_watch *watch, uint64_t resident_bytes) {
    const struct job *job = watch->job;
    if (job == NULL) {
        return;
    }
    if (watch->baseline_bytes == 0) {
        watch->baseline_bytes = resident_bytes;
    }
    enum evidence evidence = weigh_memory(watch, resident_bytes);
    if (evidence == EVIDENCE_NONE) {
        withdraw_note(watch);
    } else if (resident_bytes >= watch->noted_bytes + MIB) {
        watch->noted_bytes = resident_bytes;
        write_note(watch, job, evidence);
    }
}

void death_watch_on_survived(struct death_watch *watch) {
    watch->baseline_bytes = 0;
    withdraw_note(watch);
}

/* --- records ---------------------------------------------------------------------------------- */

/* The body of the file (os/whole_file.h): u64 index, u32 operation, u32+ project, u32 deaths,
 * u64 environment, u64 recovery index, and then u64 index, u32 operation for each discard. */
static const char magic[] = "IKVBADEN";

struct record_name {
    char text[32];
};

static struct record_name record_name(unsigned shard) {
    struct record_name name;
    snprintf(name.text, sizeof name.text, "bad-entry-%u", shard);
    return name;
}

enum error_code death_record_save(const char *dir, unsigned shard,
                                  const struct death_record *record, struct error *error) {
    struct buffer bytes = {0};
    whole_file_begin(&bytes, magic);
    buffer_put_u64(&bytes, record->entry.index);
    buffer_put_u32(&bytes, record->entry.operation);
    buffer_put_bytes(&bytes, slice_of(record->project.name));
    buffer_put_u32(&bytes, record->deaths);
    buffer_put_u64(&bytes, record->environment);
    buffer_put_u64(&bytes, record->recovery_index);
    for (unsigned i = 0; i < record->discards.n; i++) {
        buffer_put_u64(&bytes, record->discards.items[i].index);
        buffer_put_u32(&bytes, record->discards.items[i].operation);
    }
    enum error_code code = whole_file_replace(dir, record_name(shard).text, &bytes, error);
    buffer_free(&bytes);
    return code;
}

static struct death_record *decode_record(struct reader body, unsigned shard) {
    struct death_record *record = mem_zalloc(1, sizeof *record);
    record->entry.cause = BAD_ENTRY_FATAL;
    record->entry.index = reader_u64(&body);
    record->entry.operation = reader_u32(&body);
    slice_to_text(reader_bytes(&body), record->project.name, sizeof record->project.name);
    record->deaths = reader_u32(&body);
    record->environment = reader_u64(&body);
    record->recovery_index = reader_u64(&body);
    while (!body.failed && body.rest.size > 0) {
        struct discard discard = {.index = reader_u64(&body), .shard = shard};
        discard.operation = reader_u32(&body);
        body.failed |= !discard_list_add(&record->discards, discard);
    }
    if (!reader_done(&body) || record->entry.index == 0) {
        mem_free(record);
        return NULL;
    }
    return record;
}

enum error_code death_record_read(const char *dir, unsigned shard, struct death_record **record,
                                  struct error *error) {
    const struct record_name name = record_name(shard);
    struct buffer bytes = {0};
    struct reader body;
    bool found = false;
    enum error_code code = whole_file_load(dir, name.text, magic, &bytes, &body, &found, error);
    *record = NULL;
    if (code == ERROR_NONE && found) {
        *record = decode_record(body, shard);
        code = *record != NULL ? code : whole_file_malformed(dir, name.text, error);
    }
    buffer_free(&bytes);
    return code;
}

void death_record_remove(const char *dir, unsigned shard) {
    char path[PATH_MAX];
    if (whole_file_path(path, dir, record_name(shard).text, NULL) == ERROR_NONE &&
        fs_unlink(path) == 0) {
        (void)fs_sync_parent(path);
    }
}

static void count_death(struct death_record *record, const struct note *note) {
    bool continues = record->entry.index == note->index || record->recovery_index != 0;
    record->deaths = continues ? record->deaths + 1 : 1;
    record->environment = note->environment;
    /* Memory can also run out between two operations, which says less than the earlier death. */
    if (note->operation != 0 || !continues) {
        record->entry = (struct bad_entry){note->index, note->operation, BAD_ENTRY_FATAL};
        record->project = note->project;
    }
}

struct death_record *death_record_open(const struct death_options *options, unsigned shard) {
    struct death_record *record = NULL;
    struct error error = {0};
    struct note note;
    if (death_record_read(options->dir, shard, &record, &error) != ERROR_NONE) {
        say_warn("ignoring the unreadable record of a bad entry", "shard=%u reason=%s", shard,
                 error.message);
    }
    if (!take_note(options, shard, &note)) {
        return record;
    }
    record = record != NULL ? record : mem_zalloc(1, sizeof *record);
    count_death(record, &note);
    say_warn("the previous process died while applying an entry",
             "shard=%u entry=%" PRIu64 " operation=%u project=%s deaths=%u", shard, note.index,
             note.operation, note.project.name, record->deaths);
    if (death_record_save(options->dir, shard, record, &error) != ERROR_NONE) {
        say_warn("cannot save the record of a bad entry", "shard=%u reason=%s", shard,
                 error.message);
    }
    return record;
}

bool death_record_is_obsolete(const struct death_record *record, uint64_t applied_index) {
    return applied_index >= record->entry.index && applied_index >= record->recovery_index;
}

bool death_record_halts(const struct death_record *record, uint64_t environment) {
    return record->recovery_index != 0 ||
           (record->deaths >= DEATHS_TO_HALT && record->environment == environment);
}
