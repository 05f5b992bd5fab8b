/* The routes under /keys list, read and change many keys in one request. */
#include <stdio.h>

#include "node/commands/args.h"
#include "node/http/api/keys.h"
#include "protocol/error_kind.h"

enum {
    PAGE_MAX = 1000,                  /* keys per request */
    RESPONSE_BYTES = 4 * 1024 * 1024, /* the last value may exceed this limit */
    NAMES_BYTES = 512 * 1024,         /* limits a body that contains only key names */
    BATCH_KEYS = 200,                 /* per transaction */
    BATCH_BYTES = 256 * 1024          /* a larger value is written alone */
};

static bool check_writer(struct exchange *exchange) {
    const struct identity *who = &exchange->pass.who;
    return who->role != ROLE_TOKEN || who->may_write ||
           api_fail(exchange, 403, "NOPERM", "this token is read-only");
}

/* --- pages ------------------------------------------------------------------------------------ */

static void put_entry(struct buffer *out, struct slice *reply) {
    struct key_read entry = key_parse_entry(reply);
    if (entry.metadata.version == 0) {
        json_open(out, NULL, '{');
        json_put_bytes(out, "prefix", entry.key);
    } else {
        bool is_shown = entry.has_value && entry.value.size <= KEYS_INLINE_VALUE_MAX;
        key_put(out, entry.key, is_shown ? &entry.value : NULL, &entry.metadata);
    }
    json_close(out, '}');
}

static void put_page(struct buffer *out, struct slice reply) {
    (void)reply_next(&reply);
    struct reply cursor = reply_next(&reply);
    int64_t n = reply_next(&reply).integer;
    json_open(out, NULL, '{');
    json_open(out, "entries", '[');
    for (int64_t i = 0; i < n; i++) {
        put_entry(out, &reply);
    }
    json_close(out, ']');
    api_put_next(out, &cursor);
    json_end_line(out);
}

/* `delimiter` may be empty. */
static bool browse(struct exchange *exchange, struct slice delimiter, bool has_keys,
                   bool has_values, struct slice *reply) {
    struct api_number_text count;
    struct slice pattern = api_param(exchange, "match")->text;
    uint64_t limit = api_param(exchange, "limit")->number;
    bool has_pattern = pattern.size > 0;
    struct slice others = has_keys ? slice_of("*") : slice_of("[]"); /* [] matches no key */
    /* A pattern disables folders, because a folder does not show whether its keys match. */
    const struct slice argv[] = {slice_of("BROWSE"),    api_param(exchange, "prefix")->text,
                                 slice_of("DELIMITER"), has_pattern ? slice_of("") : delimiter,
                                 slice_of("MATCH"),     has_pattern ? pattern : others,
                                 slice_of("FROM"),      api_param(exchange, "after")->text,
                                 slice_of("COUNT"),     api_number(&count, limit > 0 ? limit : 1),
                                 slice_of("VALUES")};
    return api_open_project(exchange) && api_call(exchange, has_values ? 11 : 10, argv, reply);
}

static bool list_keys(struct exchange *exchange) {
    struct slice reply;
    struct slice delimiter = api_param(exchange, "delimiter")->text;
    bool has_keys = api_param(exchange, "folders_only")->number == 0;
    bool has_values = api_param(exchange, "values")->number == 1;
    if (!browse(exchange, delimiter, has_keys, has_values, &reply)) {
        return false;
    }
    put_page(api_json(exchange), reply);
    return true;
}

/* --- changing a page of keys ------------------------------------------------------------------ */

/* A copy of a page of keys, which stays valid while other commands run. */
struct page {
    struct buffer bytes;
    struct reply cursor; /* points to the next page */
    struct slice keys[PAGE_MAX];
    unsigned n;
};

static bool fetch_page(struct exchange *exchange, struct page *page) {
    struct slice reply;
    if (!browse(exchange, slice_of(""), true, false, &reply) || !check_writer(exchange)) {
        return false; /* a read-only token is refused even if the page is empty */
    }
    buffer_append_slice(&page->bytes, reply);
    reply = buffer_slice(&page->bytes);
    (void)reply_next(&reply);
    page->cursor = reply_next(&reply);
    page->n = (unsigned)reply_next(&reply).integer;
    for (unsigned i = 0; i < page->n; i++) {
        page->keys[i] = key_parse_entry(&reply).key;
    }
    return true;
}

