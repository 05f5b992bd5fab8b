#include "tests/unit/node/machine/generated/contention.h"

#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/node/machine/machine_fixture.h"

static struct machine_work contended;

static void acquire_slot(struct machine_work *work) {
    assert_false(work->has_value_slot);
    work->has_value_slot = true;
}

static void return_slot(struct machine_work *work) {
    assert_true(work->has_value_slot);
    work->has_value_slot = false;
}

static bool is_slot_awaited(const struct machine_work *work) {
    const struct machine *machine = work->permit_data;
    if (machine->keyspace.loaded != NULL) {
        coverage_note_situation(SITUATION_TURN_ENDED);
    }
    return true;
}

void contention_begin(struct machine *machine) {
    contended = (struct machine_work){.acquire_value_slot = acquire_slot,
                                      .return_value_slot = return_slot,
                                      .is_value_slot_awaited = is_slot_awaited,
                                      .permit_data = machine};
    machine_count_work(machine, &contended);
}

void contention_end(struct machine *machine) {
    machine_count_work(machine, NULL);
    mem_free(contended.extra);
}
