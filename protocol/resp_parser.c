#include <limits.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "protocol/resp.h"
#include "protocol/resp_inline.h"

enum {
    /* The input buffer starts at this size and returns to it. */
    INPUT_SIZE_MIN = 16 * 1024,
    /* The minimum space for a socket read, which amortizes the system call. */
    READ_SIZE_MIN = 4 * 1024,
    /* A larger buffer grows by a quarter instead of doubling. */
    INPUT_DOUBLES_UP_TO = 1024 * 1024,
    /* Longer arguments get memory of their own instead of staying in the input buffer. */
    SMALL_BULK_MAX = 32 * 1024,
    ARGS_CAPACITY_MIN = 8,
    /* Larger argument arrays are freed after their command. */
    ARGS_CAPACITY_KEPT = 64,
    END_OF_LINE_SIZE = 2,
    SHORT_HEADER_MAX = 7, /* "$9999" and its line end */
    ERROR_TEXT_SIZE = 96
};

/* Lengths above these are protocol errors, regardless of the configured limits. */
#define ANNOUNCED_BULK_MAX (512 * MIB)
#define ANNOUNCED_ARGS_MAX INT32_MAX

enum parser_state {
    STATE_START,       /* before a command */
    STATE_BULK_HEADER, /* before "$size" of the next argument */
    STATE_BULK_SMALL,  /* waits until argument and line end are in the input buffer */
    STATE_BULK_LARGE,  /* bytes go straight into args[n_args - 1].owned */
    STATE_BULK_SKIP,   /* bytes of an argument that is not kept */
    STATE_BULK_END,    /* line end after a large or skipped argument */
    STATE_BROKEN,
    STATE_FOREIGN /* as STATE_BROKEN */
};

struct arg {
    size_t offset;         /* from the start of the command in the input buffer, when not owned */
    size_t size;           /* bytes */
    struct payload *owned; /* of exactly `size` bytes, or NULL */
};

/* The input buffer:
 *
 *     0      base        gap       next        end       capacity
 *     | free | kept args | skipped | unread    | free    |
 *
 * Small arguments stay in place, as offsets from `base`, until the caller requests the next
 * command. `gap` is valid only while `skipping` is set. The bytes from `gap` to `next` belong to
 * discarded arguments. */
struct resp_parser {
    struct resp_limits limits;
    enum parser_state state;
    uint8_t *input; /* allocated on demand; see resp_parser_release_buffers() */
    size_t capacity;
    size_t base;
    size_t gap;
    size_t next;
    size_t end;
    size_t scanned; /* unread bytes known to hold no LF */
    bool skipping;  /* the command broke a limit: this argument and all after it are skipped */

    bool handed_out;  /* argv of the last command is still in use by the caller */
    uint8_t *retired; /* an old input buffer that the caller's argv points into, or NULL */
    size_t retired_size;

    struct arg *args;
    struct slice *argv;
    unsigned args_capacity;
    uint64_t announced; /* argument count in the array header */
    uint64_t n_begun;   /* arguments started so far, including skipped ones */
    unsigned argc;      /* arguments to return: all, or 1 if there are too many */
    unsigned n_args;    /* used elements of `args` */
    uint64_t total_size;
    uint64_t largest_refused; /* largest argument over max_bulk, or 0 */
    size_t owned_size;        /* bytes of all args[].owned */
    struct slice wire;        /* see struct resp_command */

    size_t bulk_size; /* size of the current argument */
    size_t bulk_done; /* bytes of it that were received (large) or dropped (skip) */

    char error[ERROR_TEXT_SIZE];
    bool saw_http;
};

/* The result of one parser step. */
enum step { STEP_AGAIN, STEP_MORE, STEP_COMMAND, STEP_BROKEN, STEP_FOREIGN };

struct resp_parser *resp_parser_new(const struct resp_limits *limits) {
    ASSERT(limits->max_args > 0 && limits->max_args <= INT_MAX);
    ASSERT(limits->max_inline > 0 && limits->max_inline < SIZE_MAX / 4);
    ASSERT(limits->max_bulk <= ANNOUNCED_BULK_MAX);
    struct resp_parser *parser = mem_zalloc(1, sizeof *parser);
    parser->limits = *limits;
    parser->state = STATE_START;
    return parser;
}

