#include "tests/sim/checks/results.h"

#include <inttypes.h>

#include "node/lsm/row/digest.h"
#include "node/process/release.h"
#include "node/router/router_internal.h"
#include "tests/sim/checks/read_order.h"
#include "tests/sim/cluster.h"

/* A write replaces the one that is in its slot, so only recent writes are compared. */
enum { SLOTS = 1 << 17 };

static struct write_facts {
    uint64_t id;
    uint64_t index; /* of the entry that has executed the write, or 0 */
    uint64_t result_hash;
    bool has_succeeded;
    bool is_reported_as_failed;
} writes[SLOTS];

static uint64_t generation;
uint64_t results_leader_apply_us;

void results_forget(void) {
    generation++;
}

static struct write_facts *facts_of(struct gateway_request_id request, unsigned shard) {
    uint64_t gateway = digest_mix(request.boot + request.node) + generation;
    uint64_t id = digest_mix(gateway * SIM_SHARDS + shard) + request.sequence;
    struct write_facts *facts = &writes[id % SLOTS];
    if (facts->id != id) {
        *facts = (struct write_facts){.id = id};
    }
    return facts;
}

static void check_report(const struct write_facts *facts, struct gateway_request_id request) {
    if (facts->has_succeeded && facts->is_reported_as_failed) {
        sim_fail("EFFECT node %u reports that write %" PRIu64 " had no effect, but entry %" PRIu64
                 " executes it",
                 request.node, request.sequence, facts->index);
    }
}

static void note_result(unsigned shard, uint64_t index, struct gateway_request_id request,
                        const struct result *result) {
    struct write_facts *facts = facts_of(request, shard);
    uint64_t hash = digest_bytes(digest_mix((uint64_t)result->integer) + result->kind,
                                 buffer_slice(&result->data));
    if (facts->index != 0 && facts->index != index) {
        sim_fail("TWICE shard %u: entries %" PRIu64 " and %" PRIu64 " both execute write %" PRIu64
                 " of node %u",
                 shard, facts->index, index, request.sequence, request.node);
    }
    if (facts->index != 0 && facts->result_hash != hash) {
        sim_fail("RESULT shard %u: write %" PRIu64 " of node %u in entry %" PRIu64
                 " has another result on node %u",
                 shard, request.sequence, request.node, index, process_current()->host->number);
    }
    facts->index = index;
    facts->result_hash = hash;
    facts->has_succeeded = result->kind != RESULT_ERROR;
    check_report(facts, request);
}

struct receiver {
    machine_result_cb on_result;
    struct job *job;
};

/* A script runs again after a conflict, and a fence has no effect. */
static void observe_result(void *data, uint64_t index, struct gateway_request_id request,
                           struct result *result) {
    const struct receiver *receiver = data;
    if (request.node != 0 && (request.sequence & ROUTER_FENCE_BIT) == 0 &&
        result->kind != RESULT_SCRIPT_CONFLICT && process_current()->node != NULL) {
        note_result(receiver->job->shard, index, request, result);
    }
    receiver->on_result(receiver->job, index, request, result);
}

/* A simulated old release runs the current code, so it would decode what a real one cannot. */
static void check_levels(const struct machine_entry *entry) {
    struct command_batch batch;
    struct error error;
    if (entry->kind != MACHINE_COMMANDS ||
        command_batch_decode(entry->payload, &batch, &error) != ERROR_NONE) {
        return;
    }
    for (unsigned i = 0; i < batch.count; i++) {
        unsigned level = command_level(command_batch_next_bytes(&batch));
        if (level > release_level()) {
            sim_fail("LEVEL entry %" PRIu64 " needs feature level %u, but a node of level %u has "
                     "applied it",
                     entry->index, level, release_level());
        }
    }
}

__typeof__(machine_apply_until_full) __real_machine_apply_until_full,
    __wrap_machine_apply_until_full;

enum error_code __wrap_machine_apply_until_full(struct machine *machine,
                                                const struct machine_entry *entries, unsigned n,
                                                machine_result_cb on_result, void *data,
                                                struct error *error) {
    struct receiver receiver = {on_result, data};
    enum error_code code =
        __real_machine_apply_until_full(machine, entries, n, observe_result, &receiver, error);
    for (unsigned i = 0; i < n && entries[i].index <= machine_applied_index(machine); i++) {
        check_levels(&entries[i]);
    }
    results_leader_apply_us +=
        receiver.job->reply_term != 0 ? receiver.job->work.meter.total_us : 0;
    return code;
}

static void note_failure(const struct router *router, const struct op *op, enum error_code code) {
    if (op->is_write && op->routing.sequence != 0 && code != ERROR_UNCERTAIN) {
        const struct gateway_request_id request = {(uint32_t)router->options.self,
                                                   router->options.boot, op->routing.sequence};
        struct write_facts *facts = facts_of(request, op->shard);
        facts->is_reported_as_failed = true;
        check_report(facts, request);
    }
}

__typeof__(router_fail) __real_router_fail, __wrap_router_fail;
__typeof__(router_finish) __real_router_finish, __wrap_router_finish;

void __wrap_router_fail(struct router *router, struct op *op, enum error_code code,
                        const char *text) {
    note_failure(router, op, code);
    __real_router_fail(router, op, code, text);
}

void __wrap_router_finish(struct router *router, struct op *op, struct result *result) {
    if (result->kind == RESULT_ERROR) {
        note_failure(router, op, result->code);
    } else {
        read_order_check(router, op);
    }
    __real_router_finish(router, op, result);
}
