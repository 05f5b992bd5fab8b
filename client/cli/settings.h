/* The cluster's address and the client's credentials. They come from options, INVOKE_KV_* variables
 * and a configuration file, in this order of precedence. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

/* X(symbol, option, letter, placeholder, choices, help). The variable is INVOKE_KV_ and the name in
 * capitals, the key of the file the name itself, both with _ for -. */
#define SETTING_LIST(X)                                                                            \
    X(SETTING_SERVER, "server", 's', "SEEDS", NULL,                                                \
      "nodes of the cluster, HOST:PORT or URLs separated by commas; default 127.0.0.1:7101 to "    \
      "7103")                                                                                      \
    X(SETTING_PROJECT, "project", 'p', "NAME", NULL,                                               \
      "project to use; default: the project named 'default'")                                      \
    X(SETTING_TOKEN, "token", 0, "TOKEN", NULL,                                                    \
      "the project's token; other users of this machine can see it, so prefer --token-file")       \
    X(SETTING_TOKEN_FILE, "token-file", 0, "FILE", "@file", "file with the project's token")       \
    X(SETTING_USER, "user", 0, "USER", "service admin",                                            \
      "authenticate as service, admin or a named credential instead of with a project token")      \
    X(SETTING_SECRET_FILE, "secret-file", 0, "FILE", "@file", "file with the secret of --user")    \
    X(SETTING_TIMEOUT, "timeout", 't', "TIME", NULL,                                               \
      "request timeout, such as 500ms or 1m; default 5s")                                          \
    X(SETTING_CONSISTENCY, "consistency", 'c', "LEVEL", "linearizable session eventual",           \
      "read consistency; default linearizable")                                                    \
    X(SETTING_MAX_STALE, "max-stale", 0, "TIME", NULL,                                             \
      "maximum staleness of eventual reads; default: unlimited")                                   \
    X(SETTING_CA_FILE, "ca-file", 0, "FILE", "@file",                                              \
      "TLS: CA certificates to trust (PEM); default: the system's")                                \
    X(SETTING_TLS_NAME, "tls-name", 0, "NAME", NULL, "TLS: name to expect in certificates")        \
    X(SETTING_CERT_FILE, "cert-file", 0, "FILE", "@file", "TLS: client certificate (PEM)")         \
    X(SETTING_KEY_FILE, "key-file", 0, "FILE", "@file",                                            \
      "TLS: private key of the client certificate")

enum setting {
#define SETTING_ENUM(symbol, ...) symbol,
    SETTING_LIST(SETTING_ENUM)
#undef SETTING_ENUM
        SETTING_COUNT
};

enum settings_origin {
    FROM_NOWHERE,      /* not set */
    FROM_EARLIER_FILE, /* a previously read file: see settings_inherit() */
    FROM_FILE,
    FROM_ENVIRONMENT,
    FROM_OPTION
};

/* A zeroed struct is valid and has nothing set. */
struct settings {
    char *values[SETTING_COUNT]; /* owned; NULL: not set */
    enum settings_origin origins[SETTING_COUNT];
    bool has_host_file; /* its values are not inherited: another file may name another cluster */
};

/* The validated settings. This struct owns `token` and `secret`, and borrows the other strings from
 * struct settings. */
struct connection_settings {
    const char *seeds;
    const char *project; /* NULL uses the project in the seed URLs */
    char *token;
    const char *user;
    char *secret;
    int64_t timeout_ms;
    int level; /* enum ikv_level */
    int64_t max_stale_ms;
};

void settings_free(struct settings *settings);

/* Stores a copy of the value, unless a source with higher precedence has set it. */
void settings_set(struct settings *settings, enum setting setting, const char *value,
                  enum settings_origin origin);

/* Reads a file as base/settings_text.h describes it. The message names `name` and the line. */
enum error_code settings_parse(struct settings *settings, const char *name, struct slice file,
                               struct error *error);
/* If `path` is NULL, reads $XDG_CONFIG_HOME/invoke-kv.conf or ~/.config/invoke-kv.conf, or, for
 * root, /etc/invoke-kv/client.conf. None of them has to exist. Sets *others_can_read if the file
 * contains a token and is readable by other users. */
enum error_code settings_read_file(struct settings *settings, const char *path,
                                   bool *others_can_read, struct error *error);
/* Copies `from` into zeroed settings. A file that is read afterwards takes precedence over the file
 * that `from` was read from. */
void settings_inherit(struct settings *settings, const struct settings *from);
/* `get` is getenv(), or a test's. */
void settings_read_environment(struct settings *settings, char *(*get)(const char *name));
/* Returns a copy of the variable, or NULL if it is unset or empty. Free it with mem_free(). */
char *settings_read_variable(char *(*get)(const char *name), const char *name);
/* Rejects a variable that differs from a setting's name by one letter, as a typo. Other variables
 * with the same prefix may belong to other programs. */
enum error_code settings_check_environment(char *const *environment, struct error *error);
/* Exports the settings to the environment before an exec. A command line is visible to other users,
 * and a node's URL may contain a secret. */
void settings_write_environment(const struct settings *settings);

/* Validates the settings and reads the secret files. */
enum error_code settings_resolve(const struct settings *settings, struct connection_settings *out,
                                 struct error *error);
void connection_settings_free(struct connection_settings *settings);
