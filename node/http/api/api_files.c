/* GET /export and POST /import connect the engine in formats/transfer to a request. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "formats/transfer/export.h"
#include "formats/transfer/import.h"
#include "node/http/api/keys.h"
#include "node/http/api/session_runner.h"
#include "protocol/health/reason.h"

enum {
    SEEN_KEYS_BYTES = 1024 * 1024,
    /* The table that detects conflicts among these keys takes 12 MiB of the project's budget. */
    CHECKED_KEYS_MAX = 800000,
    UNRESERVED_TABLE_BYTES = 512 * 1024, /* that table's size for a file without converted keys */
    REFUSED_MAX = 1000,                  /* rows that a dry run lists */
    SUMMARIZED_MAX = 3,                  /* those that its error message repeats */
    ESCAPED_MAX = 6                      /* the longest JSON escape of one byte */
};

/* Converts a handler's result to that of an engine callback. */
static int to_code(bool ok) {
    return ok ? 0 : 1;
}

/* --- export ----------------------------------------------------------------------------------- */

static const struct export_format {
    const char *name;
    enum entries_format format;
    const char *type;
    const char *suffix;
} export_formats[] = {{"lines", ENTRIES_LINES, "application/x-ndjson", "jsonl"},
                      {"object", ENTRIES_OBJECT, "application/json", "json"},
                      {"csv", ENTRIES_TABLE, "text/csv; charset=utf-8", "csv"}};

static const struct export_format *requested_format(const struct exchange *exchange) {
    return &export_formats[api_param(exchange, "format")->number];
}

/* The response begins with the first part of the file, so a failure in a small project, or in the
 * first keys of a large one, still gets an error status. */
static int stream_output(void *data, struct slice bytes) {
    struct exchange *exchange = data;
    if (!exchange->streams) {
        exchange->reply.type = requested_format(exchange)->type;
        buffer_printf(&exchange->reply.headers,
                      "Content-Disposition: attachment; filename=export.%s\r\n"
                      "Content-Security-Policy: sandbox\r\n",
                      requested_format(exchange)->suffix);
        http_begin_stream(exchange);
    }
    return to_code(http_stream(exchange, bytes));
}

static int fail_export(void *exchange, bool is_reply, struct slice message) {
    return to_code(is_reply ? api_fail_reply(exchange, message)
                            : api_fail(exchange, 400, "ERR", "%.*s", (int)message.size,
                                       (const char *)message.data));
}

/* Exports the page at *cursor and advances the cursor. `page` keeps a copy of the listing, because
 * the exporter's commands invalidate the reply. */
static bool export_page(struct exchange *exchange, struct exporter *exporter, struct buffer *page,
                        struct reply *cursor) {
    const struct slice argv[] = {slice_of("BROWSE"), api_param(exchange, "prefix")->text,
                                 slice_of("FROM"),   cursor->text,
                                 slice_of("COUNT"),  slice_of("1000")};
    struct slice reply;
    if (!api_call(exchange, 6, argv, &reply)) {
        return false;
    }
    buffer_assign(page, reply);
    reply = buffer_slice(page);
    (void)reply_next(&reply);
    *cursor = reply_next(&reply);
    int code = 0;
    for (int64_t n = reply_next(&reply).integer; n > 0 && code == 0; n--) {
        struct key_read entry = key_parse_entry(&reply);
        code = exporter_add(exporter, entry.key, (uint64_t)entry.metadata.size);
    }
    return code == 0;
}

static bool export_database(struct exchange *exchange, struct exporter *exporter) {
    struct buffer page = {0};
    struct reply cursor = {.kind = REPLY_BULK};
    bool ok = true;
    while (ok && cursor.kind != REPLY_NIL) {
        ok = export_page(exchange, exporter, &page, &cursor);
    }
    buffer_free(&page);
    return ok && exporter_flush(exporter) == 0;
}

static bool export_other_databases(struct session_runner *runner, struct exporter *exporter) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("DATABASES")};
    struct slice reply;
    unsigned databases[LIMIT_DATABASES] = {0};
    bool ok = api_call(runner->exchange, 2, argv, &reply);
    int64_t n = ok ? reply_next(&reply).integer : 0;
    for (int64_t i = 0; i < n; i++) {
        databases[i] = (unsigned)reply_next(&reply).integer;
    }
    for (int64_t i = 1; i < n && ok; i++) {
        runner->base.database = runner->selected = databases[i];
        ok = api_select(runner->exchange, databases[i]) &&
             export_database(runner->exchange, exporter);
    }
    return ok;
}

