/* Reads about projects and their tokens. */
#include "base/limits.h"
#include "node/machine/catalog/access.h"
#include "node/machine/catalog/credentials.h"
#include "node/machine/catalog/evictor.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/usage.h"
#include "node/machine/keyspace/context.h"

/* Lists projects by ID. IDs never change, so paging misses no project that exists throughout. */
void read_project_list(struct operation *op) {
    uint64_t after = next_number(op);
    uint64_t limit = next_number(op);
    const struct projects *projects = &op->context->catalog->projects;
    size_t from = projects_index_after(projects, after);
    size_t left = projects->count - from;
    limit = limit < LIMIT_PROJECTS_LISTED ? limit : LIMIT_PROJECTS_LISTED;
    uint32_t count = 0, shown = 0;
    /* Usage records appear in the background, and must not change the size of a page. */
    for (uint64_t examined = 0; count < left; count++) {
        const struct project *project = projects->by_id[from + count];
        if (!project_has_trait(project, KIND_UNREPORTED) && examined++ == limit) {
            break;
        }
        shown += project_has_trait(project, KIND_LISTED);
    }
    bool has_splits = op->context->catalog->slots.n_splits > 0;
    result_begin_array(op->result, has_splits ? 3 : 2);
    bool ends = count == left || count == 0;
    result_add_integer(op->result, ends ? 0 : (int64_t)projects->by_id[from + count - 1]->id);
    result_add_array(op->result, shown);
    for (uint32_t i = 0; i < count; i++) {
        struct slice name = project_name(projects->by_id[from + i]);
        if (project_name_has_trait(name, KIND_LISTED)) {
            result_add_bulk(op->result, name);
        }
    }
    if (has_splits) { /* the caller may not know of these splits yet */
        result_add_integer(op->result, slot_map_shards(&op->context->catalog->slots));
    }
}

static void put_eviction(struct operation *op) {
    const struct project *owner = op->project->owner;
    unsigned databases = owner->evictor != NULL ? owner->evictor->databases : 0;
    uint64_t evicted_keys = usage_evicted_keys(op);
    if (databases != 0 || evicted_keys != 0) {
        buffer_put_u64(&op->result->data, 0);
        buffer_put_u64(&op->result->data, databases);
        buffer_put_u64(&op->result->data,
                       project_total_bytes(owner) - project_charged_bytes(owner));
        buffer_put_u64(&op->result->data, evicted_keys);
    }
}

void read_project_info(struct operation *op) {
    op->result->kind = RESULT_NIL;
    if (op->project != NULL) {
        op->result->kind = RESULT_INTEGERS;
        buffer_put_u64(&op->result->data, project_total_keys(op->project));
        buffer_put_u64(&op->result->data, project_total_bytes(op->project));
        buffer_put_u64(&op->result->data, op->project->quota);
        buffer_put_u64(&op->result->data,
                       request_rate_of(op->project->rate, catalog_now_ms(op->context->catalog)));
    }
    for (const struct project *each = op->project; each != NULL; each = project_next_live(each)) {
        if (each->database > 0 && each->keys > 0) {
            buffer_put_u64(&op->result->data, each->database);
        }
    }
    if (op->project != NULL && op->context->catalog->state.level >= MACHINE_LEVEL_6) {
        put_eviction(op);
    }
}

void read_token_list(struct operation *op) {
    op->result->kind = RESULT_NIL;
    if (op->project == NULL) {
        return;
    }
    op->result->kind = RESULT_INTEGERS;
    for (unsigned i = 0; i < op->project->n_tokens; i++) {
        const struct token *token = &op->project->tokens[i];
        if (expiry_has_passed(op->context->catalog, token->expires_at_ms)) {
            continue;
        }
        buffer_put_u64(&op->result->data, token->id);
        buffer_put_u64(&op->result->data, token->access);
        buffer_put_u64(&op->result->data, token->created_ms);
        buffer_put_u64(&op->result->data, token->expires_at_ms);
    }
}

/* Does the same work whether the project, token or secret is wrong, so that timing reveals
 * nothing. */
static bool check_secret(struct operation *op, const struct token *token) {
    if (!token_matches(token, next_arg(op)) ||
        expiry_has_passed(op->context->catalog, token->expires_at_ms)) {
        result_set_error(op->result, ERROR_WRONGPASS, "%s", error_describe(ERROR_WRONGPASS));
        return false;
    }
    return true;
}

void read_authenticate(struct operation *op) {
    const struct token *token = token_find(op->project, next_number(op));
    if (check_secret(op, token)) {
        result_set_integer(op->result, token->access);
    }
}

void read_token_owner(struct operation *op) {
    uint32_t name_hash = (uint32_t)next_number(op);
    uint64_t id = next_number(op);
    const struct project *owner = token_owner(op->context->catalog, name_hash, id);
    const struct token *token = token_find(owner, id);
    if (check_secret(op, token)) {
        result_set_bulk(op->result, slice_make(&token->access, 1));
        buffer_append_slice(&op->result->data, project_name(owner));
    }
}

void read_usage(struct operation *op) {
    const struct project *owner = operation_owner(op);
    op->result->kind = RESULT_INTEGERS;
    buffer_put_u64(&op->result->data, owner != NULL ? project_total_keys(owner) : 0);
    buffer_put_u64(&op->result->data, owner != NULL ? project_total_bytes(owner) : 0);
    buffer_put_u64(&op->result->data, owner != NULL ? owner->quota : 0);
}

void read_info_counts(struct operation *op) {
    const struct project *owner = operation_owner(op);
    struct buffer name = project_of_scripts(op->command->project);
    const struct project *scripts =
        projects_find(&op->context->catalog->projects, buffer_slice(&name));
    buffer_free(&name);
    op->result->kind = RESULT_INTEGERS;
    bool is_extended = op->command->kind == COMMAND_INFO_KEYSPACE;
    if (is_extended) {
        buffer_put_u64(&op->result->data, usage_deleted_index(op));
        buffer_put_u64(&op->result->data, owner != NULL ? owner->evicted_keys : 0);
    }
    buffer_put_u64(&op->result->data, scripts != NULL ? scripts->keys : 0);
    buffer_put_u64(&op->result->data, scripts != NULL ? scripts->used_bytes : 0);
    buffer_put_u64(&op->result->data, owner != NULL ? owner->expired_keys : 0);
    for (const struct project *each = owner; each != NULL; each = project_next_live(each)) {
        buffer_put_u64(&op->result->data, each->database);
        buffer_put_u64(&op->result->data, each->keys);
        if (is_extended) {
            buffer_put_u64(&op->result->data, each->expiring.count);
            buffer_put_u64(
                &op->result->data,
                expiring_average_ttl_ms(each->expiring, catalog_now_ms(op->context->catalog)));
        }
    }
}

void read_dbsize(struct operation *op) {
    result_set_integer(op->result, (int64_t)(op->project != NULL ? op->project->keys : 0));
}

void read_credentials(struct operation *op) {
    op->result->kind = RESULT_NIL;
    if (next_number(op) != op->context->catalog->state.credentials) {
        op->result->kind = RESULT_BULK;
        credential_table_encode(&op->result->data, op->context->catalog);
    }
}
