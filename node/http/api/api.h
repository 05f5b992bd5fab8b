/* Declarations shared by the HTTP API. api.c routes and authenticates requests, and api_params.c
 * validates their parameters. The other files contain handlers, and each ends with its route table.
 * docs/api.md describes the API.
 *
 * Each handler runs commands in its own session and converts the replies to JSON, so the
 * permissions and limits of those commands apply. A function that returns false has already written
 * the error response. */
#pragma once

#include "base/json.h"
#include "node/http/server/http_internal.h"
#include "node/process/audit_log.h"

enum { API_SMALL_BODY = 64 * 1024, API_NAME_SHOWN = 64 };

#define API_HEADERS "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"
#define API_INTERRUPTED                                                                            \
    "the request was interrupted, for example because this node is stopping; the change may or "   \
    "may not have been applied"

/* --- routes --- */

enum api_type {
    API_TEXT,   /* a JSON string, or arbitrary bytes as NAME_base64 */
    API_NUMBER, /* an integer */
    API_CHOICE, /* one of the field's choices */
    API_FLAG,   /* in a query, true unless it is absent, 0, false or no */
    API_CURSOR, /* a page's `next` value: bytes in hexadecimal */
    API_OBJECT,
    API_LIST,     /* objects with .members, or strings, which a body may send as NAME_base64 */
    API_DECIMAL,  /* this type and the following ones occur only in responses */
    API_NUMBERS,  /* an array of integers */
    API_ELEMENTS, /* the elements of a collection; see formats/elements.h */
    API_POINTS    /* an array of decimals, with null for unknown values */
};

/* Describes a query parameter, or a member of a JSON request or response. */
struct api_field {
    const char *name; /* in a response, "" stands for all other members */
    enum api_type type;
    const char *help;
    bool is_required;
    bool may_be_null;
    bool may_be_negative;            /* accepts any 64-bit integer, ignoring `min` and `max` */
    uint64_t min;                    /* the smallest number, list length or required string size */
    uint64_t max;                    /* a number's value or a list's length */
    uint64_t default_value;          /* for an omitted number */
    const char *choices;             /* space-separated; the first is the default */
    const struct api_field *members; /* an object's fields, terminated by a NULL name */
    const char *missing_message;     /* replaces the error "NAME is missing" unless NULL */
};

/* The role that a route needs, which its commands enforce. Each role includes the previous ones. */
enum api_role {
    API_ANYBODY,
    API_READER,
    API_WRITER,
    API_SERVICE,
    API_PLATFORM,
    API_MONITOR,      /* outside that order: any credential, but no token */
    API_AUTHENTICATED /* any credential or token */
};

enum { API_FIELDS_MAX = 10 /* per query or body, including the terminator */ };

typedef bool (*api_handler)(struct exchange *exchange);

/* A request is validated before its handler runs. Unknown fields are refused, because the client
 * expects them to have an effect. */
struct api_route {
    const char *method;
    const char *path; /* relative to /api/v1 */
    api_handler handle;
    enum api_role role;
    const char *help; /* the summary in the OpenAPI description */
    struct api_field query[API_FIELDS_MAX];
    struct api_field members[API_FIELDS_MAX];
    uint64_t body_max;   /* in bytes; 0 means API_SMALL_BODY */
    bool has_raw_body;   /* the body is not JSON, and the handler reads it */
    bool has_secrets;    /* the body is ignored while auth = off, and wiped after use */
    bool supports_etags; /* the route evaluates If-Match and If-None-Match */
    /* The route always runs an operation on a few keys. It uses the login cache, and is exempt from
     * the limit on bulk requests. */
    bool is_data_path;
    /* The route touches no keys, and lets a project at its connection limit see that limit. */
    bool is_connection_exempt;
    unsigned status;                  /* on success; 0 means 200 */
    const struct api_field *response; /* the response's members, or NULL if it is not JSON */
    const char *response_type;        /* the content type otherwise, or NULL for no body */
};

struct api_route_table {
    const struct api_route *routes;
    size_t n;
};
#define API_ROUTE_TABLE(routes)                                                                    \
    { (routes), sizeof(routes) / sizeof(routes)[0] }

/* Returns the route with this index, or NULL after the last one. */
const struct api_route *api_route_at(size_t i);
/* Returns the documented name of the role, such as "reader". */
const char *api_role_name(enum api_role role);

