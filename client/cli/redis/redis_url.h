/* Parses the URL of the Redis server from which keys are imported. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"

enum { REDIS_URL_FIELD_SIZE = 1024 };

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
};

/* Whether the text names a server, and not a file. */
bool is_redis_url(const char *text);

/* redis://[[USER]:PASSWORD@]HOST[:PORT][/DB], rediss:// the same with TLS,
 * unix://[[USER]:PASSWORD@]/PATH[?db=DB]. Percent-encoded. The message does not repeat the text,
 * which may hold a password. */
enum error_code redis_url_parse(const char *text, struct redis_url *url, struct error *error);

/* Parses the URL of a source, whose password may be in REDISCLI_AUTH. Sets *has_all_databases to
 * false if the URL names a database, and otherwise omits the database from the label if it is true.
 */
enum error_code redis_url_parse_source(const char *text, struct redis_url *url,
                                       bool *has_all_databases, struct error *error);
