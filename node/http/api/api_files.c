/* /export and /import: a project's keys as a file, in the forms of docs/cli.md. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "formats/entries.h"
#include "formats/input/text_input.h"
#include "formats/keyv.h"
#include "node/http/api/import_check.h"
#include "node/http/api/keys.h"
#include "os/clock.h"

enum {
    PAGE_KEYS = 1000,
    BATCH_KEYS = 1000,
    BATCH_BYTES = 1024 * 1024,
    /* A transaction takes LIMIT_RESP_ARGS words; a SET with an expiry has five, and counts once
     * more.
     */
    REPLACE_WORDS = 65000,
    ESCAPED_MAX = 6 /* bytes of JSON that stand for one */
};

/* --- export ----------------------------------------------------------------------------------- */

static const struct export_form {
    const char *name;
    enum entries_form form;
    const char *type;
    const char *suffix;
} export_forms[] = {{"lines", ENTRIES_LINES, "application/x-ndjson", "jsonl"},
                    {"object", ENTRIES_OBJECT, "application/json", "json"},
                    {"csv", ENTRIES_TABLE, "text/csv; charset=utf-8", "csv"}};

struct export {
    struct exchange *exchange;
    const struct export_form *form;
    struct slice prefix;
    struct buffer place;
    struct key_reading reading; /* the keys of one page */
    struct buffer out;          /* not sent yet */
    uint64_t count;
    bool is_last; /* page */
};

/* The answer begins once there is much of it: so what is wrong with a small project, or with the
 * first keys of a large one, is told as an error. */
static bool send_out(struct export *export, bool is_end) {
    struct exchange *exchange = export->exchange;
    if (!is_end && export->out.size < BATCH_BYTES) {
        return true;
    }
    if (!exchange->streams) {
        exchange->reply.type = export->form->type;
        buffer_printf(&exchange->reply.headers,
                      "Content-Disposition: attachment; filename=export.%s\r\n"
                      "Content-Security-Policy: sandbox\r\n",
                      export->form->suffix);
        http_begin_stream(exchange);
    }
    bool sent = http_stream(exchange, buffer_slice(&export->out));
    export->out.size = 0;
    return sent;
}

/* Names and sizes of the next keys. */
static bool read_page(struct export *export) {
    char count[16];
    const struct slice argv[] = {
        slice_of("BROWSE"), export->prefix,
        slice_of("FROM"),   buffer_slice(&export->place),
        slice_of("COUNT"),  slice_make(count, (size_t)snprintf(count, 16, "%d", PAGE_KEYS))};
    struct slice reply;
    if (!api_ask(export->exchange, 6, argv, &reply)) {
        return false;
    }
    (void)reply_next(&reply);
    struct reply next = reply_next(&reply);
    export->is_last = next.kind == REPLY_NIL;
    buffer_assign(&export->place, next.text);
    key_reading_clear(&export->reading);
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        (void)reply_next(&reply);
        struct slice key = reply_next(&reply).text;
        uint64_t size = (uint64_t)reply_next(&reply).integer;
        if (!entries_is_internal_key(key)) {
            key_reading_add(&export->reading, key, size);
        }
        reply_skip(&reply); /* time left */
        reply_skip(&reply); /* version */
    }
    return true;
}

static bool put_entry(struct export *export, const struct key_read *read) {
    const struct entry entry = {.key = read->key,
                                .value = read->value,
                                .ttl_ms = read->facts.left_ms > 0 ? read->facts.left_ms : 0};
    struct error error;
    if (entries_write(&export->out, export->form->form, &entry, export->count == 0, &error) !=
        ERROR_NONE) {
        return api_fail(export->exchange, 400, "ERR", "%s", error.message);
    }
    export->count++;
    return send_out(export, false);
}

static bool export_page(struct export *export) {
    struct key_read read;
    bool is_good = true;
    while (is_good && key_reading_next(&export->reading, &read)) {
        /* Deleted and expired keys are left out. In a file, a TTL of 0 means none. */
        is_good = !read.has_value || read.facts.left_ms == 0 || put_entry(export, &read);
    }
    return is_good && !export->reading.has_failed;
}

static bool export_all(struct export *export) {
    entries_write_header(&export->out, export->form->form);
    bool is_good = true;
    while (is_good && !export->is_last) {
        is_good = read_page(export) && export_page(export);
    }
    if (is_good) {
        entries_write_end(&export->out, export->form->form, export->count);
        is_good = send_out(export, true);
    }
    export->exchange->is_cut = !is_good;
    return is_good;
}

