#include <ctype.h>

#include "backup/store/store.h"
#include "backup/store/store_internal.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/nearest.h"
#include "base/number.h"
#include "base/redact.h"

static const char s3_scheme[] = "s3://";
static const char file_scheme[] = "file://";

bool store_is_url(const char *target) {
    return slice_has_prefix(slice_of(target), s3_scheme) ||
           slice_has_prefix(slice_of(target), file_scheme);
}

void target_free(struct target *target) {
    char *texts[] = {target->path,    target->bucket,   target->endpoint,   target->region,
                     target->ca_file, target->key_file, target->credentials};
    for (unsigned i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        mem_free(texts[i]);
    }
    *target = (struct target){0};
}

/* --- parts of a URL --------------------------------------------------------------------------- */

/* Returns a percent-decoded copy, or NULL if the encoding is invalid. */
static char *decode(const char *text, size_t size) {
    char *out = mem_alloc(size + 1);
    if (!percent_decode(slice_make(text, size), out, size + 1)) {
        mem_free(out);
        return NULL;
    }
    return out;
}

static bool has_only(const char *text, const char *others) {
    for (; *text != '\0'; text++) {
        if (!isalnum((unsigned char)*text) && strchr(others, *text) == NULL) {
            return false;
        }
    }
    return true;
}

/* Returns the field for a URL parameter. For an unknown name, returns NULL and may leave a
 * suggestion in *nearest. */
static char **parameter(struct target *target, struct slice name, struct nearest *nearest) {
    struct {
        const char *name;
        char **value;
        bool is_s3_only;
    } const known[] = {{"endpoint", &target->endpoint, true},
                       {"region", &target->region, true},
                       {"ca_file", &target->ca_file, true},
                       {"credentials", &target->credentials, true},
                       {"key_file", &target->key_file, false}};
    *nearest = (struct nearest){.word = name};
    for (unsigned i = 0; i < sizeof known / sizeof known[0]; i++) {
        if (!target->is_s3 && known[i].is_s3_only) {
            continue;
        }
        if (slice_equal(name, slice_of(known[i].name))) {
            return known[i].value;
        }
        nearest_try(nearest, slice_of(known[i].name));
    }
    return NULL;
}

/* `text` follows the question mark. Errors omit the values, which may be secrets. */
static enum error_code parse_parameters(const char *text, struct target *target,
                                        struct error *error) {
    while (*text != '\0') {
        size_t size = strcspn(text, "&");
        size_t name = strcspn(text, "=&");
        struct slice shown = slice_make(text, name);
        shown = redact_looks_random(shown) ? slice_of(REDACTED) : shown;
        struct nearest nearest;
        char **value = parameter(target, slice_make(text, name), &nearest);
        if (value == NULL || *value != NULL || name == size) {
            return error_set(error, ERROR_INVALID,
                             "invalid URL parameter '%.*s': expected NAME=VALUE without "
                             "duplicates, where NAME is one of %s%s",
                             (int)shown.size, (const char *)shown.data,
                             target->is_s3 ? "endpoint, region, credentials, key_file, ca_file"
                                           : "key_file",
                             value == NULL ? nearest_hint(&nearest) : "");
        }
        *value = decode(text + name + 1, size - name - 1);
        if (*value == NULL || **value == '\0') {
            return error_set(error, ERROR_INVALID, "'%.*s' in the URL has an invalid value",
                             (int)name, text);
        }
        text += size;
        text += *text == '&';
    }
    return ERROR_NONE;
}

/* --- S3 --------------------------------------------------------------------------------------- */

static enum error_code check_endpoint(struct target *target, struct error *error) {
    if (target->endpoint == NULL) {
        return error_set(error, ERROR_INVALID,
                         "an s3:// URL must specify the endpoint: s3://%s?endpoint=https://HOST",
                         target->bucket);
    }
    const char *host = strstr(target->endpoint, "://");
    bool known = slice_has_prefix(slice_of(target->endpoint), "https://") ||
                 slice_has_prefix(slice_of(target->endpoint), "http://");
    if (!known || host[3] == '\0' || !has_only(target->endpoint, ":/.-_[]")) {
        return error_set(error, ERROR_INVALID, "endpoint=%s: expected https://HOST or http://HOST",
                         redact_value(target->endpoint));
    }
    size_t size = strlen(target->endpoint);
    while (target->endpoint[size - 1] == '/') {
        target->endpoint[--size] = '\0';
    }
    return ERROR_NONE;
}

static enum error_code check_s3(struct target *target, struct error *error) {
    if (strlen(target->bucket) < 3 || !has_only(target->bucket, ".-_")) {
        return error_set(error, ERROR_INVALID,
                         "'%s' is not a bucket name: expected s3://BUCKET/PREFIX?endpoint=...",
                         target->bucket);
    }
    if (target->region == NULL) {
        target->region = mem_strdup("us-east-1");
    }
    if (!has_only(target->region, "-_")) {
        return error_set(error, ERROR_INVALID, "region=%s: not a valid region name",
                         target->region);
    }
    return check_endpoint(target, error);
}

/* Returns a copy without leading slashes and, unless it is empty, with one trailing slash. */
static char *normalize_prefix(const char *text) {
    struct buffer out = {0};
    text += strspn(text, "/");
    buffer_append(&out, text, strlen(text));
    while (out.size > 0 && out.data[out.size - 1] == '/') {
        out.size--;
    }
    buffer_append(&out, "/", out.size > 0 ? 2 : 0); /* with its NUL */
    char *prefix = mem_strdup(out.size > 0 ? (const char *)out.data : "");
    buffer_free(&out);
    return prefix;
}

static enum error_code parse_s3(const char *rest, size_t size, struct target *target,
                                struct error *error) {
    size_t bucket = strcspn(rest, "/?");
    char *path = decode(rest + bucket, size - bucket);
    target->bucket = decode(rest, bucket);
    target->path = path != NULL ? normalize_prefix(path) : NULL;
    mem_free(path);
    return target->bucket != NULL && target->path != NULL
               ? check_s3(target, error)
               : error_set(error, ERROR_INVALID,
                           "a %% in the URL must start a percent escape (%%XX)");
}

/* ---- any target ---- */

static enum error_code parse_url(const char *text, struct target *target, struct error *error) {
    target->is_s3 = slice_has_prefix(slice_of(text), s3_scheme);
    const char *rest = text + strlen(target->is_s3 ? s3_scheme : file_scheme);
    size_t size = strcspn(rest, "?");
    if (target->is_s3 && strcspn(rest, ":@") < strcspn(rest, "/?")) {
        return error_set(error, ERROR_INVALID,
                         "an s3:// URL must not contain access keys or a port: expected "
                         "s3://BUCKET/PREFIX?endpoint=https://HOST&credentials=FILE");
    }
    enum error_code code = parse_parameters(rest + size + (rest[size] == '?'), target, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (target->is_s3) {
        return parse_s3(rest, size, target, error);
    }
    target->path = decode(rest, size);
    return target->path != NULL && target->path[0] == '/'
               ? ERROR_NONE
               : error_set(error, ERROR_INVALID, "expected file:///PATH with an absolute path");
}

enum error_code target_parse(const char *text, struct target *target, struct error *error) {
    *target = (struct target){0};
    if (store_is_url(text)) {
        return parse_url(text, target, error);
    }
    if (text[0] == '\0' || strstr(text, "://") != NULL) {
        return error_set(
            error, ERROR_INVALID,
            "'%s' is not a valid backup target: expected a directory, s3:// or file://",
            redact_value(text));
    }
    target->path = mem_strdup(text);
    return ERROR_NONE;
}
