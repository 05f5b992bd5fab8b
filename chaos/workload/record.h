/* The history that a run writes; format: chaos/check/history.h. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

struct record;

/* Opens a new file; NULL with a message on stderr when that fails. */
struct record *record_open(const char *path);
/* Flushes and closes the file. Returns false if the history is incomplete. */
bool record_close(struct record *record);
/* Passes the buffered lines to the kernel. */
void record_flush(struct record *record);
/* Writes a line and its terminator. Thread-safe. A write error ends the process, because an
 * incomplete history cannot be checked. */
void record_write(struct record *record, struct slice line);

/* Returns CLOCK_MONOTONIC in nanoseconds. */
uint64_t clock_now(void);
