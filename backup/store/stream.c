#include "backup/store/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/redact.h"
#include "os/clock.h"
#include "os/fs.h"
#include "os/throttle.h"

enum { COPY_CHUNK_BYTES = 256 * 1024 };

enum error_code stream_error(struct error *error, int errnum, const char *what, const char *path) {
    enum error_code code = error_set_errno(error, errnum, "cannot %s %s", what, path);
    /* ESTALE: removed by another host. */
    if (errnum == ENOENT || errnum == ENOTDIR || errnum == ESTALE) {
        code = ERROR_MISSING;
    } else if (errnum == EACCES || errnum == EPERM || errnum == EROFS) {
        code = ERROR_NOPERM;
    }
    if (error != NULL) {
        error->code = code;
    }
    return code;
}

/* --- memory ----------------------------------------------------------------------------------- */

static enum error_code read_memory(struct source *source, uint8_t *data, size_t size,
                                   struct error *error) {
    struct memory_source *memory = (struct memory_source *)source;
    (void)error;
    ASSERT(size <= memory->rest.size);
    if (size > 0) {
        memcpy(data, memory->rest.data, size);
        memory->rest = slice_make(memory->rest.data + size, memory->rest.size - size);
    }
    return ERROR_NONE;
}

void memory_source_init(struct memory_source *memory, struct slice data) {
    *memory =
        (struct memory_source){.source = {.size = data.size, .read = read_memory}, .rest = data};
}

static enum error_code write_memory(struct sink *sink, struct slice data, struct error *error) {
    struct memory_sink *memory = (struct memory_sink *)sink;
    if (data.size > memory->left) {
        return error_set(error, ERROR_TOOBIG, "the file is larger than expected");
    }
    memory->left -= data.size;
    buffer_append_slice(memory->to, data);
    return ERROR_NONE;
}

void memory_sink_init(struct memory_sink *memory, struct buffer *to, size_t size_max) {
    *memory = (struct memory_sink){.sink = {.write = write_memory}, .to = to, .left = size_max};
}

/* --- files ------------------------------------------------------------------------------------ */

static enum error_code read_file(struct source *source, uint8_t *data, size_t size,
                                 struct error *error) {
    struct file_source *from = (struct file_source *)source;
    for (size_t done = 0; done < size;) {
        ssize_t n = read(from->file, data + done, size - done);
        if (n == 0) {
            return error_set(error, ERROR_IO, "%s became shorter while it was read", from->path);
        }
        if (n < 0 && errno != EINTR) {
            return stream_error(error, errno, "read", from->path);
        }
        done += n > 0 ? (size_t)n : 0;
    }
    return ERROR_NONE;
}

enum error_code file_source_open(struct file_source *source, const char *path,
                                 struct error *error) {
    struct stat status;
    *source = (struct file_source){.source = {.read = read_file}, .path = path};
    source->file = open(path, O_RDONLY | O_CLOEXEC);
    if (source->file < 0) {
        return stream_error(error, errno, "open", redact_value(path));
    }
    if (fstat(source->file, &status) != 0 || !S_ISREG(status.st_mode)) {
        file_source_close(source);
        return error_set(error, ERROR_INVALID, "%s is not a regular file", path);
    }
    source->source.size = (uint64_t)status.st_size;
    return ERROR_NONE;
}

void file_source_close(struct file_source *source) {
    close(source->file);
    source->file = -1;
}

/* Succeeds on file systems that do not support explicit writeback. */
static bool write_range(int file, uint64_t from, uint64_t to, unsigned flags) {
    return fs_write_back(file, from, to - from, flags) == 0 || errno == EINVAL || errno == ENOSYS ||
           errno == ESPIPE;
}

/* Waits for the writeback of the previous piece and starts that of the next. Errors must be
 * returned here, because the kernel reports them only once and a later fsync() would succeed. */
static enum error_code write_behind(struct file_sink *to, struct error *error) {
    enum { WRITEBACK_BYTES = 1 << 20 };
    if (to->size - to->begun < WRITEBACK_BYTES) {
        return ERROR_NONE;
    }
    uint64_t before = to->begun > WRITEBACK_BYTES ? to->begun - WRITEBACK_BYTES : 0;
    bool good = write_range(to->file, before, to->begun,
                            SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
                                SYNC_FILE_RANGE_WAIT_AFTER) &&
                write_range(to->file, to->begun, to->size, SYNC_FILE_RANGE_WRITE);
    to->begun = to->size;
    return good ? ERROR_NONE : stream_error(error, errno, "write", to->path);
}

static enum error_code write_file(struct sink *sink, struct slice data, struct error *error) {
    struct file_sink *to = (struct file_sink *)sink;
    if (fs_write(to->file, data) != 0) {
        return stream_error(error, errno, "write", to->path);
    }
    to->size += data.size;
    return write_behind(to, error);
}

void file_sink_init(struct file_sink *sink, const char *path, int file) {
    *sink = (struct file_sink){.sink = {.write = write_file}, .path = path, .file = file};
}

bool transfer_is_cancelled(const struct pace *pace) {
    return pace->cancel_flag != NULL && *pace->cancel_flag != 0;
}

enum error_code stream_copy(struct source *source, struct sink *sink, const struct pace *pace,
                            struct error *error) {
    uint8_t *piece = mem_alloc(COPY_CHUNK_BYTES);
    enum error_code code = ERROR_NONE;
    uint64_t began_us = clock_monotonic_us();
    for (uint64_t left = source->size; left > 0 && code == ERROR_NONE;) {
        size_t size = left < COPY_CHUNK_BYTES ? (size_t)left : COPY_CHUNK_BYTES;
        code = source->read(source, piece, size, error);
        code = code == ERROR_NONE ? sink->write(sink, slice_make(piece, size), error) : code;
        left -= size;
        throttle_to_rate(began_us, source->size - left, pace->rate);
        if (code == ERROR_NONE && left > 0 && transfer_is_cancelled(pace)) {
            code = error_set(error, ERROR_IO, "interrupted");
        }
    }
    mem_free(piece);
    return code;
}

enum error_code stream_read_file(const char *path, size_t size_max, struct buffer *out,
                                 struct error *error) {
    struct file_source from;
    struct memory_sink to;
    enum error_code code = file_source_open(&from, path, error);
    if (code != ERROR_NONE) {
        return code;
    }
    memory_sink_init(&to, out, size_max);
    code = stream_copy(&from.source, &to.sink, &(struct pace){.rate = 0}, error);
    file_source_close(&from);
    return code == ERROR_TOOBIG
               ? error_set(error, code, "%s is larger than %zu bytes", path, size_max)
               : code;
}