static bool export_keys(struct exchange *exchange) {
    static const struct exporter_callbacks callbacks = {.write = stream_output,
                                                        .fail = fail_export};
    const struct slice begin[] = {slice_of("PROJECT"), slice_of("BEGIN-EXPORT")};
    struct slice reply;
    if (!api_open_project(exchange) || !api_call(exchange, 2, begin, &reply)) {
        return false;
    }
    struct session_runner runner = session_runner_make(exchange);
    struct exporter exporter = {.runner = &runner.base,
                                .callbacks = &callbacks,
                                .data = exchange,
                                .format = requested_format(exchange)->format,
                                .allows_torn = api_param(exchange, "allow_torn")->number == 1};
    exporter_begin(&exporter);
    bool ok = export_database(exchange, &exporter) &&
              (api_param(exchange, "db")->is_given || export_other_databases(&runner, &exporter)) &&
              exporter_finish(&exporter) == 0;
    exchange->is_truncated = !ok;
    exporter_free(&exporter);
    return ok;
}

/* --- import ----------------------------------------------------------------------------------- */

struct import {
    struct exchange *exchange;
    struct importer importer;
    struct import_target target;
    uint64_t n_arguments; /* in the transaction of a replacement */
    bool is_busy; /* It was evicted, or an entry did not fit in the budget for request bodies. */
    struct buffer refused; /* the rows that a dry run has refused, as JSON array elements */
    unsigned n_refused;
    struct buffer summary; /* its error reply: a code, a space and the first few refusals */
};

static bool reserve_memory(struct import *import) {
    struct http_connection *connection = import->exchange->connection;
    size_t table_bytes = import->importer.origins.memory_bytes;
    uint64_t wanted = import->importer.entries.window.bytes.size +
                      (table_bytes > UNRESERVED_TABLE_BYTES ? table_bytes : 0);
    return wanted <= connection->held || http_reserve_memory(connection, wanted - connection->held);
}

static ssize_t reserve_and_read(struct import *import, void *buffer, size_t size) {
    bool fits = reserve_memory(import);
    ssize_t n = fits ? http_read_body(import->exchange, buffer, size) : -1;
    import->is_busy = !fits || import->exchange->connection->is_evicted;
    return n;
}

/* The parser's buffer, which holds a whole entry, and the table that detects conflicts count toward
 * the budget for request bodies. If both do not fit, or another project needs their memory, the
 * import continues without the table. */
static ssize_t read_body(void *data, void *buffer, size_t size) {
    struct import *import = data;
    ssize_t n = reserve_and_read(import, buffer, size);
    if (import->is_busy && !import->exchange->upload.has_lost_slot &&
        import->importer.origins.memory_bytes > UNRESERVED_TABLE_BYTES) {
        origins_give_up(&import->importer.origins);
        import->exchange->connection->is_evicted = false;
        n = reserve_and_read(import, buffer, size);
    }
    return n;
}

/* A failed import may have requests in flight, so it cannot count the evictions. */
static void warn_of_evictions_on_failure(struct import *import) {
    if (!import->importer.is_dry && import->target.space.evicting_databases != 0) {
        import->exchange->error_suffix = "; " IMPORT_EVICTIONS_UNKNOWN;
    }
}

static bool fail_write(struct import *import, struct slice reply) {
    if (import->importer.is_staged) { /* A refused commit has changed nothing. */
        import->exchange->error_suffix = NULL;
    }
    return api_fail_reply(import->exchange, reply);
}

/* The message also says how many keys were stored before the error. */
static bool fail_import(struct import *import, uint64_t line, const char *message) {
    const char *unchanged = import->importer.replaces ? "nothing was changed" : "";
    char stored[64] = "";
    if (!import->importer.replaces && !import->importer.is_dry) {
        snprintf(stored, sizeof stored, "%" PRIu64 " keys were imported", import->importer.n_keys);
    }
    if (import->exchange->upload.has_lost_slot) {
        message = "the file arrived too slowly while other projects were waiting; try again later";
    } else if (import->is_busy) {
        message = "memory limit for large values reached; try again later";
    }
    return api_fail(import->exchange, import->is_busy ? 429 : 400, import->is_busy ? "BUSY" : "ERR",
                    "line %" PRIu64 ": %s; %s%s", line, message, unchanged, stored);
}

