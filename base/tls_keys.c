#include "base/tls_keys.h"

#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/mem.h"

enum { PEM_SIZE_MAX = 1 << 20, CHAIN_MAX = 16 };

/* Restricts TLS 1.2 to forward secrecy and authenticated encryption, which TLS 1.3 always uses. */
static const char ciphers[] = "ECDHE+AESGCM:ECDHE+CHACHA20";

/* Key exchange groups with at least 128-bit security, fastest first. The hybrid list prefers a
 * post-quantum exchange. Older OpenSSL versions reject it, so the first list is the fallback. */
static const char groups[] = "X25519:P-256:X448:P-384:P-521";
static const char groups_hybrid[] = "X25519MLKEM768:X25519:P-256:X448:P-384:P-521";

struct tls_keys {
    SSL_CTX *context;
    int64_t expiry_s;
    STACK_OF(X509) * authorities;
};

struct ssl_ctx_st *tls_keys_context(const struct tls_keys *keys) {
    return keys->context;
}

int64_t tls_keys_expiry_s(const struct tls_keys *keys) {
    return keys->expiry_s;
}

bool tls_keys_have_name(const struct tls_keys *keys, const char *host) {
    X509 *certificate = SSL_CTX_get0_certificate(keys->context);
    return certificate != NULL && (X509_check_host(certificate, host, 0, 0, NULL) == 1 ||
                                   X509_check_ip_asc(certificate, host, 0) == 1);
}

void tls_node_uri(char uri[TLS_URI_SIZE], const char *cluster, uint64_t id) {
    int size = snprintf(uri, TLS_URI_SIZE, "invoke-kv://%s/node/%" PRIu64, cluster, id);
    ASSERT(size > 0 && size < TLS_URI_SIZE);
}

/* Returns ERROR_INVALID with OpenSSL's reason, and clears OpenSSL's error queue. */
static enum error_code openssl_error(struct error *error, const char *what) {
    unsigned long code = ERR_peek_last_error();
    const char *reason = code == 0 ? NULL : ERR_reason_error_string(code);
    ERR_clear_error();
    return error_set(error, ERROR_INVALID, "%s: %s", what, reason == NULL ? "not valid" : reason);
}

/* Keeps OpenSSL from prompting on the terminal for the password of an encrypted key. */
static int no_password(char *text, int size, int writing, void *data) {
    (void)text;
    (void)size;
    (void)writing;
    (void)data;
    return -1;
}

static BIO *open_text(struct slice text) {
    ERR_clear_error();
    ASSERT(text.size <= PEM_SIZE_MAX);
    BIO *bio = BIO_new_mem_buf(text.size > 0 ? (const void *)text.data : "", (int)text.size);
    ASSERT(bio != NULL);
    return bio;
}

/* Returns true if the last PEM read failed at the end of the input, not at a corrupt
 * certificate. */
static bool is_end_of_pem(void) {
    unsigned long code = ERR_peek_last_error();
    bool ended = ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE;
    if (ended) {
        ERR_clear_error();
    }
    return ended;
}

static int64_t expiry_of(const X509 *certificate) {
    struct tm parts;
    if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &parts) != 1) {
        return 0;
    }
    return (int64_t)timegm(&parts);
}

static enum error_code check_dates(struct tls_keys *keys, const X509 *certificate,
                                   struct error *error) {
    if (X509_cmp_current_time(X509_get0_notBefore(certificate)) >= 0) {
        return error_set(error, ERROR_INVALID, "the certificate is not valid yet");
    }
    if (X509_cmp_current_time(X509_get0_notAfter(certificate)) <= 0) {
        return error_set(error, ERROR_INVALID, "the certificate has expired");
    }
    int64_t expiry_s = expiry_of(certificate);
    if (keys->expiry_s == 0 || expiry_s < keys->expiry_s) {
        keys->expiry_s = expiry_s;
    }
    return ERROR_NONE;
}

