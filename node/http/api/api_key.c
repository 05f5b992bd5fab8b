/* The routes /key and /value read and change one key. */
#include <inttypes.h>

#include "node/http/api/keys.h"
#include "node/http/api/tags.h"

bool key_refuse_missing(struct exchange *exchange) {
    return api_fail(exchange, 404, "NOKEY", "there is no such key");
}

bool key_refuse_changed(struct exchange *exchange, const struct key_change *change) {
    return api_fail(exchange, change->has_tags ? 412 : 409, "CHANGED",
                    change->must_exist ? "there is no such key"
                    : change->has_version && change->version == 0
                        ? "the key already exists"
                        : "another client changed the key: read it again");
}

/* --- reading ---------------------------------------------------------------------------------- */

struct key_read key_parse_entry(struct slice *reply) {
    enum { KEY, SIZE, TTL, VERSION, VALUE, TYPE, LENGTH, FIELDS };
    struct reply fields[FIELDS] = {{0}};
    int64_t n = reply_next(reply).integer;
    for (int64_t i = 0; i < n && i < FIELDS; i++) {
        fields[i] = reply_next(reply);
    }
    return (struct key_read){.key = fields[KEY].text,
                             .has_value = fields[VALUE].kind == REPLY_BULK,
                             .value = fields[VALUE].text,
                             .metadata = {.size = fields[SIZE].integer,
                                          .ttl_ms = fields[TTL].integer,
                                          .version = fields[VERSION].integer,
                                          .type = element_type_find(fields[TYPE].text),
                                          .length = fields[LENGTH].integer}};
}

bool key_read_metadata(struct exchange *exchange, struct slice key, struct key_metadata *metadata) {
    const struct slice argv[] = {slice_of("BROWSE"), key, slice_of("COUNT"), slice_of("1")};
    struct slice reply;
    if (!api_call(exchange, 4, argv, &reply)) {
        return false;
    }
    *metadata = (struct key_metadata){.ttl_ms = -1};
    (void)reply_next(&reply);
    reply_skip(&reply);
    if (reply_next(&reply).integer == 0) {
        return true;
    }
    struct key_read entry = key_parse_entry(&reply);
    if (slice_equal(entry.key, key)) { /* BROWSE may return a longer key */
        *metadata = entry.metadata;
    }
    return true;
}

/* Like key_read_metadata(), but responds with 404 if the key does not exist. */
static bool read_existing_metadata(struct exchange *exchange, struct slice key,
                                   struct key_metadata *metadata) {
    return key_read_metadata(exchange, key, metadata) &&
           (metadata->version > 0 || key_refuse_missing(exchange));
}

/* Responds with 304 and returns true if the client already has this version. */
static bool respond_if_unmodified(struct exchange *exchange, const struct key_metadata *metadata) {
    struct slice tags = exchange->request->if_none_match;
    exchange->reply.version = (uint64_t)metadata->version;
    if (tags.size == 0 ||
        (etags_parse(tags) != TAGS_ANY && !etags_match(tags, (uint64_t)metadata->version))) {
        return false;
    }
    exchange->reply.status = 304;
    return true;
}

/* Reads the value, version and TTL atomically. For a collection, value->data stays NULL. */
static bool read_key(struct exchange *exchange, struct slice key, struct slice *value,
                     struct key_metadata *metadata) {
    const struct slice getver[] = {slice_of("GETVER"), key};
    const struct slice pttl[] = {slice_of("PTTL"), key};
    struct slice reply;
    link_send_strings(&exchange->link, "MULTI");
    link_send(&exchange->link, 2, getver);
    link_send(&exchange->link, 2, pttl);
    if (!api_exec(exchange, 2, &reply)) {
        return false;
    }
    (void)reply_next(&reply);
    struct reply first = reply_next(&reply);
    if (first.kind == REPLY_ERROR) {
        return api_fail_reply(exchange, first.text);
    }
    if (first.kind != REPLY_ARRAY) {
        return key_refuse_missing(exchange);
    }
    struct reply string = reply_next(&reply);
    if (string.kind == REPLY_NIL) {
        return read_existing_metadata(exchange, key, metadata);
    }
    *value = string.text;
    *metadata = (struct key_metadata){.size = (int64_t)value->size};
    metadata->version = reply_next(&reply).integer;
    metadata->ttl_ms = reply_next(&reply).integer;
    return true;
}

void key_put(struct buffer *out, struct slice key, const struct slice *value,
             const struct key_metadata *metadata) {
    json_open(out, NULL, '{');
    json_put_bytes(out, "key", key);
    if (value != NULL) {
        json_put_bytes(out, "value", *value);
    }
    json_put_integer(out, "size", metadata->size);
    json_put_integer(out, "version", metadata->version);
    api_put_ttl(out, metadata->ttl_ms);
    if (metadata->type != NULL) {
        json_put_text(out, "type", metadata->type->name);
        json_put_integer(out, "length", metadata->length);
    }
}

