#include "node/http/server/proxy.h"

#include <stdio.h>

#include "node/config/config.h"

void proxy_strip_prefix(struct http_request *request, const char *prefix) {
    struct slice path = request->path;
    size_t size = strlen(prefix);
    /* Direct requests for the API keep working if the prefix is /api. */
    if (size > 0 && slice_has_prefix(path, prefix) && !slice_has_prefix(path, "/api/v1/") &&
        (path.size == size || path.data[size] == '/')) {
        request->path = slice_make(path.data + size, path.size - size);
    }
}

bool proxy_read_peer(const struct http_request *request, char peer[SESSION_ADDRESS_SIZE]) {
    struct slice rest = request->forwarded_for;
    struct slice last = rest;
    char ip[CONFIG_IP_SIZE];
    while (rest.size > 0) {
        last = slice_cut(&rest, ',');
    }
    if (!config_parse_ip(http_trim(last), ip)) {
        return false;
    }
    snprintf(peer, SESSION_ADDRESS_SIZE, strchr(ip, ':') != NULL ? "[%s]:0" : "%s:0", ip);
    return true;
}
