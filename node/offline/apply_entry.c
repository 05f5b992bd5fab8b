#include "node/offline/apply_entry.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "node/process/crash.h"

struct progress {
    unsigned shard;
    struct machine_work work;
    const struct operation_listener *listener;
};

static void report_discard(unsigned shard, struct bad_entry discarded, const char *project) {
    fprintf(stderr,
            "invoke-kvd: warning: shard %u: discarded the %s operation %u of entry %" PRIu64
            " (project '%s')\n",
            shard, bad_entry_cause_name(discarded.cause), discarded.operation, discarded.index,
            project);
}

static void report_crash(void *data) {
    const struct progress *progress = data;
    const uint64_t position[] = {progress->shard, progress->work.index, progress->work.operation};
    if (progress->work.operation != 0) {
        crash_print_numbers("invoke-kvd: crashed while applying an operation; to leave it out, "
                            "pass --discard ",
                            position, sizeof position / sizeof position[0]);
    }
}

static void pass_result(void *data, uint64_t index, struct gateway_request_id request_id,
                        struct result *result) {
    const struct progress *progress = data;
    (void)index;
    (void)request_id;
    progress->listener->on_result(progress->listener->data, progress->work.operation, result);
}

enum error_code offline_apply_entry(struct machine *machine, unsigned shard,
                                    const struct machine_entry *entry,
                                    const struct discard_list *discards,
                                    const struct operation_listener *listener,
                                    struct error *error) {
    struct progress progress = {.shard = shard, .listener = listener};
    struct crash_observer observer = {.on_crash = report_crash, .data = &progress};
    struct machine_entry kept = *entry;
    struct payload *filtered =
        entry->kind == MACHINE_COMMANDS
            ? bad_entry_discard(shard, entry->index, entry->payload, discards, report_discard)
            : NULL;
    if (filtered != NULL) {
        kept.payload = payload_slice(filtered);
    }
    machine_count_work(machine, &progress.work);
    crash_set_observer(&observer);
    enum error_code code =
        machine_apply(machine, &kept, 1, listener != NULL ? pass_result : NULL, &progress, error);
    crash_set_observer(NULL);
    machine_count_work(machine, NULL);
    mem_free(progress.work.extra);
    payload_unref(filtered);
    return code;
}
