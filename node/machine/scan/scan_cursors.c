#include "node/machine/scan/scan_cursors.h"

#include "base/assert.h"
#include "base/hash_table.h"
#include "base/list.h"
#include "base/mem.h"
#include "node/lsm/row/key_prefix.h"

enum { PREFIX_MIN = 256 }; /* shorter prefixes are not worth sharing */

/* A prefix that one or more positions share. */
struct prefix {
    struct list_node link;
    unsigned uses;
    size_t size;
    uint8_t data[];
};

struct entry {
    struct list_node link; /* in `fresh` or `used` */
    struct hash_node node; /* in table->cursors */
    struct project_cursors *share;
    uint64_t epoch;
    bool is_found;
    unsigned scans;        /* scans that received this cursor and have not used it yet */
    struct prefix *prefix; /* NULL: none */
    size_t prefix_size;    /* bytes of the prefix that the position uses */
    size_t size;           /* bytes of the position after the prefix */
    uint8_t data[];
};

/* The cursors of one project. */
struct project_cursors {
    struct list_node link; /* in table->shares */
    struct hash_node node; /* in table->projects */
    struct scan_table *table;
    struct list_node fresh; /* cursors that scans still need, oldest first */
    struct list_node used;  /* all other cursors, oldest first */
    struct list_node prefixes;
    uint64_t bytes;
};

struct scan_table {
    struct hash_table cursors;
    struct hash_table projects;
    struct list_node shares; /* least recently used first */
    uint64_t bytes;
};

static struct scan_table *table_new(void) {
    struct scan_table *table = mem_zalloc(1, sizeof *table);
    list_init(&table->shares);
    return table;
}

static void count(struct project_cursors *share, size_t bytes) {
    share->bytes += bytes;
    share->table->bytes += bytes;
}

static void subtract_bytes(struct project_cursors *share, size_t bytes) {
    ASSERT(share->bytes >= bytes && share->table->bytes >= bytes);
    share->bytes -= bytes;
    share->table->bytes -= bytes;
}

static struct project_cursors *share_find(struct scan_table *table, uint64_t project) {
    return HASH_FIND(struct project_cursors, &table->projects, node, project);
}

static struct project_cursors *share_new(struct scan_table *table, uint64_t project) {
    struct project_cursors *share = mem_alloc(sizeof *share);
    *share = (struct project_cursors){.table = table};
    list_push(&table->shares, &share->link);
    hash_table_insert(&table->projects, &share->node, project);
    list_init(&share->fresh);
    list_init(&share->used);
    list_init(&share->prefixes);
    count(share, sizeof *share);
    return share;
}

static void entry_free(struct entry *entry) {
    struct project_cursors *share = entry->share;
    struct prefix *prefix = entry->prefix;
    if (prefix != NULL && --prefix->uses == 0) {
        subtract_bytes(share, sizeof *prefix + prefix->size);
        list_remove(&prefix->link);
        mem_free(prefix);
    }
    subtract_bytes(share, sizeof *entry + entry->size);
    list_remove(&entry->link);
    hash_table_remove(&share->table->cursors, &entry->node);
    mem_free(entry);
}

/* Returns the next entry to evict, or NULL. */
static struct entry *next_to_evict(const struct project_cursors *share) {
    struct list_node *node = list_first(&share->used);
    node = node != NULL ? node : list_first(&share->fresh);
    return node != NULL ? LIST_ENTRY(node, struct entry, link) : NULL;
}

/* Evicts one entry, or frees the share if it is empty. */
static void share_shrink(struct project_cursors *share) {
    struct entry *entry = next_to_evict(share);
    if (entry != NULL) {
        entry_free(entry);
        return;
    }
    subtract_bytes(share, sizeof *share);
    ASSERT(share->bytes == 0);
    list_remove(&share->link);
    hash_table_remove(&share->table->projects, &share->node);
    mem_free(share);
}

static struct project_cursors *first_share(const struct scan_table *table) {
    return LIST_ENTRY(list_first(&table->shares), struct project_cursors, link);
}

void scan_cursors_free(struct scan_cursors *cursors) {
    struct scan_table *table = cursors->table;
    if (table == NULL) {
        return;
    }
    while (!list_empty(&table->shares)) {
        share_shrink(first_share(table));
    }
    ASSERT(table->bytes == 0);
    hash_table_free(&table->cursors);
    hash_table_free(&table->projects);
    mem_free(table);
    *cursors = (struct scan_cursors){0};
}

static struct entry *find(const struct project_cursors *share, uint64_t epoch, uint64_t cursor) {
    HASH_EACH_MATCH(struct entry, entry, &share->table->cursors, node, cursor) {
        if (entry->share == share && entry->epoch == epoch) {
            return entry;
        }
    }
    return NULL;
}

