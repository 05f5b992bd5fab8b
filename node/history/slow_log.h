/* The newest slow operations of each project, of all nodes, for SLOWLOG: who asks one node learns
 * of all. What was long ago or took place in projects that nobody has used since gives way.
 *
 * They hold keys and beginnings of values: whoever asks for a project must have a right to it.
 *
 * Nodes tell each other what is new, a record each:
 *
 *     u8   kind: 1 an operation, 2 the project's list was emptied
 *     u32+ project
 *     of an operation: u64 Unix time in ms, u64 microseconds, u8 it failed, u32+ client's address,
 *     u32+ its name, u32 number of words, u32+ each
 *
 * Pure. Threads: the loop thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    SLOW_PROJECTS = 64,
    SLOW_KEPT = 64,      /* of a project */
    SLOW_WORDS = 16,     /* of a command; more are counted */
    SLOW_WORD_SIZE = 64, /* bytes of each; the rest is counted */
    SLOW_NEWS = 32 * 1024
};

struct slow_log;

struct slow_log *slow_log_new(uint32_t self);
void slow_log_free(struct slow_log *log);

struct slow_operation {
    uint64_t id; /* in the order in which this node learnt of them; set by the log */
    uint32_t node;
    uint64_t at_ms; /* when it was answered, since the Unix epoch */
    uint64_t duration_us;
    bool failed;
    struct slice project;
    struct slice client;
    struct slice name;
    uint32_t n_words;
    struct slice words; /* u32+ each */
};

/* A client of this node had to wait. Copies everything, `words` as they stand. */
void slow_log_add(struct slow_log *log, const struct slow_operation *operation);
/* Appends a word as it is shown: cut, and with a note of how much is missing. */
void slow_log_put_word(struct buffer *words, struct slice word);

/* The newest first; `project` empty: of all. Returns how many, `most` at most. What they point to
 * is valid until the log changes. */
unsigned slow_log_list(const struct slow_log *log, struct slice project,
                       struct slow_operation *operations, unsigned most);
/* Empties a project's list, on this node and on those that hear of it. */
void slow_log_reset(struct slow_log *log, struct slice project);

/* Appends what other nodes have not been told, about SLOW_NEWS bytes at most. The rest waits for
 * the next call, for as long as it is kept. */
void slow_log_take_news(struct slow_log *log, struct buffer *out);
/* False: malformed. */
bool slow_log_hear(struct slow_log *log, uint32_t node, struct slice news);
