/* Files of values: many small ones become one, and dead values go. */
#include <stdlib.h>

#include "base/assert.h"
#include "base/limits.h"
#include "node/rows/rows_internal.h"
#include "os/files.h"
#include "os/fs.h"

/* Longer files are not joined: so a value is written twice or three times. */
#define JOINED_MAX (1 * GIB)

enum { JOINED = 8, IDLE_SHARE = 10, BUSY_SHARE = 4 };

struct value_job {
    struct rows *rows;
    struct row_list *list; /* with a reference */
    unsigned from;         /* files from this one ... */
    unsigned to;           /* ... to this one */
    struct buffer dead;    /* sorted numbers */
    struct list_change change;
};

/* To join files gives no room back, so it takes only a share of what is free. */
static uint64_t most_to_join(uint64_t free_bytes) {
    enum { FREE_SHARE = 4 };
    return free_bytes / FREE_SHARE < JOINED_MAX ? free_bytes / FREE_SHARE : JOINED_MAX;
}

static bool copy_fits(const struct row_file *file, uint64_t free_bytes) {
    enum { PAGES_SHARE = 8 }; /* what a file takes besides its values */
    uint64_t bytes = file->values.value_bytes;
    uint64_t live = bytes > file->dead_bytes ? bytes - file->dead_bytes : 0;
    return live + live / PAGES_SHARE <= free_bytes;
}

/* A file with many dead values, or neighbours that are small alike. A copy that does not fit would
 * fill the disk with each attempt, and keep others from their turn that give room back. */
static bool choose(const struct row_list *list, bool is_idle, uint64_t free_bytes,
                   struct value_job *job) {
    uint64_t *weights = mem_zalloc(list->n_values + 1, sizeof *weights);
    unsigned from;
    unsigned to;
    bool found = false;
    for (unsigned i = 0; i < list->n_values && !found; i++) {
        const struct row_file *file = list->values[i];
        uint64_t bytes = file->values.value_bytes;
        weights[list->n_values - 1 - i] = bytes;
        found = file->dead_bytes * (is_idle ? IDLE_SHARE : BUSY_SHARE) > bytes &&
                copy_fits(file, free_bytes);
        job->from = job->to = i;
    }
    if (!found &&
        row_list_alike(weights, list->n_values, JOINED, most_to_join(free_bytes), &from, &to)) {
        job->from = list->n_values - to;
        job->to = list->n_values - 1 - from;
        found = true;
    }
    mem_free(weights);
    return found;
}

static int compare(const void *a, const void *b) {
    const uint64_t *x = a;
    const uint64_t *y = b;
    return (*x > *y) - (*x < *y);
}

static void take_dead(struct value_job *job) {
    for (unsigned i = job->from; i <= job->to; i++) {
        buffer_append_slice(&job->dead, buffer_slice(&job->list->values[i]->dead));
    }
}

static bool is_dead(const struct value_job *job, uint64_t number) {
    return job->dead.size > 0 && bsearch(&number, job->dead.data, job->dead.size / sizeof number,
                                         sizeof number, compare) != NULL;
}

static enum error_code copy_file(const struct value_job *job, const struct row_file *from,
                                 struct value_writer *writer, struct error *error) {
    struct value_file file;
    struct buffer value = {0};
    uint64_t number = 1;
    char *path = rows_file_path(job->rows, FILE_VALUES, from->number);
    enum error_code code = value_open(&file, path, from->values.salt, error);
    mem_free(path);
    if (code != ERROR_NONE) {
        return code;
    }
    while ((code = value_next(&file, &number, error)) == ERROR_NONE && number != 0) {
        value.size = 0;
        if (!is_dead(job, number)) {
            code = value_read(&file, number, &value, error);
            code = code == ERROR_NONE
                       ? value_writer_add(writer, number, buffer_slice(&value), error)
                       : code;
        }
        if (code != ERROR_NONE) {
            break;
        }
        number++;
    }
    buffer_free(&value);
    value_close(&file);
    return code;
}

/* The new file, which may be empty: then there is none. */
static enum error_code end_file(struct value_job *job, struct value_writer *writer, uint64_t number,
                                struct error *error) {
    struct value_about about;
    if (writer->about.last == 0) {
        value_writer_abandon(writer);
        return ERROR_NONE;
    }
    enum error_code code = value_writer_end(writer, &about, error);
    if (code != ERROR_NONE) {
        return code;
    }
    rows_note_written(job->rows, about.value_bytes);
    about.first = job->change.first_value;
    about.last = job->change.last_value;
    struct row_file *file = rows_value_file_new(number, about);
    list_change_add_values(&job->change, file);
    char *path = rows_file_path(job->rows, FILE_VALUES, number);
    code = rows_open_values(job->rows, file, error);
    code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
    mem_free(path);
    return code;
}

static enum error_code copy_files(struct value_job *job, struct error *error) {
    struct value_writer writer;
    uint64_t number = rows_next_file(job->rows);
    char *path = rows_file_path(job->rows, FILE_VALUES, number);
    enum error_code code = value_writer_begin(&writer, path, error);
    mem_free(path);
    if (code != ERROR_NONE) {
        return code;
    }
    writer.file.pages.gives_way = true;
    if (job->dead.size > 0) {
        qsort(job->dead.data, job->dead.size / sizeof(uint64_t), sizeof(uint64_t), compare);
    }
    buffer_append_slice(&job->change.buried, buffer_slice(&job->dead));
    for (unsigned i = job->from; i <= job->to && code == ERROR_NONE; i++) {
        code = copy_file(job, job->list->values[i], &writer, error);
    }
    if (code != ERROR_NONE) {
        value_writer_abandon(&writer);
        return code;
    }
    return end_file(job, &writer, number, error);
}

enum error_code value_merge(struct rows *rows, bool is_idle, bool *did, struct error *error) {
    struct row_file *gone = NULL;
    struct value_job job = {.rows = rows};
    uint64_t free_bytes = fs_free_bytes(rows->path);
    pthread_mutex_lock(&rows->lock);
    *did = choose(rows->list, is_idle, free_bytes, &job);
    if (*did) {
        job.list = rows->list;
        job.list->refs++;
        job.change = (struct list_change){.has_values = true,
                                          .first_value = job.list->values[job.from]->values.first,
                                          .last_value = job.list->values[job.to]->values.last};
        take_dead(&job);
    }
    pthread_mutex_unlock(&rows->lock);
    if (!*did) {
        return ERROR_NONE;
    }
    enum error_code code = copy_files(&job, error);
    if (code != ERROR_NONE) {
        rows_drop_change(rows, &job.change);
    }
    pthread_mutex_lock(&rows->lock);
    if (code == ERROR_NONE) {
        rows->merged = job.change;
        rows->has_merged = true;
    }
    row_list_unref(job.list, &gone);
    pthread_mutex_unlock(&rows->lock);
    rows_bury(rows, gone);
    buffer_free(&job.dead);
    return code;
}
