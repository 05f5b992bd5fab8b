/* The routes /projects, /project and /tokens manage projects and their tokens. */
#include <stdio.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/shard_set.h"
#include "node/http/api/api.h"

enum { PAGE_MAX = 200, LIST_COUNT = 1000 /* names per PROJECT LIST */ };

/* --- one project ------------------------------------------------------------------------------ */

/* Converts a PROJECT INFO reply to a JSON object. */
static void put_project(struct buffer *out, struct slice reply) {
    int64_t fields = reply_next(&reply).integer / 2;
    json_open(out, NULL, '{');
    for (; fields > 0; fields--) {
        char name[40];
        struct slice word = reply_next(&reply).text;
        struct reply value = reply_next(&reply);
        slice_to_text(word, name, sizeof name);
        if (value.kind == REPLY_INTEGER) {
            json_put_integer(out, name, value.integer);
        } else if (strcmp(name, "name") == 0) {
            json_put_bytes(out, name, value.text);
        } else if (strcmp(name, "requests_per_second") == 0) {
            json_put_name(out, name);
            buffer_append_slice(out, value.text);
        }
    }
    json_close(out, '}');
}

static void send_info(struct exchange *exchange, struct slice name) {
    const struct identity *who = &exchange->pass.who;
    struct slice own = slice_make(who->project, who->project_size);
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("INFO"), name.size > 0 ? name : own,
                                 slice_of("RATE")};
    link_send(&exchange->link, argv[2].size > 0 ? 4 : 2, argv);
}