/* Loads the leaf certificate and the intermediate certificates that follow it. */
static enum error_code use_chain(struct tls_keys *keys, BIO *bio, struct error *error) {
    X509 *certificate;
    for (unsigned n = 0;; n++) {
        certificate = PEM_read_bio_X509(bio, NULL, no_password, NULL);
        if (certificate == NULL && n > 0 && is_end_of_pem()) {
            return ERROR_NONE;
        }
        if (certificate == NULL) {
            return openssl_error(error, "no PEM certificate found");
        }
        if (n == CHAIN_MAX) {
            X509_free(certificate);
            return error_set(error, ERROR_INVALID,
                             "the certificate chain has more than %d certificates", CHAIN_MAX);
        }
        enum error_code code = check_dates(keys, certificate, error);
        bool taken = code == ERROR_NONE &&
                     (n == 0 ? SSL_CTX_use_certificate(keys->context, certificate) == 1
                             : SSL_CTX_add1_chain_cert(keys->context, certificate) == 1);
        X509_free(certificate);
        if (!taken) {
            return code != ERROR_NONE ? code : openssl_error(error, "unusable certificate");
        }
    }
}

static enum error_code use_key(struct tls_keys *keys, struct slice text, struct error *error) {
    BIO *bio = open_text(text);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, no_password, NULL);
    BIO_free(bio);
    if (key == NULL) {
        return openssl_error(error, "the PEM private key is missing or encrypted");
    }
    bool fits = SSL_CTX_use_PrivateKey(keys->context, key) == 1 &&
                SSL_CTX_check_private_key(keys->context) == 1;
    EVP_PKEY_free(key);
    return fits ? ERROR_NONE
                : openssl_error(error, "the private key does not match the certificate");
}

static enum error_code use_authorities(struct tls_keys *keys, struct slice text,
                                       struct error *error) {
    X509_STORE *store = SSL_CTX_get_cert_store(keys->context);
    BIO *bio = open_text(text);
    enum error_code code = ERROR_NONE;
    for (unsigned n = 0; code == ERROR_NONE; n++) {
        X509 *certificate = PEM_read_bio_X509(bio, NULL, no_password, NULL);
        if (certificate == NULL) {
            code = n > 0 && is_end_of_pem() ? ERROR_NONE
                                            : openssl_error(error, "no PEM certificate found");
            break;
        }
        bool taken = X509_STORE_add_cert(store, certificate) == 1 &&
                     SSL_CTX_add_client_CA(keys->context, certificate) == 1 &&
                     X509_add_cert(keys->authorities, certificate, X509_ADD_FLAG_UP_REF) == 1;
        X509_free(certificate);
        code = taken ? ERROR_NONE : openssl_error(error, "unusable certificate");
    }
    BIO_free(bio);
    return code;
}

/* The CAs of a rotation share a name, so only the signature identifies the issuer. */
static bool has_issued_any(X509 *issuer, const STACK_OF(X509) * certificates) {
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        X509 *certificate = sk_X509_value(certificates, i);
        if (X509_NAME_cmp(X509_get_subject_name(issuer), X509_get_issuer_name(certificate)) == 0 &&
            X509_verify(certificate, X509_get0_pubkey(issuer)) == 1) {
            return true;
        }
    }
    return false;
}

static void push(STACK_OF(X509) * certificates, X509 *certificate) {
    int count = sk_X509_push(certificates, certificate);
    ASSERT(count > 0);
}

/* Adds the CAs above the certificate of `subject` to `found`. Unlike a verification, this finds
 * every copy of a renewed CA, and clients may hold any of them. */
static void find_issuers(const STACK_OF(X509) * trusted, const struct tls_keys *subject,
                         STACK_OF(X509) * found) {
    STACK_OF(X509) *chain = NULL;
    STACK_OF(X509) *sent = sk_X509_new_null();
    STACK_OF(X509) *rest = trusted != NULL ? sk_X509_dup(trusted) : sk_X509_new_null();
    ASSERT(sent != NULL && rest != NULL);
    push(sent, SSL_CTX_get0_certificate(subject->context));
    SSL_CTX_get0_chain_certs(subject->context, &chain);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        X509 *certificate = sk_X509_value(chain, i);
        push(X509_self_signed(certificate, 0) == 1 ? found : sent, certificate);
    }
    for (int i = 0; i < sk_X509_num(rest);) {
        X509 *authority = sk_X509_value(rest, i);
        if (has_issued_any(authority, sent) || has_issued_any(authority, found)) {
            push(found, sk_X509_delete(rest, i));
            i = 0; /* its own issuer may precede it */
        } else {
            i++;
        }
    }
    sk_X509_free(sent);
    sk_X509_free(rest);
    ERR_clear_error();
}

