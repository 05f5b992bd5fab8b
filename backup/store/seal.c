#include "backup/store/seal.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

static const uint8_t magic[8] = {'I', 'K', 'V', 'S', 'E', 'A', 'L', '1'};

enum { CIPHER_KEY_BYTES = 32, NONCE_BYTES = 12 };

bool seal_is_encrypted(struct slice beginning) {
    return beginning.size >= sizeof magic && memcmp(beginning.data, magic, sizeof magic) == 0;
}

static const char *path_basename(const char *name) {
    const char *slash = strrchr(name, '/');
    return slash != NULL ? slash + 1 : name;
}

static void derive_key(struct slice secret, const char *purpose, const uint8_t salt[SEAL_SALT_SIZE],
                       const char *name, uint8_t out[CIPHER_KEY_BYTES]) {
    struct buffer message = {0};
    buffer_append(&message, purpose, strlen(purpose));
    buffer_append(&message, salt, SEAL_SALT_SIZE);
    buffer_append(&message, name, strlen(name));
    ASSERT(HMAC(EVP_sha256(), secret.data, (int)secret.size, message.data, message.size, out,
                NULL) != NULL);
    buffer_free(&message);
}

static EVP_CIPHER_CTX *make_cipher(struct slice secret, const uint8_t salt[SEAL_SALT_SIZE],
                                   const char *name, bool encrypts) {
    uint8_t key[CIPHER_KEY_BYTES];
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    derive_key(secret, "invoke-kv file", salt, path_basename(name), key);
    ASSERT(cipher != NULL &&
           EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), NULL, key, NULL, encrypts) == 1);
    OPENSSL_cleanse(key, sizeof key);
    return cipher;
}

static void start_chunk(EVP_CIPHER_CTX *cipher, uint64_t number, bool is_last) {
    uint8_t nonce[NONCE_BYTES] = {0};
    bytes_put_u64(nonce, number);
    nonce[8] = is_last;
    ASSERT(EVP_CipherInit_ex(cipher, NULL, NULL, NULL, nonce, -1) == 1);
}

/* --- encrypting ------------------------------------------------------------------------------- */

/* Encrypts the next chunk into `ready`. */
static enum error_code encrypt_chunk(struct seal_source *seal, struct error *error) {
    uint8_t plain[SEAL_CHUNK_SIZE];
    size_t size = seal->plain_left < SEAL_CHUNK_SIZE ? (size_t)seal->plain_left : SEAL_CHUNK_SIZE;
    int written = 0;
    int rest = 0;
    enum error_code code = seal->plain->read(seal->plain, plain, size, error);
    if (code != ERROR_NONE) {
        return code;
    }
    seal->plain_left -= size;
    seal->ready.size = 0;
    seal->taken = 0;
    buffer_reserve(&seal->ready, SEAL_CHUNK_SIZE + SEAL_AUTH_TAG_SIZE);
    start_chunk(seal->cipher, seal->number++, seal->plain_left == 0);
    bool good =
        EVP_EncryptUpdate(seal->cipher, seal->ready.data, &written, plain, (int)size) == 1 &&
        EVP_EncryptFinal_ex(seal->cipher, seal->ready.data + written, &rest) == 1 &&
        EVP_CIPHER_CTX_ctrl(seal->cipher, EVP_CTRL_GCM_GET_TAG, SEAL_AUTH_TAG_SIZE,
                            seal->ready.data + size) == 1;
    ASSERT(good && (size_t)written == size);
    seal->ready.size = size + SEAL_AUTH_TAG_SIZE;
    return ERROR_NONE;
}

static enum error_code read_sealed(struct source *source, uint8_t *data, size_t size,
                                   struct error *error) {
    struct seal_source *seal = (struct seal_source *)source;
    while (size > 0) {
        size_t left = seal->ready.size - seal->taken;
        size_t some = left < size ? left : size;
        if (some > 0) {
            memcpy(data, seal->ready.data + seal->taken, some);
        }
        seal->taken += some;
        data += some;
        size -= some;
        enum error_code code = size > 0 ? encrypt_chunk(seal, error) : ERROR_NONE;
        if (code != ERROR_NONE) {
            return code;
        }
    }
    return ERROR_NONE;
}

enum error_code seal_source_init(struct seal_source *seal, struct source *plain,
                                 struct slice secret, const char *name, struct error *error) {
    uint8_t salt[SEAL_SALT_SIZE];
    uint8_t check[CIPHER_KEY_BYTES];
    uint64_t chunks = plain->size == 0 ? 1 : (plain->size + SEAL_CHUNK_SIZE - 1) / SEAL_CHUNK_SIZE;
    *seal = (struct seal_source){
        .source = {.size = SEAL_HEADER_SIZE + plain->size + chunks * SEAL_AUTH_TAG_SIZE,
                   .read = read_sealed},
        .plain = plain,
        .plain_left = plain->size};
    if (RAND_bytes(salt, sizeof salt) != 1) {
        return error_set(error, ERROR_IO,
                         "cannot get random bytes from OpenSSL's random number generator");
    }
    derive_key(secret, "invoke-kv check", salt, "", check);
    seal->cipher = make_cipher(secret, salt, name, true);
    buffer_append(&seal->ready, magic, sizeof magic);
    buffer_append(&seal->ready, salt, sizeof salt);
    buffer_append(&seal->ready, check, SEAL_KEY_CHECK_SIZE);
    return ERROR_NONE;
}

