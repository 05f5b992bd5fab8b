#include "base/assert.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#ifdef __GLIBC__ /* musl has no backtraces */
#include <execinfo.h>
#endif

enum { NOTE_COUNT = 32, BACKTRACE_FRAMES_MAX = 64 };

struct note {
    const char *what;
    uint64_t a;
    uint64_t b;
};

/* A per-thread ring buffer. The newest note is at (notes_written - 1) % NOTE_COUNT. */
static _Thread_local struct note notes[NOTE_COUNT];
static _Thread_local uint64_t notes_written;

void assert_note(const char *what, uint64_t a, uint64_t b) {
    notes[notes_written % NOTE_COUNT] = (struct note){.what = what, .a = a, .b = b};
    notes_written++;
}

static void notes_print(void) {
    if (notes_written == 0) {
        return;
    }
    uint64_t first = notes_written > NOTE_COUNT ? notes_written - NOTE_COUNT : 0;
    fprintf(stderr, "recent events of this thread, oldest first:\n");
    for (uint64_t i = first; i < notes_written; i++) {
        const struct note *note = &notes[i % NOTE_COUNT];
        fprintf(stderr, "  %" PRIu64 ": %s %" PRIu64 " %" PRIu64 "\n", i, note->what, note->a,
                note->b);
    }
}

static volatile sig_atomic_t has_printed_trace;

bool assert_has_printed_trace(void) {
    return has_printed_trace != 0;
}

static void (*before_report)(void);

void assert_set_prelude(void (*prelude)(void)) {
    before_report = prelude;
}

static void begin_report(void) {
    if (before_report != NULL) {
        before_report();
    }
}

_Noreturn static void explain_and_abort(void) {
    notes_print();
#ifdef __GLIBC__
    void *frames[BACKTRACE_FRAMES_MAX];
    fprintf(stderr, "backtrace:\n");
    fflush(stderr);
    /* The heap may be corrupt, so use the variant that does not allocate. */
    backtrace_symbols_fd(frames, backtrace(frames, BACKTRACE_FRAMES_MAX), STDERR_FILENO);
#endif
    has_printed_trace = 1;
    abort();
}

void assert_failed(const char *expression, const char *file, int line, const char *function) {
    begin_report();
    fprintf(stderr, "assertion failed: %s (%s:%d, %s)\n", expression, file, line, function);
    explain_and_abort();
}

void assert_fatal(const char *format, ...) {
    va_list args;
    begin_report();
    fprintf(stderr, "fatal: ");
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fprintf(stderr, "\n");
    explain_and_abort();
}
