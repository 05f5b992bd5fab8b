/* TLS of the client library: certificates that are good, foreign, or of another host; peers that do
 * not speak TLS at all. The server is one thread with blocking sockets; it answers PING with PONG
 * and everything else with "$2 ok". */
#include <arpa/inet.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "client/include/invoke_kv.h"
#include "client/src/client.h"
#include "client/src/tls.h"
#include "protocol/resp.h"
#include "tests/unit/test.h"

enum { PEER_CONNECTIONS = 1024 };

struct tls_peer {
    int listener;
    char seed[64];
    SSL_CTX *ctx; /* NULL: speaks plain text */
    pthread_t thread;
    atomic_bool stopping;
};

static char ca_path[64];
static char other_ca_path[64];

/* --- certificates ---------------------------------------------------------------------------- */

static void add_names(X509 *certificate, const char *names) {
    X509_EXTENSION *extension =
        X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, (char *)(uintptr_t)names);
    assert_non_null(extension);
    X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
}

/* Self-signed: it is its own authority. */
static X509 *make_certificate(EVP_PKEY *key, const char *names) {
    X509 *certificate = X509_new();
    X509_set_version(certificate, 2);
    ASN1_INTEGER_set(X509_get_serialNumber(certificate), 1);
    X509_gmtime_adj(X509_getm_notBefore(certificate), -3600);
    X509_gmtime_adj(X509_getm_notAfter(certificate), 3600);
    X509_set_pubkey(certificate, key);
    X509_NAME *name = X509_get_subject_name(certificate);
    X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const unsigned char *)"test", -1, -1, 0);
    X509_set_issuer_name(certificate, name);
    add_names(certificate, names);
    assert_true(X509_sign(certificate, key, EVP_sha256()) > 0);
    return certificate;
}

static void write_certificate(X509 *certificate, char path[64]) {
    snprintf(path, 64, "/tmp/ikv-test-ca-XXXXXX");
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    FILE *file = fdopen(fd, "w");
    assert_non_null(file);
    assert_int_equal(PEM_write_X509(file, certificate), 1);
    fclose(file);
}

/* A server's context with a certificate for those names, which is also written to a file. */
static SSL_CTX *make_context(const char *names, char path[64]) {
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = make_certificate(key, names);
    SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
    assert_int_equal(SSL_CTX_use_certificate(ctx, certificate), 1);
    assert_int_equal(SSL_CTX_use_PrivateKey(ctx, key), 1);
    write_certificate(certificate, path);
    X509_free(certificate);
    EVP_PKEY_free(key);
    return ctx;
}

/* --- the peer -------------------------------------------------------------------------------- */

static void talk(SSL *ssl) {
    static const struct resp_limits limits = {
        .max_args = 64, .max_bulk = 1 << 24, .max_request = 1 << 24, .max_inline = 1024};
    struct resp_parser *parser = resp_parser_new(&limits);
    for (;;) {
        uint8_t *space;
        size_t size;
        resp_parser_read_buffer(parser, &space, &size);
        int got = SSL_read(ssl, space, (int)(size < 16384 ? size : 16384));
        if (got <= 0) {
            break;
        }
        resp_parser_filled(parser, (size_t)got);
        struct resp_command command;
        while (resp_parser_next(parser, &command) == RESP_COMMAND) {
            if (command.argc == 0) {
                continue;
            }
            bool ping = slice_equal_nocase(command.argv[0], "PING");
            bool cluster = slice_equal_nocase(command.argv[0], "CLUSTER");
            const char *text = ping      ? "+PONG\r\n"
                               : cluster ? "-ERR unknown subcommand\r\n"
                                         : "$2\r\nok\r\n";
            SSL_write(ssl, text, (int)strlen(text));
        }
    }
    resp_parser_free(parser);
}

struct visit {
    struct tls_peer *peer;
    int fd;
};

static void *serve(void *data) {
    struct visit *visit = data;
    if (visit->peer->ctx == NULL) {
        char byte[64];
        ssize_t got = recv(visit->fd, byte, sizeof byte, 0);
        (void)got;
        send(visit->fd, "-ERR plain text\r\n", 17, MSG_NOSIGNAL);
    } else {
        SSL *ssl = SSL_new(visit->peer->ctx);
        SSL_set_fd(ssl, visit->fd);
        if (SSL_accept(ssl) == 1) {
            talk(ssl);
        }
        SSL_free(ssl);
    }
    close(visit->fd);
    free(visit);
    return NULL;
}

