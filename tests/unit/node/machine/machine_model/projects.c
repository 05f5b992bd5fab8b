/* Projects and tokens. */
#include "tests/unit/node/machine/machine_model/operations.h"

static void create(struct buffer *batch, unsigned p, uint64_t wanted, uint64_t quota) {
    struct model_project *project = &model.projects[p];
    uint8_t bytes[8];
    bytes_put_u64(bytes, wanted);
    struct slice arg = slice_make(bytes, 8);
    struct command command = {.kind = COMMAND_PROJECT_CREATE,
                              .project = slice_of(project_names[p])};
    struct result result = {.kind = RESULT_OK};
    batch_add(batch, &command, &arg, 1);
    if (project->exists) {
        result_set_error(&result, ERROR_GENERIC, "project '%s' exists already", project_names[p]);
    } else {
        project->exists = true;
        project->id = ++model.n_projects;
        project->quota = wanted == COMMAND_QUOTA_DEFAULT ? quota : wanted;
    }
    expect(result);
}

static void random_create(struct buffer *batch, uint64_t quota) {
    uint64_t wanted = below(2) == 0 ? COMMAND_QUOTA_DEFAULT : below(9000);
    create(batch, (unsigned)below(BULK), wanted, quota);
}

static void random_project_delete(struct buffer *batch) {
    unsigned p = (unsigned)below(below(8) == 0 ? PROJECTS : BULK);
    struct model_project *project = &model.projects[p];
    batch_plain(batch, COMMAND_PROJECT_DELETE, project_names[p]);
    expect((struct result){.kind = RESULT_INTEGER, .integer = project->exists});
    reached.project_deletions += project->exists && project->keys > 0;
    model_empty(project);
    project->exists = false;
    project->quota = 0;
    memset(project->tokens, 0, sizeof project->tokens);
    if (p == BULK) {
        create(batch, p, UINT64_C(1) << 30, 0);
    }
}

static void random_quota(struct buffer *batch) {
    unsigned p = (unsigned)below(BULK);
    struct model_project *project = &model.projects[p];
    uint8_t bytes[8];
    uint64_t quota = below(4) == 0 ? below(1000) : below(20000);
    bytes_put_u64(bytes, quota);
    struct slice arg = slice_make(bytes, 8);
    struct command command = {.kind = COMMAND_PROJECT_SET_QUOTA,
                              .project = slice_of(project_names[p])};
    struct result result = {.kind = RESULT_OK};
    batch_add(batch, &command, &arg, 1);
    if (project->exists) {
        project->quota = quota;
    } else {
        result_set_error(&result, ERROR_NOPROJECT, "there is no project '%s'", project_names[p]);
    }
    expect(result);
}

static void random_token_add(struct buffer *batch, uint64_t now_ms) {
    unsigned p = (unsigned)below(PROJECTS);
    struct model_project *project = &model.projects[p];
    struct token token = {.id = 1 + below(TOKENS),
                          .created_ms = now_ms,
                          .access =
                              below(3) == 0 ? COMMAND_ACCESS_READONLY : COMMAND_ACCESS_READWRITE};
    memset(token.salt, (int)below(256), sizeof token.salt);
    memset(token.hash, (int)below(256), sizeof token.hash);
    struct command command = {.kind = COMMAND_TOKEN_ADD, .project = slice_of(project_names[p])};
    if (below(2) == 0) {
        command.expiry_mode = COMMAND_EXPIRY_AFTER;
        command.expiry_ms = 1 + below(4000);
        token.expires_at_ms = now_ms + command.expiry_ms;
    }
    uint8_t id[8], access[8];
    bytes_put_u64(id, token.id);
    bytes_put_u64(access, token.access);
    struct slice args[] = {slice_make(id, 8), slice_make(access, 8),
                           slice_make(token.salt, sizeof token.salt),
                           slice_make(token.hash, sizeof token.hash)};
    struct result result = {.kind = RESULT_OK};
    batch_add(batch, &command, args, 4);
    if (!project->exists) {
        result_set_error(&result, ERROR_NOPROJECT, "there is no project '%s'", project_names[p]);
    } else if (project->tokens[token.id].access != 0) {
        result_set_error(&result, ERROR_GENERIC, "a token of this number exists; try again");
    } else {
        project->tokens[token.id] = token;
    }
    expect(result);
}

static void random_token_revoke(struct buffer *batch) {
    unsigned p = (unsigned)below(PROJECTS);
    struct token *token = &model.projects[p].tokens[1 + below(TOKENS)];
    uint8_t bytes[8];
    bytes_put_u64(bytes, token->id != 0 ? token->id : 1 + below(TOKENS));
    uint64_t id = bytes_get_u64(bytes);
    struct slice arg = slice_make(bytes, 8);
    struct command command = {.kind = COMMAND_TOKEN_REVOKE, .project = slice_of(project_names[p])};
    batch_add(batch, &command, &arg, 1);
    token = &model.projects[p].tokens[id];
    expect((struct result){.kind = RESULT_INTEGER, .integer = token->access != 0});
    *token = (struct token){0};
}

void random_administration(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    uint64_t pick = below(100);
    if (pick < 15) {
        random_create(batch, quota);
    } else if (pick < 25) {
        random_project_delete(batch);
    } else if (pick < 45) {
        random_quota(batch);
    } else if (pick < 85) {
        random_token_add(batch, now_ms);
    } else {
        random_token_revoke(batch);
    }
}

/* Whether the token allows the command. If not, fills in the expected refusal. */
static bool model_allows(unsigned p, uint64_t id, bool writes, struct result *refusal) {
    const struct model_project *project = &model.projects[p];
    if (id == COMMAND_TOKEN_SERVICE) {
        if (!project->exists) {
            result_set_error(refusal, ERROR_NOPROJECT, "there is no project '%s'",
                             project_names[p]);
        }
        return project->exists;
    }
    if (project->tokens[id].access == 0) {
        result_set_error(refusal, ERROR_NOAUTH,
                         "the token was revoked or has expired, or its project was deleted");
        return false;
    }
    if (writes && project->tokens[id].access == COMMAND_ACCESS_READONLY) {
        result_set_error(refusal, ERROR_NOPERM, "this token of project '%s' is read-only",
                         project_names[p]);
        return false;
    }
    return true;
}

static uint64_t random_token(void) {
    return below(8) == 0 ? COMMAND_TOKEN_SERVICE : 1 + below(TOKENS);
}

void set_with_token(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    struct set set = {.project = (unsigned)below(PROJECTS)};
    struct result refusal = {0};
    set.key = (unsigned)below(model.projects[set.project].n_keys);
    set.value = random_value(&set.size);
    struct command command = {.kind = COMMAND_SET,
                              .token = random_token(),
                              .project = slice_of(project_names[set.project])};
    struct slice args[] = {key_name(set.key), slice_make(set.value, set.size)};
    batch_add(batch, &command, args, 2);
    if (model_allows(set.project, command.token, true, &refusal)) {
        reached.token_uses++;
        expect(model_set(&set, now_ms, quota));
    } else {
        reached.token_refusals++;
        mem_free(set.value);
        expect(refusal);
    }
}
