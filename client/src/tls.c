#include "client/src/tls.h"

#include <arpa/inet.h>
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "base/errno_text.h"
#include "base/redact.h"
#include "client/src/followed_file.h"

/* OpenSSL frees its global state in an atexit() handler while this library's threads may still be
 * running. The guard below keeps them from calling OpenSSL after that point. */

/* Links objects that cannot be freed because OpenSSL has shut down. Keeping them reachable avoids
 * reports from leak checkers. */
struct tls_leftover {
    struct tls_leftover *next;
};

enum { EXIT_WAIT_S = 2 };

static pthread_rwlock_t openssl_lock = PTHREAD_RWLOCK_INITIALIZER;
static atomic_bool is_exiting;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static bool is_ready;
static _Atomic(struct tls_leftover *) leftovers;

/* Waits until no other thread is inside OpenSSL. The wait has a timeout, because a signal handler
 * that calls exit() may have interrupted an OpenSSL call on this thread. */
static void on_process_exit(void) {
    struct timespec until;
    atomic_store(&is_exiting, true);
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += EXIT_WAIT_S;
    if (pthread_rwlock_timedwrlock(&openssl_lock, &until) == 0) {
        pthread_rwlock_unlock(&openssl_lock);
    }
}

/* Resets the lock after fork(), because the threads that held it do not exist in the child. */
static void reset_lock_after_fork(void) {
    pthread_rwlock_init(&openssl_lock, NULL);
}

/* Exit handlers run in reverse order, so OpenSSL must register its handler before this library
 * does. */
static void init_openssl(void) {
    is_ready = OPENSSL_init_ssl(0, NULL) == 1 &&
               pthread_atfork(NULL, NULL, reset_lock_after_fork) == 0 &&
               atexit(on_process_exit) == 0;
}

/* Must be called before the first use of OpenSSL. Returns false if out of memory. */
static bool tls_use_init(void) {
    return pthread_once(&once, init_openssl) == 0 && is_ready;
}

/* Every use of OpenSSL must be enclosed in tls_use_begin() and tls_use_end(), and must not block.
 * Returns false once exit() has begun; the caller must then skip both OpenSSL and tls_use_end(). */
static bool tls_use_begin(void) {
    pthread_rwlock_rdlock(&openssl_lock);
    if (!atomic_load(&is_exiting)) {
        return true;
    }
    pthread_rwlock_unlock(&openssl_lock);
    return false;
}

static void tls_use_end(void) {
    pthread_rwlock_unlock(&openssl_lock);
}

static void keep_leftover(struct tls_leftover *leftover) {
    leftover->next = atomic_load(&leftovers);
    while (!atomic_compare_exchange_weak(&leftovers, &leftover->next, leftover)) {
        /* The failed exchange has updated `next` to the current head. */
    }
}

enum { FILE_CA, FILE_CERTIFICATE, FILE_KEY, FILE_COUNT };

struct tls_context {
    struct tls_leftover leftover;
    SSL_CTX *ctx;
    char *name; /* the name to verify instead of the host name, or NULL */
    struct followed_file files[FILE_COUNT];
    X509_STORE *former_cas; /* the CAs from before a reload, or NULL; see verify_server() */
};

struct tls {
    struct tls_leftover leftover;
    SSL *ssl;
    BIO *input;  /* bytes from the socket; owned by `ssl` */
    BIO *output; /* bytes for the socket; owned by `ssl` */
    char error[256];
    struct tls_cause cause;
};

/* Formats the first OpenSSL error, and clears the thread's error queue because the application may
 * use OpenSSL too. */
static void take_error(char *text, size_t size, const char *what) {
    unsigned long code = ERR_get_error();
    char reason[160] = "no reason given";
    if (code != 0) {
        ERR_error_string_n(code, reason, sizeof reason);
    }
    ERR_clear_error();
    snprintf(text, size, "%s: %s", what, reason);
}

/* --- certificates ----------------------------------------------------------------------------- */

struct error_buffer {
    char *text; /* may be NULL */
    size_t size;
};