/* Finds or creates a prefix that covers all but the last PREFIX_MIN bytes of the position. Returns
 * NULL for a short position. */
static struct prefix *prefix_for(struct project_cursors *share, struct slice position) {
    if (position.size <= 2 * PREFIX_MIN) {
        return NULL;
    }
    size_t wanted = position.size - PREFIX_MIN;
    LIST_EACH(struct prefix, prefix, &share->prefixes, link) {
        if (prefix->size >= wanted && memcmp(prefix->data, position.data, wanted) == 0) {
            return prefix;
        }
    }
    struct prefix *prefix = mem_alloc(sizeof *prefix + position.size);
    *prefix = (struct prefix){.size = position.size};
    memcpy(prefix->data, position.data, position.size);
    list_push(&share->prefixes, &prefix->link);
    count(share, sizeof *prefix + prefix->size);
    return prefix;
}

static struct entry *entry_new(struct project_cursors *share, struct slice position) {
    struct prefix *prefix = prefix_for(share, position);
    size_t prefix_size =
        prefix != NULL ? key_common_prefix_size(slice_make(prefix->data, prefix->size), position)
                       : 0;
    size_t size = position.size - prefix_size;
    struct entry *entry = mem_alloc(sizeof *entry + size);
    *entry =
        (struct entry){.share = share, .prefix = prefix, .prefix_size = prefix_size, .size = size};
    if (size > 0) {
        memcpy(entry->data, position.data + prefix_size, size);
    }
    if (prefix != NULL) {
        prefix->uses++;
    }
    count(share, sizeof *entry + size);
    return entry;
}

static void append_position(const struct entry *entry, struct buffer *position) {
    if (entry->prefix != NULL) {
        buffer_append(position, entry->prefix->data, entry->prefix_size);
    }
    buffer_append(position, entry->data, entry->size);
}

static bool is_before(const struct entry *entry, struct slice position) {
    struct buffer known = {0};
    append_position(entry, &known);
    bool before = slice_compare(buffer_slice(&known), position) < 0;
    buffer_free(&known);
    return before;
}

/* Finds or creates the project's share, and marks it as recently used. */
static struct project_cursors *share_for(struct scan_cursors *cursors, uint64_t project) {
    cursors->table = cursors->table != NULL ? cursors->table : table_new();
    struct project_cursors *share = share_find(cursors->table, project);
    if (share == NULL) {
        return share_new(cursors->table, project);
    }
    list_remove(&share->link);
    list_push(&cursors->table->shares, &share->link);
    return share;
}

static void enforce_limits(struct project_cursors *share, const struct entry *newest) {
    struct scan_table *table = share->table;
    while (share->bytes > SCAN_PROJECT_BYTES_MAX && next_to_evict(share) != newest) {
        share_shrink(share);
    }
    while (table->bytes > SCAN_CURSORS_BYTES_MAX && first_share(table) != share) {
        share_shrink(first_share(table));
    }
}

void scan_cursors_put(struct scan_cursors *cursors, struct scan_owner owner, uint64_t cursor,
                      struct slice position, bool is_found) {
    struct project_cursors *share = share_for(cursors, owner.project);
    struct entry *known = find(share, owner.epoch, cursor);
    unsigned scans = known != NULL ? known->scans : 0;
    if (known != NULL && known->is_found && is_before(known, position)) {
        known->scans++;
        list_remove(&known->link);
        list_push(&share->fresh, &known->link);
        return;
    }
    if (known != NULL) {
        entry_free(known);
    }
    struct entry *entry = entry_new(share, position);
    entry->epoch = owner.epoch;
    entry->is_found = is_found;
    entry->scans = scans + 1;
    hash_table_insert(&share->table->cursors, &entry->node, cursor);
    list_push(&share->fresh, &entry->link);
    enforce_limits(share, entry);
}

bool scan_cursors_find(struct scan_cursors *cursors, struct scan_owner owner, uint64_t cursor,
                       struct buffer *position, bool *is_found) {
    struct project_cursors *share =
        cursors->table != NULL ? share_find(cursors->table, owner.project) : NULL;
    struct entry *entry = share != NULL ? find(share, owner.epoch, cursor) : NULL;
    if (entry == NULL) {
        return false;
    }
    entry->scans -= entry->scans > 0 ? 1 : 0;
    list_remove(&entry->link);
    list_push(entry->scans > 0 ? &share->fresh : &share->used, &entry->link);
    append_position(entry, position);
    *is_found = entry->is_found;
    return true;
}
