#include "node/http/api/rest_codec.h"

#include "base/json.h"
#include "node/http/server/fiber.h"
#include "node/http/server/reply.h"
#include "node/http/server/request.h"
#include "protocol/commands/table.h"
#include "protocol/resp.h"

/* --- requests --- */

struct decoder {
    struct rest_commands *commands;
    struct error *error;
    struct buffer argument;  /* the one that is being decoded */
    struct buffer arguments; /* the earlier ones of the current command, in RESP */
    unsigned argc;
    unsigned total;
    const struct verb *verb;
    unsigned wrapped_at; /* the position of the command within the current ONCE */
};

static bool invalid(struct decoder *decoder, const char *text) {
    error_set(decoder->error, ERROR_INVALID, "%s", text);
    return false;
}

/* ONCE has its command at position 3, unless the options DONE and AFTER precede it. */
static void note_blocking(struct decoder *decoder, struct slice argument) {
    const struct verb *verb = decoder->verb;
    if (verb != NULL && verb->operation == COMMAND_ONCE) {
        decoder->wrapped_at = decoder->argc <= 3 ? 3 : decoder->wrapped_at;
        if (decoder->argc == decoder->wrapped_at &&
            (slice_equal_nocase(argument, "DONE") || slice_equal_nocase(argument, "AFTER"))) {
            decoder->wrapped_at += 2;
        }
        verb = decoder->argc == decoder->wrapped_at ? verb_find(argument) : NULL;
    }
    decoder->commands->may_block |= verb != NULL && (verb->flags & VERB_BLOCKS) != 0 &&
                                    decoder->commands->kind != REST_TRANSACTION;
}

static bool end_argument(struct decoder *decoder) {
    struct slice argument = buffer_slice(&decoder->argument);
    if (++decoder->total > REST_ARGUMENTS_MAX) {
        error_set(decoder->error, ERROR_TOOBIG, "the request has more than %d arguments",
                  REST_ARGUMENTS_MAX);
        return false;
    }
    if (decoder->argc == 0) {
        decoder->verb = verb_find(argument);
    } else if (decoder->argc == 1) {
        decoder->verb = verb_resolve_subcommand(decoder->verb, 2, (struct slice[]){{0}, argument});
    }
    note_blocking(decoder, argument);
    resp_write_bulk(&decoder->arguments, argument);
    decoder->argument.size = 0;
    decoder->argc++;
    fiber_yield_if_due();
    return true;
}

/* A command that changes the connection would appear to succeed but have no lasting effect. The
 * exceptions are useful within one pipeline. */
bool rest_is_available(const struct verb *verb, enum rest_kind kind) {
    static const char *const in_pipeline[] = {"multi", "exec", "watchver", "consistency", "token"};
    if ((verb->flags & VERB_CONNECTION) == 0 || kind == REST_SUBSCRIPTION) {
        return true;
    }
    for (size_t i = 0; i < sizeof in_pipeline / sizeof in_pipeline[0]; i++) {
        if (strcmp(verb->name, in_pipeline[i]) == 0) {
            return kind == REST_PIPELINE;
        }
    }
    return verb->operation == COMMAND_ONCE && kind != REST_TRANSACTION;
}

static bool end_command(struct decoder *decoder) {
    struct rest_commands *commands = decoder->commands;
    const struct verb *verb = decoder->verb;
    if (decoder->argc == 0) {
        return invalid(decoder, "a command must not be empty");
    }
    if (verb != NULL && !rest_is_available(verb, commands->kind)) {
        error_set(decoder->error, ERROR_INVALID,
                  "the command '%s' is not available in this HTTP request, because it applies to a "
                  "connection; no command was run",
                  verb->name);
        return false;
    }
    if (verb == NULL || (verb->flags & (VERB_WRITE | VERB_READONLY | VERB_CONTROL)) == 0 ||
        strchr(verb->name, '|') != NULL) {
        commands->has_local = true;
    }
    if (verb != NULL && ((verb->flags & VERB_SCRIPT) != 0 || verb->operation == COMMAND_ONCE)) {
        commands->has_script = true;
    }
    resp_write_array(&commands->resp, decoder->argc);
    buffer_append_slice(&commands->resp, buffer_slice(&decoder->arguments));
    commands->count++;
    decoder->arguments.size = 0;
    decoder->argc = 0;
    return true;
}