__attribute__((format(printf, 2, 3))) static bool report_error(const struct error_buffer *errors,
                                                               const char *format, ...) {
    if (errors->text != NULL && errors->size > 0) {
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(errors->text, errors->size, format, arguments);
        va_end(arguments);
    }
    ERR_clear_error();
    return false;
}

/* Checks the file in advance, because OpenSSL's error messages omit the file name. */
static bool can_read(const char *path, const char *what, const struct error_buffer *errors) {
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        char reason[128];
        const char *text = errno_text(errno, reason, sizeof reason);
        const char *shown = redact_value(path);
        return report_error(errors, "%s %s: %s%s", what, shown, text,
                            shown != path ? "; expected a path, or PEM text with its BEGIN line"
                                          : "");
    }
    fclose(file);
    return true;
}

static const char pem_begin[] = "-----BEGIN";

/* An option holds either PEM text or a path. Comments may precede the first block of PEM text. */
static bool is_pem_text(const char *value) {
    return strstr(value, pem_begin) != NULL;
}

/* Keeps OpenSSL from prompting on the terminal for the password of encrypted PEM text. */
static int no_password(char *text, int size, int writing, void *data) {
    (void)text;
    (void)size;
    (void)writing;
    (void)data;
    return -1;
}

/* OpenSSL can read across a missing END line, and then ignores the block that follows. */
static bool has_truncated_block(const char *text) {
    const char *begin = strstr(text, pem_begin);
    while (begin != NULL) {
        const char *end = strstr(begin, "-----END");
        begin = strstr(begin + 1, pem_begin);
        if (end == NULL || (begin != NULL && begin < end)) {
            return true;
        }
    }
    return false;
}

/* Explains why PEM text could not be loaded, without quoting it. */
static bool refuse_pem(const char *text, const char *what, const struct error_buffer *errors) {
    const char *reason = "is damaged, or contains no usable block of that type";
    if (strstr(text, "-----\\n") != NULL || strstr(text, "-----\\r") != NULL) {
        reason = "contains the characters \\n instead of line breaks";
    } else if (has_truncated_block(text)) {
        reason = "is truncated: an END line is missing";
    } else if (strstr(text, "BEGIN ENCRYPTED") != NULL || strstr(text, "4,ENCRYPTED") != NULL) {
        reason = "is encrypted; decrypt the key first";
    } else if (strchr(text, '\n') == NULL) {
        reason = "has no line breaks";
    }
    return report_error(errors, "the PEM text of %s %s", what, reason);
}

/* Returns a stream that reads `text` in place, or NULL after reporting an error. */
static BIO *open_pem(const char *text, const char *what, const struct error_buffer *errors) {
    if (has_truncated_block(text)) {
        refuse_pem(text, what, errors);
        return NULL;
    }
    ERR_clear_error();
    BIO *bio = BIO_new_mem_buf(text, -1);
    if (bio == NULL) {
        report_error(errors, "out of memory while setting up TLS");
    }
    return bio;
}

/* Takes a reference to the certificate. `index` is its position in the text. */
typedef bool add_certificate_fn(SSL_CTX *ctx, X509 *certificate, size_t index);

static bool add_trusted(SSL_CTX *ctx, X509 *certificate, size_t index) {
    (void)index;
    return X509_STORE_add_cert(SSL_CTX_get_cert_store(ctx), certificate) == 1;
}

static bool add_to_chain(SSL_CTX *ctx, X509 *certificate, size_t index) {
    return index == 0 ? SSL_CTX_use_certificate(ctx, certificate) == 1
                      : SSL_CTX_add1_chain_cert(ctx, certificate) == 1;
}

