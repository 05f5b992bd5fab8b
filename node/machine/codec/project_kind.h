/* The vocabulary of project_kinds.def. */
#pragma once

#include <stdint.h>

enum project_kind {
#define KIND(name, byte, ...) PROJECT_OF_##name = (byte),
#include "node/machine/codec/project_kinds.def"
    PROJECT_KINDS
};

enum project_trait {
    /* Its name ends with its owner's. It is in the owner's slot, and is deleted with the owner. */
    KIND_OWNED = 1 << 0,
    /* The second byte of its name is a database number. It requires its parent, and is linked to
       it. */
    KIND_NUMBERED = 1 << 1,
    KIND_NAMED_BY_SLOT = 1 << 2,      /* The rest of its name is its u16 slot. */
    KIND_IN_SHARD_0 = 1 << 3,         /* It stays there, and has no weight in a split. */
    KIND_SHARES_OWNER = 1 << 4,       /* The owner's tokens, quota and settings apply. */
    KIND_COPIED_WITH_PARENT = 1 << 5, /* Resharding recreates it while it copies the parent. */

    KIND_LISTED = 1 << 6,     /* It appears in listings and metrics. */
    KIND_UNREPORTED = 1 << 7, /* It affects no reported count, and no page size of a listing. */

    KIND_NO_ROWS = 1 << 8,       /* A row would be corruption. */
    KIND_INTERNAL_ROWS = 1 << 9, /* Its rows cause no events, and the shard's totals omit them. */
    KIND_PAGE_ROWS = 1 << 10     /* Its rows are verified and purged as pages. */
};

/* A limited pool holds LIMIT_PROJECTS. There are two, so that using scripts does not halve that. */
enum project_pool { POOL_VISIBLE, POOL_HIDDEN, POOL_UNLIMITED, PROJECT_POOLS };

enum project_operations {
    ACCEPTS_NOTHING,
    ACCEPTS_ALL,
    ACCEPTS_DATA,    /* all but administration */
    ACCEPTS_STRINGS, /* reads, and the writes of the first release */
    ACCEPTS_FREE_PAGES,
    ACCEPTS_SLOT_COMMANDS
};

/* The default quota of the log entry that creates the project. */
#define KIND_DEFAULT_QUOTA UINT64_MAX

struct project_kind_rule {
    unsigned traits;
    enum project_pool pool;
    enum project_operations operations;
    uint64_t quota;
    uint64_t level_5_quota;
};

extern const struct project_kind_rule project_kinds[PROJECT_KINDS];
