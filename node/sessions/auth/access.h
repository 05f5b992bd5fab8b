/* A connection's role, its current project, and the projects for which it has presented tokens.
 *
 * The role decides which commands the connection may run (permission_of()). The state machine
 * decides which keys it may access, from the token ID in each command
 * (node/machine/catalog/access.h). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "node/machine/codec/project_name.h"
#include "node/sessions/auth/credentials.h"
#include "protocol/credential.h"

enum { SESSION_PROJECTS_MAX = 1024 }; /* the limit for authenticated projects per connection */

/* A project and the ID of the token that was presented for it. */
struct known_project {
    uint64_t hash; /* of the name, to speed up the search */
    uint64_t token;
    uint64_t login_index; /* a log index at which the token was valid, or 0 */
    bool may_write;
    uint16_t size;
    uint8_t *name;
};

struct session_access {
    enum session_role role;
    uint64_t token;        /* ROLE_TOKEN: the token ID for the current project */
    uint16_t project_size; /* 0 if no project is selected */
    uint16_t slot;         /* of the project */
    uint8_t database;      /* SELECT */
    uint8_t project[LIMIT_PROJECT_NAME];
    uint8_t database_name[PROJECT_NAME_MAX]; /* unless `database` is 0 */
    struct known_project *known;
    unsigned n_known;
    unsigned known_capacity;
    size_t known_name_bytes;
    uint64_t credential_id;                   /* of a named credential, or 0 */
    char credential[CREDENTIAL_NAME_MAX + 1]; /* its name, "admin", "service" or empty */
};

enum permission { PERMISSION_GRANTED, PERMISSION_NOAUTH, PERMISSION_NOPERM };
/* Whether a role may run a command with these flags (enum verb_flag). */
enum permission permission_of(enum session_role role, unsigned flags);

/* Forgets all logins and selects the project `default`. `required` says whether clients must
 * authenticate. */
void session_access_reset(struct session_access *access, bool required);
void session_access_free(struct session_access *access);
/* Returns the allocated bytes. */
static inline size_t session_access_memory(const struct session_access *access) {
    return access->known_capacity * sizeof *access->known + access->known_name_bytes;
}

/* Whether a project is selected, and the role may use it. */
bool session_access_has_project(const struct session_access *access);
/* Returns the token ID for commands in the current project. The role must be one that may use
 * projects. */
uint64_t session_access_token(const struct session_access *access);

void session_access_select(struct session_access *access, unsigned database);
/* Selects a project without checking permissions. The database number stays the same. */
void session_access_set_project(struct session_access *access, struct slice name);
/* Leaves no project selected. The logins and the database number stay the same. */
void session_access_deselect(struct session_access *access);
/* Records a verified token and selects its project. Fails with ERROR_TOOBIG if the connection
 * already has SESSION_PROJECTS_MAX others. */
enum error_code session_access_add(struct session_access *access, struct slice project,
                                   uint64_t token, bool may_write, uint64_t login_index,
                                   struct error *error);
/* Returns a log index at which this token of the connection was valid, or 0 if none is known. */
uint64_t session_access_login_index(const struct session_access *access, struct slice project,
                                    uint64_t token);
/* Records a verified credential and selects the project `default`. */
void session_access_set_role(struct session_access *access, enum session_role role,
                             const char *name, uint64_t id);
/* Whether the connection may write to the current project, as far as the gateway knows. */
bool session_access_may_write(const struct session_access *access);
/* Looks up the token ID for commands in a project. Returns false if the connection has no access to
 * it. */
bool session_access_find(const struct session_access *access, struct slice project,
                         uint64_t *token);
