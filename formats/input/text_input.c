#include "formats/input/text_input.h"

#include <inttypes.h>
#include <string.h>

#include "base/json.h"

enum { CHUNK_SIZE = 64 * 1024, CHARACTER_MAX = 8, DETECT_BYTES = 16 };

bool text_input_init(struct text_input *input, const char *encoding, window_read read, void *data) {
    *input = (struct text_input){.read = read, .data = data, .encoding = encoding, .line = 1};
    if (encoding != NULL) {
        input->converter = iconv_open("UTF-8", encoding);
        input->converts = input->converter != (iconv_t)-1; /* NOLINT(performance-no-int-to-ptr) */
    }
    return encoding == NULL || input->converts;
}

void text_input_free(struct text_input *input) {
    if (input->converts) {
        iconv_close(input->converter);
    }
    buffer_free(&input->raw);
    buffer_free(&input->text);
}

uint64_t text_input_file_bytes(const struct text_input *input, uint64_t text_bytes) {
    bool is_same = input->n_bytes_returned == 0 || !input->converts;
    return is_same ? text_bytes
                   : (uint64_t)((double)text_bytes * (double)input->n_read /
                                (double)input->n_bytes_returned);
}

/* --- detecting the file type and encoding ----------------------------------------------------- */

static const struct {
    const char *bytes;
    size_t size;
    const char *reason;
} others[] = {
    {"PK\3\4", 4, "this is a workbook or a ZIP archive; save the table as CSV, in UTF-8"},
    {"\xD0\xCF\x11\xE0", 4, "this is a workbook; save the table as CSV, in UTF-8"},
    {"\x1F\x8B", 2, "the file is compressed; run: gunzip -c FILE | invoke-kv import"},
    {"\x28\xB5\x2F\xFD", 4, "the file is compressed; run: zstd -dc FILE | invoke-kv import"},
    {"SQLite format 3", 16,
     "the file is a SQLite database; run: sqlite3 FILE .dump | invoke-kv import"},
    {"PGDMP", 5, "this is a PostgreSQL archive; run: pg_restore -f - FILE | invoke-kv import"},
    {"REDIS0", 6, "the file is a Redis RDB dump; run without --format: invoke-kv import FILE"},
    {"*2\r\n$6\r\nSELECT", 14,
     "the file holds Redis commands; run without --format: invoke-kv import FILE"},
    {"VALKEY0", 7, "the file is a Valkey RDB dump; run without --format: invoke-kv import FILE"}};

static enum error_code refuse_other_file_types(struct text_input *input) {
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        if (input->raw.size >= others[i].size &&
            memcmp(input->raw.data, others[i].bytes, others[i].size) == 0) {
            return error_set(&input->error, ERROR_INVALID, "%s", others[i].reason);
        }
    }
    return ERROR_NONE;
}

/* Removes a byte order mark. Returns the name of the encoding, or NULL for UTF-8. */
static const char *detect(struct buffer *raw) {
    const uint8_t *data = raw->data;
    if (raw->size >= 3 && memcmp(data, "\xEF\xBB\xBF", 3) == 0) {
        buffer_consume(raw, 3);
        return NULL;
    }
    if (raw->size < 2) {
        return NULL;
    }
    bool little = data[0] == 0xFF && data[1] == 0xFE;
    bool big = data[0] == 0xFE && data[1] == 0xFF;
    const char *name = little || (data[0] != 0 && data[1] == 0) ? "UTF-16LE"
                       : big || (data[0] == 0 && data[1] != 0)  ? "UTF-16BE"
                                                                : NULL;
    if (little || big) {
        buffer_consume(raw, 2);
    }
    return name;
}

static enum error_code start(struct text_input *input) {
    enum error_code code = refuse_other_file_types(input);
    if (code != ERROR_NONE) {
        return code;
    }
    const char *name = detect(&input->raw);
    if (name != NULL && !input->converts) {
        input->converter = iconv_open("UTF-8", name);
        input->converts = true;
    }
    return ERROR_NONE;
}