static void write_key_response(struct exchange *exchange, struct slice key,
                               const struct slice *value, const struct key_metadata *metadata) {
    struct buffer *out = api_json(exchange);
    key_put(out, key, value, metadata);
    json_end_line(out);
}

static bool respond_with_key(struct exchange *exchange, struct slice key,
                             struct key_metadata *metadata) {
    struct slice value = {0};
    if (!read_key(exchange, key, &value, metadata)) {
        return false;
    }
    bool is_shown = value.data != NULL && metadata->size <= KEYS_INLINE_VALUE_MAX;
    write_key_response(exchange, key, is_shown ? &value : NULL, metadata);
    return true;
}

static bool respond_with_value(struct exchange *exchange, struct slice key,
                               struct key_metadata *metadata) {
    const struct slice argv[] = {slice_of("GETVER"), key};
    struct slice reply;
    if (!api_call(exchange, 2, argv, &reply)) {
        return false;
    }
    if (reply_next(&reply).kind != REPLY_ARRAY) {
        return key_refuse_missing(exchange);
    }
    struct reply value = reply_next(&reply);
    if (value.kind == REPLY_NIL) {
        return api_fail(exchange, 409, "WRONGTYPE",
                        "the key holds a collection; read it from /elements");
    }
    metadata->version = reply_next(&reply).integer;
    struct buffer *headers = &exchange->reply.headers;
    buffer_append_slice(api_json(exchange), value.text);
    exchange->reply.type = "application/octet-stream";
    buffer_printf(headers, "X-Version: %" PRId64 "\r\n", metadata->version);
    buffer_append_slice(headers, slice_of("Content-Disposition: attachment; filename=value\r\n"
                                          "Content-Security-Policy: sandbox\r\n"));
    return true;
}

/* `respond` updates the metadata to match the value that it returns. */
static bool handle_read(struct exchange *exchange,
                        bool (*respond)(struct exchange *exchange, struct slice key,
                                        struct key_metadata *metadata)) {
    struct slice key = api_param(exchange, "key")->text;
    struct key_metadata metadata = {0};
    bool is_conditional = exchange->request->if_none_match.size > 0;
    if (!api_open_project(exchange) ||
        (is_conditional && !read_existing_metadata(exchange, key, &metadata))) {
        return false;
    }
    if (respond_if_unmodified(exchange, &metadata)) {
        return true;
    }
    bool ok = respond(exchange, key, &metadata);
    exchange->reply.version = (uint64_t)metadata.version;
    return ok;
}

static bool get_key(struct exchange *exchange) {
    return handle_read(exchange, respond_with_key);
}

static bool get_value(struct exchange *exchange) {
    return handle_read(exchange, respond_with_value);
}

/* --- writing ---------------------------------------------------------------------------------- */

/* Returns the new version only if the key still has the written value. A client that uses it as a
 * precondition then cannot overwrite a change that it has not seen. */
