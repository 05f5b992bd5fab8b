#include "node/process/recent.h"

#include <inttypes.h>
#include <pthread.h>

#include "base/crc32c.h"

struct recent_line {
    uint64_t unix_ms;
    uint32_t kind; /* a hash of the event's name */
    bool is_important;
    size_t size;
    char text[RECENT_LINE_SIZE];
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct recent_line lines[2 * RECENT_LINES + 1]; /* under mutex, oldest first */
static unsigned n_lines;

static struct slice event_of(struct slice text) {
    (void)slice_cut(&text, ' ');
    (void)slice_cut(&text, '=');
    if (!slice_has_prefix(text, "\"")) {
        return slice_cut(&text, ' ');
    }
    (void)slice_cut(&text, '"');
    return slice_cut(&text, '"');
}

bool recent_log_is_important(struct slice text) {
    static const char *const changes[] = {"started",
                                          "corrupt replica rebuilt",
                                          "a shard was split",
                                          "feature level enabled",
                                          "membership change requested",
                                          "memory pressure ended",
                                          "restore complete"};
    struct slice event = event_of(text);
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        if (slice_equal(event, slice_of(changes[i]))) {
            return true;
        }
    }
    return slice_has_prefix(text, "level=error ") ||
           (slice_has_prefix(text, "level=warn ") && !slice_has_prefix(event, "slow "));
}

static unsigned count_kind(uint32_t kind) {
    unsigned n = 0;
    for (unsigned i = 0; i < n_lines; i++) {
        n += lines[i].kind == kind;
    }
    return n;
}

/* Returns the line that the newest one replaces, or n_lines for none. Unless a line is identical,
 * the most frequent event loses its oldest line, so that a repeating event displaces only itself.
 */
static unsigned choose_eviction(void) {
    const struct recent_line *newest = &lines[n_lines - 1];
    unsigned chosen = 0, most = 0, n_in_class = 0;
    for (unsigned i = 0; i + 1 < n_lines; i++) {
        if (lines[i].is_important != newest->is_important) {
            continue;
        }
        if (lines[i].size == newest->size &&
            memcmp(lines[i].text, newest->text, newest->size) == 0) {
            return i;
        }
        unsigned count = count_kind(lines[i].kind);
        if (count > most) {
            most = count;
            chosen = i;
        }
        n_in_class++;
    }
    return n_in_class == RECENT_LINES ? chosen : n_lines;
}

static void add_line(uint64_t unix_ms, struct slice text) {
    struct slice event = event_of(text);
    lines[n_lines] = (struct recent_line){.unix_ms = unix_ms,
                                          .kind = crc32c(0, event.data, event.size),
                                          .is_important = recent_log_is_important(text),
                                          .size = text.size};
    memcpy(lines[n_lines++].text, text.data, text.size);
    unsigned evicted = choose_eviction();
    if (evicted < n_lines) {
        n_lines--;
        memmove(&lines[evicted], &lines[evicted + 1], (n_lines - evicted) * sizeof lines[0]);
    }
}

void recent_log_add(uint64_t unix_ms, struct slice line) {
    static const char begin[] = "level=";
    const uint8_t *at = memmem(line.data, line.size, begin, sizeof begin - 1);
    if (at == NULL || slice_contains(line, " peer=")) {
        return;
    }
    struct slice text = slice_make(at, line.size - (size_t)(at - line.data));
    while (text.size > 0 && text.data[text.size - 1] == '\n') {
        text.size--;
    }
    text.size = text.size < RECENT_LINE_SIZE ? text.size : RECENT_LINE_SIZE;
    pthread_mutex_lock(&mutex);
    add_line(unix_ms, text);
    pthread_mutex_unlock(&mutex);
}

void recent_log_write(struct buffer *out) {
    pthread_mutex_lock(&mutex);
    for (unsigned i = 0; i < n_lines; i++) {
        buffer_printf(out, "event:%" PRIu64 " ", lines[i].unix_ms);
        buffer_append(out, lines[i].text, lines[i].size);
        buffer_append(out, "\r\n", 2);
    }
    pthread_mutex_unlock(&mutex);
}