/* Frees the last command's memory outside the input buffer. */
static void args_release(struct resp_parser *parser) {
    for (unsigned i = 0; i < parser->n_args; i++) {
        payload_unref(parser->args[i].owned);
    }
    parser->n_args = 0;
    parser->owned_size = 0;
    mem_free(parser->retired);
    parser->retired = NULL;
    parser->retired_size = 0;
    if (parser->args_capacity > ARGS_CAPACITY_KEPT) {
        mem_free(parser->args);
        mem_free(parser->argv);
        parser->args = NULL;
        parser->argv = NULL;
        parser->args_capacity = 0;
    }
}

void resp_parser_free(struct resp_parser *parser) {
    if (parser == NULL) {
        return;
    }
    resp_parser_discard(parser);
    mem_free(parser);
}

void resp_parser_release_buffers(struct resp_parser *parser) {
    if (!resp_parser_is_idle(parser) || parser->handed_out) {
        return;
    }
    args_release(parser);
    mem_free(parser->args);
    mem_free(parser->argv);
    mem_free(parser->input);
    parser->args = NULL;
    parser->argv = NULL;
    parser->args_capacity = 0;
    parser->input = NULL;
    parser->capacity = 0;
    parser->base = 0;
    parser->gap = 0;
    parser->next = 0;
    parser->end = 0;
    parser->scanned = 0;
}

void resp_parser_discard(struct resp_parser *parser) {
    const struct resp_limits limits = parser->limits;
    args_release(parser);
    mem_free(parser->args);
    mem_free(parser->argv);
    mem_free(parser->input);
    *parser = (struct resp_parser){.limits = limits, .state = STATE_START};
}

size_t resp_parser_memory(const struct resp_parser *parser) {
    return sizeof *parser + parser->capacity + parser->retired_size + parser->owned_size +
           parser->args_capacity * (sizeof *parser->args + sizeof *parser->argv);
}

bool resp_parser_is_idle(const struct resp_parser *parser) {
    return parser->state == STATE_START && parser->next == parser->end;
}

const char *resp_parser_error(const struct resp_parser *parser) {
    return parser->error;
}

bool resp_parser_saw_http(const struct resp_parser *parser) {
    ASSERT(parser->state == STATE_FOREIGN);
    return parser->saw_http;
}

/* ---- the input buffer ---- */

/* Moves the kept arguments and the unread bytes to the front of the buffer. */
static void input_compact(struct resp_parser *parser) {
    size_t kept = (parser->skipping ? parser->gap : parser->next) - parser->base;
    size_t unread = parser->end - parser->next;
    memmove(parser->input, parser->input + parser->base, kept);
    memmove(parser->input + kept, parser->input + parser->next, unread);
    parser->base = 0;
    parser->gap = kept;
    parser->next = kept;
    parser->end = kept + unread;
}

static void input_grow(struct resp_parser *parser, size_t wanted) {
    size_t capacity = parser->capacity;
    capacity += capacity <= INPUT_DOUBLES_UP_TO ? capacity : capacity / 4;
    if (capacity - parser->end < wanted) {
        capacity = parser->end + wanted;
    }
    parser->input = mem_realloc(parser->input, capacity);
    parser->capacity = capacity;
}

/* Moves the unread bytes to a new buffer. Returns the old buffer, which the caller must free. */
static uint8_t *input_replace(struct resp_parser *parser, size_t capacity) {
    uint8_t *old = parser->input;
    size_t unread = parser->end - parser->next;
    ASSERT(unread <= capacity);
    parser->input = mem_alloc(capacity);
    parser->capacity = capacity;
    memcpy(parser->input, old + parser->next, unread);
    parser->base = 0;
    parser->next = 0;
    parser->end = unread;
    return old;
}

