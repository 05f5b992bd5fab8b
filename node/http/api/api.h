/* What the files of the API share: api.c (who may ask what, errors), api_asked.c (what a request
 * says), and those that answer, each with a table of its routes at the end. docs/api.md is the
 * manual.
 *
 * Each handler gives commands to a session of its own and writes what that answers as JSON, so that
 * rights and limits are those of the commands. A handler that returns false has failed: the reply
 * says why. */
#pragma once

#include "base/json.h"
#include "node/http/server/http_internal.h"
#include "node/process/audit_log.h"

enum { API_SMALL_BODY = 64 * 1024, API_NAME_SHOWN = 64 };

#define API_HEADERS "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"
#define API_INTERRUPTED                                                                            \
    "the request was interrupted, for example because this node is stopping; "                     \
    "the change may or may not have been applied"

/* --- routes --- */

enum api_type {
    API_TEXT,   /* in JSON a string, or as NAME_base64 any bytes */
    API_NUMBER, /* whole */
    API_CHOICE, /* a word */
    API_FLAG,   /* in the query, and there is neither 0 nor false nor no */
    API_PLACE,  /* what `next` of a page said: bytes as hexadecimal digits */
    API_OBJECT,
    API_LIST,    /* of objects with .members, or of texts; in the body also as NAME_base64 */
    API_DECIMAL, /* in answers alone, as what follows */
    API_NUMBERS, /* a list of them */
    API_POINTS   /* the same, with fractions, and null where nothing is known */
};

/* A parameter of the query, or a member of the object in the body or in the answer. */
struct api_field {
    const char *name; /* of an answer's member also "": all others */
    enum api_type type;
    const char *help;
    bool is_needed;
    bool may_be_null;
    bool may_be_negative;            /* a number of 64 bits: `least` and `most` say nothing then */
    uint64_t least;                  /* of a number; of a text that is needed: bytes */
    uint64_t most;                   /* of a number; of a list in the body: elements */
    uint64_t initial;                /* number when it is left out */
    const char *choices;             /* with blanks between them; left out: the first */
    const struct api_field *members; /* of an object; one without a name ends them */
    const char *missing;             /* what to say then, NULL: that NAME is missing */
};

/* Who may ask; the commands behind a route see to it. Each may what those before it may. */
enum api_role {
    API_ANYBODY,
    API_READER,
    API_WRITER,
    API_SERVICE,
    API_PLATFORM,
    API_MONITOR,      /* outside that order: every credential, but no token */
    API_AUTHENTICATED /* every credential and token */
};

enum { API_FIELDS = 10 /* of a route's query or body, with one without a name at their end */ };

typedef bool (*api_handler)(struct exchange *exchange);

/* A request is checked before its handler is called. What it names beyond these fields is refused:
 * who sends it counts on its effect. */
struct api_route {
    const char *method;
    const char *path; /* behind /api/v1 */
    api_handler handle;
    enum api_role role;
    const char *help; /* what it tells or changes */
    struct api_field query[API_FIELDS];
    struct api_field members[API_FIELDS];
    uint64_t body_max;  /* bytes of JSON, 0: API_SMALL_BODY */
    bool takes_bytes;   /* the body is no JSON: the handler receives it */
    bool takes_secrets; /* the body is not looked at while auth = off, and wiped afterwards */
    bool knows_tags;    /* If-Match or If-None-Match say something here */
    /* The route always runs an operation on a few keys. It uses the login cache, and is exempt from
     * the limit on bulk requests. */
    bool is_data_path;
    unsigned status;                /* of a good answer, 0: 200 */
    const struct api_field *answer; /* members of its JSON; NULL: it is none */
    const char *answer_type;        /* then; NULL: it is empty */
};

struct api_theme {
    const struct api_route *routes;
    size_t n;
};
#define API_THEME(routes)                                                                          \
    { (routes), sizeof(routes) / sizeof(routes)[0] }

/* The i-th of all routes, NULL: there are no more. */
const struct api_route *api_route_at(size_t i);
/* "reader" and so on. */
const char *api_role_name(enum api_role role);

