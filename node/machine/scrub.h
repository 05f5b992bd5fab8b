/* Verifies the files of an open shard in bounded steps. Both functions may run on any thread,
 * concurrently with other calls on the machine. */
#pragma once

#include "node/machine/machine.h"

/* A zero-initialized cursor starts a pass. Files that are created during a pass are left out. */
struct scrub_cursor {
    bool has_begun;
    bool is_done;
    uint64_t file;
    uint64_t last_file;
    uint64_t offset;
    uint64_t step_bytes; /* read by the latest step */
};

/* Returns ERROR_CORRUPT for a corrupt, unreadable or missing file. After any other error, the step
 * can be repeated. */
enum error_code machine_scrub(struct machine *machine, struct scrub_cursor *cursor,
                              struct error *error);

/* Whether every read verifies its data, so that a corrupt file cannot cause a wrong result. */
bool machine_verifies_reads(struct machine *machine);
