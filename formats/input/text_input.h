/* Converts a text file to UTF-8.
 *
 * UTF-8 and UTF-16 are detected by their byte order mark, and UTF-16 also by its zero bytes. Code
 * pages cannot be distinguished, so any other encoding is rejected unless the caller names it. */
#pragma once

#include <iconv.h>

#include "formats/input/window.h"

struct text_input {
    window_read read; /* the file's bytes */
    void *data;
    const char *encoding; /* NULL detects it from the first bytes */
    iconv_t converter;    /* valid if `converts` is set */
    bool converts;
    bool is_started;
    bool is_ended;             /* the end of the file was reached */
    struct buffer raw;         /* read and not decoded */
    struct buffer text;        /* decoded text */
    size_t at;                 /* bytes of `text` that were returned */
    uint64_t n_read;           /* total bytes read from the file */
    uint64_t n_bytes_returned; /* total decoded bytes returned */
    uint64_t line;             /* from 1 */
    struct error error; /* why text_input_read() failed; the message is empty for a read error */
};

/* Returns false if the encoding is unknown. `encoding` may be NULL, and must outlive `input`. */
bool text_input_init(struct text_input *input, const char *encoding, window_read read, void *data);
void text_input_free(struct text_input *input);

/* A window_read; `data` is the struct text_input. */
ssize_t text_input_read(void *data, void *buffer, size_t size);
/* Estimates how many file bytes correspond to `text_bytes` of decoded text. */
uint64_t text_input_file_bytes(const struct text_input *input, uint64_t text_bytes);