/* Responds with the summary as an error, and leaves the JSON object open for details. */
static void begin_failure(struct import *import) {
    struct buffer *out = &import->exchange->reply.body;
    api_fail_reply(import->exchange, buffer_slice(&import->summary)); /* sets the status */
    out->size = 0;
    json_open(out, NULL, '{');
    api_put_error(out, buffer_slice(&import->summary));
}

/* Responds with the refused rows. `is_complete` says whether the whole file was read. */
static bool fail_dry_run(struct import *import, bool is_complete) {
    struct buffer *out = &import->exchange->reply.body;
    buffer_printf(&import->summary, "rows that would be refused: %s%u",
                  is_complete ? "" : "at least ", import->n_refused);
    begin_failure(import);
    json_open(out, "refused", '[');
    buffer_append_slice(out, buffer_slice(&import->refused));
    json_close(out, ']');
    json_put_bool(out, "complete", is_complete);
    json_end_line(out);
    return false;
}

static bool record_refusal(struct import *import, uint64_t line, const char *code,
                           const char *message) {
    if (import->n_refused == REFUSED_MAX) {
        return fail_dry_run(import, false);
    }
    if (import->n_refused == 0) {
        buffer_printf(&import->summary, "%s ", code);
    }
    if (import->n_refused++ < SUMMARIZED_MAX) {
        buffer_printf(&import->summary, "line %" PRIu64 ": %s; ", line, message);
    }
    json_open(&import->refused, NULL, '{');
    json_put_unsigned(&import->refused, "line", line);
    json_put_text(&import->refused, "code", code);
    json_put_message(&import->refused, "message", slice_of(message));
    json_close(&import->refused, '}');
    return true;
}

/* Checks the queued rows first, so that the refusals stay in line order. */
static bool refuse_row(struct import *import, uint64_t line, const char *code,
                       const char *message) {
    return importer_flush(&import->importer) == 0 && record_refusal(import, line, code, message);
}

/* Returns true if reading continues, which only a dry run does. */
static bool report_parse_error(struct import *import, uint64_t line, struct slice error) {
    char text[ERROR_MESSAGE_SIZE];
    char *message = text;
    slice_to_text(error, text, sizeof text);
    /* The parsers begin most messages with the line where the row starts. */
    if (slice_has_prefix(error, "line ")) {
        line = strtoull(text + 5, &message, 10);
        message += strspn(message, ":, ");
    }
    if (!import->importer.is_dry || import->is_busy) {
        return fail_import(import, line, message);
    }
    return refuse_row(import, line, "ERR", message) &&
           (import->importer.entries.window.resume != RESUME_NEVER || fail_dry_run(import, false));
}

static bool report_conflict(struct import *import, uint64_t line, struct slice error) {
    char message[ERROR_MESSAGE_SIZE];
    slice_to_text(error, message, sizeof message);
    return import->importer.is_dry ? refuse_row(import, line, "ERR", message)
                                   : fail_import(import, line, message);
}

/* IMPORT_NOT_KEYV cannot occur, because this route never unwraps Keyv's values. */
static int report_refusal(void *data, enum import_refusal cause, uint64_t line,
                          struct slice message) {
    struct import *import = data;
    if (cause == IMPORT_CONFLICT) {
        return to_code(report_conflict(import, line, message));
    }
    if (cause == IMPORT_QUOTA) {
        return to_code(record_refusal(import, line, "QUOTA", "the project would exceed its quota"));
    }
    return to_code(cause == IMPORT_REPLY || cause == IMPORT_TRIAL_WRITE_FAILED
                       ? fail_write(import, message)
                       : report_parse_error(import, line, message));
}

static bool fail_replacement_size(struct import *import, uint64_t line) {
    static const char message[] =
        "the file is too large to replace the project's keys in one transaction; nothing was "
        "changed: import it into an empty project with strategy=merge";
    return import->importer.is_dry
               ? refuse_row(import, line, "TOOBIG", message) && fail_dry_run(import, false)
               : api_fail(import->exchange, 413, "TOOBIG", "%s", message);
}