static bool export_keys(struct exchange *exchange) {
    struct export export = {.exchange = exchange,
                            .reading = {.exchange = exchange, .value_max = UINT64_MAX},
                            .form = &export_forms[api_asked(exchange, "format")->number],
                            .prefix = api_asked(exchange, "prefix")->text};
    const struct slice begin[] = {slice_of("PROJECT"), slice_of("BEGIN-EXPORT")};
    struct slice reply;
    bool is_good =
        api_enter(exchange) && api_ask(exchange, 2, begin, &reply) && export_all(&export);
    buffer_free(&export.place);
    key_reading_free(&export.reading);
    buffer_free(&export.out);
    return is_good;
}

/* --- import ----------------------------------------------------------------------------------- */

struct import {
    struct exchange *exchange;
    struct text_input text;
    struct entries entries;
    struct keyv keyv;
    struct buffer table;    /* that is wanted of a dump; with its NUL */
    struct buffer format;   /* the same */
    struct buffer encoding; /* the same */
    bool replaces;
    bool is_dry;
    struct import_check check; /* of a dry run */
    uint64_t n_batch;          /* commands between MULTI and EXEC */
    uint64_t batch_bytes;
    uint64_t words;
    uint64_t quota;
    uint64_t used_bytes; /* by the project before the import */
    uint64_t stored;
    uint64_t bytes;
    bool is_crowded; /* no room for an entry of the file */
};

/* What is read of an entry is held until all of it is there. */
static ssize_t read_body(void *data, void *buffer, size_t size) {
    struct import *import = data;
    struct http_connection *connection = import->exchange->connection;
    uint64_t wanted = import->entries.window.bytes.size;
    import->is_crowded =
        wanted > connection->held && !http_hold(connection, wanted - connection->held);
    return import->is_crowded ? -1 : http_read_body(import->exchange, buffer, size);
}

/* Which keys came to be stored before something went wrong. */
static bool fail_import(struct import *import, uint64_t line, const char *words) {
    const char *what = import->replaces ? "nothing was changed" : "";
    char stored[64] = "";
    if (!import->replaces && !import->is_dry) {
        snprintf(stored, sizeof stored, "%" PRIu64 " keys were imported", import->stored);
    }
    if (import->is_crowded) {
        words = "memory limit for large values reached; try again later";
    }
    return api_fail(import->exchange, import->is_crowded ? 429 : 400,
                    import->is_crowded ? "BUSY" : "ERR", "line %" PRIu64 ": %s; %s%s", line, words,
                    what, stored);
}

/* Carries out what is queued, and looks for errors among the answers. */
static bool run_batch(struct import *import) {
    struct exchange *exchange = import->exchange;
    struct slice reply;
    if (import->n_batch == 0) {
        return true;
    }
    if (!api_exec(exchange, (unsigned)import->n_batch, &reply)) {
        return false;
    }
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        struct reply result = reply_next(&reply);
        if (result.kind == REPLY_ERROR) {
            return api_fail_reply(exchange, result.text);
        }
        import->stored++;
    }
    import->n_batch = 0;
    import->batch_bytes = 0;
    return true;
}

static void queue(struct import *import, unsigned argc, const struct slice *argv) {
    if (import->n_batch == 0) {
        link_say(&import->exchange->link, "MULTI");
    }
    link_send(&import->exchange->link, argc, argv);
    import->n_batch++;
}

static const char too_large_to_replace[] =
    "the file is too large to replace the project's keys in one transaction; nothing was changed: "
    "import it into an empty project with strategy=merge";

/* One transaction replaces all, so its bounds are those of a request. */
static bool fits(struct import *import, const struct entry *entry) {
    uint64_t bytes = import->bytes + entry->key.size + entry->value.size;
    import->words += entry->ttl_ms > 0 ? 6 : 4;
    return !import->replaces ||
           (import->words <= REPLACE_WORDS && bytes <= import->exchange->http->max_value);
}

static bool store(struct import *import, const struct entry *entry) {
    char ttl[24];
    size_t size = entry->key.size + entry->value.size;
    const struct slice argv[] = {
        slice_of("SET"), entry->key, entry->value, slice_of("PX"),
        slice_make(ttl, (size_t)snprintf(ttl, sizeof ttl, "%" PRId64, entry->ttl_ms))};
    bool is_full = import->n_batch == BATCH_KEYS ||
                   (import->n_batch > 0 && import->batch_bytes + size > BATCH_BYTES);
    if (!fits(import, entry)) {
        return api_fail(import->exchange, 413, "TOOBIG", "%s", too_large_to_replace);
    }
    if (is_full && !import->replaces && !run_batch(import)) {
        return false;
    }
    import->bytes += size;
    import->batch_bytes += size;
    queue(import, entry->ttl_ms > 0 ? 5 : 3, argv);
    return true;
}

static bool check_entry(struct import *import, const struct entry *entry) {
    if (entry->value.size <= import->exchange->http->max_value) {
        if (!fits(import, entry)) {
            return import_check_refuse(&import->check, entry->line, "TOOBIG",
                                       too_large_to_replace) &&
                   import_check_finish(&import->check, false);
        }
        import->bytes += entry->key.size + entry->value.size;
        import->stored++;
    }
    return import_check_row(&import->check, entry);
}

