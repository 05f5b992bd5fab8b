#include "node/config/tls_files.h"

#include <errno.h>
#include <time.h>
#include <unistd.h>

#include "node/config/secret_file.h"
#include "node/process/logging.h"
#include "os/clock.h"
#include "os/fs.h"
#include "protocol/health/expiry.h"

/* The TLS files of one port, with their configuration keys for error messages. */
struct file_set {
    enum config_key certificate_key;
    const char *certificate_path;
    enum config_key key_key;
    const char *key_path;
    enum config_key ca_key;
    const char *ca_path; /* empty if not set */
    enum tls_verify verify;
    const char *peer_uri;
};

static enum error_code read_all(int fd, struct buffer *text, const char *key, const char *path,
                                struct error *error) {
    if (fs_read_all(fd, CONFIG_FILE_SIZE_MAX, text) == 0) {
        return ERROR_NONE;
    }
    return errno == EFBIG ? error_set(error, ERROR_INVALID, "%s = '%s': larger than %d bytes", key,
                                      path, CONFIG_FILE_SIZE_MAX)
                          : error_set_errno(error, errno, "%s = '%s': cannot read it", key, path);
}

static enum error_code read_file(enum config_key config_key, const char *path, bool is_secret,
                                 struct buffer *text, struct error *error) {
    int fd;
    enum error_code code = secret_file_open(&fd, config_key, path, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (is_secret) {
        code = secret_file_check(fd, config_key, path, error);
    }
    if (code == ERROR_NONE) {
        code = read_all(fd, text, config_key_name(config_key), path, error);
    }
    (void)close(fd);
    return code;
}

static enum error_code load_set(struct tls_keys **keys, const struct file_set *set,
                                struct error *error) {
    struct buffer certificate = {0}, key = {0}, authorities = {0};
    enum error_code code =
        read_file(set->certificate_key, set->certificate_path, false, &certificate, error);
    if (code == ERROR_NONE) {
        code = read_file(set->key_key, set->key_path, true, &key, error);
    }
    if (code == ERROR_NONE && set->verify != TLS_VERIFY_OFF) {
        code = read_file(set->ca_key, set->ca_path, false, &authorities, error);
    }
    if (code == ERROR_NONE) {
        const struct tls_settings settings = {.certificate = buffer_slice(&certificate),
                                              .key = buffer_slice(&key),
                                              .authorities = buffer_slice(&authorities),
                                              .verify = set->verify,
                                              .peer_uri = set->peer_uri};
        code = tls_keys_load(keys, &settings, error);
        if (code != ERROR_NONE) {
            (void)error_wrap(error, "%s = '%s', %s = '%s'", config_key_name(set->certificate_key),
                             set->certificate_path, config_key_name(set->key_key), set->key_path);
        }
    }
    buffer_free(&certificate);
    buffer_wipe(&key);
    buffer_free(&authorities);
    return code;
}

static enum tls_verify verify_of(enum config_tls clients) {
    switch (clients) {
    case CONFIG_TLS_OFF:
        return TLS_VERIFY_OFF;
    case CONFIG_TLS_OPTIONAL:
        return TLS_VERIFY_OPTIONAL;
    case CONFIG_TLS_REQUIRED:
        break;
    }
    return TLS_VERIFY_REQUIRED;
}

/* A date of 0 stands for none. */
static int64_t earlier(int64_t a_s, int64_t b_s) {
    return a_s <= 0 || (b_s > 0 && b_s < a_s) ? b_s : a_s;
}

/* Only the CAs above the node's own certificates count. The status adds the others in tls_ca. */
static void find_expiry(struct tls_files *files) {
    int64_t clients_ca_s = 0;
    int64_t peers_ca_s = 0;
    int64_t usable_s = 0;
    if (files->clients != NULL) {
        /* No setting names the CA that clients trust, but it is usually in one of the CA files. */
        clients_ca_s = tls_keys_ca_expiry_s(files->clients, files->clients);
        clients_ca_s = earlier(clients_ca_s, tls_keys_ca_expiry_s(files->peers, files->clients));
        files->clients_expiry_s =
            (uint64_t)earlier(tls_keys_expiry_s(files->clients), clients_ca_s);
        usable_s = tls_keys_expiry_s(files->clients);
    }
    if (files->peers != NULL) {
        /* Each of the other nodes reports the CA of its own certificate. */
        peers_ca_s = tls_keys_ca_expiry_s(files->peers, files->peers);
        files->peers_expiry_s = (uint64_t)earlier(tls_keys_expiry_s(files->peers), peers_ca_s);
        usable_s = earlier(usable_s, tls_keys_expiry_s(files->peers));
        usable_s = earlier(usable_s, tls_keys_verified_until_s(files->peers, clock_wall_s()));
    }
    files->usable_until_s = (uint64_t)usable_s;
    files->ca_expiry_s = (uint64_t)earlier(clients_ca_s, peers_ca_s);
}

enum error_code tls_files_load(struct tls_files *files, const struct config *config,
                               struct error *error) {
    enum error_code code = ERROR_NONE;
    *files = (struct tls_files){0};
    if (config->tls != CONFIG_TLS_OFF) {
        const struct file_set set = {.certificate_key = CONFIG_KEY_tls_cert,
                                     .certificate_path = config->tls_cert,
                                     .key_key = CONFIG_KEY_tls_key,
                                     .key_path = config->tls_key,
                                     .ca_key = CONFIG_KEY_tls_ca,
                                     .ca_path = config->tls_ca,
                                     .verify = verify_of(config->tls_clients)};
        code = load_set(&files->clients, &set, error);
    }
    if (code == ERROR_NONE && config->peer_tls != CONFIG_TLS_OFF) {
        char uri[TLS_URI_SIZE];
        tls_node_uri(uri, config->cluster, config->node_id);
        const struct file_set set = {.certificate_key = CONFIG_KEY_peer_tls_cert,
                                     .certificate_path = config->peer_tls_cert,
                                     .key_key = CONFIG_KEY_peer_tls_key,
                                     .key_path = config->peer_tls_key,
                                     .ca_key = CONFIG_KEY_peer_tls_ca,
                                     .ca_path = config->peer_tls_ca,
                                     .verify = TLS_VERIFY_REQUIRED,
                                     .peer_uri = uri};
        code = load_set(&files->peers, &set, error);
    }
    if (code != ERROR_NONE) {
        tls_files_free(files);
        return code;
    }
    find_expiry(files);
    return ERROR_NONE;
}

void tls_files_free(struct tls_files *files) {
    tls_keys_free(files->clients);
    tls_keys_free(files->peers);
    *files = (struct tls_files){0};
}

static void log_expiry(const struct tls_keys *keys, enum config_key key) {
    if (keys == NULL) {
        return;
    }
    time_t expiry = (time_t)tls_keys_expiry_s(keys);
    char text[32] = "";
    clock_format(text, sizeof text, CLOCK_ISO_8601, expiry);
    if (expiry - clock_wall_s() < CERTIFICATE_WARNING_S) {
        say_warn("a certificate expires soon: replace it and send SIGHUP", "key=%s expires=%s",
                 config_key_name(key), text);
    } else {
        say_info("certificate loaded", "key=%s expires=%s", config_key_name(key), text);
    }
}

void tls_files_log_expiry(const struct tls_files *files) {
    log_expiry(files->clients, CONFIG_KEY_tls_cert);
    log_expiry(files->peers, CONFIG_KEY_peer_tls_cert);
    time_t expiry =
        (time_t)earlier((int64_t)files->ca_expiry_s, tls_keys_ca_expiry_s(files->clients, NULL));
    if (expiry > 0 && expiry - clock_wall_s() < CA_WARNING_S) {
        char text[32] = "";
        clock_format(text, sizeof text, CLOCK_ISO_8601, expiry);
        say_warn("a CA expires soon: renew it and give it to all clients", "expires=%s", text);
    }
}