void seal_source_free(struct seal_source *seal) {
    EVP_CIPHER_CTX_free(seal->cipher);
    seal->cipher = NULL;
    buffer_free(&seal->ready);
}

/* --- decrypting ------------------------------------------------------------------------------- */

static enum error_code take_header(struct seal_sink *seal, struct error *error) {
    uint8_t check[CIPHER_KEY_BYTES];
    const uint8_t *salt = seal->waiting.data + sizeof magic;
    if (!seal_is_encrypted(buffer_slice(&seal->waiting))) {
        return error_set(error, ERROR_MISMATCH,
                         "it is not encrypted, but a key is configured (key_file)");
    }
    derive_key(seal->secret, "invoke-kv check", salt, "", check);
    if (CRYPTO_memcmp(check, salt + SEAL_SALT_SIZE, SEAL_KEY_CHECK_SIZE) != 0) {
        return error_set(error, ERROR_MISMATCH,
                         "it is encrypted with another key; set key_file to the original key, or "
                         "use a new backup target for the new key");
    }
    seal->cipher = make_cipher(seal->secret, salt, seal->name, false);
    buffer_consume(&seal->waiting, SEAL_HEADER_SIZE);
    return ERROR_NONE;
}

static enum error_code decrypt_chunk(struct seal_sink *seal, size_t size, bool is_last,
                                     struct error *error) {
    uint8_t plain[SEAL_CHUNK_SIZE];
    uint8_t *sealed = seal->waiting.data;
    int written = 0;
    int rest = 0;
    ASSERT(size <= SEAL_CHUNK_SIZE && size + SEAL_AUTH_TAG_SIZE <= seal->waiting.size);
    start_chunk(seal->cipher, seal->number++, is_last);
    bool good = EVP_DecryptUpdate(seal->cipher, plain, &written, sealed, (int)size) == 1 &&
                EVP_CIPHER_CTX_ctrl(seal->cipher, EVP_CTRL_GCM_SET_TAG, SEAL_AUTH_TAG_SIZE,
                                    sealed + size) == 1 &&
                EVP_DecryptFinal_ex(seal->cipher, plain + written, &rest) == 1;
    if (!good) {
        return error_set(error, ERROR_CORRUPT,
                         "decryption failed: it was altered, truncated or renamed");
    }
    buffer_consume(&seal->waiting, size + SEAL_AUTH_TAG_SIZE);
    return seal->plain->write(seal->plain, slice_make(plain, size), error);
}

/* A chunk is decrypted only when more data follows it, because the last chunk uses a different
 * nonce. */
static enum error_code write_sealed(struct sink *sink, struct slice data, struct error *error) {
    struct seal_sink *seal = (struct seal_sink *)sink;
    enum error_code code = ERROR_NONE;
    while (data.size > 0 && code == ERROR_NONE) {
        size_t some = data.size < SEAL_CHUNK_SIZE ? data.size : SEAL_CHUNK_SIZE;
        buffer_append(&seal->waiting, data.data, some);
        data = slice_make(data.data + some, data.size - some);
        if (seal->cipher == NULL && seal->waiting.size >= SEAL_HEADER_SIZE) {
            code = take_header(seal, error);
        }
        while (code == ERROR_NONE && seal->cipher != NULL &&
               seal->waiting.size > SEAL_CHUNK_SIZE + SEAL_AUTH_TAG_SIZE) {
            code = decrypt_chunk(seal, SEAL_CHUNK_SIZE, false, error);
        }
    }
    return code;
}

void seal_sink_init(struct seal_sink *seal, struct sink *plain, struct slice secret,
                    const char *name) {
    *seal = (struct seal_sink){
        .sink = {.write = write_sealed}, .plain = plain, .secret = secret, .name = name};
}

enum error_code seal_sink_finish(struct seal_sink *seal, struct error *error) {
    if (seal->cipher == NULL && !seal_is_encrypted(buffer_slice(&seal->waiting))) {
        return error_set(error, ERROR_MISMATCH,
                         "it is not encrypted, but a key is configured (key_file)");
    }
    if (seal->cipher == NULL || seal->waiting.size < SEAL_AUTH_TAG_SIZE) {
        return error_set(error, ERROR_CORRUPT, "it is truncated");
    }
    return decrypt_chunk(seal, seal->waiting.size - SEAL_AUTH_TAG_SIZE, true, error);
}

void seal_sink_free(struct seal_sink *seal) {
    EVP_CIPHER_CTX_free(seal->cipher);
    seal->cipher = NULL;
    buffer_free(&seal->waiting);
}
