#include "node/machine/exec/credits.h"

#include "base/mem.h"
#include "base/search.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"

/* Replicas must agree on these numbers, so a change needs a feature level. */
enum {
    CREDIT_INITIAL = 4 << 20,
    CREDIT_PER_WORK_UNIT = 8,
    CREDIT_RENEWAL_MS = 4096,
    CREDIT_EXHAUSTED_MS = 16 * CREDIT_RENEWAL_MS, /* far longer than any one write */
    /* The router's window bounds the number and size of writes. This much of each is free, and so
     * is a cost in proportion to its arguments. */
    CREDIT_FREE_REPLY = 4096,
    CREDIT_FREE_MEMORY = 32 << 10,
    CREDIT_FREE_PER_BYTE = 2,
    ACCOUNTS_BEFORE_RENEWAL = 4096
};

void credits_free(struct credits *credits) {
    mem_free(credits->accounts);
    *credits = (struct credits){0};
}

/* ---- accounts ---- */

static struct credit_account new_account(struct account_holder holder, struct slice project) {
    return (struct credit_account){.project = digest_seed(project_owner(project)),
                                   .holder = holder,
                                   .credit = THRESHOLD(CREDIT_INITIAL)};
}

#define STORED_SCRIPTS_BIT (UINT64_C(1) << 32)

static uint64_t encode_holder(struct account_holder holder) {
    return holder.kind == ACCOUNT_EVICTION
               ? UINT64_MAX
               : holder.gateway + (holder.kind == ACCOUNT_SCRIPTS ? STORED_SCRIPTS_BIT : 0);
}

static struct account_holder decode_holder(uint64_t stored) {
    if (stored == 0 || stored == UINT64_MAX) {
        return (struct account_holder){.kind =
                                           stored == 0 ? ACCOUNT_OTHER_GATEWAYS : ACCOUNT_EVICTION};
    }
    return (struct account_holder){stored >= STORED_SCRIPTS_BIT ? ACCOUNT_SCRIPTS : ACCOUNT_WRITES,
                                   (uint32_t)stored};
}

static struct credit_account other_gateways(uint64_t project) {
    return (struct credit_account){.project = project, .holder.kind = ACCOUNT_OTHER_GATEWAYS};
}

static bool precedes(const struct credit_account *a, const struct credit_account *b) {
    return a->project != b->project ? a->project < b->project
                                    : encode_holder(a->holder) < encode_holder(b->holder);
}

/* Sets *at to the position that the account has, or would have. */
static bool find(const struct credits *credits, const struct credit_account *wanted, size_t *at) {
    size_t low = 0;
    LOWER_BOUND(low, credits->n, i, precedes(&credits->accounts[i], wanted));
    *at = low;
    return low < credits->n && !precedes(wanted, &credits->accounts[low]);
}

static struct credit_account *open_account(struct credits *credits, struct credit_account account) {
    size_t at;
    if (!find(credits, &account, &at)) {
        ARRAY_GROW(credits->accounts, credits->n, credits->capacity, 8);
        memmove(&credits->accounts[at + 1], &credits->accounts[at],
                (credits->n++ - at) * sizeof account);
        credits->accounts[at] = account;
    }
    credits->is_changed = true;
    return &credits->accounts[at];
}

void credits_begin_term(struct credits *credits) {
    credits->is_changed = credits->is_changed || credits->n > 0;
    credits->n = 0;
}

void credits_renew(struct credits *credits, uint64_t before_ms, uint64_t now_ms) {
    if (before_ms / CREDIT_RENEWAL_MS == now_ms / CREDIT_RENEWAL_MS &&
        credits->n < ACCOUNTS_BEFORE_RENEWAL) {
        return;
    }
    bool keeps_exhausted = before_ms / CREDIT_EXHAUSTED_MS == now_ms / CREDIT_EXHAUSTED_MS &&
                           credits->n < ACCOUNTS_BEFORE_RENEWAL;
    size_t kept = 0;
    for (size_t i = 0; i < credits->n; i++) {
        if (credits->accounts[i].is_paused ||
            (keeps_exhausted &&
             (credits->accounts[i].credit == 0 || credits->accounts[i].admits_large))) {
            credits->accounts[kept++] = credits->accounts[i];
        }
    }
    credits->is_changed = credits->is_changed || kept < credits->n;
    credits->n = kept;
}

/* ---- writes ---- */

static enum credit_admission take_admission(struct credits *credits,
                                            const struct credit_account *wanted) {
    size_t at;
    if (!find(credits, wanted, &at)) {
        const struct credit_account others = other_gateways(wanted->project);
        return wanted->holder.kind == ACCOUNT_WRITES && find(credits, &others, &at)
                   ? ADMIT_NOTHING
                   : ADMIT_ORDINARY;
    }
    struct credit_account *account = &credits->accounts[at];
    if (account->credit == 0) {
        return ADMIT_NOTHING;
    }
    if (account->credit == CREDIT_ONE_WRITE) {
        account->credit = 0;
        credits->is_changed = true;
    }
    return account->admits_large ? ADMIT_LARGE : ADMIT_ORDINARY;
}

enum credit_admission credits_admit(struct credits *credits, struct account_holder holder,
                                    const struct command *command, bool is_entry_full) {
    if (command->kind == COMMAND_FENCE || command->project.size == 0) {
        return ADMIT_ORDINARY;
    }
    const struct credit_account account = new_account(holder, command->project);
    return is_entry_full ? ADMIT_NOTHING : take_admission(credits, &account);
}