/* Shrinks the input buffer after a large command. The threshold is higher while there are unread
 * bytes, so that a pipeline of medium-sized commands does not reallocate constantly. */
static void input_trim(struct resp_parser *parser) {
    size_t unread = parser->end - parser->next;
    if (unread == 0) {
        parser->base = parser->next = parser->end = 0;
    }
    bool too_large = parser->capacity > (unread == 0 ? 1 : 4) * INPUT_SIZE_MIN;
    if (too_large && unread <= INPUT_SIZE_MIN) {
        mem_free(input_replace(parser, INPUT_SIZE_MIN));
    }
}

__attribute__((format(printf, 2, 3))) static enum step parser_fail(struct resp_parser *parser,
                                                                   const char *format, ...) {
    va_list args;
    va_start(args, format);
    vsnprintf(parser->error, sizeof parser->error, format, args);
    va_end(args);
    args_release(parser);
    parser->state = STATE_BROKEN;
    parser->next = parser->end;
    input_trim(parser);
    return STEP_BROKEN;
}

static enum step parser_refuse_foreign(struct resp_parser *parser, bool is_http) {
    parser->saw_http = is_http;
    (void)parser_fail(parser, "Protocol error: this port speaks the Redis protocol only");
    parser->state = STATE_FOREIGN;
    return STEP_FOREIGN;
}

/* Bytes that the next read should have room for. */
static size_t input_wanted(const struct resp_parser *parser) {
    size_t unread = parser->end - parser->next;
    if (parser->state != STATE_BULK_SMALL) {
        return READ_SIZE_MIN;
    }
    size_t needed = parser->bulk_size + END_OF_LINE_SIZE;
    size_t missing = needed > unread ? needed - unread : 0;
    return missing > READ_SIZE_MIN ? missing : READ_SIZE_MIN;
}

static void input_make_room(struct resp_parser *parser) {
    if (parser->input == NULL) {
        parser->capacity = INPUT_SIZE_MIN;
        parser->input = mem_alloc(parser->capacity);
        return;
    }
    size_t wanted = input_wanted(parser);
    if (parser->capacity - parser->end >= wanted) {
        return;
    }
    if (parser->handed_out && parser->retired == NULL) {
        /* The caller's argv points into this buffer, so keep it until the next command. */
        size_t old_capacity = parser->capacity;
        size_t needed = parser->end - parser->next + wanted;
        parser->retired = input_replace(parser, needed > INPUT_SIZE_MIN ? needed : INPUT_SIZE_MIN);
        parser->retired_size = old_capacity;
        return;
    }
    input_compact(parser);
    if (parser->capacity - parser->end < wanted) {
        input_grow(parser, wanted);
    }
}

static bool bulk_large_is_open(const struct resp_parser *parser) {
    return parser->state == STATE_BULK_LARGE && parser->bulk_done < parser->bulk_size;
}

void resp_parser_read_buffer(struct resp_parser *parser, uint8_t **data, size_t *size) {
    if (bulk_large_is_open(parser)) {
        *data = parser->args[parser->n_args - 1].owned->data + parser->bulk_done;
        *size = parser->bulk_size - parser->bulk_done;
        return;
    }
    input_make_room(parser);
    *data = parser->input + parser->end;
    *size = parser->capacity - parser->end;
    ASSERT(*size > 0);
}

void resp_parser_filled(struct resp_parser *parser, size_t size) {
    if (bulk_large_is_open(parser)) {
        ASSERT(size <= parser->bulk_size - parser->bulk_done);
        parser->bulk_done += size;
        return;
    }
    ASSERT(size <= parser->capacity - parser->end);
    if (parser->state != STATE_BROKEN && parser->state != STATE_FOREIGN) {
        parser->end += size;
    }
}

/* ---- arguments ---- */

struct payload *resp_parser_take_payload(struct resp_parser *parser, struct slice value,
                                         size_t room) {
    if (!parser->handed_out) {
        return NULL; /* a script's command, which was never parsed */
    }
    for (unsigned i = 0; i < parser->n_args; i++) {
        struct payload *owned = parser->args[i].owned;
        if (payload_is_same_memory(owned, value) && owned->room >= room) {
            parser->owned_size -= parser->args[i].size;
            parser->args[i] = (struct arg){0};
            parser->argv[i] = (struct slice){0};
            return owned;
        }
    }
    return NULL;
}