/* A single DEL makes the deletion atomic. */
static bool delete_all(struct exchange *exchange, const struct slice *keys, unsigned n,
                       int64_t *deleted) {
    struct slice argv[1 + PAGE_MAX] = {slice_of("DEL")};
    struct slice reply;
    *deleted = 0;
    if (n == 0) {
        return true;
    }
    memcpy(argv + 1, keys, n * sizeof *keys);
    if (!api_call(exchange, 1 + n, argv, &reply)) {
        return false;
    }
    *deleted = reply_next(&reply).integer;
    return true;
}

/* These routes can empty a project, but the session sees only ordinary writes. */
static void audit_page(struct exchange *exchange, const char *action, bool is_done, int64_t count) {
    const struct identity *who = &exchange->pass.who;
    struct audit_record record = {.id = 0};
    struct slice name = api_param(exchange, "project")->text;
    name = name.size > 0 ? name : slice_make(who->project, who->project_size);
    snprintf(record.action, sizeof record.action, "%s", action);
    if (is_done) {
        record.outcome = count > 0 ? AUDIT_OK : AUDIT_UNCHANGED;
        snprintf(record.detail, sizeof record.detail, "%lld keys", (long long)count);
    } else {
        record.outcome = exchange->reply.status == 503 ? AUDIT_UNKNOWN : AUDIT_FAILED;
    }
    snprintf(record.target, sizeof record.target, "%.*s", (int)name.size, (const char *)name.data);
    api_audit(exchange, &record);
}

/* Applies `change` to the keys of a page, and responds with its count under `name`. */
static bool change_page(struct exchange *exchange, const char *action, const char *name,
                        bool (*change)(struct exchange *, const struct slice *, unsigned,
                                       int64_t *)) {
    struct page page = {.n = 0};
    int64_t count = 0;
    bool ok = fetch_page(exchange, &page);
    if (ok) {
        ok = change(exchange, page.keys, page.n, &count);
        audit_page(exchange, action, ok, count);
    }
    if (ok) {
        struct buffer *out = api_json(exchange);
        json_open(out, NULL, '{');
        json_put_integer(out, name, count);
        api_put_next(out, &page.cursor);
        json_end_line(out);
    }
    buffer_free(&page.bytes);
    return ok;
}

static bool delete_keys(struct exchange *exchange) {
    return change_page(exchange, "project.delete-keys", "deleted", delete_all);
}

/* Changes the TTLs of all keys in one transaction. */
static bool set_ttls(struct exchange *exchange, const struct slice *keys, unsigned n_keys,
                     int64_t *changed) {
    const struct api_value *ttl = api_param(exchange, "ttl_ms");
    struct api_number_text number;
    struct slice reply;
    *changed = 0;
    if (n_keys == 0) {
        return true;
    }
    link_send_strings(&exchange->link, "MULTI");
    for (unsigned i = 0; i < n_keys; i++) {
        const struct slice argv[] = {slice_of(ttl->is_null ? "PERSIST" : "PEXPIRE"), keys[i],
                                     api_number(&number, ttl->number)};
        link_send(&exchange->link, ttl->is_null ? 2 : 3, argv);
    }
    if (!api_exec(exchange, n_keys, &reply)) {
        return false;
    }
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        struct reply result = reply_next(&reply);
        if (result.kind == REPLY_ERROR) {
            return api_fail_reply(exchange, result.text);
        }
        *changed += result.integer;
    }
    return true;
}

static bool patch_keys(struct exchange *exchange) {
    return change_page(exchange, "project.expire-keys", "changed", set_ttls);
}

/* --- named keys ------------------------------------------------------------------------------- */

/* Appends each key name of the body with a u32 length prefix. */
static bool parse_names(struct exchange *exchange, struct buffer *names) {
    struct api_list list;
    api_list_begin(&list, exchange, "keys");
    while (api_list_next(&list)) {
        struct slice name = api_list_value(&list, NULL)->text;
        if (name.size == 0 || name.size > LIMIT_KEY_SIZE) {
            list.is_invalid =
                !api_fail(exchange, 413, "TOOBIG", "a key must have 1 to %d bytes, not %zu",
                          LIMIT_KEY_SIZE, name.size);
            break;
        }
        buffer_put_bytes(names, name);
    }
    api_list_end(&list);
    return !list.is_invalid;
}

