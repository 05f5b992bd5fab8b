/* Parses the settings that describe a reverse proxy. */
#include <arpa/inet.h>

#include "base/number.h"
#include "node/config/config_internal.h"

bool config_parse_ip(struct slice text, char ip[CONFIG_IP_SIZE]) {
    char copy[CONFIG_IP_SIZE];
    struct in6_addr address;
    slice_to_text(text, copy, sizeof copy);
    int family = strchr(copy, ':') != NULL ? AF_INET6 : AF_INET;
    if (strlen(copy) != text.size || inet_pton(family, copy, &address) != 1) {
        return false;
    }
    if (family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&address)) {
        return inet_ntop(AF_INET, address.s6_addr + 12, ip, CONFIG_IP_SIZE) != NULL;
    }
    return inet_ntop(family, &address, ip, CONFIG_IP_SIZE) != NULL;
}

bool config_parse_ips(struct slice text, struct config_ips *ips) {
    memset(ips, 0, sizeof *ips);
    while (text.size > 0) {
        struct slice word = slice_cut(&text, ' ');
        if (word.size > 0 &&
            (ips->n == CONFIG_IPS_MAX || !config_parse_ip(word, ips->list[ips->n++]))) {
            return false;
        }
    }
    return ips->n > 0;
}

bool config_ips_contain(const struct config_ips *ips, const char *ip) {
    for (unsigned i = 0; i < ips->n; i++) {
        if (strcmp(ips->list[i], ip) == 0) {
            return true;
        }
    }
    return false;
}

/* The URL appears in headers and shell variables, so it must not need escaping. */
#define UNRESERVED "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~"

/* Returns the end of the host, or NULL. */
static const char *parse_host(const char *text, char host[CONFIG_URL_SIZE]) {
    if (text[0] == '[') {
        size_t size = strcspn(text + 1, "]");
        bool is_valid = text[size + 1] == ']' && config_parse_ip(slice_make(text + 1, size), host);
        return is_valid ? text + size + 2 : NULL;
    }
    size_t size = strspn(text, UNRESERVED);
    memcpy(host, text, size);
    return size > 0 ? text + size : NULL;
}

bool config_parse_url(struct slice text, struct config_url *url) {
    char copy[CONFIG_URL_SIZE];
    bool is_https = slice_has_prefix(text, "https://");
    memset(url, 0, sizeof *url);
    slice_to_text(text, copy, sizeof copy);
    if (strlen(copy) != text.size || !(is_https || slice_has_prefix(text, "http://"))) {
        return false;
    }
    const char *end = parse_host(copy + strlen(is_https ? "https://" : "http://"), url->host);
    if (end == NULL) {
        return false;
    }
    const char *path = end + strcspn(end, "/");
    if (path > end) {
        uint64_t port;
        struct slice digits = slice_make(end + 1, (size_t)(path - end) - 1);
        if (*end != ':' || !number_parse_range(digits, 1, UINT16_MAX, &port)) {
            return false;
        }
        end = port == (is_https ? 443U : 80U) ? end : path;
    }
    size_t size = strspn(path, UNRESERVED "/");
    memcpy(url->origin, copy, (size_t)(end - copy));
    memcpy(url->path, path, size > 0 && path[size - 1] == '/' ? size - 1 : size);
    return path[size] == '\0' && strstr(path, "//") == NULL;
}
