/* Encrypted files: AES-256-GCM in chunks, with a key of its own for each file.
 *
 *   "IKVSEAL1" | salt: 32 bytes | check: 16 bytes | chunk | chunk | ...
 *
 *   chunk   up to 64 KiB of the file, encrypted, and its tag of 16 bytes; only the last one is
 *           shorter, and an empty file has one that is empty
 *   nonce   u64 number of the chunk | 1 for the last one, else 0 | 3 zeros
 *   key     HMAC-SHA256(secret, "invoke-kv file" | salt | name), of the name its last part
 *   check   first half of HMAC-SHA256(secret, "invoke-kv check" | salt)
 *
 * So chunks that are altered, swapped or missing fail, as does a file under another's name; `check`
 * tells that from a wrong key. The chunks are those of STREAM (Hoang, Reyhanitabar, Rogaway, Vizar:
 * Online Authenticated-Encryption and its Nonce-Reuse Misuse-Resistance). */
#pragma once

#include <openssl/evp.h>
#include <stdbool.h>

#include "backup/store/stream.h"

enum {
    SEAL_SALT = 32,
    SEAL_CHECK = 16,
    SEAL_HEADER = 8 + SEAL_SALT + SEAL_CHECK,
    SEAL_CHUNK = 64 * 1024,
    SEAL_TAG = 16,
    SEAL_SECRET_MIN = 32 /* characters */
};

/* Encrypts what another source gives. */
struct seal_source {
    struct source source;
    struct source *plain;
    uint64_t plain_left;
    EVP_CIPHER_CTX *cipher;
    uint64_t number; /* of the next chunk */
    struct buffer ready;
    size_t taken; /* of `ready` */
};
enum error_code seal_source_init(struct seal_source *seal, struct source *plain,
                                 struct slice secret, const char *name, struct error *error);
void seal_source_free(struct seal_source *seal);

/* Decrypts for another sink, which gets only bytes that are proved; but a file is proved as a whole
 * when seal_sink_finish() succeeds. */
struct seal_sink {
    struct sink sink;
    struct sink *plain;
    struct slice secret;
    const char *name;
    EVP_CIPHER_CTX *cipher; /* NULL: the header is not there yet */
    uint64_t number;
    struct buffer waiting;
};
void seal_sink_init(struct seal_sink *seal, struct sink *plain, struct slice secret,
                    const char *name);
enum error_code seal_sink_finish(struct seal_sink *seal, struct error *error);
void seal_sink_free(struct seal_sink *seal);

/* Whether a file begins as an encrypted one does. */
bool seal_is_sealed(struct slice beginning);
