#include "node/machine/exec/request_check.h"

#include <inttypes.h>

#include "node/lsm/inspect.h"
#include "node/lsm/row/digest.h"
#include "node/machine/exec/executor.h"

/* What each request may spend on projects and on rows, and what those cost. */
enum { PROJECTS_CREDIT_NS = 2000, ROWS_CREDIT_NS = 1000, PROJECT_NS = 120, ROW_NS = 60 };

/* ---- fingerprints ---- */

struct survey {
    const struct operation_context *context;
    struct slice owner;
    uint64_t *fingerprints;
};

static enum check_scope scope_of(const struct project *project, struct slice owner) {
    if (project->kind == PROJECT_OF_USAGE || project->kind == PROJECT_OF_CREDENTIALS) {
        return SCOPE_SHARED;
    }
    if (!slice_equal(project_owner(project_name(project)), owner)) {
        return SCOPE_OTHER;
    }
    return project->is_staged ? SCOPE_STAGED : project->holds_pages ? SCOPE_PAGES : SCOPE_OWN;
}

static uint64_t fingerprint_project(const struct project *project, bool has_expiring) {
    const struct expiring_keys expiring =
        has_expiring ? project->expiring : (struct expiring_keys){0};
    const uint64_t fields[] = {project->id,          project->rows_id, project->epoch,
                               project->min_version, project->quota,   project->used_bytes,
                               project->keys,        project->digest,  project->state,
                               project->muted,       expiring.count,   expiring.expiry_sum_s};
    uint64_t hash = digest_bytes(project->seed, slice_make(fields, sizeof fields));
    for (unsigned i = 0; i < project->n_tokens; i++) {
        hash += token_digest(project->seed, &project->tokens[i]);
    }
    return project->settings.size > 0 ? digest_bytes(hash, buffer_slice(&project->settings)) : hash;
}

/* The running entry can change its own rows in place, so their stored hashes are not enough. */
static void add_row(void *data, const struct memtable_row *kept) {
    const struct survey *survey = data;
    const struct project *project =
        projects_by_rows_id(&survey->context->catalog->projects, kept->project);
    if (project == NULL || project->epoch != kept->epoch) {
        return;
    }
    const struct row *row = &kept->row;
    const uint64_t fields[] = {kept->project, kept->is_edited, row->exists,  row->type,
                               row->size,     row->hash,       row->version, row->expires_at_ms};
    uint64_t hash = digest_bytes(kept->hash, slice_make(fields, sizeof fields));
    survey->fingerprints[scope_of(project, survey->owner)] +=
        row->version == survey->context->index ? digest_bytes(hash, memtable_row_value(kept))
                                               : hash;
}

/* Omits the empty projects of the request's owner whose IDs are above `last_id`. */
static void take_fingerprints(const struct request_check *check, struct survey survey,
                              uint64_t last_id) {
    const struct projects *projects = &survey.context->catalog->projects;
    for (size_t i = 0; i < projects->count; i++) {
        const struct project *project = projects->by_id[i];
        enum check_scope scope = scope_of(project, survey.owner);
        if (project->id <= last_id || project->keys > 0 || project->n_tokens > 0 ||
            scope == SCOPE_OTHER) {
            survey.fingerprints[scope] +=
                fingerprint_project(project, !check->state.is_counting_expiring);
        }
    }
    if (check->has_rows) {
        lsm_inspect_changes(survey.context->keyspace->lsm, add_row, &survey);
    }
}

void request_check_begin(struct request_check *check, struct operation_context *context,
                         const struct command *command) {
    const struct keyspace *keyspace = context->keyspace;
    const struct projects *projects = &context->catalog->projects;
    const struct machine_events *events = keyspace->events;
    struct check_sampling *sampling = &context->executor->sampling;
    *check = (struct request_check){.state = context->catalog->state,
                                    .last_project_id = projects->last_id,
                                    .n_purged = keyspace->n_purged};
    if (events != NULL) {
        check->events = (struct machine_event_cursor){events->bytes.size, events->last_index,
                                                      events->project_at, events->project_size};
    }
    sampling->projects_ns += PROJECTS_CREDIT_NS;
    sampling->rows_ns += ROWS_CREDIT_NS;
    check->is_sampled = sampling->checks_all_requests ||
                        check_credit_take(&sampling->projects_ns, projects->count * PROJECT_NS);
    if (check->is_sampled) {
        check->has_rows = sampling->checks_all_requests ||
                          check_credit_take(&sampling->rows_ns,
                                            lsm_inspect_extent(keyspace->lsm).cached_rows * ROW_NS);
        take_fingerprints(
            check, (struct survey){context, project_owner(command->project), check->fingerprints},
            UINT64_MAX);
    }
}

/* ---- what a request may change ---- */

enum {
    CHANGES_OWN = 1 << SCOPE_OWN | 1 << SCOPE_PAGES | 1 << SCOPE_STAGED,
    CHANGES_ALL = (1 << CHECK_SCOPES) - 1,
    CREATES_EMPTY_DATABASES = 1 << CHECK_SCOPES
};

static bool reports_no_effect(enum command_kind kind, const struct result *result) {
    return result->kind == RESULT_ERROR || result->kind == RESULT_SCRIPT_CONFLICT ||
           (kind == COMMAND_TRANSACTION && result->kind == RESULT_NIL) ||
           (kind == COMMAND_ATOMIC && result->kind == RESULT_INTEGER);
}