/* Decodes {"base64": "..."}. */
static bool decode_binary(struct slice object, struct buffer *out) {
    struct json_cursor cursor = json_cursor_make(object, true);
    struct slice name, value;
    struct buffer text = {0};
    bool is_valid = json_next_member(&cursor, &name, &value) &&
                    slice_equal(name, slice_of("\"base64\"")) && value.data[0] == '"' &&
                    json_decode_string(value, &text) && base64_decode(buffer_slice(&text), out) &&
                    !json_next_member(&cursor, &name, &value);
    buffer_free(&text);
    return is_valid;
}

static bool decode_argument(struct decoder *decoder, struct slice json) {
    switch (json.data[0]) {
    case '"':
        json_decode_string_lossy(json, &decoder->argument);
        return true;
    case '[':
        return false;
    case '{':
        return decode_binary(json, &decoder->argument);
    default:
        buffer_append_slice(&decoder->argument, json);
        return true;
    }
}

static bool is_array(struct slice json) {
    struct json_cursor cursor = json_cursor_make(json, true);
    return json_expect(&cursor, '[') == JSON_OK;
}

/* Clients batch unrelated calls into a pipeline, so only this command fails. A connection command
 * is the exception, because the commands after it depend on its effect. */
static bool reject_command(struct decoder *decoder) {
    struct rest_commands *commands = decoder->commands;
    const struct verb *verb = decoder->argc > 0 ? decoder->verb : NULL;
    if (commands->kind == REST_COMMAND) {
        return invalid(decoder, REST_BAD_ARGUMENT "; send several commands to /pipeline");
    }
    if (commands->kind != REST_PIPELINE || (verb != NULL && (verb->flags & VERB_CONNECTION) != 0)) {
        return invalid(decoder, REST_BAD_ARGUMENT "; no command was run");
    }
    buffer_put_u32(&commands->rejected, commands->count);
    decoder->arguments.size = 0;
    decoder->argc = 0;
    buffer_assign(&decoder->argument, slice_of("(rejected)"));
    return end_argument(decoder) && end_command(decoder);
}

static bool decode_command(struct decoder *decoder, struct slice json) {
    struct json_cursor cursor = json_cursor_make(json, true);
    struct slice element;
    bool is_valid = is_array(json) || invalid(decoder, "each command must be a JSON array");
    while (is_valid && json_next_element(&cursor, &element)) {
        if (!decode_argument(decoder, element)) {
            return reject_command(decoder);
        }
        is_valid = end_argument(decoder);
    }
    return is_valid && end_command(decoder);
}

static bool decode_body(struct decoder *decoder, struct slice body) {
    struct json_cursor cursor = json_cursor_make(body, true);
    struct slice element;
    if (!is_array(body) || !json_is_value(body)) {
        return invalid(decoder, "the body must be a JSON array");
    }
    if (decoder->commands->kind == REST_COMMAND) {
        return decode_command(decoder, body);
    }
    bool is_valid = true;
    while (is_valid && json_next_element(&cursor, &element)) {
        is_valid = decode_command(decoder, element);
    }
    return is_valid && (decoder->commands->count > 0 || invalid(decoder, "there is no command"));
}

static bool add_escaped(struct decoder *decoder, struct slice text, bool is_query) {
    return http_percent_decode(text, is_query, &decoder->argument)
               ? end_argument(decoder)
               : invalid(decoder, "the URL has an invalid percent escape");
}

/* Clients also send an empty body with commands that need none, as in POST /get/k. It is therefore
 * an argument only where the command's syntax requires a value. */
static bool needs_value(const struct decoder *decoder) {
    struct slice syntax = slice_of(decoder->verb != NULL ? decoder->verb->syntax : "");
    struct slice word = {0};
    for (unsigned i = 0; i < decoder->argc; i++) {
        word = slice_cut(&syntax, ' ');
        if (slice_has_prefix(word, "[")) {
            return false;
        }
    }
    return slice_equal(word, slice_of("value")) || slice_equal(word, slice_of("message"));
}

