/* How the contents of a file go from and to a place, piece by piece. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

/* Gives `size` bytes, in calls of any sizes. */
struct source {
    uint64_t size;
    /* Exactly `size` bytes; never more than are left. */
    enum error_code (*read)(struct source *source, uint8_t *data, size_t size, struct error *error);
};

/* Takes pieces of any sizes, one after the other. */
struct sink {
    enum error_code (*write)(struct sink *sink, struct slice data, struct error *error);
};

/* From memory, which must outlive it. */
struct memory_source {
    struct source source;
    struct slice rest;
};
void memory_source_init(struct memory_source *memory, struct slice data);

/* From a file, as large as it is when it is opened. */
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
    size_t left; /* that it may still take; beyond: ERROR_TOOBIG */
};
void memory_sink_init(struct memory_sink *memory, struct buffer *to, size_t size_max);

/* Lets the disk have what is written piece by piece: what piles up in memory would hold up the
 * syncs of a node on the same disk. */
struct file_sink {
    struct sink sink;
    const char *path;
    int file;
    uint64_t size;
    uint64_t begun; /* up to here the disk has it, or is writing it */
};
void file_sink_init(struct file_sink *sink, const char *path, int file);

/* How contents go. */
struct pace {
    uint64_t rate;                      /* bytes a second, 0: as fast as it goes */
    const volatile sig_atomic_t *stops; /* soon after this is not 0: ERROR_IO; NULL: never */
};
bool pace_is_over(const struct pace *pace);

/* Hands over everything that `source` has. */
enum error_code stream_copy(struct source *source, struct sink *sink, const struct pace *pace,
                            struct error *error);

/* A whole small file, appended. */
enum error_code stream_read_file(const char *path, size_t size_max, struct buffer *out,
                                 struct error *error);

/* error_set_errno() that knows ERROR_MISSING and ERROR_NOPERM. */
enum error_code stream_error(struct error *error, int errnum, const char *what, const char *path);
