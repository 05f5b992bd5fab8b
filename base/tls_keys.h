/* The certificate, private key and trusted CAs of one port. Connections use TLS 1.2 or later,
 * without compression or renegotiation. The object is immutable, and existing streams stay valid
 * after it is freed, so a reload simply replaces it.
 *
 * All inputs are PEM text in memory; this module reads no files. Expiry is checked against the
 * system clock. Any thread may use the object, but only one at a time. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

struct ssl_ctx_st;
struct tls_keys;

/* Determines how the peer's certificate is verified. */
enum tls_verify {
    TLS_VERIFY_OFF,      /* any certificate is ignored */
    TLS_VERIFY_OPTIONAL, /* a certificate, if presented, must be signed by a trusted CA */
    TLS_VERIFY_REQUIRED  /* the peer must present a certificate signed by a trusted CA */
};

struct tls_settings {
    struct slice certificate; /* the leaf certificate, followed by any intermediates */
    struct slice key;         /* the unencrypted private key */
    struct slice authorities; /* the trusted CAs; required unless `verify` is TLS_VERIFY_OFF */
    enum tls_verify verify;
    /* Set for connections between nodes, and NULL otherwise. It disables session resumption. The
     * local certificate must then be signed by a trusted CA, be valid for both client and server
     * authentication, and have this URI as a subject alternative name. */
    const char *peer_uri;
};

enum { TLS_URI_SIZE = 128 }; /* includes the terminating NUL */

/* Loads the settings, and checks that the key matches the certificate and that the certificate is
 * currently valid. On failure, sets *keys to NULL and returns ERROR_INVALID with a message that
 * names the bad input. */
enum error_code tls_keys_load(struct tls_keys **keys, const struct tls_settings *settings,
                              struct error *error);
void tls_keys_free(struct tls_keys *keys); /* NULL is ignored */

/* Returns the earliest expiry time in the local certificate chain, in seconds since the Unix
 * epoch. */
int64_t tls_keys_expiry_s(const struct tls_keys *keys);
/* Returns the earliest expiry time of the CAs that `verifier` trusts, or 0 if there is none. If
 * `subject` is not NULL, only the CAs above its certificate count, including a root in its own
 * chain. A CA that has already expired counts only if all have, because bundles often keep one.
 * `verifier` may be NULL. */
int64_t tls_keys_ca_expiry_s(const struct tls_keys *verifier, const struct tls_keys *subject);
/* Returns the time from which the trusted CAs no longer verify the local certificate. Unlike the
 * functions above, it uses the last copy of a renewed CA. */
int64_t tls_keys_verified_until_s(const struct tls_keys *keys, int64_t now_s);
/* Returns true if the local certificate is valid for a host name or IP address. Thread-safe. */
bool tls_keys_have_name(const struct tls_keys *keys, const char *host);
/* Formats the URI that identifies a node in its certificate: invoke-kv://CLUSTER/node/ID. */
void tls_node_uri(char uri[TLS_URI_SIZE], const char *cluster, uint64_t id);

/* The declarations below are for base/tls_stream.c. */
struct ssl_ctx_st *tls_keys_context(const struct tls_keys *keys);
struct x509_st;
/* Returns true if `uri` is one of the certificate's subject alternative names. */
int tls_certificate_has_uri(const struct x509_st *certificate, const char *uri);