/* Passes each certificate in `text` to `add`. There must be at least one. */
static bool load_pem_certificates(SSL_CTX *ctx, const char *text, add_certificate_fn *add,
                                  const char *what, const struct error_buffer *errors) {
    BIO *bio = open_pem(text, what, errors);
    if (bio == NULL) {
        return false;
    }
    size_t count = 0;
    bool added = true;
    X509 *certificate;
    while (added && (certificate = PEM_read_bio_X509_AUX(bio, NULL, no_password, NULL)) != NULL) {
        added = add(ctx, certificate, count++);
        X509_free(certificate);
    }
    unsigned long code = ERR_peek_last_error();
    bool is_at_end =
        ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE;
    BIO_free(bio);
    ERR_clear_error();
    return (added && count > 0 && is_at_end) || refuse_pem(text, what, errors);
}

static bool load_pem_key(SSL_CTX *ctx, const char *text, const struct error_buffer *errors) {
    static const char what[] = "the private key";
    BIO *bio = open_pem(text, what, errors);
    if (bio == NULL) {
        return false;
    }
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, no_password, NULL);
    BIO_free(bio);
    if (key == NULL) {
        return refuse_pem(text, what, errors);
    }
    bool matches = SSL_CTX_use_PrivateKey(ctx, key) == 1 && SSL_CTX_check_private_key(ctx) == 1;
    EVP_PKEY_free(key);
    ERR_clear_error();
    return matches || report_error(errors, "the private key does not match the certificate");
}

/* Returns the path of the system's CA bundle, or NULL to use OpenSSL's defaults. A statically
 * linked OpenSSL has the default paths of its build system, which other distributions may lack. */
static const char *find_ca_bundle(void) {
    static const char *const files[] = {"/etc/ssl/certs/ca-certificates.crt",
                                        "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"};
    if (getenv(X509_get_default_cert_file_env()) != NULL ||
        getenv(X509_get_default_cert_dir_env()) != NULL ||
        access(X509_get_default_cert_file(), R_OK) == 0 ||
        access(X509_get_default_cert_dir(), R_OK) == 0) {
        return NULL;
    }
    for (unsigned i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (access(files[i], R_OK) == 0) {
            return files[i];
        }
    }
    return NULL;
}

static bool load_trust(SSL_CTX *ctx, const char *path, const struct error_buffer *errors) {
    static const char what[] = "the CA file";
    if (path == NULL) {
        path = find_ca_bundle();
    }
    if (path == NULL) {
        return SSL_CTX_set_default_verify_paths(ctx) == 1 ||
               report_error(errors, "cannot load the system's CA certificates");
    }
    if (is_pem_text(path)) {
        return load_pem_certificates(ctx, path, add_trusted, "the CA certificates", errors);
    }
    return can_read(path, what, errors) &&
           (SSL_CTX_load_verify_locations(ctx, path, NULL) == 1 ||
            report_error(errors, "%s %s: no certificate in PEM format found", what, path));
}

static bool load_chain(SSL_CTX *ctx, const char *chain, const struct error_buffer *errors) {
    static const char what[] = "the certificate file";
    if (is_pem_text(chain)) {
        return load_pem_certificates(ctx, chain, add_to_chain, "the certificate", errors);
    }
    return can_read(chain, what, errors) &&
           (SSL_CTX_use_certificate_chain_file(ctx, chain) == 1 ||
            report_error(errors, "%s %s: no certificate in PEM format found", what, chain));
}

static bool load_key(SSL_CTX *ctx, const char *key, const char *chain,
                     const struct error_buffer *errors) {
    static const char what[] = "the private key file";
    if (is_pem_text(key)) {
        return load_pem_key(ctx, key, errors);
    }
    if (!can_read(key, what, errors)) {
        return false;
    }
    if (SSL_CTX_use_PrivateKey_file(ctx, key, SSL_FILETYPE_PEM) != 1 ||
        SSL_CTX_check_private_key(ctx) != 1) {
        return report_error(errors, "%s %s: no key in PEM format matches %s", what, key,
                            is_pem_text(chain) ? "the certificate" : chain);
    }
    return true;
}

static bool load_certificate(SSL_CTX *ctx, const struct ikv_options *options,
                             const struct error_buffer *errors) {
    const char *chain = options->cert_file;
    const char *key = options->key_file != NULL ? options->key_file : chain;
    return chain == NULL || (load_chain(ctx, chain, errors) && load_key(ctx, key, chain, errors));
}

