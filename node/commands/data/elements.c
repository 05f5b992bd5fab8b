/* Parses ELEMENTS. */
#include "node/commands/handlers.h"

void verb_elements(struct call *call) {
    struct slice cursor = {0};
    struct slice text = {0};
    int64_t count = 100;
    unsigned flags = 0;
    if (!args_key(call, call->argv[1]) ||
        !args_options(call, 2, &flags,
                      OPTIONS({"FROM", .text = &cursor},
                              {"COUNT", .integer = &count, .parse = args_scan_count},
                              {"CONTAINS", .text = &text},
                              {"REVERSE", .flag = COMMAND_FLAG_REVERSE})) ||
        !args_pattern(call, text)) {
        return;
    }
    bool is_search = flags != 0 || text.size > 0;
    const struct slice args[] = {call->argv[1], cursor, SLICE_U64((uint64_t)count), text};
    struct command command = {.kind = is_search ? COMMAND_ELEMENTS_SEARCH : COMMAND_ELEMENTS,
                              .flags = (uint8_t)flags};
    call_submit(call, &command, args, is_search ? 4 : 3);
}
