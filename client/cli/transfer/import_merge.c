#include "client/cli/transfer/import_merge.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/search.h"
#include "client/cli/transfer/import_redis.h"
#include "formats/transfer/quota_forecast.h"
#include "os/clock.h"

enum {
    BATCH_KEYS = 1000,
    BATCH_BYTES = 1024 * 1024,
    /* A shared table interleaves its projects, and a transaction is limited to one project. The
     * queue then holds this many batches, so that each transaction still carries many keys. */
    QUEUE_BATCHES = 64,
    PROJECTS_MAX = 250000,
    SEEN_KEYS_BYTES = 32 * 1024 * 1024
};

struct target {
    char *name;
    uint64_t id;
    bool is_prepared;
    bool had_keys;
    struct import_usage usage; /* a dry run adds the rows that it has accepted */
};

struct queued {
    struct target *target;
    size_t offset; /* of the key in merge.bytes; the value follows it */
    size_t key_size;
    size_t value_size;
    int64_t ttl_ms;
    uint64_t read_ns;
    uint64_t line;
};

struct merge {
    struct import_file *file;
    struct progress *progress;
    struct progress_state *state;
    struct import_projects *projects;
    struct target **targets; /* sorted by name */
    size_t n_batches;        /* the capacity of the queue */
    struct queued *queue;
    size_t n_queued;
    struct buffer bytes;
    struct quota_forecast forecast;
};

static size_t size_of(const struct queued *row) {
    return row->key_size + row->value_size;
}

static void count_accepted(struct merge *merge, const struct queued *row) {
    merge->state->count++;
    merge->state->bytes += size_of(row);
}

/* --- transactions ----------------------------------------------------------------------------- */

static int add_write(const struct merge *merge, ikv_transaction *transaction,
                     const struct queued *row) {
    const uint8_t *key = merge->bytes.data + row->offset;
    struct entry entry = {.key = slice_make(key, row->key_size),
                          .value = slice_make(key + row->key_size, row->value_size)};
    if (row->ttl_ms > 0) { /* the time spent in the queue must not extend the key's life */
        int64_t queued_ms = (int64_t)((clock_monotonic_ns() - row->read_ns) / 1000000);
        entry.ttl_ms = row->ttl_ms > queued_ms ? row->ttl_ms - queued_ms : 1;
    }
    return write_entry(transaction, &entry);
}

static int add_size_query(const struct merge *merge, ikv_transaction *transaction,
                          const struct queued *row) {
    ikv_bytes key = ikv_bytes_of(merge->bytes.data + row->offset, row->key_size);
    ikv_bytes exists[] = {ikv_text("EXISTS"), key};
    ikv_bytes length[] = {ikv_text("STRLEN"), key};
    int error = ikv_transaction_add(transaction, 2, exists);
    return error == IKV_OK ? ikv_transaction_add(transaction, 2, length) : error;
}

/* On success, *reply is an array with one element per row, or two in a dry run. */
static int run_transaction(const struct merge *merge, ikv_project *project,
                           const struct queued *rows, size_t count, ikv_reply **reply) {
    const struct import_file *file = merge->file;
    ikv_transaction *transaction = ikv_transaction_new(project);
    int error = transaction != NULL ? IKV_OK : IKV_ERR_NOMEM;
    for (size_t i = 0; i < count && error == IKV_OK; i++) {
        error = file->is_dry ? add_size_query(merge, transaction, &rows[i])
                             : add_write(merge, transaction, &rows[i]);
    }
    error =
        error == IKV_OK ? ikv_transaction_run(transaction, file->limits.timeout_ms, reply) : error;
    ikv_transaction_free(transaction);
    if (error != IKV_OK) {
        char where[512];
        snprintf(where, sizeof where, "%s: %sline %" PRIu64, file->name,
                 count > 1 ? "batch starting at " : "", rows[0].line);
        return cli_fail_reply(file->cli, error, *reply, where);
    }
    const ikv_value *value = ikv_reply_value(*reply);
    return value->type == IKV_ARRAY && value->size == (file->is_dry ? 2 * count : count)
               ? EXIT_OK
               : cli_fail(file->cli, EXIT_UNREACHABLE, "unexpected reply to a transaction");
}

