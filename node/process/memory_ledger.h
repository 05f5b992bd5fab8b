/* The account of a node's memory: by kind, and by owner for the kinds that clients cause.
 *
 * An owner is usually a project, identified by its project_limits_key(). It has an account while it
 * holds anything. The limits on single kinds read their totals from here, and so does the decision
 * whom to refuse when the whole node is short of memory (memory_blame.h).
 *
 * A zero-initialized ledger is empty, and an empty one holds no memory. Not thread-safe. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/hash_table.h"

enum memory_kind {
#define MEMORY_KIND(symbol, name) MEMORY_##symbol,
#include "node/process/memory_kinds.def"
    MEMORY_KINDS,
    MEMORY_CLIENT_KINDS = MEMORY_HTTP + 1
};

/* The owner of connections that have no project yet. */
#define MEMORY_OWNER_NONE UINT64_C(1)
/* All administrators are one owner. */
#define MEMORY_OWNER_ADMINS UINT64_C(2)

struct memory_account {
    struct hash_node node; /* The hash is the owner. */
    uint64_t total_bytes;
    uint64_t bytes[MEMORY_CLIENT_KINDS];
    uint64_t deleted_index; /* see node/connections/deleted_projects.h; 0 if unknown */
    size_t name_size;
    uint8_t name[];
};

struct memory_ledger {
    uint64_t bytes[MEMORY_KINDS];
    uint64_t client_bytes; /* the sum of all accounts */
    struct hash_table accounts;
};

/* Lets a module that knows only the names of projects charge them. */
struct memory_charger {
    void (*charge)(void *data, struct slice project, enum memory_kind kind, int64_t bytes);
    void *data;
};

/* A zero-initialized charger does nothing. */
static inline void memory_charger_add(const struct memory_charger *charger, struct slice project,
                                      enum memory_kind kind, int64_t bytes) {
    if (charger->charge != NULL) {
        charger->charge(charger->data, project, kind, bytes);
    }
}

const char *memory_kind_name(enum memory_kind kind);

/* Finds or creates an account. The caller must charge it at once. */
struct memory_account *memory_ledger_open(struct memory_ledger *ledger, uint64_t owner,
                                          struct slice name);
/* Only memory_account_charge() calls this. */
void memory_ledger_close(struct memory_ledger *ledger, struct memory_account *account);

/* Adds a signed amount. The account is freed when it becomes empty. */
static inline void memory_account_charge(struct memory_ledger *ledger,
                                         struct memory_account *account, enum memory_kind kind,
                                         int64_t bytes) {
    account->bytes[kind] += (uint64_t)bytes;
    account->total_bytes += (uint64_t)bytes;
    ledger->bytes[kind] += (uint64_t)bytes;
    ledger->client_bytes += (uint64_t)bytes;
    ASSERT(account->bytes[kind] <= INT64_MAX);
    if (account->total_bytes == 0) {
        memory_ledger_close(ledger, account);
    }
}

/* Returns NULL if the owner holds nothing. */
static inline struct memory_account *memory_ledger_find(const struct memory_ledger *ledger,
                                                        uint64_t owner) {
    return HASH_FIND(struct memory_account, &ledger->accounts, node, owner);
}

/* Does the same as memory_account_charge(). A new account has no name. */
static inline void memory_ledger_charge(struct memory_ledger *ledger, uint64_t owner,
                                        enum memory_kind kind, int64_t bytes) {
    struct memory_account *account = memory_ledger_find(ledger, owner);
    if (account == NULL) {
        account = memory_ledger_open(ledger, owner, (struct slice){0});
    }
    memory_account_charge(ledger, account, kind, bytes);
}

static inline uint64_t memory_ledger_held(const struct memory_ledger *ledger, uint64_t owner,
                                          enum memory_kind kind) {
    const struct memory_account *account = memory_ledger_find(ledger, owner);
    return account != NULL ? account->bytes[kind] : 0;
}

static inline uint64_t memory_ledger_held_in_total(const struct memory_ledger *ledger,
                                                   uint64_t owner) {
    const struct memory_account *account = memory_ledger_find(ledger, owner);
    return account != NULL ? account->total_bytes : 0;
}

/* The memory of incomplete commands, and that of unsent replies. Each has two kinds, because the
 * limits on single kinds ignore the sessions that hold little. */
static inline uint64_t memory_ledger_input(const struct memory_ledger *ledger) {
    return ledger->bytes[MEMORY_INPUT] + ledger->bytes[MEMORY_LARGE_INPUT];
}
static inline uint64_t memory_ledger_replies(const struct memory_ledger *ledger) {
    return ledger->bytes[MEMORY_REPLIES] + ledger->bytes[MEMORY_REPLY_BACKLOG];
}

/* Replaces the charges of one kind with those of another thread's ledger. */
void memory_ledger_copy_kind(struct memory_ledger *to, const struct memory_ledger *from,
                             enum memory_kind kind);
/* Discards all accounts. */
void memory_ledger_free(struct memory_ledger *ledger);
