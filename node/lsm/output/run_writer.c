#include "node/lsm/output/run_writer.h"

#include "base/threshold.h"
#include "os/files.h"

/* A file occupies its space until it is fully compacted, so a small shard uses smaller files. In a
 * large shard, the number of descriptors matters more. */
uint64_t run_file_bytes(const struct lsm *lsm) {
    enum { FEW_FILES = 128 };
    return lsm->options.file_bytes / (lsm->current->n_parts < THRESHOLD(FEW_FILES) ? 2 : 1);
}

static uint64_t next_bytes(const struct run_writer *writer) {
    uint64_t most = writer->file_bytes;
    uint64_t left =
        writer->expected_bytes > writer->bytes ? writer->expected_bytes - writer->bytes : 0;
    return left < most ? left : most;
}

/* A recycled file keeps its size, unless it is small or little data would remain for the next file.
 * Otherwise compactions would keep extending files that flushes then truncate. */
static uint64_t max_bytes(const struct run_writer *writer, uint64_t old_bytes) {
    uint64_t most = writer->file_bytes;
    bool keeps_size = old_bytes >= most / 2 && old_bytes < most && next_bytes(writer) == most;
    return keeps_size ? old_bytes : most;
}

static enum error_code begin(struct run_writer *writer, struct error *error) {
    uint64_t number = lsm_next_file(writer->lsm);
    char *path = lsm_file_path(writer->lsm, FILE_SSTABLE, number);
    uint64_t old_bytes = lsm_reuse_file(writer->lsm, path, next_bytes(writer));
    /* Reuse can fail because another process may still be reading the old file. */
    bool is_reused =
        old_bytes > 0 && sstable_writer_begin(&writer->writer, path, NULL) == ERROR_NONE;
    enum error_code code =
        is_reused ? ERROR_NONE : sstable_writer_begin(&writer->writer, path, error);
    mem_free(path);
    writer->number = code == ERROR_NONE ? number : 0;
    writer->max_bytes = max_bytes(writer, is_reused ? old_bytes : 0);
    writer->writer.pause_us = writer->pause_us;
    writer->writer.file.pages.is_throttled = writer->pause_us > 0;
    writer->writer.is_oldest = writer->is_oldest;
    return code;
}

static enum error_code end_file(struct run_writer *writer, struct version_edit *edit,
                                struct error *error) {
    struct sstable_meta meta;
    struct lsm_file *file = NULL;
    uint64_t number = writer->number;
    writer->number = 0;
    enum error_code code = sstable_writer_end(&writer->writer, &meta, error);
    if (code != ERROR_NONE) {
        return code;
    }
    writer->bytes += meta.bytes;
    code = lsm_open_sstable(writer->lsm, number, meta.salt, writer->is_oldest, &file, error);
    sstable_meta_free(&meta);
    if (code == ERROR_NONE) {
        file->clears = writer->clears;
        version_edit_add_sstable(edit, file);
    }
    return code;
}

enum error_code run_writer_add(struct run_writer *writer, const struct sstable_row *row,
                               struct version_edit *edit, struct error *error) {
    enum error_code code = ERROR_NONE;
    if (run_writer_is_full(writer)) {
        code = end_file(writer, edit, error);
    }
    if (code == ERROR_NONE && writer->number == 0) {
        code = begin(writer, error);
    }
    return code == ERROR_NONE ? sstable_writer_add(&writer->writer, row, error) : code;
}

bool run_writer_is_full(const struct run_writer *writer) {
    return writer->number != 0 && writer->writer.meta.bytes >= writer->max_bytes;
}

enum error_code run_writer_end(struct run_writer *writer, struct version_edit *edit,
                               struct error *error) {
    enum error_code code = writer->number != 0 ? end_file(writer, edit, error) : ERROR_NONE;
    if (code == ERROR_NONE && edit->n_files + edit->n_values > 0) {
        code = files_sync_directory_of(writer->lsm->path, error);
    }
    lsm_note_written(writer->lsm, writer->bytes);
    return code;
}

void run_writer_abandon(struct run_writer *writer) {
    if (writer->number != 0) {
        sstable_writer_abandon(&writer->writer);
        writer->number = 0;
    }
}
