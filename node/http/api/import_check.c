#include "node/http/api/import_check.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/json.h"

enum {
    REFUSED_MAX = 1000,
    SUMMARIZED_MAX = 3,
    PENDING_MAX = 500,
    PENDING_BYTES_MAX = 128 * 1024,
    SEEN_KEYS_BYTES = 1024 * 1024
};

void import_check_init(struct import_check *check, struct exchange *exchange, uint64_t quota_bytes,
                       uint64_t used_bytes) {
    *check = (struct import_check){.exchange = exchange,
                                   .quota_bytes = quota_bytes,
                                   .used_bytes = used_bytes,
                                   .forecast = {.memory_max = SEEN_KEYS_BYTES}};
    json_open(&check->refused, NULL, '[');
}

void import_check_free(struct import_check *check) {
    key_set_free(&check->forecast.seen);
    buffer_free(&check->pending);
    buffer_free(&check->refused);
    buffer_free(&check->summary);
}

static bool reply_with_refusals(struct import_check *check, bool is_complete) {
    struct exchange *exchange = check->exchange;
    struct buffer *out = &exchange->reply.body;
    buffer_printf(&check->summary, "rows that would be refused: %s%u",
                  is_complete ? "" : "at least ", check->n_refused);
    api_fail_reply(exchange, buffer_slice(&check->summary)); /* sets the status */
    out->size = 0;
    json_open(out, NULL, '{');
    api_put_error(out, buffer_slice(&check->summary));
    json_put_name(out, "refused");
    buffer_append_slice(out, buffer_slice(&check->refused));
    json_close(out, ']');
    json_put_bool(out, "complete", is_complete);
    json_end_line(out);
    return false;
}

static bool record(struct import_check *check, uint64_t line, const char *code,
                   const char *message) {
    if (check->n_refused == REFUSED_MAX) {
        return reply_with_refusals(check, false);
    }
    if (check->n_refused == 0) {
        buffer_printf(&check->summary, "%s ", code);
    }
    if (check->n_refused++ < SUMMARIZED_MAX) {
        buffer_printf(&check->summary, "line %" PRIu64 ": %s; ", line, message);
    }
    json_open(&check->refused, NULL, '{');
    json_put_unsigned(&check->refused, "line", line);
    json_put_text(&check->refused, "code", code);
    json_put_words(&check->refused, "message", slice_of(message));
    json_close(&check->refused, '}');
    return true;
}

static bool check_pending(struct import_check *check) {
    struct reader rows = reader_make(buffer_slice(&check->pending));
    struct slice reply;
    if (check->n_pending == 0) {
        return true;
    }
    if (!api_exec(check->exchange, 2 * check->n_pending, &reply)) {
        return false;
    }
    (void)reply_next(&reply);
    for (; check->n_pending > 0; check->n_pending--) {
        struct forecast_row row = {0};
        uint64_t line = reader_u64(&rows);
        row.size = reader_u64(&rows);
        row.key = reader_take(&rows, reader_u64(&rows));
        bool exists = reply_next(&reply).integer > 0;
        row.old_size = (uint64_t)reply_next(&reply).integer + (exists ? row.key.size : 0);
        if (!quota_forecast_admit(&check->forecast, &row, check->quota_bytes, &check->used_bytes) &&
            !record(check, line, "QUOTA", "the project would exceed its quota")) {
            return false;
        }
    }
    check->pending.size = 0;
    return true;
}

bool import_check_refuse(struct import_check *check, uint64_t line, const char *code,
                         const char *message) {
    return check_pending(check) && record(check, line, code, message);
}

bool import_check_row(struct import_check *check, const struct entry *entry) {
    struct link *link = &check->exchange->link;
    if (entry->value.size > check->exchange->http->max_value) {
        char message[96];
        snprintf(message, sizeof message, "the value has %zu bytes, which exceeds max_value",
                 entry->value.size);
        return import_check_refuse(check, entry->line, "TOOBIG", message);
    }
    if (check->quota_bytes == UINT64_MAX) {
        return true;
    }
    if (check->n_pending++ == 0) {
        link_say(link, "MULTI");
    }
    link_send(link, 2, (const struct slice[]){slice_of("EXISTS"), entry->key});
    link_send(link, 2, (const struct slice[]){slice_of("STRLEN"), entry->key});
    buffer_put_u64(&check->pending, entry->line);
    buffer_put_u64(&check->pending, entry->key.size + entry->value.size);
    buffer_put_u64(&check->pending, entry->key.size);
    buffer_append_slice(&check->pending, entry->key);
    return (check->n_pending < PENDING_MAX && check->pending.size < PENDING_BYTES_MAX) ||
           check_pending(check);
}

bool import_check_finish(struct import_check *check, bool is_complete) {
    return check_pending(check) &&
           (check->n_refused == 0 || reply_with_refusals(check, is_complete));
}
