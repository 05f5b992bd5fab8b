/* What clients and servers both need to know about named credentials. */
#pragma once

#include <stdbool.h>
#include <string.h>

/* Project tokens begin with "ikv_". The distinct prefix lets a credential and a project have the
 * same name. */
#define CREDENTIAL_PREFIX "ikc_"

enum { CREDENTIAL_NAME_MAX = 64 };

/* Whether a login is that of a credential rather than that of a project. */
static inline bool credential_is_login(const char *user, const char *secret) {
    return strcmp(user, "service") == 0 || strcmp(user, "admin") == 0 ||
           strncmp(secret, CREDENTIAL_PREFIX, sizeof CREDENTIAL_PREFIX - 1) == 0;
}
