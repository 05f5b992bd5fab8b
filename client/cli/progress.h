/* Reports the progress of a long command on standard error. A terminal shows a bar with the rate
 * and remaining time. Other outputs get a line every few seconds. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "client/cli/cli.h"

enum { PROGRESS_LINE_SIZE = 256 };

struct progress {
    bool is_off;
    bool is_bar;
    const char *verb; /* "exported" */
    const char *noun; /* "key" */
    uint64_t started_ns;
    uint64_t next_ns; /* time of the next report */
};

/* `done` and `total` use the same unit. `total` is 0 if it is unknown. */
struct progress_state {
    uint64_t done;
    uint64_t total;
    uint64_t count; /* number of items, which `noun` names */
    uint64_t bytes;
};

/* `when` is auto, always, never or NULL. Returns 0, or EXIT_USAGE after printing the error. */
int progress_start(struct progress *progress, const struct cli *cli, const char *when,
                   const char *verb, const char *noun);
/* Reports only when a report is due, so frequent calls are cheap. */
void progress_update(struct progress *progress, const struct progress_state *state);
/* Prints the final line, unless the command has `failed`: its error then replaces the bar. */
void progress_end(struct progress *progress, const struct progress_state *state, bool failed);

/* Formats one line without a newline, in at most PROGRESS_LINE_SIZE bytes including the NUL. */
void progress_format(char *line, const struct progress *progress,
                     const struct progress_state *state, uint64_t elapsed_ms);
