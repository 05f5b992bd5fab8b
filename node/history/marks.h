/* Detects events (marks) for the history by comparing each node's report with its previous
 * state. */
#pragma once

#include "protocol/health/node_info.h"

/* These values are stored in the history file. */
enum mark_kind {
    MARK_NONE = 0,
    MARK_STARTED = 1, /* the process started; `text` is its version */
    MARK_DOWN = 2,    /* the node stopped reporting */
    MARK_UP = 3,
    MARK_BECAME_LEADER =
        /* `value` is a bitmap of newly led shards. Above LIMIT_FEW_SHARDS, `text` has the number of
         * led shards instead. */
    4,
    MARK_DISK_FULL = 5,
    MARK_DISK_HAS_SPACE = 6,
    MARK_BACKUP_FAILED = 7, /* `text` has the host and the reason */
    MARK_ARCHIVE_FAILED = 8,
    MARK_LEVEL = 9, /* `value` is the new feature level */
    MARK_QUARANTINED = 10,
    MARK_REBUILT = 11
};
enum { MARK_KINDS = 12, MARK_TEXT_MAX = 96 };
const char *mark_name(enum mark_kind kind);

struct mark {
    uint64_t at_ms;
    uint64_t node;
    enum mark_kind kind;
    uint64_t value;
    char text[MARK_TEXT_MAX + 1];
};

/* The last known state of a node. */
struct seen {
    uint64_t leads;     /* bitmap of led shards, or their count above LIMIT_FEW_SHARDS */
    uint32_t started_s; /* Unix time, or 0 before the first report */
    uint32_t level;
    uint64_t quarantined_at_ms;
    uint64_t rebuilt_at_ms;
    bool is_down;
    bool is_disk_full;
    unsigned n_backup_failures; /* known backup failures; not persisted */
    uint32_t backup_failures[INFO_BACKUP_FAILURES];
};

/* The number of shards that the node leads. */
unsigned marks_count_leads(const struct node_info *info);

typedef void (*marks_emit_fn)(void *data, const struct mark *mark);
/* Calls `emit` for each new event and updates *seen. Cluster-wide events are reported only if
 * `is_self` is set, so that they appear once. */
void marks_detect_events(struct seen *seen, const struct node_info *info, bool is_self,
                         uint64_t wall_ms, marks_emit_fn emit, void *data);
