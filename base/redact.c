#include "base/redact.h"

#include <string.h>

enum {
    SECRET_SIZE_MIN = 16, /* The server accepts no shorter secret. */
    TOKEN_PREFIX_SIZE = 4,
    TOKEN_PUBLIC_SIZE = TOKEN_PREFIX_SIZE + 16 + 1, /* the prefix, the ID and an underscore */
    URL_SIZE_MAX = 2048,
    EXTENSION_SIZE_MAX = 6
};

#define DIGITS "0123456789"
#define LOWER "abcdefghijklmnopqrstuvwxyz"
#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

static bool is_in(uint8_t c, const char *set) {
    return c != '\0' && strchr(set, c) != NULL;
}

static struct slice skip(struct slice text, size_t size) {
    return slice_make(text.data + size, text.size - size);
}

/* Returns the number of leading bytes that are in `set`. */
static size_t span(struct slice text, const char *set) {
    size_t size = 0;
    while (size < text.size && is_in(text.data[size], set)) {
        size++;
    }
    return size;
}

/* Returns the offset of the first byte that is in `set`, or the size of `text`. */
static size_t find_any(struct slice text, const char *set) {
    size_t at = 0;
    while (at < text.size && !is_in(text.data[at], set)) {
        at++;
    }
    return at;
}

/* Returns the offset after the first `part` from `at` on, or the size of `text`. */
static size_t find_end_of(struct slice text, size_t at, const char *part) {
    const uint8_t *found = memmem(text.data + at, text.size - at, part, strlen(part));
    return found != NULL ? (size_t)(found - text.data) + strlen(part) : text.size;
}

/* --- recognizable secrets --------------------------------------------------------------------- */

/* A secret at the start of a text. `hidden` is 0 if there is none. */
struct match {
    size_t kept;   /* the number of public bytes before the secret */
    size_t hidden; /* the size of the secret */
};

static struct match match_pem(struct slice text) {
    if (!slice_has_prefix(text, "-----BEGIN")) {
        return (struct match){0};
    }
    return (struct match){0, find_end_of(text, find_end_of(text, 0, "-----END"), "-----")};
}

static struct match match_token(struct slice text) {
    if (text.size <= TOKEN_PUBLIC_SIZE || text.data[TOKEN_PUBLIC_SIZE - 1] != '_' ||
        !(slice_has_prefix(text, "ikv_") || slice_has_prefix(text, "ikc_")) ||
        TOKEN_PREFIX_SIZE + span(skip(text, TOKEN_PREFIX_SIZE), DIGITS "abcdef") + 1 !=
            TOKEN_PUBLIC_SIZE) {
        return (struct match){0};
    }
    return (struct match){TOKEN_PUBLIC_SIZE,
                          span(skip(text, TOKEN_PUBLIC_SIZE), DIGITS LOWER UPPER "-_")};
}

/* Returns the URL, or the part of one, at the start of `text`. */
static struct slice first_url(struct slice text) {
    text.size = text.size < URL_SIZE_MAX ? text.size : URL_SIZE_MAX;
    return slice_make(text.data, find_any(text, " \t\r\n"));
}

static bool names_secret(struct slice query) {
    static const char *const words[] = {"signature", "credential", "token", "secret", "password"};
    for (; query.size > 0; query = skip(query, 1)) {
        for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
            size_t size = strlen(words[i]);
            if (size <= query.size && slice_equal_nocase(slice_make(query.data, size), words[i])) {
                return true;
            }
        }
    }
    return false;
}

/* The query of a presigned URL is a credential, but a script's error may quote a harmless one.
 * With a login, only the scheme is kept. */
static struct match match_query(struct slice text) {
    if (!slice_has_prefix(text, "http://") && !slice_has_prefix(text, "https://")) {
        return (struct match){0};
    }
    struct slice url = first_url(text);
    size_t query = find_any(url, "?") + 1;
    if (query >= url.size || !names_secret(skip(url, query))) {
        return (struct match){0};
    }
    size_t kept = find_any(url, "@") < url.size ? find_end_of(url, 0, "://") : query;
    return (struct match){kept, url.size - kept};
}

