#include "node/config/config.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/nearest.h"
#include "base/number.h"
#include "base/redact.h"
#include "base/settings_text.h"
#include "node/config/config_internal.h"
#include "node/machine/catalog/top.h"
#include "os/fs.h"

enum value_kind {
    VALUE_NAME,
    VALUE_PATH,
    VALUE_ADDRESS,
    VALUE_URL,
    VALUE_IPS,
    VALUE_NODES,
    VALUE_NUMBER,   /* unsigned */
    VALUE_NUMBER64, /* uint64_t */
    VALUE_SIZE,     /* uint64_t, bytes */
    VALUE_TIME,     /* uint64_t, milliseconds */
    VALUE_BOOL,
    VALUE_AUTH, /* this and the next three are enums; see enum_names_of() */
    VALUE_TLS,
    VALUE_LEVEL,
    VALUE_ROLE
};

struct key_spec {
    const char *name;
    enum value_kind kind;
    size_t offset;       /* of the field in struct config */
    const char *initial; /* the default in file syntax, or NULL */
    const char *purpose;
    uint64_t least;
    uint64_t most;
    enum config_apply_time counts;
};

static const struct key_spec key_specs[CONFIG_KEYS] = {
#define KEY(kind_, name_, initial_, ...)                                                           \
    {.name = #name_,                                                                               \
     .kind = VALUE_##kind_,                                                                        \
     .offset = offsetof(struct config, name_),                                                     \
     .initial = initial_,                                                                          \
     .purpose = __VA_ARGS__},
#include "node/config/keys.def"
#undef KEY
};

/* Returns the names of an enum's values, in enum order. */
static const char *const *enum_names_of(enum value_kind kind) {
    static const char *const auth[] = {"off", "required", NULL};
    static const char *const tls[] = {"off", "optional", "required", NULL};
    static const char *const levels[] = {"error", "warn", "info", "debug", NULL};
    static const char *const roles[] = {"voter", "reader", NULL};
    return kind == VALUE_AUTH   ? auth
           : kind == VALUE_TLS  ? tls
           : kind == VALUE_ROLE ? roles
                                : levels;
}

/* The maximum length of a value quoted in an error message. */
enum { SHOWN_VALUE_MAX = 80 };

struct shown {
    char text[SHOWN_VALUE_MAX + 4];
};

/* Prepares a value for an error message by truncating it and replacing control characters. */
static struct shown printable_value(struct slice value) {
    struct shown shown;
    size_t size = value.size < SHOWN_VALUE_MAX ? value.size : SHOWN_VALUE_MAX;
    for (size_t i = 0; i < size; i++) {
        uint8_t c = value.data[i];
        shown.text[i] = c < ' ' || c == 0x7f ? '?' : (char)c;
    }
    snprintf(shown.text + size, sizeof shown.text - size, "%s", value.size > size ? "..." : "");
    return shown;
}

/* Like printable_value(), for a rejected value. It may be a secret that was set by mistake. */
static struct shown public_value(struct slice value) {
    return printable_value(redact_may_be_secret(value) ? slice_of(REDACTED) : value);
}

static enum error_code refuse(struct error *error, enum config_key key, struct slice value,
                              const char *reason) {
    return error_set(error, ERROR_INVALID, "%s = '%s': %s", key_specs[key].name,
                     public_value(value).text, reason);
}

/* Consumes the first word of `rest`. Returns an empty slice if there is none. */
static struct slice next_word(struct slice *rest) {
    *rest = settings_text_trim(*rest);
    size_t size = 0;
    while (size < rest->size && !settings_text_is_blank(rest->data[size])) {
        size++;
    }
    struct slice word = slice_make(rest->data, size);
    *rest = settings_text_trim(slice_make(rest->data + size, rest->size - size));
    return word;
}

struct unit {
    const char *name;
    uint64_t factor;
};

static const struct unit no_units[] = {{"", 1}, {NULL, 0}};
static const struct unit size_units[] = {{"", 1},      {"b", 1},     {"kib", KIB},
                                         {"mib", MIB}, {"gib", GIB}, {NULL, 0}};
