/*
 * A pass is the signed session token that a browser keeps after sign-in instead of the secret. It
 * contains an identity and an expiry time. Every node derives the signing key from the cluster's
 * shared credentials, so any node can verify a pass, and changing a credential invalidates all
 * passes. Tokens and named credentials are checked again for each request. No I/O.
 *
 * A pass is the base64 encoding of:
 *
 *     u8 version (1), u8 role, u8 may write, u64 token, u64 sign-in time, u64 expiry time (seconds
 *     since the Unix epoch), PASS_ID_SIZE random bytes, project, HMAC-SHA-256 of these fields
 */
#pragma once

#include "base/limits.h"
#include "node/sessions/auth/credentials.h"

enum {
    PASS_ID_SIZE = 8,
    PASS_KEY_SIZE = 32,
    PASS_LIFETIME_S = 600,        /* the lifetime of a pass */
    PASS_RENEWABLE_S = 12 * 3600, /* how long after sign-in it can be renewed */
    PASS_CLOCK_SKEW_S = 60        /* the tolerated clock skew between nodes */
};

/* The authenticated caller. */
struct identity {
    enum session_role role;
    bool may_write; /* applies only to ROLE_TOKEN */
    uint64_t token; /* the ID of the token or named credential; 0 for a secret file */
    uint16_t project_size;
    uint8_t project[LIMIT_PROJECT_NAME]; /* or the name of the named credential */
};

struct pass {
    struct identity who;
    uint64_t since_s;
    uint64_t until_s;
    uint8_t id[PASS_ID_SIZE];
};

/* Takes a tenth of a second, so that a weak secret cannot be guessed from a pass. */
void pass_derive_signing_key(const struct credentials *credentials, const char *cluster,
                             uint8_t key[PASS_KEY_SIZE]);

/* Appends the signed pass in base64. */
void pass_write(const uint8_t key[PASS_KEY_SIZE], const struct pass *pass, struct buffer *out);
/* Returns false if the pass is malformed, has a wrong signature, has expired or is postdated. */
bool pass_read(const uint8_t key[PASS_KEY_SIZE], struct slice text, uint64_t now_s,
               struct pass *pass);
