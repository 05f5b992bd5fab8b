/* Runs the checks of machine_check() on an open shard, in bounded steps: first each file, and then
 * the metadata and a recount of one flushed state. Both functions may run on any thread,
 * concurrently with other calls on the machine. */
#pragma once

#include "node/machine/machine.h"

enum scrub_phase {
    SCRUB_START,
    SCRUB_FILES, /* Files that are created during this phase are left out. */
    SCRUB_PIN,   /* The next step needs the result of machine_export_begin(). */
    /* The recount keeps files that compaction replaces, so the caller must finish this phase. */
    SCRUB_RECOUNT,
    SCRUB_DONE
};

/* A zero-initialized cursor starts a pass. */
struct scrub_cursor {
    enum scrub_phase phase;
    bool is_urgent; /* Set by the caller to finish the recount in one step. */
    uint64_t file;
    uint64_t last_file;
    uint64_t offset;
    uint64_t step_bytes; /* read by the latest step */
};

/* Returns ERROR_CORRUPT for a corrupt, unreadable or missing file. Any error ends the pass.
 * `export` is used only in SCRUB_PIN, and the caller still has to end it. */
enum error_code machine_scrub(struct machine *machine, struct scrub_cursor *cursor,
                              struct machine_export *export, struct error *error);

/* Whether every read verifies its data, so that a corrupt file cannot cause a wrong result. */
bool machine_verifies_reads(struct machine *machine);
