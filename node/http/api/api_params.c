/* Parses a request's query and JSON body, and validates them against the route's fields. */
#include <inttypes.h>
#include <openssl/crypto.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/nearest.h"
#include "base/number.h"
#include "node/http/api/api.h"

static bool is_string_list(const struct api_field *field) {
    return field->type == API_LIST && field->members == NULL;
}

#define refuse(exchange, ...) api_fail((exchange), 400, "ERR", __VA_ARGS__)

/* --- names ------------------------------------------------------------------------------------ */

/* Consumes the next space-separated word. Returns an empty slice at the end. */
static struct slice next_word(const char **words) {
    struct slice word = slice_make(*words, strcspn(*words, " "));
    *words += word.size;
    *words += **words == ' ';
    return word;
}

/* The accepted field names, separated by spaces. For a body they include the NAME_base64 forms. */
struct names {
    char text[512];
};

static struct names names_of(const struct api_field *fields, bool are_members) {
    struct names names = {.text = ""};
    size_t used = 0;
    for (; fields->name != NULL && used < sizeof names.text; fields++) {
        bool may_be_bytes = are_members && (fields->type == API_TEXT ||
                                            fields->type == API_CHOICE || is_string_list(fields));
        used += (size_t)snprintf(names.text + used, sizeof names.text - used, "%s%s%s%s%s",
                                 used > 0 ? " " : "", fields->name, may_be_bytes ? " " : "",
                                 may_be_bytes ? fields->name : "", may_be_bytes ? "_base64" : "");
    }
    ASSERT(used < sizeof names.text);
    return names;
}

static bool contains_name(struct slice name, const struct names *names) {
    const char *rest = names->text;
    struct slice known;
    while ((known = next_word(&rest)).size > 0) {
        if (slice_equal(name, known)) {
            return true;
        }
    }
    return false;
}

/* Refuses an unknown name, with a hint if it is misspelled or in the wrong part of the request. */
static bool check_name(struct exchange *exchange, bool is_member, struct slice name,
                       const struct api_field *fields) {
    for (const struct api_field *field = fields; field->name != NULL; field++) {
        if (slice_equal(name, slice_of(field->name))) {
            return true;
        }
    }
    const struct api_route *route = exchange->route;
    const struct names names = names_of(fields, is_member);
    const struct names others = names_of(is_member ? route->query : route->members, !is_member);
    const char *what = is_member ? "member" : "parameter";
    if (contains_name(name, &names)) {
        return true;
    }
    if (contains_name(name, &others)) {
        return refuse(exchange, "'%.*s' belongs in the %s of this request, not in the %s",
                      (int)name.size, (const char *)name.data, is_member ? "query" : "body",
                      is_member ? "body" : "query");
    }
    struct nearest nearest = {.word = name};
    const char *rest = names.text;
    struct slice known;
    int size = name.size < API_NAME_SHOWN ? (int)name.size : API_NAME_SHOWN;
    while ((known = next_word(&rest)).size > 0) {
        nearest_try(&nearest, known);
    }
    const char *hint = nearest_hint(&nearest);
    if (hint[0] != '\0' || names.text[0] == '\0') {
        return refuse(exchange, "unknown %s '%.*s'%s", what, size, (const char *)name.data,
                      hint[0] != '\0' ? hint : "; this request accepts none");
    }
    return refuse(exchange, "unknown %s '%.*s'; expected one of: %s", what, size,
                  (const char *)name.data, names.text);
}

static bool check_parameters(struct exchange *exchange) {
    struct slice rest = exchange->request->query;
    struct slice name, value;
    bool ok = true;
    while (ok && http_query_next(&rest, &name, &value)) {
        bool is_cache_buster = slice_equal(name, slice_of("_"));
        ok = is_cache_buster || check_name(exchange, false, name, exchange->route->query);
    }
    return ok;
}

