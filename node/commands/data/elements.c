/* Parses ELEMENTS. */
#include "node/commands/handlers.h"

void verb_elements(struct call *call) {
    struct slice cursor = {0};
    int64_t count = 100;
    if (args_key(call, call->argv[1]) &&
        args_options(call, 2, NULL,
                     OPTIONS({"FROM", .text = &cursor},
                             {"COUNT", .integer = &count, .parse = args_scan_count}))) {
        const struct slice args[] = {call->argv[1], cursor, SLICE_U64((uint64_t)count)};
        call_submit(call, &(struct command){.kind = COMMAND_ELEMENTS}, args, COUNT(args));
    }
}
