#include "node/machine/codec/command.h"

#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "node/machine/codec/project_name.h"

enum { BATCH_VERSION = 1, BATCH_VERSION_WALL = 2, BATCH_WALL_SIZE = 8 };
enum { BATCH_TIME_AT = 1, BATCH_COUNT_AT = 1 + 8 + 8, ORIGIN_SIZE = 4 + 8 + 8 };

static_assert(COMMAND_FRAME_SIZE == 4 + ORIGIN_SIZE, "a frame is its size and its origin");
static_assert(LIMIT_BATCH_COMMANDS <= UINT16_MAX, "the header counts commands in 16 bits");

enum operation_trait {
    GROWS = 2,           /* may make the state larger */
    EXPIRES = 4,         /* takes an expiry */
    REPEATS = 8,         /* the arguments may repeat, and occur at least once */
    PROJECTLESS = 16,    /* belongs to the shard, not to a project */
    NESTS = 32,          /* the arguments are those of a transaction */
    ALONE = 64,          /* cannot be nested in another command */
    UNSTEADY = 128,      /* not allowed in a transaction that writes */
    ADMINISTERS = 256,   /* is about projects and tokens, not about keys */
    ANSWERS_VALUE = 512, /* a write that returns a key's value */
    /* Needs only the rows of its keys, and does not grow them beyond the size of cached rows. */
    IN_MEMORY = 1024,
    COPIES = 2048,   /* copies a stored value, so its cost does not follow from its size */
    LEVEL_SHIFT = 16 /* the higher bits hold the required feature level; 0: the first */
};

#define SINCE_LEVEL(level) ((level) << LEVEL_SHIFT)

#define CONDITIONS (COMMAND_FLAG_IFEQ | COMMAND_FLAG_IFVER)
#define TOKEN_ARGS "nnth"

const struct command_rule command_rules[UINT8_MAX + 1] = {
#define RULE(name, number, traits, flags, args, is_write)                                          \
    [number] = {COMMAND_##name,                                                                    \
                (traits),                                                                          \
                (flags),                                                                           \
                (traits) >> LEVEL_SHIFT,                                                           \
                is_write,                                                                          \
                ((traits)&REPEATS) != 0,                                                           \
                ((traits)&IN_MEMORY) != 0,                                                         \
                ((traits)&COPIES) != 0,                                                            \
                (args)},
#define WRITE(name, number, traits, flags, args, function)                                         \
    RULE(name, number, traits, flags, args, true)
#define READ(name, number, traits, flags, args, function)                                          \
    RULE(name, number, traits, flags, args, false)
#include "protocol/commands.h"
};

bool command_answers_value(const struct command *command) {
    const struct command_rule *rule = command_rule_of((unsigned)command->kind);
    return (rule != NULL && (rule->traits & ANSWERS_VALUE) != 0) ||
           (command->kind == COMMAND_SET && (command->flags & COMMAND_FLAG_GET) != 0);
}

/* Reads the header of an encoded command, and leaves the reader at the arguments. */
static struct command read_header(struct reader *reader, unsigned *kind, unsigned *mode) {
    struct command command = {0};
    struct slice fixed = reader_take(reader, 3 + 2 * sizeof(uint64_t));
    *kind = 0;
    *mode = 0;
    if (reader->failed) {
        return command;
    }
    *kind = fixed.data[0];
    command.flags = fixed.data[1];
    *mode = fixed.data[2];
    command.expiry_ms = bytes_get_u64(fixed.data + 3);
    command.token = bytes_get_u64(fixed.data + 3 + sizeof(uint64_t));
    command.project = reader_bytes(reader);
    command.n_args = reader_u32(reader);
    command.args = reader->rest;
    return command;
}

/* Reads the number of watched keys, a transaction's first argument. Returns false if it is
 * invalid. */
static bool read_watch_count(struct reader *args, uint32_t n_args, uint32_t *n_watched) {
    struct slice number = reader_bytes(args);
    if (args->failed || n_args == 0 || number.size != sizeof(uint64_t) ||
        bytes_get_u64(number.data) > (n_args - 1) / 2) {
        return false;
    }
    *n_watched = (uint32_t)bytes_get_u64(number.data);
    return true;
}

/* Skips the reply that precedes a SCRIPT's transaction arguments. Returns how many arguments
 * remain. */
