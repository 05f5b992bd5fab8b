/* What a browser holds after a sign-in in the place of the secret: who it is, and until when,
 * signed with a key that every node of the cluster makes out of the credentials that all of them
 * have. So each node accepts it without asking another, and none does once a credential was
 * changed. Tokens and named credentials are checked again for each request.
 *
 *     u8 version (1), u8 role, u8 may write, u64 token, u64 signed in at, u64 good until (seconds
 *     since the Unix epoch), PASS_ID_SIZE random bytes, project; then HMAC-SHA-256 of all before
 *
 * in base64. Pure. */
#pragma once

#include "base/limits.h"
#include "node/sessions/auth/credentials.h"

enum {
    PASS_ID_SIZE = 8,
    PASS_KEY_SIZE = 32,
    PASS_LASTS_S = 600,         /* then it has to be renewed ... */
    PASS_RENEWED_S = 12 * 3600, /* ... until so long after the sign-in */
    PASS_AHEAD_S = 60           /* clocks of nodes may differ by as much */
};

/* Who asks, as a session knows it. */
struct identity {
    enum session_role role;
    bool may_write; /* of ROLE_TOKEN; others may */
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
void pass_make_key(const struct credentials *credentials, const char *cluster,
                   uint8_t key[PASS_KEY_SIZE]);

/* Appends the text. */
void pass_write(const uint8_t key[PASS_KEY_SIZE], const struct pass *pass, struct buffer *out);
/* False: not signed here, damaged, over, or from the future. */
bool pass_read(const uint8_t key[PASS_KEY_SIZE], struct slice text, uint64_t now_s,
               struct pass *pass);
