#include "node/lsm/output/blob_writer.h"
#include "base/threshold.h"

/* Garbage collection copies the live values of a file before it frees any space, so only small
 * files can be collected on a nearly full disk. A very large shard has larger files instead of
 * more, because the manifest and a backup's list of files must stay short. */
uint64_t blob_file_bytes(const struct lsm *lsm) {
    uint64_t least = lsm->options.file_bytes / 2;
    uint64_t share = version_blob_totals(lsm->current).bytes / THRESHOLD(BLOB_FILES_TARGET);
    return share > least ? share : least;
}

static enum error_code begin_file(struct blob_writer *writer, struct error *error) {
    uint64_t number = lsm_next_file(writer->lsm);
    char *path = lsm_file_path(writer->lsm, FILE_BLOB, number);
    enum error_code code = blob_file_writer_begin(&writer->file, path, error);
    mem_free(path);
    writer->file.file.pages.is_throttled = writer->is_throttled;
    writer->file_number = code == ERROR_NONE ? number : 0;
    return code;
}

enum error_code blob_writer_add(struct blob_writer *writer, uint64_t number, struct slice value,
                                struct version_edit *edit, struct error *error) {
    enum error_code code = ERROR_NONE;
    if (writer->file.meta.value_bytes + value.size > writer->file_bytes) {
        code = blob_writer_end(writer, edit, error);
    }
    if (code == ERROR_NONE && writer->file_number == 0) {
        code = begin_file(writer, error);
    }
    return code == ERROR_NONE ? blob_file_writer_add(&writer->file, number, value, error) : code;
}

enum error_code blob_writer_end(struct blob_writer *writer, struct version_edit *edit,
                                struct error *error) {
    struct blob_file_meta meta;
    uint64_t number = writer->file_number;
    if (number == 0) {
        return ERROR_NONE;
    }
    writer->file_number = 0;
    enum error_code code = blob_file_writer_end(&writer->file, &meta, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct lsm_file *file = lsm_blob_file_new(number, meta);
    lsm_note_written(writer->lsm, meta.value_bytes);
    version_edit_add_blob_file(edit, file);
    return lsm_open_blob_file(writer->lsm, file, error);
}

void blob_writer_abandon(struct blob_writer *writer) {
    if (writer->file_number != 0) {
        blob_file_writer_abandon(&writer->file);
        writer->file_number = 0;
    }
}
