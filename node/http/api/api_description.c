/* GET /openapi.json describes the route tables in OpenAPI 3.1, for client generators. */
#include <ctype.h>
#include <stdio.h>

#include "base/json.h"
#include "node/http/api/api.h"
#include "node/process/release.h"

/* --- values ----------------------------------------------------------------------------------- */

static void put_type(struct buffer *out, const struct api_field *field) {
    static const char *const types[] = {
        [API_TEXT] = "string",    [API_NUMBER] = "integer", [API_CHOICE] = "string",
        [API_FLAG] = "boolean",   [API_CURSOR] = "string",  [API_OBJECT] = "object",
        [API_DECIMAL] = "number", [API_LIST] = "array",     [API_NUMBERS] = "array",
        [API_POINTS] = "array",   [API_ELEMENTS] = "array"};
    if (!field->may_be_null) {
        json_put_text(out, "type", types[field->type]);
        return;
    }
    json_open(out, "type", '[');
    json_put_text(out, NULL, types[field->type]);
    json_put_text(out, NULL, "null");
    json_close(out, ']');
}

static void put_choices(struct buffer *out, const struct api_field *field) {
    const char *choices = field->choices;
    json_open(out, "enum", '[');
    while (*choices != '\0') {
        size_t size = strcspn(choices, " ");
        json_put_bytes(out, NULL, slice_make(choices, size));
        choices += size + (choices[size] == ' ');
    }
    if (field->may_be_null) {
        json_put_null(out, NULL);
    }
    json_close(out, ']');
}

static void put_members(struct buffer *out, const struct api_field *fields);

static void put_schema(struct buffer *out, const char *name, const struct api_field *field) {
    json_open(out, name, '{');
    put_type(out, field);
    if (field->type == API_NUMBER && !field->may_be_negative) {
        json_put_unsigned(out, "minimum", field->min);
    }
    bool is_list = field->type == API_LIST || field->type == API_NUMBERS;
    if (is_list && field->min > 0) {
        json_put_unsigned(out, "minItems", field->min);
    }
    if (field->max > 0) {
        json_put_unsigned(out, is_list ? "maxItems" : "maximum", field->max);
    }
    if (field->default_value > 0) {
        json_put_unsigned(out, "default", field->default_value);
    }
    if (field->choices != NULL) {
        put_choices(out, field);
    }
    if (field->type == API_CURSOR) {
        json_put_text(out, "pattern", "^([0-9a-f]{2})*$");
    }
    if (field->help != NULL) {
        json_put_text(out, "description", field->help);
    }
    if (field->type == API_ELEMENTS) {
        json_put_name(out, "items");
        buffer_put_text(out, "{\"type\":[\"string\",\"object\",\"array\"],"
                             "\"items\":{\"type\":[\"string\",\"object\"]}}");
    }
    if (field->type == API_POINTS) {
        json_open(out, "items", '{');
        json_open(out, "type", '[');
        json_put_text(out, NULL, "number");
        json_put_text(out, NULL, "null");
        json_close(out, ']');
        json_close(out, '}');
    }
    if (is_list) {
        json_open(out, "items", '{');
        json_put_text(out, "type",
                      field->type == API_NUMBERS ? "integer"
                      : field->members != NULL   ? "object"
                                                 : "string");
    }
    if (field->members != NULL) {
        put_members(out, field->members);
    }
    if (is_list) {
        json_close(out, '}');
    }
    json_close(out, '}');
}

static void put_base64(struct buffer *out, const char *name) {
    json_open(out, name, '{');
    json_put_text(out, "type", "string");
    json_put_text(out, "contentEncoding", "base64");
    json_close(out, '}');
}

/* Strings, and lists of strings in a request body, have a NAME_base64 form. */
static bool may_be_bytes(const struct api_field *field) {
    return field->type == API_TEXT ||
           (field->type == API_LIST && field->members == NULL && field->max > 0);
}

static void put_bytes_schema(struct buffer *out, const char *name, const struct api_field *field) {
    if (field->type == API_TEXT) {
        put_base64(out, name);
        return;
    }
    json_open(out, name, '{');
    json_put_text(out, "type", "array");
    json_put_unsigned(out, "maxItems", field->max);
    put_base64(out, "items");
    json_close(out, '}');
}

/* Only keys and values can be binary. Other text never needs the NAME_base64 form. */
static bool has_alternative(const struct api_field *field) {
    static const char *const names[] = {"key", "keys", "prefix", "value"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcmp(field->name, names[i]) == 0) {
            return may_be_bytes(field);
        }
    }
    return false;
}

/* Client generators ignore `required` unless the same schema declares the property. */
static void put_alternative(struct buffer *out, const struct api_field *field, bool is_base64) {
    char name[64];
    snprintf(name, sizeof name, "%s%s", field->name, is_base64 ? "_base64" : "");
    json_open(out, NULL, '{');
    json_put_text(out, "type", "object");
    json_open(out, "properties", '{');
    (is_base64 ? put_bytes_schema : put_schema)(out, name, field);
    json_close(out, '}');
    json_open(out, "required", '[');
    json_put_text(out, NULL, name);
    json_close(out, ']');
    json_close(out, '}');
}

