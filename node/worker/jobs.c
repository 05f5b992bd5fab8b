#include "node/worker/jobs.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/lsm.h"
#include "node/lsm/row/prefetch.h"
#include "node/machine/persist/recovery.h"
#include "node/worker/quarantine_dir.h"
#include "os/files.h"
#include "os/fs.h"

/* Most jobs have few reads or results, and malloc() is much faster for blocks of up to 1 KiB. */
enum { FIRST_CAPACITY = 8 };

struct job *job_new(enum job_kind kind, unsigned shard, void (*done)(struct job *job), void *data) {
    struct job *job = mem_zalloc(1, sizeof *job);
    list_init(&job->link);
    job->kind = kind;
    job->shard = shard;
    job->done = done;
    job->data = data;
    return job;
}

void job_free(struct job *job) {
    for (unsigned i = 0; i < job->apply.n_entries; i++) {
        payload_unref(job->apply.entries[i].payload);
    }
    for (unsigned i = 0; i < job->applied.n_results; i++) {
        result_free(&job->applied.results[i].result);
    }
    for (unsigned i = 0; i < job->reads.count; i++) {
        result_free(&job->reads.items[i].result);
        buffer_free(&job->reads.items[i].kept);
    }
    mem_free(job->work.extra);
    mem_free(job->apply.entries);
    mem_free(job->applied.results);
    mem_free(job->reads.items);
    mem_free(job->path);
    mem_free(job->top);
    buffer_free(&job->unset.names);
    snapshot_file_close(job->snapshot.file);
    machine_export_end(job->snapshot.export);
    lsm_metadata_free(job->file_metadata);
    buffer_free(&job->purge);
    buffer_free(&job->config);
    buffer_free(&job->splits);
    machine_events_free(&job->applied.events);
    mem_free(job);
}

void job_add_read(struct job *job, struct slice command, uint64_t index, void *data) {
    ARRAY_GROW(job->reads.items, job->reads.count, job->reads.capacity, FIRST_CAPACITY);
    job->reads.items[job->reads.count++] = (struct job_read){.command = command, .data = data};
    job->reads.min_index = index > job->reads.min_index ? index : job->reads.min_index;
}

void job_read_abandon(struct job_read *read, struct buffer *command) {
    read->kept = *command;
    read->data = NULL;
    *command = (struct buffer){0};
}

static uint64_t term_of(const struct job *job, uint64_t index) {
    return job->apply.entries[index - job->apply.entries[0].index].term;
}

static void keep_result(void *data, uint64_t index, struct gateway_request_id request_id,
                        struct result *result) {
    struct job *job = data;
    uint64_t term = term_of(job, index);
    bool own = request_id.node == job->apply.self && request_id.boot == job->apply.boot;
    bool remote = request_id.node != 0 && request_id.node != job->apply.self;
    bool is_awaited = own || (remote && term == job->reply_term);
    bool is_kept = remote && result->kind != RESULT_SCRIPT_CONFLICT &&
                   !job_voters_have(&job->apply.voters, request_id.node);
    if ((!is_awaited && !is_kept) || index <= job->apply.settled) {
        return;
    }
    ARRAY_GROW(job->applied.results, job->applied.n_results, job->applied.results_capacity,
               FIRST_CAPACITY);
    struct job_result *kept = &job->applied.results[job->applied.n_results++];
    kept->index = index;
    kept->term = term;
    kept->request_id = request_id;
    kept->is_awaited = is_awaited;
    kept->is_kept = is_kept;
    kept->result = *result;
    memset(&result->data, 0, sizeof result->data);
}

static void note_projects(struct job *job, struct command_batch *batch) {
    for (unsigned i = 0; i < batch->count && !job->applied.several_projects; i++) {
        struct slice command = command_batch_next_bytes(batch);
        struct slice project = command_project(command);
        if (!slice_equal(project, job->applied.project) && !command_is_housekeeping(command)) {
            job->applied.several_projects = job->applied.project.data != NULL;
            job->applied.project = project;
        }
    }
}

