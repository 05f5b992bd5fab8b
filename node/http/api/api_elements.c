/* The route /elements pages through a collection and changes single elements. */
#include "formats/transfer/page.h"
#include "node/http/api/keys.h"
#include "node/http/api/session_runner.h"

/* Returns whether the reply will end with ranks. */
static bool request_page(struct exchange *exchange, struct runner *runner) {
    uint64_t limit = api_param(exchange, "limit")->number;
    struct slice text = api_param(exchange, "contains")->text;
    bool is_reverse = api_param(exchange, "reverse")->number != 0;
    struct api_number_text count = {0};
    const struct slice argv[] = {slice_of("ELEMENTS"), api_param(exchange, "key")->text,
                                 slice_of("FROM"),     api_param(exchange, "after")->text,
                                 slice_of("COUNT"),    api_number(&count, limit > 0 ? limit : 1),
                                 slice_of("CONTAINS"), text,
                                 slice_of("REVERSE")};
    runner->add(runner, is_reverse ? 9 : 8, argv);
    return is_reverse || text.size > 0;
}

static void put_ranks(struct buffer *out, struct runner *runner) {
    json_open(out, "ranks", '[');
    for (int64_t n = runner->next(runner).integer; n > 0; n--) {
        json_put_integer(out, NULL, runner->next(runner).integer);
    }
    json_close(out, ']');
}

/* `ranks` has the rest of the reply, or is NULL. */
static void put_page(struct buffer *out, const struct element_page *page, struct runner *ranks) {
    struct reply next = {.kind = page->next.size > 0 ? REPLY_BULK : REPLY_NIL,
                         .text = buffer_slice(&page->next)};
    json_open(out, NULL, '{');
    json_put_text(out, "type", element_page_type(page)->name);
    json_put_integer(out, "length", page->length);
    json_put_integer(out, "version", page->version);
    api_put_ttl(out, page->ttl_ms);
    elements_put_json(out, element_page_type(page), buffer_slice(&page->elements));
    if (ranks != NULL) {
        put_ranks(out, ranks);
    }
    api_put_next(out, &next);
    json_end_line(out);
}

static bool list_elements(struct exchange *exchange) {
    struct session_runner runner = session_runner_make(exchange);
    struct element_page page = {0};
    if (!api_open_project(exchange)) {
        return false;
    }
    bool has_ranks = request_page(exchange, &runner.base);
    if (runner.base.exec(&runner.base) != 0) {
        return false;
    }
    struct slice error = element_page_receive(&runner.base, &page);
    bool ok = error.size > 0 ? api_fail_reply(exchange, error)
                             : page.version > 0 || key_refuse_missing(exchange);
    if (ok) {
        put_page(api_json(exchange), &page, has_ranks ? &runner.base : NULL);
    }
    element_page_free(&page);
    return ok;
}

/* --- changing an element ---------------------------------------------------------------------- */

#define EDIT_TYPES "hash list set zset stream"
#define EDIT_ACTIONS "set add remove"
enum action { ACTION_SET, ACTION_ADD, ACTION_REMOVE, ACTIONS };
enum { EDIT_WORDS = 5 };

/* The command for each type and action. Lowercase words stand for fields of the request. */
static const char *const edits[][ACTIONS] = {
    {"HSET key member value", "HSETNX key member value", "HDEL key member"},
    {"LSET key member value", "RPUSH key value", "LREMAT key member"},
    {"SADD key member", "SADD key member", "SREM key member"},
    {"ZADD key value member", "ZADD key NX value member", "ZREM key member"},
    {NULL, NULL, "XDEL key member"}};

static bool check_field(struct exchange *exchange, const char *edit, const char *name) {
    bool is_needed = strstr(edit, name) != NULL;
    return api_param(exchange, name)->is_given == is_needed ||
           api_fail(exchange, 400, "ERR", "%s %s for this type and action", name,
                    is_needed ? "is required" : "is not allowed");
}

