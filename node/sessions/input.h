/* A session's input, and the command that it executes next. */
#pragma once

#include "protocol/resp.h"

struct verb;

struct session_input {
    struct resp_parser *parser;
    bool has_ended;
    size_t memory;      /* see session_memory_set_input() */
    size_t reclaimable; /* its part of host->reclaimable_input */
};

struct pending_command {
    bool exists;
    struct resp_command command; /* parsed but not yet executed; valid if `exists` */
    const struct verb *verb;
    const struct verb *leaf_verb; /* the subcommand, or else `verb` */
    uint64_t parsed_us;           /* when the pending command was parsed */

    /* See level_wait.h. */
    unsigned awaited_level;     /* of the pending command, or 0 */
    uint64_t level_deadline_ms; /* shared by the commands of a pipeline; 0 before the first wait */

    /* See pubsub/drain.h. */
    bool is_draining;
    bool has_drained; /* The pending command was admitted, and has finished its wait. */

    /* See standalone.h. */
    uint64_t settings_deadline_ms; /* 0 unless the pending command is waiting */
    bool has_awaited_settings;     /* for the pending command */
};
