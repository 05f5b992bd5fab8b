/* Parses the HyperLogLog writes. Their lists may be empty, unlike those of an operation. */
#include "base/limits.h"
#include "base/mem.h"
#include "node/commands/handlers.h"

void verb_pfadd(struct call *call) {
    const struct command command = {.kind = call->argc > 2 ? COMMAND_PFADD : COMMAND_PFCREATE};
    call_submit_words(call, &command, call->argv + 1, call->argc - 1);
}

void verb_pfmerge(struct call *call) {
    /* One key too many gets the refusal, whereas all of them might not fit in an operation. */
    unsigned n_keys =
        call->argc - 1 > LIMIT_COMBINED_KEYS ? LIMIT_COMBINED_KEYS + 1 : call->argc - 1;
    struct slice *words = args_prepend(call->argv[1], call->argv + 1, n_keys);
    call_submit_words(call, &(struct command){.kind = COMMAND_PFMERGE}, words, 1 + n_keys);
    mem_free(words);
}
