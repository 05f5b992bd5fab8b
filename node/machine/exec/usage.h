/* Stores each project's usage by day.
 *
 * The records are ordinary rows of one hidden project per slot, so they follow their project
 * through splits and backups, outlive it, and expire. A project has a summary row, whose key is its
 * name, and a row for each day on which it was used. */
#pragma once

#include "node/machine/keyspace/context.h"

/* Call this before the operation deletes its project. */
void usage_note_deletion(struct operation *op);
