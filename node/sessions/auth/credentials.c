#include "node/sessions/auth/credentials.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/number.h"
#include "base/settings_text.h"
#include "node/config/config.h"
#include "node/config/secret_file.h"
#include "protocol/credential.h"

static const char token_prefix[] = "ikv_";
enum { PREFIX_SIZE = 4, ID_DIGITS = TOKEN_ID_SIZE };
static_assert(sizeof token_prefix - 1 == PREFIX_SIZE, "the prefix is counted in TOKEN_TEXT_SIZE");
static_assert(sizeof CREDENTIAL_PREFIX == sizeof token_prefix, "both kinds have the same layout");
static_assert(SECRET_HASHED_MAX > CREDENTIAL_SIZE_MAX && SECRET_HASHED_MAX > TOKEN_TEXT_SIZE,
              "no good secret is as long as one that is cut");
static_assert(SECRET_DIGEST_SIZE == SHA256_DIGEST_LENGTH, "digests are SHA-256");

void secret_digest(struct slice secret, uint8_t digest[SECRET_DIGEST_SIZE]) {
    static const uint8_t empty;
    size_t size = secret.size < SECRET_HASHED_MAX ? secret.size : SECRET_HASHED_MAX;
    (void)SHA256(size > 0 ? secret.data : &empty, size, digest);
}

/* --- files ----------------------------------------------------------------------------------- */

static enum error_code take_secret(struct slice text, const char *key, const char *path,
                                   uint8_t digest[SECRET_DIGEST_SIZE], struct error *error) {
    struct buffer decoded = {0};
    struct slice secret = settings_text_secret(text, &decoded);
    enum error_code code = ERROR_NONE;
    if (secret.size < CREDENTIAL_SIZE_MIN || secret.size > CREDENTIAL_SIZE_MAX) {
        code = error_set(error, ERROR_INVALID,
                         "%s = '%s': the file must hold one secret of %d to %d printable "
                         "characters without spaces, such as the output of `openssl rand -hex 32`",
                         key, path, CREDENTIAL_SIZE_MIN, CREDENTIAL_SIZE_MAX);
    } else {
        secret_digest(secret, digest);
    }
    OPENSSL_cleanse(decoded.data, decoded.size);
    buffer_free(&decoded);
    return code;
}

