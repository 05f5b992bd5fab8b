/* The projects and tokens that the administrator in work_projects.c creates, and that the clients
 * in work_tokens.c use. */
#pragma once

#include <stddef.h>

#include "tests/sim/checks/token.h"
#include "tests/sim/workloads/worker.h"

enum {
    LIVE_PROJECTS_MAX = 2, /* number of projects that exist at a time */
    PROJECT_TOKEN_TEXT_SIZE = 96
};

struct project_token {
    struct token facts;
    unsigned place;
    uint64_t incarnation; /* unique number of its project, even if the name is reused */
    char project[WORKER_NAME_SIZE];
    char text[PROJECT_TOKEN_TEXT_SIZE];
};

/* Returns a random token, preferably a recent one, or NULL if none is usable now. The pointer stays
 * valid. */
struct project_token *projects_some_token(void);
/* Fails the run if the reply contradicts what the administrator knows about the token. */
void projects_check_token_use(const struct worker *worker, const struct token *token,
                              const struct token_use *use, const struct reply_value *value);