/* Records the batches' latest time and their projects before they are applied. */
static void note_batches(struct job *job) {
    enum { PREFETCH_BYTES_MAX = 64 << 10 }; /* a larger entry is usually a single value */
    for (unsigned i = 0; i < job->apply.n_entries; i++) {
        struct slice bytes = payload_slice(job->apply.entries[i].payload);
        struct command_batch batch;
        /* Prefetch the entry. Each command's position depends on the previous one, so cache misses
         * would otherwise occur one after another. */
        memory_touch(bytes.data, bytes.size < PREFETCH_BYTES_MAX ? bytes.size : PREFETCH_BYTES_MAX);
        if (job->apply.entries[i].kind != MACHINE_COMMANDS ||
            command_batch_decode(bytes, &batch, NULL) != ERROR_NONE) {
            continue;
        }
        job->apply.batch_lag_ms = batch.lag_ms;
        job->applied.batch_time_ms =
            batch.time_ms > job->applied.batch_time_ms ? batch.time_ms : job->applied.batch_time_ms;
        if (machine_entry_is_purge(bytes)) {
            job->applied.has_purge = true;
        } else {
            note_projects(job, &batch);
        }
    }
}

/* Applies entries [from, from + n). Returns false after an error, or if the memtable is full. */
static bool apply_range(struct job *job, struct machine *machine, unsigned from, unsigned n) {
    struct machine_entry *entries = mem_zalloc(n, sizeof *entries);
    for (unsigned i = 0; i < n; i++) {
        const struct job_entry *entry = &job->apply.entries[from + i];
        entries[i] = (struct machine_entry){.index = entry->index,
                                            .term = entry->term,
                                            .kind = entry->kind,
                                            .payload = payload_slice(entry->payload)};
    }
    job->code = machine_apply_until_full(machine, entries, n, keep_result, job, &job->error);
    mem_free(entries);
    return job->code == ERROR_NONE &&
           machine_applied_index(machine) == job->apply.entries[from + n - 1].index;
}

/* Ranges end where a digest is due, so that every replica takes it at the same index. */
static void run_apply(struct job *job, struct machine *machine) {
    unsigned from = 0;
    if (job->apply.entries[0].index > machine_applied_index(machine) + 1) {
        return; /* An earlier job has stopped at a full memtable. */
    }
    note_batches(job);
    if (job->apply.knows_time) {
        machine_set_wall_offset(machine, job->apply.wall_offset_ms);
    }
    for (unsigned i = 0; i < job->apply.n_entries; i++) {
        bool boundary = job->apply.entries[i].index % JOB_DIGEST_EVERY == 0;
        if (!boundary && i + 1 < job->apply.n_entries) {
            continue;
        }
        if (!apply_range(job, machine, from, i + 1 - from)) {
            return;
        }
        from = i + 1;
        if (boundary) {
            job->applied.digest.index = job->apply.entries[i].index;
            job->applied.digest.digest = machine_state(machine).digest;
        }
    }
}

/* Executes as many reads as fit in the stack arrays. Returns the total size of their results. */
static uint64_t read_some(struct job *job, struct machine *machine) {
    enum { READS_PER_CALL = 64 };
    struct command commands[READS_PER_CALL];
    struct result results[READS_PER_CALL];
    struct job_read *reads = &job->reads.items[job->reads.n_done];
    /* After a pause the next read is likely to pause too, which would waste the rest of a batch. */
    unsigned most = machine_read_has_paused(machine) ? 1 : READS_PER_CALL;
    unsigned n =
        job->reads.count - job->reads.n_done < most ? job->reads.count - job->reads.n_done : most;
    n = job->code == ERROR_CORRUPT ? 1 : n; /* An error fails all commands of one call. */
    unsigned n_done = 0;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < n; i++) {
        commands[i] = command_view(reads[i].command); /* validated when created or received */
    }
    enum error_code code = machine_read(machine, commands, n, results, &n_done, &job->error);
    ASSERT(n_done <= n);
    job->code = job->code == ERROR_CORRUPT ? job->code : code;
    if (code == ERROR_CORRUPT) {
        for (unsigned i = 0; i < n_done; i++) {
            result_free(&results[i]);
        }
        job->reads.behind = !job->reads.is_last_resort;
        if (job->reads.behind || n > 1) {
            return 0;
        }
        results[0] = (struct result){0};
        result_set_error(
            results, code,
            "the data is corrupt: a file of shard %u is missing or fails its checksum, "
            "and no healthy replica is available",
            job->shard);
    }
    for (unsigned i = 0; i < n_done; i++) {
        if (reads[i].gateway != 0 &&
            machine_is_paused(machine, reads[i].gateway, commands[i].project)) {
            bytes += results[i].data.size;
            result_set_refusal(&results[i], &(struct refusal){.id = REFUSAL_POSTPONED}, false);
        }
        reads[i].result = results[i];
        bytes += results[i].data.size;
    }
    reads[n_done - 1].overdue_ms = machine_read_overdue_ms(machine);
    reads[n_done - 1].has_paused = machine_read_has_paused(machine);
    job->reads.n_done += n_done;
    return bytes;
}