/* Reads the sizes first, so that values that are too large for the response are never fetched. */
static bool read_sizes(struct key_reader *reading, struct slice names) {
    struct exchange *exchange = reading->exchange;
    for (struct reader rest = reader_make(names); !reader_done(&rest);) {
        const struct slice strlen_of[] = {slice_of("STRLEN"), reader_bytes(&rest)};
        link_send(&exchange->link, 2, strlen_of);
    }
    for (struct reader rest = reader_make(names); !reader_done(&rest);) {
        struct slice reply;
        if (!api_await_reply(exchange, &reply)) {
            return api_fail_link(exchange);
        }
        struct reply length = reply_next(&reply);
        if (length.kind == REPLY_ERROR && !slice_has_prefix(length.text, "WRONGTYPE")) {
            return api_fail_reply(exchange, length.text);
        }
        uint64_t size = length.kind == REPLY_ERROR ? UINT64_MAX : (uint64_t)length.integer;
        key_reader_add(reading, reader_bytes(&rest), size);
    }
    return true;
}

static void put_read(struct buffer *out, const struct key_read *read) {
    if (read->metadata.version > 0) {
        key_put(out, read->key, read->has_value ? &read->value : NULL, &read->metadata);
    } else {
        json_open(out, NULL, '{');
        json_put_bytes(out, "key", read->key);
        json_put_integer(out, "version", 0);
    }
    json_close(out, '}');
}

/* Stops when the response is full. The client requests the remaining keys again. */
static bool respond_with_values(struct key_reader *reading, uint64_t n) {
    struct buffer *out = api_json(reading->exchange);
    struct key_read read;
    json_open(out, NULL, '{');
    json_open(out, "entries", '[');
    while (out->size < RESPONSE_BYTES && key_reader_next(reading, &read)) {
        put_read(out, &read);
        http_memory_update_body(reading->exchange);
        n--;
    }
    if (reading->has_failed) {
        return false;
    }
    json_close(out, ']');
    json_put_unsigned(out, "left", n);
    json_end_line(out);
    return true;
}

static uint64_t count_names(struct slice names) {
    uint64_t n = 0;
    for (struct reader rest = reader_make(names); !reader_done(&rest); n++) {
        (void)reader_bytes(&rest);
    }
    return n;
}

static bool read_keys(struct exchange *exchange) {
    struct key_reader reading = {.exchange = exchange, .value_max = KEYS_INLINE_VALUE_MAX};
    struct buffer names = {0};
    bool ok = parse_names(exchange, &names) && api_open_project(exchange) &&
              read_sizes(&reading, buffer_slice(&names)) &&

              respond_with_values(&reading, count_names(buffer_slice(&names)));
    key_reader_free(&reading);
    buffer_free(&names);
    return ok;
}

static bool delete_named(struct exchange *exchange) {
    struct buffer names = {0};
    struct slice keys[PAGE_MAX];
    unsigned n = 0;
    int64_t deleted;
    bool ok = parse_names(exchange, &names) && api_open_project(exchange);
    for (struct reader rest = reader_make(buffer_slice(&names)); !reader_done(&rest);) {
        keys[n++] = reader_bytes(&rest);
    }
    ok = ok && delete_all(exchange, keys, n, &deleted);
    if (ok) {
        struct buffer *out = api_json(exchange);
        json_open(out, NULL, '{');
        json_put_integer(out, "deleted", deleted);
        json_end_line(out);
    }
    buffer_free(&names);
    return ok;
}

/* --- writing ---------------------------------------------------------------------------------- */

struct writing {
    struct exchange *exchange;
    struct buffer bytes; /* holds the keys and values of all changes */
    struct key_change changes[PAGE_MAX];
    unsigned n;
    unsigned at; /* index of the next change */
    unsigned n_stored;
    struct buffer failed; /* JSON array elements for the keys that were not stored */
    struct buffer error;  /* the RESP error of a transaction that failed as a whole */
    bool has_begun;       /* at least one transaction has run */
};

static struct slice copy_bytes(struct buffer *bytes, struct slice text) {
    /* The capacity was reserved, so earlier slices stay valid. */
    ASSERT(bytes->capacity - bytes->size >= text.size);
    buffer_append_slice(bytes, text);
    return slice_make(bytes->data + bytes->size - text.size, text.size);
}