static uint32_t skip_reply(struct reader *args, unsigned kind, uint32_t n_args) {
    if (kind != COMMAND_SCRIPT || n_args == 0) {
        return n_args;
    }
    (void)reader_bytes(args);
    return n_args - 1;
}

static bool transaction_has(struct slice bytes, bool (*matches)(struct slice nested)) {
    struct reader args = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&args, &kind, &mode);
    uint32_t n_args = skip_reply(&args, kind, command.n_args);
    uint32_t n_watched;
    if (!read_watch_count(&args, n_args, &n_watched)) {
        return false;
    }
    for (uint32_t i = 1; i < n_args && !args.failed; i++) {
        struct slice arg = reader_bytes(&args);
        if (i > 2 * n_watched && matches(arg)) {
            return true;
        }
    }
    return false;
}

/* Returns the write in a ONCE, its last argument. It is empty if missing or itself a ONCE. */
static struct slice numbered_write(struct slice bytes) {
    struct reader args = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&args, &kind, &mode);
    struct slice nested = {0};
    for (uint32_t i = 0; i < command.n_args && !args.failed; i++) {
        nested = reader_bytes(&args);
    }
    if (args.failed || command_is(nested, COMMAND_ONCE)) {
        nested = (struct slice){0};
    }
    return nested;
}

static bool atomic_may_grow(struct slice bytes) {
    struct reader args = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&args, &kind, &mode);
    bool grows = false;
    for (uint32_t i = 0; i < command.n_args && !args.failed && !grows; i++) {
        struct slice part = reader_bytes(&args);
        grows = command_is(part, COMMAND_SET) || command_is(part, COMMAND_INCREMENT);
    }
    return grows;
}

bool command_ends_entry(struct slice bytes) {
    return command_is(bytes, COMMAND_ATOMIC) ||
           (command_is(bytes, COMMAND_ONCE) && command_is(numbered_write(bytes), COMMAND_ATOMIC));
}

bool command_is_administrative(enum command_kind kind) {
    const struct command_rule *rule = command_rule_of((unsigned)kind);
    return rule != NULL && (rule->traits & ADMINISTERS) != 0;
}

bool command_has_project(enum command_kind kind) {
    return (command_rules[(uint8_t)kind].traits & PROJECTLESS) == 0;
}

bool command_may_grow(struct slice bytes) {
    const struct command_rule *rule = bytes.size > 0 ? command_rule_of(bytes.data[0]) : NULL;
    if (rule == NULL) {
        return false;
    }
    /* No command nests inside its own kind, so the recursion ends. */
    switch (rule->kind) {
    case COMMAND_TRANSACTION:
    case COMMAND_SCRIPT:
        return transaction_has(bytes, command_may_grow);
    case COMMAND_ONCE:
        return command_may_grow(numbered_write(bytes));
    case COMMAND_ATOMIC:
        return atomic_may_grow(bytes);
    default:
        return (rule->traits & GROWS) != 0;
    }
}

bool command_may_copy(struct slice bytes) {
    bytes = command_is(bytes, COMMAND_ONCE) ? numbered_write(bytes) : bytes;
    return command_is(bytes, COMMAND_TRANSACTION)
               ? transaction_has(bytes, command_may_copy)
               : bytes.size > 0 && command_rules[bytes.data[0]].copies;
}

bool command_publishes(struct slice bytes) {
    return command_is(bytes, COMMAND_SCRIPT) ? transaction_has(bytes, command_publishes)
                                             : command_is(bytes, COMMAND_PUBLISH);
}

bool command_publishes_sharded(struct slice bytes) {
    return command_is(bytes, COMMAND_SCRIPT) ? transaction_has(bytes, command_publishes_sharded)
                                             : command_is(bytes, COMMAND_SPUBLISH);
}

struct slice command_project(struct slice bytes) {
    struct reader reader = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&reader, &kind, &mode);
    if (reader.failed) {
        return slice_make(NULL, 0);
    }
    return command.project;
}