static void run_read(struct job *job, struct machine *machine) {
    uint64_t bytes = 0;
    if (machine_state(machine).applied_index < job->reads.min_index) {
        job->reads.behind = true;
        return;
    }
    machine_set_read_time(machine, job->time_ms);
    machine_allow_pauses(machine, true);
    machine_expect_reads(machine, job->reads.count);
    while (job->reads.n_done < job->reads.count && !job->reads.behind &&
           bytes < machine_read_bytes(&job->work)) {
        bytes += read_some(job, machine);
    }
    machine_allow_pauses(machine, false);
    machine_set_read_time(machine, 0); /* applying an entry must use only that entry's time */
}

static void run_begin_flush(struct job *job, struct machine *machine) {
    job->code = machine_save_manifest(machine, &job->error);
    if (job->code == ERROR_NONE) {
        machine_begin_flush(machine);
    } else if (job->code == ERROR_NOSPACE) {
        machine_note_lack_of_space(machine);
    }
}

/* A node writes one flush at a time, so two shards cannot count on the same free space. */
static enum error_code run_write_flush(struct job *job, struct machine *machine, const char *path) {
    uint64_t free_bytes = fs_free_bytes(path);
    if (free_bytes < job->needed_bytes) {
        return error_set(
            &job->error, ERROR_NOSPACE,
            "the flush needs at least %llu bytes of disk space, but only %llu bytes are free",
            (unsigned long long)job->needed_bytes, (unsigned long long)free_bytes);
    }
    enum error_code code = machine_write_flush(machine, &job->error);
    job->overflowed_bytes = code == ERROR_NOSPACE ? free_bytes : 0;
    return code;
}

static void run_end_flush(struct job *job, struct machine *machine) {
    job->code = machine_end_flush(machine, job->is_written, &job->error);
    if (job->lacked_space || job->code == ERROR_NOSPACE) {
        machine_note_lack_of_space(machine);
    }
    if (job->code == ERROR_NONE && job->is_written) {
        job->flushed = machine_flushed(machine);
        buffer_append_slice(&job->config, machine_flushed_config(machine));
    }
}

static void run_pin(struct job *job, struct machine *machine) {
    if (job->lacked_space) {
        job->code =
            error_set(&job->error, ERROR_NOSPACE, "the disk has no room to flush the shard");
        return;
    }
    job->code = machine_export_begin(machine, &job->snapshot.export, &job->error);
    if (job->code == ERROR_NONE) {
        job->room = machine_disk_usage(machine);
        job->flushed = machine_flushed(machine);
        buffer_append_slice(&job->config, machine_flushed_config(machine));
    }
}

/* The quota counts neither the index of a sorted set nor pages that await the purge. Adding the
 * pages counts other elements twice, so the size of the files caps that addition. */
static uint64_t legacy_snapshot_bytes(const struct job *job) {
    enum { ROW_BYTES = 40 }; /* file overhead per row */
    const struct machine_state *state = &job->flushed;
    uint64_t charged = state->used_bytes + state->keys * ROW_BYTES;
    uint64_t rest = job->room.file_bytes > charged ? job->room.file_bytes - charged : 0;
    return charged + (state->page_bytes < rest ? state->page_bytes : rest);
}

/* Returns true if writing only the live rows is much smaller than linking the files. Files contain
 * deleted data until they are compacted, and hard links would keep a full disk from reclaiming
 * it. */
static bool is_mostly_deleted(const struct job *job) {
    uint64_t live = legacy_snapshot_bytes(job);
    return job->room.file_bytes > 3 * live + MIB && live <= job->snapshot.space_bytes;
}

