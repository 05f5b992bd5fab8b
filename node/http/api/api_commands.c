/* Routes for Redis commands: /command runs one, /commands describes them, and /addresses tells
 * Redis clients where to connect. */
#include "node/http/api/api.h"
#include "node/http/api/rest.h"
#include "node/http/api/rest_codec.h"

static bool list_commands(struct exchange *exchange) {
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_open(out, "commands", '[');
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        const struct verb *verb = &verb_table()[i];
        json_open(out, NULL, '{');
        json_put_text(out, "name", verb->name);
        json_put_text(out, "syntax", verb->syntax);
        json_put_text(out, "summary", verb->summary);
        json_put_bool(out, "needs_connection", !rest_is_available(verb, REST_COMMAND));
        json_close(out, '}');
    }
    json_close(out, ']');
    json_end_line(out);
    return true;
}

static bool list_addresses(struct exchange *exchange) {
    struct http *http = exchange->http;
    if (!api_connect(exchange)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    pthread_mutex_lock(&http->mutex);
    json_put_bool(out, "tls", http->policy.tls != NULL);
    json_open(out, "nodes", '[');
    for (unsigned i = 0; i < http->policy.n_nodes; i++) {
        const struct policy_node *node = &http->policy.nodes[i];
        if (!node->is_leaving) {
            json_open(out, NULL, '{');
            json_put_text(out, "host", node->client);
            json_put_unsigned(out, "port", node->client_port);
            json_close(out, '}');
        }
    }
    pthread_mutex_unlock(&http->mutex);
    json_close(out, ']');
    json_end_line(out);
    return true;
}

static const struct api_field command_fields[] = {
    API_FIELD("name", TEXT, "lowercase; a subcommand is container|name", .is_required = true),
    API_ALWAYS("syntax", API_TEXT),
    API_ALWAYS("summary", API_TEXT),
    API_FIELD("needs_connection", FLAG, "POST /command refuses the command", .is_required = true),
    {.name = NULL}};

static const struct api_field commands_response[] = {
    API_FIELD("commands", LIST, NULL, .members = command_fields, .is_required = true),
    {.name = NULL}};

static const struct api_field address_fields[] = {
    API_ALWAYS("host", API_TEXT), API_ALWAYS("port", API_NUMBER), {.name = NULL}};

static const struct api_field addresses_response[] = {
    API_FIELD("tls", FLAG, "this node accepts TLS", .is_required = true),
    API_FIELD("nodes", LIST, NULL, .members = address_fields, .is_required = true),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"POST", "/command", rest_run_api_command, API_READER,
     .help = "Runs the command in the body, a JSON array, and returns its reply or error in RESP2",
     .query = {API_PROJECT, API_DATABASE}, .has_raw_body = true,
     .response_type = "application/octet-stream"},
    {"GET", "/commands", list_commands, API_ANYBODY, .help = "Lists all commands with their syntax",
     .response = commands_response},
    {"GET", "/addresses", list_addresses, API_AUTHENTICATED,
     .help = "Lists the nodes' addresses for Redis clients", .response = addresses_response},
};

const struct api_route_table api_commands = API_ROUTE_TABLE(routes);