/* Parses all changes before the first is applied, so that an invalid request changes nothing. */
static bool parse_changes(struct writing *writing) {
    struct api_list list;
    buffer_reserve(&writing->bytes, writing->exchange->body.size);
    api_list_begin(&list, writing->exchange, "entries");
    while (api_list_next(&list)) {
        const struct api_value *ttl = api_list_value(&list, "ttl_ms");
        const struct api_value *version = api_list_value(&list, "if_version");
        writing->changes[writing->n++] = (struct key_change){
            .key = copy_bytes(&writing->bytes, api_list_value(&list, "key")->text),
            .value = copy_bytes(&writing->bytes, api_list_value(&list, "value")->text),
            .has_ttl = ttl->is_given,
            .ttl_ms = ttl->number,
            .has_version = version->is_given,
            .version = version->number};
    }
    api_list_end(&list);
    return !list.is_invalid;
}

/* `error` is a RESP error, such as "QUOTA project shop: ...". */
static void fail_change(struct writing *writing, const struct key_change *change,
                        struct slice error) {
    struct buffer *out = &writing->failed;
    json_open(out, NULL, '{');
    json_put_bytes(out, "key", change->key);
    api_put_error(out, error);
    json_close(out, '}');
}

/* Refuses an oversized change in advance, because it would abort its whole transaction. */
static bool check_size(struct writing *writing, const struct key_change *change) {
    uint64_t value_max = writing->exchange->http->max_value;
    char error[192];
    if (change->key.size >= 1 && change->key.size <= LIMIT_KEY_SIZE &&
        change->value.size <= value_max) {
        return true;
    }
    snprintf(error, sizeof error,
             "TOOBIG a key must have 1 to %d bytes, a value up to %llu (max_value); this key has "
             "%zu and its value %zu",
             LIMIT_KEY_SIZE, (unsigned long long)value_max, change->key.size, change->value.size);
    fail_change(writing, change, slice_of(error));
    return false;
}

static void send_change(struct link *link, const struct key_change *change) {
    struct slice argv[KEY_SET_ARGUMENTS];
    struct api_number_text numbers[2];
    link_send(link, key_set_arguments(change, argv, numbers), argv);
}

/* Queues the next batch of changes and returns their number. */
static unsigned queue_batch(struct writing *writing, const struct key_change **queued) {
    struct link *link = &writing->exchange->link;
    uint64_t bytes = 0;
    unsigned n = 0;
    for (; writing->at < writing->n && n < BATCH_KEYS; writing->at++) {
        const struct key_change *change = &writing->changes[writing->at];
        bytes += change->key.size + change->value.size;
        if (n > 0 && bytes > BATCH_BYTES) {
            break;
        }
        if (check_size(writing, change)) {
            if (n == 0) {
                link_send_strings(link, "MULTI");
            }
            send_change(link, change);
            queued[n++] = change;
        }
    }
    return n;
}

static const char link_error[] = "UNCERTAIN " API_INTERRUPTED;

/* Receives all replies up to that of EXEC, even after an error. On failure, writing->error holds
 * the first error. */
static bool exec_batch(struct writing *writing, unsigned n, struct slice *reply) {
    struct link *link = &writing->exchange->link;
    link_send_strings(link, "EXEC");
    writing->error.size = 0;
    for (unsigned i = 0; i < n + 2; i++) {
        if (!api_await_reply(writing->exchange, reply)) {
            buffer_assign(&writing->error, slice_of(link_error));
            return false;
        }
        if (reply->data[0] == '-' && writing->error.size == 0) {
            struct slice error = *reply;
            buffer_append_slice(&writing->error, reply_next(&error).text);
        }
    }
    return writing->error.size == 0;
}

static void record_outcome(struct writing *writing, const struct key_change *change,
                           struct reply result) {
    if (result.kind == REPLY_ERROR) {
        fail_change(writing, change, result.text);
    } else if (result.kind == REPLY_NIL) {
        fail_change(writing, change,
                    slice_of("CHANGED the key's version does not match the expected version"));
    } else {
        writing->n_stored++;
    }
}

/* Each change succeeds or fails independently, but a limit rolls back a whole transaction. */
static bool write_separately(struct writing *writing, const struct key_change **queued,
                             unsigned n) {
    struct link *link = &writing->exchange->link;
    bool is_linked = true;
    for (unsigned i = 0; i < n; i++) {
        send_change(link, queued[i]);
    }
    for (unsigned i = 0; i < n; i++) {
        struct slice reply;
        is_linked = is_linked && api_await_reply(writing->exchange, &reply);
        if (is_linked) {
            record_outcome(writing, queued[i], reply_next(&reply));
        } else {
            fail_change(writing, queued[i], slice_of(link_error));
        }
    }
    writing->has_begun = true;
    return is_linked;
}

