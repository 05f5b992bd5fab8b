/* Parses the pops and moves, for both their blocking and non-blocking forms. A function that
 * returns false has already replied with an error. */
#pragma once

#include "node/sessions/call.h"

/* An LMPOP or ZMPOP operation. */
struct pop {
    struct command command;
    uint64_t count;
    const struct slice *keys;
    unsigned n_keys;
};

/* Parses "numkeys key ... side [COUNT count]" from argv[at] on. */
bool pops_parse_many(struct call *call, unsigned at, enum command_kind kind, struct pop *pop);
/* Parses "source destination side side" into an LMOVE, whose arguments are argv[1] and argv[2]. */
bool pops_parse_move(struct call *call, struct command *command);