static enum error_code write_legacy_snapshot(struct job *job, const char *path) {
    uint64_t wanted = legacy_snapshot_bytes(job);
    if (wanted > job->snapshot.space_bytes) {
        return error_set(
            &job->error, ERROR_NOSPACE,
            "not enough disk space for a snapshot of about %llu bytes: only %llu bytes are free",
            (unsigned long long)wanted, (unsigned long long)job->snapshot.space_bytes);
    }
    return machine_export_write(job->snapshot.export, path, &job->error);
}

/* Returns a temporary path. Files with such names are removed at startup. */
static char *temporary_path(const struct job *job, const struct machine_options *options,
                            const char *end) {
    char suffix[64];
    snprintf(suffix, sizeof suffix, SNAPSHOT_SUFFIX "%llu%s",
             (unsigned long long)job->snapshot.number, end);
    return files_path_with_suffix(options->path, suffix);
}

static void run_export(struct job *job, const struct machine_options *options) {
    struct bundle_parts parts = {0};
    bool is_linked = false;
    char *path = temporary_path(job, options, "");
    if (!job->snapshot.wants_legacy_format && !is_mostly_deleted(job)) {
        job->code =
            machine_export_link(job->snapshot.export, path, &parts, &is_linked, &job->error);
    }
    if (job->code == ERROR_NONE && !is_linked) {
        job->code = write_legacy_snapshot(job, path);
    }
    machine_export_end(job->snapshot.export); /* unpins the files */
    job->snapshot.export = NULL;
    if (job->code == ERROR_NONE) {
        job->code =
            snapshot_file_take(&job->snapshot.file, path, is_linked ? &parts : NULL, &job->error);
    }
    mem_free(path);
}

static void run_verify(struct job *job, const struct machine_options *options) {
    struct machine_options staged = *options;
    staged.path = job->path;
    job->code = bundle_unpack(job->path, &job->error);
    if (job->code == ERROR_NONE) {
        job->code = machine_verify(&staged, &job->state, &job->error);
    }
}

static void run_install(struct job *job, struct machine **machine,
                        const struct machine_options *options) {
    if (*machine != NULL) {
        machine_abandon(*machine);
        *machine = NULL;
    }
    if (job->quarantine_ms != 0) {
        quarantine_dir_add(options->path, job->quarantine_ms);
    }
    if (job->kind != JOB_INSTALL) {
        job->path = temporary_path(job, options, ".vacated");
        job->code = machine_remove(options, job->path, &job->error);
    } else if (job->path != NULL) {
        job->code = machine_replace(options, job->path, &job->error);
    }
    if (job->code != ERROR_NONE || job->kind == JOB_DISCARD_CORRUPT) {
        return;
    }
    job->code = machine_open(machine, options, &job->error);
    if (job->code == ERROR_NONE) {
        buffer_append_slice(&job->config, machine_config(*machine));
    }
}

static void run_make_child(struct job *job, struct machine *machine) {
    const struct machine_entry entry = {.index = job->apply.entries[0].index,
                                        .term = job->apply.entries[0].term,
                                        .kind = MACHINE_COMMANDS,
                                        .payload = payload_slice(job->apply.entries[0].payload)};
    job->code = machine_make_child(machine, job->path, &entry, &job->error);
}

/* Opens the child of a split. Clients are waiting, so its Bloom filters are loaded later. */
static void run_open_child(struct job *job, struct machine **machine,
                           const struct machine_options *options) {
    struct machine_options child_options = *options;
    child_options.defers_filters = true;
    child_options.file_metadata = job->file_metadata;
    if (*machine != NULL) {
        machine_abandon(*machine);
        *machine = NULL;
    }
    job->code = machine_install_child(options->path, &job->error);
    job->code =
        job->code == ERROR_NONE ? machine_open(machine, &child_options, &job->error) : job->code;
    if (job->code == ERROR_NONE) {
        buffer_append_slice(&job->config, machine_config(*machine));
    }
}

bool job_is_concurrent(enum job_kind kind) {
    return kind == JOB_WRITE_FLUSH || kind == JOB_COMPACT || kind == JOB_EXPORT ||
           kind == JOB_VERIFY || kind == JOB_COPY_FILE_METADATA || kind == JOB_SCRUB;
}

bool job_replaces_state(enum job_kind kind) {
    return kind == JOB_INSTALL || kind == JOB_REMOVE_REPLICA || kind == JOB_OPEN_CHILD ||
           kind == JOB_DISCARD_CORRUPT;
}