/* Each connection has a thread, so that none waits for another; all end when the client closes. */
static void *accept_all(void *data) {
    struct tls_peer *peer = data;
    pthread_t threads[PEER_CONNECTIONS];
    unsigned n = 0;
    while (n < PEER_CONNECTIONS) {
        int fd = accept(peer->listener, NULL, NULL);
        if (fd < 0 || atomic_load(&peer->stopping)) {
            if (fd >= 0) {
                close(fd);
            }
            break;
        }
        struct visit *visit = malloc(sizeof *visit);
        *visit = (struct visit){peer, fd};
        assert_int_equal(pthread_create(&threads[n++], NULL, serve, visit), 0);
    }
    while (n > 0) {
        pthread_join(threads[--n], NULL);
    }
    return NULL;
}

static void start(struct tls_peer *peer, SSL_CTX *ctx, const char *scheme) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    *peer = (struct tls_peer){.ctx = ctx};
    peer->listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(peer->listener, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(peer->listener, 64), 0);
    assert_int_equal(getsockname(peer->listener, (struct sockaddr *)&address, &size), 0);
    snprintf(peer->seed, sizeof peer->seed, "%s127.0.0.1:%u", scheme, ntohs(address.sin_port));
    assert_int_equal(pthread_create(&peer->thread, NULL, accept_all, peer), 0);
}

static void stop(struct tls_peer *peer) {
    atomic_store(&peer->stopping, true);
    shutdown(peer->listener, SHUT_RDWR);
    pthread_join(peer->thread, NULL);
    close(peer->listener);
    SSL_CTX_free(peer->ctx);
}

/* --- what the client makes of it ------------------------------------------------------------- */

enum { PATIENCE_MS = 20000 };

struct attempt {
    int error;
    uint64_t took_ms;
    char message[256];
};

static struct attempt try_for(uint32_t timeout_ms, const char *seed, const char *ca_file,
                              const char *name, size_t value_size) {
    struct attempt attempt = {.error = -1};
    ikv_options *options = ikv_options_new();
    ikv_client *client = NULL;
    ikv_project *project = NULL;
    ikv_reply *reply = NULL;
    ikv_options_set_text(options, IKV_OPTION_CA_FILE, ca_file);
    ikv_options_set_text(options, IKV_OPTION_TLS_NAME, name);
    assert_int_equal(ikv_open(seed, options, &client, NULL, 0), IKV_OK);
    ikv_options_free(options);
    assert_int_equal(ikv_project_open(client, "p", NULL, IKV_LINEARIZABLE, 0, &project), IKV_OK);
    char *value = calloc(1, value_size + 1);
    ikv_bytes words[] = {ikv_text("GET"), ikv_bytes_of(value, value_size)};
    uint64_t before_ms = clock_now_ms();
    attempt.error = ikv_command(project, value_size > 0 ? 2 : 1, words, timeout_ms, &reply);
    attempt.took_ms = clock_now_ms() - before_ms;
    assert_string_equal(ikv_last_message(), ikv_reply_message(reply));
    snprintf(attempt.message, sizeof attempt.message, "%s", ikv_reply_message(reply));
    ikv_reply_free(reply);
    free(value);
    ikv_project_close(project);
    assert_int_equal(ikv_close(client), IKV_OK);
    return attempt;
}

static struct attempt try_with(const char *seed, const char *ca_file, const char *name,
                               size_t value_size) {
    return try_for(PATIENCE_MS, seed, ca_file, name, value_size);
}

/* What time does not change is told at once. */
static void assert_refused(struct attempt attempt, const char *why) {
    assert_int_equal(attempt.error, IKV_ERR_TLS);
    assert_non_null(strstr(attempt.message, why));
    assert_true(attempt.took_ms < PATIENCE_MS / 2);
}

TEST(good_certificate) {
    struct tls_peer peer;
    start(&peer, make_context("IP:127.0.0.1,DNS:kv.example", ca_path), "rediss://");
    assert_int_equal(try_with(peer.seed, ca_path, NULL, 10).error, IKV_OK);
    assert_int_equal(try_with(peer.seed, ca_path, NULL, 3000000).error, IKV_OK);
    assert_int_equal(try_with(peer.seed, ca_path, "kv.example", 10).error, IKV_OK);
    /* The right authority, another name. */
    assert_refused(try_with(peer.seed, ca_path, "other.example", 0), "ostname mismatch");
    stop(&peer);
    unlink(ca_path);
}

TEST(foreign_certificates) {
    struct tls_peer peer;
    SSL_CTX_free(make_context("IP:127.0.0.1", other_ca_path));
    start(&peer, make_context("IP:127.0.0.1", ca_path), "rediss://");
    assert_refused(try_with(peer.seed, other_ca_path, NULL, 0), "certificate refused");
    assert_refused(try_with(peer.seed, NULL, NULL, 0), "certificate refused");
    stop(&peer);
    unlink(ca_path);
    unlink(other_ca_path);
    start(&peer, make_context("IP:127.0.0.2", ca_path), "rediss://");
    assert_refused(try_with(peer.seed, ca_path, NULL, 0), "certificate refused");
    stop(&peer);
    unlink(ca_path);
}

