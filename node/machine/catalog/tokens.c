#include "node/machine/catalog/tokens.h"

#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/machine_internal.h"

enum {
    COLUMN_PROJECT,
    COLUMN_ID,
    COLUMN_ACCESS,
    COLUMN_CREATED,
    COLUMN_EXPIRES_AT,
    COLUMN_SALT,
    COLUMN_HASH
};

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

static void note_expiry(struct machine *machine, const struct project *project,
                        const struct token *token) {
    heap_push(&machine->tokens,
              (struct token_expiry){token->expires_at_ms, project->id, token->id});
}

/* Revoked tokens leave stale heap entries, so the heap is rebuilt before they dominate it. A
 * rebuild visits every project, and therefore waits for at least that many revocations. */
static void limit_heap(struct machine *machine) {
    enum { SPARE = 64 };
    struct tokens *tokens = &machine->tokens;
    if (tokens->heap_count <= 2 * tokens->n_expiring + machine->projects.count + SPARE) {
        return;
    }
    tokens->heap_count = 0;
    for (size_t i = 0; i < machine->projects.count; i++) {
        const struct project *project = machine->projects.by_id[i];
        for (unsigned j = 0; j < project->n_tokens; j++) {
            if (project->tokens[j].expires_at_ms != 0) {
                note_expiry(machine, project, &project->tokens[j]);
            }
        }
    }
}

/* Returns the earliest expiry of an existing token, or NULL. */
static const struct token_expiry *first_expiring(struct machine *machine) {
    struct tokens *tokens = &machine->tokens;
    while (tokens->heap_count > 0) {
        const struct token_expiry *first = &tokens->heap[0];
        const struct project *project = projects_by_id(&machine->projects, first->project);
        const struct token *token = token_find(project, first->token);
        if (token != NULL && token->expires_at_ms == first->at_ms) {
            return first;
        }
        heap_pop(tokens);
    }
    return NULL;
}

uint64_t tokens_next_expiry(struct machine *machine) {
    const struct token_expiry *first = first_expiring(machine);
    return first != NULL ? first->at_ms : 0;
}

/* --- adding and removing --------------------------------------------------------------------- */

static void insert(struct machine *machine, struct project *project, const struct token *token) {
    ASSERT(project->n_tokens < LIMIT_PROJECT_TOKENS && token_find(project, token->id) == NULL);
    size_t at = token_place(project, token->id);
    project->tokens =
        mem_realloc(project->tokens, (project->n_tokens + 1) * sizeof project->tokens[0]);
    memmove(&project->tokens[at + 1], &project->tokens[at],
            (project->n_tokens - at) * sizeof project->tokens[0]);
    project->tokens[at] = *token;
    project->n_tokens++;
    machine->tokens.digest += token_digest(project->seed, token);
    if (project_is_of_credentials(project_name(project))) {
        machine->state.credentials += token_digest(project->seed, token);
    }
    if (token->expires_at_ms != 0) {
        machine->tokens.n_expiring++;
        note_expiry(machine, project, token);
    }
}

static void take_out(struct machine *machine, struct project *project, size_t at) {
    struct token *token = &project->tokens[at];
    uint64_t digest = token_digest(project->seed, token);
    machine->tokens.digest -= digest;
    machine->state.digest -= digest;
    if (project_is_of_credentials(project_name(project))) {
        machine->state.credentials -= digest;
    }
    machine->tokens.n_expiring -= token->expires_at_ms != 0;
    project->n_tokens--;
    memmove(token, token + 1, (project->n_tokens - at) * sizeof *token);
    limit_heap(machine);
}

void token_add(struct machine *machine, struct project *project, const struct token *token) {
    struct tables *tables = &machine->tables;
    tables_u64_is(tables, project->id);
    tables_u64_is(tables, token->id);
    tables_u64_is(tables, token->access);
    tables_u64_is(tables, token->created_ms);
    tables_u64_is(tables, token->expires_at_ms);
    tables_bytes_are(tables, slice_make(token->salt, sizeof token->salt));
    tables_bytes_are(tables, slice_make(token->hash, sizeof token->hash));
    tables_note(tables, STATEMENT_TOKEN_ADD);
    insert(machine, project, token);
    machine->state.digest += token_digest(project->seed, token);
}

void token_remove(struct machine *machine, struct project *project, uint64_t id) {
    ASSERT(token_find(project, id) != NULL);
    tables_u64_is(&machine->tables, project->id);
    tables_u64_is(&machine->tables, id);
    tables_note(&machine->tables, STATEMENT_TOKEN_REMOVE);
    take_out(machine, project, token_place(project, id));
    machine_event_record(machine->events, project, MACHINE_EVENT_REVOKED, SLICE_U64(id));
}

