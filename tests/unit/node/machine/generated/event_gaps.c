#include "tests/unit/node/machine/generated/event_gaps.h"

#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/test.h"

static bool next_change(struct slice events, struct machine_event_cursor *cursor,
                        struct machine_event *event) {
    while (machine_event_next(events, cursor, event)) {
        if (event->kind != MACHINE_EVENT_UNKNOWN) {
            return true;
        }
    }
    return false;
}

static bool has_gap(struct slice events, struct slice project) {
    struct machine_event_cursor cursor = {0};
    for (struct machine_event event; machine_event_next(events, &cursor, &event);) {
        if (event.kind == MACHINE_EVENT_UNKNOWN && slice_equal(event.project, project)) {
            return true;
        }
    }
    return false;
}

static bool are_equal(const struct machine_event *a, const struct machine_event *b) {
    return a->index == b->index && a->kind == b->kind && a->database == b->database &&
           a->muted == b->muted && slice_equal(a->project, b->project) &&
           slice_equal(a->key, b->key);
}

void event_gaps_check(const struct machine_events *limited, struct slice all) {
    const struct slice kept = buffer_slice(&limited->bytes);
    assert_true(kept.size <= (limited->lost ? 0 : limited->limit_bytes));
    if (limited->lost) {
        coverage_note_situation(SITUATION_EVENTS_LOST);
        return;
    }
    struct machine_event_cursor in_all = {0}, in_kept = {0};
    struct machine_event next;
    bool has_next = next_change(kept, &in_kept, &next);
    for (struct machine_event event; next_change(all, &in_all, &event);) {
        if (has_next && are_equal(&event, &next)) {
            has_next = next_change(kept, &in_kept, &next);
        } else {
            assert_true(has_gap(kept, event.project));
            coverage_note_situation(SITUATION_EVENT_GAP);
        }
    }
    assert_false(has_next);
}
