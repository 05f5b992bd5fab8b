#include "node/lsm/compaction/blob_copy.h"

#include <stdlib.h>

#include "os/files.h"

static enum error_code open_source(const struct lsm *lsm, const struct lsm_file *source,
                                   struct blob_file *file, struct error *error) {
    char *path = lsm_file_path(lsm, FILE_BLOB, source->number);
    enum error_code code = blob_file_open(file, path, source->values.salt, error);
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

struct blob_copy *blob_copy_begin(struct lsm *lsm, const struct lsm_version *version, unsigned from,
                                  unsigned to) {
    struct blob_copy *copy = mem_zalloc(1, sizeof *copy);
    copy->writer.lsm = lsm;
    pthread_mutex_lock(&lsm->lock);
    copy->writer.file_bytes = blob_file_bytes(lsm);
    copy->writer.is_throttled = lsm->blob_debt_bytes == 0;
    pthread_mutex_unlock(&lsm->lock);
    copy->range = (struct value_range){.first = version->values[from]->values.first,
                                       .last = version->values[to]->values.last};
    copy->next = copy->range.first;
    for (unsigned i = from; i <= to; i++) {
        buffer_append_slice(&copy->dead, buffer_slice(&version->values[i]->dead));
    }
    if (copy->dead.size > 0) {
        qsort(copy->dead.data, dead_count(&copy->dead), sizeof(struct dead_value), compare_dead);
    }
    return copy;
}

/* A corrupt row ID or page header can hide values from the scan, or make a live value look like a
 * dead one. Neither has happened if the scan has seen every number of the file's range. A file that
 * was collected before has gaps in its range, so it must be verified against the manifest. */
static enum error_code account_for_values(const struct blob_file *file,
                                          const struct blob_file_meta *meta, uint64_t n_seen,
                                          struct error *error) {
    uint64_t n_values = meta->last - meta->first + 1;
    enum error_code code =
        n_seen == n_values
            ? ERROR_NONE
            : blob_file_check(file->file.path, meta->salt, meta->value_bytes, &n_values, error);
    return code == ERROR_NONE && n_seen != n_values ? blob_missing_values_error(file, error) : code;
}

static enum error_code copy_file(struct blob_copy *copy, const struct lsm_file *source,
                                 uint64_t max_bytes, struct error *error) {
    struct blob_file file;
    struct buffer value = {0};
    enum error_code code = open_source(copy->writer.lsm, source, &file, error);
    /* Skipping a dead value costs up to a page, too. */
    for (uint64_t work = 0; code == ERROR_NONE && work < max_bytes;
         work += PAGE_BYTES + value.size) {
        uint64_t number = copy->next;
        code = blob_file_next(&file, &number, error);
        if (code != ERROR_NONE || number == 0) {
            copy->next = source->values.last + 1;
            break;
        }
        if (number < source->values.first || number > source->values.last) {
            code = immutable_db_corrupt_error(&file.file, "value", number, error);
            break;
        }
        copy->next = number + 1;
        copy->n_seen++;
        value.size = 0;
        if (!is_dead(copy, number)) {
            code = blob_file_read(&file, number, &value, error);
            code = code == ERROR_NONE ? blob_writer_add(&copy->writer, number, buffer_slice(&value),
                                                        &copy->output, error)
                                      : code;
            copy->copied_bytes += value.size;
        }
    }
    if (code == ERROR_NONE && copy->next > source->values.last) {
        code = account_for_values(&file, &source->values, copy->n_seen, error);
        copy->n_seen = 0;
    }
    buffer_free(&value);
    blob_file_close(&file);
    return code;
}

/* Values that died between the steps have been copied, so they are garbage in the new files. */
static void carry_over_garbage(const struct blob_copy *copy, const struct lsm_file *source,
                               struct buffer *to) {
    const struct dead_value *dead = dead_values(&source->dead);
    for (size_t i = 0; i < dead_count(&source->dead); i++) {
        if (!is_dead(copy, dead[i].number)) {
            buffer_append(to, &dead[i], sizeof dead[i]);
        }
    }
}

static enum error_code finish(struct blob_copy *copy, const struct lsm_version *version,
                              struct version_edit *result, struct error *error) {
    const struct lsm *lsm = copy->writer.lsm;
    enum error_code code = blob_writer_end(&copy->writer, &copy->output, error);
    if (code == ERROR_NONE && copy->output.n_values > 0) {
        code = files_sync_directory_of(lsm->path, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    carry_over_garbage(copy, version_blob_file(version, copy->range.first), &result->dead);
    version_edit_replace_blobs(result, copy->range);
    while (copy->output.n_values > 0) {
        version_edit_add_blob_file(result, copy->output.values[--copy->output.n_values]);
    }
    return ERROR_NONE;
}

/* The values of a legacy file have no checksums, so the copy of a corrupt one gets a valid
 * checksum. The source is therefore verified after its last value was read, and before it is
 * replaced. */
static enum error_code verify_legacy_source(struct blob_copy *copy, uint64_t max_bytes,
                                            bool *is_done, struct error *error) {
    const struct lsm_options *options = &copy->writer.lsm->options;
    const struct legacy_verify_step step = {
        .kind = FILE_BLOB, .restarts = !copy->is_verifying, .bytes = max_bytes};
    copy->is_verifying = true;
    return options->verify_legacy != NULL
               ? options->verify_legacy(options->data, step, is_done, error)
               : ERROR_NONE;
}

enum error_code blob_copy_step(struct blob_copy *copy, const struct lsm_version *version,
                               uint64_t max_bytes, struct version_edit *result, bool *is_done,
                               struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < version->n_values && code == ERROR_NONE; i++) {
        const struct lsm_file *source = version->values[i];
        if (source->values.last >= copy->next && source->values.last <= copy->range.last) {
            code = copy_file(copy, source, max_bytes, error);
        }
    }
    *is_done = code == ERROR_NONE && copy->next > copy->range.last;
    if (*is_done && version_blob_file(version, copy->range.first)->number == LEGACY_FILE) {
        code = verify_legacy_source(copy, max_bytes, is_done, error);
    }
    return code == ERROR_NONE && *is_done ? finish(copy, version, result, error) : code;
}

void blob_copy_free(struct blob_copy *copy) {
    if (copy != NULL) {
        blob_writer_abandon(&copy->writer);
        lsm_discard_edit(copy->writer.lsm, &copy->output);
        buffer_free(&copy->dead);
        mem_free(copy);
    }
}

enum error_code blob_recount_garbage(struct lsm *lsm, struct lsm_file *file, struct error *error) {
    struct blob_file values;
    struct dead_value *dead = dead_values(&file->dead);
    enum error_code code = open_source(lsm, file, &values, error);
    for (size_t i = dead_count(&file->dead); i > 0 && code == ERROR_NONE; i--) {
        uint64_t found = dead[i - 1].number;
        code = blob_file_next(&values, &found, error);
        if (code == ERROR_NONE && found != dead[i - 1].number) {
            pthread_mutex_lock(&lsm->lock);
            file->dead_bytes -= dead[i - 1].bytes;
            file->dead.size -= sizeof *dead;
            dead[i - 1] = dead[dead_count(&file->dead)];
            pthread_mutex_unlock(&lsm->lock);
        }
    }
    blob_file_close(&values);
    return code;
}
