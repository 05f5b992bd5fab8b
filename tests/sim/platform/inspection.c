/* The file reads of the recount after an entry take no simulated time and trigger no faults. The
 * recount therefore does not change a run. */
#include "node/machine/persist/entry_check.h"
#include "tests/sim/platform/kernel.h"

void __real_entry_check_run(struct executor *executor);
void __wrap_entry_check_run(struct executor *executor);

void __wrap_entry_check_run(struct executor *executor) {
    struct process *process = process_current();
    ASSERT(process != NULL);
    process->is_inspecting = true;
    __real_entry_check_run(executor);
    process->is_inspecting = false;
}