/* Whether the other changes of a failed transaction can succeed alone. The limit on a TTL has no
 * error code of its own, so the request has to show that it was exceeded. */
static bool is_caused_by_some_changes(enum error_code code, const struct key_change **queued,
                                      unsigned n) {
    for (unsigned i = 0; i < n && code == ERROR_GENERIC; i++) {
        if (queued[i]->has_ttl && queued[i]->ttl_ms > EXPIRY_AFTER_MAX_MS) {
            return true;
        }
    }
    return code == ERROR_QUOTA;
}

/* Returns false if the transaction failed as a whole. Later changes are then not attempted. */
static bool write_batch(struct writing *writing) {
    const struct key_change *queued[BATCH_KEYS] = {NULL};
    struct slice reply = {0};
    unsigned n = queue_batch(writing, queued);
    if (n == 0) {
        return true;
    }
    if (exec_batch(writing, n, &reply)) {
        (void)reply_next(&reply);
        for (unsigned i = 0; i < n; i++) {
            record_outcome(writing, queued[i], reply_next(&reply));
        }
        writing->has_begun = true;
        return true;
    }
    struct slice error = buffer_slice(&writing->error);
    if (is_caused_by_some_changes(error_code_of_text(error), queued, n)) {
        return write_separately(writing, queued, n);
    }
    for (unsigned i = 0; i < n && writing->has_begun; i++) {
        fail_change(writing, queued[i], error);
    }
    return false;
}

static bool write_all(struct writing *writing) {
    bool continues = true;
    while (continues && writing->at < writing->n) {
        continues = write_batch(writing);
    }
    if (!continues && !writing->has_begun) {
        return api_fail_reply(writing->exchange, buffer_slice(&writing->error));
    }
    struct buffer *out = api_json(writing->exchange);
    json_open(out, NULL, '{');
    json_put_unsigned(out, "stored", writing->n_stored);
    json_open(out, "failed", '[');
    buffer_append_slice(out, buffer_slice(&writing->failed));
    json_close(out, ']');
    json_put_unsigned(out, "left", writing->n - writing->at);
    json_end_line(out);
    return true;
}

static bool write_keys(struct exchange *exchange) {
    struct writing *writing = mem_zalloc(1, sizeof *writing);
    writing->exchange = exchange;
    bool ok = parse_changes(writing) && api_open_project(exchange) && check_writer(exchange) &&
              write_all(writing);
    buffer_free(&writing->bytes);
    buffer_free(&writing->failed);
    buffer_free(&writing->error);
    mem_free(writing);
    return ok;
}

/* --- routes ----------------------------------------------------------------------------------- */

#define PAGE_FIELDS(limit_help)                                                                    \
    API_PROJECT, API_FIELD("prefix", TEXT, "key prefix"),                                          \
        API_FIELD("match", TEXT, "glob pattern with * and ?", .is_required = true, .min = 1),      \
        API_FIELD("after", CURSOR, "`next` from the previous response"),                           \
        API_FIELD("limit", NUMBER, limit_help, .max = PAGE_MAX, .default_value = PAGE_MAX)
#define NAMES API_FIELD("keys", LIST, "key names", .is_required = true, .min = 1, .max = PAGE_MAX)
#define NEXT API_FIELD("next", CURSOR, NULL, .is_required = true, .may_be_null = true)

static const struct api_field entry_response[] = {
    API_FIELD("prefix", TEXT, "the common prefix of a group of keys, if this entry is a folder"),
    API_FIELD("key", TEXT, NULL),
    API_FIELD("value", TEXT, "the key's value, if the request sets `values`"),
    KEYS_METADATA,
    {.name = NULL}};
static const struct api_field keys_response[] = {
    API_FIELD("entries", LIST, NULL, .members = entry_response, .is_required = true),
    NEXT,
    {.name = NULL}};
static const struct api_field deleted_response[] = {
    API_ALWAYS("deleted", API_NUMBER), NEXT, {.name = NULL}};
static const struct api_field changed_response[] = {
    API_ALWAYS("changed", API_NUMBER), NEXT, {.name = NULL}};
static const struct api_field named_response[] = {API_ALWAYS("deleted", API_NUMBER),
                                                  {.name = NULL}};

