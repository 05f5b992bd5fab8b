/* Declarations shared by the files of bench-bare. Any error ends the process. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { NODES = 3 };

_Noreturn void bare_fail(const char *what);
void bare_send(int file, struct slice bytes);
void bare_disable_nagle(int file);
/* Listens on 127.0.0.1. Port 0 selects any free port. */
int bare_listen(uint16_t port);

/* A circular log file. It is preallocated, so a sync writes no metadata. */
struct bare_log;

struct bare_log *bare_log_open(const char *directory, unsigned node, bool has_thread);
/* Writes and syncs the bytes. Returns false if the log's thread does that instead: the bytes must
 * then stay valid until bare_log_finish(). */
bool bare_log_write(struct bare_log *log, struct slice bytes);
/* Returns a descriptor that is readable when the thread has finished a write. */
int bare_log_descriptor(const struct bare_log *log);
void bare_log_finish(const struct bare_log *log);

/* `links` has a connection to each of the other nodes. Every GET returns `value`. */
_Noreturn void bare_node_run(unsigned self, int listening, const int links[NODES],
                             struct bare_log *log, struct slice value);