static const struct unit time_units[] = {{"", 1}, {"ms", 1}, {"s", 1000}, {NULL, 0}};

static const struct unit *units_of(enum value_kind kind) {
    return kind == VALUE_SIZE ? size_units : kind == VALUE_TIME ? time_units : no_units;
}

static bool parse_quantity(struct slice text, const struct unit *units, uint64_t *number) {
    if (!number_take_digits(&text, number)) {
        return false;
    }
    text = settings_text_trim(text);
    for (const struct unit *unit = units; unit->name != NULL; unit++) {
        if (slice_equal_nocase(text, unit->name)) {
            bool fits = *number <= UINT64_MAX / unit->factor;
            *number *= unit->factor;
            return fits;
        }
    }
    return false;
}

/* Formats a number in file syntax. A size uses the largest unit that divides it. */
static void format_quantity(char *text, size_t size, enum value_kind kind, uint64_t number) {
    if (kind == VALUE_TIME) {
        snprintf(text, size, "%" PRIu64 " ms", number);
    } else if (kind == VALUE_SIZE && number >= GIB && number % GIB == 0) {
        snprintf(text, size, "%" PRIu64 "GiB", number / GIB);
    } else if (kind == VALUE_SIZE && number >= MIB && number % MIB == 0) {
        snprintf(text, size, "%" PRIu64 "MiB", number / MIB);
    } else if (kind == VALUE_SIZE && number >= KIB && number % KIB == 0) {
        snprintf(text, size, "%" PRIu64 "KiB", number / KIB);
    } else {
        snprintf(text, size, "%" PRIu64, number);
    }
}

static void format_words(const char *const *words, char *text, size_t size) {
    size_t used = (size_t)snprintf(text, size, "%s", words[0]);
    for (unsigned i = 1; words[i] != NULL && used < size; i++) {
        const char *between = words[i + 1] != NULL ? ", " : " or ";
        used += (size_t)snprintf(text + used, size - used, "%s%s", between, words[i]);
    }
}

/* Describes the key's allowed values. */
static void format_range(const struct key_spec *spec, char *text, size_t size) {
    char min[32], max[32];
    format_quantity(min, sizeof min, spec->kind, spec->least);
    format_quantity(max, sizeof max, spec->kind, spec->most);
    switch (spec->kind) {
    case VALUE_NAME:
        snprintf(text, size, "1 to %d letters, digits, dots, underscores or hyphens",
                 CONFIG_NAME_SIZE - 1);
        break;
    case VALUE_PATH:
        snprintf(text, size, "a path of at most %d bytes", CONFIG_PATH_SIZE - 1);
        break;
    case VALUE_URL:
        snprintf(text, size, "http[s]://HOST[:PORT][/PATH], at most %d bytes", CONFIG_URL_SIZE - 1);
        break;
    case VALUE_IPS:
        snprintf(text, size, "1 to %d IP addresses, separated by spaces", CONFIG_IPS_MAX);
        break;
    case VALUE_ADDRESS:
        snprintf(text, size, "HOST:PORT with a port of 1 to 65535");
        break;
    case VALUE_NODES:
        snprintf(text, size, "ID CLIENT_HOST:PORT PEER_HOST:PORT [reader], at most %s nodes", max);
        break;
    case VALUE_BOOL:
        snprintf(text, size, "yes or no");
        break;
    case VALUE_AUTH:
    case VALUE_TLS:
    case VALUE_LEVEL:
    case VALUE_ROLE:
        format_words(enum_names_of(spec->kind), text, size);
        break;
    case VALUE_SIZE:
        snprintf(text, size, "a size from %s to %s (units: KiB, MiB, GiB)", min, max);
        break;
    case VALUE_TIME:
        snprintf(text, size, "a time from %s to %s (units: ms, s)", min, max);
        break;
    case VALUE_NUMBER:
    case VALUE_NUMBER64:
        snprintf(text, size, "a number from %s to %s", min, max);
        break;
    }
}

