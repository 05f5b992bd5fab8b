/* Feeds all nodes' reports into the metric history (node/history/), and stores it in a file. The
 * file is allocated in full by the first write, so recording continues on a full disk.
 *
 * A failure to read or write it loses only history. Event loop only; writes use the thread pool. */
#pragma once

#include "node/history/history.h"
#include "node/local/local_node.h"

struct recorder;

struct recorder *recorder_new(struct local_node *local);
void recorder_free(struct recorder *recorder);
/* This node's own report also advances the history, and saves it now and then. */
void recorder_on_report(struct recorder *recorder, uint64_t node, struct slice report);
void recorder_save(struct recorder *recorder);
/* See history_level(). */
unsigned recorder_level(const struct recorder *recorder);
/* CLUSTER HISTORY; see session_port.write_history. */
void recorder_query(struct recorder *recorder, const struct history_query *question,
                    struct buffer *out, int version);
