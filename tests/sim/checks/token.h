/* Checks the replies that work_tokens.c gets for a project token, given what the administrator
 * knows about it. Times are simulated nanoseconds. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define TOKEN_NEVER UINT64_MAX

struct token {
    bool reads_only;
    uint64_t asked;          /* when its creation was requested */
    uint64_t shown;          /* when the reply arrived */
    uint64_t ttl_ms;         /* starts between those two times; 0 if it does not expire */
    uint64_t revoke_sent_ns; /* when its revocation or its project's deletion was sent */
    uint64_t ended;          /* when that command was acknowledged */
};

enum token_answer {
    TOKEN_SERVED,  /* The token was accepted. */
    TOKEN_NOPERM,  /* The token lacks the permission. */
    TOKEN_REFUSED, /* The token is invalid. */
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

/* Returns NULL if the reply is correct, and otherwise a description of the violation. */
const char *token_find_violation(const struct token *token, const struct token_use *use,
                                 const struct token_clocks *clocks);
