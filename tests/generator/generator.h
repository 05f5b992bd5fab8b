/* Generates one client's random requests from the command table. A new command is included unless
 * generator_exclusion() gives a reason. See docs/testing.md. */
#pragma once

#include "tests/generator/arguments.h"

/* Only projects with this prefix get injected refusals. */
#define GENERATED_PROJECT_PREFIX "generated-"

enum request_form { FORM_ALONE, FORM_IN_MULTI, FORM_IN_SCRIPT, FORM_IN_ONCE, REQUEST_FORMS };

enum { PIPELINE_COMMANDS_MAX = 64 };

struct generator {
    struct arguments arguments;
    char session[ARGUMENT_TEXT_SIZE]; /* for ONCE; empty if none is open */
    uint64_t sequence;
    bool is_sparse;            /* The session skips numbers, and acknowledges its results late. */
    bool has_order;            /* The cluster has confirmed that it supports AFTER. */
    unsigned order_query;      /* the position of ONCE ORDERED in the latest pipeline, or 0 */
    const struct verb *focus;  /* Commands of its group are preferred for a while. */
    const struct verb *sequel; /* is likely to be drawn next; may be NULL */
    const char *remedy; /* the command that may end an error of the latest pipeline, or NULL */

    /* The latest pipeline, with one line of space-separated words for each command. */
    struct buffer text;
    unsigned n_commands;
    struct generated_command {
        const struct verb *verb;
        enum request_form form;
    } commands[PIPELINE_COMMANDS_MAX];
};

/* The client must be an administrator. Each pipeline selects the project with this number. */
void generator_init(struct generator *generator, uint64_t seed, unsigned project);
void generator_free(struct generator *generator);
void generator_next_pipeline(struct generator *generator, uint64_t now_ms);
/* Reports the reply to a command of the pipeline: the text of an error, or the first bulk string.
 */
void generator_note_reply(struct generator *generator, unsigned at, bool is_error,
                          struct slice text);

/* Returns why a command is never generated, or NULL. */
const char *generator_exclusion(const struct verb *verb);
/* Whether the command table allows the command in this form. */
bool generator_admits(const struct verb *verb, enum request_form form);