static bool verify_with_former_cas(const struct tls_context *context, X509_STORE_CTX *failed) {
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    /* The parameters hold the expected host name and the certificate's purpose. */
    bool is_valid =
        check != NULL &&
        X509_STORE_CTX_init(check, context->former_cas, X509_STORE_CTX_get0_cert(failed),
                            X509_STORE_CTX_get0_untrusted(failed)) == 1 &&
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(check),
                               X509_STORE_CTX_get0_param(failed)) == 1 &&
        X509_verify_cert(check) == 1;
    X509_STORE_CTX_free(check);
    return is_valid;
}

/* A CA file can be replaced before the nodes get their new certificates. The former CAs stay
 * trusted until the new ones have verified a node, so a reload cannot lock out a working client. */
static int verify_server(X509_STORE_CTX *check, void *data) {
    struct tls_context *context = data;
    if (X509_verify_cert(check) == 1) {
        /* A handshake that began before the reload proves nothing about the new CAs. */
        if (X509_STORE_CTX_get0_store(check) == SSL_CTX_get_cert_store(context->ctx)) {
            X509_STORE_free(context->former_cas);
            context->former_cas = NULL;
        }
        return 1;
    }
    if (context->former_cas == NULL || !verify_with_former_cas(context, check)) {
        return 0;
    }
    X509_STORE_CTX_set_error(check, X509_V_OK);
    return 1;
}

/* Returns NULL after reporting an error. */
static SSL_CTX *load_files(struct tls_context *context, const struct ikv_options *options,
                           const struct error_buffer *errors) {
    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
    if (ctx == NULL || SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION) != 1) {
        SSL_CTX_free(ctx);
        report_error(errors, "out of memory while setting up TLS");
        return NULL;
    }
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_cert_verify_callback(ctx, verify_server, context);
    if (context->ctx != NULL) { /* a reload runs in the event loop, which must not prompt */
        SSL_CTX_set_default_passwd_cb(ctx, no_password);
    }
    /* A failed reload is repeated for each connection, so the large CA bundle is parsed last. */
    if (!load_certificate(ctx, options, errors) || !load_trust(ctx, options->ca_file, errors)) {
        SSL_CTX_free(ctx);
        return NULL;
    }
    return ctx;
}

static const char *path_of(const char *option) {
    return option != NULL && !is_pem_text(option) ? option : NULL;
}

/* Returns the file from which load_trust() reads the system's CAs, or NULL if there is none. */
static const char *system_ca_path(void) {
    const char *path = find_ca_bundle();
    path = path != NULL ? path : getenv(X509_get_default_cert_file_env());
    path = path != NULL ? path : X509_get_default_cert_file();
    return access(path, R_OK) == 0 ? path : NULL;
}

static bool fill_context(struct tls_context *context, const struct ikv_options *options,
                         const struct error_buffer *errors) {
    const char *ca_path = options->ca_file != NULL ? path_of(options->ca_file) : system_ca_path();
    if (!options_set_text(&context->name, options->tls_name) ||
        !followed_file_init(&context->files[FILE_CA], ca_path) ||
        !followed_file_init(&context->files[FILE_CERTIFICATE], path_of(options->cert_file)) ||
        !followed_file_init(&context->files[FILE_KEY], path_of(options->key_file))) {
        return report_error(errors, "out of memory while setting up TLS");
    }
    context->ctx = load_files(context, options, errors);
    return context->ctx != NULL;
}

struct tls_context *tls_context_new(const struct ikv_options *options, char *message,
                                    size_t message_size) {
    struct error_buffer errors = {message, message_size};
    struct tls_context *context = calloc(1, sizeof *context);
    if (context == NULL || !tls_use_init() || !tls_use_begin()) {
        free(context);
        report_error(&errors, "cannot set up TLS: out of memory, or the process is exiting");
        return NULL;
    }
    bool filled = fill_context(context, options, &errors);
    tls_use_end();
    if (!filled) {
        tls_context_free(context);
        return NULL;
    }
    return context;
}