/* A CA that may be unused counts as expired this much earlier, because its date is compared with
 * the time later, and on another host. */
enum { UNUSED_CA_MARGIN_S = 300 };

static bool outlasts(const X509 *certificate, int margin_s) {
    int days = 0;
    int seconds = 0;
    return ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(certificate)) == 1 &&
           (days > 0 || seconds > margin_s);
}

static int64_t next_expiry_of(const STACK_OF(X509) * authorities, int margin_s) {
    int64_t next_s = 0;
    int64_t last_s = 0;
    for (int i = 0; i < sk_X509_num(authorities); i++) {
        const X509 *authority = sk_X509_value(authorities, i);
        int64_t expiry_s = expiry_of(authority);
        if (outlasts(authority, margin_s) && (next_s == 0 || expiry_s < next_s)) {
            next_s = expiry_s;
        }
        last_s = expiry_s > last_s ? expiry_s : last_s;
    }
    return next_s != 0 ? next_s : last_s;
}

int64_t tls_keys_ca_expiry_s(const struct tls_keys *verifier, const struct tls_keys *subject) {
    const STACK_OF(X509) *trusted = verifier != NULL ? verifier->authorities : NULL;
    if (subject == NULL) {
        return next_expiry_of(trusted, UNUSED_CA_MARGIN_S);
    }
    STACK_OF(X509) *issuers = sk_X509_new_null();
    ASSERT(issuers != NULL);
    find_issuers(trusted, subject, issuers);
    int64_t expiry_s = next_expiry_of(issuers, 0);
    sk_X509_free(issuers);
    return expiry_s;
}

int tls_certificate_has_uri(const struct x509_st *certificate, const char *uri) {
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    int found = 0;
    for (int i = 0; names != NULL && i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_URI) {
            continue;
        }
        const ASN1_IA5STRING *text = name->d.uniformResourceIdentifier;
        size_t size = (size_t)ASN1_STRING_length(text);
        if (size == strlen(uri) && memcmp(ASN1_STRING_get0_data(text), uri, size) == 0) {
            found = 1;
        }
    }
    GENERAL_NAMES_free(names);
    ERR_clear_error();
    return found;
}

/* Checks that other nodes will accept the local certificate for client or server authentication. */
static enum error_code check_purpose(struct tls_keys *keys, int purpose, struct error *error) {
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(keys->context, &chain);
    ASSERT(check != NULL);
    bool good = X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(keys->context),
                                    SSL_CTX_get0_certificate(keys->context), chain) == 1 &&
                X509_STORE_CTX_set_purpose(check, purpose) == 1 && X509_verify_cert(check) == 1;
    int reason = X509_STORE_CTX_get_error(check);
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    if (good) {
        return ERROR_NONE;
    }
    return error_set(error, ERROR_INVALID,
                     "other nodes would reject the certificate for TLS %s authentication: %s",
                     purpose == X509_PURPOSE_SSL_SERVER ? "server" : "client",
                     X509_verify_cert_error_string(reason));
}

/* Returns the earliest expiry time in the chain that verifies the local certificate at `time_s`, or
 * 0 if there is no such chain. */
static int64_t chain_expiry_at(const struct tls_keys *keys, int64_t time_s) {
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    STACK_OF(X509) *sent = NULL;
    int64_t expiry_s = 0;
    SSL_CTX_get0_chain_certs(keys->context, &sent);
    ASSERT(check != NULL);
    if (X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(keys->context),
                            SSL_CTX_get0_certificate(keys->context), sent) == 1) {
        X509_STORE_CTX_set_time(check, 0, (time_t)time_s);
        const STACK_OF(X509) *chain =
            X509_verify_cert(check) == 1 ? X509_STORE_CTX_get0_chain(check) : NULL;
        for (int i = 0; i < sk_X509_num(chain); i++) {
            int64_t each_s = expiry_of(sk_X509_value(chain, i));
            expiry_s = expiry_s == 0 || each_s < expiry_s ? each_s : expiry_s;
        }
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return expiry_s;
}

/* When a chain expires, OpenSSL may find another one, so this follows them until none is left. */
int64_t tls_keys_verified_until_s(const struct tls_keys *keys, int64_t now_s) {
    int64_t until_s = now_s;
    for (int64_t next_s; (next_s = chain_expiry_at(keys, until_s + 1)) > until_s;) {
        until_s = next_s;
    }
    return until_s;
}