static enum error_code load_file(enum config_key config_key, const char *path,
                                 uint8_t digest[SECRET_DIGEST_SIZE], struct error *error) {
    const char *key = config_key_name(config_key);
    int fd;
    enum error_code code = secret_file_open(&fd, config_key, path, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = secret_file_check(fd, config_key, path, error);
    if (code == ERROR_NONE) {
        uint8_t text[2 * CREDENTIAL_SIZE_MAX + 16]; /* The file may be in UTF-16. */
        ssize_t size = read(fd, text, sizeof text);
        code = size < 0 ? error_set_errno(error, errno, "%s = '%s': cannot read it", key, path)
                        : take_secret(slice_make(text, (size_t)size), key, path, digest, error);
        OPENSSL_cleanse(text, sizeof text);
    }
    (void)close(fd);
    return code;
}

static enum error_code load_files(enum config_key key, const char *path, uint8_t *digest,
                                  uint8_t *next_digest, struct error *error) {
    char next[CONFIG_PATH_SIZE + sizeof ".next"];
    snprintf(next, sizeof next, "%s.next", path);
    enum error_code code = load_file(key, path, digest, error);
    return code == ERROR_NONE && secret_file_exists(next) ? load_file(key, next, next_digest, error)
                                                          : code;
}

enum error_code credentials_load(struct credentials *credentials, const struct config *config,
                                 struct error *error) {
    *credentials = (struct credentials){
        .required = config->auth == CONFIG_AUTH_REQUIRED,
        .has_service = config->service_token_file[0] != '\0',
        .has_admin = config->admin_token_file[0] != '\0',
    };
    enum error_code code = ERROR_NONE;
    if (credentials->has_service) {
        code = load_files(CONFIG_KEY_service_token_file, config->service_token_file,
                          credentials->service, credentials->next_service, error);
    }
    if (code == ERROR_NONE && credentials->has_admin) {
        code = load_files(CONFIG_KEY_admin_token_file, config->admin_token_file, credentials->admin,
                          credentials->next_admin, error);
    }
    return code;
}

/* --- checking -------------------------------------------------------------------------------- */

bool credentials_is_reserved(struct slice user) {
    return slice_equal(user, slice_of("service")) || slice_equal(user, slice_of("admin"));
}

static bool is_either(const uint8_t *current, const uint8_t *next, const uint8_t *digest) {
    bool is_current = CRYPTO_memcmp(current, digest, SECRET_DIGEST_SIZE) == 0;
    bool is_next = CRYPTO_memcmp(next, digest, SECRET_DIGEST_SIZE) == 0;
    return is_current || is_next;
}

enum session_role credentials_check(const struct credentials *credentials, struct slice user,
                                    const uint8_t digest[SECRET_DIGEST_SIZE]) {
    bool service = is_either(credentials->service, credentials->next_service, digest);
    bool admin = is_either(credentials->admin, credentials->next_admin, digest);
    if (slice_equal(user, slice_of("service")) && credentials->has_service && service) {
        return ROLE_SERVICE;
    }
    if (slice_equal(user, slice_of("admin")) && credentials->has_admin && admin) {
        return ROLE_ADMIN;
    }
    return ROLE_NONE;
}

bool credentials_match_any(const struct credentials *credentials,
                           const uint8_t digest[SECRET_DIGEST_SIZE]) {
    bool service = is_either(credentials->service, credentials->next_service, digest);
    bool admin = is_either(credentials->admin, credentials->next_admin, digest);
    return (service && credentials->has_service) || (admin && credentials->has_admin);
}

/* --- the text of a token --------------------------------------------------------------------- */

void token_id_write(char text[TOKEN_ID_SIZE + 1], uint64_t id) {
    snprintf(text, TOKEN_ID_SIZE + 1, "%016" PRIx64, id);
}

static void write_base64url(char *out, const uint8_t *bytes, size_t size) {
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    unsigned bits = 0;
    uint32_t held = 0;
    for (size_t i = 0; i < size; i++) {
        held = held << 8 | bytes[i];
        for (bits += 8; bits >= 6; bits -= 6) {
            *out++ = digits[held >> (bits - 6) & 63];
        }
    }
    if (bits > 0) {
        *out++ = digits[held << (6 - bits) & 63];
    }
    *out = '\0';
}

void token_text_write(char text[TOKEN_TEXT_SIZE + 1], uint64_t id,
                      const uint8_t secret[TOKEN_SECRET_BYTES]) {
    memcpy(text, token_prefix, PREFIX_SIZE);
    token_id_write(text + PREFIX_SIZE, id);
    text[PREFIX_SIZE + ID_DIGITS] = '_';
    write_base64url(text + PREFIX_SIZE + ID_DIGITS + 1, secret, TOKEN_SECRET_BYTES);
}

bool token_id_read(struct slice digits, uint64_t *id) {
    *id = 0;
    return digits.size == ID_DIGITS && number_parse_hex(digits, id);
}

static uint64_t id_of(struct slice text, const char *prefix) {
    uint64_t id;
    bool is_token = text.size == TOKEN_TEXT_SIZE && memcmp(text.data, prefix, PREFIX_SIZE) == 0 &&
                    text.data[PREFIX_SIZE + ID_DIGITS] == '_' &&
                    token_id_read(slice_make(text.data + PREFIX_SIZE, ID_DIGITS), &id);
    return is_token && id != COMMAND_TOKEN_SERVICE ? id : 0;
}

uint64_t token_text_id(struct slice text) {
    return id_of(text, token_prefix);
}

uint64_t credential_text_id(struct slice text) {
    return id_of(text, CREDENTIAL_PREFIX);
}

const char *session_role_name(enum session_role role, bool may_write) {
    static const char *const names[] = {
        [ROLE_NONE] = "none",       [ROLE_OPEN] = "open",      [ROLE_TOKEN] = "reader",
        [ROLE_SERVICE] = "service", [ROLE_ADMIN] = "admin",    [ROLE_PLATFORM] = "platform",
        [ROLE_BACKUP] = "backup",   [ROLE_MONITOR] = "monitor"};
    return role == ROLE_TOKEN && may_write ? "writer" : names[role];
}