void credits_pause(struct credits *credits, struct account_holder holder, struct slice project) {
    struct credit_account *paused = open_account(credits, new_account(holder, project));
    paused->credit = 0;
    paused->is_paused = true;
}

void credits_end_large(struct credits *credits, struct account_holder holder,
                       struct slice project) {
    open_account(credits, new_account(holder, project))->admits_large = false;
}

void credits_grant(struct credits *credits, uint32_t gateway, const struct command *command) {
    struct reader args = reader_make(command->args);
    const struct account_holder holder = {
        (command->flags & COMMAND_FLAG_SCRIPTS) != 0 ? ACCOUNT_SCRIPTS : ACCOUNT_WRITES, gateway};
    struct credit_account *account = open_account(credits, new_account(holder, command->project));
    account->credit = bytes_get_u64(command_next_arg(&args).data);
    account->is_paused = false;
    account->admits_large = (command->flags & COMMAND_FLAG_LARGE) != 0;
}

/* Otherwise, other projects would wait for one long write from each gateway. */
static void exhaust_other_gateways(struct credits *credits, struct credit_account spender) {
    struct credit_account *account = open_account(credits, other_gateways(spender.project));
    for (; account < credits->accounts + credits->n && account->project == spender.project;
         account++) {
        if (account->holder.kind == ACCOUNT_WRITES &&
            account->holder.gateway != spender.holder.gateway) {
            account->credit = 0;
        }
    }
}

static uint64_t excess(int64_t used, uint64_t free) {
    return used > (int64_t)free ? (uint64_t)used - free : 0;
}

void credits_charge(struct credits *credits, struct account_holder holder,
                    const struct command *command, const struct budget *budget,
                    size_t reply_bytes) {
    uint64_t free = CREDIT_FREE_PER_BYTE * command->args.size;
    uint64_t work = budget_extra_work(budget, command->args.size) * CREDIT_PER_WORK_UNIT;
    uint64_t cost = excess((int64_t)reply_bytes, THRESHOLD(CREDIT_FREE_REPLY)) +
                    excess(budget->row_bytes, THRESHOLD(CREDIT_FREE_MEMORY) + free) + work;
    if (cost > 0) {
        struct credit_account *account =
            open_account(credits, new_account(holder, command->project));
        account->credit -= cost < account->credit ? cost : account->credit;
        if (work >= THRESHOLD(CREDIT_INITIAL)) {
            exhaust_other_gateways(credits, *account);
        }
    }
}

bool credits_are_paused(const struct credits *credits, uint32_t gateway, struct slice project) {
    if (credits->n == 0) {
        return false;
    }
    const struct credit_account account =
        new_account((struct account_holder){ACCOUNT_WRITES, gateway}, project);
    size_t at;
    return find(credits, &account, &at) && credits->accounts[at].is_paused;
}

bool credits_admit_large(const struct credits *credits, struct slice project) {
    const struct credit_account first = other_gateways(digest_seed(project_owner(project)));
    size_t at;
    (void)find(credits, &first, &at);
    for (; at < credits->n && credits->accounts[at].project == first.project; at++) {
        if (credits->accounts[at].admits_large) {
            return true;
        }
    }
    return false;
}

/* ---- eviction credits ---- */

/* The account has a signed credit, and counts as paused so that renewals keep it. */
static struct credit_account eviction_account(struct slice project) {
    return (struct credit_account){.project = digest_seed(project_owner(project)),
                                   .holder.kind = ACCOUNT_EVICTION,
                                   .is_paused = true};
}

static bool find_eviction_credit(const struct credits *credits, struct slice project, size_t *at) {
    if (credits->n == 0) {
        return false;
    }
    const struct credit_account account = eviction_account(project);
    return find(credits, &account, at);
}

int64_t credits_eviction_credit(const struct credits *credits, struct slice project) {
    size_t at;
    return find_eviction_credit(credits, project, &at) ? (int64_t)credits->accounts[at].credit : 0;
}

void credits_add_eviction_credit(struct credits *credits, struct slice project, int64_t bytes) {
    open_account(credits, eviction_account(project))->credit += (uint64_t)bytes;
}

void credits_end_eviction_credit(struct credits *credits, struct slice project) {
    size_t at;
    if (find_eviction_credit(credits, project, &at)) {
        memmove(&credits->accounts[at], &credits->accounts[at + 1],
                (--credits->n - at) * sizeof credits->accounts[0]);
        credits->is_changed = true;
    }
}

/* ---- storage ---- */

void credits_encode(const struct credits *credits, struct buffer *out) {
    buffer_put_u32(out, (uint32_t)credits->n);
    for (size_t i = 0; i < credits->n; i++) {
        buffer_put_u64(out, credits->accounts[i].project);
        buffer_put_u64(out, encode_holder(credits->accounts[i].holder));
        buffer_put_u64(out, credits->accounts[i].credit);
        buffer_put_u8(out, (uint8_t)(credits->accounts[i].is_paused |
                                     credits->accounts[i].admits_large << 1));
    }
}

bool credits_decode(struct credits *credits, struct slice bytes) {
    struct reader reader = reader_make(bytes);
    for (uint32_t n = reader_u32(&reader); n > 0 && !reader.failed; n--) {
        struct credit_account account = {.project = reader_u64(&reader)};
        account.holder = decode_holder(reader_u64(&reader));
        account.credit = reader_u64(&reader);
        uint8_t flags = reader_u8(&reader);
        account.is_paused = (flags & 1) != 0;
        account.admits_large = (flags & 2) != 0;
        (void)open_account(credits, account);
    }
    credits->is_changed = false;
    return reader_done(&reader);
}
