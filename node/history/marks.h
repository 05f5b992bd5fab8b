/* What happened to the nodes, as marks in their history: found by comparing what a node tells with
 * what it told before. Pure. */
#pragma once

#include "protocol/node_info.h"

/* The numbers stand in files. */
enum mark_kind {
    MARK_NONE = 0,
    MARK_STARTED = 1, /* its process; text: its version */
    MARK_DOWN = 2,    /* nothing is heard of it */
    MARK_UP = 3,
    MARK_LEADS =
        4, /* value: a bit for each shard that it leads from now on; of many, text: their number */
    MARK_DISK_FULL = 5,
    MARK_DISK_HAS_ROOM = 6,
    MARK_BACKUP_FAILED = 7, /* text: the host, and why */
    MARK_ARCHIVE_FAILED = 8,
    MARK_LEVEL = 9 /* value: the feature level that is used from now on */
};
enum { MARK_KINDS = 10, MARK_TEXT = 96 };
const char *mark_name(enum mark_kind kind);

struct mark {
    uint64_t at_ms;
    uint64_t node;
    enum mark_kind kind;
    uint64_t value;
    char text[MARK_TEXT + 1];
};

/* What was last known of a node. */
struct seen {
    uint64_t leads;     /* a bit for each shard; of many, their number */
    uint32_t started_s; /* Unix time; 0: it was never heard */
    uint32_t level;
    bool is_down;
    bool is_disk_full;
    unsigned n_troubles; /* of backups; not kept in the file */
    uint32_t troubles[INFO_TROUBLES];
};

/* The number of shards that the node leads. */
unsigned marks_count_leads(const struct node_info *info);

typedef void (*marks_tell)(void *data, const struct mark *mark);
/* Calls `tell` for each thing that is new, and brings *seen up to date. `is_self`: it is the node
 * that keeps the history, and so tells also of what is the same for all. */
void marks_compare(struct seen *seen, const struct node_info *info, bool is_self, uint64_t wall_ms,
                   marks_tell tell, void *data);