static enum error_code refuse_range(struct error *error, enum config_key key, struct slice value) {
    char range[128], reason[160];
    format_range(&key_specs[key], range, sizeof range);
    snprintf(reason, sizeof reason, "expected %s", range);
    return refuse(error, key, value, reason);
}

bool config_parse_name(struct slice value, char *field) {
    if (value.size < 1 || value.size >= CONFIG_NAME_SIZE) {
        return false;
    }
    for (size_t i = 0; i < value.size; i++) {
        uint8_t c = value.data[i];
        bool allowed = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                       c == '.' || c == '_' || c == '-';
        if (!allowed) {
            return false;
        }
    }
    slice_to_text(value, field, value.size + 1);
    return true;
}

static bool parse_path(struct slice value, char *field) {
    if (value.size < 1 || value.size >= CONFIG_PATH_SIZE ||
        memchr(value.data, '\0', value.size) != NULL) {
        return false;
    }
    slice_to_text(value, field, value.size + 1);
    return true;
}

static bool host_is_valid(struct slice host, bool bracketed) {
    if (host.size == 0 || host.size >= CONFIG_HOST_SIZE) {
        return false;
    }
    for (size_t i = 0; i < host.size; i++) {
        uint8_t c = host.data[i];
        if (c <= ' ' || c >= 0x7f || c == '[' || c == ']' || (c == ':' && !bracketed)) {
            return false;
        }
    }
    return true;
}

static bool parse_address(struct slice text, struct config_address *address) {
    size_t colon = text.size;
    while (colon > 0 && text.data[colon - 1] != ':') {
        colon--;
    }
    if (colon == 0) {
        return false;
    }
    struct slice host = slice_make(text.data, colon - 1);
    struct slice digits = slice_make(text.data + colon, text.size - colon);
    bool bracketed = host.size >= 2 && host.data[0] == '[' && host.data[host.size - 1] == ']';
    if (bracketed) {
        host = slice_make(host.data + 1, host.size - 2);
    }
    uint64_t port;
    if (!host_is_valid(host, bracketed) || !parse_quantity(digits, no_units, &port) || port < 1 ||
        port > UINT16_MAX) {
        return false;
    }
    slice_to_text(host, address->host, sizeof address->host);
    address->port = (uint16_t)port;
    return true;
}

bool config_address_equal(const struct config_address *a, const struct config_address *b) {
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

unsigned config_count_nodes(const struct config *config, enum config_role role) {
    unsigned n = 0;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        n += config->nodes[i].role == role;
    }
    return n;
}

static enum error_code set_node(struct config *config, struct slice value, unsigned line,
                                struct error *error) {
    struct slice rest = value;
    struct slice id = next_word(&rest);
    struct slice client = next_word(&rest);
    struct slice peer = next_word(&rest);
    struct slice role = next_word(&rest);
    struct config_node node = {0};
    uint64_t number;
    if (!parse_quantity(id, no_units, &number) || number < 1 || number > UINT32_MAX) {
        return refuse(error, CONFIG_KEY_node, value,
                      "expected ID CLIENT_HOST:PORT PEER_HOST:PORT; the id is a number from 1 to "
                      "4294967295");
    }
    node.id = (uint32_t)number;
    if (!parse_address(client, &node.client)) {
        return refuse(error, CONFIG_KEY_node, value,
                      "the client address must be HOST:PORT with a port of 1 to 65535");
    }
    node.role = role.size > 0 ? CONFIG_ROLE_READER : CONFIG_ROLE_VOTER;
    if (!parse_address(peer, &node.peer) || rest.size > 0 ||
        (role.size > 0 && !slice_equal_nocase(role, "reader"))) {
        return refuse(error, CONFIG_KEY_node, value,
                      "the peer address must be HOST:PORT with a port of 1 to 65535, and nothing "
                      "but `reader` may follow it");
    }
    char reason[128];
    for (unsigned i = 0; i < config->n_nodes; i++) {
        const struct config_node *other = &config->nodes[i];
        bool same_address = config_address_equal(&node.client, &other->client) ||
                            config_address_equal(&node.peer, &other->peer);
        if (node.id == other->id || same_address) {
            snprintf(reason, sizeof reason,
                     "%s was already assigned to node %" PRIu32 " in line %u",
                     node.id == other->id ? "this id" : "an address", other->id,
                     config->line_of_node[i]);
            return refuse(error, CONFIG_KEY_node, value, reason);
        }
    }
    unsigned most = node.role == CONFIG_ROLE_READER ? LIMIT_READ_REPLICAS : LIMIT_VOTING_NODES;
    if (config_count_nodes(config, node.role) == most) {
        snprintf(reason, sizeof reason,
                 "a cluster has at most %d voting nodes and %d read replicas", LIMIT_VOTING_NODES,
                 LIMIT_READ_REPLICAS);
        return refuse(error, CONFIG_KEY_node, value, reason);
    }
    config->line_of_node[config->n_nodes] = line;
    config->nodes[config->n_nodes++] = node;
    return ERROR_NONE;
}

