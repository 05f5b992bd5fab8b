#include "client/cli/redis_url.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/number.h"

enum { LAST_DB = 1000000 };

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

bool redis_url_is(const char *text) {
    return scheme_of(text) != SCHEMES;
}

static int hex_digit(uint8_t c) {
    return c >= '0' && c <= '9'   ? c - '0'
           : c >= 'a' && c <= 'f' ? c - 'a' + 10
           : c >= 'A' && c <= 'F' ? c - 'A' + 10
                                  : -1;
}

/* Percent-decodes into a text of REDIS_URL_TEXT bytes. */
static bool decode(struct slice text, char *out) {
    size_t size = 0;
    for (size_t i = 0; i < text.size; i++) {
        int c = text.data[i];
        if (c == '%') {
            int high = text.size - i > 2 ? hex_digit(text.data[i + 1]) : -1;
            int low = high >= 0 ? hex_digit(text.data[i + 2]) : -1;
            c = low < 0 ? 0 : high * 16 + low;
            i += 2;
        }
        if (c == 0 || size + 1 >= REDIS_URL_TEXT) {
            return false;
        }
        out[size++] = (char)c;
    }
    out[size] = '\0';
    return true;
}

/* Cuts off what stands before the first `c`; the whole text when there is none. */
static struct slice cut(struct slice *rest, char c, bool *found) {
    const uint8_t *at = rest->size > 0 ? memchr(rest->data, c, rest->size) : NULL;
    struct slice before =
        slice_make(rest->data, at != NULL ? (size_t)(at - rest->data) : rest->size);
    size_t passed = before.size + (at != NULL);
    *rest = slice_make(rest->data + passed, rest->size - passed);
    *found = at != NULL;
    return before;
}

/* What stands before host or path, with its @; size 0: nothing. An @ of the password may have been
 * left as it is, hence the last one counts. */
static struct slice login_of(struct slice rest) {
    size_t size = 0;
    for (size_t i = 0; i < rest.size && rest.data[i] != '/'; i++) {
        size = rest.data[i] == '@' ? i + 1 : size;
    }
    return slice_make(rest.data, size);
}

/* [USER][:PASSWORD] */
static bool read_login(struct slice login, struct redis_url *url) {
    bool has_password;
    struct slice user = cut(&login, ':', &has_password);
    return decode(user, url->user) && decode(login, url->password);
}

static bool read_db(struct slice text, struct redis_url *url) {
    int64_t number = 0;
    if (text.size > 0 && (!number_parse_integer(text, &number) || number < 0 || number > LAST_DB)) {
        return false;
    }
    url->db = (uint32_t)number;
    return true;
}

static bool read_port(struct slice text, struct redis_url *url) {
    int64_t number;
    if (!number_parse_integer(text, &number) || number < 1 || number > 65535) {
        return false;
    }
    snprintf(url->port, sizeof url->port, "%" PRId64, number);
    return true;
}

/* HOST, HOST:PORT, [IPV6] or [IPV6]:PORT. */
static bool read_address(struct slice text, struct redis_url *url) {
    bool found;
    struct slice host;
    memcpy(url->port, "6379", sizeof "6379");
    if (text.size > 0 && text.data[0] == '[') {
        text = slice_make(text.data + 1, text.size - 1);
        host = cut(&text, ']', &found);
        if (!found || (text.size > 0 && text.data[0] != ':')) {
            return false;
        }
        found = text.size > 0;
        text = found ? slice_make(text.data + 1, text.size - 1) : text;
    } else {
        host = cut(&text, ':', &found);
    }
    return host.size > 0 && decode(host, url->host) && (!found || read_port(text, url));
}

static bool read_server(struct slice text, struct redis_url *url) {
    bool found;
    struct slice address = cut(&text, '/', &found);
    return read_address(address, url) && read_db(text, url);
}

static bool read_socket(struct slice path, struct redis_url *url) {
    url->is_socket = true;
    return path.size >= 2 && path.data[0] == '/' && decode(path, url->host);
}

/* db=DB. *is_unknown: there is something else. */
static bool read_query(struct slice query, struct redis_url *url, bool *is_unknown) {
    while (query.size > 0) {
        bool found;
        struct slice value = cut(&query, '&', &found);
        *is_unknown = !slice_equal(cut(&value, '=', &found), slice_of("db"));
        if (*is_unknown || value.size == 0 || url->db != 0 || !read_db(value, url)) {
            return false;
        }
    }
    return true;
}

static void write_label(struct redis_url *url) {
    snprintf(url->label, sizeof url->label, "%s%s%s/%" PRIu32, url->host, url->is_socket ? "" : ":",
             url->port, url->db);
}

enum error_code redis_url_parse(const char *text, struct redis_url *url, struct error *error) {
    enum scheme scheme = scheme_of(text);
    *url = (struct redis_url){.has_tls = scheme == REDISS};
    struct slice rest = slice_of(text + (scheme != SCHEMES ? strlen(schemes[scheme]) : 0));
    struct slice login = login_of(rest);
    bool good = scheme != SCHEMES;
    if (good && login.size > 0) {
        good = read_login(slice_make(login.data, login.size - 1), url);
        rest = slice_make(rest.data + login.size, rest.size - login.size);
    }
    bool has_query;
    bool is_unknown = false;
    struct slice place = cut(&rest, '?', &has_query);
    good = good && (scheme == UNIX ? read_socket(place, url) : read_server(place, url)) &&
           read_query(rest, url, &is_unknown);
    write_label(url);
    if (is_unknown) {
        return error_set(error, ERROR_INVALID,
                         "the only query parameter that a Redis URL supports is db=DB");
    }
    if (!good) {
        return error_set(
            error, ERROR_INVALID,
            "expected redis://[USER:PASSWORD@]HOST[:PORT][/DB], rediss:// with TLS, or "
            "unix:///PATH[?db=DB]; special characters of a password are "
            "percent-encoded, such as %%40 for @");
    }
    return ERROR_NONE;
}