bool command_may_nest(enum command_kind outer, enum command_kind kind) {
    const struct command_rule *rule = command_rule_of((unsigned)kind);
    if (outer == COMMAND_ONCE && (kind == COMMAND_TRANSACTION || kind == COMMAND_ATOMIC)) {
        return true;
    }
    if (outer == COMMAND_ATOMIC) {
        return kind == COMMAND_CHECK || kind == COMMAND_GET_VERSION || kind == COMMAND_SET ||
               kind == COMMAND_DELETE || kind == COMMAND_INCREMENT || kind == COMMAND_EXPIRE ||
               kind == COMMAND_PERSIST;
    }
    if (rule == NULL || (rule->traits & ALONE) != 0) {
        return false;
    }
    if (outer == COMMAND_SCRIPT) {
        return kind == COMMAND_SET || kind == COMMAND_DELETE || kind == COMMAND_EXPIRE ||
               kind == COMMAND_PERSIST || kind == COMMAND_PUBLISH || kind == COMMAND_SPUBLISH;
    }
    if (outer == COMMAND_TRANSACTION) {
        return (rule->traits & UNSTEADY) == 0;
    }
    bool writes = rule->is_write;
    return outer == COMMAND_ONCE ? writes : outer == COMMAND_READ_TRANSACTION && !writes;
}

void command_encode(struct buffer *out, const struct command *command, const struct slice *args,
                    uint32_t n_args) {
    buffer_put_u8(out, (uint8_t)command->kind);
    buffer_put_u8(out, command->flags);
    buffer_put_u8(out, (uint8_t)command->expiry_mode);
    buffer_put_u64(out, command->expiry_ms);
    buffer_put_u64(out, command->token);
    buffer_put_bytes(out, command->project);
    buffer_put_u32(out, n_args);
    for (uint32_t i = 0; i < n_args; i++) {
        buffer_put_bytes(out, args[i]);
    }
}

static bool has_flags(const struct command *command, unsigned flags) {
    return (command->flags & flags) == flags;
}

/* Whether flags of the command's kind contradict each other. */
static bool flags_exclude_each_other(const struct command *command) {
    const unsigned existence = COMMAND_FLAG_NX | COMMAND_FLAG_XX;
    bool conditional = (command->flags & CONDITIONS) != 0;
    if (has_flags(command, existence) || has_flags(command, CONDITIONS)) {
        return true;
    }
    switch (command->kind) {
    case COMMAND_SET:
        return has_flags(command, COMMAND_FLAG_GET | COMMAND_FLAG_COUNT) ||
               (conditional && (command->flags & existence) != 0);
    case COMMAND_EXPIRE:
        return has_flags(command, COMMAND_FLAG_GT | COMMAND_FLAG_LT) ||
               ((command->flags & COMMAND_FLAG_NX) &&
                (command->flags & (COMMAND_FLAG_GT | COMMAND_FLAG_LT)));
    case COMMAND_DELETE_MATCHING:
    case COMMAND_CHECK:
        return !conditional;
    default:
        return false;
    }
}

static enum error_code check_expiry(const struct command *command, const struct command_rule *rule,
                                    struct error *error) {
    bool persists = command->kind == COMMAND_GETEX && (command->flags & COMMAND_FLAG_PERSIST);
    bool keeps = command->kind == COMMAND_SET && (command->flags & COMMAND_FLAG_KEEPTTL);
    bool tokenless =
        command->kind == COMMAND_PROJECT_CREATE && !(command->flags & COMMAND_FLAG_TOKEN);
    if (command->expiry_mode == COMMAND_EXPIRY_NONE) {
        bool wants_one =
            command->kind == COMMAND_EXPIRE || (command->kind == COMMAND_GETEX && !persists);
        if (wants_one) {
            return error_set(error, ERROR_INVALID, "malformed command: type %u requires an expiry",
                             (unsigned)command->kind);
        }
        return command->expiry_ms == 0
                   ? ERROR_NONE
                   : error_set(error, ERROR_INVALID,
                               "malformed command: it has an expiry time but no expiry mode");
    }
    if (!(rule->traits & EXPIRES) || tokenless) {
        return error_set(error, ERROR_INVALID, "malformed command: type %u does not take an expiry",
                         (unsigned)command->kind);
    }
    if (keeps || persists) {
        return error_set(error, ERROR_INVALID, "%s cannot be combined with an expiry",
                         keeps ? "KEEPTTL" : "PERSIST");
    }
    return ERROR_NONE;
}

