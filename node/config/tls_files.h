/* Loads the TLS certificates and keys for client and peer connections. */
#pragma once

#include "base/error.h"
#include "base/tls_keys.h"
#include "node/config/config.h"

/* A field is NULL if TLS is disabled for those connections. */
struct tls_files {
    struct tls_keys *clients;
    struct tls_keys *peers;
    /* Expiry in Unix time, or 0 if there is nothing that expires. The first two are the earliest
     * dates of all certificates and CAs that those connections depend on. */
    uint64_t clients_expiry_s;
    uint64_t peers_expiry_s;
    uint64_t ca_expiry_s;    /* the earliest of the CAs among them */
    uint64_t usable_until_s; /* from this time on, tls_files_load() refuses the same files */
};

/* Reads and validates all files, blocking briefly. On success, the caller must call
 * tls_files_free(). Errors name the configuration keys and files. */
enum error_code tls_files_load(struct tls_files *files, const struct config *config,
                               struct error *error);
void tls_files_free(struct tls_files *files);
/* Logs when certificates and CAs expire, as a warning when that is soon. */
void tls_files_log_expiry(const struct tls_files *files);
