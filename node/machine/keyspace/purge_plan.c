/* Builds the leader's purge entries. See expiry.c. */
#include <stdlib.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/expiry_index.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/receipt.h"
#include "node/machine/keyspace/eviction.h"
#include "node/machine/keyspace/expiry.h"

enum {
    STEP_ROWS_MIN = 512,
    STEP_ROWS_MAX = 8192,
    STEP_PAGES_MIN = 128,
    URGENT_MS = 5000,
    URGENT_PER_STEP = 8,
    /* After this much work on stale index entries, the watermark alone is worth an entry. */
    WATERMARK_WORK = 1024
};

/* Small steps keep the latency of other projects low. While there is a backlog, a step grows with
 * the expiring keys that were written since the previous one, so that writers cannot outrun it. */
static unsigned step_rows(const struct expiry *expiry) {
    uint64_t rows = THRESHOLD(STEP_ROWS_MIN) + (expiry->has_backlog ? 2 * expiry->n_written : 0);
    return rows < THRESHOLD(STEP_ROWS_MAX) ? (unsigned)rows : (unsigned)THRESHOLD(STEP_ROWS_MAX);
}

/* Returns the number of pages to free from each garbage row. It grows in the same way, with the
 * pages that were added. */
static uint64_t pages_per_row(const struct keyspace *keyspace, const struct expiry_sweep *sweep) {
    const struct expiry *expiry = &keyspace->expiry;
    bool has_backlog = keyspace->catalog->state.garbage_ms > expiry->searched_ms;
    uint64_t pages = THRESHOLD(STEP_PAGES_MIN) + (has_backlog ? 2 * expiry->n_new_pages : 0);
    unsigned n_rows = 0;
    for (unsigned i = 0; i < sweep->n_rows; i++) {
        const struct project *project =
            projects_by_rows_id(&keyspace->catalog->projects, sweep->rows[i].place.project);
        n_rows += project != NULL && project->holds_pages;
    }
    return n_rows > 0 ? 1 + pages / n_rows : 0;
}

static int compare_rows(const void *a, const void *b) {
    const struct expired_row *x = a;
    const struct expired_row *y = b;
    if (x->place.project != y->place.project) {
        return x->place.project < y->place.project ? -1 : 1;
    }
    if (x->expires_at_ms != y->expires_at_ms) {
        return x->expires_at_ms < y->expires_at_ms ? -1 : 1;
    }
    return slice_compare(x->place.key, y->place.key);
}

static void add_command(struct buffer *batch, const struct command *command,
                        const struct slice *args, uint32_t n_args) {
    struct buffer encoded = {0};
    command_encode(&encoded, command, args, n_args);
    command_batch_add(batch, (struct gateway_request_id){0}, buffer_slice(&encoded));
    buffer_free(&encoded);
}

/* The entries that precede this one in the log may still write keys that expire just after the
 * present clock. The watermark therefore must not pass it. */
static void add_watermark(const struct keyspace *keyspace, uint64_t complete_ms,
                          struct buffer *batch) {
    uint64_t clock_ms = keyspace->catalog->state.clock_ms;
    const struct slice arg = SLICE_U64(complete_ms < clock_ms ? complete_ms : clock_ms);
    add_command(batch, &(struct command){.kind = COMMAND_PURGED_UNTIL}, &arg, 1);
}

/* Adds EXPIRE_RECEIPTS for the receipts among a companion's keys, and removes them from the array.
 * Returns the number of keys that remain. */
static uint32_t add_receipts(struct buffer *batch, const struct project *companion,
                             struct slice *keys, uint32_t n_keys) {
    struct slice *ids = mem_zalloc(n_keys, sizeof *ids);
    uint32_t n_ids = 0;
    for (uint32_t i = 0; i < n_keys; i++) {
        if (receipt_owns_row(keys[i])) {
            ids[n_ids++] = receipt_id_of_row(keys[i]);
        } else {
            keys[i - n_ids] = keys[i];
        }
    }
    if (n_ids > 0) {
        uint8_t bytes[PROJECT_NAME_MAX];
        const struct command expire = {
            .kind = COMMAND_EXPIRE_RECEIPTS,
            .project = project_of_database(project_name(companion), companion->database, bytes)};
        add_command(batch, &expire, ids, n_ids);
    }
    mem_free(ids);
    return n_keys - n_ids;
}

/* Adds one PURGE for each project, or FREE_PAGES and EXPIRE_RECEIPTS for a companion. */
static enum error_code add_keys(const struct keyspace *keyspace, struct expiry_sweep *sweep,
                                struct buffer *batch, struct error *error) {
    const struct slice n_pages = SLICE_U64(pages_per_row(keyspace, sweep));
    struct slice *keys = mem_zalloc(1 + sweep->n_rows, sizeof *keys);
    enum error_code code = ERROR_NONE;
    qsort(sweep->rows, sweep->n_rows, sizeof sweep->rows[0], compare_rows);
    for (unsigned i = 0; i < sweep->n_rows;) {
        const struct project *project =
            projects_by_rows_id(&keyspace->catalog->projects, sweep->rows[i].place.project);
        if (project == NULL) {
            code = expiry_index_corrupt_error(keyspace, error);
            break;
        }
        uint32_t n = 0;
        while (i < sweep->n_rows && sweep->rows[i].place.project == project->rows_id) {
            keys[1 + n++] = sweep->rows[i++].place.key;
        }
        struct command purge = {.kind = COMMAND_PURGE, .project = project_name(project)};
        if (!project->holds_pages) {
            add_command(batch, &purge, keys + 1, n);
            continue;
        }
        n = add_receipts(batch, project, keys + 1, n);
        if (n > 0) {
            purge.kind = COMMAND_FREE_PAGES;
            keys[0] = n_pages;
            add_command(batch, &purge, keys, 1 + n);
        }
    }
    mem_free(keys);
    return code;
}

