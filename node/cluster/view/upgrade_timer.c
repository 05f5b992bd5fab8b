#include "node/cluster/view/upgrade_timer.h"

#include <inttypes.h>
#include <string.h>

#include "base/number.h"

static const char field[] = "\r\nlevel_word:";

bool upgrade_timer_is_newer(const struct upgrade_timer *timer, const struct upgrade_timer *than) {
    return timer->setting > than->setting ||
           (timer->setting == than->setting && timer->after_ms > than->after_ms);
}

void upgrade_timer_write(const struct upgrade_timer *timer, struct buffer *report) {
    /* The previous line has already written the leading CRLF. */
    buffer_printf(report, "%s%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%u\r\n", field + 2,
                  timer->known_ms, timer->after_ms, timer->setting, timer->ordered);
}

bool upgrade_timer_read(struct slice report, struct upgrade_timer *timer) {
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
    bool good = number_parse_next(&line, &timer->known_ms) &&
                number_parse_next(&line, &timer->after_ms) &&
                number_parse_next(&line, &timer->setting) && number_parse_next(&line, &ordered);
    timer->ordered = (unsigned)ordered;
    return good;
}
