#include "node/lsm/compaction/blob_copy.h"

#include <stdlib.h>

#include "os/files.h"

static enum error_code open_source(const struct rows *rows, const struct row_file *source,
                                   struct value_file *file, struct error *error) {
    char *path = rows_file_path(rows, FILE_VALUES, source->number);
    enum error_code code = value_open(file, path, source->values.salt, error);
    mem_free(path);
    return code;
}

static int compare_dead(const void *a, const void *b) {
    const struct dead_value *x = a;
    const struct dead_value *y = b;
    return (x->number > y->number) - (x->number < y->number);
}

static bool is_dead(const struct blob_copy *copy, uint64_t number) {
    const struct dead_value key = {.number = number};
    return copy->dead.size > 0 && bsearch(&key, copy->dead.data, dead_count(&copy->dead),
                                          sizeof key, compare_dead) != NULL;
}

struct blob_copy *blob_copy_begin(struct rows *rows, const struct row_list *list, unsigned from,
                                  unsigned to) {
    struct blob_copy *copy = mem_zalloc(1, sizeof *copy);
    copy->writer.rows = rows;
    pthread_mutex_lock(&rows->lock);
    copy->writer.file_bytes = blob_file_bytes(rows);
    copy->writer.is_throttled = rows->blob_debt_bytes == 0;
    pthread_mutex_unlock(&rows->lock);
    copy->range = (struct value_range){.first = list->values[from]->values.first,
                                       .last = list->values[to]->values.last};
    copy->next = copy->range.first;
    for (unsigned i = from; i <= to; i++) {
        buffer_append_slice(&copy->dead, buffer_slice(&list->values[i]->dead));
    }
    if (copy->dead.size > 0) {
        qsort(copy->dead.data, dead_count(&copy->dead), sizeof(struct dead_value), compare_dead);
    }
    return copy;
}

static enum error_code copy_file(struct blob_copy *copy, const struct row_file *source,
                                 uint64_t most_bytes, struct error *error) {
    struct value_file file;
    struct buffer value = {0};
    enum error_code code = open_source(copy->writer.rows, source, &file, error);
    /* Skipping a dead value costs up to a page, too. */
    for (uint64_t work = 0; code == ERROR_NONE && work < most_bytes;
         work += PAGE_BYTES + value.size) {
        uint64_t number = copy->next;
        code = value_next(&file, &number, error);
        if (code != ERROR_NONE || number == 0) {
            copy->next = source->values.last + 1;
            break;
        }
        if (number < copy->next || number > source->values.last) {
            code = sealed_damaged(&file.file, "value", number, error);
            break;
        }
        copy->next = number + 1;
        value.size = 0;
        if (!is_dead(copy, number)) {
            code = value_read(&file, number, &value, error);
            code = code == ERROR_NONE ? blob_writer_add(&copy->writer, number, buffer_slice(&value),
                                                        &copy->output, error)
                                      : code;
            copy->copied_bytes += value.size;
        }
    }
    buffer_free(&value);
    value_close(&file);
    return code;
}

/* Values that died between the steps have been copied, so they are garbage in the new files. */
static void carry_over_garbage(const struct blob_copy *copy, const struct row_file *source,
                               struct buffer *to) {
    const struct dead_value *dead = dead_values(&source->dead);
    for (size_t i = 0; i < dead_count(&source->dead); i++) {
        if (!is_dead(copy, dead[i].number)) {
            buffer_append(to, &dead[i], sizeof dead[i]);
        }
    }
}

static enum error_code finish(struct blob_copy *copy, const struct row_list *list,
                              struct list_change *result, struct error *error) {
    const struct rows *rows = copy->writer.rows;
    enum error_code code = blob_writer_end(&copy->writer, &copy->output, error);
    if (code == ERROR_NONE && copy->output.n_values > 0) {
        code = files_sync_directory_of(rows->path, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    carry_over_garbage(copy, row_list_value_file(list, copy->range.first), &result->dead);
    list_change_replace_values(result, copy->range);
    while (copy->output.n_values > 0) {
        list_change_add_values(result, copy->output.values[--copy->output.n_values]);
    }
    return ERROR_NONE;
}

enum error_code blob_copy_step(struct blob_copy *copy, const struct row_list *list,
                               uint64_t most_bytes, struct list_change *result, bool *is_done,
                               struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < list->n_values && code == ERROR_NONE; i++) {
        const struct row_file *source = list->values[i];
        if (source->values.last >= copy->next && source->values.last <= copy->range.last) {
            code = copy_file(copy, source, most_bytes, error);
        }
    }
    *is_done = code == ERROR_NONE && copy->next > copy->range.last;
    if (*is_done && row_list_value_file(list, copy->range.first)->number == OLD_FORM) {
        char *path = rows_file_path(copy->writer.rows, FILE_VALUES, OLD_FORM);
        code = legacy_check_step(&copy->legacy, path, most_bytes, is_done, error);
        mem_free(path);
    }
    return *is_done ? finish(copy, list, result, error) : code;
}

void blob_copy_free(struct blob_copy *copy) {
    if (copy != NULL) {
        blob_writer_abandon(&copy->writer);
        rows_drop_change(copy->writer.rows, &copy->output);
        legacy_check_close(&copy->legacy);
        buffer_free(&copy->dead);
        mem_free(copy);
    }
}

enum error_code blob_recount_garbage(struct rows *rows, struct row_file *file,
                                     struct error *error) {
    struct value_file values;
    struct dead_value *dead = dead_values(&file->dead);
    enum error_code code = open_source(rows, file, &values, error);
    for (size_t i = dead_count(&file->dead); i > 0 && code == ERROR_NONE; i--) {
        uint64_t found = dead[i - 1].number;
        code = value_next(&values, &found, error);
        if (code == ERROR_NONE && found != dead[i - 1].number) {
            pthread_mutex_lock(&rows->lock);
            file->dead_bytes -= dead[i - 1].bytes;
            file->dead.size -= sizeof *dead;
            dead[i - 1] = dead[dead_count(&file->dead)];
            pthread_mutex_unlock(&rows->lock);
        }
    }
    value_close(&values);
    return code;
}