static const struct api_field read_entry[] = {
    API_FIELD("key", TEXT, NULL, .is_required = true),
    API_FIELD("value", TEXT, "the key's value; omitted if it is larger than 1 MiB"),
    API_FIELD("version", NUMBER, "the key's version, or 0 if the key does not exist",
              .is_required = true),
    API_FIELD("size", NUMBER, "size of the value in bytes"),
    API_FIELD("ttl_ms", NUMBER, NULL, .may_be_null = true),
    KEYS_TYPE,
    {.name = NULL}};
static const struct api_field read_response[] = {
    API_FIELD("entries", LIST, NULL, .members = read_entry, .is_required = true),
    API_FIELD("left", NUMBER,
              "number of trailing keys that did not fit in the response; request them again",
              .is_required = true),
    {.name = NULL}};

static const struct api_field failed_error[] = {
    API_ALWAYS("code", API_TEXT), API_ALWAYS("message", API_TEXT), {.name = NULL}};
static const struct api_field failed_entry[] = {
    API_FIELD("key", TEXT, NULL, .is_required = true),
    API_FIELD("error", OBJECT, NULL, .is_required = true, .members = failed_error),
    {.name = NULL}};
static const struct api_field written_response[] = {
    API_ALWAYS("stored", API_NUMBER),
    API_FIELD("failed", LIST, "keys that could not be stored, each with the reason",
              .members = failed_entry, .is_required = true),
    API_FIELD("left", NUMBER, "number of trailing entries that were not attempted; send them again",
              .is_required = true),
    {.name = NULL}};
static const struct api_field written_entry[] = {
    API_FIELD("key", TEXT, "the key", .is_required = true),
    API_FIELD("value", TEXT, "the new value", .is_required = true),
    KEYS_TTL("time to live; omitted: keep the current expiry; null: no expiry", .min = 1,
             .may_be_null = true),
    API_IF_VERSION,
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/keys", list_keys, API_READER,
     .help = "Lists a page of keys in order, grouped into folders if a delimiter is given",
     .response = keys_response,
     .query = {API_PROJECT, API_FIELD("prefix", TEXT, "key prefix"),
               API_FIELD("delimiter", TEXT, "folder separator, such as :"),
               API_FIELD("match", TEXT,
                         "glob pattern with * and ?; disables grouping into folders"),
               API_FIELD("folders_only", FLAG, "omit keys that are not in a folder"),
               API_FIELD("after", CURSOR, "`next` from the previous page"),
               API_FIELD("limit", NUMBER, "maximum entries per page", .max = PAGE_MAX,
                         .default_value = 100),
               API_FIELD("values", FLAG, "include values of up to 1 MiB"), API_DATABASE}},
    {"PATCH", "/keys", patch_keys, API_WRITER,
     .help = "Changes the time to live of a batch of matching keys; repeat until `next` is null",
     .response = changed_response,
     .query = {PAGE_FIELDS("maximum keys to change per request"), API_DATABASE},
     .members = {KEYS_TTL("time to live; null: no expiry", .min = 1, .is_required = true,
                          .may_be_null = true)}},
    {"DELETE", "/keys", delete_keys, API_WRITER,
     .help = "Deletes a batch of matching keys; repeat until `next` is null",
     .response = deleted_response,
     .query = {PAGE_FIELDS("maximum keys to delete per request"), API_DATABASE}},
    {"POST", "/keys/read", read_keys, API_READER,
     .help = "Returns values, versions and times to live of up to 1,000 keys",
     .response = read_response, .query = {API_PROJECT, API_DATABASE}, .members = {NAMES},
     .body_max = NAMES_BYTES},
    {"POST", "/keys/write", write_keys, API_WRITER,
     .help = "Sets up to 1,000 keys; each write succeeds or fails independently",
     .response = written_response, .query = {API_PROJECT, API_DATABASE},
     .members = {API_FIELD("entries", LIST, "keys with their values", .members = written_entry,
                           .is_required = true, .min = 1, .max = PAGE_MAX)},
     .body_max = KEYS_BODY_MAX},
    {"POST", "/keys/delete", delete_named, API_WRITER,
     .help = "Deletes up to 1,000 keys atomically", .response = named_response,
     .query = {API_PROJECT, API_DATABASE}, .members = {NAMES}, .body_max = NAMES_BYTES},
};

const struct api_route_table api_keys = API_ROUTE_TABLE(routes);