static enum error_code check_options(const struct command *command, const struct command_rule *rule,
                                     struct error *error) {
    if ((command->flags & ~rule->flags) != 0) {
        return error_set(error, ERROR_INVALID,
                         "malformed command: type %u does not take the flags 0x%02x",
                         (unsigned)command->kind, (unsigned)command->flags);
    }
    if (flags_exclude_each_other(command)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command of type %u: invalid combination of flags 0x%02x",
                         (unsigned)command->kind, (unsigned)command->flags);
    }
    return check_expiry(command, rule, error);
}

static enum error_code check_project(const struct command *command, const struct command_rule *rule,
                                     struct error *error) {
    if (command->project.size == 0 && (rule->traits & PROJECTLESS)) {
        return ERROR_NONE;
    }
    struct slice name = command->project;
    if (project_is_of_scripts(name)) {
        name = slice_make(name.data + 1, name.size - 1);
    }
    return project_name_check(name, error);
}

static enum error_code check_key(struct slice key, struct error *error) {
    if (key.size == 0) {
        return error_set(error, ERROR_INVALID, "a key must not be empty");
    }
    if (key.size > LIMIT_KEY_SIZE) {
        return error_set(error, ERROR_TOOBIG, "key of %zu bytes exceeds the limit of %d", key.size,
                         LIMIT_KEY_SIZE);
    }
    return ERROR_NONE;
}

static enum error_code check_value(struct slice value, struct error *error) {
    if (value.size > LIMIT_VALUE_SIZE_MAX) {
        return error_set(error, ERROR_TOOBIG, "value of %zu bytes exceeds the limit of %llu",
                         value.size, (unsigned long long)LIMIT_VALUE_SIZE_MAX);
    }
    return ERROR_NONE;
}

static enum error_code check_size(struct slice arg, size_t size, const char *what,
                                  struct error *error) {
    return arg.size == size
               ? ERROR_NONE
               : error_set(error, ERROR_INVALID, "invalid %s size: %zu bytes", what, arg.size);
}

static enum error_code check_arg(char letter, struct slice arg, struct error *error) {
    switch (letter) {
    case 's':
        return check_size(arg, COMMAND_SESSION_SIZE, "session", error);
    case 'k':
        return check_key(arg, error);
    case 'v':
    case 'f':
        return check_value(arg, error);
    case 'n':
    case 'i':
    case 'o':
    case 'l':
        return check_size(arg, sizeof(uint64_t), "number", error);
    case 't':
        return check_size(arg, COMMAND_SALT_SIZE, "salt", error);
    case 'h':
        return check_size(arg, COMMAND_HASH_SIZE, "hash", error);
    default:
        ASSERT(letter == 'p');
        return arg.size <= LIMIT_PATTERN_SIZE
                   ? ERROR_NONE
                   : error_set(error, ERROR_TOOBIG, "pattern of %zu bytes exceeds the limit of %d",
                               arg.size, LIMIT_PATTERN_SIZE);
    }
}

/* Gets the type letters for one repetition of the arguments, including those that flags add. */
static void expected_args(const struct command *command, const struct command_rule *rule,
                          char letters[8]) {
    size_t n = strlen(rule->args);
    ASSERT(n < 7);
    memcpy(letters, rule->args, n);
    if ((command->flags & rule->flags & CONDITIONS) != 0) {
        letters[n++] = (command->flags & COMMAND_FLAG_IFEQ) ? 'v' : 'n';
    }
    if (command->kind == COMMAND_PROJECT_CREATE && (command->flags & COMMAND_FLAG_TOKEN)) {
        ASSERT(n + strlen(TOKEN_ARGS) < 8);
        memcpy(letters + n, TOKEN_ARGS, strlen(TOKEN_ARGS));
        n += strlen(TOKEN_ARGS);
    }
    letters[n] = '\0';
}

static bool count_fits(uint32_t n_args, uint32_t round, const struct command_rule *rule) {
    if (!rule->repeats) {
        return n_args == round;
    }
    return n_args > 0 && n_args % round == 0 && n_args <= LIMIT_RESP_ARGS;
}

uint64_t command_words(enum command_kind kind, uint32_t n_args) {
    bool walks = kind == COMMAND_KEYS || kind == COMMAND_SCAN;
    return 1 + (uint64_t)n_args + (walks ? LIMIT_TRANSACTION_WALK : 0);
}

