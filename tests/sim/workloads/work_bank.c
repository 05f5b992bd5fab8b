/* Transfers money between accounts with transactions (WATCH, or GETVER and WATCHVER), ATOMIC or
 * scripts, and sums it in read-only transactions. A transaction's reply must follow exactly from
 * the watched values, and every reader must see the same total. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/worker.h"

enum { ACCOUNTS = 4, INITIAL_BALANCE = 100, TURNS_PER_NODE = 60 };

enum stage { BANK_OPEN, BANK_WATCH, BANK_EXEC, BANK_COUNT };

struct bank {
    struct worker worker;
    enum stage stage;
    unsigned from;
    unsigned to;
    int64_t balances[2];
    int64_t amount;
    bool by_version;
    bool by_script;
    bool by_atomic;
    int64_t versions[2];    /* versions of the balances that were read */
    unsigned last;          /* position of EXEC among the commands in flight */
    bool refused;           /* One of the commands in flight was refused. */
    uint64_t min_transfers; /* number of transfers that the current audit must see */
    unsigned number;
    int64_t n_script_transfers; /* this worker's acknowledged script transfers */
    int64_t n_uncertain;        /* its script transfers with an unknown outcome */
};

/* Transfer counts over all workers. */
static uint64_t n_applied;
static uint64_t n_unknown;

static void bank_init(struct worker *worker, unsigned number) {
    ((struct bank *)worker)->number = number;
    snprintf(worker->project, sizeof worker->project, "bank");
}

/* The first answer is OK, the others are the accounts. */
static void read_accounts(struct bank *bank) {
    struct worker *worker = &bank->worker;
    bank->by_version = kernel_random(3) == 0;
    if (bank->by_version) {
        worker_send(worker, "UNWATCH");
        worker_send(worker, "GETVER a%u", bank->from);
        worker_send(worker, "GETVER a%u", bank->to);
    } else {
        worker_send(worker, "WATCH a%u a%u", bank->from, bank->to);
        worker_send(worker, "GET a%u", bank->from);
        worker_send(worker, "GET a%u", bank->to);
    }
}

static void ask_atomic(struct bank *bank) {
    bank->last = 0;
    worker_send(&bank->worker,
                "ATOMIC CHECK a%u %lld SUM a%u %lld SUM a%u %lld SUM n 1 GET a%u GET a%u "
                "CHECK a%u %lld",
                bank->from, (long long)bank->versions[0], bank->from, (long long)-bank->amount,
                bank->to, (long long)bank->amount, bank->from, bank->to, bank->to,
                (long long)bank->versions[1]);
}

static void bank_act(struct worker *worker) {
    struct bank *bank = (struct bank *)worker;
    bank->refused = false;
    switch (bank->stage) {
    case BANK_OPEN:
        worker_send(worker, "MSETNX a0 %d a1 %d a2 %d a3 %d n 0", INITIAL_BALANCE, INITIAL_BALANCE,
                    INITIAL_BALANCE, INITIAL_BALANCE);
        return;
    case BANK_WATCH:
        if (kernel_random(TURNS_PER_NODE) == 0) {
            worker_switch_node(worker);
            return;
        }
        bank->from = (unsigned)kernel_random(ACCOUNTS);
        bank->to = (bank->from + 1 + (unsigned)kernel_random(ACCOUNTS - 1)) % ACCOUNTS;
        read_accounts(bank);
        return;
    case BANK_EXEC:
        bank->amount = (int64_t)kernel_random(10);
        bank->by_script = kernel_random(3) == 0;
        if (bank->by_script) {
            bank->last = 1;
            worker_send(worker, "UNWATCH");
            worker_send(worker, "EVAL move 4 a%u a%u n m%u %lld", bank->from, bank->to,
                        bank->number, (long long)bank->amount);
            return;
        }
        bank->by_atomic = bank->by_version && kernel_random(2) == 0;
        if (bank->by_atomic) {
            ask_atomic(bank);
            return;
        }
        worker_send(worker, "MULTI");
        if (bank->by_version) {
            worker_send(worker, "WATCHVER a%u %lld a%u %lld", bank->from,
                        (long long)bank->versions[0], bank->to, (long long)bank->versions[1]);
        }
        bank->last = bank->by_version ? 5 : 4;
        worker_send(worker, "DECRBY a%u %lld", bank->from, (long long)bank->amount);
        worker_send(worker, "INCRBY a%u %lld", bank->to, (long long)bank->amount);
        worker_send(worker, "INCR n");
        worker_send(worker, "EXEC");
        return;
    case BANK_COUNT:
        bank->min_transfers = n_applied;
        worker_send(worker, "MULTI");
        worker_send(worker, "GET a0");
        worker_send(worker, "MGET a1 a2");
        worker_send(worker, "GET a3");
        worker_send(worker, "GET n");
        worker_send(worker, "EXEC");
        return;
    }
}

static int64_t number_of(const struct worker *worker, const struct reply_value *value) {
    if (value->kind != LINE_BULK) {
        worker_fail(worker, "an account is gone", value);
    }
    return strtoll((const char *)value->text.data, NULL, 10);
}

static void check_transfer(struct bank *bank, const struct reply_value *value) {
    const struct reply_value *taken = value + 1;
    if (value->kind == LINE_NIL) {
        cover("transactions in conflict");
        return;
    }
    if (value->kind != LINE_ARRAY || value->integer != 3 ||
        taken[0].integer != bank->balances[0] - bank->amount ||
        taken[1].integer != bank->balances[1] + bank->amount) {
        worker_fail(&bank->worker, "a transaction went on although what it watches had changed",
                    value);
    }
    n_applied++;
    cover(bank->by_version ? "transactions by versions carried out" : "transactions carried out");
}

