/* The text of a file in UTF-8, whatever encoding people saved it in.
 *
 * A byte order mark tells UTF-8 and UTF-16, and zeros tell UTF-16 without one. Any other encoding
 * must be named, since a code page cannot be told from another: without a name such a text is
 * refused. */
#pragma once

#include <iconv.h>

#include "formats/window.h"

struct text_input {
    window_read read; /* the file's bytes */
    void *data;
    const char *encoding; /* NULL: by the first bytes */
    iconv_t converter;    /* with `converts` */
    bool converts;
    bool is_started;
    bool is_ended;      /* the file */
    struct buffer raw;  /* read and not decoded */
    struct buffer text; /* decoded ... */
    size_t at;          /* ... and given up to here */
    uint64_t n_read;    /* bytes of the file ... */
    uint64_t n_given;   /* ... and of the text */
    uint64_t line;      /* from 1 */
    struct error error; /* why text_input_read() failed; no message: the file cannot be read */
};

/* False: there is no such encoding. `encoding` may be NULL, and must live on. */
bool text_input_init(struct text_input *input, const char *encoding, window_read read, void *data);
void text_input_free(struct text_input *input);

/* A window_read; `data` is the struct text_input. */
ssize_t text_input_read(void *data, void *buffer, size_t size);
/* About how many bytes of the file so many bytes of text are. */
uint64_t text_input_file_bytes(const struct text_input *input, uint64_t text_bytes);
