/* File encryption with chunked AES-256-GCM and a separate key for each file.
 *
 *   "IKVSEAL1" | salt: 32 bytes | check: 16 bytes | chunk | chunk | ...
 *
 *   chunk   up to 64 KiB of ciphertext and a 16-byte tag; only the last chunk may be shorter, and
 *           an empty file has one empty chunk
 *   nonce   u64 number of the chunk | 1 for the last one, else 0 | 3 zeros
 *   key     HMAC-SHA256(secret, "invoke-kv file" | salt | base name of the file)
 *   check   first half of HMAC-SHA256(secret, "invoke-kv check" | salt)
 *
 * Decryption fails if chunks are modified, reordered or missing, or if the file was renamed.
 * `check` distinguishes these cases from a wrong key. This is the STREAM construction (Hoang,
 * Reyhanitabar, Rogaway, Vizar: Online Authenticated-Encryption and its Nonce-Reuse
 * Misuse-Resistance). */
#pragma once

#include <openssl/evp.h>
#include <stdbool.h>

#include "backup/store/stream.h"

enum {
    SEAL_SALT_SIZE = 32,
    SEAL_KEY_CHECK_SIZE = 16,
    SEAL_HEADER_SIZE = 8 + SEAL_SALT_SIZE + SEAL_KEY_CHECK_SIZE,
    SEAL_CHUNK_SIZE = 64 * 1024,
    SEAL_AUTH_TAG_SIZE = 16,
    SEAL_SECRET_MIN = 32 /* characters */
};

/* A source that encrypts another source. */
struct seal_source {
    struct source source;
    struct source *plain;
    uint64_t plain_left;
    EVP_CIPHER_CTX *cipher;
    uint64_t number; /* of the next chunk */
    struct buffer ready;
    size_t taken; /* bytes of `ready` already consumed */
};
enum error_code seal_source_init(struct seal_source *seal, struct source *plain,
                                 struct slice secret, const char *name, struct error *error);
void seal_source_free(struct seal_source *seal);

/* A sink that decrypts into another sink. It passes on only authenticated chunks, but the file is
 * known to be complete only when seal_sink_finish() succeeds. */
struct seal_sink {
    struct sink sink;
    struct sink *plain;
    struct slice secret;
    const char *name;
    EVP_CIPHER_CTX *cipher; /* NULL until the header has arrived */
    uint64_t number;
    struct buffer waiting;
};
void seal_sink_init(struct seal_sink *seal, struct sink *plain, struct slice secret,
                    const char *name);
enum error_code seal_sink_finish(struct seal_sink *seal, struct error *error);
void seal_sink_free(struct seal_sink *seal);

/* Returns true if the data starts with the magic number of an encrypted file. */
bool seal_is_encrypted(struct slice beginning);
