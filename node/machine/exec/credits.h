/* Flow control for pipelines of costly writes.
 *
 * The budget bounds one request, but a gateway has thousands in flight, and only the state machine
 * knows what they cost. Each project therefore has a credit at each gateway. Ordinary writes are
 * free, and a costly one uses the credit up. The project is then *paused*: its further writes from
 * that gateway are *postponed*, which means that they have no effect. The pause extends across
 * entries, so no write overtakes an earlier one. It ends when the gateway logs GRANT_CREDIT and
 * resends the writes (node/router/schedule/resend.c).
 *
 * A large write (budget_share_bytes()) is rolled back and postponed too, unless its grant admits
 * one. The leader accepts such a grant only when its node has reserved the memory. The write
 * therefore waits at its gateway, and not in the log, where it would delay the whole shard.
 *
 * A new term ends all pauses, because a gateway sends nothing in it until it knows the outcome of
 * its earlier writes.
 *
 * Credits are replicated state. They are stored as a u32 count and the accounts, each as u64 hash
 * of the project's name, u64 holder (see encode_holder()), u64 credit, and a u8 with is_paused in
 * bit 0 and admits_large in bit 1. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/machine/keyspace/budget.h"

enum account_kind {
    ACCOUNT_OTHER_GATEWAYS, /* While it exists, the gateways without an account have no credit. */
    ACCOUNT_WRITES,
    ACCOUNT_SCRIPTS, /* pays for the replies of a gateway's scripts */
    ACCOUNT_EVICTION /* see credits_eviction_credit() */
};

struct account_holder {
    enum account_kind kind;
    uint32_t gateway; /* for ACCOUNT_WRITES and ACCOUNT_SCRIPTS */
};

struct credit_account {
    uint64_t project;
    struct account_holder holder;
    bool is_paused;
    bool admits_large; /* applies to the next write */
    uint64_t credit;   /* in bytes */
};

/* A zeroed struct is valid. A project without an account has its initial credit. */
struct credits {
    struct credit_account *accounts; /* by project and holder */
    size_t n;
    size_t capacity;
    bool is_changed; /* since the last flush began */
};

void credits_free(struct credits *credits);
void credits_encode(const struct credits *credits, struct buffer *out);
/* Returns false if the bytes are malformed. */
bool credits_decode(struct credits *credits, struct slice bytes);

void credits_begin_term(struct credits *credits);
/* Restores the credit of the projects that are not paused, at intervals of the shard's clock. */
void credits_renew(struct credits *credits, uint64_t before_ms, uint64_t now_ms);

enum credit_admission { ADMIT_NOTHING, ADMIT_ORDINARY, ADMIT_LARGE };

/* Decides whether a write runs or is postponed. A full entry admits nothing. */
enum credit_admission credits_admit(struct credits *credits, struct account_holder holder,
                                    const struct command *command, bool is_entry_full);
void credits_pause(struct credits *credits, struct account_holder holder, struct slice project);
/* Call this after a write has used ADMIT_LARGE. */
void credits_end_large(struct credits *credits, struct account_holder holder, struct slice project);
/* Applies GRANT_CREDIT. */
void credits_grant(struct credits *credits, uint32_t gateway, const struct command *command);
/* Charges for a write that has used `budget`. */
void credits_charge(struct credits *credits, struct account_holder holder,
                    const struct command *command, const struct budget *budget, size_t reply_bytes);
bool credits_are_paused(const struct credits *credits, uint32_t gateway, struct slice project);
/* Whether any account of the project would admit a large write. */
bool credits_admit_large(const struct credits *credits, struct slice project);

/* A project's eviction credit (eviction.c) is one more account, which all gateways share. */
int64_t credits_eviction_credit(const struct credits *credits, struct slice project);
void credits_add_eviction_credit(struct credits *credits, struct slice project, int64_t bytes);
void credits_end_eviction_credit(struct credits *credits, struct slice project);