void token_remove_all(struct machine *machine, struct project *project) {
    while (project->n_tokens > 0) {
        token_remove(machine, project, project->tokens[project->n_tokens - 1].id);
    }
}

void tokens_purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms) {
    const struct token_expiry *first;
    *left_ms = 0;
    for (unsigned n = 0; (first = first_expiring(machine)) != NULL && first->at_ms <= now_ms; n++) {
        if (n == MACHINE_PURGE_STEP) {
            *left_ms = first->at_ms;
            return;
        }
        token_remove(machine, projects_by_id(&machine->projects, first->project), first->token);
    }
}

/* --- reading the table ----------------------------------------------------------------------- */

static enum error_code damaged(const struct machine *machine, struct error *error) {
    return error_set(error, ERROR_CORRUPT,
                     "%s is corrupt: its tokens do not match its projects; see docs/corruption.md",
                     machine->tables.database.path);
}

/* Decodes the current row of STATEMENT_TOKEN_ALL. Returns false if it is invalid. */
static bool read_row(const struct machine *machine, const struct project *project,
                     struct token *token) {
    const struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_TOKEN_ALL;
    struct slice salt = tables_bytes(tables, all, COLUMN_SALT);
    struct slice hash = tables_bytes(tables, all, COLUMN_HASH);
    uint64_t access = tables_u64(tables, all, COLUMN_ACCESS);
    if (salt.size != sizeof token->salt || hash.size != sizeof token->hash ||
        !token_access_is_valid(project_name(project), access)) {
        return false;
    }
    *token = (struct token){
        .id = tables_u64(tables, all, COLUMN_ID),
        .created_ms = tables_u64(tables, all, COLUMN_CREATED),
        .expires_at_ms = tables_u64(tables, all, COLUMN_EXPIRES_AT),
        .access = (uint8_t)access,
    };
    memcpy(token->salt, salt.data, salt.size);
    memcpy(token->hash, hash.data, hash.size);
    return true;
}

typedef bool (*row_visitor)(struct machine *machine, struct project *project,
                            const struct token *token, void *data);

/* Visits every row of the table. A row that the visitor rejects is reported as corruption. */
static enum error_code walk_table(struct machine *machine, row_visitor visit, void *data,
                                  struct error *error) {
    struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_TOKEN_ALL;
    for (;;) {
        bool found = false;
        enum error_code code = tables_step(tables, all, &found, error);
        if (code != ERROR_NONE || !found) {
            return code;
        }
        struct token token;
        struct project *project =
            projects_by_id(&machine->projects, tables_u64(tables, all, COLUMN_PROJECT));
        if (project == NULL || !read_row(machine, project, &token) ||
            !visit(machine, project, &token, data)) {
            tables_reset(tables, all);
            return damaged(machine, error);
        }
    }
}

static bool load_row(struct machine *machine, struct project *project, const struct token *token,
                     void *data) {
    (void)data;
    if (project->n_tokens == LIMIT_PROJECT_TOKENS || token_find(project, token->id) != NULL) {
        return false;
    }
    insert(machine, project, token);
    return true;
}

enum error_code tokens_load(struct machine *machine, struct error *error) {
    tokens_free(&machine->tokens);
    machine->state.credentials = 0;
    return walk_table(machine, load_row, NULL, error);
}

struct count {
    size_t rows;
    uint64_t digest;
    uint64_t next_expiry_ms;
};

static bool count_row(struct machine *machine, struct project *project, const struct token *token,
                      void *data) {
    struct count *count = data;
    count->rows++;
    count->digest += token_digest(project->seed, token);
    if (token->expires_at_ms != 0 &&
        (count->next_expiry_ms == 0 || token->expires_at_ms < count->next_expiry_ms)) {
        count->next_expiry_ms = token->expires_at_ms;
    }
    bool outlived = !expiry_is_exact(&machine->state) &&
                    expiry_is_due(token->expires_at_ms, machine->state.clock_ms);
    return token_find(project, token->id) != NULL && !outlived;
}

enum error_code tokens_recount(struct machine *machine, uint64_t *next_expiry_ms,
                               struct error *error) {
    struct count count = {0};
    size_t kept = 0;
    enum error_code code = walk_table(machine, count_row, &count, error);
    if (code != ERROR_NONE) {
        return code;
    }
    for (size_t i = 0; i < machine->projects.count; i++) {
        kept += machine->projects.by_id[i]->n_tokens;
    }
    *next_expiry_ms = count.next_expiry_ms;
    return count.rows == kept && count.digest == machine->tokens.digest ? ERROR_NONE
                                                                        : damaged(machine, error);
}
