/* Reads settings from environment variables named INVOKE_KVD_ followed by the uppercase key. */

#include "base/settings_text.h"
#include "node/config/config_internal.h"

static const char prefix[] = "INVOKE_KVD_";

/* Kubernetes injects these variables for a service named invoke-kvd. */
static bool is_kubernetes_variable(struct slice name) {
    return slice_has_prefix(name, "SERVICE_HOST") || slice_has_prefix(name, "SERVICE_PORT") ||
           slice_has_prefix(name, "PORT");
}

/* Replaces the file's `node` lines with a list separated by commas or newlines. */
static enum error_code set_nodes(struct config *config, struct slice name, struct slice value,
                                 struct error *error) {
    enum error_code code = ERROR_NONE;
    config->n_nodes = 0;
    while (code == ERROR_NONE && value.size > 0) {
        size_t size = 0;
        while (size < value.size && value.data[size] != ',' && value.data[size] != '\n') {
            size++;
        }
        struct slice node = settings_text_trim(slice_make(value.data, size));
        code = node.size > 0 ? config_assign(config, name, node, 0, error) : ERROR_NONE;
        size += size < value.size;
        value = slice_make(value.data + size, value.size - size);
    }
    return code;
}

static enum error_code set_one(struct config *config, const char *variable, struct error *error) {
    const char *equals = strchr(variable, '=');
    const char *name = variable + sizeof prefix - 1;
    if (equals == NULL || equals < name) {
        return ERROR_NONE;
    }
    struct slice key = slice_make(name, (size_t)(equals - name));
    struct slice value = settings_text_trim_env(equals + 1);
    if (value.size == 0 || is_kubernetes_variable(key)) {
        return ERROR_NONE;
    }
    enum error_code code = settings_text_is_key(key, "node")
                               ? set_nodes(config, key, value, error)
                               : config_assign(config, key, value, 0, error);
    return code == ERROR_NONE ? code
                              : error_wrap(error, "$%.*s", (int)(equals - variable), variable);
}

enum error_code config_set_environment(struct config *config, char *const *environment,
                                       struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; environment[i] != NULL && code == ERROR_NONE; i++) {
        if (strncmp(environment[i], prefix, sizeof prefix - 1) == 0) {
            code = set_one(config, environment[i], error);
        }
    }
    return code;
}