/* Reads the next member of a validated JSON object, and decodes its name. */
static bool next_member(struct json_cursor *cursor, struct buffer *name, struct slice *value) {
    struct slice raw;
    name->size = 0;
    fiber_yield_if_due();
    return json_next_member(cursor, &raw, value) && (json_decode_string(raw, name), true);
}

static bool check_members(struct exchange *exchange, struct slice object,
                          const struct api_field *fields) {
    struct json_cursor cursor = json_cursor_make(object, true);
    struct buffer name = {0};
    struct slice value;
    bool ok = true;
    while (ok && next_member(&cursor, &name, &value)) {
        ok = check_name(exchange, true, buffer_slice(&name), fields);
    }
    buffer_free(&name);
    return ok;
}

/* --- values ----------------------------------------------------------------------------------- */

/* A choice is case-insensitive in the body, but not in the query. */
static bool parse_choice(struct exchange *exchange, struct api_value *value, bool is_member) {
    const char *quote = is_member ? "\"" : "";
    const char *rest = value->field->choices;
    char list[256];
    size_t used = 0;
    struct slice word;
    for (uint64_t index = 0; (word = next_word(&rest)).size > 0; index++) {
        char known[32];
        slice_to_text(word, known, sizeof known);
        if (is_member ? slice_equal_nocase(value->text, known) : slice_equal(value->text, word)) {
            value->number = index;
            return true;
        }
        const char *separator = index == 0 ? "" : *rest != '\0' ? ", " : " or ";
        used += (size_t)snprintf(list + used, sizeof list - used, "%s%s%s%s", separator, quote,
                                 known, quote);
        ASSERT(used < sizeof list);
    }
    return refuse(exchange, "%s is %s", value->field->name, list);
}

static bool is_false(struct slice text) {
    return slice_equal_nocase(text, "0") || slice_equal_nocase(text, "false") ||
           slice_equal_nocase(text, "no");
}

static bool parse_cursor(struct exchange *exchange, struct api_value *value) {
    uint8_t *bytes = value->bytes.data;
    bool ok = value->text.size % 2 == 0;
    for (size_t i = 0; i + 1 < value->text.size && ok; i += 2) {
        uint64_t byte;
        ok = number_parse_hex(slice_make(bytes + i, 2), &byte);
        bytes[i / 2] = (uint8_t)byte; /* unused if the digits are invalid */
    }
    value->text.size /= 2;
    return ok || refuse(exchange, "the parameter %s must be the `next` value of the previous page",
                        value->field->name);
}

static bool check_range(const struct api_field *field, bool is_number, int64_t number,
                        uint64_t *to) {
    *to = (uint64_t)number;
    return is_number && (field->may_be_negative || (number >= 0 && (uint64_t)number <= field->max));
}

static bool parse_parameter(struct exchange *exchange, struct api_value *value) {
    const struct api_field *field = value->field;
    struct slice query = exchange->request->query;
    int64_t number = -1;
    value->is_given = http_query_has(query, field->name);
    bool is_decoded = !value->is_given || http_query_get(query, field->name, &value->bytes);
    value->text = buffer_slice(&value->bytes);
    if (field->type == API_NUMBER && value->is_given) {
        bool is_number = is_decoded && number_parse_integer(value->text, &number);
        return check_range(field, is_number, number, &value->number) ||
               refuse(exchange, "the parameter %s is not an integer from 0 to %" PRIu64,
                      field->name, field->max);
    }
    if (!is_decoded) {
        return refuse(exchange, "the parameter %s has an invalid percent escape", field->name);
    }
    if (field->is_required && value->text.size == 0) {
        return refuse(exchange, "the parameter %s is missing or empty", field->name);
    }
    value->number =
        field->type == API_FLAG ? value->is_given && !is_false(value->text) : value->number;
    return (field->type != API_CURSOR || parse_cursor(exchange, value)) &&
           (field->type != API_CHOICE || value->text.size == 0 ||
            parse_choice(exchange, value, false));
}

