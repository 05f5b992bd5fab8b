#include "client/cli/redis/redis_url.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/number.h"
#include "client/src/url.h"

enum { DEFAULT_PORT = 6379 };

static const char *const schemes[] = {"redis://", "rediss://", "unix://"};
enum scheme { REDIS, REDISS, UNIX, SCHEMES };

static enum scheme scheme_of(const char *text) {
    for (size_t i = 0; i < SCHEMES; i++) {
        if (strncmp(text, schemes[i], strlen(schemes[i])) == 0) {
            return (enum scheme)i;
        }
    }
    return SCHEMES;
}

bool is_redis_url(const char *text) {
    return scheme_of(text) != SCHEMES;
}

/* Returns the user information including its @, or an empty slice. The last @ is used, because the
 * password may contain an unescaped one. */
static struct slice login_of(struct slice rest) {
    size_t size = 0;
    for (size_t i = 0; i < rest.size && rest.data[i] != '/'; i++) {
        size = rest.data[i] == '@' ? i + 1 : size;
    }
    return slice_make(rest.data, size);
}

static bool read_db(struct slice text, struct redis_url *url) {
    int64_t number = 0;
    if (text.size > 0 &&
        (!number_parse_integer(text, &number) || number < 0 || number > REDIS_URL_LAST_DB)) {
        return false;
    }
    url->db = (uint32_t)number;
    url->has_db = text.size > 0;
    return true;
}

static bool read_server(struct slice text, struct redis_url *url) {
    struct slice host;
    url->port = DEFAULT_PORT;
    return url_split_address(slice_cut(&text, '/'), &host, &url->port) && host.size > 0 &&
           percent_decode(host, url->host, REDIS_URL_FIELD_SIZE) && read_db(text, url);
}

static bool read_socket(struct slice path, struct redis_url *url) {
    url->is_socket = true;
    return path.size >= 2 && path.data[0] == '/' &&
           percent_decode(path, url->host, REDIS_URL_FIELD_SIZE);
}

/* Parses db=DB. Sets *is_unknown for any other parameter. */
static bool read_query(struct slice query, struct redis_url *url, bool *is_unknown) {
    while (query.size > 0) {
        struct slice value = slice_cut(&query, '&');
        *is_unknown = !slice_equal(slice_cut(&value, '='), slice_of("db"));
        if (*is_unknown || value.size == 0 || url->db != 0 || !read_db(value, url)) {
            return false;
        }
    }
    return true;
}

enum error_code redis_url_parse(const char *text, struct redis_url *url, struct error *error) {
    enum scheme scheme = scheme_of(text);
    *url = (struct redis_url){.has_tls = scheme == REDISS};
    struct slice rest = slice_of(text + (scheme != SCHEMES ? strlen(schemes[scheme]) : 0));
    struct slice login = login_of(rest);
    bool ok = scheme != SCHEMES;
    if (ok && login.size > 0) {
        ok = url_decode_login(slice_make(login.data, login.size - 1), url->user, sizeof url->user,
                              url->password, sizeof url->password);
        rest = slice_make(rest.data + login.size, rest.size - login.size);
    }
    bool is_unknown = false;
    struct slice location = slice_cut(&rest, '?');
    ok = ok && (scheme == UNIX ? read_socket(location, url) : read_server(location, url)) &&
         read_query(rest, url, &is_unknown);
    char port[8];
    snprintf(port, sizeof port, ":%u", url->port);
    snprintf(url->label, sizeof url->label, "%s%s/%" PRIu32, url->host, url->is_socket ? "" : port,
             url->db);
    if (is_unknown) {
        return error_set(error, ERROR_INVALID,
                         "the only query parameter that a Redis URL supports is db=DB");
    }
    if (!ok) {
        return error_set(
            error, ERROR_INVALID,
            "expected redis://[USER:PASSWORD@]HOST[:PORT][/DB], rediss:// with TLS, or "
            "unix:///PATH[?db=DB]; special characters of a password are "
            "percent-encoded, such as %%40 for @");
    }
    return ERROR_NONE;
}
