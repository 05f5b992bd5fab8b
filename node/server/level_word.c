#include "node/server/level_word.h"

#include <inttypes.h>
#include <string.h>

#include "base/number.h"
#include "os/whole_file.h"

static const char name[] = "level";
static const char magic[] = "IKVLEVEL";
static const char field[] = "\r\nlevel_word:";

bool level_word_is_newer(const struct level_word *word, const struct level_word *than) {
    return word->setting > than->setting ||
           (word->setting == than->setting && word->after_ms > than->after_ms);
}

/* --- in a report ------------------------------------------------------------------------------ */

void level_word_write(const struct level_word *word, struct buffer *report) {
    /* The line before has ended itself. */
    buffer_printf(report, "%s%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%u\r\n", field + 2, word->known_ms,
                  word->after_ms, word->setting, word->ordered);
}

bool level_word_read(struct slice report, struct level_word *word) {
    const uint8_t *at =
        report.size > 0 ? memmem(report.data, report.size, field, sizeof field - 1) : NULL;
    if (at == NULL) {
        return false;
    }
    at += sizeof field - 1;
    size_t left = report.size - (size_t)(at - report.data);
    const uint8_t *end = memchr(at, '\r', left);
    struct slice line = slice_make(at, end != NULL ? (size_t)(end - at) : left);
    uint64_t ordered = 0;
    bool good = number_parse_next(&line, &word->known_ms) &&
                number_parse_next(&line, &word->after_ms) &&
                number_parse_next(&line, &word->setting) && number_parse_next(&line, &ordered);
    word->ordered = (unsigned)ordered;
    return good;
}

/* --- in a file -------------------------------------------------------------------------------- */

enum error_code level_word_load(const char *dir, const struct identity *identity, unsigned level,
                                struct level_word *word, struct error *error) {
    struct buffer bytes = {0};
    struct reader body;
    bool found = false;
    *word = (struct level_word){.after_ms = LEVEL_AFTER_MS};
    enum error_code code = whole_file_load(dir, name, magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && found) {
        uint64_t boot = reader_u64(&body);
        bool is_same = reader_u32(&body) == level && boot + 1 == identity->boot;
        uint64_t known_ms = reader_u64(&body);
        uint64_t after_ms = reader_u64(&body);
        uint64_t setting = reader_u64(&body);
        if (reader_done(&body)) {
            *word = (struct level_word){
                .known_ms = is_same ? known_ms : 0, .after_ms = after_ms, .setting = setting};
        } else {
            code = whole_file_malformed(dir, name, error);
        }
    }
    buffer_free(&bytes);
    return code;
}

enum error_code level_word_save(const char *dir, uint64_t boot, unsigned level,
                                const struct level_word *word, struct error *error) {
    struct buffer bytes = {0};
    whole_file_begin(&bytes, magic);
    buffer_put_u64(&bytes, boot);
    buffer_put_u32(&bytes, level);
    buffer_put_u64(&bytes, word->known_ms);
    buffer_put_u64(&bytes, word->after_ms);
    buffer_put_u64(&bytes, word->setting);
    enum error_code code = whole_file_replace(dir, name, &bytes, error);
    buffer_free(&bytes);
    return code;
}