/* Rows of Keyv's tables expire when their values say so. */
static bool take_entry(struct import *import, struct entry *entry) {
    enum entries_form form = import->entries.form;
    if (form == ENTRIES_TABLE || form == ENTRIES_ARRAY) {
        import->keyv.kind = KEYV_PREFIXES;
    }
    int64_t now_ms = (int64_t)clock_wall_ms();
    bool is_taken =
        entry_settle(entry, now_ms) && keyv_convert(&import->keyv, entry, now_ms) == KEYV_TAKEN;
    return !is_taken || (import->is_dry ? check_entry(import, entry) : store(import, entry));
}

/* Returns true if reading continues, which only a dry run does. */
static bool report_parse_error(struct import *import, const struct error *error) {
    bool is_text = error->code == ERROR_IO && import->text.error.code != ERROR_NONE;
    const char *message = is_text ? import->text.error.message : error->message;
    uint64_t line = import->entries.window.line;
    /* The parsers begin most messages with the line where the row starts. */
    if (strncmp(message, "line ", 5) == 0) {
        char *end;
        line = strtoull(message + 5, &end, 10);
        message = end + strspn(end, ":, ");
    }
    if (!import->is_dry || import->is_crowded) {
        return fail_import(import, line, message);
    }
    return import_check_refuse(&import->check, line, "ERR", message) &&
           (import->entries.window.resume != RESUME_NEVER ||
            import_check_finish(&import->check, false));
}

static bool read_entries(struct import *import) {
    struct entry entry;
    struct error error = {0};
    bool found = true;
    bool is_good = true;
    while (is_good && found) {
        fiber_yield_if_due();
        if (entries_next(&import->entries, &entry, &found, &error) != ERROR_NONE) {
            is_good = report_parse_error(import, &error);
            found = true; /* not the end of the file */
        } else if (found) {
            is_good = take_entry(import, &entry);
        }
    }
    return is_good && (!import->is_dry || import_check_finish(&import->check, true));
}

/* What the project may hold; asked first, since within the transaction the keys of before would go
 * before a part of the others is refused. */
static bool learn_quota(struct import *import) {
    struct slice reply;
    import->quota = UINT64_MAX;
    link_say(&import->exchange->link, "PROJECT", "INFO");
    if (!link_receive(&import->exchange->link, LINK_WAIT_MS, &reply)) {
        return api_fail_link(import->exchange);
    }
    if (reply.data[0] == '-') {
        /* Without authentication, the first write creates the project. */
        return slice_has_prefix(reply, "-NOPROJECT ") ||
               api_fail_reply(import->exchange, reply_next(&reply).text);
    }
    for (int64_t n = reply_next(&reply).integer / 2; n > 0; n--) {
        struct slice name = reply_next(&reply).text;
        struct reply value = reply_next(&reply);
        if (slice_equal(name, slice_of("quota_bytes"))) {
            import->quota = (uint64_t)value.integer;
        } else if (slice_equal(name, slice_of("used_bytes"))) {
            import->used_bytes = (uint64_t)value.integer;
        }
    }
    return true;
}

static void begin_replacement(struct import *import) {
    const struct slice flush[] = {slice_of("FLUSHDB")};
    queue(import, 1, flush);
}

static void begin_dry_run(struct import *import) {
    /* A replacement is compared with the quota as a whole, at its end. */
    import_check_init(&import->check, import->exchange,
                      import->replaces ? UINT64_MAX : import->quota, import->used_bytes);
}

/* Nothing at all is what an export that failed leaves, and no reason to delete every key. */
static bool end_replacement(struct import *import) {
    if (import->bytes == 0 && !import->entries.is_whole) {
        return api_fail(import->exchange, 400, "ERR",
                        "the file is empty: did the export fail? Nothing was changed");
    }
    return import->bytes <= import->quota ||
           api_fail(import->exchange, 507, "QUOTA",
                    "the file has %" PRIu64
                    " bytes of keys and values, but the project's quota is %" PRIu64
                    "; nothing was changed",
                    import->bytes, import->quota);
}

/* Columns of a table that were left out. */
static void put_left_out(const struct key_set *names, struct buffer *out) {
    struct slice name;
    if (names->count > 0) {
        json_open(out, "left_out_columns", '[');
        for (size_t at = 0; key_set_next(names, &at, &name);) {
            json_put_words(out, NULL, name);
        }
        json_close(out, ']');
    }
}