/* Checks the flags and argument count of a command whose kind is allowed as a part of ATOMIC. */
static bool is_part(const struct command *command) {
    unsigned flags = command->kind == COMMAND_CHECK ? CONDITIONS
                     : command->kind == COMMAND_SET ? COMMAND_FLAG_KEEPTTL
                                                    : 0;
    return (command->flags & ~flags) == 0 &&
           (command->kind != COMMAND_DELETE || command->n_args == 1);
}

enum error_code command_decode_nested(const struct command *outer, struct slice bytes,
                                      struct command *nested, struct error *error) {
    /* Checking the kind before decoding bounds the nesting depth. */
    unsigned kind = bytes.size > 0 ? bytes.data[0] : 0;
    if (!command_may_nest(outer->kind, (enum command_kind)kind)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command: type %u cannot be nested in type %u", kind,
                         (unsigned)outer->kind);
    }
    enum error_code code = command_decode(bytes, nested, error);
    if (code == ERROR_NONE &&
        (!slice_equal(nested->project, outer->project) || nested->token != outer->token)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command of type %u: it has a different project or token than "
                         "the enclosing command of type %u",
                         kind, (unsigned)outer->kind);
    }
    if (code == ERROR_NONE && outer->kind == COMMAND_ATOMIC && !is_part(nested)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command: type %u is not a valid part of type %u", kind,
                         (unsigned)outer->kind);
    }
    return code;
}

