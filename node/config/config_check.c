/* Validates combinations of settings, and the data directory. */
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/config_internal.h"
#include "node/process/logging.h"

/* Several times the longest key, so that a few events always fit. */
#define FEED_HISTORY_MIN (256 * KIB)

/* Prefixes the error with the location where the key was set. */
static enum error_code add_error_location(const struct config *config, enum config_key key,
                                          struct error *error) {
    if (config->line_of[key] > 0) {
        return error_wrap(error, "%s:%u", config->source, config->line_of[key]);
    }
    if (config->is_set[key]) {
        return error_wrap(error, "--set %s", config_key_name(key));
    }
    return error_wrap(error, "%s", config->source != NULL ? config->source : "configuration");
}

static enum error_code check_required(const struct config *config, struct error *error) {
    const struct {
        enum config_key key;
        bool missing;
    } required[] = {
        {CONFIG_KEY_cluster, config->cluster[0] == '\0'},
        {CONFIG_KEY_node_id, config->node_id == 0},
        {CONFIG_KEY_data_dir, config->data_dir[0] == '\0'},
        {CONFIG_KEY_node, config->n_nodes == 0},
    };
    for (unsigned i = 0; i < sizeof required / sizeof required[0]; i++) {
        if (required[i].missing) {
            char range[128];
            config_key_range(required[i].key, range, sizeof range);
            error_set(error, ERROR_INVALID, "the key '%s' is missing; expected %s",
                      config_key_name(required[i].key), range);
            return add_error_location(config, required[i].key, error);
        }
    }
    return ERROR_NONE;
}

static enum error_code check_loopback(const struct config *config, enum config_key key,
                                      const struct config_address *address, struct error *error) {
    bool has_auth = config->auth == CONFIG_AUTH_REQUIRED;
    bool authenticated =
        (key == CONFIG_KEY_listen && has_auth) ||
        (key == CONFIG_KEY_http_listen && has_auth && config->tls != CONFIG_TLS_OFF) ||
        (key == CONFIG_KEY_peer_listen && config->peer_tls == CONFIG_TLS_REQUIRED);
    if (authenticated || config->insecure_listen || config_is_loopback(address)) {
        return ERROR_NONE;
    }
    char text[CONFIG_HOST_SIZE + 8];
    config_format_address(address, text, sizeof text);
    error_set(error, ERROR_INVALID,
              "%s = '%s': not a loopback address, and no authentication is configured, so anybody "
              "who reaches it could read and write everything; listen on 127.0.0.1 or ::1, or set "
              "insecure_listen = yes",
              config_key_name(key), text);
    return add_error_location(config, key, error);
}

static enum error_code check_auth(const struct config *config, struct error *error) {
    const enum config_key files[] = {CONFIG_KEY_service_token_file, CONFIG_KEY_admin_token_file};
    bool required = config->auth == CONFIG_AUTH_REQUIRED;
    bool has_file = false;
    for (unsigned i = 0; i < 2; i++) {
        has_file = has_file || config->is_set[files[i]];
        if (!required && config->is_set[files[i]]) {
            error_set(error, ERROR_INVALID,
                      "%s: has no effect while auth = off; set auth = required",
                      config_key_name(files[i]));
            return add_error_location(config, files[i], error);
        }
    }
    if (required && !has_file) {
        error_set(error, ERROR_INVALID,
                  "auth = 'required': nobody could create projects or tokens; set "
                  "admin_token_file, service_token_file or both");
        return add_error_location(config, CONFIG_KEY_auth, error);
    }
    return ERROR_NONE;
}

/* Checks that the file `key` is set if and only if `switch_key` requires it. */
static enum error_code check_tls_file(const struct config *config, enum config_key key,
                                      const char *path, enum config_key switch_key, bool is_needed,
                                      struct error *error) {
    if (is_needed && path[0] == '\0') {
        error_set(error, ERROR_INVALID, "%s is enabled: set %s as well, see docs/security.md",
                  config_key_name(switch_key), config_key_name(key));
        return add_error_location(config, switch_key, error);
    }
    if (!is_needed && path[0] != '\0') {
        error_set(error, ERROR_INVALID, "%s: has no effect while %s = off", config_key_name(key),
                  config_key_name(switch_key));
        return add_error_location(config, key, error);
    }
    return ERROR_NONE;
}

