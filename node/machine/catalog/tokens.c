#include "node/machine/catalog/tokens.h"

#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/codec/project_name.h"

const struct project *token_owner(const struct catalog *catalog, uint32_t name_hash, uint64_t id) {
    for (struct hash_node *node = hash_table_chain(&catalog->projects.by_name, name_hash);
         node != NULL; node = node->next) {
        const struct project *project = LIST_ENTRY(node, struct project, node);
        if (project->kind == PROJECT_OF_USER && token_find(project, id) != NULL) {
            return project;
        }
    }
    return NULL;
}

/* --- when tokens expire ---------------------------------------------------------------------- */

static bool is_earlier(const struct token_expiry *a, const struct token_expiry *b) {
    if (a->at_ms != b->at_ms) {
        return a->at_ms < b->at_ms;
    }
    return a->project != b->project ? a->project < b->project : a->token < b->token;
}

static void heap_push(struct tokens *tokens, struct token_expiry expiry) {
    ARRAY_GROW(tokens->heap, tokens->heap_count, tokens->heap_capacity, 16);
    size_t at = tokens->heap_count++;
    for (; at > 0 && is_earlier(&expiry, &tokens->heap[(at - 1) / 2]); at = (at - 1) / 2) {
        tokens->heap[at] = tokens->heap[(at - 1) / 2];
    }
    tokens->heap[at] = expiry;
}

static void heap_pop(struct tokens *tokens) {
    struct token_expiry last = tokens->heap[--tokens->heap_count];
    size_t at = 0;
    for (size_t child = 1; child < tokens->heap_count; child = 2 * at + 1) {
        if (child + 1 < tokens->heap_count &&
            is_earlier(&tokens->heap[child + 1], &tokens->heap[child])) {
            child++;
        }
        if (!is_earlier(&tokens->heap[child], &last)) {
            break;
        }
        tokens->heap[at] = tokens->heap[child];
        at = child;
    }
    if (tokens->heap_count > 0) {
        tokens->heap[at] = last;
    }
}

static void push_expiry(struct catalog *catalog, const struct project *project,
                        const struct token *token) {
    heap_push(&catalog->tokens,
              (struct token_expiry){token->expires_at_ms, project->id, token->id});
}

/* Revoked tokens leave stale heap entries, so the heap is rebuilt before they dominate it. A
 * rebuild visits every project, and therefore waits for at least that many revocations. */
static void limit_heap(struct catalog *catalog) {
    enum { HEAP_SLACK = 64 };
    struct tokens *tokens = &catalog->tokens;
    if (tokens->heap_count <= 2 * tokens->n_expiring + catalog->projects.count + HEAP_SLACK) {
        return;
    }
    tokens->heap_count = 0;
    for (size_t i = 0; i < catalog->projects.count; i++) {
        const struct project *project = catalog->projects.by_id[i];
        for (unsigned j = 0; j < project->n_tokens; j++) {
            if (project->tokens[j].expires_at_ms != 0) {
                push_expiry(catalog, project, &project->tokens[j]);
            }
        }
    }
}

const struct token_expiry *tokens_first_expiring(struct catalog *catalog) {
    struct tokens *tokens = &catalog->tokens;
    while (tokens->heap_count > 0) {
        const struct token_expiry *first = &tokens->heap[0];
        const struct project *project = projects_by_id(&catalog->projects, first->project);
        const struct token *token = token_find(project, first->token);
        if (token != NULL && token->expires_at_ms == first->at_ms) {
            return first;
        }
        heap_pop(tokens);
    }
    return NULL;
}

/* --- adding and removing --------------------------------------------------------------------- */

void token_load(struct catalog *catalog, struct project *project, const struct token *token) {
    ASSERT(project->n_tokens < LIMIT_PROJECT_TOKENS && token_find(project, token->id) == NULL);
    size_t at = token_index(project, token->id);
    project->tokens =
        mem_realloc(project->tokens, (project->n_tokens + 1) * sizeof project->tokens[0]);
    memmove(&project->tokens[at + 1], &project->tokens[at],
            (project->n_tokens - at) * sizeof project->tokens[0]);
    project->tokens[at] = *token;
    project->n_tokens++;
    catalog->tokens.digest += token_digest(project->seed, token);
    if (project->kind == PROJECT_OF_CREDENTIALS) {
        catalog->state.credentials += token_digest(project->seed, token);
    }
    if (token->expires_at_ms != 0) {
        catalog->tokens.n_expiring++;
        push_expiry(catalog, project, token);
    }
}

void token_remove(struct catalog *catalog, struct project *project, uint64_t id) {
    ASSERT(token_find(project, id) != NULL);
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_TOKEN_REMOVE, SQL_NUMBER(project->id),
                    SQL_NUMBER(id));
    size_t at = token_index(project, id);
    struct token *token = &project->tokens[at];
    uint64_t digest = token_digest(project->seed, token);
    catalog->tokens.digest -= digest;
    catalog->state.digest -= digest;
    if (project->kind == PROJECT_OF_CREDENTIALS) {
        catalog->state.credentials -= digest;
    }
    catalog->tokens.n_expiring -= token->expires_at_ms != 0;
    project->n_tokens--;
    memmove(token, token + 1, (project->n_tokens - at) * sizeof *token);
    limit_heap(catalog);
}

void token_add(struct catalog *catalog, struct project *project, const struct token *token) {
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_TOKEN_ADD, SQL_NUMBER(project->id),
                    SQL_NUMBER(token->id), SQL_NUMBER(token->access), SQL_NUMBER(token->created_ms),
                    SQL_NUMBER(token->expires_at_ms),
                    SQL_BYTES(slice_make(token->salt, sizeof token->salt)),
                    SQL_BYTES(slice_make(token->hash, sizeof token->hash)));
    token_load(catalog, project, token);
    catalog->state.digest += token_digest(project->seed, token);
}
