/* A node's configuration. In increasing precedence, it comes from a file of `key = value` lines
 * with '#' comments, environment variables, and `--set key=value` options. keys.def defines the
 * keys.
 *
 * Sizes are in bytes, with an optional unit of KiB, MiB or GiB. Times are in milliseconds, with an
 * optional unit of ms or s. Errors name the source location, the key, the value and the allowed
 * values. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "node/process/logging.h"

enum {
    CONFIG_NAME_SIZE = 65,   /* cluster name: 1..64 of [A-Za-z0-9._-], and NUL */
    CONFIG_HOST_SIZE = 256,  /* host name or address, and NUL */
    CONFIG_PATH_SIZE = 1024, /* path, and NUL */
    CONFIG_FILE_SIZE_MAX = 1024 * 1024
};

struct config_address {
    char host[CONFIG_HOST_SIZE]; /* without brackets; empty when not set */
    uint16_t port;
};

enum { CONFIG_IP_SIZE = 46, CONFIG_IPS_MAX = 16, CONFIG_URL_SIZE = 200 };

/* All strings are empty if the URL is not set. */
struct config_url {
    char origin[CONFIG_URL_SIZE]; /* as browsers send it, without a default port */
    char host[CONFIG_URL_SIZE];
    char path[CONFIG_URL_SIZE]; /* without a trailing slash */
};

struct config_ips {
    unsigned n;
    char list[CONFIG_IPS_MAX][CONFIG_IP_SIZE];
};

/* Writes the canonical form of an IP address. An IPv4-mapped address becomes an IPv4 address. */
bool config_parse_ip(struct slice text, char ip[CONFIG_IP_SIZE]);
/* `ip` must be canonical. */
bool config_ips_contain(const struct config_ips *ips, const char *ip);

/* Whether a node counts toward quorums. A read replica joins an existing cluster, stores all
 * shards, and serves reads that may be slightly stale. */
enum config_role { CONFIG_ROLE_VOTER, CONFIG_ROLE_READER };

/* A cluster member and its advertised addresses. */
struct config_node {
    uint32_t id;
    struct config_address client;
    struct config_address peer;
    enum config_role role;
};

/* Whether clients must authenticate. */
enum config_auth { CONFIG_AUTH_OFF, CONFIG_AUTH_REQUIRED };

/* The TLS mode of a port. CONFIG_TLS_OPTIONAL also accepts plaintext. For tls_clients, it
 * determines whether clients must present a certificate. */
enum config_tls { CONFIG_TLS_OFF, CONFIG_TLS_OPTIONAL, CONFIG_TLS_REQUIRED };

/* When a changed value takes effect. AT_FOUNDING values are fixed at bootstrap, and AT_EMPTY_START
 * values matter only to a node that starts with an empty data directory. */
enum config_apply_time { AT_START, AT_RELOAD, AT_FOUNDING, AT_EMPTY_START };

/* CONFIG_KEY_max_value and the like, in the order of keys.def. */
enum config_key {
#define KEY(kind, name, ...) CONFIG_KEY_##name,
#include "node/config/keys.def"
#undef KEY
    CONFIG_KEYS
};

/* The field of each kind of key. Sizes are bytes, times milliseconds. */
#define CONFIG_FIELD_NAME(name) char name[CONFIG_NAME_SIZE];
#define CONFIG_FIELD_PATH(name) char name[CONFIG_PATH_SIZE]; /* empty if not set */
#define CONFIG_FIELD_ADDRESS(name) struct config_address name;
#define CONFIG_FIELD_URL(name) struct config_url name;
#define CONFIG_FIELD_IPS(name) struct config_ips name;
#define CONFIG_FIELD_NUMBER(name) unsigned name;
#define CONFIG_FIELD_NUMBER64(name) uint64_t name;
#define CONFIG_FIELD_SIZE(name) uint64_t name;
#define CONFIG_FIELD_TIME(name) uint64_t name;
#define CONFIG_FIELD_BOOL(name) bool name;
#define CONFIG_FIELD_AUTH(name) enum config_auth name;
#define CONFIG_FIELD_TLS(name) enum config_tls name;
#define CONFIG_FIELD_LEVEL(name) enum say_level name;
#define CONFIG_FIELD_ROLE(name) enum config_role name;
/* The `node` key is stored in the array `nodes`, in file order. The member `node` exists only for
 * offsetof(). */
#define CONFIG_FIELD_NODES(name)                                                                   \
    union {                                                                                        \
        char name;                                                                                 \
        struct config_node name##s[LIMIT_NODES];                                                   \
    };

