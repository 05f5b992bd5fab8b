/* Reports fatal signals on stderr: one line with the signal, address, version and build ID,
 * followed by a backtrace. The signal then takes its default action. docs/metrics.md explains the
 * output.
 *
 * Sanitizer builds use the sanitizer's own reports instead. */
#pragma once

/* Installs handlers for SIGSEGV, SIGBUS, SIGABRT, SIGILL and SIGFPE. Call it once, before starting
 * threads. The calling thread gets an alternate signal stack, so that its stack overflows are
 * reported too. */
void crash_install(void);
/* The build id of this program in hex; empty when it was linked without one. */
const char *crash_build_id(void);