void expiry_prioritize(struct keyspace *keyspace, const struct project *database, uint64_t now_ms) {
    struct urgent_database *all = keyspace->expiry.urgent, *found = all;
    for (unsigned i = 1; i < EXPIRY_URGENT_MAX && found->id != database->id; i++) {
        if (all[i].id == database->id || all[i].until_ms < found->until_ms) {
            found = &all[i];
        }
    }
    *found = (struct urgent_database){database->id, now_ms + URGENT_MS};
}

/* The urgent databases take turns. A step serves the first one that has any work. */
static enum error_code sweep_urgent(struct keyspace *keyspace, uint64_t now_ms,
                                    struct expiry_sweep *sweep, struct error *error) {
    struct expiry *expiry = &keyspace->expiry;
    for (unsigned i = 0, n = 0; i < EXPIRY_URGENT_MAX && n < URGENT_PER_STEP; i++) {
        expiry->last_urgent = (expiry->last_urgent + 1) % EXPIRY_URGENT_MAX;
        const struct urgent_database *urgent = &expiry->urgent[expiry->last_urgent];
        const struct project *database =
            now_ms < urgent->until_ms ? projects_by_id(&keyspace->catalog->projects, urgent->id)
                                      : NULL;
        if (database == NULL) {
            continue;
        }
        n++;
        expiry_sweep_free(sweep);
        *sweep = (struct expiry_sweep){
            .purged_ms = expiry->purged_ms, .until_ms = now_ms, .max_rows = STEP_ROWS_MIN};
        enum error_code code =
            lsm_peek_expired(keyspace->lsm, database->rows_id, database->epoch, sweep, error);
        if (code != ERROR_NONE || sweep->n_rows > 0 || sweep->complete_ms < now_ms) {
            return code;
        }
    }
    return ERROR_NONE;
}

static bool is_worth_an_entry(const struct keyspace *keyspace, const struct expiry_sweep *sweep) {
    const struct expiry *expiry = &keyspace->expiry;
    return sweep->n_rows > 0 || expiry_is_due(expiry->batch_purges_at_ms, sweep->until_ms) ||
           (expiry->unlogged_work >= THRESHOLD(WATERMARK_WORK) &&
            sweep->complete_ms > expiry->purged_ms);
}

enum error_code expiry_plan_purge(struct keyspace *keyspace, uint64_t now_ms, bool restarts,
                                  struct buffer *batch, struct error *error) {
    struct expiry *expiry = &keyspace->expiry;
    struct expiry_sweep sweep = {
        .purged_ms = expiry->purged_ms, .until_ms = now_ms, .max_rows = step_rows(expiry)};
    uint64_t work = lsm_expiry_work(keyspace->lsm);
    if (restarts) {
        lsm_rewind_sweep(keyspace->lsm);
        expiry->n_new_pages = 0; /* A new leader has counted them for as long as it followed. */
    }
    enum error_code code = lsm_sweep_expired(keyspace->lsm, &sweep, error);
    expiry->unlogged_work += lsm_expiry_work(keyspace->lsm) - work;
    expiry->has_backlog = sweep.complete_ms < now_ms;
    expiry->n_written = 0;
    struct expiry_sweep urgent = {0};
    if (code == ERROR_NONE && expiry->has_backlog) {
        code = sweep_urgent(keyspace, now_ms, &urgent, error);
    }
    struct buffer evictions = {0};
    if (code == ERROR_NONE) {
        code = eviction_plan(keyspace, now_ms, restarts, &evictions, error);
    }
    if (code == ERROR_NONE &&
        (evictions.size > 0 || urgent.n_rows > 0 || is_worth_an_entry(keyspace, &sweep))) {
        expiry->unlogged_work = 0;
        command_batch_begin(batch, now_ms, LIMIT_QUOTA_DEFAULT);
        add_watermark(keyspace, sweep.complete_ms, batch);
        code = add_keys(keyspace, &sweep, batch, error);
        if (code == ERROR_NONE && urgent.n_rows > 0) {
            code = add_keys(keyspace, &urgent, batch, error);
        }
        for (struct reader each = reader_make(buffer_slice(&evictions)); each.rest.size > 0;) {
            command_batch_add(batch, (struct gateway_request_id){0}, reader_bytes(&each));
        }
    }
    buffer_free(&evictions);
    expiry->n_new_pages = 0;
    expiry->searched_ms = now_ms;
    expiry_sweep_free(&sweep);
    expiry_sweep_free(&urgent);
    return code;
}