static void args_push(struct resp_parser *parser, struct arg arg) {
    if (parser->n_args == parser->args_capacity) {
        unsigned capacity =
            parser->args_capacity > 0 ? parser->args_capacity * 2 : ARGS_CAPACITY_MIN;
        parser->args = mem_realloc(parser->args, capacity * sizeof *parser->args);
        parser->argv = mem_realloc(parser->argv, capacity * sizeof *parser->argv);
        parser->args_capacity = capacity;
    }
    parser->args[parser->n_args++] = arg;
}

/* Counts an argument of `size` bytes against the limits; false when it must not be kept. */
static bool args_admit(struct resp_parser *parser, uint64_t size) {
    parser->n_begun++;
    parser->total_size += size;
    if (size > parser->limits.max_bulk && size > parser->largest_refused) {
        parser->largest_refused = size;
    }
    bool fits = size <= parser->limits.max_bulk &&
                parser->total_size <= parser->limits.max_request && parser->n_begun <= parser->argc;
    if (!fits && !parser->skipping) {
        parser->skipping = true;
        parser->gap = parser->next;
    }
    return !parser->skipping;
}

static void command_begin(struct resp_parser *parser, uint64_t announced) {
    parser->announced = announced;
    parser->n_begun = 0;
    parser->argc = announced <= parser->limits.max_args ? (unsigned)announced : 1;
    parser->total_size = 0;
    parser->largest_refused = 0;
    parser->wire.size = 0;
    parser->skipping = false;
}

static enum step command_finish(struct resp_parser *parser) {
    ASSERT(parser->n_args == parser->argc);
    for (unsigned i = 0; i < parser->n_args; i++) {
        const struct arg *arg = &parser->args[i];
        const uint8_t *data =
            arg->owned != NULL ? arg->owned->data : parser->input + parser->base + arg->offset;
        parser->argv[i] = slice_make(data, arg->size);
    }
    parser->state = STATE_START;
    return STEP_COMMAND;
}

static uint64_t command_oversized(const struct resp_parser *parser) {
    if (parser->largest_refused > 0) {
        return parser->largest_refused;
    }
    return parser->total_size > parser->limits.max_request ? parser->total_size : 0;
}

/* ---- lines and numbers ---- */

enum line_status { LINE_READY, LINE_PARTIAL, LINE_TOO_LONG };

/* Finds the line at the start of the unread bytes, without its LF but with its CR. Whether it is
 * too long depends on its bytes alone, never on how they were cut into reads. */
static enum line_status line_find(struct resp_parser *parser, struct slice *line) {
    const uint8_t *start = parser->input + parser->next;
    size_t unread = parser->end - parser->next;
    ASSERT(parser->scanned <= unread);
    const uint8_t *lf = memchr(start + parser->scanned, '\n', unread - parser->scanned);
    if (lf == NULL) {
        parser->scanned = unread;
        /* One more, because the last byte may turn out to be the CR. */
        return unread > parser->limits.max_inline + 1 ? LINE_TOO_LONG : LINE_PARTIAL;
    }
    size_t size = (size_t)(lf - start);
    size_t text_size = size > 0 && start[size - 1] == '\r' ? size - 1 : size;
    if (text_size > parser->limits.max_inline) {
        return LINE_TOO_LONG;
    }
    *line = slice_make(start, size);
    return LINE_READY;
}

static void line_consume(struct resp_parser *parser, struct slice line) {
    parser->next += line.size + 1;
    parser->scanned = 0;
}

/* The number of a header line "<type><number>\r". Like Redis: no plus sign, no leading zeros, no
 * blanks. 18 digits always fit and are far beyond every limit. */
