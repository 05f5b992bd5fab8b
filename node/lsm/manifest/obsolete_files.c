/* Deletes or recycles files that no version references.
 *
 * While a shard receives writes, flushes and compactions overwrite these files. Freeing blocks
 * and allocating new ones can delay the log's syncs from a few milliseconds to a tenth of a
 * second, especially on a virtual disk. */
#include "node/lsm/lsm_internal.h"
#include "os/files.h"
#include "os/fs.h"

/* Files below this fraction of options.file_bytes are not worth recycling. */
enum { RECYCLE_MIN_DIVISOR = 8 };
/* Reusable files are deleted after this many flushes that were too small to use one. */
enum { RECYCLE_FLUSHES_MAX = 4 };

struct removal {
    struct removal *next;
    char *path;
    uint64_t reusable_bytes; /* 0 if the file is to be deleted by stepwise truncation */
};

static void removal_free(struct removal *removal) {
    mem_free(removal->path);
    mem_free(removal);
}

/* The caller holds lsm->lock. */
static void unlist(struct lsm *lsm, const struct removal *removal) {
    struct removal **link = &lsm->removal;
    while (*link != removal) {
        link = &(*link)->next;
    }
    *link = removal->next;
}

void lsm_remove_later(struct lsm *lsm, char *path, uint64_t reusable_bytes) {
    struct removal *removal = mem_zalloc(1, sizeof *removal);
    bool is_large = reusable_bytes >= lsm->options.file_bytes / RECYCLE_MIN_DIVISOR;
    removal->path = path;
    removal->reusable_bytes = is_large ? reusable_bytes : 0;
    pthread_mutex_lock(&lsm->lock);
    removal->next = lsm->removal;
    lsm->removal = removal;
    lsm->reuse_run = is_large ? lsm->last_run : lsm->reuse_run;
    pthread_mutex_unlock(&lsm->lock);
}

void lsm_forget_removals(struct lsm *lsm) {
    while (lsm->removal != NULL) {
        struct removal *next = lsm->removal->next;
        removal_free(lsm->removal);
        lsm->removal = next;
    }
}

/* ---- removing ---- */

/* Prefers the smallest file, because a large one is more widely reusable. The caller holds
 * lsm->lock. */
static struct removal *next_to_delete(const struct lsm *lsm, uint64_t keep_bytes) {
    struct removal *smallest = lsm->removal;
    uint64_t bytes = 0;
    for (struct removal *at = lsm->removal; at != NULL; at = at->next) {
        if (at->reusable_bytes == 0) {
            return at;
        }
        smallest = at->reusable_bytes < smallest->reusable_bytes ? at : smallest;
        bytes += at->reusable_bytes;
    }
    bool are_wanted = bytes <= keep_bytes && lsm->last_run - lsm->reuse_run <= RECYCLE_FLUSHES_MAX;
    return are_wanted ? NULL : smallest;
}

bool lsm_remove_obsolete_step(struct lsm *lsm, uint64_t keep_bytes) {
    pthread_mutex_lock(&lsm->lock);
    struct removal *removal = next_to_delete(lsm, keep_bytes);
    if (removal != NULL) {
        removal->reusable_bytes = 0;
    }
    pthread_mutex_unlock(&lsm->lock);
    if (removal == NULL) {
        return false;
    }
    if (files_remove_step(removal->path)) {
        return true;
    }
    pthread_mutex_lock(&lsm->lock);
    unlist(lsm, removal);
    pthread_mutex_unlock(&lsm->lock);
    removal_free(removal);
    return true;
}

/* ---- recycling ---- */

static uint64_t distance(uint64_t a, uint64_t b) {
    return a > b ? a - b : b - a;
}

/* Takes the file that is closest in size and would not be mostly truncated, or returns NULL. */
static struct removal *take_closest_in_size(struct lsm *lsm, uint64_t bytes) {
    struct removal *nearest = NULL;
    pthread_mutex_lock(&lsm->lock);
    for (struct removal *at = lsm->removal; at != NULL; at = at->next) {
        bool fits = at->reusable_bytes > 0 && at->reusable_bytes / 3 <= bytes;
        if (fits && (nearest == NULL || distance(at->reusable_bytes, bytes) <
                                            distance(nearest->reusable_bytes, bytes))) {
            nearest = at;
        }
    }
    if (nearest != NULL) {
        unlist(lsm, nearest);
        lsm->reuse_run = lsm->last_run;
    }
    pthread_mutex_unlock(&lsm->lock);
    return nearest;
}

uint64_t lsm_reuse_file(struct lsm *lsm, const char *path, uint64_t bytes) {
    struct removal *removal = take_closest_in_size(lsm, bytes);
    if (removal == NULL) {
        return 0;
    }
    uint64_t old_bytes = removal->reusable_bytes;
    bool is_reused = fs_recycle(removal->path, path) == 0;
    if (!is_reused) {
        lsm_remove_later(lsm, mem_strdup(removal->path), 0);
    }
    removal_free(removal);
    return is_reused ? old_bytes : 0;
}