static unsigned changes_of_success(enum command_kind kind) {
    if (kind == COMMAND_SPLIT || kind == COMMAND_RAISE_LEVEL) {
        return CHANGES_ALL;
    }
    return CHANGES_OWN |
           (command_has_trait(kind, TRAIT_ADMINISTERS | TRAIT_UNCOUNTED) ? 1 << SCOPE_SHARED : 0);
}

/* Without a rollback, a failed write keeps two effects that no read of a key can see: it has purged
 * the expired keys that it met, and it may have created the database that it was to write to. */
static unsigned allowed_changes(const struct request_check *check, const struct keyspace *keyspace,
                                const struct command *command, const struct result *result) {
    if (!keyspace->is_applying || result->is_replay) {
        return 0;
    }
    enum command_kind kind = command->kind == COMMAND_ONCE
                                 ? command_view(command_unwrap_once(command)).kind
                                 : command->kind;
    unsigned purges = keyspace->n_purged != check->n_purged ? CHANGES_OWN : 0;
    if (!command_is_write(kind)) { /* An ordered read is applied like a write. */
        return purges;
    }
    if (!reports_no_effect(kind, result)) {
        return changes_of_success(kind);
    }
    unsigned discards = result->kind == RESULT_ERROR && result->integer == REFUSAL_STAGE_QUOTA
                            ? 1 << SCOPE_STAGED
                            : 0;
    /* Any attempt to pop confirms the delivery of the connection's previous pop. */
    if (command_has_trait(kind, TRAIT_HAS_RECEIPT)) {
        discards |= 1 << SCOPE_PAGES;
    }
    if (command_has_trait(kind, TRAIT_NESTS) &&
        (result_is_limit(result) || result_is_postponed(result))) {
        return check->state.level >= MACHINE_LEVEL_7 ? discards : CHANGES_OWN;
    }
    return discards | CREATES_EMPTY_DATABASES | purges;
}

/* ---- the comparison; each function returns what has changed wrongly, or NULL ---- */

static const char *compare_state(const struct machine_state *before,
                                 const struct machine_state *after, unsigned allowed) {
    if (before->clock_ms != after->clock_ms || before->applied_index != after->applied_index) {
        return "the shard's clock or index";
    }
    bool is_equal = before->digest == after->digest && before->keys == after->keys &&
                    before->used_bytes == after->used_bytes &&
                    before->page_bytes == after->page_bytes && before->limits == after->limits &&
                    before->credentials == after->credentials;
    return allowed != 0 || is_equal ? NULL : "the shard's totals";
}

static const char *compare_events(struct machine_event_cursor from,
                                  const struct machine_events *events, struct slice owner,
                                  unsigned allowed) {
    if (events == NULL || events->lost || allowed == CHANGES_ALL ||
        events->bytes.size == from.offset) {
        return NULL;
    }
    if ((allowed & 1 << SCOPE_OWN) == 0 || events->bytes.size < from.offset) {
        return "the events";
    }
    for (struct machine_event event;
         machine_event_next(buffer_slice(&events->bytes), &from, &event);) {
        if (!slice_equal(event.project, owner) && !project_is_hidden(event.project)) {
            return "the events of another project";
        }
    }
    return NULL;
}

static const char *compare_projects(const struct request_check *check,
                                    const struct operation_context *context, struct slice owner,
                                    unsigned allowed) {
    static const char *const names[CHECK_SCOPES] = {
        "its own project", "its pages or receipts", "its staged keys",
        "usage records or credentials", "another project"};
    uint64_t after[CHECK_SCOPES] = {0};
    take_fingerprints(check, (struct survey){context, owner, after},
                      (allowed & CREATES_EMPTY_DATABASES) != 0 ? check->last_project_id
                                                               : UINT64_MAX);
    for (unsigned scope = 0; scope < CHECK_SCOPES; scope++) {
        if ((allowed >> scope & 1) == 0 && after[scope] != check->fingerprints[scope]) {
            return names[scope];
        }
    }
    return NULL;
}

void request_check_end(const struct request_check *check, const struct operation_context *context,
                       const struct command *command, const struct result *result) {
    const struct keyspace *keyspace = context->keyspace;
    if (context->code != ERROR_NONE && keyspace->is_applying) {
        return; /* The replica abandons this state. */
    }
    ASSERT(keyspace->savepoint == NULL && !keyspace->keeps_expired && !context->ignores_quota);
    ASSERT(context->request == NULL && context->transaction == NULL && context->result == NULL);
    ASSERT(context->cached_bytes == 0 && !context->script_applied);
    ASSERT(!keyspace->is_applying || context->now_ms >= check->state.clock_ms);
    struct slice owner = project_owner(command->project);
    unsigned allowed = allowed_changes(check, keyspace, command, result);
    const char *changed =
        check->is_sampled ? compare_projects(check, context, owner, allowed) : NULL;
    changed =
        changed != NULL ? changed : compare_state(&check->state, &context->catalog->state, allowed);
    changed =
        changed != NULL ? changed : compare_events(check->events, keyspace->events, owner, allowed);
    if (changed != NULL) {
        assert_fatal(
            "shard %u, after entry %" PRIu64
            ": operation %u of project %s has changed %s (result kind %u, number %" PRId64 ")",
            context->catalog->shard, check->state.applied_index, (unsigned)command->kind,
            project_label(command->project).text, changed, (unsigned)result->kind, result->integer);
    }
}
