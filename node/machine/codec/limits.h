/* The format of PROJECT_SET_LIMITS and PROJECT_LIMITS, which list three settings by position. */
#pragma once

#include "protocol/project_settings.h"

enum { LIMITS_COUNT = 3, LIMITS_VALUE_MAX = 1000000, SETTING_UNCHANGED = -2 };
enum project_state { PROJECT_ACTIVE, PROJECT_READ_ONLY, PROJECT_SUSPENDED };

static inline const struct project_setting *limit_at(unsigned position) {
    return &project_settings[PROJECT_SETTING_RATE + position];
}

/* Returns the record in the result of PROJECT_LIMITS, from any release. The caller frees it. */
static inline struct buffer limits_decode(struct slice result) {
    struct reader numbers = reader_make(result);
    struct buffer changes = {0}, record = {0};
    for (unsigned i = 0; i < LIMITS_COUNT; i++) {
        setting_add_change(limit_at(i), &changes, 0, (int64_t)reader_u64(&numbers));
    }
    buffer_append_slice(&record, numbers.rest);
    settings_merge(&record, buffer_slice(&changes));
    buffer_free(&changes);
    return record;
}