/* Finds a member's raw value. The last duplicate wins, as in other JSON parsers. */
static bool find_member(struct slice object, const char *name, struct slice *raw) {
    struct json_cursor cursor = json_cursor_make(object, true);
    struct buffer key = {0};
    struct slice value;
    bool found = false;
    while (next_member(&cursor, &key, &value)) {
        if (slice_equal(buffer_slice(&key), slice_of(name))) {
            *raw = value;
            found = true;
        }
    }
    buffer_free(&key);
    return found;
}

/* Reads a string from NAME, or bytes from NAME_base64. */
static bool parse_text(struct exchange *exchange, struct slice object, struct api_value *value) {
    const char *name = value->field->name;
    struct buffer text = {0};
    struct slice raw;
    char other[64];
    value->is_given = true;
    if (find_member(object, name, &raw)) {
        return (raw.data[0] == '"' && json_decode_string(raw, &value->bytes)) ||
               refuse(exchange, "%s is not a string", name);
    }
    snprintf(other, sizeof other, "%s_base64", name);
    value->is_given = find_member(object, other, &raw);
    if (!value->is_given) {
        return true;
    }
    bool ok = raw.data[0] == '"' && json_decode_string(raw, &text) &&
              base64_decode(buffer_slice(&text), &value->bytes);
    buffer_free(&text);
    return ok || refuse(exchange, "%s is not valid base64", other);
}

static bool parse_members(struct exchange *exchange, struct slice object,
                          const struct api_field *fields);

static bool parse_raw(struct exchange *exchange, struct slice raw, struct api_value *value) {
    const struct api_field *field = value->field;
    int64_t number = -1;
    if (field->type == API_OBJECT) {
        return raw.data[0] == '{' ? check_members(exchange, raw, field->members) &&
                                        parse_members(exchange, raw, field->members)
                                  : refuse(exchange, "%s is not an object", field->name);
    }
    bool is_number = number_parse_integer(raw, &number);
    if (!check_range(field, is_number, number, &value->number)) {
        return field->may_be_negative ? refuse(exchange, "%s is not a 64-bit integer", field->name)
                                      : refuse(exchange, "%s is not an integer from 0 to %" PRIu64,
                                               field->name, field->max);
    }
    return value->number >= field->min ||
           refuse(exchange, "%s must be at least %" PRIu64, field->name, field->min);
}

/* Checks only the array's length. api_list_next() validates each element. */
static bool parse_list(struct exchange *exchange, struct slice object, struct api_value *value) {
    const struct api_field *field = value->field;
    char other[64];
    struct slice element;
    uint64_t n = 0;
    value->is_given = find_member(object, field->name, &value->text);
    if (!value->is_given && is_string_list(field)) {
        snprintf(other, sizeof other, "%s_base64", field->name);
        value->is_base64 = value->is_given = find_member(object, other, &value->text);
    }
    if (!value->is_given) {
        return !field->is_required || refuse(exchange, "%s is missing", field->name);
    }
    if (value->text.data[0] != '[') {
        return refuse(exchange, "%s is not an array", field->name);
    }
    struct json_cursor cursor = json_cursor_make(value->text, true);
    while (json_next_element(&cursor, &element)) {
        n++;
    }
    return (n >= field->min && n <= field->max) ||
           refuse(exchange, "%s must have %" PRIu64 " to %" PRIu64 " elements, not %" PRIu64,
                  field->name, field->min, field->max, n);
}

static bool parse_member(struct exchange *exchange, struct slice object, struct api_value *value) {
    const struct api_field *field = value->field;
    bool is_text = field->type == API_TEXT || field->type == API_CHOICE;
    struct slice raw;
    if (field->may_be_null && find_member(object, field->name, &raw) &&
        slice_equal(raw, slice_of("null"))) {
        value->is_given = value->is_null = true;
        return true;
    }
    if (field->type == API_LIST) {
        return parse_list(exchange, object, value);
    }
    if (is_text) {
        if (!parse_text(exchange, object, value)) {
            return false;
        }
        value->text = buffer_slice(&value->bytes);
    } else {
        value->is_given = find_member(object, field->name, &raw);
        if (value->is_given && !parse_raw(exchange, raw, value)) {
            return false;
        }
    }
    if (field->type == API_CHOICE && (value->is_given || field->is_required)) {
        return parse_choice(exchange, value, true);
    }
    bool is_present = value->is_given && (!is_text || value->text.size >= field->min);
    return !field->is_required || is_present ||
           (field->missing_message != NULL ? refuse(exchange, "%s", field->missing_message)
                                           : refuse(exchange, "%s is missing", field->name));
}