static void send_edit(struct exchange *exchange, const char *edit) {
    struct slice argv[EDIT_WORDS];
    unsigned argc = 0;
    for (struct slice rest = slice_of(edit); rest.size > 0; argc++) {
        char word[16];
        argv[argc] = slice_cut(&rest, ' ');
        slice_to_text(argv[argc], word, sizeof word);
        argv[argc] = word[0] >= 'a' ? api_param(exchange, word)->text : argv[argc];
    }
    link_send(&exchange->link, argc, argv);
}

static bool check_outcome(struct exchange *exchange, uint64_t action, struct slice reply) {
    if (reply_next(&reply).kind == REPLY_NIL) {
        return key_refuse_changed(
            exchange, &(struct key_change){.has_version = true,
                                           .version = api_param(exchange, "if_version")->number});
    }
    struct reply result = reply_next(&reply);
    if (result.kind == REPLY_ERROR) {
        return api_fail_reply(exchange, result.text);
    }
    if (action == ACTION_SET || result.integer > 0) {
        return true;
    }
    return action == ACTION_ADD ? api_fail(exchange, 409, "EXISTS", "the member already exists")
                                : api_fail(exchange, 404, "NOKEY", "there is no such member");
}

static bool change_element(struct exchange *exchange) {
    uint64_t action = api_param(exchange, "action")->number;
    const char *edit = edits[api_param(exchange, "type")->number][action];
    const struct api_value *version = api_param(exchange, "if_version");
    if (edit == NULL) {
        return api_fail(exchange, 400, "ERR", "the entries of a stream can only be removed");
    }
    if (!check_field(exchange, edit, "member") || !check_field(exchange, edit, "value") ||
        !api_open_project(exchange)) {
        return false;
    }
    struct api_number_text number;
    const struct slice watch[] = {slice_of("WATCHVER"), api_param(exchange, "key")->text,
                                  api_number(&number, version->number)};
    struct slice reply;
    link_send_strings(&exchange->link, "MULTI");
    if (version->is_given) {
        link_send(&exchange->link, 3, watch);
    }
    send_edit(exchange, edit);
    return api_exec(exchange, 1 + version->is_given, &reply) &&
           check_outcome(exchange, action, reply);
}

/* --- routes ----------------------------------------------------------------------------------- */

static const struct api_field page_response[] = {
    API_ALWAYS("type", API_TEXT),
    API_ALWAYS("length", API_NUMBER),
    API_ALWAYS("version", API_NUMBER),
    API_OR_NULL("ttl_ms", API_NUMBER),
    API_FIELD("elements", ELEMENTS, "in the form that exports use", .is_required = true),
    API_FIELD("ranks", NUMBERS, "with `contains` or `reverse`: the index of each element"),
    API_OR_NULL("next", API_CURSOR),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/elements", list_elements, API_READER,
     .help = "Returns a key's type and a page of its elements", .response = page_response,
     .query = {API_PROJECT, KEYS_KEY, API_FIELD("after", CURSOR, "`next` from the previous page"),
               API_FIELD("limit", NUMBER, "maximum elements per page", .max = 1000,
                         .default_value = 100),
               API_DATABASE,
               API_FIELD("contains", TEXT, "return only the elements that contain this text"),
               API_FIELD("reverse", FLAG, "start at the last element")}},
    {"PATCH", "/elements", change_element, API_WRITER,
     .help = "Sets, adds or removes one element of a collection", .status = 204,
     .query = {API_PROJECT, KEYS_KEY, API_DATABASE},
     .members = {API_FIELD("type", CHOICE, "the key's type", .choices = EDIT_TYPES,
                           .is_required = true),
                 API_FIELD("action", CHOICE, "add appends to a list, and never overwrites a member",
                           .choices = EDIT_ACTIONS),
                 API_FIELD("member", TEXT, "a field, a member, a list index or a stream ID"),
                 API_FIELD("value", TEXT, "a field's value, a list element or a score"),
                 API_IF_VERSION},
     .body_max = KEYS_BODY_MAX},
};

const struct api_route_table api_elements = API_ROUTE_TABLE(routes);
