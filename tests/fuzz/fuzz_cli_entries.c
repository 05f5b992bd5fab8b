/* Whatever a file to import holds, reading ends with entries or with a message that names a line,
 * the same however the file comes in pieces; and what was read can be written and read again. */
#include <stdlib.h>

#include "base/json.h"
#include "formats/entries.h"
#include "tests/source.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool truth) {
    if (!truth) {
        abort();
    }
}

/* Reads all, writes it in the lines form to `out`. */
static enum error_code copy(struct slice text, size_t piece, enum entries_format format,
                            struct buffer *out, uint64_t *count) {
    struct source source = {text, piece};
    struct entries entries;
    struct entry entry;
    struct error error = {0};
    bool found = true;
    entries_init(&entries, format, read_source, &source);
    entries_write_header(out, ENTRIES_LINES);
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE && found) {
        code = entries_next(&entries, &entry, &found, &error);
        if (code == ERROR_NONE && found) {
            require(entry.key.size > 0 && entry.key.size <= LIMIT_KEY_SIZE);
            require(entries.format != ENTRIES_OBJECT || json_is_value(entry.value));
            require(entries_write(out, ENTRIES_LINES, &entry, false, &error) == ERROR_NONE);
        }
    }
    require(code == ERROR_NONE || memcmp(error.message, "line ", 5) == 0);
    *count = entries.count;
    if (code == ERROR_NONE) {
        require(entries_consumed(&entries) == text.size);
        entries_write_end(out, ENTRIES_LINES, entries.count);
    }
    entries_free(&entries);
    return code;
}

/* Continuing after refused entries always reaches the end of the file. */
static void read_past_errors(struct slice text, enum entries_format format) {
    struct source source = {text, 1024};
    struct entries entries;
    struct entry entry;
    struct error error = {0};
    bool has_more = true;
    entries_init(&entries, format, read_source, &source);
    for (size_t calls = 0; has_more; calls++) {
        require(calls <= text.size);
        if (entries_next(&entries, &entry, &has_more, &error) != ERROR_NONE) {
            has_more = entries.window.resume != RESUME_NEVER;
        }
    }
    entries_free(&entries);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer whole = {0};
    struct buffer pieces = {0};
    struct buffer again = {0};
    uint64_t count;
    uint64_t count_again;
    if (size == 0) {
        return 0;
    }
    enum entries_format format = (enum entries_format)(data[0] % 3);
    struct slice text = slice_make(data + 1, size - 1);
    enum error_code code = copy(text, SIZE_MAX / 2, format, &whole, &count);
    require(copy(text, 1 + data[0] / 3 % 7, format, &pieces, &count_again) == code);
    require(count == count_again);
    read_past_errors(text, format);
    require(slice_equal(buffer_slice(&whole), buffer_slice(&pieces)));
    if (code == ERROR_NONE) {
        code = copy(buffer_slice(&whole), 1024, ENTRIES_AUTO, &again, &count_again);
        require(code == ERROR_NONE && count == count_again);
        require(slice_equal(buffer_slice(&whole), buffer_slice(&again)));
    }
    buffer_free(&whole);
    buffer_free(&pieces);
    buffer_free(&again);
    return 0;
}