static bool run_import(struct import *import) {
    if ((import->is_dry || import->replaces) && !learn_quota(import)) {
        return false;
    }
    if (import->is_dry) {
        begin_dry_run(import);
    } else if (import->replaces) {
        begin_replacement(import);
    }
    bool is_good =
        read_entries(import) && (!import->replaces || end_replacement(import)) && run_batch(import);
    if (is_good) {
        uint64_t keys = import->stored - (import->replaces && !import->is_dry);
        struct buffer *out = api_json(import->exchange);
        json_open(out, NULL, '{');
        json_put_unsigned(out, "keys", keys);
        json_put_unsigned(out, "bytes", import->bytes);
        json_put_bool(out, "stored", !import->is_dry);
        put_left_out(&import->entries.table.columns.others, out);
        if (import->entries.n_converted > 0) {
            json_put_unsigned(out, "converted", import->entries.n_converted);
        }
        json_end_line(out);
    }
    return is_good;
}

/* NULL: left out. */
static const char *take_string(const struct exchange *exchange, const char *name,
                               struct buffer *text) {
    buffer_append_slice(text, api_asked(exchange, name)->text);
    buffer_put_u8(text, '\0');
    return text->size > 1 ? (const char *)text->data : NULL;
}

/* What the words of `format` mean, in their order, and how a table is read. */
static const struct {
    enum entries_form form;
    enum table_form table;
} import_forms[] = {{ENTRIES_AUTO, TABLE_NONE},  {ENTRIES_OBJECT, TABLE_NONE},
                    {ENTRIES_LINES, TABLE_NONE}, {ENTRIES_TABLE, TABLE_CSV},
                    {ENTRIES_TABLE, TABLE_COPY}, {ENTRIES_TABLE, TABLE_SQL},
                    {ENTRIES_TABLE, TABLE_SQL},  {ENTRIES_WRANGLER, TABLE_NONE}};

static bool choose_source(struct exchange *exchange, struct import *import) {
    const struct api_value *format = api_asked(exchange, "format");
    const char *table = take_string(exchange, "table", &import->table);
    const char *name = take_string(exchange, "format", &import->format);
    if (!text_input_init(&import->text, take_string(exchange, "encoding", &import->encoding),
                         read_body, import)) {
        return api_fail(exchange, 400, "ERR",
                        "unknown character encoding in the parameter encoding; use a name such as "
                        "utf-8 or windows-1252");
    }
    entries_init(&import->entries, import_forms[format->number].form, text_input_read,
                 &import->text);
    import->entries.table.form = import_forms[format->number].table;
    if (table != NULL) {
        import->entries.table.sql.table = table;
    }
    sql_writer_name(&import->entries.table.sql.writer, name != NULL ? name : "");
    import->entries.window.text_max = ESCAPED_MAX * exchange->http->max_value + MIB;
    import->entries.window.yield = fiber_yield_if_due;
    return true;
}

static bool import_keys(struct exchange *exchange) {
    struct import import = {.exchange = exchange,
                            .keyv = {.project = ""},
                            .replaces = api_asked(exchange, "strategy")->number == 1,
                            .is_dry = api_asked(exchange, "dry_run")->number == 1};
    bool is_good = choose_source(exchange, &import) && api_enter(exchange) &&
                   http_begin_body(exchange) && run_import(&import);
    import_check_free(&import.check);
    entries_free(&import.entries);
    text_input_free(&import.text);
    keyv_free(&import.keyv);
    buffer_free(&import.table);
    buffer_free(&import.format);
    buffer_free(&import.encoding);
    return is_good;
}

static const struct api_field import_answer[] = {
    API_ALWAYS("keys", API_NUMBER),
    API_ALWAYS("bytes", API_NUMBER),
    API_ALWAYS("stored", API_FLAG),
    API_FIELD("left_out_columns", LIST, NULL),
    API_FIELD("converted", NUMBER,
              "number of values that were converted because JSON does not support their type"),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/export", export_keys, API_READER, .help = "Exports a project's keys as a file",
     .answer_type = "*/*",
     .query = {API_PROJECT,
               {.name = "format",
                .type = API_CHOICE,
                .choices = "lines object csv", /* as export_forms */
                .help = "file format"},
               API_FIELD("prefix", TEXT, "key prefix")}},
    {"POST", "/import", import_keys, API_WRITER,
     .help = "Imports keys from the file in the request body", .answer = import_answer,
     .query = {API_PROJECT,
               API_FIELD("strategy", CHOICE,
                         "merge keeps existing keys that are not in the file; replace deletes them",
                         .choices = "merge replace"),
               {.name = "format",
                .type = API_CHOICE,
                .choices = "auto object lines csv copy sql mysql wrangler", /* as import_forms */
                .help = "file format; auto: detect it"},
               API_FIELD("table", TEXT, "the table to read from an SQL dump"),
               API_FIELD("encoding", TEXT, "character encoding, such as latin1"),
               API_FIELD("dry_run", FLAG, "validate the file without changing anything")},
     .takes_bytes = true},
};

const struct api_theme api_files = API_THEME(routes);