static enum error_code check_tls(const struct config *config, struct error *error) {
    bool for_clients = config->tls != CONFIG_TLS_OFF;
    bool for_peers = config->peer_tls != CONFIG_TLS_OFF;
    if (config->tls_clients != CONFIG_TLS_OFF && !for_clients) {
        error_set(error, ERROR_INVALID, "tls_clients: has no effect while tls = off");
        return add_error_location(config, CONFIG_KEY_tls_clients, error);
    }
    const struct {
        enum config_key key;
        const char *path;
        enum config_key switch_key;
        bool is_needed;
    } files[] = {
        {CONFIG_KEY_tls_cert, config->tls_cert, CONFIG_KEY_tls, for_clients},
        {CONFIG_KEY_tls_key, config->tls_key, CONFIG_KEY_tls, for_clients},
        {CONFIG_KEY_tls_ca, config->tls_ca, CONFIG_KEY_tls_clients,
         config->tls_clients != CONFIG_TLS_OFF},
        {CONFIG_KEY_peer_tls_cert, config->peer_tls_cert, CONFIG_KEY_peer_tls, for_peers},
        {CONFIG_KEY_peer_tls_key, config->peer_tls_key, CONFIG_KEY_peer_tls, for_peers},
        {CONFIG_KEY_peer_tls_ca, config->peer_tls_ca, CONFIG_KEY_peer_tls, for_peers},
    };
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < sizeof files / sizeof files[0] && code == ERROR_NONE; i++) {
        code = check_tls_file(config, files[i].key, files[i].path, files[i].switch_key,
                              files[i].is_needed, error);
    }
    return code;
}

static enum error_code check_memory(struct config *config, struct error *error) {
    return config_fit_memory(config, error) == ERROR_NONE
               ? ERROR_NONE
               : add_error_location(config, CONFIG_KEY_max_memory, error);
}

static enum error_code check_listen_distinct(const struct config *config, struct error *error) {
    const enum config_key keys[] = {CONFIG_KEY_listen, CONFIG_KEY_peer_listen,
                                    CONFIG_KEY_http_listen};
    const struct config_address *addresses[] = {&config->listen, &config->peer_listen,
                                                &config->http_listen};
    for (unsigned i = 0; i < 3; i++) {
        for (unsigned j = 0; j < i; j++) {
            if (config_address_equal(addresses[i], addresses[j])) {
                char text[CONFIG_HOST_SIZE + 8];
                config_format_address(addresses[i], text, sizeof text);
                error_set(error, ERROR_INVALID, "%s = '%s': the same address as %s",
                          config_key_name(keys[i]), text, config_key_name(keys[j]));
                return add_error_location(config, keys[i], error);
            }
        }
    }
    return ERROR_NONE;
}

static enum error_code check_listens(struct config *config, const struct config_node *self,
                                     struct error *error) {
    if (config->listen.port == 0) {
        config->listen = self->client;
        config->line_of[CONFIG_KEY_listen] = config->line_of_node[self - config->nodes];
    }
    if (config->peer_listen.port == 0) {
        config->peer_listen = self->peer;
        config->line_of[CONFIG_KEY_peer_listen] = config->line_of_node[self - config->nodes];
    }
    enum error_code code = check_loopback(config, CONFIG_KEY_listen, &config->listen, error);
    if (code == ERROR_NONE) {
        code = check_loopback(config, CONFIG_KEY_peer_listen, &config->peer_listen, error);
    }
    if (code == ERROR_NONE) {
        code = check_loopback(config, CONFIG_KEY_http_listen, &config->http_listen, error);
    }
    return code != ERROR_NONE ? code : check_listen_distinct(config, error);
}

