/* When a new feature level is to be used: what a node says of that in its report to the others
 * (health.c), and keeps in its data directory. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "raft/identity.h"

/* Numbers travel as signed ones. */
#define LEVEL_FOR_EVER ((uint64_t)INT64_MAX)
enum { LEVEL_AFTER_MS = 86400000 };

struct level_word {
    /* For so long, while nodes ran, no release had the data directory that does not know the newest
     * level of this one. LEVEL_FOR_EVER: its cluster began with this release, and has no older one
     * to go back to. */
    uint64_t known_ms;
    /* All members must have come so far before the level rises by itself. LEVEL_FOR_EVER: it waits
     * for an order. */
    uint64_t after_ms;
    uint64_t setting; /* counts the changes of `after_ms`: the newest holds for the whole cluster */
    unsigned ordered; /* an operator wants this level now; 0: none. Not kept. */
};

/* The larger count is newer. Two changes at once have the same: the one that waits longer counts.
 */
bool level_word_is_newer(const struct level_word *word, const struct level_word *than);

/* A line of a report, and back; false: there is none, as in reports of older releases. */
void level_word_write(const struct level_word *word, struct buffer *report);
bool level_word_read(struct slice report, struct level_word *word);

/* The file `level`, which older releases do not touch: it names the start of the node that wrote
 * it. Whether one of them had the directory since shows in the number of starts.
 *
 *   "IKVLEVEL"  version u32  boot u64  level u32  known_ms u64  after_ms u64  setting u64
 *   CRC-32C u32
 *
 * Both block. Loading is for the start, after identity_boot(); without a file it gives what holds
 * for a directory that was just upgraded. `level` is the newest of this release. */
enum error_code level_word_load(const char *dir, const struct identity *identity, unsigned level,
                                struct level_word *word, struct error *error);
enum error_code level_word_save(const char *dir, uint64_t boot, unsigned level,
                                const struct level_word *word, struct error *error);