static enum error_code check_peer(struct tls_keys *keys, const char *uri, struct error *error) {
    if (!tls_certificate_has_uri(SSL_CTX_get0_certificate(keys->context), uri)) {
        return error_set(error, ERROR_INVALID,
                         "the certificate was not issued for this node: it lacks the subject "
                         "alternative name URI:%s",
                         uri);
    }
    enum error_code code = check_purpose(keys, X509_PURPOSE_SSL_SERVER, error);
    return code == ERROR_NONE ? check_purpose(keys, X509_PURPOSE_SSL_CLIENT, error) : code;
}

static void set_protocol(SSL_CTX *context, const struct tls_settings *settings) {
    static const unsigned char session_context[] = "invoke-kv";
    int verify = settings->verify == TLS_VERIFY_OFF ? SSL_VERIFY_NONE : SSL_VERIFY_PEER;
    if (settings->verify == TLS_VERIFY_REQUIRED) {
        verify |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
    }
    bool set =
        SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1 &&
        (SSL_CTX_set1_groups_list(context, groups_hybrid) == 1 ||
         SSL_CTX_set1_groups_list(context, groups) == 1) &&
        SSL_CTX_set_cipher_list(context, ciphers) == 1 &&
        SSL_CTX_set_session_id_context(context, session_context, sizeof session_context - 1) == 1;
    ASSERT(set);
    ERR_clear_error();
    SSL_CTX_set_options(context, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION);
    /* Erase decrypted data, which may contain secrets, from OpenSSL's buffers after it is read. */
    SSL_CTX_set_options(context, SSL_OP_CLEANSE_PLAINTEXT);
    /* Idle clients can be numerous, so they release their record buffers. The few links between
     * nodes keep theirs, which saves allocating and erasing 16 KiB for each record. */
    if (settings->peer_uri == NULL) {
        SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    }
    SSL_CTX_set_verify(context, verify, NULL);
    /* Resumption uses session tickets, so the server needs no session cache. */
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    if (settings->peer_uri != NULL) {
        SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
        set = SSL_CTX_set_num_tickets(context, 0) == 1;
        ASSERT(set);
    }
}

static enum error_code load(struct tls_keys *keys, const struct tls_settings *settings,
                            struct error *error) {
    BIO *bio = open_text(settings->certificate);
    enum error_code code = use_chain(keys, bio, error);
    BIO_free(bio);
    if (code != ERROR_NONE) {
        (void)error_wrap(error, "certificate");
        return code;
    }
    code = use_key(keys, settings->key, error);
    if (code != ERROR_NONE) {
        (void)error_wrap(error, "key");
        return code;
    }
    if (settings->verify != TLS_VERIFY_OFF) {
        code = use_authorities(keys, settings->authorities, error);
    }
    if (code != ERROR_NONE) {
        (void)error_wrap(error, "authorities");
        return code;
    }
    return settings->peer_uri == NULL ? code : check_peer(keys, settings->peer_uri, error);
}

enum error_code tls_keys_load(struct tls_keys **out, const struct tls_settings *settings,
                              struct error *error) {
    *out = NULL;
    const struct slice texts[] = {settings->certificate, settings->key, settings->authorities};
    for (unsigned i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (texts[i].size > PEM_SIZE_MAX) {
            return error_set(error, ERROR_INVALID,
                             "the certificates and keys exceed the limit of %d bytes",
                             PEM_SIZE_MAX);
        }
    }
    struct tls_keys *keys = mem_zalloc(1, sizeof *keys);
    keys->context = SSL_CTX_new(TLS_method());
    keys->authorities = sk_X509_new_null();
    ASSERT(keys->context != NULL && keys->authorities != NULL);
    set_protocol(keys->context, settings);
    enum error_code code = load(keys, settings, error);
    if (code != ERROR_NONE) {
        tls_keys_free(keys);
        return code;
    }
    *out = keys;
    return ERROR_NONE;
}

void tls_keys_free(struct tls_keys *keys) {
    if (keys != NULL) {
        SSL_CTX_free(keys->context);
        sk_X509_pop_free(keys->authorities, X509_free);
        mem_free(keys);
    }
}