static bool parse_bool(struct slice value, bool *field) {
    *field = slice_equal_nocase(value, "yes") || slice_equal_nocase(value, "true") ||
             slice_equal_nocase(value, "on");
    return *field || slice_equal_nocase(value, "no") || slice_equal_nocase(value, "false") ||
           slice_equal_nocase(value, "off");
}

static bool parse_word(struct slice value, const char *const *words, unsigned *field) {
    for (unsigned i = 0; words[i] != NULL; i++) {
        if (slice_equal_nocase(value, words[i])) {
            *field = i;
            return true;
        }
    }
    return false;
}

/* Parses any kind but VALUE_NODES into its field; false when the value is not allowed. */
static bool set_field(struct config *config, const struct key_spec *spec, struct slice value) {
    void *field = (char *)config + spec->offset;
    uint64_t number;
    switch (spec->kind) {
    case VALUE_NAME:
        return config_parse_name(value, field);
    case VALUE_PATH:
        return parse_path(value, field);
    case VALUE_URL:
        return config_parse_url(value, field);
    case VALUE_IPS:
        return config_parse_ips(value, field);
    case VALUE_ADDRESS:
        return parse_address(value, field);
    case VALUE_BOOL:
        return parse_bool(value, field);
    case VALUE_AUTH:
    case VALUE_TLS:
    case VALUE_LEVEL:
    case VALUE_ROLE:
        return parse_word(value, enum_names_of(spec->kind), field);
    default:
        ASSERT(spec->kind != VALUE_NODES);
    }
    if (!parse_quantity(value, units_of(spec->kind), &number) || number < spec->least ||
        number > spec->most) {
        return false;
    }
    if (spec->kind == VALUE_NUMBER) {
        *(unsigned *)field = (unsigned)number;
    } else {
        *(uint64_t *)field = number;
    }
    return true;
}

static enum error_code set_key(struct config *config, enum config_key key, struct slice value,
                               unsigned line, struct error *error) {
    if (key == CONFIG_KEY_node) {
        enum error_code code = set_node(config, value, line, error);
        if (code != ERROR_NONE) {
            return code;
        }
    } else if (!set_field(config, &key_specs[key], value)) {
        return refuse_range(error, key, value);
    }
    config->is_set[key] = true;
    config->line_of[key] = line;
    return ERROR_NONE;
}

static enum error_code refuse_unknown(struct error *error, struct slice name) {
    struct nearest nearest = {.word = name};
    for (unsigned i = 0; i < CONFIG_KEYS; i++) {
        nearest_try(&nearest, slice_of(key_specs[i].name));
    }
    /* A file with a base64 secret looks like a key that is followed by an equals sign. */
    struct slice shown = redact_looks_random(name) ? slice_of(REDACTED) : name;
    return error_set(error, ERROR_INVALID, "unknown key '%s'%s", printable_value(shown).text,
                     nearest_hint(&nearest));
}

