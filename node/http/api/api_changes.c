/* GET /changes streams the events of WATCHKEYS as server-sent events. docs/guarantees.md explains
 * the indexes and how to resume on another node. */
#include <inttypes.h>
#include <stdio.h>

#include "base/json.h"
#include "base/number.h"
#include "node/http/api/api.h"
#include "os/clock.h"

enum { IDLE_TIMEOUT_MS = 15000 /* a healthy watch reports progress every few seconds */ };

/* Finds the index from which a reconnecting EventSource resumes. The client may have received only
 * some events of its last index, so that index is sent again. */
static bool parse_last_event_id(struct exchange *exchange, uint64_t *index) {
    int64_t last = 0;
    if (!number_parse_integer(exchange->request->last_event_id, &last) || last < 0) {
        return api_fail(exchange, 400, "ERR", "Last-Event-ID is not a valid event ID");
    }
    *index = (uint64_t)(last - (last > 0));
    return true;
}

/* An EventSource never reconnects after an error status. If the history no longer reaches its
 * position, the watch starts at the present instead, and *is_gone is set. */
static bool start_watch(struct exchange *exchange, struct slice *reply, bool *is_gone) {
    char from[24];
    uint64_t index = api_param(exchange, "from")->number;
    bool continues = exchange->request->last_event_id.size > 0;
    bool has_from = continues || api_param(exchange, "from")->is_given;
    if ((continues && !parse_last_event_id(exchange, &index)) || !api_open_project(exchange)) {
        return false;
    }
    int size = snprintf(from, sizeof from, "%" PRIu64, index);
    const struct slice argv[] = {slice_of("WATCHKEYS"), api_param(exchange, "prefix")->text,
                                 slice_of("EVICTED"), slice_of("FROM"),
                                 slice_make(from, (size_t)size)};
    if (api_call(exchange, has_from ? 5 : 3, argv, reply)) {
        return true;
    }
    *is_gone = continues && exchange->reply.status == 410;
    return *is_gone && api_call(exchange, 3, argv, reply);
}

/* An EventSource ignores events that it has no listener for, so an eviction is a marked `del`. */
static void put_event(struct buffer *out, int64_t index, struct slice kind, struct slice key) {
    bool is_eviction = slice_equal(kind, slice_of("evicted"));
    kind = is_eviction ? slice_of("del") : kind;
    buffer_printf(out, "id: %" PRId64 "\nevent: %.*s\ndata: ", index, (int)kind.size,
                  (const char *)kind.data);
    json_open(out, NULL, '{');
    if (key.size > 0) {
        json_put_bytes(out, "key", key);
    }
    if (is_eviction) {
        json_put_bool(out, "evicted", true);
    }
    json_end_line(out);
    buffer_put_u8(out, '\n');
}

/* Appends the event that says why a watch has ended. */
static void put_end(struct buffer *out, struct slice text) {
    bool is_gone = text.size > 4 && memcmp(text.data, "GONE", 4) == 0;
    buffer_printf(out, "event: %s\ndata: ", is_gone ? "gone" : "end");
    json_open(out, NULL, '{');
    json_put_message(out, "message", text);
    json_end_line(out);
    buffer_put_u8(out, '\n');
}

/* Returns false when the stream has ended. */
static bool stream_event(struct exchange *exchange, struct slice reply, struct buffer *out) {
    struct reply first = reply_next(&reply);
    out->size = 0;
    if (first.kind == REPLY_ERROR) {
        put_end(out, first.text);
    } else if (first.integer == 4) {
        (void)reply_next(&reply); /* "event" */
        int64_t index = reply_next(&reply).integer;
        struct slice kind = reply_next(&reply).text;
        put_event(out, index, kind, reply_next(&reply).text);
    }
    return http_stream(exchange, buffer_slice(out)) && first.kind != REPLY_ERROR;
}

static bool follow_changes(struct exchange *exchange) {
    struct buffer out = {0};
    struct slice reply;
    bool is_gone = false;
    if (!start_watch(exchange, &reply, &is_gone) || !http_begin_events(exchange)) {
        return false;
    }
    (void)reply_next(&reply);
    (void)reply_next(&reply);
    (void)reply_next(&reply);
    put_event(&out, reply_next(&reply).integer, slice_of("progress"), slice_of(""));
    if (is_gone) {
        put_end(&out, slice_of("GONE some changes were missed: reload the keys"));
    }
    bool continues = http_stream(exchange, buffer_slice(&out));
    while (continues) {
        continues = http_await_event(exchange, clock_coarse_ms() + IDLE_TIMEOUT_MS, &reply) &&
                    !api_session_has_ended(exchange) && stream_event(exchange, reply, &out);
    }
    buffer_free(&out);
    return true;
}

static const struct api_route routes[] = {
    {"GET", "/changes", follow_changes, API_READER,
     .help = "Streams key changes as server-sent events", .response_type = "text/event-stream",
     .query = {API_PROJECT, API_FIELD("prefix", TEXT, "key prefix"),
               API_FIELD("from", NUMBER,
                         "log index to resume from; if omitted, only new changes are sent",
                         .max = INT64_MAX),
               API_FIELD("lastEventId", TEXT, "alternative to the Last-Event-ID header"),
               API_DATABASE}},
};

const struct api_route_table api_changes = API_ROUTE_TABLE(routes);
