#include "tests/unit/node/machine/machine_model/model.h"

#include "node/lsm/row/digest.h"
#include "node/machine/exec/once/once_table.h"

const char *const project_names[PROJECTS] = {"alpha", "beta", "gamma", "bulk"};
struct prng prng;
struct model model;
struct reached reached;
struct result *expected;
size_t n_expected;
static size_t expected_capacity;

struct slice key_name(unsigned number) {
    static char names[8][24];
    static unsigned next;
    char *name = names[next++ % 8];
    int size = snprintf(name, sizeof(names[0]), "key-%05u", number);
    return slice_make(name, (size_t)size);
}

void model_drop(struct model_project *project, unsigned key) {
    struct model_row *row = &project->rows[key];
    project->keys--;
    project->used_bytes -= key_name(key).size + row->size;
    mem_free(row->value);
    *row = (struct model_row){0};
}

static void forget(struct model_session *session, unsigned at) {
    result_free(&session->kept[at].result);
    session->kept[at].exists = false;
}

void model_forget_below(struct model_session *session, uint64_t low) {
    for (unsigned i = 0; i < SEQUENCES; i++) {
        if (session->kept[i].exists && session->kept[i].sequence < low) {
            forget(session, i);
        }
    }
    session->low = low;
}

void model_forget_session(struct model_session *session) {
    model_forget_below(session, UINT64_MAX);
    session->exists = false;
    session->payer = NULL;
}

struct due_row {
    uint64_t expires_at_ms;
    uint64_t project_id;
    struct model_project *project;
    unsigned key;
};

static int compare_due(const void *a, const void *b) {
    const struct due_row *x = a;
    const struct due_row *y = b;
    if (x->expires_at_ms != y->expires_at_ms) {
        return x->expires_at_ms < y->expires_at_ms ? -1 : 1;
    }
    if (x->project_id != y->project_id) {
        return x->project_id < y->project_id ? -1 : 1;
    }
    return x->key < y->key ? -1 : 1;
}

static void model_expire_tokens(uint64_t now_ms) {
    for (unsigned p = 0; p < PROJECTS; p++) {
        for (unsigned i = 1; i <= TOKENS; i++) {
            struct token *token = &model.projects[p].tokens[i];
            if (token->expires_at_ms != 0 && token->expires_at_ms <= now_ms) {
                *token = (struct token){0};
                reached.expired_tokens++;
            }
        }
    }
}

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms) {
    return b_ms == 0 || (a_ms != 0 && a_ms < b_ms) ? a_ms : b_ms;
}

void model_advance(uint64_t now_ms) {
    static struct due_row due[BULK_KEYS + PROJECTS * SMALL_KEYS];
    size_t n = 0;
    for (unsigned p = 0; p < PROJECTS; p++) {
        struct model_project *project = &model.projects[p];
        for (unsigned k = 0; k < project->n_keys; k++) {
            const struct model_row *row = &project->rows[k];
            if (row->exists && row->expires_at_ms != 0 && row->expires_at_ms <= now_ms) {
                due[n++] = (struct due_row){row->expires_at_ms, project->id, project, k};
            }
        }
    }
    for (unsigned s = 0; s < SESSIONS; s++) {
        if (model.sessions[s].exists && model.sessions[s].expires_at_ms <= now_ms) {
            model_forget_session(&model.sessions[s]);
            reached.sessions_expired++;
        }
    }
    qsort(due, n, sizeof(due[0]), compare_due);
    model_expire_tokens(now_ms);
    size_t removed = n < MACHINE_PURGE_STEP ? n : MACHINE_PURGE_STEP;
    for (size_t i = 0; i < removed; i++) {
        model_drop(due[i].project, due[i].key);
    }
    reached.purged_rows += removed;
    reached.partial_purges += removed < n;
    model.clock_ms = removed < n ? due[removed].expires_at_ms - 1 : now_ms;
}

uint64_t model_next_expiry(void) {
    uint64_t next_ms = 0;
    for (unsigned s = 0; s < SESSIONS; s++) {
        uint64_t expires_at_ms = model.sessions[s].expires_at_ms;
        if (model.sessions[s].exists && (next_ms == 0 || expires_at_ms < next_ms)) {
            next_ms = expires_at_ms;
        }
    }
    for (unsigned p = 0; p < PROJECTS; p++) {
        for (unsigned k = 0; k < model.projects[p].n_keys; k++) {
            next_ms = earlier(next_ms, model.projects[p].rows[k].expires_at_ms);
        }
        for (unsigned i = 1; i <= TOKENS; i++) {
            next_ms = earlier(next_ms, model.projects[p].tokens[i].expires_at_ms);
        }
    }
    return next_ms;
}

struct slice session_id(unsigned session) {
    static uint8_t id[COMMAND_SESSION_SIZE];
    id[3] = (uint8_t)(session + 1);
    return slice_make(id, sizeof(id));
}