static void put_required(struct buffer *out, const struct api_field *fields) {
    struct buffer choices = {0};
    json_open(out, "required", '[');
    for (const struct api_field *field = fields; field->name != NULL; field++) {
        if (field->is_required && has_alternative(field)) {
            json_open(&choices, NULL, '{');
            json_open(&choices, "anyOf", '[');
            put_alternative(&choices, field, false);
            put_alternative(&choices, field, true);
            json_close(&choices, ']');
            json_close(&choices, '}');
        } else if (field->is_required) {
            json_put_text(out, NULL, field->name);
        }
    }
    json_close(out, ']');
    if (choices.size > 0) {
        json_open(out, "allOf", '[');
        buffer_append_slice(out, buffer_slice(&choices));
        json_close(out, ']');
    }
    buffer_free(&choices);
}

/* Writes an object's properties, including the NAME_base64 forms for data that is not UTF-8. */
static void put_members(struct buffer *out, const struct api_field *fields) {
    const struct api_field *others = NULL;
    char other[64];
    json_open(out, "properties", '{');
    for (const struct api_field *field = fields; field->name != NULL; field++) {
        if (field->name[0] == '\0') {
            others = field;
            continue;
        }
        put_schema(out, field->name, field);
        if (may_be_bytes(field)) {
            snprintf(other, sizeof other, "%s_base64", field->name);
            put_bytes_schema(out, other, field);
        }
    }
    json_close(out, '}');
    if (others != NULL) {
        put_schema(out, "additionalProperties", others);
    }
    put_required(out, fields);
}

/* Opens the schema object for a content type. close_content() ends it. */
static void open_content(struct buffer *out, const char *type) {
    json_open(out, "content", '{');
    json_open(out, type, '{');
    json_open(out, "schema", '{');
}

static void close_content(struct buffer *out) {
    json_close(out, '}');
    json_close(out, '}');
    json_close(out, '}');
}

static void put_json_content(struct buffer *out, const struct api_field *fields, bool is_closed) {
    open_content(out, "application/json");
    json_put_text(out, "type", "object");
    put_members(out, fields);
    if (is_closed) {
        json_put_bool(out, "additionalProperties", false);
    }
    close_content(out);
}

static void put_reference(struct buffer *out, const char *name, const char *location) {
    json_open(out, name, '{');
    json_put_text(out, "$ref", location);
    json_close(out, '}');
}

/* --- routes ----------------------------------------------------------------------------------- */

/* Derives an operation ID such as "get_session" from the method and the path. */
static void put_id(struct buffer *out, const struct api_route *route) {
    char id[64];
    snprintf(id, sizeof id, "%s%s", route->method, route->path);
    for (char *c = id; *c != '\0'; c++) {
        *c = isalnum((unsigned char)*c) ? (char)tolower((unsigned char)*c) : '_';
    }
    json_put_text(out, "operationId", id);
}

static void put_parameter(struct buffer *out, const struct api_field *field, const char *location) {
    json_open(out, NULL, '{');
    json_put_text(out, "name", field->name);
    json_put_text(out, "in", location);
    json_put_bool(out, "required", field->is_required);
    put_schema(out, "schema", field);
    json_close(out, '}');
}

static void put_parameters(struct buffer *out, const struct api_route *route) {
    static const struct api_field csrf_header =
        API_FIELD("X-Invoke-KV", TEXT, "any value; protects against cross-site requests",
                  .is_required = true);
    json_open(out, "parameters", '[');
    static const struct api_field match =
        API_FIELD("If-Match", TEXT,
                  "apply only if the key has one of these versions (* for any); otherwise 412");
    static const struct api_field none_match =
        API_FIELD("If-None-Match", TEXT,
                  "a read returns 304 if the key has this version; a write accepts only *, which "
                  "requires the key not to exist");
    bool is_read = strcmp(route->method, "GET") == 0;
    for (const struct api_field *field = route->query; field->name != NULL; field++) {
        put_parameter(out, field, "query");
    }
    if (route->supports_etags) {
        put_parameter(out, &none_match, "header");
    }
    if (route->supports_etags && !is_read) {
        put_parameter(out, &match, "header");
    }
    if (!is_read) {
        put_parameter(out, &csrf_header, "header");
    }
    json_close(out, ']');
}

static void put_body(struct buffer *out, const struct api_route *route) {
    if (!route->has_raw_body && route->members[0].name == NULL) {
        return;
    }
    json_open(out, "requestBody", '{');
    json_put_bool(out, "required", true);
    if (route->has_raw_body) {
        open_content(out, "application/octet-stream");
        close_content(out);
    } else {
        put_json_content(out, route->members, true);
    }
    json_close(out, '}');
}