/* A node is a read replica if either its `role` or its own `node` line says so. The `node` lines
 * can thus be identical on all nodes, with or without roles. */
static enum error_code check_role(struct config *config, struct error *error) {
    struct config_node *self = &config->nodes[0];
    while (self->id != config->node_id) {
        self++;
    }
    if (self->role == CONFIG_ROLE_READER && config->role == CONFIG_ROLE_VOTER &&
        config->is_set[CONFIG_KEY_role]) {
        error_set(error, ERROR_INVALID,
                  "role = 'voter' conflicts with the `node` line of node %" PRIu32
                  ", which ends in `reader`",
                  config->node_id);
        return add_error_location(config, CONFIG_KEY_role, error);
    }
    if (config->role == CONFIG_ROLE_READER) {
        self->role = CONFIG_ROLE_READER;
    }
    config->role = self->role;
    if (config_count_nodes(config, CONFIG_ROLE_VOTER) == 0) {
        error_set(error, ERROR_INVALID,
                  "role = 'reader': a read replica needs at least one `node` line for a voter");
        return add_error_location(config, CONFIG_KEY_role, error);
    }
    config->join = config->join || config->role == CONFIG_ROLE_READER;
    return ERROR_NONE;
}

static enum error_code check_replicas(const struct config *config, struct error *error) {
    unsigned n = config_count_nodes(config, CONFIG_ROLE_VOTER);
    if (config->replicas > 0 && config->replicas < LIMIT_REPLICAS_MIN) {
        error_set(error, ERROR_INVALID,
                  "replicas = '%u': too few to survive a node failure; expected %d to %d, or 0 for "
                  "all nodes",
                  config->replicas, LIMIT_REPLICAS_MIN, LIMIT_REPLICAS);
        return add_error_location(config, CONFIG_KEY_replicas, error);
    }
    if (config->replicas == 0 && n > LIMIT_VOTERS) {
        error_set(error, ERROR_INVALID,
                  "the `node` lines list %u voters, but a shard can have at most %d; set replicas "
                  "= 3 to store each shard on three of the nodes",
                  n, LIMIT_VOTERS);
        return add_error_location(config, CONFIG_KEY_replicas, error);
    }
    return ERROR_NONE;
}

/* A proxy on the node's own host would make every client look local. */
static enum error_code check_public_url(const struct config *config, struct error *error) {
    const struct config_url *url = &config->http_public_url;
    struct config_address address = {.port = 1};
    snprintf(address.host, sizeof address.host, "%s", url->host);
    if (url->host[0] == '\0' || config->auth == CONFIG_AUTH_REQUIRED || config->insecure_listen ||
        config_is_loopback(&address)) {
        return ERROR_NONE;
    }
    error_set(error, ERROR_INVALID,
              "http_public_url = '%s%s': anybody who reaches this URL could read and write "
              "everything; set auth = required, or insecure_listen = yes",
              url->origin, url->path);
    return add_error_location(config, CONFIG_KEY_http_public_url, error);
}

