/* Records what has succeeded. Every command must do so in each form that the table allows, and so
 * must every operation, unless a list gives the reason. Each kind of limit must also refuse a
 * request, and each situation must occur. */
#pragma once

#include "node/machine/codec/command.h"
#include "tests/generator/generator.h"

enum situation {
    SITUATION_EVENT_GAP,
    SITUATION_EVENTS_LOST,
    SITUATION_CURRENT_SNAPSHOT,
    SITUATION_OUTDATED_SNAPSHOT,
    SITUATION_TURN_ENDED,
    SITUATIONS
};

const char *operation_name(enum command_kind kind);
void coverage_note_success(const struct verb *verb, enum request_form form);
void coverage_note_operation(const struct command *command, const struct result *result);
void coverage_note_situation(enum situation situation);
/* Replaces the text with one line for each gap. */
void coverage_list_gaps(struct buffer *text);