/* Returns the absolute path if the option names a file, and otherwise the option's value. */
static char *source_of(const struct followed_file *file, char *option) {
    return option != NULL && file->path != NULL ? file->path : option;
}

static bool reload_files(struct tls_context *context, const struct ikv_options *options,
                         const struct error_buffer *errors) {
    const struct ikv_options sources = {
        .ca_file = source_of(&context->files[FILE_CA], options->ca_file),
        .cert_file = source_of(&context->files[FILE_CERTIFICATE], options->cert_file),
        .key_file = source_of(&context->files[FILE_KEY], options->key_file)};
    SSL_CTX *ctx = load_files(context, &sources, errors);
    if (ctx == NULL) {
        return false;
    }
    X509_STORE *cas = SSL_CTX_get_cert_store(context->ctx);
    if (context->former_cas == NULL && X509_STORE_up_ref(cas) == 1) {
        context->former_cas = cas;
    }
    SSL_CTX_free(context->ctx); /* open connections hold their own references */
    context->ctx = ctx;
    for (unsigned i = 0; i < FILE_COUNT; i++) {
        followed_file_accept(&context->files[i]);
    }
    return true;
}

bool tls_context_refresh(struct tls_context *context, const struct ikv_options *options,
                         char *message, size_t message_size) {
    const struct error_buffer errors = {message, message_size};
    const char *unusable = NULL;
    bool has_changed = false;
    for (unsigned i = 0; i < FILE_COUNT; i++) {
        enum followed_state state = followed_file_check(&context->files[i]);
        has_changed = has_changed || state == FOLLOWED_CHANGED;
        unusable = state == FOLLOWED_UNUSABLE ? context->files[i].path : unusable;
    }
    if (!has_changed || !tls_use_begin()) {
        return true;
    }
    bool is_loaded =
        unusable == NULL
            ? reload_files(context, options, &errors)
            : report_error(&errors, "%s is missing, is not a regular file, or has another owner",
                           redact_value(unusable));
    tls_use_end();
    return is_loaded;
}

void tls_context_free(struct tls_context *context) {
    if (context == NULL) {
        return;
    }
    free(context->name);
    for (unsigned i = 0; i < FILE_COUNT; i++) {
        followed_file_free(&context->files[i]);
    }
    if (!tls_use_begin()) {
        keep_leftover(&context->leftover);
        return;
    }
    SSL_CTX_free(context->ctx);
    X509_STORE_free(context->former_cas);
    tls_use_end();
    free(context);
}

/* --- connections ------------------------------------------------------------------------------ */

static bool is_address(const char *host) {
    unsigned char address[sizeof(struct in6_addr)];
    return inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1;
}

static bool expect_host(SSL *ssl, const char *host) {
    X509_VERIFY_PARAM *param = SSL_get0_param(ssl);
    if (is_address(host)) {
        return X509_VERIFY_PARAM_set1_ip_asc(param, host) == 1;
    }
    X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return X509_VERIFY_PARAM_set1_host(param, host, 0) == 1 &&
           SSL_set_tlsext_host_name(ssl, host) == 1;
}

static bool init_stream(struct tls *tls, const struct tls_context *context, const char *host) {
    tls->ssl = SSL_new(context->ctx);
    tls->input = BIO_new(BIO_s_mem());
    tls->output = BIO_new(BIO_s_mem());
    bool made = tls->ssl != NULL && tls->input != NULL && tls->output != NULL &&
                expect_host(tls->ssl, context->name != NULL ? context->name : host);
    if (!made) {
        BIO_free(tls->input);
        BIO_free(tls->output);
        SSL_free(tls->ssl);
        ERR_clear_error();
        return false;
    }
    SSL_set_bio(tls->ssl, tls->input, tls->output);
    SSL_set_connect_state(tls->ssl);
    return true;
}

