/* What a request can wait for. The slow log, the metrics and docs/diagnosis.md use this table. */
#pragma once

#include <stdint.h>

enum wait_reason {
    WAIT_NONE,
#define WAIT_REASON(id, ...) WAIT_##id,
#include "protocol/wait_reasons.def"
    WAIT_REASONS
};

/* Returns an empty string for WAIT_NONE, and for the reasons of a later release. */
static inline const char *wait_reason_name(unsigned reason) {
    static const char *const names[] = {
        "",
#define WAIT_REASON(id, name, ...) name,
#include "protocol/wait_reasons.def"
    };
    return names[reason < WAIT_REASONS ? reason : WAIT_NONE];
}

/* Finds the reason that accounts for more than half of a request's time, if there is one, with the
 * majority vote of Boyer and Moore. Otherwise it finds one of the later reasons. */
struct main_wait {
    uint8_t reason;
    uint32_t margin_ms;
};

static inline void main_wait_add(struct main_wait *wait, enum wait_reason reason, uint32_t ms) {
    if (reason == wait->reason) {
        wait->margin_ms += ms;
    } else if (ms <= wait->margin_ms) {
        wait->margin_ms -= ms;
    } else {
        *wait = (struct main_wait){(uint8_t)reason, ms - wait->margin_ms};
    }
}
