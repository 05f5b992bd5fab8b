/* Parses the HyperLogLog writes. Their lists may be empty, unlike those of an operation. */
#include "base/mem.h"
#include "node/commands/handlers.h"

void verb_pfadd(struct call *call) {
    const struct command command = {.kind = call->argc > 2 ? COMMAND_PFADD : COMMAND_PFCREATE};
    call_submit_words(call, &command, call->argv + 1, call->argc - 1);
}

void verb_pfmerge(struct call *call) {
    struct slice *words = args_prepend(call->argv[1], call->argv + 1, call->argc - 1);
    call_submit_words(call, &(struct command){.kind = COMMAND_PFMERGE}, words, call->argc);
    mem_free(words);
}
