/* Parses the seed addresses that are passed to ikv_open(). */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    URL_SEEDS = 32,      /* maximum number of seeds */
    URL_HOST_SIZE = 254, /* includes the terminating NUL */
    URL_NAME_SIZE = 513, /* buffer size for a project or user name */
    URL_TOKEN_SIZE = 1025,
    URL_DEFAULT_PORT = 7101
};

struct url_seed {
    char host[URL_HOST_SIZE]; /* a host name, or an IP address without brackets */
    uint16_t port;
};

struct url_seeds {
    struct url_seed seeds[URL_SEEDS];
    size_t count;
    bool tls;
    bool has_user; /* a URL contains a project or credential name */
    char user[URL_NAME_SIZE];
    char token[URL_TOKEN_SIZE]; /* empty if there is no token */
};

/* Parses a seed list as described at ikv_open(). On failure, fills `message` and returns false. All
 * URLs must agree on TLS, user and token, and plain HOST:PORT seeds inherit these settings. */
bool url_parse_seeds(const char *text, struct url_seeds *seeds, char *message, size_t message_size);

/* Splits HOST, HOST:PORT, [IPV6] or [IPV6]:PORT. Leaves *port unchanged if there is none. */
bool url_split_address(struct slice text, struct slice *host, uint16_t *port);
/* Percent-decodes [USER][:PASSWORD]. Returns false if a part is malformed or too long. */
bool url_decode_login(struct slice text, char *user, size_t user_size, char *password,
                      size_t password_size);

/* Returns true for a valid project name: 1-128 UTF-8 characters without control characters. */
bool url_is_project_name(const char *name);
