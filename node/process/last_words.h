/* Keeps a dying server from hanging in its last writes to stderr.
 *
 * Fatal reports bypass say_queue.h, because the heap or a lock may be what has failed. A timer
 * limits them instead. */
#pragma once

/* Enables the next function. Other programs wait for their output for as long as it takes. */
void last_words_enable(void);
/* A thread calls this before it prints a fatal report or exits abruptly. It waits up to a second
 * for the queued log lines, and then stops the queue for good. After three seconds, stderr is
 * redirected to /dev/null, so that the thread continues to its end. Async-signal-safe. */
void last_words_begin(void);