static int admit_entry(void *data, const struct entry *entry, struct import_target **target) {
    struct import *import = data;
    uint64_t max_value = import->exchange->http->max_value;
    if (import->importer.is_dry && entry_largest_value(entry) > max_value) {
        char message[96];
        snprintf(message, sizeof message, "the value has %zu bytes, which exceeds max_value",
                 entry_largest_value(entry));
        return to_code(refuse_row(import, entry->line, "TOOBIG", message));
    }
    /* Without a stage, a replacement is one transaction, in which each SET counts as one more
     * argument. */
    uint64_t bytes = import->importer.queued_bytes + entry_charged_bytes(entry);
    import->n_arguments += entry->ttl_ms > 0 ? 6 : 4;
    import->n_arguments += entry->database > 0 ? 4 : 0;
    import->n_arguments += entry->chunk.type != NULL ? elements_measure(entry->value).n_cells : 0;
    if (import->importer.replaces && !import->importer.is_staged &&
        (import->n_arguments > IMPORT_REPLACE_ARGUMENTS || bytes > max_value)) {
        return to_code(fail_replacement_size(import, entry->line));
    }
    *target = &import->target;
    return 0;
}

static bool read_space(struct import *import, struct project_space *space) {
    struct slice reply;
    *space = (struct project_space){.quota_bytes = UINT64_MAX};
    link_send_strings(&import->exchange->link, "PROJECT", "INFO");
    if (!api_await_reply(import->exchange, &reply)) {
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
        project_space_set(space, name, (uint64_t)value.integer);
    }
    return true;
}

static bool read_policies(struct import *import) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("LIMITS")};
    struct slice reply;
    if (!import->importer.is_dry || import->target.space.evicting_databases == 0) {
        return true;
    }
    bool ok = api_call(import->exchange, 2, argv, &reply);
    for (int64_t n = ok ? reply_next(&reply).integer / 2 : 0; n > 0; n--) {
        struct slice name = reply_next(&reply).text;
        struct slice value = reply_next(&reply).text;
        if (slice_equal(name, slice_of("maxmemory_policy"))) {
            project_space_set_policies(&import->target.space, value);
        }
    }
    return ok;
}

static int read_batch_space(void *data, struct project_space *space) {
    return to_code(read_space(data, space));
}

static int read_level(void *data, unsigned *level) {
    const struct import *import = data;
    const struct slice argv[] = {slice_of("INFO"), slice_of("cluster")};
    struct slice reply;
    bool ok = api_call(import->exchange, 2, argv, &reply);
    *level = ok ? import_parse_level(reply_next(&reply).text) : 0;
    return to_code(ok);
}

/* A failed export leaves an empty file, which must not delete every key. The quota is checked in
 * advance, because the transaction deletes the old keys even if it refuses new ones. */
static bool check_replacement(struct import *import) {
    uint64_t bytes;
    char text[TALLY_TEXT_SIZE];
    const char *objection = importer_check_replacement(&import->importer, text);
    if (objection != NULL) {
        return api_fail(import->exchange, 400, "ERR",
                        "the file %s. Nothing was changed. To delete every key, clear the project "
                        "or pass allow_empty",
                        objection);
    }
    return importer_replacement_fits(&import->importer, import->target.space.used_bytes,
                                     import->target.space.quota_bytes, &bytes) ||
           api_fail(import->exchange, 507, "QUOTA",
                    "the file has %" PRIu64
                    " bytes of keys and values, but the project's quota is %" PRIu64
                    "; nothing was changed",
                    bytes, import->target.space.quota_bytes);
}

static bool choose_stage(struct import *import) {
    struct exchange *exchange = import->exchange;
    bool overdraws = api_param(exchange, "ignore_quota")->number == 1;
    struct slice reply;
    if (!import->importer.replaces) {
        return !overdraws ||
               api_fail(exchange, 400, "ERR", "ignore_quota requires strategy=replace");
    }
    link_send_strings(&exchange->link, "STAGE", overdraws ? "OVERDRAW" : "ABORT", STAGE_PROBE_ID);
    if (!api_await_reply(exchange, &reply)) {
        return api_fail_link(exchange);
    }
    struct reply result = reply_next(&reply);
    if (result.kind != REPLY_ERROR) {
        importer_use_stage(&import->importer, overdraws);
        return true;
    }
    char message[ERROR_MESSAGE_SIZE];
    slice_to_text(result.text, message, sizeof message);
    return (!overdraws &&
            (import->importer.is_dry || reason_of(message) == REASON_LEVEL_REQUIRED)) ||
           api_fail_reply(exchange, result.text);
}