static bool respond_with_project(struct exchange *exchange, struct slice name) {
    struct slice reply;
    send_info(exchange, name);
    if (!api_receive(exchange, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    put_project(out, reply);
    buffer_put_u8(out, '\n');
    return true;
}

/* --- all projects ----------------------------------------------------------------------------- */

/* Collects the smallest matching names that follow `after`, from an unordered listing. */
struct search {
    struct slice substring;
    struct slice after;
    uint64_t limit;
    uint64_t found;       /* counts all matches, including those before `after` */
    struct buffer *names; /* up to limit + 1 names in ascending order */
    uint64_t n_names;
    bool is_partial;
    struct shard_set skipped;
};

static bool matches(struct slice name, struct slice substring) {
    for (size_t i = 0; i + substring.size <= name.size; i++) {
        size_t k = 0;
        while (k < substring.size &&
               ascii_lower(name.data[i + k]) == ascii_lower(substring.data[k])) {
            k++;
        }
        if (k == substring.size) {
            return true;
        }
    }
    return false;
}

static void collect_name(struct search *search, struct slice name) {
    if (!matches(name, search->substring)) {
        return;
    }
    search->found++;
    if (slice_compare(name, search->after) <= 0) {
        return;
    }
    uint64_t at = search->n_names;
    while (at > 0 && slice_compare(name, buffer_slice(&search->names[at - 1])) < 0) {
        at--;
    }
    if (at > search->limit) {
        return;
    }
    search->n_names += search->n_names <= search->limit;
    struct buffer last = search->names[search->n_names - 1];
    memmove(&search->names[at + 1], &search->names[at],
            (search->n_names - 1 - at) * sizeof search->names[0]);
    buffer_assign(&last, name);
    search->names[at] = last;
}

static bool scan_projects(struct exchange *exchange, struct search *search) {
    char cursor[24] = "0";
    char count[24];
    snprintf(count, sizeof count, "%d", LIST_COUNT);
    do {
        struct slice reply;
        const struct slice argv[] = {slice_of("PROJECT"), slice_of("LIST"),  slice_of("CURSOR"),
                                     slice_of(cursor),    slice_of("COUNT"), slice_of(count),
                                     slice_of("PARTIAL")};
        if (!api_call(exchange, search->is_partial ? 7 : 6, argv, &reply)) {
            return false;
        }
        (void)reply_next(&reply);
        struct slice next = reply_next(&reply).text;
        slice_to_text(next, cursor, sizeof cursor);
        for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
            collect_name(search, reply_next(&reply).text);
        }
        for (int64_t n = search->is_partial ? reply_next(&reply).integer : 0; n > 0; n--) {
            shard_set_add(&search->skipped, (unsigned)reply_next(&reply).integer);
        }
    } while (strcmp(cursor, "0") != 0);
    return true;
}

/* Limits concurrent searches, so that client commands wait for at most one short listing, however
 * many consoles are open. */
static bool search_projects(struct exchange *exchange, struct search *search) {
    enum { QUEUE_TIMEOUT_MS = 60000 };
    if (!semaphore_acquire(&exchange->http->searches, QUEUE_TIMEOUT_MS)) {
        return api_fail(exchange, 429, "BUSY", "too many concurrent project searches; try again");
    }
    bool ok = scan_projects(exchange, search);
    semaphore_release(&exchange->http->searches);
    return ok;
}

/* Skips projects that were deleted after the search. */
static bool put_found(struct exchange *exchange, const struct search *search) {
    uint64_t n = search->n_names < search->limit ? search->n_names : search->limit;
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_open(out, "projects", '[');
    for (uint64_t i = 0; i < n; i++) {
        send_info(exchange, buffer_slice(&search->names[i]));
    }
    for (uint64_t i = 0; i < n; i++) {
        struct slice reply;
        if (!api_await_reply(exchange, &reply)) {
            return api_fail_link(exchange);
        }
        if (reply.data[0] != '-') {
            put_project(out, reply);
        }
    }
    json_close(out, ']');
    json_put_unsigned(out, "found", search->found);
    if (!shard_set_is_empty(&search->skipped)) {
        json_open(out, "unavailable_shards", '[');
        SHARD_SET_EACH (i, &search->skipped) {
            json_put_unsigned(out, NULL, i);
        }
        json_close(out, ']');
    }
    if (search->n_names > search->limit) {
        json_put_bytes(out, "next", buffer_slice(&search->names[n - 1]));
    } else {
        json_put_null(out, "next");
    }
    json_end_line(out);
    return true;
}

/* A token sees only its own project. */
static bool list_own(struct exchange *exchange) {
    struct slice reply;
    send_info(exchange, slice_make(NULL, 0));
    if (!api_receive(exchange, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_open(out, "projects", '[');
    put_project(out, reply);
    json_close(out, ']');
    json_put_unsigned(out, "found", 1);
    json_put_null(out, "next");
    json_end_line(out);
    return true;
}

static bool list_projects(struct exchange *exchange) {
    struct search search = {.substring = api_param(exchange, "search")->text,
                            .after = api_param(exchange, "after")->text,
                            .limit = api_param(exchange, "limit")->number,
                            .is_partial = api_param(exchange, "partial")->number != 0};
    if (!api_connect(exchange)) {
        return false;
    }
    if (exchange->pass.who.role == ROLE_TOKEN) {
        return list_own(exchange);
    }
    search.limit += search.limit == 0;
    search.names = mem_zalloc(search.limit + 1, sizeof search.names[0]);
    bool ok = search_projects(exchange, &search) && put_found(exchange, &search);
    for (uint64_t i = 0; i <= search.limit; i++) {
        buffer_free(&search.names[i]);
    }
    mem_free(search.names);
    return ok;
}

static bool list_shard(struct exchange *exchange) {
    struct api_number_text shard, limit;
    struct slice reply;
    const struct slice argv[] = {
        slice_of("PROJECT"), slice_of("LIST"),
        slice_of("SHARD"),   api_number(&shard, api_param(exchange, "shard")->number),
        slice_of("COUNT"),   api_number(&limit, api_param(exchange, "limit")->number)};
    if (!api_connect(exchange) || !api_call(exchange, 6, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    (void)reply_next(&reply);
    json_open(out, NULL, '{');
    json_put_bool(out, "more", !slice_equal(reply_next(&reply).text, slice_of("0")));
    json_open(out, "names", '[');
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        json_put_message(out, NULL, reply_next(&reply).text);
    }
    json_close(out, ']');
    json_end_line(out);
    return true;
}

static bool get_project(struct exchange *exchange) {
    return api_connect(exchange) &&
           respond_with_project(exchange, api_param(exchange, "name")->text);
}

/* --- tokens in requests ----------------------------------------------------------------------- */

/* Fills in READWRITE or READONLY and the optional EXPIRES. Returns the number of arguments. */
static unsigned add_token_arguments(const struct exchange *exchange, struct api_number_text *number,
                                    struct slice *argv) {
    const struct api_value *expires = api_param(exchange, "expires_ms");
    argv[0] = api_param(exchange, "access")->text;
    argv[1] = slice_of("EXPIRES");
    argv[2] = api_number(number, expires->number);
    return expires->is_given && !expires->is_null ? 3 : 1;
}

static void put_new_token(struct buffer *out, struct slice text) {
    char id[TOKEN_ID_SIZE + 1];
    token_id_write(id, token_text_id(text));
    json_put_text(out, "id", id);
    json_put_bytes(out, "token", text);
}

/* --- creating and changing projects ----------------------------------------------------------- */

static bool create_project(struct exchange *exchange) {
    const struct api_value *quota = api_param(exchange, "quota_bytes");
    const struct api_value *token = api_param(exchange, "token");
    bool has_token = token->is_given && !token->is_null;
    struct api_number_text number, expires;
    struct slice argv[9] = {slice_of("PROJECT"), slice_of("CREATE"),
                            api_param(exchange, "name")->text};
    struct slice reply;
    unsigned argc = 3;
    if (quota->is_given) {
        argv[argc++] = slice_of("QUOTA");
        argv[argc++] = api_number(&number, quota->number);
    }
    if (has_token) {
        argv[argc++] = slice_of("TOKEN");
        argc += add_token_arguments(exchange, &expires, &argv[argc]);
    }
    if (!api_connect(exchange) || !api_call(exchange, argc, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_bytes(out, "name", argv[2]);
    if (has_token) {
        put_new_token(out, reply_next(&reply).text);
    }
    json_end_line(out);
    return true;
}

static bool patch_project(struct exchange *exchange) {
    struct api_number_text quota;
    struct slice reply;
    struct slice name = api_param(exchange, "name")->text;
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("SET-QUOTA"), name,
                                 api_number(&quota, api_param(exchange, "quota_bytes")->number)};
    return api_connect(exchange) && api_call(exchange, 4, argv, &reply) &&
           respond_with_project(exchange, name);
}

static bool delete_project(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("DELETE"),
                                 api_param(exchange, "name")->text};
    struct slice reply;
    if (!api_connect(exchange) || !api_call(exchange, 3, argv, &reply)) {
        return false;
    }
    return reply_next(&reply).integer > 0 ||
           api_fail(exchange, 404, "NOPROJECT", "there is no such project");
}

/* --- tokens ----------------------------------------------------------------------------------- */

static void put_token(struct buffer *out, struct slice *reply) {
    int64_t fields = reply_next(reply).integer / 2;
    json_open(out, NULL, '{');
    for (; fields > 0; fields--) {
        struct slice name = reply_next(reply).text;
        struct reply value = reply_next(reply);
        bool is_expiry = slice_equal(name, slice_of("expires_ms"));
        if (slice_equal(name, slice_of("id"))) {
            json_put_bytes(out, "id", value.text);
        } else if (slice_equal(name, slice_of("access"))) {
            bool is_reader = slice_equal(value.text, slice_of("READONLY"));
            json_put_text(out, "access", is_reader ? "readonly" : "readwrite");
        } else if (value.integer > 0) {
            json_put_integer(out, is_expiry ? "expires_at_ms" : "created_at_ms", value.integer);
        } else if (is_expiry) {
            json_put_null(out, "expires_at_ms");
        }
    }
    json_close(out, '}');
}

static bool list_tokens(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("TOKEN"), slice_of("LIST"),
                                 api_param(exchange, "project")->text};
    struct slice reply;
    if (!api_connect(exchange) || !api_call(exchange, 4, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_open(out, "tokens", '[');
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        put_token(out, &reply);
    }
    json_close(out, ']');
    json_end_line(out);
    return true;
}

static bool add_token(struct exchange *exchange) {
    struct slice argv[7] = {slice_of("PROJECT"), slice_of("TOKEN"), slice_of("ADD"),
                            api_param(exchange, "project")->text};
    struct api_number_text expires;
    struct slice reply;
    unsigned argc = 4 + add_token_arguments(exchange, &expires, &argv[4]);
    if (!api_connect(exchange) || !api_call(exchange, argc, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_bytes(out, "project", argv[3]);
    put_new_token(out, reply_next(&reply).text);
    json_end_line(out);
    return true;
}

static bool revoke_token(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("TOKEN"), slice_of("REVOKE"),
                                 api_param(exchange, "project")->text,
                                 api_param(exchange, "id")->text};
    struct slice reply;
    if (!api_connect(exchange) || !api_call(exchange, 5, argv, &reply)) {
        return false;
    }
    return reply_next(&reply).integer > 0 ||
           api_fail(exchange, 404, "NOTOKEN", "the project has no such token");
}

/* --- routes ----------------------------------------------------------------------------------- */

#define TOKEN_FIELDS                                                                               \
    API_FIELD("access", CHOICE, "what the token allows", .choices = "readwrite readonly",          \
              .is_required = true),                                                                \
        API_FIELD("expires_ms", NUMBER, "token lifetime; null: until it is revoked",               \
                  .max = INT64_MAX, .may_be_null = true)

static const struct api_field token_fields[] = {TOKEN_FIELDS, {.name = NULL}};

#define QUOTA(...) API_FIELD("quota_bytes", NUMBER, __VA_ARGS__, .max = INT64_MAX)
#define REQUIRED_NAME(parameter)                                                                   \
    API_FIELD(parameter, TEXT, "name of the project", .is_required = true)

static const struct api_field project_response[] = {
    API_ALWAYS("name", API_TEXT),
    API_ALWAYS("keys", API_NUMBER),
    API_ALWAYS("used_bytes", API_NUMBER),
    API_ALWAYS("quota_bytes", API_NUMBER),
    API_ALWAYS("shard", API_NUMBER),
    API_ALWAYS("leader", API_NUMBER),
    API_FIELD("requests_per_second", DECIMAL, NULL),
    API_FIELD("evicting_databases", NUMBER, "bit N is set if database N has an eviction policy"),
    API_FIELD("evictable_bytes", NUMBER,
              "the part of used_bytes in databases with an eviction policy, including keys that "
              "cannot be evicted; 0 while those exceed the quota"),
    API_FIELD("evicted_keys", NUMBER, "keys evicted since the project was created"),
    {.name = NULL}};
static const struct api_field projects_response[] = {
    API_FIELD("projects", LIST, NULL, .members = project_response, .is_required = true),
    API_ALWAYS("found", API_NUMBER),
    API_FIELD("unavailable_shards", NUMBERS,
              "the unavailable shards that were skipped because the request sets `partial`"),
    API_OR_NULL("next", API_TEXT),
    {.name = NULL}};
static const struct api_field shard_response[] = {
    API_FIELD("names", LIST, "project names", .is_required = true),
    API_FIELD("more", FLAG, "whether `limit` cut the list short", .is_required = true),
    {.name = NULL}};
static const struct api_field created_response[] = {API_ALWAYS("name", API_TEXT),
                                                    API_FIELD("id", TEXT, "token ID"),
                                                    API_FIELD("token", TEXT, NULL),
                                                    {.name = NULL}};
static const struct api_field token_response[] = {
    API_ALWAYS("id", API_TEXT),
    API_FIELD("access", CHOICE, NULL, .choices = "readwrite readonly", .is_required = true),
    API_FIELD("created_at_ms", NUMBER, NULL),
    API_OR_NULL("expires_at_ms", API_NUMBER),
    {.name = NULL}};
static const struct api_field tokens_response[] = {
    API_FIELD("tokens", LIST, NULL, .members = token_response, .is_required = true),
    {.name = NULL}};
static const struct api_field added_response[] = {API_ALWAYS("project", API_TEXT),
                                                  API_ALWAYS("id", API_TEXT),
                                                  API_ALWAYS("token", API_TEXT),
                                                  {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/projects", list_projects, API_READER,
     .help = "Lists projects by name; a token sees only its own project",
     .response = projects_response,
     .query = {API_FIELD("search", TEXT, "case-insensitive substring of the name"),
               API_FIELD("after", TEXT, "`next` from the previous page"),
               API_FIELD("limit", NUMBER, "maximum projects per page", .max = PAGE_MAX,
                         .default_value = 100),
               API_FIELD("partial", FLAG, "skip shards that have no leader instead of failing")}},
    {"POST", "/projects", create_project, API_SERVICE,
     .help = "Creates a project; its token is shown only once", .status = 201,
     .response = created_response,
     .members = {API_FIELD("name", TEXT, "project name", .is_required = true, .min = 1),
                 QUOTA("maximum total size of the project's keys and values, in bytes; default: "
                       "default_quota"),
                 API_FIELD("token", OBJECT, "also create a token", .may_be_null = true,
                           .members = token_fields)}},
    {"GET", "/projects/names", list_shard, API_SERVICE,
     .help = "Lists the project names of one shard from any replica, even without a quorum",
     .response = shard_response,
     .query = {API_FIELD("shard", NUMBER, "shard number", .max = LIMIT_SHARDS - 1),
               API_FIELD("limit", NUMBER, "maximum number of names", .min = 1, .max = LIST_COUNT,
                         .default_value = 100)}},
    {"GET", "/project", get_project, API_READER, .is_connection_exempt = true,
     .help = "Returns a project's size, quota and request rate", .response = project_response,
     .query = {API_FIELD("name", TEXT, "project name; optional with a project token")}},
    {"PATCH", "/project", patch_project, API_PLATFORM, .help = "Changes a project's quota",
     .response = project_response, .query = {REQUIRED_NAME("name")},
     .members = {QUOTA("maximum total size of the project's keys and values, in bytes",
                       .is_required = true)}},
    {"DELETE", "/project", delete_project, API_PLATFORM,
     .help = "Deletes a project with all its keys and tokens", .status = 204,
     .query = {REQUIRED_NAME("name")}},
    {"GET", "/tokens", list_tokens, API_PLATFORM,
     .help = "Lists a project's tokens without their secrets", .response = tokens_response,
     .query = {REQUIRED_NAME("project")}},
    {"POST", "/tokens", add_token, API_PLATFORM,
     .help = "Creates a token, which is shown only once", .status = 201, .response = added_response,
     .query = {REQUIRED_NAME("project")}, .members = {TOKEN_FIELDS}},
    {"DELETE", "/tokens", revoke_token, API_PLATFORM, .help = "Revokes a token", .status = 204,
     .query = {REQUIRED_NAME("project"),
               API_FIELD("id", TEXT, "token ID from the token list", .is_required = true)}},
};

const struct api_route_table api_projects = API_ROUTE_TABLE(routes);
