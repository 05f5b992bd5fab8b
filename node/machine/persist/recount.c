#include "node/machine/persist/recount.h"

#include <inttypes.h>

#include "base/mem.h"
#include "node/lsm/expiry_index.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/pages.h"
#include "node/machine/persist/load.h"
#include "node/machine/persist/once_rows.h"
#include "node/machine/persist/page_check.h"

/* Sums over the live rows of a project. */
struct sums {
    uint64_t keys;
    uint64_t used_bytes;
    uint64_t digest;
    struct page_check pages; /* A companion's check also covers the heads of its database. */
};

struct recount {
    struct machine *machine;
    struct sums *projects; /* in the order of machine->catalog.projects.by_id */
    struct lsm_iterator *rows;
    uint64_t large_results;
    uint64_t expected_large_results;
    uint64_t next_expiry_ms; /* of the keys and tokens */
};

static enum error_code mismatch_error(const struct recount *recount, struct error *error,
                                      const char *what, uint64_t counted, uint64_t kept) {
    return error_set(error, ERROR_CORRUPT,
                     "%s is corrupt: %s: found %" PRIu64 ", expected %" PRIu64
                     "; see docs/corruption.md",
                     recount->machine->tables.database.path, what, counted, kept);
}

static enum error_code count_expiry(struct recount *recount, const struct row *row,
                                    struct error *error) {
    uint64_t purged_ms = recount->machine->keyspace.expiry.purged_ms;
    if (expiry_is_due(row->expires_at_ms, purged_ms)) {
        return mismatch_error(recount, error, "an expired key was not deleted", row->expires_at_ms,
                              purged_ms);
    }
    recount->next_expiry_ms = expiry_earlier(recount->next_expiry_ms, row->expires_at_ms);
    return ERROR_NONE;
}

/* Checks that the cached copy of the row, if any, matches the stored one. */
static enum error_code compare_cached(const struct recount *recount, struct internal_key row_key,
                                      const struct row *row, struct error *error) {
    const struct memtable_row *kept = lsm_get_cached(recount->machine->keyspace.lsm, row_key);
    return kept == NULL || (kept->row.exists && kept->row.hash == row->hash)
               ? ERROR_NONE
               : mismatch_error(recount, error,
                                "checksum of a key on disk compared with its cached copy",
                                row->hash, kept->row.hash);
}

static struct sums *sums_of(const struct recount *recount, const struct project *project) {
    return &recount->projects[projects_index_after(&recount->machine->catalog.projects,
                                                   project->id - 1)];
}

static enum error_code corrupt_collection(const struct recount *recount,
                                          const struct project *project, const char *problem,
                                          struct error *error) {
    return error_set(error, ERROR_CORRUPT,
                     "%s is corrupt: project %s, database %u: %s; see docs/corruption.md",
                     recount->machine->tables.database.path,
                     project_label(project_name(project)).text, project->database, problem);
}

/* Sets *size to what the quota counts for the value. Returns false if the row is malformed. */
static bool count_value(struct recount *recount, const struct project *project, struct slice key,
                        const struct row *row, struct slice value, uint64_t *size) {
    *size = value.size;
    if (row->type == KEY_STRING && !project->holds_pages) {
        return true;
    }
    struct page_check *check =
        &sums_of(recount, project->pages != NULL ? project->pages : project)->pages;
    if (project->holds_pages) {
        return page_check_add_companion_row(check, project, key, row, value);
    }
    struct head head;
    bool is_valid = head_decode(row->type, value, &head);
    *size = head.size;
    return is_valid && page_check_add_head(check, project, value);
}

