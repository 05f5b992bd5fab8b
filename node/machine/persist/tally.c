#include "node/machine/persist/tally.h"

#include <inttypes.h>

#include "node/lsm/inspect.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/pages.h"

struct tally tally_begin(const struct executor *executor, const char *path) {
    return (struct tally){
        .executor = executor,
        .path = path,
        .projects = mem_zalloc(executor->catalog->projects.count, sizeof(struct project_sums))};
}

void tally_end(struct tally *tally) {
    mem_free(tally->projects);
}

enum error_code tally_mismatch_error(const struct tally *tally, struct error *error,
                                     const char *what, uint64_t counted, uint64_t kept) {
    return error_set(error, ERROR_CORRUPT,
                     "%s is corrupt: %s: found %" PRIu64 ", expected %" PRIu64
                     "; see docs/corruption.md",
                     tally->path, what, counted, kept);
}

static enum error_code count_expiry(struct tally *tally, const struct row *row,
                                    struct error *error) {
    uint64_t purged_ms = tally->executor->keyspace->expiry.purged_ms;
    if (expiry_is_due(row->expires_at_ms, purged_ms)) {
        return tally_mismatch_error(tally, error, "an expired key was not deleted",
                                    row->expires_at_ms, purged_ms);
    }
    tally->next_expiry_ms = expiry_earlier(tally->next_expiry_ms, row->expires_at_ms);
    return ERROR_NONE;
}

/* Checks that the cached copy of the row, if any, matches the stored one. */
static enum error_code compare_cached(const struct tally *tally, struct internal_key row_key,
                                      const struct row *row, struct error *error) {
    const struct memtable_row *kept = lsm_inspect_cached(tally->executor->keyspace->lsm, row_key);
    return kept == NULL || (kept->row.exists && kept->row.hash == row->hash)
               ? ERROR_NONE
               : tally_mismatch_error(tally, error,
                                      "checksum of a key on disk compared with its cached copy",
                                      row->hash, kept->row.hash);
}

struct project_sums *tally_sums_of(const struct tally *tally, const struct project *project) {
    return &tally->projects[projects_index_after(&tally->executor->catalog->projects,
                                                 project->id - 1)];
}

static enum error_code corrupt_collection(const struct tally *tally, const struct project *project,
                                          const char *problem, struct error *error) {
    return error_set(
        error, ERROR_CORRUPT, "%s is corrupt: project %s, database %u: %s; see docs/corruption.md",
        tally->path, project_label(project_name(project)).text, project->database, problem);
}

/* Sets *size to what the quota counts for the value. Returns false if the row is malformed. */
static bool count_value(struct tally *tally, const struct project *project, struct slice key,
                        const struct row *row, struct slice value, uint64_t *size) {
    *size = value.size;
    if (row->type == KEY_STRING && !project->holds_pages) {
        return true;
    }
    struct page_check *check =
        &tally_sums_of(tally, project->pages != NULL ? project->pages : project)->pages;
    if (project->holds_pages) {
        return page_check_add_companion_row(check, project, key, row, value);
    }
    struct head head;
    bool is_valid = head_decode(row->type, value, &head);
    *size = head.size;
    return is_valid && page_check_add_head(check, project, value);
}

enum error_code tally_add_row(struct tally *tally, struct internal_key row_key,
                              const struct row *row, struct slice value, struct error *error) {
    const struct projects *projects = &tally->executor->catalog->projects;
    const struct project *project = projects_by_rows_id(projects, row_key.project);
    if (row_key.project == 0) {
        tally->large_results++;
        return ERROR_NONE;
    }
    if (project == NULL || project->epoch != row_key.epoch) {
        return tally_mismatch_error(tally, error,
                                    "keys that belong to a deleted or cleared project", 1, 0);
    }
    uint64_t hash = digest_row(project->seed, row_key.key, row->type, value, row->expires_at_ms);
    if (hash != row->hash) {
        return tally_mismatch_error(tally, error, "checksum of a value", hash, row->hash);
    }
    if (value.size != row->size) {
        return tally_mismatch_error(tally, error, "size of a value", value.size, row->size);
    }
    uint64_t size;
    if (!count_value(tally, project, row_key.key, row, value, &size)) {
        return corrupt_collection(tally, project, "a row of a collection is malformed", error);
    }
    struct project_sums *sums = tally_sums_of(tally, project);
    sums->keys++;
    sums->expiring_keys += row->expires_at_ms != 0;
    sums->used_bytes += row_key.key.size + size;
    sums->digest += hash;
    enum error_code code = compare_cached(tally, row_key, row, error);
    return code == ERROR_NONE ? count_expiry(tally, row, error) : code;
}

enum error_code tally_compare(const struct tally *tally, struct error *error) {
    const struct catalog *catalog = tally->executor->catalog;
    struct project_sums total = {0};
    for (size_t i = 0; i < catalog->projects.count; i++) {
        const struct project *project = catalog->projects.by_id[i];
        const struct project_sums own = {
            .keys = project->keys, .used_bytes = project->used_bytes, .digest = project->digest};
        const struct project_sums *sums =
            tally->projects[i].is_skipped ? &own : &tally->projects[i];
        const char *problem = page_check_problem(&sums->pages);
        if (problem != NULL) {
            return corrupt_collection(tally, project, problem, error);
        }
        if (sums->keys != project->keys) {
            return tally_mismatch_error(tally, error, "number of keys of a project", sums->keys,
                                        project->keys);
        }
        if (sums->used_bytes != project->used_bytes) {
            return tally_mismatch_error(tally, error, "size in bytes of a project",
                                        sums->used_bytes, project->used_bytes);
        }
        if (sums->digest != project->digest) {
            return tally_mismatch_error(tally, error, "digest of a project", sums->digest,
                                        project->digest);
        }
        total.keys += project->is_internal ? 0 : sums->keys;
        total.used_bytes += project->is_internal ? 0 : sums->used_bytes;
        total.digest += sums->digest + digest_project(project->seed, project->quota);
    }
    if (total.keys != catalog->state.keys) {
        return tally_mismatch_error(tally, error, "keys", total.keys, catalog->state.keys);
    }
    if (total.used_bytes != catalog->state.used_bytes) {
        return tally_mismatch_error(tally, error, "bytes", total.used_bytes,
                                    catalog->state.used_bytes);
    }
    total.digest += tally->executor->once.digest;
    total.digest += catalog->tokens.digest + settings_digest(catalog);
    if (total.digest != catalog->state.digest) {
        return tally_mismatch_error(tally, error, "digest", total.digest, catalog->state.digest);
    }
    return ERROR_NONE;
}
