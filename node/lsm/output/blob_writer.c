#include "node/lsm/output/blob_writer.h"
#include "base/threshold.h"

/* Garbage collection copies the live values of a file before it frees any space, so only small
 * files can be collected on a nearly full disk. A very large shard has larger files instead of
 * more, because the manifest and a backup's list of files must stay short. */
uint64_t blob_file_bytes(const struct rows *rows) {
    uint64_t least = rows->options.file_bytes / 2;
    uint64_t share = row_list_blob_totals(rows->list).bytes / THRESHOLD(BLOB_FILES_TARGET);
    return share > least ? share : least;
}

static enum error_code begin_file(struct blob_writer *writer, struct error *error) {
    uint64_t number = rows_next_file(writer->rows);
    char *path = rows_file_path(writer->rows, FILE_VALUES, number);
    enum error_code code = value_writer_begin(&writer->file, path, error);
    mem_free(path);
    writer->file.file.pages.is_throttled = writer->is_throttled;
    writer->file_number = code == ERROR_NONE ? number : 0;
    return code;
}

enum error_code blob_writer_add(struct blob_writer *writer, uint64_t number, struct slice value,
                                struct list_change *change, struct error *error) {
    enum error_code code = ERROR_NONE;
    if (writer->file.about.value_bytes + value.size > writer->file_bytes) {
        code = blob_writer_end(writer, change, error);
    }
    if (code == ERROR_NONE && writer->file_number == 0) {
        code = begin_file(writer, error);
    }
    return code == ERROR_NONE ? value_writer_add(&writer->file, number, value, error) : code;
}

enum error_code blob_writer_end(struct blob_writer *writer, struct list_change *change,
                                struct error *error) {
    struct value_about about;
    uint64_t number = writer->file_number;
    if (number == 0) {
        return ERROR_NONE;
    }
    writer->file_number = 0;
    enum error_code code = value_writer_end(&writer->file, &about, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct row_file *file = rows_value_file_new(number, about);
    rows_note_written(writer->rows, about.value_bytes);
    list_change_add_values(change, file);
    return rows_open_values(writer->rows, file, error);
}

void blob_writer_abandon(struct blob_writer *writer) {
    if (writer->file_number != 0) {
        value_writer_abandon(&writer->file);
        writer->file_number = 0;
    }
}