/* --- decoding --------------------------------------------------------------------------------- */

/* Reports that the first byte of `raw` is invalid in the encoding. */
static enum error_code refuse_byte(struct text_input *input) {
    unsigned byte = input->raw.data[0];
    if (input->converts) {
        return error_set(&input->error, ERROR_INVALID,
                         "line %" PRIu64 ": the byte 0x%02X is not valid %s", input->line, byte,
                         input->encoding != NULL ? input->encoding : "UTF-16");
    }
    return error_set(&input->error, ERROR_INVALID,
                     "line %" PRIu64 ": the byte 0x%02X is not UTF-8. Save the file as UTF-8, or "
                     "name its encoding, such as --encoding windows-1252. For binary columns use "
                     "mysqldump --hex-blob",
                     input->line, byte);
}

/* Appends all complete characters to `text`, and returns the number of bytes used from `raw`. */
static size_t convert(struct text_input *input) {
    char *from = (char *)input->raw.data;
    size_t left = input->raw.size;
    buffer_reserve(&input->text,
                   3 * left + CHARACTER_MAX); /* the most that any encoding grows by */
    char *to = (char *)input->text.data + input->text.size;
    size_t capacity = 3 * left + CHARACTER_MAX;
    iconv(input->converter, &from, &left, &to, &capacity);
    input->text.size = (size_t)((uint8_t *)to - input->text.data);
    return input->raw.size - left;
}

static uint64_t count_lines(struct slice text) {
    uint64_t count = 0;
    const uint8_t *end;
    while (text.size > 0 && (end = memchr(text.data, '\n', text.size)) != NULL) {
        count++;
        text = slice_make(end + 1, text.size - (size_t)(end + 1 - text.data));
    }
    return count;
}

static enum error_code decode(struct text_input *input) {
    size_t before = input->text.size;
    size_t size;
    if (input->converts) {
        size = convert(input);
    } else {
        size = utf8_valid_size(buffer_slice(&input->raw));
        buffer_append(&input->text, input->raw.data, size);
    }
    buffer_consume(&input->raw, size);
    if (input->text.size > before) {
        input->line +=
            count_lines(slice_make(input->text.data + before, input->text.size - before));
    }
    /* An incomplete character is an error only at the end of the file. */
    bool is_bad = input->raw.size > (input->is_ended ? 0 : CHARACTER_MAX);
    return is_bad && input->text.size == before ? refuse_byte(input) : ERROR_NONE;
}

/* --- reading ---------------------------------------------------------------------------------- */

static enum error_code read_more(struct text_input *input) {
    size_t wanted = input->is_started ? 1 : DETECT_BYTES;
    for (size_t n_new = 0; n_new < wanted && !input->is_ended;) {
        buffer_reserve(&input->raw, CHUNK_SIZE);
        ssize_t n = input->read(input->data, input->raw.data + input->raw.size, CHUNK_SIZE);
        if (n < 0) {
            return ERROR_IO;
        }
        input->is_ended = n == 0;
        input->raw.size += (size_t)n;
        input->n_read += (uint64_t)n;
        n_new += (size_t)n;
    }
    if (input->is_started) {
        return ERROR_NONE;
    }
    input->is_started = true;
    return start(input);
}

ssize_t text_input_read(void *data, void *buffer, size_t size) {
    struct text_input *input = data;
    while (input->at == input->text.size) {
        input->text.size = 0;
        input->at = 0;
        enum error_code code = input->is_ended ? ERROR_NONE : read_more(input);
        if (code != ERROR_NONE) {
            return -1;
        }
        if (input->raw.size == 0 && input->is_ended) {
            return 0;
        }
        if (decode(input) != ERROR_NONE) {
            return -1;
        }
    }
    size_t left = input->text.size - input->at;
    size = size < left ? size : left;
    memcpy(buffer, input->text.data + input->at, size);
    input->at += size;
    input->n_bytes_returned += size;
    return (ssize_t)size;
}
