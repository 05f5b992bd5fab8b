/* Tells the node how much memory this sandbox uses, so that the node can limit the total. */
#pragma once

/* Call this after the fork, while the process may still open files. */
void memory_report_init(void);
/* Sends a frame if the amount has changed notably. Async-signal-safe, but not reentrant. */
void memory_report_send(void);
