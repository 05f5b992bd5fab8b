/* Assertions that stay enabled in release builds.
 *
 * Use ASSERT() only for the code's own invariants; bad input and failed I/O are ordinary errors. A
 * failed assertion prints its location and the recent assert_note() events, and then aborts,
 * because a stopped replica can recover but an inconsistent one cannot. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Aborts with a message when `condition` is false. Never compiled out. */
#define ASSERT(condition)                                                                          \
    ((condition) ? (void)0 : assert_failed(#condition, __FILE__, __LINE__, __func__))

/* Prints the failed expression and the ring of recent events to stderr, then aborts. */
_Noreturn void assert_failed(const char *expression, const char *file, int line,
                             const char *function);

/* Prints a message and aborts like a failed assertion. Use it when continuing would be unsafe, for
 * example after a failed fsync. */
_Noreturn void assert_fatal(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Sets a function that a failing thread calls before it prints anything. Call it before starting
 * threads. */
void assert_set_prelude(void (*prelude)(void));

/* Returns true if an assertion has already printed a backtrace, so that the SIGABRT handler can
 * skip its own. Async-signal-safe. */
bool assert_has_printed_trace(void);

/* Records an event in a small per-thread ring buffer that a failed assertion prints. `what` must be
 * a string literal, and `a` and `b` are arbitrary diagnostic values. Takes a few nanoseconds. */
void assert_note(const char *what, uint64_t a, uint64_t b);