static bool decode_url(struct decoder *decoder, struct slice segments, struct slice query,
                       struct slice body) {
    struct slice name, value;
    bool is_valid = true;
    while (is_valid && segments.size > 0) {
        is_valid = add_escaped(decoder, slice_cut(&segments, '/'), false);
    }
    if (is_valid && (body.size > 0 || (body.data != NULL && needs_value(decoder)))) {
        buffer_append_slice(&decoder->argument, body);
        is_valid = end_argument(decoder);
    }
    while (is_valid && http_query_next(&query, &name, &value)) {
        is_valid = slice_equal(name, slice_of("_token")) ||
                   (add_escaped(decoder, name, true) &&
                    (value.size == 0 || add_escaped(decoder, value, true)));
    }
    return is_valid && end_command(decoder);
}

/* @upstash/redis does not escape the channel, so a slash is part of its name. */
static bool decode_subscription(struct decoder *decoder, struct slice segments) {
    return add_escaped(decoder, slice_cut(&segments, '/'), false) &&
           (segments.size == 0 || add_escaped(decoder, segments, false)) && end_command(decoder);
}

/* A base URL with a trailing slash makes some clients send two. */
static struct slice segments_of(struct slice path) {
    while (slice_has_prefix(path, "/")) {
        (void)slice_cut(&path, '/');
    }
    return path;
}

static enum rest_kind kind_of(struct slice segments) {
    struct slice first = slice_cut(&segments, '/');
    if (slice_equal_nocase(first, "subscribe") || slice_equal_nocase(first, "psubscribe")) {
        return REST_SUBSCRIPTION;
    }
    if (segments.size == 0 && slice_equal_nocase(first, "pipeline")) {
        return REST_PIPELINE;
    }
    return segments.size == 0 && slice_equal_nocase(first, "multi-exec") ? REST_TRANSACTION
                                                                         : REST_COMMAND;
}

bool rest_knows_path(struct slice path) {
    struct slice segments = segments_of(path);
    return segments.size == 0 || kind_of(segments) != REST_COMMAND ||
           verb_find(slice_cut(&segments, '/')) != NULL;
}

enum error_code rest_decode(struct slice path, struct slice query, struct slice body,
                            struct rest_commands *commands, struct error *error) {
    struct decoder decoder = {.commands = commands, .error = error};
    struct slice segments = segments_of(path);
    bool is_valid;
    commands->kind = kind_of(segments);
    if (commands->kind == REST_SUBSCRIPTION) {
        is_valid = decode_subscription(&decoder, segments);
    } else if (commands->kind == REST_TRANSACTION) {
        buffer_put_text(&commands->resp, "*1\r\n$5\r\nMULTI\r\n");
        is_valid = decode_body(&decoder, body);
        buffer_put_text(&commands->resp, "*1\r\n$4\r\nEXEC\r\n");
    } else if (commands->kind == REST_PIPELINE || segments.size == 0) {
        is_valid = decode_body(&decoder, body);
    } else {
        is_valid = decode_url(&decoder, segments, query, body);
    }
    buffer_free(&decoder.argument);
    buffer_free(&decoder.arguments);
    return is_valid ? ERROR_NONE : error->code;
}

void rest_commands_free(struct rest_commands *commands) {
    buffer_free(&commands->resp);
    buffer_free(&commands->rejected);
}

/* --- replies --- */

enum { PART_SIZE = 12 * 1024 /* a multiple of 3, so that base64 pads only the last part */ };

static struct slice first_part(struct slice bytes) {
    return slice_make(bytes.data, bytes.size < PART_SIZE ? bytes.size : PART_SIZE);
}

/* The callback comes first, because it accounts for the memory that stays in use during a yield. */
static bool flush(const struct rest_writer *writer) {
    bool continues = writer->flush == NULL || writer->flush(writer->data);
    fiber_yield_if_due();
    return continues;
}

void rest_put_bytes(const struct rest_writer *writer, struct slice bytes) {
    while (bytes.size > 0 && flush(writer)) {
        struct slice part = first_part(bytes);
        if (writer->is_base64) {
            base64_encode(part, writer->out);
        } else {
            buffer_append_slice(writer->out, part);
        }
        bytes = slice_make(bytes.data + part.size, bytes.size - part.size);
    }
}

