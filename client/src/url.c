#include "client/src/url.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/number.h"
#include "base/redact.h"
#include "base/utf8.h"

enum { PROJECT_NAME_CHARACTERS = 128 };

__attribute__((format(printf, 3, 4))) static bool report_error(char *message, size_t message_size,
                                                               const char *format, ...) {
    if (message != NULL && message_size > 0) {
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(message, message_size, format, arguments);
        va_end(arguments);
    }
    return false;
}

static bool parse_port(struct slice text, uint16_t *port) {
    int64_t number;
    if (!number_parse_integer(text, &number) || number < 1 || number > 65535) {
        return false;
    }
    *port = (uint16_t)number;
    return true;
}

static bool is_host_byte(char byte) {
    return byte > ' ' && byte != 0x7f && strchr("/@?#[]", byte) == NULL;
}

static bool copy_host(const char *text, size_t size, struct url_seed *seed) {
    /* A token in place of a host name would reach the DNS resolver and the log. */
    if (size < 1 || size >= sizeof seed->host || redact_has_token(slice_make(text, size))) {
        return false;
    }
    for (size_t i = 0; i < size; i++) {
        if (!is_host_byte(text[i])) {
            return false;
        }
    }
    memcpy(seed->host, text, size);
    seed->host[size] = '\0';
    return true;
}

bool url_split_address(struct slice text, struct slice *host, uint16_t *port) {
    *host = text;
    if (!slice_has_prefix(text, "[")) {
        return !slice_try_cut(&text, ':', host) || parse_port(text, port);
    }
    (void)slice_cut(&text, '[');
    return slice_try_cut(&text, ']', host) &&
           (text.size == 0 || (slice_cut(&text, ':').size == 0 && parse_port(text, port)));
}

static bool parse_address(const char *text, size_t size, struct url_seed *seed) {
    struct slice host = slice_make(text, size);
    struct slice rest = host;
    (void)slice_cut(&rest, ':');
    bool is_bare_ipv6 = !slice_has_prefix(host, "[") && slice_contains(rest, ":");
    seed->port = URL_DEFAULT_PORT;
    return (is_bare_ipv6 || url_split_address(host, &host, &seed->port)) &&
           copy_host((const char *)host.data, host.size, seed);
}

bool url_decode_login(struct slice text, char *user, size_t user_size, char *password,
                      size_t password_size) {
    return percent_decode(slice_cut(&text, ':'), user, user_size) &&
           percent_decode(text, password, password_size);
}

struct credentials {
    bool has_user;
    char user[URL_NAME_SIZE];
    char token[URL_TOKEN_SIZE];
};

/* Parses USER, USER:TOKEN or :TOKEN. An empty user means the project `default`. */
static bool parse_credentials(const char *text, size_t size, struct credentials *credentials) {
    credentials->has_user =
        url_decode_login(slice_make(text, size), credentials->user, sizeof credentials->user,
                         credentials->token, sizeof credentials->token);
    if (credentials->user[0] == '\0') {
        memcpy(credentials->user, "default", sizeof "default");
    }
    return credentials->has_user;
}

static bool path_is_empty(const char *text, size_t size) {
    return size == 0 || (size == 1 && text[0] == '/') || (size == 2 && memcmp(text, "/0", 2) == 0);
}

/* Parses the part of a URL that follows the scheme. */
static bool parse_url(const char *text, size_t size, struct url_seed *seed,
                      struct credentials *credentials) {
    const char *path = memchr(text, '/', size);
    size_t authority = path != NULL ? (size_t)(path - text) : size;
    if (path != NULL && !path_is_empty(path, size - authority)) {
        return false;
    }
    const char *at = memchr(text, '@', authority);
    if (at != NULL && !parse_credentials(text, (size_t)(at - text), credentials)) {
        return false;
    }
    const char *host = at != NULL ? at + 1 : text;
    return parse_address(host, authority - (size_t)(host - text), seed);
}

struct parsing {
    struct url_seeds *seeds;
    bool has_url;
    char *message;
    size_t message_size;
};

static bool join_credentials(struct parsing *parsing, const struct credentials *credentials,
                             bool tls) {
    struct url_seeds *seeds = parsing->seeds;
    if (!parsing->has_url) {
        parsing->has_url = true;
        seeds->tls = tls;
    } else if (seeds->tls != tls) {
        return report_error(
            parsing->message, parsing->message_size,
            "the server URLs mix redis:// and rediss://; use TLS for all nodes or for none");
    }
    if (!credentials->has_user) {
        return true;
    }
    if (seeds->has_user && (strcmp(seeds->user, credentials->user) != 0 ||
                            strcmp(seeds->token, credentials->token) != 0)) {
        return report_error(
            parsing->message, parsing->message_size,
            "the server URLs name different projects or tokens; use the same in all");
    }
    seeds->has_user = true;
    memcpy(seeds->user, credentials->user, sizeof seeds->user);
    memcpy(seeds->token, credentials->token, sizeof seeds->token);
    return true;
}

/* Error messages never quote the seed, because it may contain a token. */
static bool parse_seed(struct parsing *parsing, const char *text, size_t size) {
    struct url_seeds *seeds = parsing->seeds;
    size_t number = seeds->count + 1;
    if (seeds->count == URL_SEEDS) {
        return report_error(parsing->message, parsing->message_size,
                            "at most %d server addresses are allowed", URL_SEEDS);
    }
    struct url_seed *seed = &seeds->seeds[seeds->count];
    struct credentials credentials = {0};
    bool tls = slice_has_prefix(slice_make(text, size), "rediss://");
    if (tls || slice_has_prefix(slice_make(text, size), "redis://")) {
        size_t scheme = tls ? strlen("rediss://") : strlen("redis://");
        if (!parse_url(text + scheme, size - scheme, seed, &credentials)) {
            return report_error(
                parsing->message, parsing->message_size,
                "server address number %zu is not a URL like redis://PROJECT:TOKEN@HOST:PORT%s",
                number,
                memchr(text, '?', size) != NULL
                    ? "; query parameters (?NAME=VALUE) are not supported"
                    : "");
        }
        if (!join_credentials(parsing, &credentials, tls)) {
            return false;
        }
    } else if (!parse_address(text, size, seed)) {
        return report_error(
            parsing->message, parsing->message_size,
            "server address number %zu is not HOST:PORT or a redis:// or rediss:// URL", number);
    }
    seeds->count++;
    return true;
}

bool url_parse_seeds(const char *text, struct url_seeds *seeds, char *message,
                     size_t message_size) {
    memset(seeds, 0, sizeof *seeds);
    struct parsing parsing = {.seeds = seeds, .message = message, .message_size = message_size};
    while (true) {
        size_t size = strcspn(text, ",");
        const char *rest = text + size;
        while (size > 0 && *text == ' ') {
            text++;
            size--;
        }
        while (size > 0 && text[size - 1] == ' ') {
            size--;
        }
        if (!parse_seed(&parsing, text, size)) {
            return false;
        }
        if (*rest == '\0') {
            return true;
        }
        text = rest + 1;
    }
}

bool url_is_project_name(const char *name) {
    const unsigned char *at = (const unsigned char *)name;
    size_t characters = 0;
    while (*at != '\0') {
        bool is_cut;
        size_t size = utf8_character_size(slice_make(at, strnlen((const char *)at, 4)), &is_cut);
        if (size == 0 || utf8_is_control(at) || ++characters > PROJECT_NAME_CHARACTERS) {
            return false;
        }
        at += size;
    }
    return characters > 0;
}
