/* Sources and sinks that stream file contents to and from a backup target. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

/* Supplies `size` bytes in total, in reads of any length. */
struct source {
    uint64_t size;
    /* Reads exactly `size` bytes, which must not exceed the remainder. */
    enum error_code (*read)(struct source *source, uint8_t *data, size_t size, struct error *error);
};

/* Consumes a stream in pieces of any length. */
struct sink {
    enum error_code (*write)(struct sink *sink, struct slice data, struct error *error);
};

/* Reads from memory, which must outlive the source. */
struct memory_source {
    struct source source;
    struct slice rest;
};
void memory_source_init(struct memory_source *memory, struct slice data);

/* Reads a file, up to the size that it had when it was opened. */
struct file_source {
    struct source source;
    const char *path;
    int file;
};
/* Nothing to close after a failure. */
enum error_code file_source_open(struct file_source *source, const char *path, struct error *error);
void file_source_close(struct file_source *source);

struct memory_sink {
    struct sink sink;
    struct buffer *to;
    size_t left; /* remaining capacity; exceeding it is ERROR_TOOBIG */
};
void memory_sink_init(struct memory_sink *memory, struct buffer *to, size_t size_max);

/* Writes a file with continuous writeback, because a backlog of dirty pages would delay the syncs
 * of a node on the same disk. */
struct file_sink {
    struct sink sink;
    const char *path;
    int file;
    uint64_t size;
    uint64_t begun; /* writeback has started up to this offset */
};
void file_sink_init(struct file_sink *sink, const char *path, int file);

/* The rate limit and the interruption flag of a transfer. */
struct pace {
    uint64_t rate; /* bytes per second, or 0 for no limit */
    /* Optional; transfers fail with ERROR_IO once it is nonzero. */
    const volatile sig_atomic_t *cancel_flag;
};
bool transfer_is_cancelled(const struct pace *pace);

/* Copies all of `source` to `sink`. */
enum error_code stream_copy(struct source *source, struct sink *sink, const struct pace *pace,
                            struct error *error);

/* Appends the contents of a small file to `out`. */
enum error_code stream_read_file(const char *path, size_t size_max, struct buffer *out,
                                 struct error *error);

/* Like error_set_errno(), but also maps errors to ERROR_MISSING and ERROR_NOPERM. */
enum error_code stream_error(struct error *error, int errnum, const char *what, const char *path);