static bool respond_with_version(struct exchange *exchange, const struct key_change *change) {
    struct slice reply;
    int64_t version = 0;
    /* The write has succeeded, so a failed read only leaves the version unknown. */
    if (change->value.size <= KEYS_INLINE_VALUE_MAX && api_await_reply(exchange, &reply) &&
        reply_next(&reply).kind == REPLY_ARRAY && !slice_has_prefix(reply, "$-1") &&
        slice_equal(reply_next(&reply).text, change->value)) {
        version = reply_next(&reply).integer;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_optional(out, "version", version > 0, (uint64_t)version);
    json_end_line(out);
    return true;
}

unsigned key_set_arguments(const struct key_change *change, struct slice argv[KEY_SET_ARGUMENTS],
                           struct api_number_text numbers[2]) {
    unsigned n = 0;
    argv[n++] = slice_of("SET");
    argv[n++] = change->key;
    argv[n++] = change->value;
    if (!change->has_ttl) {
        argv[n++] = slice_of("KEEPTTL");
    } else if (change->ttl_ms > 0) {
        argv[n++] = slice_of("PX");
        argv[n++] = api_number(&numbers[0], change->ttl_ms);
    }
    if (change->has_version) {
        argv[n++] = slice_of("IFVER");
        argv[n++] = api_number(&numbers[1], change->version);
    } else if (change->must_exist) {
        argv[n++] = slice_of("XX");
    }
    return n;
}

/* Converts If-Match or If-None-Match to a condition of the write. If one of several tags matches
 * the current version, the write requires that version. */
static bool apply_preconditions(struct exchange *exchange, struct key_change *change) {
    struct slice match = exchange->request->if_match;
    struct slice none_match = exchange->request->if_none_match;
    struct key_metadata metadata;
    change->has_tags = match.size > 0 || none_match.size > 0;
    if (!change->has_tags) {
        return true;
    }
    if (change->has_version || (match.size > 0 && none_match.size > 0)) {
        return api_fail(exchange, 400, "ERR",
                        "use only one of If-Match, If-None-Match and if_version");
    }
    if (none_match.size > 0) {
        change->has_version = true;
        return etags_parse(none_match) == TAGS_ANY ||
               api_fail(
                   exchange, 400, "ERR",
                   "a write accepts only If-None-Match: *, which requires the key not to exist");
    }
    enum tags tags = etags_parse(match);
    change->must_exist = tags == TAGS_ANY;
    if (tags != TAGS_LIST) {
        return tags == TAGS_ANY ||
               api_fail(exchange, 400, "ERR",
                        "If-Match must be an ETag value, including its quotes, or *");
    }
    if (!key_read_metadata(exchange, change->key, &metadata)) {
        return false;
    }
    change->has_version = true;
    change->version = (uint64_t)metadata.version;
    return (metadata.version > 0 && etags_match(match, change->version)) ||
           api_fail(exchange, 412, "CHANGED", "the key's version does not match the precondition");
}

static bool set_key(struct exchange *exchange, struct key_change *change) {
    struct slice argv[KEY_SET_ARGUMENTS];
    struct api_number_text numbers[2];
    struct slice reply;
    if (!api_open_project(exchange) || !apply_preconditions(exchange, change)) {
        return false;
    }
    link_send(&exchange->link, key_set_arguments(change, argv, numbers), argv);
    if (change->value.size <= KEYS_INLINE_VALUE_MAX) {
        link_send(&exchange->link, 2, (const struct slice[]){slice_of("GETVER"), change->key});
    }
    if (!api_receive(exchange, &reply)) {
        return false;
    }
    return reply_next(&reply).kind == REPLY_NIL ? key_refuse_changed(exchange, change)
                                                : respond_with_version(exchange, change);
}

/* "ttl_ms": null removes the expiry. */
static struct key_change change_of(const struct exchange *exchange) {
    const struct api_value *ttl = api_param(exchange, "ttl_ms");
    const struct api_value *version = api_param(exchange, "if_version");
    return (struct key_change){.key = api_param(exchange, "key")->text,
                               .has_ttl = ttl->is_given,
                               .ttl_ms = ttl->number,
                               .has_version = version->is_given,
                               .version = version->number};
}

static bool put_key_object(struct exchange *exchange) {
    struct key_change change = change_of(exchange);
    change.value = api_param(exchange, "value")->text;
    return set_key(exchange, &change);
}

static bool put_value(struct exchange *exchange) {
    struct key_change change = change_of(exchange);
    if (!http_take_body(exchange, exchange->http->max_value)) {
        return false;
    }
    change.value = exchange->body;
    return set_key(exchange, &change);
}

/* The transaction applies the change only if the key still has the expected version. */
static bool set_ttl(struct exchange *exchange, const struct key_change *change) {
    struct api_number_text number, version;
    const struct slice watch[] = {slice_of("WATCHVER"), change->key,
                                  api_number(&version, change->version)};
    const struct slice expire[] = {slice_of("PEXPIRE"), change->key,
                                   api_number(&number, change->ttl_ms)};
    const struct slice persist[] = {slice_of("PERSIST"), change->key};
    const struct slice exists[] = {slice_of("EXISTS"), change->key};
    struct slice reply;
    link_send_strings(&exchange->link, "MULTI");
    if (change->has_version) {
        link_send(&exchange->link, 3, watch);
    }
    link_send(&exchange->link, 2, exists);
    link_send(&exchange->link, change->ttl_ms > 0 ? 3 : 2, change->ttl_ms > 0 ? expire : persist);
    if (!api_exec(exchange, 2 + change->has_version, &reply)) {
        return false;
    }
    if (reply_next(&reply).kind == REPLY_NIL) {
        return key_refuse_changed(exchange, change);
    }
    bool key_exists = reply_next(&reply).integer > 0;
    struct reply second = reply_next(&reply);
    if (second.kind == REPLY_ERROR) {
        return api_fail_reply(exchange, second.text);
    }
    return key_exists || (change->must_exist ? key_refuse_changed(exchange, change)
                                             : key_refuse_missing(exchange));
}

static bool patch_key(struct exchange *exchange) {
    struct key_change change = change_of(exchange);
    struct key_metadata metadata = {0};
    if (!api_open_project(exchange) || !apply_preconditions(exchange, &change) ||
        !set_ttl(exchange, &change) || !read_existing_metadata(exchange, change.key, &metadata)) {
        return false;
    }
    write_key_response(exchange, change.key, NULL, &metadata);
    return true;
}

static bool delete_key(struct exchange *exchange) {
    const struct api_value *version = api_param(exchange, "if_version");
    struct key_change change = {.key = api_param(exchange, "key")->text,
                                .has_version = version->is_given,
                                .version = version->number};
    struct api_number_text number;
    struct slice reply;
    if (!api_open_project(exchange) || !apply_preconditions(exchange, &change)) {
        return false;
    }
    const struct slice argv[] = {slice_of("DELEX"), change.key, slice_of("IFVER"),
                                 api_number(&number, change.version)};
    if (!api_call(exchange, change.has_version ? 4 : 2, argv, &reply)) {
        return false;
    }
    return reply_next(&reply).integer > 0 ||
           (change.has_version || change.must_exist ? key_refuse_changed(exchange, &change)
                                                    : key_refuse_missing(exchange));
}

static bool copy_key(struct exchange *exchange) {
    bool renames = api_param(exchange, "rename")->number == 1;
    const struct slice argv[] = {slice_of(renames ? "RENAMENX" : "COPY"),
                                 api_param(exchange, "key")->text, api_param(exchange, "to")->text};
    struct key_metadata metadata;
    struct slice reply;
    return api_open_project(exchange) && read_existing_metadata(exchange, argv[1], &metadata) &&
           api_call(exchange, 3, argv, &reply) &&
           (reply_next(&reply).integer > 0 ||
            key_refuse_changed(exchange, &(struct key_change){.has_version = true}));
}

/* --- routes ----------------------------------------------------------------------------------- */

static const struct api_field key_response[] = {
    API_ALWAYS("key", API_TEXT), API_FIELD("value", TEXT, NULL), KEYS_METADATA, {.name = NULL}};
static const struct api_field version_response[] = {API_OR_NULL("version", API_NUMBER),
                                                    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/key", get_key, API_READER,
     .help = "Returns a key's value, size, version and time to live; omits values over 1 MiB",
     .response = key_response, .query = {API_PROJECT, KEYS_KEY, API_DATABASE},
     .supports_etags = true, .is_data_path = true},
    {"PUT", "/key", put_key_object, API_WRITER, .help = "Sets a key's value",
     .response = version_response, .query = {API_PROJECT, KEYS_KEY, API_DATABASE},
     .members = {API_FIELD("value", TEXT, "the new value", .is_required = true),
                 KEYS_TTL("time to live; omitted: keep the current expiry; null: no expiry",
                          .min = 1, .may_be_null = true),
                 API_IF_VERSION},
     .supports_etags = true, .is_data_path = true, .body_max = KEYS_BODY_MAX},
    {"PATCH", "/key", patch_key, API_WRITER, .help = "Changes a key's time to live",
     .response = key_response, .query = {API_PROJECT, KEYS_KEY, API_DATABASE},
     .members = {KEYS_TTL("time to live; null: no expiry", .min = 1, .is_required = true,
                          .may_be_null = true),
                 API_IF_VERSION},
     .supports_etags = true, .is_data_path = true},
    {"DELETE", "/key", delete_key, API_WRITER, .help = "Deletes a key", .status = 204,
     .query = {API_PROJECT, KEYS_KEY, API_IF_VERSION, API_DATABASE}, .supports_etags = true,
     .is_data_path = true},
    {"POST", "/key/copy", copy_key, API_WRITER,
     .help = "Copies or renames a key of any type, unless the new name exists", .status = 204,
     .query = {API_PROJECT, KEYS_KEY, API_FIELD("to", TEXT, "the new name", .is_required = true),
               API_FIELD("rename", FLAG, "remove the old name"), API_DATABASE}},
    {"GET", "/value", get_value, API_READER, .help = "Returns a key's raw value",
     .response_type = "application/octet-stream", .query = {API_PROJECT, KEYS_KEY, API_DATABASE},
     .supports_etags = true, .is_data_path = true},
    {"PUT", "/value", put_value, API_WRITER, .help = "Sets a key's value to the bytes of the body",
     .response = version_response,
     .query = {API_PROJECT, KEYS_KEY,
               KEYS_TTL("time to live; omitted: keep the current expiry; 0: no expiry"),
               API_IF_VERSION, API_DATABASE},
     .supports_etags = true, .is_data_path = true, .has_raw_body = true},
};

const struct api_route_table api_key = API_ROUTE_TABLE(routes);
