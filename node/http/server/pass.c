#include "node/http/server/pass.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/json.h"
#include "node/config/config.h"

enum {
    VERSION = 1,
    ROUNDS = 200000,
    HEAD_SIZE = 1 + 1 + 1 + 8 + 8 + 8 + PASS_ID_SIZE,
    MAC_SIZE = 32
};

void pass_derive_signing_key(const struct credentials *credentials, const char *cluster,
                             uint8_t key[PASS_KEY_SIZE]) {
    uint8_t secrets[2 * SECRET_DIGEST_SIZE];
    char salt[CONFIG_NAME_SIZE + 32];
    memcpy(secrets, credentials->admin, SECRET_DIGEST_SIZE);
    memcpy(secrets + SECRET_DIGEST_SIZE, credentials->service, SECRET_DIGEST_SIZE);
    int size = snprintf(salt, sizeof salt, "invoke-kv pass %s", cluster);
    int result = PKCS5_PBKDF2_HMAC((const char *)secrets, sizeof secrets, (const uint8_t *)salt,
                                   size, ROUNDS, EVP_sha256(), PASS_KEY_SIZE, key);
    ASSERT(result == 1);
    OPENSSL_cleanse(secrets, sizeof secrets);
}

static void sign(const uint8_t key[PASS_KEY_SIZE], struct slice bytes, uint8_t mac[MAC_SIZE]) {
    unsigned size = 0;
    const uint8_t *result =
        HMAC(EVP_sha256(), key, PASS_KEY_SIZE, bytes.data, bytes.size, mac, &size);
    ASSERT(result != NULL && size == MAC_SIZE);
}

void pass_write(const uint8_t key[PASS_KEY_SIZE], const struct pass *pass, struct buffer *out) {
    struct buffer bytes = {0};
    uint8_t mac[MAC_SIZE];
    buffer_put_u8(&bytes, VERSION);
    buffer_put_u8(&bytes, (uint8_t)pass->who.role);
    buffer_put_u8(&bytes, pass->who.may_write);
    buffer_put_u64(&bytes, pass->who.token);
    buffer_put_u64(&bytes, pass->since_s);
    buffer_put_u64(&bytes, pass->until_s);
    buffer_append(&bytes, pass->id, sizeof pass->id);
    buffer_append(&bytes, pass->who.project, pass->who.project_size);
    sign(key, buffer_slice(&bytes), mac);
    buffer_append(&bytes, mac, sizeof mac);
    base64_encode(buffer_slice(&bytes), out);
    buffer_free(&bytes);
}

static bool decode(struct slice bytes, struct pass *pass) {
    struct reader reader = reader_make(bytes);
    bool is_known_version = reader_u8(&reader) == VERSION;
    pass->who.role = (enum session_role)reader_u8(&reader);
    pass->who.may_write = reader_u8(&reader) != 0;
    pass->who.token = reader_u64(&reader);
    pass->since_s = reader_u64(&reader);
    pass->until_s = reader_u64(&reader);
    struct slice id = reader_take(&reader, PASS_ID_SIZE);
    if (reader.failed || !is_known_version || reader.rest.size > sizeof pass->who.project) {
        return false;
    }
    memcpy(pass->id, id.data, id.size);
    pass->who.project_size = (uint16_t)reader.rest.size;
    if (reader.rest.size > 0) {
        memcpy(pass->who.project, reader.rest.data, reader.rest.size);
    }
    return true;
}

bool pass_read(const uint8_t key[PASS_KEY_SIZE], struct slice text, uint64_t now_s,
               struct pass *pass) {
    struct buffer bytes = {0};
    uint8_t mac[MAC_SIZE];
    *pass = (struct pass){0};
    bool is_valid =
        text.size < 2048 && base64_decode(text, &bytes) && bytes.size >= HEAD_SIZE + MAC_SIZE;
    if (is_valid) {
        struct slice signed_part = slice_make(bytes.data, bytes.size - MAC_SIZE);
        sign(key, signed_part, mac);
        is_valid = CRYPTO_memcmp(mac, bytes.data + signed_part.size, MAC_SIZE) == 0 &&
                   decode(signed_part, pass) && now_s < pass->until_s &&
                   pass->until_s <= now_s + PASS_LIFETIME_S + PASS_CLOCK_SKEW_S;
    }
    buffer_free(&bytes);
    return is_valid;
}
