/* Reports fatal signals on stderr: one line with the signal, address, version and build ID,
 * followed by a backtrace. The signal then takes its default action. docs/metrics.md explains the
 * output.
 *
 * Sanitizer builds use the sanitizer's own reports instead. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Installs handlers for SIGSEGV, SIGBUS, SIGABRT, SIGILL and SIGFPE. Call it once, before starting
 * threads. The calling thread gets an alternate signal stack, so that its stack overflows are
 * reported too. */
void crash_install(void);
/* The build id of this program in hex; empty when it was linked without one. */
const char *crash_build_id(void);
/* Gives another thread an alternate signal stack, if the handlers are installed. The thread passes
 * the result to crash_leave_thread() before it ends. */
void *crash_enter_thread(void);
void crash_leave_thread(void *stack);

/* A thread's observer is called if that thread crashes, but not for a signal from another process.
 * `on_crash` must be async-signal-safe. */
struct crash_observer {
    void (*on_crash)(void *data);
    void *data;
};
/* NULL removes the calling thread's observer. */
void crash_set_observer(const struct crash_observer *observer);
/* Prints a line of text and comma-separated numbers to stderr. Async-signal-safe. */
void crash_print_numbers(const char *text, const uint64_t *numbers, size_t n);