static bool finish_replacement(struct import *import) {
    struct importer *importer = &import->importer;
    if (importer->is_staged) {
        /* Evictions before the commit cannot affect the staged keys. */
        bool ok = check_replacement(import) && read_space(import, &import->target.space);
        warn_of_evictions_on_failure(import);
        return ok && importer_commit(importer) == 0;
    }
    return importer_try_replacement(importer) == 0 && check_replacement(import) &&
           importer_replace(importer) == 0;
}

/* Lists the table columns that the import ignored. */
static void put_skipped_columns(const struct key_set *names, struct buffer *out) {
    struct slice name;
    if (names->count > 0) {
        json_open(out, "left_out_columns", '[');
        for (size_t at = 0; key_set_next(names, &at, &name);) {
            json_put_message(out, NULL, name);
        }
        json_close(out, ']');
    }
}

static void put_totals(const struct importer *importer, struct buffer *out) {
    json_put_unsigned(out, "keys", importer->n_keys);
    json_put_unsigned(out, "bytes", importer->bytes);
    json_put_bool(out, "stored", !importer->is_dry);
    const struct import_tally tally = importer_tally(importer);
    import_tally_put(&tally, out);
    importer_put_doubts(importer, out);
    put_skipped_columns(&importer->entries.table.columns.others, out);
    if (importer->entries.n_torn > 0) {
        json_put_unsigned(out, "torn", importer->entries.n_torn);
    }
    if (importer->entries.n_non_json_values > 0) {
        json_put_unsigned(out, "converted", importer->entries.n_non_json_values);
    }
}

static bool count_evictions(struct import *import, struct import_evictions *evictions) {
    struct project_space after = importer_predict_space(&import->importer, &import->target);
    bool ok = import->importer.is_dry || read_space(import, &after);
    import_evictions_add(evictions, &import->target.space, &after,
                         import->target.written_databases);
    return ok;
}

static bool respond_with_totals(struct import *import) {
    struct import_evictions evictions = {0};
    if (!count_evictions(import, &evictions)) {
        return false;
    }
    struct buffer *out = api_json(import->exchange);
    if (evictions.may_lack_keys) {
        buffer_assign(&import->summary, slice_of("QUOTA "));
        import_evictions_describe(&evictions, import->importer.is_dry, &import->summary);
        begin_failure(import);
    } else {
        json_open(out, NULL, '{');
    }
    put_totals(&import->importer, out);
    import_evictions_put(&evictions, out);
    json_end_line(out);
    return !evictions.may_lack_keys;
}

static bool run_import(struct import *import) {
    struct importer *importer = &import->importer;
    importer->entries.window.text_max = ESCAPED_MAX * import->exchange->http->max_value + MIB;
    importer->entries.window.yield = fiber_yield_if_due;
    bool ok =
        read_space(import, &import->target.space) && read_policies(import) && choose_stage(import);
    import->target.has_keys = import->target.space.used_bytes > 0;
    if (!importer->replaces) {
        warn_of_evictions_on_failure(import);
    }
    while (ok && !importer->is_done) {
        fiber_yield_if_due();
        ok = importer_step(importer) == 0;
    }
    ok = loader_clean_up(&importer->loader) == 0 && ok;
    ok = ok && (import->n_refused == 0 || fail_dry_run(import, true)) &&
         (!importer->replaces || finish_replacement(import));
    stage_abort(&importer->stage);
    return ok && respond_with_totals(import);
}

/* Returns a copy for mem_free(), or NULL if the parameter is absent or empty. */
static char *copy_parameter(const struct exchange *exchange, const char *name) {
    struct slice text = api_param(exchange, name)->text;
    return text.size > 0 ? slice_dup(text) : NULL;
}

