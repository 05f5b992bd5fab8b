/* Connection roles, the service and admin credentials, and the format of project tokens.
 *
 * Each of the two credentials is a secret in a file that only the server's user may read, and is
 * the same on every node. A token has the form ikv_ID_SECRET, where ID is 16 lowercase hexadecimal
 * digits and SECRET is 32 random bytes in unpadded base64url, of which token_locator.h replaces a
 * part. The secret of a named credential (keyring.h) has the same form, with CREDENTIAL_PREFIX.
 *
 * Only the SHA-256 digest of a secret is stored or forwarded, and neither is ever logged. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/machine/codec/command.h"

struct config;

enum session_role {
    ROLE_NONE,     /* has to authenticate before most commands */
    ROLE_OPEN,     /* auth = off: may do everything, in every project */
    ROLE_TOKEN,    /* has presented a project token */
    ROLE_SERVICE,  /* may use every project, and create new ones */
    ROLE_ADMIN,    /* may do everything */
    ROLE_PLATFORM, /* a service that also manages projects, quotas and tokens */
    ROLE_BACKUP,   /* a monitor that also reads snapshots and log entries */
    ROLE_MONITOR   /* sees health and metrics, but no keys or values */
};

enum {
    CREDENTIAL_SIZE_MIN = 16, /* bytes of a secret in a file */
    CREDENTIAL_SIZE_MAX = 256,
    TOKEN_SECRET_BYTES = 32,
    TOKEN_ID_SIZE = 16,     /* hexadecimal digits */
    TOKEN_SECRET_SIZE = 43, /* characters */
    TOKEN_TEXT_SIZE = 4 + TOKEN_ID_SIZE + 1 + TOKEN_SECRET_SIZE,
    SECRET_HASHED_MAX = 512, /* see secret_digest() */
    SECRET_DIGEST_SIZE = COMMAND_HASH_SIZE
};

/* A zero-initialized struct disables authentication. */
struct credentials {
    bool required;
    bool has_service;
    bool has_admin;
    uint8_t service[SECRET_DIGEST_SIZE];
    uint8_t admin[SECRET_DIGEST_SIZE];
    /* From the files PATH.next, which exist during a rotation. No secret has the digest zero. */
    uint8_t next_service[SECRET_DIGEST_SIZE];
    uint8_t next_admin[SECRET_DIGEST_SIZE];
};

/* Reads the configured secret files. Fails with ERROR_INVALID if other users can read a file, or if
 * it does not contain exactly one secret. */
enum error_code credentials_load(struct credentials *credentials, const struct config *config,
                                 struct error *error);

/* Computes the SHA-256 digest of the first SECRET_HASHED_MAX bytes. Valid secrets are shorter, so a
 * truncated one never matches. */
void secret_digest(struct slice secret, uint8_t digest[SECRET_DIGEST_SIZE]);

/* Whether the user name denotes the service or admin credential rather than a project. */
bool credentials_is_reserved(struct slice user);
/* Returns ROLE_SERVICE or ROLE_ADMIN, or ROLE_NONE if the secret is wrong. Digests are compared in
 * constant time. */
enum session_role credentials_check(const struct credentials *credentials, struct slice user,
                                    const uint8_t digest[SECRET_DIGEST_SIZE]);

/* Whether the digest matches the admin or service secret, regardless of the user name. */
bool credentials_match_any(const struct credentials *credentials,
                           const uint8_t digest[SECRET_DIGEST_SIZE]);

/* These write NUL-terminated text. */
void token_text_write(char text[TOKEN_TEXT_SIZE + 1], uint64_t id,
                      const uint8_t secret[TOKEN_SECRET_BYTES]);
void token_id_write(char text[TOKEN_ID_SIZE + 1], uint64_t id);
/* Returns false unless `digits` consists of TOKEN_ID_SIZE lowercase hexadecimal digits. */
bool token_id_read(struct slice digits, uint64_t *id);
/* Returns the ID in a token, or 0 if the text is not a token. */
uint64_t token_text_id(struct slice text);
/* Returns the ID in the secret of a named credential, or 0. */
uint64_t credential_text_id(struct slice text);

/* The name of a role in the API and the audit log. `may_write` applies to ROLE_TOKEN. */
const char *session_role_name(enum session_role role, bool may_write);