static enum error_code count_row(struct recount *recount, struct internal_key row_key,
                                 const struct row *row, struct slice value, struct error *error) {
    const struct projects *projects = &recount->machine->catalog.projects;
    const struct project *project = projects_by_rows_id(projects, row_key.project);
    if (row_key.project == 0) {
        recount->large_results++;
        return ERROR_NONE;
    }
    if (project == NULL || project->epoch != row_key.epoch) {
        return mismatch_error(recount, error, "keys that belong to a deleted or cleared project", 1,
                              0);
    }
    uint64_t hash = digest_row(project->seed, row_key.key, row->type, value, row->expires_at_ms);
    if (hash != row->hash) {
        return mismatch_error(recount, error, "checksum of a value", hash, row->hash);
    }
    if (value.size != row->size) {
        return mismatch_error(recount, error, "size of a value", value.size, row->size);
    }
    uint64_t size;
    if (!count_value(recount, project, row_key.key, row, value, &size)) {
        return corrupt_collection(recount, project, "a row of a collection is malformed", error);
    }
    struct sums *sums = sums_of(recount, project);
    sums->keys++;
    sums->used_bytes += row_key.key.size + size;
    sums->digest += hash;
    enum error_code code = compare_cached(recount, row_key, row, error);
    return code == ERROR_NONE ? count_expiry(recount, row, error) : code;
}

static enum error_code count_rows(struct recount *recount, uint64_t *bytes, bool *has_more,
                                  struct error *error) {
    enum { ROW_OVERHEAD_BYTES = 24 };
    const uint64_t max_bytes = *bytes;
    struct buffer value = {0};
    struct internal_key row_key;
    struct row row;
    enum error_code code = ERROR_NONE;
    for (*bytes = 0; code == ERROR_NONE && *bytes < max_bytes;) {
        code = lsm_iterator_next(recount->rows, has_more, &row_key, &row, error);
        if (!*has_more) {
            break;
        }
        value.size = 0;
        code = lsm_iterator_value(recount->rows, &value, error);
        code = code == ERROR_NONE ? count_row(recount, row_key, &row, buffer_slice(&value), error)
                                  : code;
        *bytes += ROW_OVERHEAD_BYTES + row_key.key.size + value.size;
    }
    buffer_free(&value);
    return code;
}

static enum error_code compare_projects(const struct recount *recount, struct error *error) {
    const struct machine *machine = recount->machine;
    struct sums total = {0};
    for (size_t i = 0; i < machine->catalog.projects.count; i++) {
        const struct project *project = machine->catalog.projects.by_id[i];
        const struct sums *sums = &recount->projects[i];
        const char *problem = page_check_problem(&sums->pages);
        if (problem != NULL) {
            return corrupt_collection(recount, project, problem, error);
        }
        if (sums->keys != project->keys) {
            return mismatch_error(recount, error, "number of keys of a project", sums->keys,
                                  project->keys);
        }
        if (sums->used_bytes != project->used_bytes) {
            return mismatch_error(recount, error, "size in bytes of a project", sums->used_bytes,
                                  project->used_bytes);
        }
        if (sums->digest != project->digest) {
            return mismatch_error(recount, error, "digest of a project", sums->digest,
                                  project->digest);
        }
        total.keys += project->is_internal ? 0 : sums->keys;
        total.used_bytes += project->is_internal ? 0 : sums->used_bytes;
        total.digest += sums->digest + digest_project(project->seed, project->quota);
    }
    if (total.keys != machine->catalog.state.keys) {
        return mismatch_error(recount, error, "keys", total.keys, machine->catalog.state.keys);
    }
    if (total.used_bytes != machine->catalog.state.used_bytes) {
        return mismatch_error(recount, error, "bytes", total.used_bytes,
                              machine->catalog.state.used_bytes);
    }
    total.digest += machine->executor.once.digest;
    total.digest += machine->catalog.tokens.digest + settings_digest(&machine->catalog);
    if (total.digest != machine->catalog.state.digest) {
        return mismatch_error(recount, error, "digest", total.digest,
                              machine->catalog.state.digest);
    }
    return ERROR_NONE;
}

