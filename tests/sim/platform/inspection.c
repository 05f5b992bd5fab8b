/* The file reads of the recount after an entry take no simulated time and trigger no faults. The
 * recount therefore does not change a run, and the event loop can perform it too. */
#include "node/machine/persist/entry_check.h"
#include "tests/sim/platform/kernel.h"

void __real_entry_check_run(struct executor *executor, bool may_block);
void __wrap_entry_check_run(struct executor *executor, bool may_block);

void __wrap_entry_check_run(struct executor *executor, bool may_block) {
    struct process *process = process_current();
    (void)may_block;
    ASSERT(process != NULL);
    process->is_inspecting = true;
    __real_entry_check_run(executor, true);
    process->is_inspecting = false;
}