/* Copies the model's sessions into a real session table, which computes the digest. */
static uint64_t sessions_digest(void) {
    struct once once;
    struct buffer encoded = {0};
    once_init(&once);
    for (unsigned s = 0; s < SESSIONS; s++) {
        const struct model_session *session = &model.sessions[s];
        if (!session->exists) {
            continue;
        }
        struct once_session *copy =
            once_add(&once, session_id(s), session->ttl_ms, session->expires_at_ms, session->low);
        if (session->payer != NULL) {
            once_assign_payer(&once, copy, slice_of(session->payer));
        }
        for (unsigned i = 0; i < SEQUENCES; i++) {
            uint64_t sequence = session->kept[i].sequence;
            if (!session->kept[i].exists) {
                continue;
            }
            encoded.size = 0;
            result_encode(&encoded, &session->kept[i].result);
            struct slice bytes = buffer_slice(&encoded);
            once_put_result(&once, copy,
                            once_make_chunk(&once, copy, sequence / ONCE_CHUNK_RESULTS),
                            (unsigned)(sequence % ONCE_CHUNK_RESULTS),
                            once_hash(copy, sequence, bytes), bytes, 1);
        }
    }
    uint64_t digest = once.digest;
    once_free(&once);
    buffer_free(&encoded);
    return digest;
}

uint64_t model_digest(void) {
    uint64_t digest = sessions_digest();
    for (unsigned p = 0; p < PROJECTS; p++) {
        const struct model_project *project = &model.projects[p];
        uint64_t seed = digest_seed(slice_of(project_names[p]));
        if (project->exists) {
            digest += digest_project(seed, project->quota);
        }
        for (unsigned i = 1; i <= TOKENS; i++) {
            digest += project->tokens[i].access != 0 ? token_digest(seed, &project->tokens[i]) : 0;
        }
        for (unsigned k = 0; k < project->n_keys; k++) {
            const struct model_row *row = &project->rows[k];
            if (row->exists) {
                digest += digest_row(seed, key_name(k), 0, slice_make(row->value, row->size),
                                     row->expires_at_ms);
            }
        }
    }
    return digest;
}

void expect(struct result result) {
    if (n_expected == expected_capacity) {
        expected_capacity = 2 * expected_capacity + 64;
        expected = mem_realloc(expected, expected_capacity * sizeof(expected[0]));
    }
    expected[n_expected++] = result;
}

/* Returns the result of a SET that has no error. */
static struct result set_answer(const struct set *set, const struct model_row *row, bool blocked) {
    struct result result = {.kind = blocked ? RESULT_NIL : RESULT_OK};
    if (set->flags & COMMAND_FLAG_GET) {
        result.kind = row->exists ? RESULT_BULK : RESULT_NIL;
        if (row->exists) {
            buffer_append(&result.data, row->value, row->size);
        }
    }
    return result;
}

struct result model_set(const struct set *set, uint64_t now_ms, uint64_t default_quota) {
    struct model_project *project = &model.projects[set->project];
    struct model_row *row = &project->rows[set->key];
    bool blocked = ((set->flags & COMMAND_FLAG_NX) && row->exists) ||
                   ((set->flags & COMMAND_FLAG_XX) && !row->exists);
    struct result result = set_answer(set, row, blocked);
    uint64_t expires_at_ms = 0;
    if (set->mode == COMMAND_EXPIRY_AFTER) {
        expires_at_ms = now_ms + set->expiry_ms;
    } else if (set->mode == COMMAND_EXPIRY_AT) {
        expires_at_ms = set->expiry_ms;
    } else if (set->flags & COMMAND_FLAG_KEEPTTL) {
        expires_at_ms = row->expires_at_ms;
    }
    bool in_past = set->mode != COMMAND_EXPIRY_NONE && expires_at_ms <= now_ms;
    if (blocked || in_past) {
        if (!blocked && row->exists) {
            model_drop(project, set->key);
        }
        mem_free(set->value);
        return result;
    }
    size_t key_size = key_name(set->key).size;
    uint64_t old_bytes = row->exists ? key_size + row->size : 0;
    uint64_t new_bytes = key_size + set->size;
    uint64_t quota = project->exists ? project->quota : default_quota;
    uint64_t wanted = project->used_bytes - old_bytes + new_bytes;
    if (new_bytes > old_bytes && wanted > quota) {
        mem_free(set->value);
        reached.quota_refusals++;
        result_set_error(&result, ERROR_QUOTA, "project %s: %" PRIu64 " of %" PRIu64 " bytes",
                         project_names[set->project], wanted, quota);
        return result;
    }
    if (!project->exists) {
        project->exists = true;
        project->id = ++model.n_projects;
        project->quota = default_quota;
    }
    if (row->exists) {
        model_drop(project, set->key);
    }
    *row = (struct model_row){true, expires_at_ms, model.index, set->size, set->value};
    project->keys++;
    project->used_bytes += new_bytes;
    return result;
}

void model_empty(struct model_project *project) {
    for (unsigned k = 0; k < project->n_keys && project->keys > 0; k++) {
        if (project->rows[k].exists) {
            model_drop(project, k);
        }
    }
}