struct tls *tls_new(struct tls_context *context, const char *host) {
    struct tls *tls = calloc(1, sizeof *tls);
    if (tls == NULL || !tls_use_begin()) {
        free(tls);
        return NULL;
    }
    bool filled = init_stream(tls, context, host);
    tls_use_end();
    if (!filled) {
        free(tls);
        return NULL;
    }
    return tls;
}

void tls_free(struct tls *tls) {
    if (tls == NULL) {
        return;
    }
    if (!tls_use_begin()) {
        keep_leftover(&tls->leftover);
        return;
    }
    SSL_free(tls->ssl);
    tls_use_end();
    free(tls);
}

static enum tls_status status_of(struct tls *tls, int result, const char *what) {
    int error = SSL_get_error(tls->ssl, result);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
        return TLS_MORE;
    }
    if (error == SSL_ERROR_ZERO_RETURN) {
        return TLS_ENDED;
    }
    long verified = SSL_get_verify_result(tls->ssl);
    if (verified != X509_V_OK) {
        ERR_clear_error();
        tls->cause = (struct tls_cause){X509_verify_cert_error_string(verified), true};
        snprintf(tls->error, sizeof tls->error, "certificate refused: %s", tls->cause.text);
    } else {
        tls->cause = (struct tls_cause){ERR_reason_error_string(ERR_peek_last_error()), false};
        take_error(tls->error, sizeof tls->error, what);
    }
    return TLS_FAILED;
}

static enum tls_status fail_exiting(struct tls *tls) {
    snprintf(tls->error, sizeof tls->error, "TLS is unavailable because the process is exiting");
    return TLS_FAILED;
}

enum tls_status tls_handshake(struct tls *tls) {
    if (!tls_use_begin()) {
        return fail_exiting(tls);
    }
    ERR_clear_error();
    int result = SSL_do_handshake(tls->ssl);
    enum tls_status status = result == 1 ? TLS_OK : status_of(tls, result, "TLS handshake");
    tls_use_end();
    return status;
}

static enum tls_status encrypt_all(struct tls *tls, const void *data, size_t size) {
    const char *at = data;
    while (size > 0) {
        int chunk = size > INT_MAX ? INT_MAX : (int)size;
        ERR_clear_error();
        int result = SSL_write(tls->ssl, at, chunk);
        if (result <= 0) {
            enum tls_status status = status_of(tls, result, "TLS write");
            /* Without renegotiation, a write never needs input from the peer. */
            return status == TLS_MORE ? TLS_FAILED : status;
        }
        at += result;
        size -= (size_t)result;
    }
    return TLS_OK;
}

enum tls_status tls_write(struct tls *tls, const void *data, size_t size) {
    if (!tls_use_begin()) {
        return fail_exiting(tls);
    }
    enum tls_status status = encrypt_all(tls, data, size);
    tls_use_end();
    return status;
}

enum tls_status tls_read(struct tls *tls, void *data, size_t size, size_t *got) {
    *got = 0;
    if (!tls_use_begin()) {
        return fail_exiting(tls);
    }
    ERR_clear_error();
    int result = SSL_read(tls->ssl, data, size > INT_MAX ? INT_MAX : (int)size);
    enum tls_status status = result > 0 ? TLS_OK : status_of(tls, result, "TLS read");
    *got = result > 0 ? (size_t)result : 0;
    tls_use_end();
    return status;
}

bool tls_feed(struct tls *tls, const void *data, size_t size) {
    bool done = false;
    if (tls_use_begin()) {
        done = BIO_write(tls->input, data, (int)size) == (int)size;
        tls_use_end();
    }
    return done;
}

size_t tls_output(struct tls *tls, void *data, size_t size) {
    int result = 0;
    if (tls_use_begin()) {
        result = BIO_read(tls->output, data, size > INT_MAX ? INT_MAX : (int)size);
        tls_use_end();
    }
    return result > 0 ? (size_t)result : 0;
}

const char *tls_error(const struct tls *tls) {
    return tls->error;
}

struct tls_cause tls_cause(const struct tls *tls) {
    return tls->cause;
}