/* --- the fields of a route -------------------------------------------------------------------- */

static struct api_value *find_value(const struct exchange *exchange, const char *name) {
    for (unsigned i = 0; i < exchange->n_params; i++) {
        if (strcmp(exchange->params[i].field->name, name) == 0) {
            return &exchange->params[i];
        }
    }
    return NULL;
}

const struct api_value *api_param(const struct exchange *exchange, const char *name) {
    const struct api_value *value = find_value(exchange, name);
    ASSERT(value != NULL);
    return value;
}

unsigned api_database(const struct exchange *exchange) {
    const struct api_value *value = find_value(exchange, "db");
    return value != NULL ? (unsigned)value->number : 0;
}

static void add_values(struct exchange *exchange, const struct api_field *fields) {
    for (; fields->name != NULL; fields++) {
        ASSERT(exchange->n_params < 2 * API_FIELDS_MAX);
        exchange->params[exchange->n_params++] =
            (struct api_value){.field = fields, .number = fields->default_value};
        if (fields->type == API_OBJECT) {
            add_values(exchange, fields->members);
        }
    }
}

static bool parse_members(struct exchange *exchange, struct slice object,
                          const struct api_field *fields) {
    bool ok = true;
    for (; fields->name != NULL && ok; fields++) {
        ok = parse_member(exchange, object, find_value(exchange, fields->name));
    }
    return ok;
}

static bool parse_query(struct exchange *exchange, const struct api_field *fields) {
    bool ok = true;
    for (; fields->name != NULL && ok; fields++) {
        ok = parse_parameter(exchange, find_value(exchange, fields->name));
    }
    return ok;
}

/* --- lists ------------------------------------------------------------------------------------ */

void api_list_begin(struct api_list *list, struct exchange *exchange, const char *name) {
    *list = (struct api_list){.exchange = exchange, .list = api_param(exchange, name)};
    list->cursor = json_cursor_make(list->list->text, true);
}

static void reset_element(struct api_list *list) {
    for (unsigned i = 0; i < API_FIELDS_MAX; i++) {
        list->values[i].bytes.size = 0;
        list->values[i] = (struct api_value){.bytes = list->values[i].bytes};
    }
}

static bool parse_text_element(struct api_list *list, struct slice raw) {
    struct api_value *value = &list->values[0];
    struct buffer text = {0};
    bool ok = raw.data[0] == '"' && json_decode_string(raw, &text);
    if (ok && list->list->is_base64) {
        ok = base64_decode(buffer_slice(&text), &value->bytes);
    } else {
        buffer_append_slice(&value->bytes, buffer_slice(&text));
    }
    buffer_free(&text);
    value->text = buffer_slice(&value->bytes);
    return ok || refuse(list->exchange, "expected a valid %s",
                        list->list->is_base64 ? "base64 string" : "string");
}

static bool parse_object_element(struct api_list *list, struct slice raw) {
    const struct api_field *fields = list->list->field->members;
    bool ok = raw.data[0] == '{' ? check_members(list->exchange, raw, fields)
                                 : refuse(list->exchange, "expected a JSON object");
    for (unsigned i = 0; ok && fields[i].name != NULL; i++) {
        list->values[i].field = &fields[i];
        list->values[i].number = fields[i].default_value;
        ok = parse_member(list->exchange, raw, &list->values[i]);
    }
    return ok;
}

