/* The keys of a project in their order. */
#include "node/machine/machine_internal.h"

static struct row_place place_of(const struct project *project, struct slice key) {
    return (struct row_place){.project = project->id, .epoch = project->epoch, .key = key};
}

static bool is_within(const struct project *project, struct row_place place) {
    return place.project == project->id && place.epoch == project->epoch;
}

void key_walk_begin(struct key_walk *walk, struct machine *machine, const struct project *project,
                    struct slice from) {
    *walk = (struct key_walk){.machine = machine,
                              .project = project,
                              .walk = rows_walk_begin(machine->rows, place_of(project, from))};
}

enum error_code key_walk_next(struct key_walk *walk, struct slice *key, bool *found,
                              struct error *error) {
    struct row_place place;
    struct row row;
    machine_note_work(walk->machine, REPLAY_LOOK_US, 0);
    enum error_code code = rows_walk_next(walk->walk, found, &place, &row, error);
    *found = *found && is_within(walk->project, place);
    if (*found) {
        *key = place.key;
        walk->expires_at_ms = row.expires_at_ms;
    }
    return code;
}

void key_walk_end(struct key_walk *walk) {
    rows_walk_end(walk->walk);
}

enum error_code key_walk_last(struct machine *machine, const struct project *project,
                              struct slice end, struct buffer *out, uint64_t *expires_at_ms,
                              struct error *error) {
    struct row_place place = place_of(project, end);
    struct row row;
    bool found = false;
    place.epoch += end.size == 0; /* behind all keys of the project's epoch */
    struct rows_walk *walk = rows_walk_begin(machine->rows, place);
    enum error_code code = rows_walk_previous(walk, &found, &place, &row, error);
    out->size = 0;
    if (found && is_within(project, place)) {
        buffer_append_slice(out, place.key);
        *expires_at_ms = row.expires_at_ms;
    }
    rows_walk_end(walk);
    return code;
}
