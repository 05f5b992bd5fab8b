/* Projects that come and go, and the tokens that were ever made for them: what the administrator of
 * work_projects.c knows and the clients of work_tokens.c use. */
#pragma once

#include <stddef.h>

#include "tests/sim/token.h"
#include "tests/sim/worker.h"

enum {
    PROJECT_PLACES = 2, /* so many projects are there at a time */
    PROJECT_TOKEN_TEXT = 96
};

struct project_token {
    struct token facts;
    unsigned place;
    uint64_t life; /* number of its project among all that there were, whatever their names */
    char project[WORKER_NAME];
    char text[PROJECT_TOKEN_TEXT];
};

/* One that may be shown, more often a new one than one that has ended long ago; NULL: there is none
 * at the moment. It stays where it is. */
struct project_token *projects_some_token(void);
/* Fails when the answer is not what the token's administrator expects. */
void projects_judge(const struct worker *worker, const struct token *token,
                    const struct token_use *use, const struct line_value *value);