/* A job that only reads files leaves the machine consistent. */
static bool halts_machine(const struct job *job, struct machine *machine) {
    if (job->code != ERROR_CORRUPT || job->kind == JOB_VERIFY) {
        return job->kind == JOB_DISCARD_CORRUPT;
    }
    bool only_reads = job->kind == JOB_READ || job->kind == JOB_COMPACT ||
                      job->kind == JOB_PIN_SNAPSHOT || job->kind == JOB_EXPORT ||
                      job->kind == JOB_SCRUB;
    return !only_reads || !machine_verifies_reads(machine);
}

static void run_concurrent(struct job *job, struct machine *machine,
                           const struct machine_options *options) {
    switch (job->kind) {
    case JOB_WRITE_FLUSH:
        job->code = run_write_flush(job, machine, options->path);
        break;
    case JOB_COMPACT:
        machine_set_compaction_rate(machine, job->compaction.bytes_per_s);
        job->code = machine_compact(machine, job->compaction.is_idle, &job->compaction.did_work,
                                    &job->error);
        break;
    case JOB_COPY_FILE_METADATA:
        job->file_metadata = machine_copy_metadata(machine);
        break;
    case JOB_SCRUB:
        job->code = machine_scrub(machine, job->scrub, job->snapshot.export, &job->error);
        break;
    case JOB_EXPORT:
        run_export(job, options);
        break;
    default:
        run_verify(job, options);
        break;
    }
}

static void run(struct job *job, struct machine **machine, const struct machine_options *options) {
    switch (job->kind) {
    case JOB_APPLY:
        machine_record_events(*machine,
                              job->applied.events.limit_bytes > 0 ? &job->applied.events : NULL);
        machine_count_work(*machine, &job->work);
        run_apply(job, *machine);
        machine_count_work(*machine, NULL);
        machine_record_events(*machine, NULL);
        break;
    case JOB_READ:
        machine_count_work(*machine, &job->work);
        run_read(job, *machine);
        machine_count_work(*machine, NULL);
        break;
    case JOB_PLAN_PURGE:
        job->code =
            machine_plan_purge(*machine, job->time_ms, job->restarts, &job->purge, &job->error);
        break;
    case JOB_BEGIN_FLUSH:
        run_begin_flush(job, *machine);
        break;
    case JOB_END_FLUSH:
        run_end_flush(job, *machine);
        break;
    case JOB_SAVE_MANIFEST:
        job->code = machine_save_manifest(*machine, &job->error);
        break;
    case JOB_PIN_SNAPSHOT:
        run_pin(job, *machine);
        break;
    case JOB_TOP_PROJECTS:
        machine_top_step(*machine, job->top);
        break;
    case JOB_LIST_UNSET:
        job->unset.count =
            machine_list_unset(*machine, job->unset.setting, job->unset.most, &job->unset.names);
        break;
    case JOB_MAKE_CHILD:
        run_make_child(job, *machine);
        break;
    case JOB_REBASE:
        job->code = job->recovery != NULL ? machine_recover(*machine, job->recovery, &job->error)
                                          : machine_rebase(*machine, job->base_index, &job->error);
        job->room = machine_disk_usage(*machine);
        buffer_append_slice(&job->config, machine_config(*machine));
        break;
    case JOB_OPEN_CHILD:
        run_open_child(job, machine, options);
        break;
    default:
        run_install(job, machine, options);
        break;
    }
}

void job_run(struct job *job, struct machine **machine, const struct machine_options *options) {
    if (job_is_concurrent(job->kind)) {
        run_concurrent(job, *machine, options);
        job->has_halted = halts_machine(job, *machine);
        return;
    }
    unsigned steps = *machine != NULL ? slot_map_steps(machine_slots(*machine)) : 0;
    run(job, machine, options);
    job->has_halted = halts_machine(job, *machine);
    if (job->has_halted) {
        job->reads.n_done = 0;
    } else if (*machine != NULL) {
        job->state = machine_state(*machine);
        if (job->state.split_steps > steps) {
            slot_map_encode(machine_slots(*machine), &job->splits);
        }
        if (job->kind == JOB_END_FLUSH || job->kind == JOB_SAVE_MANIFEST ||
            job->kind == JOB_INSTALL || job->kind == JOB_REMOVE_REPLICA ||
            job->kind == JOB_OPEN_CHILD) {
            job->room = machine_disk_usage(*machine);
        }
    }
}
