#include "node/process/recent.h"

#include <inttypes.h>
#include <pthread.h>

struct recent_line {
    uint64_t unix_ms;
    size_t size;
    char text[RECENT_SIZE];
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct recent_line lines[RECENT_LINES]; /* under mutex, oldest first */
static unsigned n_lines;

/* Returns a slot at the end of the list. Evicts an identical line, or else the oldest line if the
 * list is full. */
static struct recent_line *allocate_line(struct slice text) {
    unsigned evicted = n_lines < RECENT_LINES ? n_lines : 0;
    for (unsigned i = 0; i < n_lines; i++) {
        if (slice_equal(slice_make(lines[i].text, lines[i].size), text)) {
            evicted = i;
        }
    }
    n_lines += evicted == n_lines;
    memmove(&lines[evicted], &lines[evicted + 1], (n_lines - 1 - evicted) * sizeof lines[0]);
    return &lines[n_lines - 1];
}

void recent_note(uint64_t unix_ms, struct slice line) {
    static const char begin[] = "level=";
    const uint8_t *at = memmem(line.data, line.size, begin, sizeof begin - 1);
    if (at == NULL || slice_contains(line, " peer=")) {
        return;
    }
    struct slice text = slice_make(at, line.size - (size_t)(at - line.data));
    while (text.size > 0 && text.data[text.size - 1] == '\n') {
        text.size--;
    }
    text.size = text.size < RECENT_SIZE ? text.size : RECENT_SIZE;
    pthread_mutex_lock(&mutex);
    struct recent_line *place = allocate_line(text);
    place->unix_ms = unix_ms;
    place->size = text.size;
    memcpy(place->text, text.data, text.size);
    pthread_mutex_unlock(&mutex);
}

void recent_write(struct buffer *out) {
    pthread_mutex_lock(&mutex);
    for (unsigned i = 0; i < n_lines; i++) {
        buffer_printf(out, "event:%" PRIu64 " ", lines[i].unix_ms);
        buffer_append(out, lines[i].text, lines[i].size);
        buffer_append(out, "\r\n", 2);
    }
    pthread_mutex_unlock(&mutex);
}