TEST(mismatched_peers) {
    struct tls_peer peer;
    /* TLS asked of a peer that speaks plain text. */
    start(&peer, NULL, "rediss://");
    SSL_CTX *ctx = make_context("IP:127.0.0.1", ca_path);
    assert_refused(try_with(peer.seed, ca_path, NULL, 0), "TLS handshake");
    stop(&peer);
    /* And the reverse. */
    start(&peer, ctx, "redis://");
    int error = try_for(1000, peer.seed, NULL, NULL, 0).error;
    assert_true(error == IKV_ERR_PROTOCOL || error == IKV_ERR_UNREACHABLE);
    stop(&peer);
    unlink(ca_path);
}

/* Why a client cannot be opened with these files. */
static const char *refusal(const char *ca_file, const char *cert_file, const char *key_file) {
    static char message[256];
    ikv_options *options = ikv_options_new();
    ikv_client *client = NULL;
    ikv_options_set_text(options, IKV_OPTION_CA_FILE, ca_file);
    ikv_options_set_text(options, IKV_OPTION_CERT_FILE, cert_file);
    ikv_options_set_text(options, IKV_OPTION_KEY_FILE, key_file);
    assert_int_equal(ikv_open("rediss://127.0.0.1", options, &client, message, sizeof message),
                     IKV_ERR_TLS);
    assert_null(client);
    ikv_options_free(options);
    return message;
}

TEST(files_are_named) {
    SSL_CTX_free(make_context("IP:127.0.0.1", ca_path));
    assert_string_equal(refusal("/no/ca.pem", NULL, NULL),
                        "the CA file /no/ca.pem: No such file or directory");
    assert_non_null(strstr(refusal("/dev/null", NULL, NULL), "/dev/null: no certificate"));
    assert_non_null(strstr(refusal(ca_path, "/no/cert.pem", NULL), "/no/cert.pem: No such file"));
    assert_non_null(strstr(refusal(ca_path, ca_path, "/no/key.pem"), "/no/key.pem: No such file"));
    assert_non_null(strstr(refusal(ca_path, ca_path, "/dev/null"), "/dev/null: no key"));
    unlink(ca_path);
}

/* --- files that change ----------------------------------------------------------------------- */

/* Returns whether a new connection accepts the server's certificate for `host`. */
static bool accepts(struct tls_context *context, SSL_CTX *server_ctx, const char *host) {
    struct tls *client = tls_new(context, host);
    SSL *server = SSL_new(server_ctx);
    BIO *in = BIO_new(BIO_s_mem()), *out = BIO_new(BIO_s_mem());
    enum tls_status status;
    char bytes[16384];
    SSL_set_bio(server, in, out);
    while ((status = tls_handshake(client)) == TLS_MORE) {
        BIO_write(in, bytes, (int)tls_output(client, bytes, sizeof bytes));
        (void)SSL_accept(server);
        int size = BIO_read(out, bytes, sizeof bytes);
        assert_true(size > 0 && tls_feed(client, bytes, (size_t)size));
    }
    SSL_free(server);
    tls_free(client);
    return status == TLS_OK;
}

TEST(a_replaced_ca_file_is_followed) {
    char message[256] = "";
    SSL_CTX *old_node = make_context("IP:127.0.0.1", ca_path);
    SSL_CTX *new_node = make_context("IP:127.0.0.1", other_ca_path);
    /* A relative path keeps its meaning when the working directory changes. */
    const struct ikv_options options = {.ca_file = ca_path + strlen("/tmp/")};
    assert_int_equal(chdir("/tmp"), 0);
    struct tls_context *context = tls_context_new(&options, NULL, 0);
    assert_int_equal(chdir("/"), 0);
    assert_true(tls_context_refresh(context, &options, message, sizeof message));
    assert_false(accepts(context, new_node, "127.0.0.1"));

    /* A file that is being written, or is missing, changes nothing. */
    assert_int_equal(truncate(ca_path, 100), 0);
    assert_false(tls_context_refresh(context, &options, message, sizeof message));
    assert_non_null(strstr(message, ca_path));
    assert_int_equal(unlink(ca_path), 0);
    assert_true(tls_context_refresh(context, &options, message, sizeof message));
    assert_true(accepts(context, old_node, "127.0.0.1"));

    /* The old CA is trusted, for the right host only, until the new one has verified a node. */
    assert_int_equal(rename(other_ca_path, ca_path), 0);
    assert_true(tls_context_refresh(context, &options, message, sizeof message));
    assert_true(accepts(context, old_node, "127.0.0.1"));
    assert_false(accepts(context, old_node, "127.0.0.2"));
    assert_false(accepts(context, old_node, "kv.example"));
    assert_true(accepts(context, new_node, "127.0.0.1"));
    assert_false(accepts(context, old_node, "127.0.0.1"));

    tls_context_free(context);
    SSL_CTX_free(old_node);
    SSL_CTX_free(new_node);
    unlink(ca_path);
}