/* Watched keys and versions, which are the arguments before the nested commands. */
static enum error_code check_watches(struct reader *args, uint32_t n, struct error *error) {
    for (uint32_t i = 0; i < 2 * n; i++) {
        struct slice arg = reader_bytes(args);
        enum error_code code = check_arg(i % 2 == 0 ? 'k' : 'n', arg, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
    return ERROR_NONE;
}

static enum error_code check_transaction(const struct command *command, struct error *error) {
    struct reader args = reader_make(command->args);
    uint32_t n_args = skip_reply(&args, command->kind, command->n_args);
    uint32_t n_watched;
    if (!read_watch_count(&args, n_args, &n_watched)) {
        return error_set(error, ERROR_INVALID,
                         "malformed transaction of %u arguments: cannot decode its watched keys",
                         command->n_args);
    }
    uint32_t n_nested = n_args - 1 - 2 * n_watched;
    bool may_be_empty = command->kind == COMMAND_SCRIPT;
    /* A read-only transaction may consist only of watched keys. */
    if (n_nested == 0 && !may_be_empty &&
        (n_watched == 0 || command->kind == COMMAND_TRANSACTION)) {
        return error_set(error, ERROR_INVALID, "the transaction has no commands");
    }
    enum error_code code = check_watches(&args, n_watched, error);
    uint64_t words = 2 * (uint64_t)n_watched;
    for (uint32_t i = 0; i < n_nested && code == ERROR_NONE; i++) {
        struct command decoded = {0};
        code = command_decode_nested(command, reader_bytes(&args), &decoded, error);
        words += command_words(decoded.kind, decoded.n_args);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    if (!reader_done(&args)) {
        return error_set(error, ERROR_INVALID,
                         "malformed transaction: its size does not match its arguments");
    }
    if (words > LIMIT_RESP_ARGS) {
        return error_set(
            error, ERROR_TOOBIG,
            "transaction of %llu commands, arguments and watched keys exceeds the limit of %d",
            (unsigned long long)words, LIMIT_RESP_ARGS);
    }
    return ERROR_NONE;
}

static enum error_code check_arg_of(const struct command *command, char letter, struct slice arg,
                                    struct error *error) {
    struct command nested;
    return letter == 'c' ? command_decode_nested(command, arg, &nested, error)
                         : check_arg(letter, arg, error);
}

static enum error_code check_args(const struct command *command, const struct command_rule *rule,
                                  struct error *error) {
    if (rule->traits & NESTS) {
        return check_transaction(command, error);
    }
    char letters[8];
    expected_args(command, rule, letters);
    uint32_t round = (uint32_t)strlen(letters);
    if (!count_fits(command->n_args, round, rule)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command: type %u does not accept %u arguments",
                         (unsigned)command->kind, command->n_args);
    }
    struct reader args = reader_make(command->args);
    for (uint32_t i = 0; i < command->n_args; i++) {
        struct slice arg = reader_bytes(&args);
        if (args.failed) {
            break;
        }
        enum error_code code = check_arg_of(command, letters[i % round], arg, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
    if (!reader_done(&args)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command of type %u: its size does not match its arguments",
                         (unsigned)command->kind);
    }
    return ERROR_NONE;
}

struct command command_view(struct slice bytes) {
    struct reader reader = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&reader, &kind, &mode);
    ASSERT(!reader.failed);
    command.kind = (enum command_kind)kind;
    command.expiry_mode = (enum command_expiry)mode;
    return command;
}

void command_encode_numbers(struct buffer *out, const struct command *command,
                            const uint64_t *numbers, uint32_t n) {
    uint8_t bytes[COMMAND_NUMBERS_MAX][sizeof(uint64_t)];
    struct slice args[COMMAND_NUMBERS_MAX] = {{0}};
    ASSERT(n <= COMMAND_NUMBERS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        bytes_put_u64(bytes[i], numbers[i]);
        args[i] = slice_make(bytes[i], sizeof bytes[i]);
    }
    command_encode(out, command, args, n);
}

enum error_code command_decode(struct slice bytes, struct command *command, struct error *error) {
    *command = (struct command){0};
    struct reader reader = reader_make(bytes);
    unsigned kind, mode;
    struct command decoded = read_header(&reader, &kind, &mode);
    if (reader.failed) {
        return error_set(error, ERROR_INVALID, "cannot decode a command: it ends after %zu bytes",
                         bytes.size);
    }
    const struct command_rule *rule = command_rule_of(kind);
    if (rule == NULL) {
        return error_set(error, ERROR_INVALID, "unknown command %u", kind);
    }
    if (mode > COMMAND_EXPIRY_AT) {
        return error_set(error, ERROR_INVALID, "unknown expiry mode %u", mode);
    }
    decoded.kind = rule->kind;
    decoded.expiry_mode = (enum command_expiry)mode;
    enum error_code code = check_options(&decoded, rule, error);
    if (code == ERROR_NONE) {
        code = check_project(&decoded, rule, error);
    }
    if (code == ERROR_NONE) {
        code = check_args(&decoded, rule, error);
    }
    if (code == ERROR_NONE) {
        *command = decoded;
    }
    return code;
}

struct slice command_next_arg(struct reader *args) {
    return reader_bytes(args);
}

void command_batch_begin(struct buffer *out, uint64_t time_ms, uint64_t default_quota) {
    ASSERT(out->size == 0);
    ASSERT(time_ms <= INT64_MAX);
    buffer_put_u8(out, BATCH_VERSION);
    buffer_put_u64(out, time_ms);
    buffer_put_u64(out, default_quota);
    buffer_put_u16(out, 0);
}

void command_batch_add(struct buffer *out, struct command_origin origin, struct slice command) {
    ASSERT(out->size >= COMMAND_BATCH_HEADER_SIZE);
    ASSERT(command.size <= UINT32_MAX - ORIGIN_SIZE);
    uint16_t count = bytes_get_u16(out->data + BATCH_COUNT_AT);
    ASSERT(count < UINT16_MAX);
    buffer_reserve(out, COMMAND_FRAME_SIZE + command.size);
    buffer_put_u32(out, (uint32_t)(ORIGIN_SIZE + command.size));
    buffer_put_u32(out, origin.node);
    buffer_put_u64(out, origin.boot);
    buffer_put_u64(out, origin.sequence);
    buffer_append_slice(out, command);
    bytes_put_u16(out->data + BATCH_COUNT_AT, (uint16_t)(count + 1));
}

struct payload *command_batch_of_one(uint64_t default_quota, struct command_origin origin,
                                     struct slice command, struct payload *holder) {
    enum { HEAD = COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE };
    static_assert(HEAD <= (int)PAYLOAD_ROOM, "a large command has room for its head");
    struct payload *batch;
    if (payload_is(holder, command) && payload_widen(holder, HEAD)) {
        batch = payload_ref(holder);
    } else {
        batch = payload_new(HEAD + command.size);
        memcpy(batch->data + HEAD, command.data, command.size);
    }
    struct buffer head = {0};
    command_batch_begin(&head, 0, default_quota);
    command_batch_add(&head, origin, (struct slice){0});
    ASSERT(head.size == HEAD);
    bytes_put_u32(head.data + COMMAND_BATCH_HEADER_SIZE, (uint32_t)(ORIGIN_SIZE + command.size));
    memcpy(batch->data, head.data, HEAD);
    buffer_free(&head);
    return batch;
}

void command_batch_set_time(struct payload *batch, uint64_t time_ms) {
    ASSERT(batch->size >= COMMAND_BATCH_HEADER_SIZE && time_ms <= INT64_MAX);
    bytes_put_u64(batch->data + BATCH_TIME_AT, time_ms);
}

struct payload *command_batch_with_wall(struct slice batch, uint64_t wall_ms) {
    ASSERT(batch.size >= COMMAND_BATCH_HEADER_SIZE && batch.data[0] == BATCH_VERSION);
    struct payload *copy = payload_new(batch.size + BATCH_WALL_SIZE);
    memcpy(copy->data, batch.data, batch.size);
    copy->data[0] = BATCH_VERSION_WALL;
    bytes_put_u64(copy->data + batch.size, wall_ms);
    return copy;
}

size_t command_batch_size_without_wall(struct slice batch) {
    bool has_wall = batch.size >= BATCH_WALL_SIZE && batch.data[0] == BATCH_VERSION_WALL;
    return has_wall ? batch.size - BATCH_WALL_SIZE : batch.size;
}

/* Validates the framing, so that decoding the commands cannot overrun the batch or leave bytes
 * unread. */
static enum error_code check_frames(struct reader frames, unsigned count, struct error *error) {
    for (unsigned i = 0; i < count; i++) {
        struct slice frame = reader_bytes(&frames);
        if (frames.failed || frame.size < ORIGIN_SIZE) {
            return error_set(error, ERROR_CORRUPT,
                             "cannot decode a log entry: command %u of %u is truncated", i + 1,
                             count);
        }
    }
    if (!reader_done(&frames)) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot decode a log entry: %zu unexpected bytes after its %u commands",
                         frames.rest.size, count);
    }
    return ERROR_NONE;
}

