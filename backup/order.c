#include "backup/order.h"

#include "base/mem.h"

struct ranked_backup {
    struct backups_entry entry;
    size_t slot;       /* its position in the list before ordering */
    uint64_t *indexes; /* by shard, with 0 for a missing one; NULL without a readable manifest */
    unsigned n_shards;
    size_t n_before; /* the backups that precede this one and have no place yet */
    bool is_placed;
};

static bool is_finished(const struct backups_entry *backup) {
    return backup->is_complete || backup->partial;
}

/* An unreadable manifest must not prevent the use of other backups. Whoever needs this one reads it
 * again, and reports the error. */
static void read_indexes(struct store *store, struct ranked_backup *backup,
                         struct backup_manifest *manifest) {
    struct error ignored;
    if (is_finished(&backup->entry) &&
        backups_read_manifest(store, backup->entry.path, manifest, &ignored) == ERROR_NONE) {
        backup->n_shards = manifest->n_shards;
        backup->indexes = mem_zalloc(manifest->n_shards, sizeof *backup->indexes);
        for (unsigned i = 0; i < manifest->n_shards; i++) {
            backup->indexes[i] = manifest->shards[i].index;
        }
    }
}

/* Concurrent backups can each be ahead in some shard, and then neither precedes the other. */
static bool has_older_state(const struct ranked_backup *a, const struct ranked_backup *b) {
    bool is_behind = false;
    for (unsigned i = 0; i < a->n_shards && i < b->n_shards; i++) {
        if (a->indexes[i] != 0 && b->indexes[i] != 0) {
            if (a->indexes[i] > b->indexes[i]) {
                return false;
            }
            is_behind |= a->indexes[i] < b->indexes[i];
        }
    }
    return is_behind;
}

/* An unfinished backup has no indexes, so it follows the backup with the previous name. */
static bool precedes(const struct ranked_backup *a, const struct ranked_backup *b) {
    return is_finished(&b->entry) ? has_older_state(a, b) : a + 1 == b;
}

/* Returns the first backup that waits for no other. Corrupt manifests could form a cycle, which the
 * backup with the fewest predecessors breaks. */
static struct ranked_backup *choose_next(struct ranked_backup *all, size_t n) {
    struct ranked_backup *next = NULL;
    for (struct ranked_backup *each = all; each < all + n; each++) {
        if (!each->is_placed && (next == NULL || each->n_before < next->n_before)) {
            next = each;
        }
    }
    ASSERT(next != NULL);
    return next;
}

static void place_all(struct ranked_backup *all, size_t n, struct backups *backups) {
    for (size_t i = 0; i < n; i++) {
        for (size_t k = 0; k < n; k++) {
            all[i].n_before += precedes(&all[k], &all[i]);
        }
    }
    for (size_t i = 0; i < n; i++) {
        struct ranked_backup *next = choose_next(all, n);
        next->is_placed = true;
        backups->entries[all[i].slot] = next->entry;
        for (size_t k = 0; k < n; k++) {
            all[k].n_before -= precedes(next, &all[k]);
        }
    }
}

void order_history(struct store *store, struct backups *backups, struct slice history) {
    struct ranked_backup *all = mem_zalloc(backups->n + 1, sizeof *all);
    size_t n = 0;
    size_t n_finished = 0;
    for (size_t i = 0; i < backups->n; i++) {
        if (slice_equal(backups_history_of(&backups->entries[i]), history)) {
            all[n++] = (struct ranked_backup){.entry = backups->entries[i], .slot = i};
            n_finished += is_finished(&backups->entries[i]);
        }
    }
    if (n_finished > 1) {
        struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
        for (size_t i = 0; i < n; i++) {
            read_indexes(store, &all[i], manifest);
        }
        mem_free(manifest);
        place_all(all, n, backups);
    }
    for (size_t i = 0; i < n; i++) {
        mem_free(all[i].indexes);
    }
    mem_free(all);
}

void order_all_histories(struct store *store, struct backups *backups) {
    for (size_t i = 0; i < backups->n; i++) {
        struct slice history = backups_history_of(&backups->entries[i]);
        size_t first = 0;
        while (!slice_equal(backups_history_of(&backups->entries[first]), history)) {
            first++;
        }
        if (first == i) {
            order_history(store, backups, history);
        }
    }
}

enum error_code order_list_history(struct store *store, const char *history,
                                   struct backups *backups, struct error *error) {
    enum error_code code = backups_list(store, history, backups, error);
    if (code == ERROR_NONE) {
        order_history(store, backups, slice_of(history));
    }
    return code;
}