static bool header_number(struct slice line, int64_t *value) {
    if (line.size < 3 || line.data[line.size - 1] != '\r') {
        return false;
    }
    const uint8_t *at = line.data + 1;
    const uint8_t *end = line.data + line.size - 1;
    bool negative = *at == '-';
    if (negative) {
        at++;
    }
    if (at == end || end - at > 18) {
        return false;
    }
    if (*at == '0' && (negative || end - at > 1)) {
        return false;
    }
    int64_t number = 0;
    for (; at < end; at++) {
        if (*at < '0' || *at > '9') {
            return false;
        }
        number = number * 10 + (*at - '0');
    }
    *value = negative ? -number : number;
    return true;
}

/* ---- inline commands ---- */

static enum step inline_split(struct resp_parser *parser, struct slice line) {
    uint8_t *start = parser->input + parser->next;
    struct resp_inline words = {.in = start, .end = start + line.size, .out = start};
    struct slice word;
    enum resp_inline_status status;
    while ((status = resp_inline_next(&words, &word)) == RESP_INLINE_WORD) {
        if (parser->n_args == parser->limits.max_args) {
            return parser_fail(parser, "Protocol error: too big inline request");
        }
        size_t offset = (size_t)(word.data - (parser->input + parser->base));
        args_push(parser, (struct arg){.offset = offset,
                                       .size = args_admit(parser, word.size) ? word.size : 0});
    }
    if (status == RESP_INLINE_UNBALANCED) {
        return parser_fail(parser, "Protocol error: unbalanced quotes in request");
    }
    parser->argc = parser->n_args;
    parser->announced = parser->n_args;
    line_consume(parser, line);
    return command_finish(parser);
}

static enum step step_inline(struct resp_parser *parser) {
    struct slice line;
    switch (line_find(parser, &line)) {
    case LINE_PARTIAL:
        return STEP_MORE;
    case LINE_TOO_LONG:
        return parser_fail(parser, "Protocol error: too big inline request");
    case LINE_READY:
        break;
    }
    if (resp_is_foreign_line(line)) {
        return parser_refuse_foreign(parser, true);
    }
    command_begin(parser, parser->limits.max_args);
    return inline_split(parser, line);
}

/* ---- arrays of bulk strings ---- */

static enum step step_array_header(struct resp_parser *parser) {
    struct slice line;
    switch (line_find(parser, &line)) {
    case LINE_PARTIAL:
        return STEP_MORE;
    case LINE_TOO_LONG:
        return parser_fail(parser, "Protocol error: too big mbulk count string");
    case LINE_READY:
        break;
    }
    int64_t count;
    if (!header_number(line, &count) || count > ANNOUNCED_ARGS_MAX) {
        return resp_is_foreign_line(line)
                   ? parser_refuse_foreign(parser, true)
                   : parser_fail(parser, "Protocol error: invalid multibulk length");
    }
    line_consume(parser, line);
    command_begin(parser, count > 0 ? (uint64_t)count : 0);
    if (count <= 0) {
        return command_finish(parser);
    }
    parser->state = STATE_BULK_HEADER;
    return STEP_AGAIN;
}

/* ---- fast path for complete commands ---- */

/* Consumes a header of `type`, one to four digits and CRLF, which covers nearly all headers. For
 * anything else, returns -1 and consumes nothing. */
static int short_header(const uint8_t **at, const uint8_t *end, uint8_t type) {
    const uint8_t *text = *at;
    if (end - text < SHORT_HEADER_MAX || text[0] != type || text[1] < '1' || text[1] > '9') {
        return -1;
    }
    int number = text[1] - '0';
    text += 2;
    for (int i = 0; i < 3 && *text >= '0' && *text <= '9'; i++) {
        number = number * 10 + (*text++ - '0');
    }
    if (text[0] != '\r' || text[1] != '\n') {
        return -1;
    }
    *at = text + END_OF_LINE_SIZE;
    return number;
}

/* Parses a small, complete and valid command in one pass. Otherwise returns false without consuming
 * input, and the state machine takes over. */