TEST(a_file_of_another_user_is_not_followed) {
    if (geteuid() != 0) {
        skip();
    }
    SSL_CTX_free(make_context("IP:127.0.0.1", ca_path));
    SSL_CTX *stranger = make_context("IP:127.0.0.1", other_ca_path);
    const struct ikv_options options = {.ca_file = ca_path};
    struct tls_context *context = tls_context_new(&options, NULL, 0);
    assert_int_equal(chown(other_ca_path, 65534, 65534), 0);
    assert_int_equal(rename(other_ca_path, ca_path), 0);
    (void)tls_context_refresh(context, &options, NULL, 0);
    assert_false(accepts(context, stranger, "127.0.0.1"));
    tls_context_free(context);
    SSL_CTX_free(stranger);
    unlink(ca_path);
}

enum { BURST = 200 };

struct burst {
    atomic_uint ended;
    atomic_uint good;
};

/* While the first one keeps the client's thread, the answers to the others come. */
static void count(void *data, ikv_reply *reply) {
    struct burst *burst = data;
    atomic_fetch_add(&burst->good, ikv_reply_error(reply) == IKV_OK ? 1 : 0);
    if (atomic_fetch_add(&burst->ended, 1) == 0) {
        usleep(100000);
    }
}

/* TLS hands out one record at a time: what it holds when the others have their turn must not wait
 * for the next event of the socket. */
TEST(many_small_records) {
    struct tls_peer peer;
    struct burst burst = {0};
    ikv_client *client = NULL;
    ikv_project *project = NULL;
    ikv_options *options = ikv_options_new();
    start(&peer, make_context("IP:127.0.0.1", ca_path), "rediss://");
    ikv_options_set_text(options, IKV_OPTION_CA_FILE, ca_path);
    assert_int_equal(ikv_open(peer.seed, options, &client, NULL, 0), IKV_OK);
    assert_int_equal(ikv_project_open(client, "p", NULL, IKV_LINEARIZABLE, 0, &project), IKV_OK);
    for (int i = 0; i < BURST; i++) {
        assert_int_equal(ikv_get_async(project, ikv_text("key"), 5000, count, &burst), IKV_OK);
    }
    while (atomic_load(&burst.ended) < BURST) {
        usleep(1000);
    }
    assert_int_equal(atomic_load(&burst.good), BURST);
    ikv_project_close(project);
    assert_int_equal(ikv_close(client), IKV_OK);
    ikv_options_free(options);
    stop(&peer);
    unlink(ca_path);
}

/* --- the end of a process -------------------------------------------------------------------- */

enum { PROCESSES = 60, STEP_US = 50 };

static void ignore(void *data, ikv_reply *reply) {
    (void)data;
    (void)reply;
}

/* A process that ends in the middle of what its client does. */
static int run_briefly(const char *seed, const char *ca_file, const char *delay_us) {
    ikv_options *options = ikv_options_new();
    static ikv_client *client; /* still there at the end, and no leak */
    static ikv_project *project;
    ikv_options_set_text(options, IKV_OPTION_CA_FILE, ca_file);
    int error = ikv_open(seed, options, &client, NULL, 0);
    ikv_options_free(options);
    if (error != IKV_OK ||
        ikv_project_open(client, "p", NULL, IKV_LINEARIZABLE, 0, &project) != IKV_OK ||
        ikv_get_async(project, ikv_text("key"), 5000, ignore, NULL) != IKV_OK) {
        return 1;
    }
    usleep((useconds_t)strtoul(delay_us, NULL, 10));
    return 0;
}

TEST(exit_at_any_time) {
    struct tls_peer peer;
    start(&peer, make_context("IP:127.0.0.1", ca_path), "rediss://");
    for (int i = 0; i < PROCESSES; i++) {
        char delay_us[16];
        snprintf(delay_us, sizeof delay_us, "%d", i * STEP_US);
        pid_t child = fork();
        if (child == 0) {
            execl("/proc/self/exe", "brief", peer.seed, ca_path, delay_us, NULL);
            _exit(127);
        }
        int status = -1;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_int_equal(status, 0);
    }
    stop(&peer);
    unlink(ca_path);
}

int main(int argc, char **argv) {
    if (argc == 4) {
        return run_briefly(argv[1], argv[2], argv[3]);
    }
    /* OpenSSL writes to the test server's sockets by itself, also when the client has gone. */
    (void)signal(SIGPIPE, SIG_IGN);
    return tests_run(NULL, NULL);
}