static bool find_key(struct slice name, enum config_key *key) {
    for (unsigned i = 0; i < CONFIG_KEYS; i++) {
        if (settings_text_is_key(name, key_specs[i].name)) {
            *key = (enum config_key)i;
            return true;
        }
    }
    return false;
}

enum error_code config_assign(struct config *config, struct slice name, struct slice value,
                              unsigned line, struct error *error) {
    enum config_key key;
    if (!find_key(name, &key)) {
        return refuse_unknown(error, name);
    }
    if (line > 0 && key != CONFIG_KEY_node && config->line_of[key] > 0) {
        char reason[64];
        snprintf(reason, sizeof reason, "the key was already set in line %u", config->line_of[key]);
        return refuse(error, key, value, reason);
    }
    return set_key(config, key, value, line, error);
}

void config_init(struct config *config) {
    *config = (struct config){0};
    for (unsigned i = 0; i < CONFIG_KEYS; i++) {
        if (key_specs[i].initial != NULL) {
            bool valid = set_field(config, &key_specs[i], slice_of(key_specs[i].initial));
            ASSERT(valid);
        }
    }
}

enum error_code config_default_single(struct config *config, const char *dir, struct error *error) {
    config_init(config);
    size_t size = strlen(dir);
    if (size == 0 || size >= CONFIG_PATH_SIZE) {
        return error_set(error, ERROR_TOOBIG,
                         "--single: a path of %zu bytes; expected a directory of 1 to %d bytes",
                         size, CONFIG_PATH_SIZE - 1);
    }
    memcpy(config->data_dir, dir, size + 1);
    memcpy(config->cluster, "single", sizeof "single");
    config->node_id = 1;
    enum error_code code = set_node(config, slice_of("1 127.0.0.1:7101 127.0.0.1:7201"), 0, error);
    ASSERT(code == ERROR_NONE);
    return ERROR_NONE;
}

enum error_code config_parse(struct config *config, const char *name, struct slice file,
                             struct error *error) {
    config->source = name;
    struct buffer decoded = {0};
    enum error_code code = settings_text_decode(file, &decoded, error);
    struct settings_text text = {.rest = buffer_slice(&decoded)};
    struct assignment next = {.key = {0}};
    do {
        code = code != ERROR_NONE ? code : settings_text_next(&text, &next, error);
        if (code == ERROR_NONE && next.key.size > 0) {
            code = config_assign(config, next.key, next.value, text.line, error);
        }
    } while (code == ERROR_NONE && next.key.size > 0);
    buffer_free(&decoded);
    return code == ERROR_NONE ? code : error_wrap(error, "%s:%u", name, text.line);
}

enum error_code config_load(struct config *config, const char *path, struct error *error) {
    config_init(config);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return error_set_errno(error, errno, "%s:0: cannot open the configuration file",
                               redact_value(path));
    }
    struct buffer text = {0};
    enum error_code code;
    if (fs_read_all(fd, CONFIG_FILE_SIZE_MAX, &text) == 0) {
        code = config_parse(config, path, buffer_slice(&text), error);
    } else if (errno == EFBIG) {
        code = error_set(error, ERROR_TOOBIG,
                         "%s:0: larger than %d bytes; is this a configuration file?", path,
                         CONFIG_FILE_SIZE_MAX);
    } else {
        code = error_set_errno(error, errno, "%s:0: cannot read the configuration file", path);
    }
    buffer_free(&text);
    close(fd);
    return code;
}

enum error_code config_set(struct config *config, const char *assignment, struct error *error) {
    struct slice value = slice_of(assignment);
    struct slice name;
    if (!slice_try_cut(&value, '=', &name)) {
        error_set(error, ERROR_SYNTAX, "expected key=value");
        error_wrap(error, "--set %s", public_value(value).text);
        return ERROR_SYNTAX;
    }
    name = settings_text_trim(name);
    value = settings_text_trim(value);
    enum config_key key;
    if (!find_key(name, &key)) {
        /* The message omits the value, because the key may be one such as `password`. */
        enum error_code code = refuse_unknown(error, name);
        error_wrap(error, "--set");
        return code;
    }
    enum error_code code = set_key(config, key, value, 0, error);
    return code == ERROR_NONE ? code
                              : error_wrap(error, "--set %s=%s", printable_value(name).text,
                                           public_value(value).text);
}