static void put_responses(struct buffer *out, const struct api_route *route) {
    char status[16];
    snprintf(status, sizeof status, "%u", route->status > 0 ? route->status : 200);
    json_open(out, "responses", '{');
    json_open(out, status, '{');
    json_put_text(out, "description", route->help);
    if (route->response != NULL) {
        put_json_content(out, route->response, false);
    } else if (route->response_type != NULL) {
        open_content(out, route->response_type);
        close_content(out);
    }
    json_close(out, '}');
    if (route->supports_etags && strcmp(route->method, "GET") == 0) {
        json_open(out, "304", '{');
        json_put_text(out, "description", "The key's version matches If-None-Match");
        json_close(out, '}');
    }
    put_reference(out, "default", "#/components/responses/Error");
    json_close(out, '}');
}

static void put_route(struct buffer *out, const struct api_route *route) {
    char method[8];
    size_t size = 0;
    for (; route->method[size] != '\0'; size++) {
        method[size] = (char)tolower((unsigned char)route->method[size]);
    }
    method[size] = '\0';
    json_open(out, method, '{');
    put_id(out, route);
    json_put_text(out, "summary", route->help);
    json_put_text(out, "x-role", api_role_name(route->role));
    if (route->role == API_ANYBODY) {
        json_open(out, "security", '[');
        json_close(out, ']');
    }
    put_parameters(out, route);
    put_body(out, route);
    put_responses(out, route);
    json_close(out, '}');
}

/* Routes with the same path must be adjacent in their table. */
static void put_paths(struct buffer *out) {
    const struct api_route *route;
    const char *path = "";
    json_open(out, "paths", '{');
    for (size_t i = 0; (route = api_route_at(i)) != NULL; i++) {
        if (strcmp(route->path, path) != 0) {
            if (i > 0) {
                json_close(out, '}');
            }
            path = route->path;
            json_open(out, path, '{');
        }
        put_route(out, route);
    }
    json_close(out, '}');
    json_close(out, '}');
}

/* --- the document ----------------------------------------------------------------------------- */

static void put_scheme(struct buffer *out, const char *name, const char *help) {
    json_open(out, name, '{');
    json_put_text(out, "type", "http");
    json_put_text(out, "scheme", name);
    json_put_text(out, "description", help);
    json_close(out, '}');
}

static void put_components(struct buffer *out) {
    static const struct api_field error_fields[] = {
        API_FIELD("code", TEXT, NULL, .is_required = true),
        API_FIELD("message", TEXT, NULL, .is_required = true),
        {.name = NULL}};
    static const struct api_field row_fields[] = {API_ALWAYS("line", API_NUMBER),
                                                  API_ALWAYS("code", API_TEXT),
                                                  API_ALWAYS("message", API_TEXT),
                                                  {.name = NULL}};
    static const struct api_field error[] = {
        API_FIELD("error", OBJECT, NULL, .is_required = true, .members = error_fields),
        API_FIELD("refused", LIST, "in a dry run, the rows that the import would refuse",
                  .members = row_fields),
        API_FIELD("complete", FLAG, "whether the dry run checked the whole file"),
        {.name = NULL}};
    json_open(out, "components", '{');
    json_open(out, "securitySchemes", '{');
    put_scheme(out, "basic",
               "the user is admin, service or a project name; the password is its secret or token");
    put_scheme(out, "bearer", "a session token from POST /session");
    json_close(out, '}');
    json_open(out, "responses", '{');
    json_open(out, "Error", '{');
    json_put_text(out, "description", "An error; docs/api.md lists the codes");
    put_json_content(out, error, false);
    json_close(out, '}');
    json_close(out, '}');
    json_close(out, '}');
}

static void put_security(struct buffer *out) {
    json_open(out, "security", '[');
    for (unsigned i = 0; i < 2; i++) {
        json_open(out, NULL, '{');
        json_open(out, i == 0 ? "basic" : "bearer", '[');
        json_close(out, ']');
        json_close(out, '}');
    }
    json_close(out, ']');
}

static bool describe(struct exchange *exchange) {
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_text(out, "openapi", "3.1.0");
    json_open(out, "info", '{');
    json_put_text(out, "title", "invoke-kv");
    json_put_text(out, "version", release_name());
    json_close(out, '}');
    json_open(out, "servers", '[');
    json_open(out, NULL, '{');
    char url[CONFIG_URL_SIZE + 8];
    snprintf(url, sizeof url, "%s/api/v1", exchange->http->policy.public_url.path);
    json_put_text(out, "url", url);
    json_close(out, '}');
    json_close(out, ']');
    put_security(out);
    put_paths(out);
    put_components(out);
    json_end_line(out);
    return true;
}

static const struct api_route routes[] = {
    {"GET", "/openapi.json", describe, API_ANYBODY,
     .help = "Returns the OpenAPI 3.1 description of this API",
     .response_type = "application/json"},
};

const struct api_route_table api_description = API_ROUTE_TABLE(routes);