struct config {
#define KEY(kind, name, ...) CONFIG_FIELD_##kind(name)
#include "node/config/keys.def"
#undef KEY
    unsigned n_nodes;
    uint64_t memory_limit; /* memory_size(), or 0 if unknown; an input of config_finish() */

    /* Where values came from, for messages. */
    const char *source;            /* file name as given, or NULL; must outlive the config */
    unsigned line_of[CONFIG_KEYS]; /* line of the file, 0: default or override */
    bool is_set[CONFIG_KEYS];
    unsigned line_of_node[LIMIT_NODES];
};

/* Fills in the defaults. */
void config_init(struct config *config);

/* The configuration of `invoke-kvd --single DIR`: cluster "single" of the one node 1 on loopback,
 * clients on 7101, peers on 7201, HTTP on 7301. ERROR_TOOBIG when the path is too long. */
enum error_code config_default_single(struct config *config, const char *dir, struct error *error);

/* Initializes the defaults and reads the file. `path` must outlive the config. The caller then
 * applies any overrides and calls config_finish(). */
enum error_code config_load(struct config *config, const char *path, struct error *error);

/* Parses a configuration from memory. Errors use `name` as the file name. */
enum error_code config_parse(struct config *config, const char *name, struct slice text,
                             struct error *error);

/* Applies the INVOKE_KVD_KEY variables in `environment`, an array like environ(7). They override
 * the file, and INVOKE_KVD_NODE replaces all its `node` lines. Empty variables are ignored. */
enum error_code config_set_environment(struct config *config, char *const *environment,
                                       struct error *error);

/* Applies one `key=value` override. `node` lines are added to those of the file. */
enum error_code config_set(struct config *config, const char *assignment, struct error *error);

/* Validates constraints between keys and derives omitted addresses and sizes. Does no I/O. */
enum error_code config_finish(struct config *config, struct error *error);

/* Checks that data_dir is a directory this process may write, or can be created in an existing
 * parent directory. */
enum error_code config_check_data_dir(const struct config *config, struct error *error);

/* Warns if a listen host name resolves to loopback. Debian's installer adds `127.0.1.1 HOST` to
 * /etc/hosts, so a node that listens on HOST is unreachable, and its peers see only refused
 * connections. This is only a warning, because the node must not open an address that the operator
 * did not configure. Calls the resolver. */
void config_warn_loopback_names(const struct config *config);

/* Copies a cluster or zone name into `field`, which has CONFIG_NAME_SIZE bytes. Returns false if it
 * is invalid. */
bool config_parse_name(struct slice value, char *field);

/* Returns max_memory, or less if the process does not have enough memory for that setting. */
uint64_t config_usable_memory(const struct config *config);
/* These return the limits for queued calls of scripts, and for the cache of large results. */
uint64_t config_script_queue_bytes(const struct config *config);
uint64_t config_large_result_bytes(const struct config *config);
/* Returns how many requests may copy large values at once: see node/worker/value_slots.h. */
unsigned config_value_slots(const struct config *config);
/* Returns the sum of the limits of all caches and queues that other nodes can fill. */
uint64_t config_cluster_bytes(const struct config *config);
/* Returns the memory that the node and its script processes can use together. */
uint64_t config_needed_memory(const struct config *config);
/* Warns if that exceeds the memory of the process. */
void config_warn_memory(const struct config *config);
/* Returns the memory budget of one request: see node/machine/keyspace/budget.h. */
uint64_t config_budget_bytes(const struct config *config);
/* Returns the memory that the largest request needs, including its arguments and its reply. */
uint64_t config_largest_request_bytes(const struct config *config);

/* Counts the `node` lines with this role. */
unsigned config_count_nodes(const struct config *config, enum config_role role);
/* The node of that id, or NULL. */
const struct config_node *config_find_node(const struct config *config, uint32_t id);

/* True for 127.0.0.0/8, for ::1 in any form, and for the name localhost. */
bool config_is_loopback(const struct config_address *address);

/* Formats "HOST:PORT", with brackets around an IPv6 address. `size` should be CONFIG_HOST_SIZE +
 * 8. */
void config_format_address(const struct config_address *address, char *text, size_t size);

const char *config_key_name(enum config_key key);
/* One line per key: name, range, default, purpose. For --help-config and the manual page. */
void config_describe(struct buffer *out);
/* Appends a comma-separated list of the keys that differ in `fresh` and take effect at `counts`. */
void config_write_changes(const struct config *config, const struct config *fresh,
                          enum config_apply_time counts, struct buffer *names);
