/* Files that no list names any more.
 *
 * While a shard is written to, the next commits and merges write into them. Blocks that are freed,
 * and those that are used for the first time, are work for the file system and for a virtual disk,
 * during which the log's syncs wait: for a tenth of a second where others take a few ms. */
#include "node/lsm/lsm_internal.h"
#include "os/files.h"
#include "os/fs.h"

/* Of options.file_bytes: smaller files are not worth keeping. */
enum { REUSED_SHARE = 8 };
/* After so many commits that were too small for any of them, they go. */
enum { UNUSED_COMMITS = 4 };

struct removal {
    struct removal *next;
    char *path;
    uint64_t reusable_bytes; /* 0: it gets shorter piece by piece, until it is gone */
};

static void removal_free(struct removal *removal) {
    mem_free(removal->path);
    mem_free(removal);
}

/* Under the lock. */
static void unlist(struct rows *rows, const struct removal *removal) {
    struct removal **link = &rows->removal;
    while (*link != removal) {
        link = &(*link)->next;
    }
    *link = removal->next;
}

void rows_remove_later(struct rows *rows, char *path, uint64_t reusable_bytes) {
    struct removal *removal = mem_zalloc(1, sizeof *removal);
    bool is_large = reusable_bytes >= rows->options.file_bytes / REUSED_SHARE;
    removal->path = path;
    removal->reusable_bytes = is_large ? reusable_bytes : 0;
    pthread_mutex_lock(&rows->lock);
    removal->next = rows->removal;
    rows->removal = removal;
    rows->reuse_run = is_large ? rows->last_run : rows->reuse_run;
    pthread_mutex_unlock(&rows->lock);
}

void rows_forget_removals(struct rows *rows) {
    while (rows->removal != NULL) {
        struct removal *next = rows->removal->next;
        removal_free(rows->removal);
        rows->removal = next;
    }
}

/* ---- removing ---- */

/* Under the lock. The smallest go first: a large one can take the place of any. */
static struct removal *next_to_go(const struct rows *rows, uint64_t keep_bytes) {
    struct removal *smallest = rows->removal;
    uint64_t bytes = 0;
    for (struct removal *at = rows->removal; at != NULL; at = at->next) {
        if (at->reusable_bytes == 0) {
            return at;
        }
        smallest = at->reusable_bytes < smallest->reusable_bytes ? at : smallest;
        bytes += at->reusable_bytes;
    }
    bool are_wanted = bytes <= keep_bytes && rows->last_run - rows->reuse_run <= UNUSED_COMMITS;
    return are_wanted ? NULL : smallest;
}

bool rows_remove_piece(struct rows *rows, uint64_t keep_bytes) {
    pthread_mutex_lock(&rows->lock);
    struct removal *removal = next_to_go(rows, keep_bytes);
    if (removal != NULL) {
        removal->reusable_bytes = 0;
    }
    pthread_mutex_unlock(&rows->lock);
    if (removal == NULL) {
        return false;
    }
    if (files_remove_step(removal->path)) {
        return true;
    }
    pthread_mutex_lock(&rows->lock);
    unlist(rows, removal);
    pthread_mutex_unlock(&rows->lock);
    removal_free(removal);
    return true;
}

/* ---- using again ---- */

static uint64_t distance(uint64_t a, uint64_t b) {
    return a > b ? a - b : b - a;
}

/* The one that is nearest in size, unless most of it would be cut off. NULL: there is none. */
static struct removal *take_nearest(struct rows *rows, uint64_t bytes) {
    struct removal *nearest = NULL;
    pthread_mutex_lock(&rows->lock);
    for (struct removal *at = rows->removal; at != NULL; at = at->next) {
        bool fits = at->reusable_bytes > 0 && at->reusable_bytes / 3 <= bytes;
        if (fits && (nearest == NULL || distance(at->reusable_bytes, bytes) <
                                            distance(nearest->reusable_bytes, bytes))) {
            nearest = at;
        }
    }
    if (nearest != NULL) {
        unlist(rows, nearest);
        rows->reuse_run = rows->last_run;
    }
    pthread_mutex_unlock(&rows->lock);
    return nearest;
}

uint64_t rows_reuse_file(struct rows *rows, const char *path, uint64_t bytes) {
    struct removal *removal = take_nearest(rows, bytes);
    if (removal == NULL) {
        return 0;
    }
    uint64_t old_bytes = removal->reusable_bytes;
    bool is_reused = fs_recycle(removal->path, path) == 0;
    if (!is_reused) {
        rows_remove_later(rows, mem_strdup(removal->path), 0);
    }
    removal_free(removal);
    return is_reused ? old_bytes : 0;
}