/* Each byte that is not valid UTF-8 becomes U+FFFD. */
static void put_string(const struct rest_writer *writer, struct slice bytes) {
    buffer_put_u8(writer->out, '"');
    while (bytes.size > 0 && flush(writer)) {
        size_t size = utf8_valid_size(first_part(bytes));
        if (size > 0) {
            json_append_string_part(writer->out, slice_make(bytes.data, size));
        } else {
            utf8_append(writer->out, 0xfffd);
            size = 1;
        }
        bytes = slice_make(bytes.data + size, bytes.size - size);
    }
    buffer_put_u8(writer->out, '"');
}

static void put_error(const struct rest_writer *writer, struct slice text) {
    buffer_put_text(writer->out, "{\"error\":");
    put_string(writer, text);
    buffer_put_u8(writer->out, '}');
}

void rest_put_error(struct buffer *out, struct slice text) {
    put_error(&(struct rest_writer){.out = out}, text);
}

static void put_scalar(const struct rest_writer *writer, const struct reply *reply) {
    struct buffer *out = writer->out;
    if (reply->kind == REPLY_NIL) {
        buffer_put_text(out, "null");
    } else if (reply->kind == REPLY_INTEGER) {
        json_append_integer(out, reply->integer);
    } else if (reply->kind == REPLY_ERROR) {
        put_error(writer, reply->text);
    } else if (writer->is_base64) {
        buffer_put_u8(out, '"');
        rest_put_bytes(writer, reply->text);
        buffer_put_u8(out, '"');
    } else {
        put_string(writer, reply->text);
    }
}

/* A script chooses how deeply its reply is nested, so this does not recurse. */
static void put_value(const struct rest_writer *writer, struct slice *replies) {
    struct buffer *out = writer->out;
    int64_t *left = NULL; /* the remaining elements of each open array */
    size_t depth = 0, capacity = 0;
    do {
        struct reply reply = reply_next(replies);
        json_put_name(out, NULL); /* examines the last byte, so it precedes the flush */
        (void)flush(writer);
        if (depth > 0) {
            left[depth - 1]--;
        }
        if (reply.kind == REPLY_ARRAY) {
            ARRAY_GROW(left, depth, capacity, 4);
            left[depth++] = reply.integer;
            buffer_put_u8(out, '[');
        } else {
            put_scalar(writer, &reply);
        }
        for (; depth > 0 && left[depth - 1] == 0; depth--) {
            buffer_put_u8(out, ']');
        }
    } while (depth > 0);
    mem_free(left);
}

void rest_put_reply(const struct rest_writer *writer, struct slice *replies) {
    if (replies->data[0] == '-') {
        put_error(writer, reply_next(replies).text);
        return;
    }
    /* Clients expect a plain OK as the whole result, but decode one within an array. */
    struct rest_writer result = *writer;
    result.is_base64 = writer->is_base64 && !slice_has_prefix(*replies, "+OK\r\n");
    buffer_put_text(writer->out, "{\"result\":");
    put_value(&result, replies);
    buffer_put_u8(writer->out, '}');
}

/* @upstash/redis treats every line that starts with "data: " as an event of its own. Continuation
 * lines omit the optional space, so that the text of a message cannot forge another message. */
static void put_event_text(struct buffer *out, struct slice text) {
    for (size_t i = 0; i < text.size; i++) {
        uint8_t next = i + 1 < text.size ? text.data[i + 1] : 0;
        if (text.data[i] != '\r' && text.data[i] != '\n') {
            buffer_put_u8(out, text.data[i]);
        } else if (text.data[i] == '\n' || next != '\n') {
            buffer_put_text(out, next == ' ' ? "\ndata: " : "\ndata:");
        }
    }
}

void rest_put_event(struct buffer *out, struct slice push) {
    const char *separator = push.data[0] == '-' ? "event: error\ndata:" : "data: ";
    while (push.size > 0) {
        struct reply part = reply_next(&push);
        if (part.kind != REPLY_ARRAY) {
            buffer_put_text(out, separator);
            put_event_text(out, part.text);
            separator = ",";
        }
    }
    buffer_put_text(out, "\n\n");
}
