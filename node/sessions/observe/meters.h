/* Counts the usage of the projects that are active on this node, and caches their settings.
 *
 * A meter periodically turns its counts into a numbered report, and resends that report until the
 * project's shard confirms it. The shard ignores duplicates. A node saves its reports in a file
 * while they are overdue and when it stops, and sends them after its next start.
 *
 * Event loop only. */
#pragma once

#include "node/machine/codec/usage.h"
#include "node/sessions/host.h"

struct meter {
    struct hash_node node; /* The hash is the project_limits_key(). */
    uint64_t counts[USAGE_WORK + 1];
    uint64_t first_index;   /* the first log index that a counted request saw, or 0 */
    unsigned references;    /* The meter is not freed while this is above 0. */
    bool is_used;           /* since the limits were last read */
    unsigned rate;          /* the project's own limit, or else the node's */
    int32_t connections;    /* the project's own limit, or SETTING_UNSET */
    struct buffer settings; /* the whole record, which is empty until it has been read */
    unsigned n_blocked;     /* clients that wait in a blocking command */
    bool redelivers;        /* The project has `redeliver`, and the cluster has feature level 7. */
    unsigned n_failed_records; /* writes of the kind WORKER_RECORDS_JOB; may wrap around */
    bool is_reading;
    uint64_t read_ms; /* when the latest read of the settings began */

    /* The remaining fields are private. */
    bool is_changed; /* see meters_note_change() */
    bool is_reporting;
    uint16_t slot;
    uint16_t name_size;
    struct list_node link;
    uint64_t visit_ms;
    uint64_t report_ms;
    uint64_t sequence; /* reserved for the report of `counts`, or 0 */
    uint64_t limits_version;
    struct buffer reports; /* unconfirmed operations, oldest first, each with its u32 size */
    uint8_t name[];
};

/* `sender` must be unique to this process. Loads the reports that were saved in `dir`. */
struct meters *meters_open(struct session_host *host, const char *dir, uint64_t sender,
                           uint64_t interval_ms);
/* Call this when a shutdown begins. */
void meters_prepare_close(struct meters *meters);
/* Saves the unconfirmed counts. No operation or offloaded work may be in flight. */
void meters_close(struct meters *meters);
void meters_tick(struct meters *meters, uint64_t now_ms);

/* Returns the project's meter, or NULL if there are too many. Without a reference, it is valid
 * until the next tick. */
struct meter *meters_get(struct meters *meters, struct slice project);
/* Returns the meter with this project_limits_key(), or NULL. */
const struct meter *meters_find(const struct meters *meters, uint64_t key);
/* Counts work that was done at a log index. `meters` may be NULL. */
void meters_add(struct meters *meters, struct slice project, uint64_t index,
                enum usage_metric figure, uint64_t amount);

static inline struct slice meter_project(const struct meter *meter) {
    return slice_make(meter->name, meter->name_size);
}

/* `meter` may be NULL. */
static inline void meter_count_blocked(struct meter *meter, int change) {
    if (meter != NULL) {
        meter->n_blocked += (unsigned)change;
    }
}

/* `meter` may be NULL. */
static inline bool meter_redelivers(const struct meter *meter) {
    return meter != NULL && meter->redelivers;
}

static inline void meter_note_index(struct meter *meter, uint64_t index) {
    if (meter->first_index == 0) {
        meter->first_index = index;
    }
}

static inline void meter_release(struct meter **meter) {
    if (*meter != NULL) {
        (*meter)->references--;
        *meter = NULL;
    }
}

/* Starts to read the project's settings unless the cached ones are known to be current. */
void meters_refresh(struct meters *meters, struct meter *meter);
/* Reads the settings from the leader, because a client has just changed them and this node's
 * replica may lag. `meters` may be NULL. */
void meters_note_change(struct meters *meters, struct slice project);