static int write_batch(struct merge *merge, ikv_project *project, const struct queued *rows,
                       size_t count) {
    ikv_reply *reply = NULL;
    int code = run_transaction(merge, project, rows, count, &reply);
    bool has_run = code == EXIT_OK;
    for (size_t i = 0; has_run && i < count; i++) {
        const ikv_value *result = &ikv_reply_value(reply)->elements[i];
        if (result->type != IKV_ERROR) {
            count_accepted(merge, &rows[i]);
        } else if (code == EXIT_OK) {
            struct slice text = cli_slice(result);
            code = import_file_refuse(merge->file, EXIT_REFUSED, rows[i].line, "%.*s",
                                      (int)text.size, (const char *)text.data);
        }
    }
    ikv_reply_free(reply);
    return code;
}

/* --- dry run ---------------------------------------------------------------------------------- */

/* `old_size` is the size of the key and value that the row would overwrite. */
static int check_quota(struct merge *merge, const struct queued *row, uint64_t old_size) {
    struct import_usage *usage = &row->target->usage;
    const struct forecast_row sizes = {
        .project = row->target->id,
        .key = slice_make(merge->bytes.data + row->offset, row->key_size),
        .size = size_of(row),
        .old_size = old_size};
    if (!quota_forecast_admit(&merge->forecast, &sizes, usage->quota_bytes, &usage->used_bytes)) {
        return import_file_refuse(
            merge->file, EXIT_REFUSED, row->line,
            "project %s would exceed its quota of %" PRIu64 " bytes%s", row->target->name,
            usage->quota_bytes,
            usage->is_missing ? " (default_quota); create it with a larger quota first" : "");
    }
    count_accepted(merge, row);
    return EXIT_OK;
}

static int check_batch(struct merge *merge, ikv_project *project, const struct queued *rows,
                       size_t count) {
    ikv_reply *reply = NULL;
    int code =
        rows->target->had_keys ? run_transaction(merge, project, rows, count, &reply) : EXIT_OK;
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        const ikv_value *old = reply != NULL ? &ikv_reply_value(reply)->elements[2 * i] : NULL;
        bool exists = old != NULL && old[0].type == IKV_INTEGER && old[0].integer > 0;
        code =
            check_quota(merge, &rows[i], exists ? rows[i].key_size + (uint64_t)old[1].integer : 0);
    }
    ikv_reply_free(reply);
    return code;
}

/* --- projects --------------------------------------------------------------------------------- */

/* Adds the project if it is new. Returns NULL if there are too many. */
static struct target *find_target(struct merge *merge, const char *name) {
    size_t count = merge->projects->count;
    size_t low = 0;
    LOWER_BOUND(low, count, i, strcmp(merge->targets[i]->name, name) < 0);
    if (low < count && strcmp(merge->targets[low]->name, name) == 0) {
        return merge->targets[low];
    }
    if (count == PROJECTS_MAX) {
        return NULL;
    }
    struct target *target = mem_alloc(sizeof *target);
    *target = (struct target){.name = mem_strdup(name), .id = merge->projects->count++};
    memmove(merge->targets + low + 1, merge->targets + low,
            (count - low) * sizeof(struct target *));
    merge->targets[low] = target;
    return target;
}

static int prepare_target(struct merge *merge, ikv_project *project, struct target *target) {
    struct import_file *file = merge->file;
    if (target->is_prepared || (!file->is_dry && !file->has_all_projects)) {
        return EXIT_OK;
    }
    int code = import_limits_get_usage(&file->limits, project, true, &target->usage);
    target->is_prepared = true;
    target->had_keys = target->usage.used_bytes > 0;
    merge->projects->n_new += target->usage.is_missing;
    return code;
}

/* --- the queue -------------------------------------------------------------------------------- */

static int run_batch(struct merge *merge, const struct queued *rows, size_t count) {
    struct cli *cli = merge->file->cli;
    ikv_project *opened = NULL;
    if (merge->file->has_all_projects) {
        int error =
            ikv_project_open(cli->client, rows->target->name, NULL, IKV_LINEARIZABLE, 0, &opened);
        if (error != IKV_OK) {
            return cli_fail_reply(cli, error, NULL, rows->target->name);
        }
    }
    ikv_project *project = opened != NULL ? opened : cli->project;
    int code = prepare_target(merge, project, rows->target);
    if (code == EXIT_OK) {
        code = merge->file->is_dry ? check_batch(merge, project, rows, count)
                                   : write_batch(merge, project, rows, count);
    }
    ikv_project_close(opened);
    if (code != EXIT_OK) {
        return code;
    }
    progress_tell(merge->progress, merge->state);
    return cli_interrupted ? cli_fail(cli, EXIT_INTERRUPTED, "interrupted") : EXIT_OK;
}

