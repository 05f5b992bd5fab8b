/* Finds secrets in words that are about to be logged. An operator or a misconfigured client may
 * send a secret in place of a name or an ID. */
#pragma once

#include "node/sessions/auth/credentials.h"

/* Returns the part of the word that can be logged: all of it, or a prefix if it contains a secret.
 * `credentials` can be NULL. */
struct slice redaction_public_part(const struct credentials *credentials, struct slice word);
/* Returns how many of the word's first `limit` bytes can be shown. `limit` must not exceed its
 * size. This reads at most CREDENTIAL_SIZE_MAX + 1 further bytes. */
size_t redaction_public_size(const struct credentials *credentials, struct slice word,
                             size_t limit);

/* Whether the text is exactly one of the secrets in this node's files. */
bool redaction_is_file_secret(const struct credentials *credentials, struct slice text);
