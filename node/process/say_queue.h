/* Writes the server's log lines on a thread of their own, so that a pipe, socket, terminal or disk
 * that accepts no more data cannot stop the node.
 *
 * While the output works, a caller waits until its line is written. The line then precedes the
 * reply to a request, and survives a kill. Once the output proves slow, callers stop waiting, and
 * lines collect in a bounded queue. Lines that do not fit or cannot be written are counted, and the
 * event "log lines lost" takes their place in the output.
 *
 * The descriptor stays in blocking mode, because other processes share that mode. All functions are
 * thread-safe. A forked child must not log before it calls exec. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* Each class may use more of the queue than the previous one, so that routine messages cannot
 * displace audit records, and refused requests cannot displace the records of actions. */
enum say_class { SAY_MESSAGE, SAY_AUDITED_DENIAL, SAY_AUDITED_ACTION };

enum { SAY_QUEUE_CLASS_BYTES = 1 << 20, SAY_GAP_LINE_SIZE = 512 };

struct say_loss {
    uint64_t lines;
    uint64_t audit_records; /* included in `lines` */
};

struct say_queue_stats {
    uint64_t queued_bytes;
    struct say_loss lost;
    /* The audit records that the output shows neither as a line nor as part of a gap. */
    uint64_t unreported_audit_records;
};

/* Formats the line that reports a gap, and returns its size. */
typedef size_t (*say_gap_fn)(char line[SAY_GAP_LINE_SIZE], struct say_loss gap);

/* Starts the thread, which runs until the process ends. Call it at most once. */
void say_queue_start(int fd, say_gap_fn format_gap);
bool say_queue_is_started(void);
/* Returns false if the queue has not been started. */
bool say_queue_add(enum say_class class, struct slice line);
/* Reports audit records that an earlier process could not write. */
void say_queue_inherit_loss(uint64_t audit_records);
struct say_queue_stats say_queue_stats(void);

/* Waits for the lines that were added so far, until the limit or until one write has taken two
 * seconds. Call it before the process ends. This function and the next are async-signal-safe. */
void say_queue_drain(unsigned limit_ms);
/* Stops the thread after its current line, which leaves the output to a fatal report. */
void say_queue_halt(void);