static bool try_parse_whole_command(struct resp_parser *parser) {
    const uint8_t *end = parser->input + parser->end;
    const uint8_t *start = parser->input + parser->next, *at = start;
    int count = short_header(&at, end, '*');
    size_t total = 0;
    if (count < 0 || (unsigned)count > parser->limits.max_args) {
        return false;
    }
    for (int i = 0; i < count; i++) {
        int size = short_header(&at, end, '$');
        if (size < 0 || (size_t)size > parser->limits.max_bulk ||
            end - at < size + END_OF_LINE_SIZE || at[size] != '\r' || at[size + 1] != '\n') {
            parser->n_args = 0;
            return false;
        }
        size_t offset = (size_t)(at - parser->input) - parser->base;
        args_push(parser, (struct arg){.offset = offset, .size = (size_t)size});
        total += (size_t)size;
        at += size + END_OF_LINE_SIZE;
    }
    if (total > parser->limits.max_request) {
        parser->n_args = 0;
        return false;
    }
    command_begin(parser, (uint64_t)count);
    parser->n_begun = parser->announced;
    parser->total_size = total;
    parser->wire = slice_make(start, (size_t)(at - start));
    parser->next = (size_t)(at - parser->input);
    parser->scanned = 0;
    return true;
}

static enum step step_start(struct resp_parser *parser) {
    if (parser->next == parser->end) {
        return STEP_MORE;
    }
    uint8_t first = parser->input[parser->next];
    if (resp_is_foreign_byte(first)) {
        return parser_refuse_foreign(parser, false);
    }
    if (first != '*') {
        return step_inline(parser);
    }
    return try_parse_whole_command(parser) ? command_finish(parser) : step_array_header(parser);
}

/* Allocates a payload for a large argument and moves the bytes received so far into it. */
static void bulk_begin_large(struct resp_parser *parser) {
    size_t arrived = parser->end - parser->next;
    ASSERT(arrived < parser->bulk_size + END_OF_LINE_SIZE);
    if (arrived > parser->bulk_size) {
        arrived = parser->bulk_size;
    }
    struct payload *owned = payload_new(parser->bulk_size);
    memcpy(owned->data, parser->input + parser->next, arrived);
    parser->owned_size += parser->bulk_size;
    parser->bulk_done = arrived;
    args_push(parser, (struct arg){.size = parser->bulk_size, .owned = owned});
    /* At most the CR of the terminator remains in the input buffer. */
    size_t rest = parser->end - parser->next - arrived;
    memmove(parser->input + parser->next, parser->input + parser->next + arrived, rest);
    parser->end = parser->next + rest;
    parser->state = STATE_BULK_LARGE;
}

static void bulk_begin(struct resp_parser *parser, size_t size) {
    parser->bulk_size = size;
    parser->bulk_done = 0;
    if (!args_admit(parser, size)) {
        if (parser->n_args < parser->argc) {
            args_push(parser, (struct arg){.offset = 0, .size = 0});
        }
        parser->state = STATE_BULK_SKIP;
        return;
    }
    bool arrived = size + END_OF_LINE_SIZE <= parser->end - parser->next;
    if (arrived || size <= SMALL_BULK_MAX) {
        parser->state = STATE_BULK_SMALL;
        return;
    }
    bulk_begin_large(parser);
}

static enum step refuse_bulk_type(struct resp_parser *parser, uint8_t type) {
    if (type >= ' ' && type <= '~') {
        return parser_fail(parser, "Protocol error: expected '$', got '%c'", type);
    }
    return parser_fail(parser, "Protocol error: expected '$', got '\\x%02x'", type);
}

static enum step step_bulk_header(struct resp_parser *parser) {
    struct slice line;
    switch (line_find(parser, &line)) {
    case LINE_PARTIAL:
        return STEP_MORE;
    case LINE_TOO_LONG:
        return parser_fail(parser, "Protocol error: too big bulk count string");
    case LINE_READY:
        break;
    }
    /* For an empty line, this is the CR or LF. */
    uint8_t type = parser->input[parser->next];
    if (type != '$') {
        return refuse_bulk_type(parser, type);
    }
    int64_t size;
    if (!header_number(line, &size) || size < 0 || size > (int64_t)ANNOUNCED_BULK_MAX) {
        return parser_fail(parser, "Protocol error: invalid bulk length");
    }
    line_consume(parser, line);
    bulk_begin(parser, (size_t)size);
    return STEP_AGAIN;
}