/* The reply has the versions of three keys, and then the value and version of both accounts. Any
 * later write changes a version, so the next transfer can reuse these values. */
static void check_atomic_transfer(struct bank *bank, const struct reply_value *value) {
    const struct reply_value *from = value + 4;
    const struct reply_value *to = value + 7;
    if (value->kind == LINE_INTEGER && (value->integer == 1 || value->integer == 7)) {
        cover("atomic writes in conflict");
        return;
    }
    if (value->kind != LINE_ARRAY || value->integer != 5 || value[1].integer != from[2].integer ||
        value[2].integer != to[2].integer ||
        number_of(&bank->worker, &from[1]) != bank->balances[0] - bank->amount ||
        number_of(&bank->worker, &to[1]) != bank->balances[1] + bank->amount) {
        worker_fail(&bank->worker, "an atomic write went on although what it checks had changed",
                    value);
    }
    bank->balances[0] -= bank->amount;
    bank->balances[1] += bank->amount;
    bank->versions[0] = value[1].integer;
    bank->versions[1] = value[2].integer;
    bank->stage = kernel_random(2) == 0 ? BANK_EXEC : BANK_WATCH;
    n_applied++;
    cover("atomic writes carried out");
}

/* Only the last element of a script's reply is predictable. It counts the transfers of this worker
 * that took effect. */
static void check_script_transfer(struct bank *bank, const struct reply_value *value) {
    if (value->kind != LINE_ARRAY || value->integer != 3) {
        worker_fail(&bank->worker, "a script answers something else", value);
    }
    bank->n_script_transfers++;
    if (value[3].integer < bank->n_script_transfers ||
        value[3].integer > bank->n_script_transfers + bank->n_uncertain) {
        worker_fail(&bank->worker, "a script took effect twice, or one that was refused did",
                    &value[3]);
    }
    n_applied++;
    cover("transfers by scripts");
}

static void check_total(const struct bank *bank, const struct reply_value *value) {
    const struct reply_value *at = value + 1;
    if (value->kind != LINE_ARRAY || value->integer != 4) {
        worker_fail(&bank->worker, "a transaction that reads", value);
    }
    int64_t sum = number_of(&bank->worker, &at[0]) + number_of(&bank->worker, &at[2]) +
                  number_of(&bank->worker, &at[3]) + number_of(&bank->worker, &at[4]);
    int64_t n = number_of(&bank->worker, &at[5]);
    if (sum != (int64_t)ACCOUNTS * INITIAL_BALANCE) {
        worker_fail(&bank->worker, "money was made or lost", &at[5]);
    }
    if (n < (int64_t)bank->min_transfers || n > (int64_t)(n_applied + n_unknown) + 3) {
        worker_fail(&bank->worker, "a transfer was lost or carried out twice", &at[5]);
    }
    cover("transactions that read");
}

static void bank_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct bank *bank = (struct bank *)worker;
    if (value->kind == LINE_ERROR) {
        bool is_end = bank->stage == BANK_EXEC && at == bank->last;
        if (is_end && reply_has_error(value, "UNCERTAIN")) {
            n_unknown++;
            bank->n_uncertain++;
        }
        if (!worker_is_refusal(value) && !reply_has_error(value, "EXECABORT")) {
            worker_fail(worker, "unexpected error", value);
        }
        bank->refused = true;
    }
    switch (bank->stage) {
    case BANK_OPEN:
        bank->stage = value->kind == LINE_INTEGER ? BANK_WATCH : BANK_OPEN;
        return;
    case BANK_WATCH:
        if (at > 0 && !bank->refused) {
            /* GETVER returns the value and its version. */
            bool is_pair = bank->by_version && value->kind == LINE_ARRAY;
            bank->balances[at - 1] = number_of(worker, is_pair ? value + 1 : value);
            bank->versions[at - 1] = is_pair ? value[2].integer : 0;
        }
        if (at == 2 && !bank->refused) {
            bank->stage = kernel_random(4) == 0 ? BANK_COUNT : BANK_EXEC;
        }
        return;
    case BANK_EXEC:
        if (at == bank->last) {
            bank->stage = BANK_WATCH;
            if (value->kind != LINE_ERROR && bank->by_script) {
                check_script_transfer(bank, value);
            } else if (value->kind != LINE_ERROR && bank->by_atomic) {
                check_atomic_transfer(bank, value);
            } else if (value->kind != LINE_ERROR) {
                check_transfer(bank, value);
            }
        }
        return;
    case BANK_COUNT:
        if (at == 5) {
            bank->stage = BANK_WATCH;
            if (value->kind == LINE_ARRAY) {
                check_total(bank, value);
            }
        }
        return;
    }
}

static void bank_down(struct worker *worker) {
    struct bank *bank = (struct bank *)worker;
    if (bank->stage == BANK_EXEC) {
        bank->n_uncertain++;
        n_unknown++;
    }
    bank->stage = bank->stage == BANK_OPEN ? BANK_OPEN : BANK_WATCH;
}

const struct worker_kind worker_bank = {.size = sizeof(struct bank),
                                        .init = bank_init,
                                        .act = bank_act,
                                        .reply = bank_reply,
                                        .down = bank_down};