/* Declares a field from its name, type, help text and any further initializers. */
#define API_FIELD(name_, type_, ...)                                                               \
    { .name = (name_), .type = API_##type_, .help = __VA_ARGS__ }
/* These declare members that are present in every response. */
#define API_ALWAYS(name_, type_)                                                                   \
    { .name = (name_), .type = (type_), .is_required = true }
#define API_OR_NULL(name_, type_)                                                                  \
    { .name = (name_), .type = (type_), .is_required = true, .may_be_null = true }

extern const struct api_route_table api_sessions, api_description, api_cluster, api_projects,
    api_usage, api_keys, api_key, api_elements, api_atomic, api_queues, api_changes, api_files,
    api_history, api_prefixes, api_commands, api_backups;

#define API_PROJECT API_FIELD("project", TEXT, "project name; optional with a project token")
#define API_DATABASE API_FIELD("db", NUMBER, "database number", .max = LIMIT_DATABASES - 1)
#define API_IF_VERSION                                                                             \
    API_FIELD("if_version", NUMBER,                                                                \
              "apply only if the key has this version; 0: only if it does not exist",              \
              .max = INT64_MAX)

/* --- request parameters: api_params.c --- */

/* The value that a request supplies for a field of its route. */
struct api_value {
    const struct api_field *field;
    bool is_given;
    bool is_null;
    bool is_base64;    /* each string of the list is base64-encoded */
    uint64_t number;   /* also 1 for a set flag, or the index of a choice */
    struct slice text; /* decoded; empty if omitted */
    struct buffer bytes;
};

/* Parses and validates all fields of the request's route. */
bool api_parse_params(struct exchange *exchange);
void api_free_params(struct exchange *exchange);
/* Returns the value of a field. The route must declare the name. */
const struct api_value *api_param(const struct exchange *exchange, const char *name);
/* Returns the parameter `db`, or 0 if the route has none. */
unsigned api_database(const struct exchange *exchange);

/* Iterates over an array in the request body. */
struct api_list {
    struct exchange *exchange;
    const struct api_value *list;
    struct json_cursor cursor;
    bool is_invalid; /* an element is invalid, and the error response is written */
    struct api_value values[API_FIELDS_MAX];
};
void api_list_begin(struct api_list *list, struct exchange *exchange, const char *name);
/* Advances to the next element. Returns false at the end or if the element is invalid. */
bool api_list_next(struct api_list *list);
/* Returns a member of the current element, or for a NULL name the string element itself. */
const struct api_value *api_list_value(const struct api_list *list, const char *name);
void api_list_end(struct api_list *list);

/* --- errors --- */

/* Writes an error response and returns false. */
bool api_fail(struct exchange *exchange, unsigned status, const char *code, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Like api_fail(), for a RESP error such as "NOPERM ...". */
bool api_fail_reply(struct exchange *exchange, struct slice text);
/* Like api_fail(), after api_await_reply() has failed. */
bool api_fail_link(struct exchange *exchange);
/* Appends a RESP error as the member `error`, for responses with several outcomes. */
void api_put_error(struct buffer *out, struct slice text);

/* Adds the caller's identity and writes the record, for events that no command records. */
void api_audit(const struct exchange *exchange, struct audit_record *record);

/* --- commands --- */

/* Returns the key that signs session tokens, which is derived on demand. */
void api_session_signing_key(struct http *http, uint8_t key[PASS_KEY_SIZE]);

/* Returns true if the request's session has expired or signed out, which also ends its streams. */
bool api_session_has_ended(const struct exchange *exchange);

/* Returns the next reply, which may be an error, as link_receive() does. Writes no response. */
bool api_await_reply(struct exchange *exchange, struct slice *reply);

/* Finds the identity of a login that has only a token with this locator. Call it before the request
 * is charged to a project. */
struct token_locator;
bool api_identify_token(struct exchange *exchange, const struct token_locator *locator);

/* Opens the command session and applies the parameters `project` and `db`. */
bool api_open_project(struct exchange *exchange);
/* Opens the command session without selecting a project. */
bool api_connect(struct exchange *exchange);
bool api_use_project(struct exchange *exchange, struct slice name);
bool api_select(struct exchange *exchange, unsigned database);
/* Verifies the secret before the node accepts a large body. */
bool api_check_login_early(struct exchange *exchange);
/* Call this after the handler. If a cached login has been revoked, it repeats the login, so that
 * the response and the audit log report a wrong secret. */
void api_recheck_login(struct exchange *exchange);
/* Removes the request's login from the cache, so that the next request verifies it. */
void api_forget_login(struct exchange *exchange);
/* Charges the request to its token's project, or to `project` if it has another credential. */
bool api_charge_to_project(struct exchange *exchange, struct slice project);
/* Receives the next complete reply. An error reply fails the request. */
bool api_receive(struct exchange *exchange, struct slice *reply);
/* Storage for a number that is formatted as a command argument. */
struct api_number_text {
    char text[24];
};
struct slice api_number(struct api_number_text *storage, uint64_t number);
/* Sends a command, and receives its reply as api_receive() does. */
bool api_call(struct exchange *exchange, unsigned argc, const struct slice *argv,
              struct slice *reply);
/* Sends EXEC after MULTI and `n` commands, and receives its reply. */
bool api_exec(struct exchange *exchange, unsigned n, struct slice *reply);

/* --- JSON --- */

/* Appends the member `ttl_ms`. A negative TTL means no expiry and becomes null. */
void api_put_ttl(struct buffer *out, int64_t ttl_ms);
/* Appends the member `next`: the cursor of the next page, or null for REPLY_NIL. */
void api_put_next(struct buffer *out, const struct reply *cursor);
/* Starts a successful JSON response and returns its empty body. */
struct buffer *api_json(struct exchange *exchange);

/* The implementation of struct http_api. */
void api_handle_request(struct exchange *exchange);
bool api_may_monitor(struct exchange *exchange);
void api_refuse(struct exchange *exchange, unsigned status, const char *code, const char *message);
