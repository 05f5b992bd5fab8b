/* No report of a peer may produce a budget that a log entry cannot record. */
#include "base/assert.h"
#include "base/mem.h"
#include "node/cluster/state/budgets.h"
#include "node/machine/codec/command.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const struct config config = {.data_dir = "/nonexistent",
                                         .node_id = 1,
                                         .n_nodes = 3,
                                         .nodes = {{.id = 1}, {.id = 2}, {.id = 3}}};
    struct budgets *budgets = budgets_open(&config);
    for (uint32_t node = 1; node <= 4 && size > 0; node++) {
        budgets_on_peer_report(budgets, node, slice_make(data, size));
        uint64_t bytes = budgets_lowest_bytes(budgets);
        ASSERT(bytes > 0 && bytes % COMMAND_BUDGET_UNIT == 0);
        ASSERT(bytes <= config_budget_bytes(&config));
    }
    mem_free(budgets);
    return 0;
}