/* Consumes the CRLF after an argument. Any other bytes mean that the announced length was wrong, so
 * the rest of the stream cannot be parsed safely. */
static enum step bulk_end(struct resp_parser *parser) {
    const uint8_t *at = parser->input + parser->next;
    if (at[0] != '\r' || at[1] != '\n') {
        return parser_fail(parser, "Protocol error: expected CR LF after a bulk string");
    }
    parser->next += END_OF_LINE_SIZE;
    if (parser->n_begun == parser->announced) {
        return command_finish(parser);
    }
    parser->state = STATE_BULK_HEADER;
    return STEP_AGAIN;
}

static enum step step_bulk_small(struct resp_parser *parser) {
    if (parser->end - parser->next < parser->bulk_size + END_OF_LINE_SIZE) {
        return STEP_MORE;
    }
    args_push(parser,
              (struct arg){.offset = parser->next - parser->base, .size = parser->bulk_size});
    parser->next += parser->bulk_size;
    return bulk_end(parser);
}

static enum step step_bulk_large(struct resp_parser *parser) {
    if (parser->bulk_done < parser->bulk_size) {
        return STEP_MORE;
    }
    parser->state = STATE_BULK_END;
    return STEP_AGAIN;
}

static enum step step_bulk_skip(struct resp_parser *parser) {
    size_t unread = parser->end - parser->next;
    size_t missing = parser->bulk_size - parser->bulk_done;
    size_t dropped = unread < missing ? unread : missing;
    parser->next += dropped;
    parser->bulk_done += dropped;
    if (parser->bulk_done < parser->bulk_size) {
        return STEP_MORE;
    }
    parser->state = STATE_BULK_END;
    return STEP_AGAIN;
}

static enum step step_bulk_end(struct resp_parser *parser) {
    return parser->end - parser->next < END_OF_LINE_SIZE ? STEP_MORE : bulk_end(parser);
}

static enum step parser_step(struct resp_parser *parser) {
    switch (parser->state) {
    case STATE_START:
        return step_start(parser);
    case STATE_BULK_HEADER:
        return step_bulk_header(parser);
    case STATE_BULK_SMALL:
        return step_bulk_small(parser);
    case STATE_BULK_LARGE:
        return step_bulk_large(parser);
    case STATE_BULK_SKIP:
        return step_bulk_skip(parser);
    case STATE_BULK_END:
        return step_bulk_end(parser);
    case STATE_BROKEN:
        return STEP_BROKEN;
    case STATE_FOREIGN:
        return STEP_FOREIGN;
    }
    ASSERT(false);
}

enum resp_status resp_parser_next(struct resp_parser *parser, struct resp_command *command) {
    if (parser->input == NULL) {
        return RESP_MORE;
    }
    if (parser->handed_out) {
        parser->handed_out = false;
        args_release(parser);
        parser->base = parser->next;
        input_trim(parser);
    }
    enum step step = STEP_AGAIN;
    while (step == STEP_AGAIN) {
        ASSERT(parser->base <= parser->next && parser->next <= parser->end);
        ASSERT(parser->end <= parser->capacity);
        step = parser_step(parser);
    }
    if (step == STEP_MORE) {
        return RESP_MORE;
    }
    if (step != STEP_COMMAND) {
        return step == STEP_BROKEN ? RESP_BROKEN : RESP_WRONG_PROTOCOL;
    }
    *command =
        (struct resp_command){.argc = parser->argc,
                              .argv = parser->argv,
                              .wire = parser->wire,
                              .oversized = command_oversized(parser),
                              .too_many = parser->announced > parser->argc ? parser->announced : 0};
    parser->skipping = false;
    parser->handed_out = true;
    return RESP_COMMAND;
}
