#include "node/machine/keyspace/expiry.h"

#include "node/lsm/expiry_index.h"
#include "node/machine/catalog/tokens.h"

enum error_code expiry_index_corrupt_error(const struct keyspace *keyspace, struct error *error) {
    return corruption_error(keyspace->path, "the expiry index does not match the stored keys",
                            error);
}

/* Removes a row that the expiry index has returned. */
static enum error_code remove_indexed(struct keyspace *keyspace, const struct expired_row *row,
                                      struct error *error) {
    struct project *project = projects_by_rows_id(&keyspace->catalog->projects, row->place.project);
    if (project == NULL || project->epoch != row->place.epoch) {
        return expiry_index_corrupt_error(keyspace, error);
    }
    uint64_t keys = project->keys;
    enum error_code code = row_purge(keyspace, project, row->place.key, row->expires_at_ms, error);
    return code == ERROR_NONE && project->keys == keys ? expiry_index_corrupt_error(keyspace, error)
                                                       : code;
}

/* ---- the clock ---- */

/* Below feature level 4, every batch starts with this step. *left_ms is the expiry of the first
 * expired row that remains, or 0. */
static enum error_code purge_in_order(struct keyspace *keyspace, uint64_t now_ms, uint64_t *left_ms,
                                      struct error *error) {
    const struct expiry_search_range range = {.purged_ms = keyspace->expiry.purged_ms,
                                              .until_ms = now_ms};
    uint64_t used_bytes = keyspace->catalog->state.used_bytes;
    enum error_code code = ERROR_NONE;
    for (unsigned n = 0; code == ERROR_NONE; n++) {
        struct expired_row first;
        code = lsm_first_expired(keyspace->lsm, range, &first, error);
        *left_ms = first.expires_at_ms;
        if (*left_ms == 0 || n == MACHINE_PURGE_STEP ||
            used_bytes - keyspace->catalog->state.used_bytes >= MACHINE_PURGE_BYTES) {
            break;
        }
        code = remove_indexed(keyspace, &first, error);
    }
    return code;
}

/* Returns the expiry time of the first expired token that remains, or 0. */
static uint64_t purge_tokens(struct keyspace *keyspace, uint64_t now_ms) {
    struct catalog *catalog = keyspace->catalog;
    const struct token_expiry *first;
    for (unsigned n = 0; (first = tokens_first_expiring(catalog)) != NULL && first->at_ms <= now_ms;
         n++) {
        if (n == MACHINE_PURGE_STEP) {
            return first->at_ms;
        }
        keyspace_revoke_token(keyspace, projects_by_id(&catalog->projects, first->project),
                              first->token);
    }
    return 0;
}

enum error_code expiry_advance(struct keyspace *keyspace, uint64_t now_ms, uint64_t session_left_ms,
                               struct error *error) {
    uint64_t left_ms = 0;
    bool is_exact = expiry_is_exact(&keyspace->catalog->state);
    enum error_code code =
        is_exact ? ERROR_NONE : purge_in_order(keyspace, now_ms, &left_ms, error);
    if (code != ERROR_NONE) {
        return code;
    }
    uint64_t token_left_ms = purge_tokens(keyspace, now_ms);
    if (is_exact) {
        keyspace->catalog->state.clock_ms = now_ms;
        return ERROR_NONE;
    }
    left_ms = expiry_earlier(left_ms, expiry_earlier(session_left_ms, token_left_ms));
    uint64_t clock_ms = left_ms != 0 ? left_ms - 1 : now_ms;
    /* Every remaining key expires after the old clock, so the clock cannot move back. */
    if (clock_ms < keyspace->catalog->state.clock_ms) {
        return expiry_index_corrupt_error(keyspace, error);
    }
    keyspace->catalog->state.clock_ms = clock_ms;
    keyspace->expiry.purged_ms = clock_ms;
    return ERROR_NONE;
}

enum error_code expiry_update_next(struct keyspace *keyspace, uint64_t session_ms,
                                   struct error *error) {
    struct expiry *expiry = &keyspace->expiry;
    uint64_t row_ms = 0;
    enum error_code code = lsm_next_expiry(keyspace->lsm, expiry->purged_ms, &row_ms, error);
    const struct token_expiry *token = tokens_first_expiring(keyspace->catalog);
    uint64_t other_ms = expiry_earlier(session_ms, token != NULL ? token->at_ms : 0);
    keyspace->catalog->state.next_expiry_ms = expiry_earlier(row_ms, other_ms);
    expiry->batch_purges_at_ms = expiry_is_exact(&keyspace->catalog->state)
                                     ? other_ms
                                     : keyspace->catalog->state.next_expiry_ms;
    return code;
}

/* ---- quotas ---- */

/* A project can be far above a quota that was lowered. Only purging all of its expired keys would
 * show whether a write fits. After this many, it is enough that the write does not increase the
 * project's usage. The number decides results, so all replicas must agree on it. */
enum { RECLAIM_KEYS = 256 };

enum error_code expiry_reclaim(struct keyspace *keyspace, const struct project *project,
                               uint64_t growth, bool *fits, struct error *error) {
    struct expiry_search_range range = {.purged_ms = keyspace->expiry.purged_ms,
                                        .until_ms = keyspace->catalog->state.clock_ms};
    const struct project *database = project;
    uint64_t used_bytes = project_total_bytes(project);
    uint64_t n_purged = 0;
    enum error_code code = ERROR_NONE;
    *fits = false;
    while (database != NULL && code == ERROR_NONE && range.purged_ms < range.until_ms && !*fits) {
        struct expired_row first;
        range.project = database->rows_id;
        range.epoch = database->epoch;
        code = lsm_first_expired(keyspace->lsm, range, &first, error);
        if (first.expires_at_ms == 0) {
            database = project_next_live(database);
            continue;
        }
        code = remove_indexed(keyspace, &first, error);
        uint64_t wanted = project_total_bytes(project) + growth;
        *fits = wanted <= project->quota || (++n_purged >= RECLAIM_KEYS && wanted <= used_bytes);
    }
    return code;
}
