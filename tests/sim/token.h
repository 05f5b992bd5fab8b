/* What a project's token must and must not do, by what its administrator knows of it: the judge of
 * work_tokens.c. Times are simulated ns. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define TOKEN_NEVER UINT64_MAX

struct token {
    bool reads_only;
    uint64_t asked;     /* when it was asked for, ... */
    uint64_t shown;     /* ... and when its text came */
    uint64_t ttl_ms;    /* from some moment between the two; 0: it does not expire */
    uint64_t ends_from; /* a command was sent that ends it, by its number or with its project */
    uint64_t ended;     /* ... and that was acknowledged */
};

enum token_answer {
    TOKEN_SERVED,  /* the token was no obstacle */
    TOKEN_NOPERM,  /* it does not give this right */
    TOKEN_REFUSED, /* it is not valid */
};

struct token_use {
    bool writes;
    uint64_t called;
    uint64_t returned;
    enum token_answer answer;
};

/* When tokens may and must expire, as keys do (struct model_context). */
struct token_clocks {
    uint64_t strict_from;
    uint64_t early_until;
    double drift;
};

/* NULL when the answer is right, else what is wrong with it. */
const char *token_judge(const struct token *token, const struct token_use *use,
                        const struct token_clocks *clocks);