bool api_list_next(struct api_list *list) {
    struct slice raw;
    if (!list->list->is_given || !json_next_element(&list->cursor, &raw)) {
        return false;
    }
    list->exchange->element++;
    reset_element(list);
    list->is_invalid = list->list->field->members != NULL ? !parse_object_element(list, raw)
                                                          : !parse_text_element(list, raw);
    return !list->is_invalid;
}

const struct api_value *api_list_value(const struct api_list *list, const char *name) {
    const struct api_value *value = list->values;
    while (name != NULL && strcmp(value->field->name, name) != 0) {
        value++;
        ASSERT(value < list->values + API_FIELDS_MAX && value->field != NULL);
    }
    return value;
}

void api_list_end(struct api_list *list) {
    list->exchange->element = 0;
    for (unsigned i = 0; i < API_FIELDS_MAX; i++) {
        buffer_free(&list->values[i].bytes);
    }
}

/* Some clients send {} to routes without a body. Any member is refused, because the client would
 * expect it to have an effect. */
static bool check_unused_body(struct exchange *exchange) {
    return !http_request_has_body(exchange->request) ||
           (http_take_body(exchange, API_SMALL_BODY) &&
            (!json_is_value(exchange->body) ||
             check_members(exchange, exchange->body, exchange->route->members)));
}

static bool parse_object(struct exchange *exchange) {
    const struct api_route *route = exchange->route;
    if (!http_take_body(exchange, route->body_max > 0 ? route->body_max : API_SMALL_BODY)) {
        return false;
    }
    struct json_cursor cursor = json_cursor_make(exchange->body, true);
    json_skip_space(&cursor);
    return ((json_peek(&cursor) == '{' && json_is_value(exchange->body)) ||
            refuse(exchange, "the body is not a JSON object")) &&
           check_members(exchange, exchange->body, route->members) &&
           parse_members(exchange, exchange->body, route->members);
}

/* curl -F and HTML forms wrap a file in a multipart envelope, which the user does not mean to
 * store. */
static bool is_form(struct slice type) {
    static const char form[] = "multipart/";
    return type.size >= sizeof form - 1 &&
           slice_equal_nocase(slice_make(type.data, sizeof form - 1), form);
}

/* A route must refuse a conditional write if it cannot evaluate the condition. */
static bool has_condition(const struct http_request *request) {
    bool is_read = http_request_is(request, "GET") || http_request_is(request, "HEAD");
    return !is_read && (request->if_match.size > 0 || request->if_none_match.size > 0);
}

bool api_parse_params(struct exchange *exchange) {
    const struct api_route *route = exchange->route;
    add_values(exchange, route->query);
    add_values(exchange, route->members);
    if (has_condition(exchange->request) && !route->supports_etags) {
        return refuse(exchange,
                      "If-Match and If-None-Match are supported only for changes to a single key");
    }
    if (is_form(exchange->request->content_type)) {
        return refuse(exchange, "the body is a form (curl -F), which is not supported; send the "
                                "raw contents, as with curl --data-binary @FILE");
    }
    if (!check_parameters(exchange)) {
        return false;
    }
    bool expects_no_body = !route->has_raw_body && route->members[0].name == NULL;
    bool has_object = !route->has_raw_body && !expects_no_body &&
                      (!route->has_secrets || exchange->http->policy.has_auth);
    return (!expects_no_body || check_unused_body(exchange)) &&
           parse_query(exchange, route->query) && (!has_object || parse_object(exchange));
}

static void wipe(struct slice bytes) {
    if (bytes.size > 0) {
        OPENSSL_cleanse((void *)(uintptr_t)bytes.data, bytes.size);
    }
}

void api_free_params(struct exchange *exchange) {
    bool has_secrets = exchange->route != NULL && exchange->route->has_secrets;
    if (has_secrets && exchange->has_body) {
        wipe(exchange->body);
    }
    for (unsigned i = 0; i < exchange->n_params; i++) {
        struct buffer *bytes = &exchange->params[i].bytes;
        if (has_secrets) {
            wipe(buffer_slice(bytes));
        }
        buffer_free(bytes);
    }
    exchange->n_params = 0;
}
