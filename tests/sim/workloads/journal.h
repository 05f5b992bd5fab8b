/* One client's commands on collections of all types, which live for a whole run. The journal keeps
 * the state after each command. It can therefore check every reply, and also that a restore or a
 * quorum recovery has returned all keys to one earlier state. */
#pragma once

#include "tests/sim/workloads/line.h"

#define JOURNAL_PROJECT "collections"

struct collection_command;

/* Picks the next command. */
const struct collection_command *journal_draw(void);
/* Checks the reply to that command. NULL means that the outcome is unknown, after which only
 * journal_audit() may follow. */
void journal_record(const struct reply_value *reply);
/* Returns the number of commands with a known outcome. */
size_t journal_length(void);

/* The following functions run the simulation until they are done. */

/* Sends up to `n` commands through the node, and stops at the first that the cluster cannot serve.
 */
void journal_run(unsigned node, unsigned n);
/* Reads all keys, which must have a state that includes the first `least` commands. The journal
 * continues from that state. */
void journal_audit(unsigned node, size_t least);
