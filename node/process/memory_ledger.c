#include "node/process/memory_ledger.h"

#include <string.h>

#include "base/mem.h"

const char *memory_kind_name(enum memory_kind kind) {
    static const char *const names[MEMORY_KINDS] = {
#define MEMORY_KIND(symbol, name) name,
#include "node/process/memory_kinds.def"
    };
    return names[kind];
}

struct memory_account *memory_ledger_open(struct memory_ledger *ledger, uint64_t owner,
                                          struct slice name) {
    ASSERT(owner != 0);
    struct memory_account *account = memory_ledger_find(ledger, owner);
    if (account != NULL) {
        return account;
    }
    name = owner == MEMORY_OWNER_NONE     ? slice_of("(no project)")
           : owner == MEMORY_OWNER_ADMINS ? slice_of("(administrators)")
                                          : name;
    account = mem_zalloc(1, sizeof *account + name.size);
    account->name_size = name.size;
    if (name.size > 0) {
        memcpy(account->name, name.data, name.size);
    }
    hash_table_insert(&ledger->accounts, &account->node, owner);
    return account;
}

void memory_ledger_close(struct memory_ledger *ledger, struct memory_account *account) {
    hash_table_remove(&ledger->accounts, &account->node);
    mem_free(account);
    if (ledger->accounts.count == 0) {
        hash_table_free(&ledger->accounts);
    }
}

void memory_ledger_copy_kind(struct memory_ledger *to, const struct memory_ledger *from,
                             enum memory_kind kind) {
    HASH_EACH(struct memory_account, account, &to->accounts, node) {
        if (account->bytes[kind] > 0 && memory_ledger_find(from, account->node.hash) == NULL) {
            memory_account_charge(to, account, kind, -(int64_t)account->bytes[kind]);
        }
    }
    HASH_EACH(struct memory_account, source, &from->accounts, node) {
        struct memory_account *account =
            memory_ledger_open(to, source->node.hash, slice_make(source->name, source->name_size));
        memory_account_charge(to, account, kind,
                              (int64_t)source->bytes[kind] - (int64_t)account->bytes[kind]);
    }
}

void memory_ledger_free(struct memory_ledger *ledger) {
    HASH_EACH(struct memory_account, account, &ledger->accounts, node) {
        mem_free(account);
    }
    hash_table_free(&ledger->accounts);
    *ledger = (struct memory_ledger){0};
}
