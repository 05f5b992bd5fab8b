#include <stdio.h>

#include "base/assert.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

static void write_integers(struct buffer *out, struct slice numbers) {
    struct reader reader = reader_make(numbers);
    size_t count = numbers.size / sizeof(uint64_t);
    resp_write_array(out, count);
    for (size_t i = 0; i < count; i++) {
        resp_write_integer(out, (int64_t)reader_u64(&reader));
    }
}

/* The elements stand in the order in which RESP has them. */
static void write_array(struct buffer *out, struct slice elements, int version) {
    struct reader reader = reader_make(elements);
    buffer_reserve(out, elements.size);
    resp_write_array(out, reader_u32(&reader));
    while (reader.rest.size > 0) {
        switch (reader_u8(&reader)) {
        case RESULT_TAG_NIL:
            resp_write_null(out, version);
            break;
        case RESULT_TAG_BULK:
            resp_write_bulk(out, reader_bytes(&reader));
            break;
        case RESULT_TAG_INTEGER:
            resp_write_integer(out, (int64_t)reader_u64(&reader));
            break;
        default:
            resp_write_array(out, reader_u32(&reader));
            break;
        }
    }
}

/* The words that the state machine answers are short. */
static void write_status(struct buffer *out, struct slice word) {
    char text[64];
    slice_to_text(word, text, sizeof text);
    resp_write_simple(out, text);
}

/* ONCE stores results in replicated state, so every release must produce the same bytes for them.
 * The endings of such messages are therefore reworded here instead of in the state machine. */
static const char *const rewordings[][2] = {
    {"together; this command was not carried out", "in total; this command was not executed"},
    {"a project's token does not administer projects",
     "a project token cannot manage projects; authenticate as service or admin"},
    {"a token of this number exists; try again", "the generated token ID is in use; try again"},
    {"bytes together", "bytes in total; read fewer keys at a time"},
    {"impossible token", "invalid token ID or access level"},
    {"invalid expire time of a token", "the token's expiry time is out of range"},
    {"another split is under way; try again", "another split is in progress; try again"},
    {"no such slots", "either none or all of its slots in the range to split off"},
    {"a script is run by the leader, not applied",
     "internal error: the log contains a script call instead of its writes"},
    {"a script is run by a node, not read",
     "internal error: a script call was submitted as a read"},
    {"a script's effects name a key twice",
     "internal error: a script's write set contains a duplicate key"},
};

static void write_error(struct buffer *out, const struct result_view *result) {
    char text[ERROR_MESSAGE_SIZE];
    slice_to_text(result->data, text, sizeof text);
    size_t size = strlen(text);
    for (size_t i = 0; i < sizeof rewordings / sizeof rewordings[0]; i++) {
        size_t old_size = strlen(rewordings[i][0]);
        if (size >= old_size && strcmp(text + size - old_size, rewordings[i][0]) == 0) {
            snprintf(text + size - old_size, sizeof text - (size - old_size), "%s",
                     rewordings[i][1]);
            break;
        }
    }
    /* The stored message has only the figures: "project shop: 11 of 10 bytes". */
    if (result->code == ERROR_QUOTA) {
        snprintf(text + size, sizeof text - size,
                 " of the storage quota would be used; delete keys or raise the quota with PROJECT "
                 "SET-QUOTA");
    }
    resp_write_error(out, error_prefix(result->code),
                     size > 0 ? text : error_describe(result->code));
}

static void write_results(struct buffer *out, struct slice results, int version);

void render_result(struct buffer *out, const struct result_view *result, int version) {
    switch (result->kind) {
    case RESULT_OK:
        resp_write_simple(out, "OK");
        return;
    case RESULT_NIL:
        resp_write_null(out, version);
        return;
    case RESULT_INTEGER:
        resp_write_integer(out, result->integer);
        return;
    case RESULT_BULK:
        resp_write_bulk_header(out, result->data.size);
        return;
    case RESULT_ERROR:
        write_error(out, result);
        return;
    case RESULT_INTEGERS:
        write_integers(out, result->data);
        return;
    case RESULT_ARRAY:
        write_array(out, result->data, version);
        return;
    case RESULT_STATUS:
        write_status(out, result->data);
        return;
    case RESULT_RESULTS:
        write_results(out, result->data, version);
        return;
    case RESULT_REPLY:
        buffer_append_slice(out, result->data);
        return;
    case RESULT_LOST: /* the leader has run the script again */
        break;
    }
    ASSERT(false);
}

void render_next_result(struct buffer *out, struct reader *results, int version) {
    struct result_view element = result_next(results);
    render_result(out, &element, version);
    if (element.kind == RESULT_BULK) {
        buffer_append_slice(out, element.data);
        buffer_append(out, "\r\n", 2);
    }
}

static void write_results(struct buffer *out, struct slice results, int version) {
    struct reader reader = reader_make(results);
    uint32_t count = reader_u32(&reader);
    buffer_reserve(out, results.size);
    resp_write_array(out, count);
    for (uint32_t i = 0; i < count; i++) {
        render_next_result(out, &reader, version);
    }
}
