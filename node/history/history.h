/* How the nodes were in the last days: figures by time, and marks for what happened. Each node
 * keeps this of all, out of what they report every second, so that it can tell how one was before
 * it died.
 *
 * Figures stand in rings, one for each step: ten seconds for two hours, a minute for a day, ten
 * minutes for a week. The memory is what the file holds, byte for byte. Every record has a
 * checksum of its own: one that is missing, torn or damaged is a gap and no more.
 *
 *   file    marks, then LIMIT_NODES times a node; bytes that were never written are zero
 *   mark    u32 CRC-32C, u32 its number, u64 time in ms, u64 value, u32 node, u8 kind, u8 size,
 *           2 unused, text; at number % HISTORY_MARKS
 *   node    u32 CRC-32C, u32 id, and what was last known of it (struct seen); then the rings, one
 *           after the other
 *   record  u32 CRC-32C, u32 Unix time in s, the figures as f32, NaN: not known;
 *           at time / step % count
 *
 * A checksum begins with the place in the file, so that nothing counts where it does not belong.
 * Pure. Threads: the loop thread. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

enum {
    HISTORY_FIGURES = 14, /* that a record has room for */
    HISTORY_RECORD = 8 + 4 * HISTORY_FIGURES,
    HISTORY_RINGS = 3,
    HISTORY_RECORDS = 720 + 1500 + 1100, /* of all rings */
    HISTORY_NODE = HISTORY_RECORD * (1 + HISTORY_RECORDS),
    HISTORY_MARKS = 512,
    HISTORY_MARK = 128,
    HISTORY_FILE = HISTORY_MARKS * HISTORY_MARK + LIMIT_NODES * HISTORY_NODE,
    HISTORY_POINTS = 720 /* of one figure in an answer */
};

struct history;

struct history_time {
    uint64_t now_ms;  /* monotonic */
    uint64_t wall_ms; /* since the Unix epoch */
};

/* `self`: the node that keeps it. */
struct history *history_open(uint64_t self);
void history_close(struct history *history);

/* What the node has told of itself: a report as in CLUSTER HEALTH. */
void history_hear(struct history *history, uint64_t node, struct slice report,
                  struct history_time time);
/* About once a second: who has not been heard for long is down. */
void history_tick(struct history *history, struct history_time time);

/* Appends what the file lacks: u64 place, u32 size, and the bytes, for each piece. */
void history_take_changes(struct history *history, struct buffer *out);
/* The file may lack anything: all is to be written again. */
void history_is_unsaved(struct history *history);
/* Takes over what a file had, of any length. */
void history_load(struct history *history, struct slice file);

struct history_question {
    uint64_t node;    /* 0: all */
    uint64_t from_ms; /* since the Unix epoch */
    uint64_t to_ms;
    uint64_t step_ms; /* at least; 0: the shortest */
};
/* Appends the RESP value: see CLUSTER HISTORY in docs/commands.md. `wall_ms`: now. */
void history_write(const struct history *history, const struct history_question *question,
                   uint64_t wall_ms, struct buffer *out, int version);