/* A field: name, type, help, and what else there is to say of it. */
#define API_FIELD(name_, type_, ...)                                                               \
    { .name = (name_), .type = API_##type_, .help = __VA_ARGS__ }
/* Members that each answer has. */
#define API_ALWAYS(name_, type_)                                                                   \
    { .name = (name_), .type = (type_), .is_needed = true }
#define API_OR_NULL(name_, type_)                                                                  \
    { .name = (name_), .type = (type_), .is_needed = true, .may_be_null = true }

extern const struct api_theme api_sessions, api_description, api_cluster, api_projects, api_keys,
    api_key, api_atomic, api_changes, api_files, api_history;

#define API_PROJECT API_FIELD("project", TEXT, "project name; optional with a project token")
#define API_IF_VERSION                                                                             \
    API_FIELD("if_version", NUMBER,                                                                \
              "apply only if the key has this version; 0: only if it does not exist",              \
              .most = INT64_MAX)

/* --- what is asked: api_asked.c --- */

/* What a request says for a field of its route. */
struct api_value {
    const struct api_field *field;
    bool is_given;
    bool is_null;
    bool is_base64;    /* of a list of texts: each of them */
    uint64_t number;   /* also 1 of a flag, and a word's place among the choices */
    struct slice text; /* decoded; empty: left out */
    struct buffer bytes;
};

/* Reads all that the route knows. */
bool api_take_asked(struct exchange *exchange);
void api_forget_asked(struct exchange *exchange);
/* The value of a field of the route; a name that it does not have is a mistake of the handler. */
const struct api_value *api_asked(const struct exchange *exchange, const char *name);

/* The elements of a list in the body. */
struct api_list {
    struct exchange *exchange;
    const struct api_value *list;
    struct json_cursor cursor;
    bool is_bad; /* an element is, and the reply says which, and why */
    struct api_value values[API_FIELDS];
};
void api_list_begin(struct api_list *list, struct exchange *exchange, const char *name);
/* The next one; false at the end, or when it is bad. */
bool api_list_next(struct api_list *list);
/* A member of the present element; NULL: the element itself, which is a text. */
const struct api_value *api_list_value(const struct api_list *list, const char *name);
void api_list_end(struct api_list *list);

/* --- errors --- */

/* Always false. */
bool api_fail(struct exchange *exchange, unsigned status, const char *code, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* The same with an error in RESP, "NOPERM ...". */
bool api_fail_reply(struct exchange *exchange, struct slice text);
/* The same after link_receive() has failed. */
bool api_fail_link(struct exchange *exchange);
/* One of several outcomes, as the member `error`. */
void api_put_error(struct buffer *out, struct slice text);

/* Adds the caller's identity and writes the record, for events that no command records. */
void api_audit(const struct exchange *exchange, struct audit_record *record);

/* --- commands --- */

/* The key that signs sessions; made when it is first needed. */
void api_pass_key(struct http *http, uint8_t key[PASS_KEY_SIZE]);

/* Whether the pass that was shown has ended since: then streams end as well. */
bool api_is_over(const struct exchange *exchange);

/* Opens the session, in the project that `project` names. */
bool api_enter(struct exchange *exchange);
/* The session without a project. */
bool api_connect(struct exchange *exchange);
bool api_use_project(struct exchange *exchange, struct slice name);
/* Verifies the secret before the node accepts a large body. */
bool api_check_login_early(struct exchange *exchange);
/* Call this after the handler. If a cached login has been revoked, it repeats the login, so that
 * the response and the audit log report a wrong secret. */
void api_recheck_login(struct exchange *exchange);
/* Removes the request's login from the cache, so that the next request verifies it. */
void api_forget_login(struct exchange *exchange);
/* Charges the request to its token's project, or to `project` if it has another credential. */
bool api_join_share(struct exchange *exchange, struct slice project);
/* Takes the next reply, whole. False, with the reply written: it is an error. */
bool api_take(struct exchange *exchange, struct slice *reply);
/* A number as a word of a command. */
struct api_word {
    char text[24];
};
struct slice api_number(struct api_word *word, uint64_t number);
/* A command and its reply. */
bool api_ask(struct exchange *exchange, unsigned argc, const struct slice *argv,
             struct slice *reply);
/* Ends the transaction that MULTI and `n` commands have begun; *reply is what EXEC answers. */
bool api_exec(struct exchange *exchange, unsigned n, struct slice *reply);

/* --- JSON --- */

/* Milliseconds that a key has left; negative: it stays. */
void api_put_time_left(struct buffer *out, int64_t left_ms);
/* Of a page: where the next one begins, or null; REPLY_NIL: this was the last one. */
void api_put_next(struct buffer *out, const struct reply *place);
/* Where the answer is written, as JSON. */
struct buffer *api_json(struct exchange *exchange);

/* The implementation of struct http_api. */
void api_answer(struct exchange *exchange);
bool api_may_monitor(struct exchange *exchange);
void api_refuse(struct exchange *exchange, unsigned status, const char *code, const char *words);
