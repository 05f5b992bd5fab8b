/* A growable byte buffer with RESP encoders. Unlike the server's buffers, it reports allocation
 * failures, because a library must not abort the application. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A zero-initialized buffer is empty. */
struct text {
    char *data;
    size_t size;
    size_t capacity;
};

/* Reserves space for `extra` more bytes. If out of memory, returns false and changes nothing. */
bool text_reserve(struct text *text, size_t extra);
bool text_append(struct text *text, const void *data, size_t size);
/* Appends a RESP header, such as "*3" or "$5", and CRLF. */
bool text_append_header(struct text *text, char kind, uint64_t number);
/* Appends a RESP bulk string. */
bool text_append_bulk(struct text *text, const void *data, size_t size);
bool text_append_bulk_number(struct text *text, uint64_t number);
/* Appends a command whose arguments are NUL-terminated strings. */
bool text_append_command(struct text *text, unsigned argc, const char *const *argv);
void text_free(struct text *text);

enum { TEXT_HEADER_SIZE = 24 };
/* Formats a RESP header, including its CRLF, and returns its length. */
size_t text_format_header(char header[TEXT_HEADER_SIZE], char kind, uint64_t number);
