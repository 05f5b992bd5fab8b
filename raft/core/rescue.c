#include "raft/core/rescue.h"

#include <stddef.h>

bool rescue_log_continues(const struct log *log, unsigned number, uint64_t applied_index,
                          uint64_t applied_term) {
    uint64_t term = 0;
    enum log_entry_kind kind;
    struct log_group_state state = log_state(log, number);
    if (log_lookup(log, number, applied_index, &term, &kind)) {
        return applied_index == 0 || term == applied_term;
    }
    /* Nothing was applied, or the log was truncated exactly at the applied index. */
    return applied_index == 0 || (state.first == applied_index + 1 && state.base_term == 0);
}

void rescue_reconcile(struct log *log, unsigned group, uint64_t applied_index,
                      uint64_t applied_term) {
    if (applied_index == 0) {
        return;
    }
    struct log_group_state state = log_state(log, group);
    if (state.term < applied_term) {
        log_set_vote(log, group, applied_term, 0, NULL);
    }
    if (!rescue_log_continues(log, group, applied_index, applied_term)) {
        log_reset(log, group, applied_index, applied_term, NULL);
    }
}
