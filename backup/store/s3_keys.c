#include <stdlib.h>

#include <openssl/crypto.h>

#include "backup/store/s3_internal.h"
#include "backup/store/stream.h"
#include "base/mem.h"
#include "base/settings_text.h"

enum { FILE_MAX = 16 * 1024 };

static void wipe(char **text) {
    if (*text != NULL) {
        OPENSSL_cleanse(*text, strlen(*text));
    }
    mem_free(*text);
    *text = NULL;
}

void s3_keys_free(struct s3_keys *keys) {
    wipe(&keys->access);
    wipe(&keys->secret);
    wipe(&keys->session);
}

static bool is_same(const char *a, const char *b) {
    return a != NULL && b != NULL ? strcmp(a, b) == 0 : a == b;
}

bool s3_keys_equal(const struct s3_keys *a, const struct s3_keys *b) {
    return is_same(a->access, b->access) && is_same(a->secret, b->secret) &&
           is_same(a->session, b->session);
}

/* Credentials are used in HTTP headers, so they must be printable ASCII without spaces. */
static enum error_code take(struct slice value, char **to, struct error *error) {
    if (*to != NULL) {
        return error_set(error, ERROR_INVALID,
                         "this key appears twice: the file must contain only one profile");
    }
    for (size_t i = 0; i < value.size; i++) {
        if (value.data[i] <= ' ' || value.data[i] >= 0x7F) {
            return error_set(
                error, ERROR_INVALID,
                "the S3 credential contains a space, a control character or a non-ASCII character");
        }
    }
    if (value.size > 0) {
        *to = slice_dup(value);
    }
    return ERROR_NONE;
}

static enum error_code take_line(struct s3_keys *keys, const struct assignment *line,
                                 struct error *error) {
    if (settings_text_is_key(line->key, "aws_access_key_id")) {
        return take(line->value, &keys->access, error);
    }
    if (settings_text_is_key(line->key, "aws_secret_access_key")) {
        return take(line->value, &keys->secret, error);
    }
    if (settings_text_is_key(line->key, "aws_session_token")) {
        return take(line->value, &keys->session, error);
    }
    return ERROR_NONE; /* ignore other keys; the region comes from the target URL */
}

/* Turns profile headings such as [default] into comments. */
static void skip_headings(struct buffer *text) {
    for (size_t i = 0; i < text->size; i++) {
        if (text->data[i] == '[' && (i == 0 || text->data[i - 1] == '\n')) {
            text->data[i] = '#';
        }
    }
}

static enum error_code parse(struct buffer *file, struct s3_keys *keys, struct error *error) {
    struct buffer decoded = {0};
    buffer_reserve(&decoded, 2 * FILE_MAX);
    enum error_code code = settings_text_decode(buffer_slice(file), &decoded, error);
    skip_headings(&decoded);
    struct settings_text text = {.rest = buffer_slice(&decoded)};
    struct assignment line = {.key = slice_of("?")};
    while (code == ERROR_NONE && line.key.size > 0) {
        code = settings_text_next(&text, &line, error);
        code = code == ERROR_NONE && line.key.size > 0 ? take_line(keys, &line, error) : code;
    }
    if (code != ERROR_NONE && text.line > 0) {
        error_wrap(error, "line %u", text.line);
    }
    buffer_wipe(&decoded);
    return code;
}

static enum error_code read_file(const char *path, struct s3_keys *keys, struct error *error) {
    struct buffer file = {0};
    buffer_reserve(&file, FILE_MAX);
    enum error_code code = stream_read_file(path, FILE_MAX, &file, error);
    if (code == ERROR_NONE) {
        code = parse(&file, keys, error);
        if (code != ERROR_NONE) {
            error_wrap(error, "%s", path);
        }
    }
    buffer_wipe(&file);
    return code;
}

static enum error_code read_environment(struct s3_keys *keys, struct error *error) {
    const struct {
        const char *name;
        char **to;
    } variables[] = {{"AWS_ACCESS_KEY_ID", &keys->access},
                     {"AWS_SECRET_ACCESS_KEY", &keys->secret},
                     {"AWS_SESSION_TOKEN", &keys->session}};
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < 3 && code == ERROR_NONE; i++) {
        const char *value = getenv(variables[i].name);
        code = value != NULL ? take(slice_of(value), variables[i].to, error) : code;
        if (code != ERROR_NONE) {
            error_wrap(error, "%s", variables[i].name);
        }
    }
    return code;
}

enum error_code s3_keys_read(const char *path, struct s3_keys *keys, struct error *error) {
    *keys = (struct s3_keys){0};
    enum error_code code =
        path != NULL ? read_file(path, keys, error) : read_environment(keys, error);
    if (code != ERROR_NONE || (keys->access != NULL && keys->secret != NULL)) {
        return code;
    }
    return error_set(error, ERROR_INVALID,
                     "%s: no access keys for the S3 store; expected aws_access_key_id and "
                     "aws_secret_access_key in a file (credentials), or AWS_ACCESS_KEY_ID and "
                     "AWS_SECRET_ACCESS_KEY in the environment",
                     path != NULL ? path : "environment");
}
