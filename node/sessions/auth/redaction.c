#include "node/sessions/auth/redaction.h"

#include <string.h>

#include "base/limits.h"
#include "protocol/credential.h"

enum {
    PREFIX_SIZE = sizeof CREDENTIAL_PREFIX - 1,
    PUBLIC_SIZE = PREFIX_SIZE + TOKEN_ID_SIZE,
    /* No logged field is longer than a project name, but a secret may begin at its end. */
    SEARCHED_SIZE = LIMIT_PROJECT_NAME + CREDENTIAL_SIZE_MAX
};

bool redaction_is_file_secret(const struct credentials *credentials, struct slice text) {
    uint8_t digest[SECRET_DIGEST_SIZE];
    if (text.size < CREDENTIAL_SIZE_MIN) {
        return false;
    }
    secret_digest(text, digest);
    return credentials_match_any(credentials, digest);
}

/* The node has only digests of these secrets, so it tests each field that begins before `limit`.
 * White space always separates fields. */
static bool has_file_secret(const struct credentials *credentials, struct slice word, size_t limit,
                            const char *separators) {
    size_t start = 0;
    for (size_t i = 0; i <= word.size && i <= limit + CREDENTIAL_SIZE_MAX && start < limit; i++) {
        if (i == word.size || word.data[i] <= ' ' || strchr(separators, word.data[i]) != NULL) {
            if (redaction_is_file_secret(credentials, slice_make(word.data + start, i - start))) {
                return true;
            }
            start = i + 1;
        }
    }
    return false;
}

/* `text` has more than PUBLIC_SIZE bytes. */
static bool begins_token(const uint8_t *text) {
    uint64_t id;
    return (memcmp(text, "ikv_", PREFIX_SIZE) == 0 ||
            memcmp(text, CREDENTIAL_PREFIX, PREFIX_SIZE) == 0) &&
           text[PUBLIC_SIZE] == '_' &&
           token_id_read(slice_make(text + PREFIX_SIZE, TOKEN_ID_SIZE), &id);
}

size_t redaction_public_size(const struct credentials *credentials, struct slice word,
                             size_t limit) {
    /* The second search finds a secret in quotes or in "user:secret@host". The first finds one that
     * contains those characters itself. */
    if (credentials != NULL && word.size >= CREDENTIAL_SIZE_MIN &&
        (has_file_secret(credentials, word, limit, "") ||
         has_file_secret(credentials, word, limit, ":@\"'"))) {
        return 0;
    }
    for (size_t i = 0; i + PUBLIC_SIZE < limit; i++) {
        if (begins_token(word.data + i)) {
            return i + PUBLIC_SIZE;
        }
    }
    return limit;
}

struct slice redaction_public_part(const struct credentials *credentials, struct slice word) {
    size_t limit = word.size < SEARCHED_SIZE ? word.size : SEARCHED_SIZE;
    size_t size = redaction_public_size(credentials, word, limit);
    return size < limit ? slice_make(word.data, size) : word;
}
