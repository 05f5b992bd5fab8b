/* Parses the URL of the Redis server from which keys are imported. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"

enum { REDIS_URL_FIELD_SIZE = 1024, REDIS_URL_LAST_DB = 1000000 };

struct redis_url {
    bool has_tls;
    bool is_socket;                  /* `host` is the path of a unix socket */
    char host[REDIS_URL_FIELD_SIZE]; /* a name, or an address without brackets */
    uint16_t port;
    char user[REDIS_URL_FIELD_SIZE];     /* empty: none */
    char password[REDIS_URL_FIELD_SIZE]; /* empty: none */
    uint32_t db;
    bool has_db;                           /* the URL names a database */
    char label[REDIS_URL_FIELD_SIZE + 32]; /* for messages; without user and password */
    /* These come from options, and may be NULL. */
    const char *ca_file;
    const char *cert_file;
    const char *key_file;
    const char *tls_name; /* to expect in the server's certificate instead of `host` */
};

/* Whether the text names a server, and not a file. */
bool is_redis_url(const char *text);

/* redis://[[USER]:PASSWORD@]HOST[:PORT][/DB], rediss:// the same with TLS,
 * unix://[[USER]:PASSWORD@]/PATH[?db=DB]. Percent-encoded. The message does not repeat the text,
 * which may hold a password. */
enum error_code redis_url_parse(const char *text, struct redis_url *url, struct error *error);