/* Keeps the file's order within a project, so that the last value of a repeated key wins. */
static int compare_queued(const void *a, const void *b) {
    const struct queued *first = a;
    const struct queued *second = b;
    if (first->target != second->target) {
        return first->target->id < second->target->id ? -1 : 1;
    }
    return (first->offset > second->offset) - (first->offset < second->offset);
}

/* A transaction holds max_value + 512 KiB. Staying below 512 KiB works with any max_value, and a
 * larger row is sent alone. A dry run sends each key twice. */
static size_t batch_length(const struct queued *rows, size_t count) {
    enum { TRANSACTION_BYTES = 500 * 1024, COMMAND_BYTES = 96 };
    size_t overhead = COMMAND_BYTES + strlen(rows->target->name);
    size_t bytes = 0;
    size_t n = 0;
    for (; n < count && n < BATCH_KEYS && rows[n].target == rows->target; n++) {
        bytes += 2 * (overhead + rows[n].key_size) + rows[n].value_size;
        if (n > 0 && bytes > TRANSACTION_BYTES) {
            break;
        }
    }
    return n;
}

static int flush_queue(struct merge *merge) {
    int code = EXIT_OK;
    qsort(merge->queue, merge->n_queued, sizeof *merge->queue, compare_queued);
    for (size_t i = 0; i < merge->n_queued && code == EXIT_OK;) {
        size_t count = batch_length(merge->queue + i, merge->n_queued - i);
        code = run_batch(merge, merge->queue + i, count);
        i += count;
    }
    merge->n_queued = 0;
    merge->bytes.size = 0;
    return code;
}

static int enqueue(struct merge *merge, const struct entry *entry) {
    const struct import_file *file = merge->file;
    struct queued row = {.target = find_target(merge, file->keyv.project),
                         .key_size = entry->key.size,
                         .value_size = entry->value.size,
                         .ttl_ms = entry->ttl_ms,
                         .read_ns = clock_monotonic_ns(),
                         .line = entry->line};
    if (row.target == NULL) {
        return cli_fail(
            file->cli, EXIT_LOCAL,
            "%s: line %" PRIu64
            ": the file has more than %d namespaces; split it into smaller files and import each",
            file->name, entry->line, PROJECTS_MAX);
    }
    bool is_full = merge->n_queued == merge->n_batches * BATCH_KEYS ||
                   merge->bytes.size + size_of(&row) > merge->n_batches * BATCH_BYTES;
    int code = is_full ? flush_queue(merge) : EXIT_OK;
    if (code == EXIT_OK) {
        row.offset = merge->bytes.size;
        merge->queue[merge->n_queued++] = row;
        buffer_append_slice(&merge->bytes, entry->key);
        buffer_append_slice(&merge->bytes, entry->value);
    }
    return code;
}

int import_merge(struct import_file *file, struct progress *progress, struct progress_state *state,
                 struct import_projects *projects) {
    struct merge merge = {.forecast = {.memory_max = SEEN_KEYS_BYTES},
                          .file = file,
                          .progress = progress,
                          .state = state,
                          .projects = projects,
                          .n_batches = file->has_all_projects ? QUEUE_BATCHES : 1};
    bool found = true;
    int code = EXIT_OK;
    merge.targets = mem_zalloc(PROJECTS_MAX, sizeof(struct target *));
    merge.queue = mem_alloc(merge.n_batches * BATCH_KEYS * sizeof *merge.queue);
    while (code == EXIT_OK && found) {
        struct entry entry;
        code = import_file_next(file, &entry, &found);
        state->done = import_file_passed(file);
        if (code == EXIT_OK) {
            code = found ? enqueue(&merge, &entry) : flush_queue(&merge);
        }
    }
    if (code != EXIT_OK && !file->is_dry) {
        cli_note(file->cli,
                 "invoke-kv: %" PRIu64 " keys were imported. Fix the cause and run the import "
                 "again; --dry-run lists the rows that would be refused",
                 state->count);
    }
    for (size_t i = 0; i < projects->count; i++) {
        mem_free(merge.targets[i]->name);
        mem_free(merge.targets[i]);
    }
    mem_free(merge.targets);
    key_set_free(&merge.forecast.seen);
    buffer_free(&merge.bytes);
    mem_free(merge.queue);
    return code;
}