static enum error_code compare_expiry(const struct recount *recount, struct error *error) {
    struct machine *machine = recount->machine;
    uint64_t next_ms =
        expiry_earlier(recount->next_expiry_ms, once_next_expiry(&machine->executor.once));
    lsm_rewind_sweep(machine->keyspace.lsm);
    enum error_code code = executor_update_state(&machine->executor, error);
    return code != ERROR_NONE || next_ms == 0 ||
                   expiry_is_due(machine->catalog.state.next_expiry_ms, next_ms)
               ? code
               : mismatch_error(recount, error, "earliest key expiry time", next_ms,
                                machine->catalog.state.next_expiry_ms);
}

static enum error_code compare_totals(const struct recount *recount, struct error *error) {
    enum error_code code = compare_projects(recount, error);
    if (code == ERROR_NONE && recount->large_results != recount->expected_large_results) {
        return mismatch_error(recount, error, "number of large stored ONCE results",
                              recount->large_results, recount->expected_large_results);
    }
    return code == ERROR_NONE ? compare_expiry(recount, error) : code;
}

/* Checks the metadata tables. The caller must call release() even after an error. */
static enum error_code start(struct recount *recount, struct machine *machine,
                             struct error *error) {
    *recount = (struct recount){
        .machine = machine,
        .projects = mem_zalloc(machine->catalog.projects.count, sizeof(struct sums)),
    };
    enum error_code code = once_recount(machine, &recount->expected_large_results, error);
    recount->rows = lsm_iterator_begin(machine->keyspace.lsm, (struct internal_key){0});
    return code == ERROR_NONE ? tokens_recount(machine, &recount->next_expiry_ms, error) : code;
}

static enum error_code advance(struct recount *recount, uint64_t *bytes, bool *has_more,
                               struct error *error) {
    *has_more = true;
    enum error_code code = count_rows(recount, bytes, has_more, error);
    return code == ERROR_NONE && !*has_more ? compare_totals(recount, error) : code;
}

static void release(struct recount *recount) {
    lsm_iterator_end(recount->rows);
    mem_free(recount->projects);
}

enum error_code recount_begin(struct recount **recount, struct machine *machine,
                              struct error *error) {
    *recount = mem_alloc(sizeof **recount);
    enum error_code code = start(*recount, machine, error);
    /* The WAL of a live shard would grow for as long as this connection reads its old state. */
    database_disconnect(&machine->tables.database);
    if (code != ERROR_NONE) {
        recount_cancel(recount);
    }
    return code;
}

enum error_code recount_step(struct recount **recount, uint64_t *bytes, struct error *error) {
    bool has_more;
    enum error_code code = advance(*recount, bytes, &has_more, error);
    if (code != ERROR_NONE || !has_more) {
        recount_cancel(recount);
    }
    return code;
}

void recount_cancel(struct recount **recount) {
    if (*recount != NULL) {
        release(*recount);
        machine_free((*recount)->machine);
        mem_free(*recount);
        *recount = NULL;
    }
}

enum error_code machine_recount(struct machine *machine, struct error *error) {
    struct recount recount;
    uint64_t bytes = UINT64_MAX;
    bool has_more;
    enum error_code code = machine_flush(machine, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = start(&recount, machine, error);
    code = code == ERROR_NONE ? advance(&recount, &bytes, &has_more, error) : code;
    release(&recount);
    return code;
}

enum error_code machine_check(struct machine *machine, struct error *error) {
    enum error_code code = database_check_pages(&machine->tables.database, error);
    if (code == ERROR_NONE && !machine->tables.is_legacy) {
        struct lsm_snapshot *rows = lsm_snapshot_take(machine->keyspace.lsm);
        code = lsm_snapshot_verify(rows, error);
        lsm_snapshot_release(rows);
    }
    return code == ERROR_NONE ? machine_recount(machine, error) : code;
}

enum error_code machine_verify(const struct machine_options *options, struct machine_state *state,
                               struct error *error) {
    struct machine *machine;
    enum error_code code = machine_open_to_read(&machine, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = machine_check(machine, error);
    *state = machine_state(machine);
    machine_free(machine);
    return code;
}