/* The login extends to the last @, because a password may contain an unescaped @, / or ?. */
static struct match match_login(struct slice text) {
    static const char separator[] = "://";
    if (!slice_has_prefix(text, separator)) {
        return (struct match){0};
    }
    struct slice url = first_url(skip(text, sizeof separator - 1));
    const uint8_t *at = memrchr(url.data, '@', url.size);
    if (at == NULL || find_any(url, ":@") > find_any(url, "/?")) {
        return (struct match){0};
    }
    struct slice login = slice_make(url.data, (size_t)(at - url.data));
    /* Some messages explain the syntax of a URL with these placeholders. */
    bool is_placeholder = slice_equal(login, slice_of("PROJECT:TOKEN")) ||
                          slice_equal(login, slice_of("[USER:PASSWORD"));
    return (struct match){sizeof separator - 1, is_placeholder ? 0 : login.size};
}

static struct match match_secret(struct slice text) {
    switch (text.data[0]) {
    case '-':
        return match_pem(text);
    case 'h':
        return match_query(text);
    case 'i':
        return match_token(text);
    case ':':
        return match_login(text);
    default:
        return (struct match){0};
    }
}

/* Writes as much of `part` at offset `at` as fits, and returns the offset after all of it. */
static size_t put(char *out, size_t size, size_t at, struct slice part) {
    if (at < size) {
        memcpy(out + at, part.data, part.size < size - at ? part.size : size - at);
    }
    return at + part.size;
}

size_t redact_copy(char *out, size_t size, const char *text) {
    struct slice rest = slice_of(text);
    size_t length = 0;
    while (rest.size > 0) {
        struct match match = match_secret(rest);
        size_t kept = match.hidden > 0 ? match.kept : 1;
        length = put(out, size, length, slice_make(rest.data, kept));
        if (match.hidden > 0) {
            length = put(out, size, length, slice_of(REDACTED));
        }
        rest = skip(rest, kept + match.hidden);
    }
    if (size > 0) {
        out[length < size ? length : size - 1] = '\0';
    }
    return length;
}

struct redacted redact(const char *text) {
    struct redacted redacted = {""};
    redact_copy(redacted.text, sizeof redacted.text, text);
    return redacted;
}

bool redact_has_token(struct slice text) {
    for (size_t i = 0; i < text.size; i++) {
        if (match_token(skip(text, i)).hidden > 0) {
            return true;
        }
    }
    return false;
}

/* --- arbitrary secrets ------------------------------------------------------------------------ */

bool redact_looks_random(struct slice value) {
    size_t inner_capitals = 0;
    for (size_t i = 1; i < value.size; i++) {
        inner_capitals +=
            is_in(value.data[i], UPPER) && is_in(value.data[i - 1], DIGITS LOWER UPPER);
    }
    return value.size >= SECRET_SIZE_MIN && inner_capitals >= 2 &&
           find_any(value, LOWER) < value.size;
}

/* Recognizes paths that base64 cannot produce, even though its alphabet includes the slash. */
static bool is_clearly_path(struct slice value) {
    const uint8_t *dot = memrchr(value.data, '.', value.size);
    struct slice extension = skip(value, dot != NULL ? (size_t)(dot - value.data) + 1 : value.size);
    bool has_extension = extension.size > 0 && extension.size <= EXTENSION_SIZE_MAX &&
                         span(extension, DIGITS LOWER) == extension.size;
    return has_extension || (is_in(value.data[0], "/.~") && find_any(value, "/") < value.size &&
                             find_any(value, "-_.") < value.size);
}

bool redact_may_be_secret(struct slice value) {
    if (value.size == 0) {
        return false;
    }
    struct slice after_colon = skip(value, find_any(value, ":"));
    if (find_any(after_colon, "@") < after_colon.size) {
        return true; /* USER:PASSWORD@HOST, with or without a valid scheme */
    }
    struct slice unit = skip(value, span(value, DIGITS));
    bool is_number = unit.size <= 3 && span(unit, "KMGTiBms") == unit.size;
    if (value.size < SECRET_SIZE_MIN || is_number) {
        return false;
    }
    /* An equals sign is the padding of base64, or introduces a parameter of a URL. */
    if (find_any(value, "=\r\n") < value.size || slice_contains(value, "-----") ||
        redact_has_token(value)) {
        return true;
    }
    bool is_one_word = find_any(value, "/.,: ") == value.size;
    return is_one_word || (redact_looks_random(value) && !is_clearly_path(value));
}

const char *redact_value(const char *value) {
    return redact_may_be_secret(slice_of(value)) ? "(redacted: it may be a secret)" : value;
}