enum error_code config_finish(struct config *config, struct error *error) {
    enum error_code code = check_required(config, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct config_node *self = config_find_node(config, config->node_id);
    if (self == NULL) {
        error_set(error, ERROR_INVALID,
                  "node_id = '%" PRIu32 "': no `node` line has this id; add `node = %" PRIu32
                  " CLIENT_HOST:PORT PEER_HOST:PORT`",
                  config->node_id, config->node_id);
        return add_error_location(config, CONFIG_KEY_node_id, error);
    }
    if (config->election_ms < 4 * config->heartbeat_ms) {
        error_set(error, ERROR_INVALID,
                  "election_ms = '%" PRIu64 "': must be at least 4 times heartbeat_ms (%" PRIu64
                  " ms), so at least %" PRIu64 " ms",
                  config->election_ms, config->heartbeat_ms, 4 * config->heartbeat_ms);
        return add_error_location(config,
                                  config->is_set[CONFIG_KEY_election_ms] ? CONFIG_KEY_election_ms
                                                                         : CONFIG_KEY_heartbeat_ms,
                                  error);
    }
    if (config->feed_history > 0 && config->feed_history < FEED_HISTORY_MIN) {
        error_set(error, ERROR_INVALID,
                  "feed_history = '%" PRIu64 "': must be 0, which turns the change feed off, or "
                  "at least %" PRIu64 "KiB",
                  config->feed_history, FEED_HISTORY_MIN / KIB);
        return add_error_location(config, CONFIG_KEY_feed_history, error);
    }
    enum error_code checked = check_role(config, error);
    checked = checked == ERROR_NONE ? check_replicas(config, error) : checked;
    checked = checked == ERROR_NONE ? check_auth(config, error) : checked;
    checked = checked == ERROR_NONE ? check_memory(config, error) : checked;
    checked = checked == ERROR_NONE ? check_public_url(config, error) : checked;
    checked = checked == ERROR_NONE ? check_tls(config, error) : checked;
    return checked == ERROR_NONE ? check_listens(config, self, error) : checked;
}

/* The directory that holds `path`. */
static void parent_directory(const char *path, char *parent, size_t size) {
    size_t length = strlen(path);
    while (length > 1 && path[length - 1] == '/') {
        length--;
    }
    while (length > 0 && path[length - 1] != '/') {
        length--;
    }
    while (length > 1 && path[length - 1] == '/') {
        length--;
    }
    if (length == 0) {
        path = ".";
        length = 1;
    }
    snprintf(parent, size, "%.*s", (int)length, path);
}

enum error_code config_check_data_dir(const struct config *config, struct error *error) {
    const char *checked = config->data_dir;
    const char *which = "this path";
    char parent[CONFIG_PATH_SIZE];
    struct stat status;
    if (stat(checked, &status) != 0 && errno == ENOENT) {
        parent_directory(checked, parent, sizeof parent);
        checked = parent;
        which = "it does not exist, and its parent";
    }
    if (stat(checked, &status) != 0) {
        error_set_errno(error, errno, "data_dir = '%s': %s cannot be used", config->data_dir,
                        which);
    } else if (!S_ISDIR(status.st_mode)) {
        error_set(error, ERROR_INVALID, "data_dir = '%s': %s is not a directory", config->data_dir,
                  which);
    } else if (access(checked, R_OK | W_OK | X_OK) != 0) {
        error_set_errno(error, errno, "data_dir = '%s': %s must be readable and writable",
                        config->data_dir, which);
    } else {
        return ERROR_NONE;
    }
    return add_error_location(config, CONFIG_KEY_data_dir, error);
}

/* Resolves `host` to its first address, which is the one that a listener binds, and writes it to
 * `text`. Returns true if it is a loopback address. */
static bool resolves_to_loopback(const char *host, char *text, size_t size) {
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found;
    if (getaddrinfo(host, NULL, &hints, &found) != 0) {
        return false; /* the listener reports the failure later */
    }
    int result = getnameinfo(found->ai_addr, found->ai_addrlen, text, (socklen_t)size, NULL, 0,
                             NI_NUMERICHOST);
    freeaddrinfo(found);
    struct config_address address = {.port = 0};
    if (result != 0 || strlen(text) >= sizeof address.host) {
        return false;
    }
    memcpy(address.host, text, strlen(text) + 1);
    return config_is_loopback(&address);
}

static void check_name(const char *key, const struct config_address *address) {
    char found[NI_MAXHOST];
    if (!config_is_loopback(address) && resolves_to_loopback(address->host, found, sizeof found)) {
        say_warn("other hosts cannot reach this node", "setting=%s name=%s leads_to=%s what=%s",
                 key, address->host, found,
                 "the name resolves to loopback on this host: remove it from the 127.* line of "
                 "/etc/hosts, or set listen and peer_listen to this host's address");
    }
}

void config_warn_loopback_names(const struct config *config) {
    if (config->n_nodes > 1) {
        check_name("listen", &config->listen);
        check_name("peer_listen", &config->peer_listen);
    }
}
