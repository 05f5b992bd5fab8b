/* Counts the work of one job, and tells its worker at regular intervals that it is still running.
 *
 * The unit is a microsecond on a slow processor, estimated from rows and bytes. The count depends
 * on the replica's files, so it may affect scheduling but never the result of a command. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct work_meter {
    uint64_t total_us;
    uint64_t yielded_us; /* `total_us` at the last yield */
    uint64_t slice_us;
    /* Called after each slice, in the middle of a command, so it must not use the same shard. May
     * be NULL. */
    void (*yield)(void *data);
    void *data;
};

/* Accepts NULL. The caller must not hold a mutex. */
static inline void work_meter_add(struct work_meter *meter, uint64_t us) {
    if (meter == NULL) {
        return;
    }
    meter->total_us += us;
    if (meter->yield != NULL && meter->total_us - meter->yielded_us >= meter->slice_us) {
        meter->yielded_us = meter->total_us;
        meter->yield(meter->data);
    }
}

/* Brings the next yield closer, for work that is added to the total later. */
static inline void work_meter_note_progress(struct work_meter *meter, uint64_t us) {
    meter->yielded_us -= us; /* This may wrap around, but only the difference is used. */
    work_meter_add(meter, 0);
}
