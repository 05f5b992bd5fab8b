#include "node/sessions/auth/access.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"
#include "protocol/commands/table.h"
#include "protocol/slot.h"

static bool is_permitted(enum session_role role, unsigned flags) {
    switch (role) {
    case ROLE_OPEN:
    case ROLE_ADMIN:
        return true;
    case ROLE_PLATFORM:
        return (flags & VERB_ADMIN) == 0 || (flags & VERB_PLATFORM) != 0;
    case ROLE_SERVICE:
        return (flags & VERB_ADMIN) == 0;
    case ROLE_TOKEN:
        return (flags & (VERB_ADMIN | VERB_SERVICE)) == 0;
    case ROLE_BACKUP:
        return (flags & (VERB_BACKUP | VERB_MONITOR)) != 0;
    case ROLE_MONITOR:
        return (flags & VERB_MONITOR) != 0;
    case ROLE_NONE:
        break;
    }
    return false;
}

enum permission permission_of(enum session_role role, unsigned flags) {
    if ((flags & VERB_NO_AUTH) != 0) {
        return PERMISSION_GRANTED;
    }
    if (role == ROLE_NONE) {
        return PERMISSION_NOAUTH;
    }
    return is_permitted(role, flags) ? PERMISSION_GRANTED : PERMISSION_NOPERM;
}

void session_access_reset(struct session_access *access, bool required) {
    session_access_free(access);
    *access = (struct session_access){.role = required ? ROLE_NONE : ROLE_OPEN};
    session_access_set_project(access, slice_of("default"));
}

void session_access_free(struct session_access *access) {
    for (unsigned i = 0; i < access->n_known; i++) {
        mem_free(access->known[i].name);
    }
    mem_free(access->known);
    access->known = NULL;
    access->n_known = 0;
    access->known_capacity = 0;
    access->known_name_bytes = 0;
}

bool session_access_has_project(const struct session_access *access) {
    return access->project_size > 0 && is_permitted(access->role, 0);
}

uint64_t session_access_token(const struct session_access *access) {
    switch (access->role) {
    case ROLE_OPEN:
        return COMMAND_TOKEN_OPEN;
    case ROLE_TOKEN:
        return access->token;
    case ROLE_SERVICE:
    case ROLE_ADMIN:
    case ROLE_PLATFORM:
        return COMMAND_TOKEN_SERVICE;
    case ROLE_NONE:
    case ROLE_BACKUP:
    case ROLE_MONITOR:
        break;
    }
    ASSERT(false); /* permission_of() does not let these roles submit a command. */
    return COMMAND_TOKEN_SERVICE;
}

void session_access_select(struct session_access *access, unsigned database) {
    access->database = (uint8_t)database;
    if (access->project_size > 0) {
        (void)project_of_database(slice_make(access->project, access->project_size), database,
                                  access->database_name);
    }
}

void session_access_set_project(struct session_access *access, struct slice name) {
    ASSERT(name.size > 0 && name.size <= sizeof access->project);
    memcpy(access->project, name.data, name.size);
    access->project_size = (uint16_t)name.size;
    access->slot = (uint16_t)slot_of(name);
    session_access_select(access, access->database);
}

void session_access_deselect(struct session_access *access) {
    access->project_size = 0;
}

static struct known_project *find_known(const struct session_access *access, struct slice name) {
    uint64_t hash = digest_seed(name);
    for (unsigned i = 0; i < access->n_known; i++) {
        struct known_project *known = &access->known[i];
        if (known->hash == hash && slice_equal(slice_make(known->name, known->size), name)) {
            return known;
        }
    }
    return NULL;
}

static struct known_project *append_known(struct session_access *access, struct slice name) {
    ARRAY_GROW(access->known, access->n_known, access->known_capacity, 4);
    access->known[access->n_known] = (struct known_project){.hash = digest_seed(name),
                                                            .size = (uint16_t)name.size,
                                                            .name = mem_dup(name.data, name.size)};
    access->known_name_bytes += name.size;
    return &access->known[access->n_known++];
}

enum error_code session_access_add(struct session_access *access, struct slice project,
                                   uint64_t token, bool may_write, uint64_t login_index,
                                   struct error *error) {
    struct known_project *known = find_known(access, project);
    if (known == NULL && access->n_known == SESSION_PROJECTS_MAX) {
        return error_set(error, ERROR_TOOBIG,
                         "this connection has authenticated for %d projects, which is the limit; "
                         "use another connection",
                         SESSION_PROJECTS_MAX);
    }
    known = known != NULL ? known : append_known(access, project);
    known->token = token;
    known->login_index = login_index;
    known->may_write = may_write;
    access->role = ROLE_TOKEN;
    access->credential_id = 0;
    access->credential[0] = '\0';
    access->token = token;
    session_access_set_project(access, project);
    return ERROR_NONE;
}

uint64_t session_access_login_index(const struct session_access *access, struct slice project,
                                    uint64_t token) {
    const struct known_project *known = find_known(access, project);
    return known != NULL && known->token == token ? known->login_index : 0;
}

void session_access_set_role(struct session_access *access, enum session_role role,
                             const char *name, uint64_t id) {
    ASSERT(role >= ROLE_SERVICE);
    access->credential_id = id;
    snprintf(access->credential, sizeof access->credential, "%s", name);
    access->role = role;
    session_access_set_project(access, slice_of("default"));
}

bool session_access_may_write(const struct session_access *access) {
    struct slice project = slice_make(access->project, access->project_size);
    const struct known_project *known =
        access->role == ROLE_TOKEN ? find_known(access, project) : NULL;
    return is_permitted(access->role, VERB_WRITE) &&
           (access->role != ROLE_TOKEN || (known && known->may_write));
}

bool session_access_find(const struct session_access *access, struct slice project,
                         uint64_t *token) {
    if (access->role != ROLE_TOKEN) {
        *token = session_access_token(access);
        return true;
    }
    const struct known_project *known = find_known(access, project);
    *token = known != NULL ? known->token : 0;
    return known != NULL;
}
