/* Iterates over the keys of a project in sorted order. */
#include "base/threshold.h"
#include "node/machine/machine_internal.h"

/* The unit of work is one key. */
enum { PIPELINE_STEP_WORK = 8192, SEEK_WORK = 128, PAGE_TOMBSTONES = 65536 };

static struct row_place place_of(const struct project *project, struct slice key) {
    return (struct row_place){.project = project->id, .epoch = project->epoch, .key = key};
}

static struct row_place end_of(const struct project *project, struct slice end) {
    struct row_place place = place_of(project, end);
    place.epoch += end.size == 0;
    return place;
}

void key_prefix_end(struct slice prefix, struct buffer *end) {
    buffer_assign(end, prefix);
    while (end->size > 0 && end->data[end->size - 1] == UINT8_MAX) {
        end->size--;
    }
    if (end->size > 0) {
        end->data[end->size - 1]++;
    }
}

void machine_allow_pauses(struct machine *machine, bool is_allowed) {
    machine->walks =
        (struct walk_step){.may_pause = is_allowed, .work_limit = THRESHOLD(PIPELINE_STEP_WORK)};
    lsm_allow_pauses(machine->lsm, is_allowed);
    if (is_allowed) {
        listings_age(machine);
    }
}

/* Every step retries all paused reads. With a fixed limit, the retries would take quadratic time.
 */
void machine_expect_reads(struct machine *machine, unsigned n_reads) {
    enum { PIPELINE_READS = 128 };
    if (n_reads > PIPELINE_READS) {
        machine->walks.work_limit = machine->walks.work_limit * n_reads / PIPELINE_READS;
    }
}

bool machine_read_has_paused(const struct machine *machine) {
    return machine->walks.has_paused;
}

/* Each command limits its own keys, but a step can have a thousand commands. Once the step has done
 * enough, only the first command of each project may still begin. */
enum error_code key_walk_admit(struct machine *machine, const struct project *project,
                               unsigned work, struct error *error) {
    struct walk_step *step = &machine->walks;
    uint64_t bit = UINT64_C(1) << project->id % 64;
    if (step->may_pause && !step->is_admitted && (step->projects & bit) != 0 &&
        step->work >= step->work_limit) {
        return error_set(error, ERROR_BUSY, "the key scan was paused to let other requests run");
    }
    if (!step->is_admitted) {
        step->work_before = step->work;
        step->skipped_before = lsm_tombstones_skipped(machine->lsm);
    }
    step->is_admitted = true;
    step->projects |= bit;
    step->work += work;
    return ERROR_NONE;
}

void key_walk_begin(struct key_walk *walk, struct machine *machine, const struct project *project,
                    struct slice from, struct slice end) {
    machine->walks.work += SEEK_WORK;
    *walk = (struct key_walk){
        .machine = machine,
        .project = project,
        .walk = lsm_iterator_range(machine->lsm, place_of(project, from), end_of(project, end))};
}

enum error_code key_walk_next(struct key_walk *walk, struct slice *key, bool *found,
                              struct error *error) {
    struct row_place place;
    struct row row;
    machine_note_work(walk->machine, REPLAY_LOOK_US, 0);
    *found = false;
    enum error_code code = key_walk_admit(walk->machine, walk->project, 1, error);
    uint64_t skipped = lsm_tombstones_skipped(walk->machine->lsm);
    code = code == ERROR_NONE ? lsm_iterator_next(walk->walk, found, &place, &row, error) : code;
    walk->machine->walks.work += lsm_tombstones_skipped(walk->machine->lsm) - skipped;
    if (*found) {
        *key = place.key;
        walk->expires_at_ms = row.expires_at_ms;
    }
    return code;
}

bool key_walk_should_stop(const struct machine *machine) {
    const struct walk_step *step = &machine->walks;
    return step->may_pause &&
           lsm_tombstones_skipped(machine->lsm) - step->skipped_before >= PAGE_TOMBSTONES;
}

void key_walk_end(struct key_walk *walk) {
    lsm_iterator_end(walk->walk);
}

enum error_code key_walk_last(struct machine *machine, const struct project *project,
                              struct slice from, struct slice end, struct buffer *out,
                              uint64_t *expires_at_ms, struct error *error) {
    struct row_place place;
    struct row row;
    bool found = false;
    struct lsm_iterator *walk =
        lsm_iterator_range(machine->lsm, end_of(project, end), place_of(project, from));
    enum error_code code = key_walk_admit(machine, project, SEEK_WORK, error);
    code = code == ERROR_NONE ? lsm_iterator_previous(walk, &found, &place, &row, error) : code;
    out->size = 0;
    if (found) {
        buffer_append_slice(out, place.key);
        *expires_at_ms = row.expires_at_ms;
    }
    lsm_iterator_end(walk);
    return code;
}
