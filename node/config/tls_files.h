/* Loads the TLS certificates and keys for client and peer connections. */
#pragma once

#include "base/error.h"
#include "base/tls_keys.h"
#include "node/config/config.h"

enum { TLS_EXPIRY_WARNING_S = 14 * 24 * 3600 };

/* A field is NULL if TLS is disabled for those connections. */
struct tls_files {
    struct tls_keys *clients;
    struct tls_keys *peers;
};

/* Reads and validates all files, blocking briefly. On success, the caller must call
 * tls_files_free(). Errors name the configuration keys and files. */
enum error_code tls_files_load(struct tls_files *files, const struct config *config,
                               struct error *error);
void tls_files_free(struct tls_files *files);
/* Logs when certificates expire, as a warning when that is soon. */
void tls_files_log_expiry(const struct tls_files *files);