const struct config_node *config_find_node(const struct config *config, uint32_t id) {
    for (unsigned i = 0; i < config->n_nodes; i++) {
        if (config->nodes[i].id == id) {
            return &config->nodes[i];
        }
    }
    return NULL;
}

bool config_is_loopback(const struct config_address *address) {
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, address->host, &v4) == 1) {
        return ntohl(v4.s_addr) >> 24 == 127;
    }
    if (inet_pton(AF_INET6, address->host, &v6) == 1) {
        /* Excludes ::ffff:127.0.0.1, because libraries treat IPv4-mapped addresses
         * inconsistently. */
        return IN6_IS_ADDR_LOOPBACK(&v6);
    }
    /* No other name qualifies, because what it resolves to can change. */
    return strcmp(address->host, "localhost") == 0;
}

void config_format_address(const struct config_address *address, char *text, size_t size) {
    bool brackets = strchr(address->host, ':') != NULL;
    snprintf(text, size, "%s%s%s:%u", brackets ? "[" : "", address->host, brackets ? "]" : "",
             address->port);
}

void config_key_range(enum config_key key, char *text, size_t size) {
    format_range(&key_specs[key], text, size);
}

const char *config_key_name(enum config_key key) {
    return key_specs[key].name;
}

void config_describe(struct buffer *out) {
    static const char *const counts[] = {[AT_START] = "",
                                         [AT_RELOAD] = "; reloaded on SIGHUP",
                                         [AT_FOUNDING] = "; cannot be changed after bootstrap",
                                         [AT_EMPTY_START] = ""};
    for (unsigned i = 0; i < CONFIG_KEYS; i++) {
        const struct key_spec *spec = &key_specs[i];
        char range[128];
        format_range(spec, range, sizeof range);
        buffer_printf(out, "%-27s %s%s%s; %s%s\n", spec->name, range,
                      spec->initial != NULL ? ", default " : "",
                      spec->initial != NULL ? spec->initial : "", spec->purpose,
                      counts[spec->counts]);
    }
}

static bool is_same(const struct key_spec *spec, const struct config *a, const struct config *b) {
    const void *first = (const char *)a + spec->offset;
    const void *second = (const char *)b + spec->offset;
    switch (spec->kind) {
    case VALUE_NAME:
    case VALUE_PATH:
        return strcmp(first, second) == 0;
    case VALUE_URL:
        return memcmp(first, second, sizeof(struct config_url)) == 0;
    case VALUE_IPS:
        return memcmp(first, second, sizeof(struct config_ips)) == 0;
    case VALUE_ADDRESS:
        return config_address_equal(first, second);
    case VALUE_NODES:
        return a->n_nodes == b->n_nodes &&
               memcmp(a->nodes, b->nodes, a->n_nodes * sizeof a->nodes[0]) == 0;
    case VALUE_BOOL:
        return *(const bool *)first == *(const bool *)second;
    case VALUE_NUMBER64:
    case VALUE_SIZE:
    case VALUE_TIME:
        return *(const uint64_t *)first == *(const uint64_t *)second;
    default:
        return *(const unsigned *)first == *(const unsigned *)second;
    }
}

/* Skips keys that neither configuration sets, since their values derive from other keys or the
 * host. */
void config_write_changes(const struct config *config, const struct config *fresh,
                          enum config_apply_time counts, struct buffer *names) {
    for (unsigned i = 0; i < CONFIG_KEYS; i++) {
        if (key_specs[i].counts == counts && (config->is_set[i] || fresh->is_set[i]) &&
            !is_same(&key_specs[i], config, fresh)) {
            buffer_printf(names, "%s%s", names->size > 0 ? "," : "", key_specs[i].name);
        }
    }
}
