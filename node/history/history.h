/* The recent history of all nodes: time series of metrics, and events (marks). Each node builds it
 * from the reports that all nodes send every second, so a failed node's history remains available.
 *
 * Metrics are stored in three ring buffers: at ten-second resolution for two hours, one minute for
 * a day, and ten minutes for a week. The layout is the same in memory and on disk. Each record has
 * its own checksum, so a missing, torn or corrupt record only leaves a gap.
 *
 *   file    the marks, then LIMIT_NODES node sections; unwritten bytes are zero
 *   mark    u32 CRC-32C, u32 its number, u64 time in ms, u64 value, u32 node, u8 kind, u8 size,
 *           2 unused, text; at number % HISTORY_MARKS
 *   node    u32 CRC-32C, u32 id, the node's last known state (struct seen), then the three rings
 *   record  u32 CRC-32C, u32 Unix time in s, the metrics as f32 (NaN if unknown);
 *           at time / step % count
 *
 * Each checksum includes the file offset, so a misplaced record is invalid. This module does no
 * I/O. Event loop only. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

enum {
    HISTORY_METRICS = 14, /* metric slots per record */
    HISTORY_RECORD_SIZE = 8 + 4 * HISTORY_METRICS,
    HISTORY_RINGS = 3,
    HISTORY_RECORDS = 720 + 1500 + 1100, /* records in all three rings */
    HISTORY_NODE_SIZE = HISTORY_RECORD_SIZE * (1 + HISTORY_RECORDS),
    HISTORY_MARKS = 512,
    HISTORY_MARK_SIZE = 128,
    HISTORY_FILE_SIZE = HISTORY_MARKS * HISTORY_MARK_SIZE + LIMIT_NODES * HISTORY_NODE_SIZE,
    HISTORY_POINTS_MAX = 720 /* maximum points per metric in a reply */
};

struct history;

struct history_time {
    uint64_t now_ms;  /* monotonic */
    uint64_t wall_ms; /* since the Unix epoch */
};

/* `self` is this node's ID. */
struct history *history_open(uint64_t self);
void history_close(struct history *history);

/* Records a node's report, which has the format of CLUSTER HEALTH. */
void history_record_report(struct history *history, uint64_t node, struct slice report,
                           struct history_time time);
/* Marks nodes that have stopped reporting as down. Call it about once per second. */
void history_tick(struct history *history, struct history_time time);
/* Returns the highest feature level that this node has reported, in any run, or 0. */
unsigned history_level(const struct history *history);

/* Appends the unsaved ranges of the file, each as u64 offset, u32 size and data. */
void history_take_changes(struct history *history, struct buffer *out);
/* Marks the whole history as unsaved, so that the file is rewritten. */
void history_set_unsaved(struct history *history);
/* Loads the valid records of a history file of any length. */
void history_load(struct history *history, struct slice file);

struct history_query {
    uint64_t node;    /* 0 selects all nodes */
    uint64_t from_ms; /* since the Unix epoch */
    uint64_t to_ms;
    uint64_t step_ms; /* minimum interval; 0 selects the finest available */
};
/* Appends the RESP reply of CLUSTER HISTORY (docs/commands.md). `wall_ms` is the current time. */
void history_write(const struct history *history, const struct history_query *question,
                   uint64_t wall_ms, struct buffer *out, int version);