static bool import_keys(struct exchange *exchange) {
    static const struct importer_callbacks callbacks = {.read = read_body,
                                                        .admit = admit_entry,
                                                        .refuse = report_refusal,
                                                        .read_space = read_batch_space,
                                                        .read_level = read_level};
    bool is_dry = api_param(exchange, "dry_run")->number == 1;
    struct session_runner runner = session_runner_make(exchange);
    struct import import = {.exchange = exchange,
                            .target = {.name_size = api_param(exchange, "project")->text.size}};
    import.importer = (struct importer){.runner = &runner.base,
                                        .callbacks = &callbacks,
                                        .data = &import,
                                        .keyv_converter = {.project = ""},
                                        .is_dry = is_dry,
                                        .replaces = api_param(exchange, "strategy")->number == 1,
                                        .has_one_database = api_param(exchange, "db")->is_given,
                                        .database = (unsigned)api_param(exchange, "db")->number,
                                        .queue_rows_max = IMPORT_BATCH_ROWS,
                                        .queue_bytes_max = IMPORT_BATCH_BYTES,
                                        .transaction_bytes_max =
                                            exchange->http->max_value + IMPORT_TRANSACTION_BYTES,
                                        .seen_bytes_max = SEEN_KEYS_BYTES,
                                        .origins.keys_max = CHECKED_KEYS_MAX};
    import.importer.consent.allows_empty = api_param(exchange, "allow_empty")->number == 1;
    char *format = copy_parameter(exchange, "format"); /* the route has validated it */
    char *encoding = copy_parameter(exchange, "encoding");
    char *table = copy_parameter(exchange, "table");
    bool ok =
        importer_open(&import.importer, NULL, format, encoding, table) == IMPORT_OPENED
            ? api_open_project(exchange) && http_begin_body(exchange) && run_import(&import)
            : api_fail(exchange, 400, "ERR",
                       "unknown character encoding in the parameter encoding; use a name such as "
                       "utf-8 or windows-1252");
    importer_free(&import.importer);
    buffer_free(&import.refused);
    buffer_free(&import.summary);
    mem_free(format);
    mem_free(encoding);
    mem_free(table);
    return ok;
}

static const struct api_field import_response[] = {
    API_ALWAYS("keys", API_NUMBER),
    API_ALWAYS("bytes", API_NUMBER),
    API_ALWAYS("stored", API_FLAG),
    API_FIELD("left_out_columns", LIST, NULL),
    API_FIELD("left_out_tables", LIST,
              "up to five tables with rows, if the selected table of a dump is empty"),
    API_FIELD("expired", NUMBER, "number of keys that were left out because they had expired"),
    API_FIELD("torn", NUMBER, "number of collections that changed during their export"),
    API_FIELD("evicted_keys", NUMBER, "number of keys that were evicted during the import"),
    API_FIELD("bytes_to_evict", NUMBER, "size of the keys that will be evicted to fit the quota"),
    API_FIELD("may_lack_keys", FLAG,
              "whether imported keys may be evicted; the status is then 507"),
    API_FIELD("may_be_truncated", FLAG, "whether an SQL dump lacks its closing line"),
    API_FIELD("may_have_conflicts", FLAG,
              "whether two different keys of the file may have the same name in the project"),
    API_FIELD("converted", NUMBER,
              "number of values that were converted because JSON does not support their type"),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/export", export_keys, API_READER, .help = "Exports a project's keys as a file",
     .response_type = "*/*",
     .query = {API_PROJECT,
               {.name = "format",
                .type = API_CHOICE,
                .choices = "lines object csv", /* in the order of export_formats */
                .help = "file format"},
               API_FIELD("prefix", TEXT, "key prefix"),
               API_FIELD("allow_torn", FLAG,
                         "mark a large collection that keeps changing as torn, instead of failing"),
               API_DATABASE}},
    {"POST", "/import", import_keys, API_WRITER,
     .help = "Imports keys from the file in the request body", .response = import_response,
     .query = {API_PROJECT,
               API_FIELD("strategy", CHOICE,
                         "merge keeps existing keys that are not in the file; replace deletes them",
                         .choices = "merge replace"),
               {.name = "format",
                .type = API_CHOICE,
                .choices = "auto object lines csv copy sql mysql wrangler",
                .help = "file format; auto: detect it"},
               API_FIELD("table", TEXT, "the table to read from an SQL dump"),
               API_FIELD("encoding", TEXT, "character encoding, such as latin1"),
               API_FIELD("dry_run", FLAG, "validate the file without changing anything"),
               API_FIELD("allow_empty", FLAG, "let a file without keys replace the project's keys"),
               API_FIELD("ignore_quota", FLAG,
                         "let a replacement exceed the quota; requires the admin or platform role"),
               API_DATABASE},
     .has_raw_body = true},
};

const struct api_route_table api_files = API_ROUTE_TABLE(routes);