enum error_code command_batch_decode(struct slice bytes, struct command_batch *batch,
                                     struct error *error) {
    *batch = (struct command_batch){0};
    size_t size = command_batch_size_without_wall(bytes);
    struct reader reader = reader_make(slice_make(bytes.data, size));
    unsigned version = reader_u8(&reader);
    uint64_t time_ms = reader_u64(&reader);
    uint64_t default_quota = reader_u64(&reader);
    uint16_t count = reader_u16(&reader);
    if (reader.failed) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot decode a log entry: header truncated at %zu bytes", bytes.size);
    }
    if (version != BATCH_VERSION && version != BATCH_VERSION_WALL) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot decode a log entry: unsupported format version %u; this release "
                         "supports versions up to %d",
                         version, BATCH_VERSION_WALL);
    }
    uint64_t wall_ms = size < bytes.size ? bytes_get_u64(bytes.data + size) : time_ms;
    if (time_ms > INT64_MAX || wall_ms > INT64_MAX) {
        return error_set(error, ERROR_CORRUPT, "cannot decode a log entry: invalid timestamp");
    }
    enum error_code code = check_frames(reader, count, error);
    if (code == ERROR_NONE) {
        *batch = (struct command_batch){time_ms, default_quota, count, reader,
                                        (int64_t)(wall_ms - time_ms)};
    }
    return code;
}

enum error_code command_batch_next(struct command_batch *batch, struct command_origin *origin,
                                   struct command *command, struct error *error) {
    struct reader frame = reader_make(reader_bytes(&batch->rest));
    origin->node = reader_u32(&frame);
    origin->boot = reader_u64(&frame);
    origin->sequence = reader_u64(&frame);
    if (batch->rest.failed || frame.failed) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot decode a log entry: attempt to read past the last command");
    }
    struct error reason;
    if (command_decode(frame.rest, command, &reason) != ERROR_NONE) {
        return error_set(error, ERROR_CORRUPT, "cannot decode a log entry: %s", reason.message);
    }
    return ERROR_NONE;
}

struct slice command_batch_next_project(struct command_batch *batch) {
    struct slice frame = reader_bytes(&batch->rest);
    size_t origin = COMMAND_FRAME_SIZE - sizeof(uint32_t);
    if (frame.size < origin) {
        return (struct slice){0};
    }
    return command_project(slice_make(frame.data + origin, frame.size - origin));
}
