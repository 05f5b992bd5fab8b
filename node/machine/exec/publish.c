/* PUBLISH. The log orders the messages and the change feed delivers them. No row is written. */
#include "node/machine/exec/apply.h"

enum error_code apply_publish(const struct batch_context *batch, const struct command *command,
                              struct result *result, struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    uint64_t receivers = apply_next_number(&args);
    struct slice channel_and_message = args.rest;
    /* Gateways check this too, but a script's effects come from an untrusted process. */
    if (machine_channel_is_reserved(command_next_arg(&args))) {
        result_set_error(result, ERROR_INVALID, "the channel is reserved");
        return ERROR_NONE;
    }
    struct project *project = apply_project(batch, command, result);
    if (project != NULL) {
        machine_event_record(batch->machine->events, project,
                             command->kind == COMMAND_SPUBLISH ? MACHINE_EVENT_SHARDED_MESSAGE
                                                               : MACHINE_EVENT_MESSAGE,
                             channel_and_message);
        result->kind = RESULT_INTEGER;
        result->integer = (int64_t)receivers;
    }
    return ERROR_NONE;
}
