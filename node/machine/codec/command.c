#include "node/machine/codec/command.h"

#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "node/machine/codec/project_name.h"

enum { BATCH_VERSION = 1, BATCH_VERSION_WALL = 2, BATCH_WALL_SIZE = 8 };
enum { BATCH_VERSION_MASK = 15, BATCH_SHARE_SHIFT = 4 };
enum { BATCH_TIME_AT = 1, BATCH_COUNT_AT = 1 + 8 + 8, REQUEST_ID_SIZE = 4 + 8 + 8 };
enum { BATCH_BUDGET_AT = BATCH_COUNT_AT - 1 };
enum { BATCH_ONCE_AT = BATCH_BUDGET_AT - 1, BATCH_ONCE_SHIFT = 3, BATCH_ONCE_STEP_MAX = 31 };
enum { PREDECESSORS_LEVEL = 8 }; /* the feature level of ONCE ... AFTER */
#define BATCH_QUOTA_MASK (UINT64_MAX >> 13)

static_assert(COMMAND_FRAME_SIZE == 4 + REQUEST_ID_SIZE, "a frame is its size and its request ID");
static_assert(LIMIT_QUOTA_MAX <= BATCH_QUOTA_MASK, "no release has used the bits above the quota");
static_assert(LIMIT_BATCH_COMMANDS <= UINT16_MAX, "the header counts commands in 16 bits");

#define TOKEN_ARGS "nnth"
#define EVENT(name) MACHINE_EVENT_##name
#define NO_EVENT 0

/* The compiler rejects a number that is used twice or does not fit in a byte. */
const struct command_rule command_rules[UINT8_MAX + 1] = {
#define RULE(is_write, name, number, traits, flags, args, function, type, event)                   \
    [number] = {COMMAND_##name,                                                                    \
                (unsigned)(traits),                                                                \
                (flags),                                                                           \
                (traits) / SINCE_LEVEL(1),                                                         \
                is_write,                                                                          \
                sizeof(args) - 1,                                                                  \
                (uint8_t)((traits) / REPEATS(1)),                                                  \
                (args),                                                                            \
                (type),                                                                            \
                (event)},
#define WRITE(...) RULE(true, __VA_ARGS__)
#define READ(...) RULE(false, __VA_ARGS__, NO_EVENT)
#include "protocol/commands/all.def"
};

bool command_returns_value(const struct command *command) {
    return command_has_trait(command->kind, TRAIT_RETURNS_VALUE) ||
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
    if (!command_is_script_effects(kind) || n_args == 0) {
        return n_args;
    }
    (void)reader_bytes(args);
    return n_args - 1;
}

static bool may_hold(const struct command *outer, enum command_kind kind) {
    return command_may_nest(outer->kind, kind) ||
           (outer->kind == COMMAND_ONCE && command_once_predecessors(outer).size > 0 &&
            command_may_be_ordered_read(kind));
}

static void add_nested_rules(const struct command *command, struct command_rule *sum);

/* Adds the traits and level of an encoded operation, and of those nested in it, to `sum`. The bytes
 * may be malformed. No operation nests inside its own kind, so the recursion ends. */
static void add_rules(struct slice bytes, struct command_rule *sum) {
    const struct command_rule *rule = &command_rules[bytes.size > 0 ? bytes.data[0] : 0];
    sum->traits |= rule->traits;
    sum->level = rule->level > sum->level ? rule->level : sum->level;
    if ((rule->traits & TRAIT_NESTS) == 0) {
        return;
    }
    struct reader reader = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&reader, &kind, &mode);
    command.kind = rule->kind;
    if (!reader.failed) {
        add_nested_rules(&command, sum);
    }
}

static void add_nested_rules(const struct command *command, struct command_rule *sum) {
    const struct command_rule *rule = &command_rules[command->kind];
    if (command->kind == COMMAND_ONCE && command_once_predecessors(command).size > 0 &&
        sum->level < PREDECESSORS_LEVEL) {
        sum->level = PREDECESSORS_LEVEL;
    }
    struct reader args = reader_make(command->args);
    uint32_t n_args = skip_reply(&args, command->kind, command->n_args), n_watched = 0;
    bool watches =
        (rule->traits & TRAIT_WATCHES) != 0 && read_watch_count(&args, n_args, &n_watched);
    for (uint32_t i = watches; i < n_args && !args.failed; i++) {
        struct slice arg = reader_bytes(&args);
        bool is_nested = watches ? i > 2 * n_watched : command_arg_letter(rule, i) == 'c';
        if (is_nested && arg.size > 0 && may_hold(command, arg.data[0])) {
            add_rules(arg, sum);
        }
    }
}

unsigned command_all_traits(const struct command *command) {
    struct command_rule sum = {.traits = command_rules[command->kind].traits};
    if ((sum.traits & TRAIT_NESTS) != 0) {
        add_nested_rules(command, &sum);
    }
    return sum.traits;
}

bool command_includes_trait(struct slice bytes, unsigned traits) {
    if (bytes.size > 0 && !command_has_trait(bytes.data[0], TRAIT_NESTS)) {
        return command_has_trait(bytes.data[0], traits);
    }
    struct command_rule sum = {0};
    add_rules(bytes, &sum);
    return (sum.traits & traits) != 0;
}

bool command_only_reads(const struct command *command) {
    if (!command_is_script_effects(command->kind)) {
        return !command_is_write(command->kind);
    }
    struct reader args = reader_make(command->args);
    uint32_t n_args = skip_reply(&args, command->kind, command->n_args), n_watched = 0;
    return read_watch_count(&args, n_args, &n_watched) && n_args == 1 + 2 * n_watched;
}

unsigned command_level(struct slice bytes) {
    struct command_rule sum = {0};
    add_rules(bytes, &sum);
    return sum.level;
}

struct slice command_project(struct slice bytes) {
    struct reader reader = reader_make(bytes);
    unsigned kind, mode;
    struct command command = read_header(&reader, &kind, &mode);
    if (reader.failed) {
        return slice_make(NULL, 0);
    }
    return project_owner(command.project);
}

enum {
    ONCE_DONE_AT = 3 * sizeof(uint32_t) + COMMAND_SESSION_SIZE + sizeof(uint64_t),
    ONCE_PREDECESSORS_AT = ONCE_DONE_AT + sizeof(uint64_t)
};

struct slice command_once_predecessors(const struct command *once) {
    if (once->args.size < ONCE_PREDECESSORS_AT) {
        return (struct slice){0};
    }
    size_t size = bytes_get_u32(once->args.data + ONCE_DONE_AT - sizeof(uint32_t));
    return size > sizeof(uint64_t) && size <= once->args.size - ONCE_DONE_AT
               ? slice_make(once->args.data + ONCE_PREDECESSORS_AT, size - sizeof(uint64_t))
               : (struct slice){0};
}

struct slice command_unwrap_once(const struct command *once) {
    size_t size = ONCE_PREDECESSORS_AT + command_once_predecessors(once).size + sizeof(uint32_t);
    return slice_make(once->args.data + size, once->args.size - size);
}

bool command_may_be_ordered_read(enum command_kind kind) {
    return command_may_nest(COMMAND_READ_TRANSACTION, kind) &&
           !command_has_trait(kind, TRAIT_WALKS | TRAIT_SEEKS);
}

bool command_may_join_script(enum command_kind kind) {
    return !command_has_trait(kind, TRAIT_PROJECTLESS | TRAIT_ADMINISTERS | TRAIT_CLEARS |
                                        TRAIT_SEEKS | TRAIT_NO_SCRIPT);
}

bool command_may_nest(enum command_kind outer, enum command_kind kind) {
    bool is_plain = command_rule_of(kind) != NULL && !command_has_trait(kind, TRAIT_STANDALONE);
    switch (outer) {
    case COMMAND_ATOMIC:
        return command_has_trait(kind, TRAIT_IN_ATOMIC);
    case COMMAND_SCRIPT:
        return command_has_trait(kind, TRAIT_IN_SCRIPT);
    case COMMAND_SCRIPT_REPLAY:
        return is_plain && command_is_write(kind) && command_may_join_script(kind);
    case COMMAND_ONCE:
        return command_has_trait(kind, TRAIT_IN_ONCE) || (is_plain && command_is_write(kind));
    case COMMAND_TRANSACTION:
        return command_has_trait(kind, TRAIT_RUNS_SCRIPT) ||
               (is_plain && !command_has_trait(kind, TRAIT_WALKS | TRAIT_RETURNS_VERSIONS));
    default:
        return outer == COMMAND_READ_TRANSACTION && is_plain && !command_is_write(kind);
    }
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

void command_copy(struct buffer *out, const struct command *command) {
    command_encode(out, command, NULL, 0);
    bytes_put_u32(out->data + out->size - sizeof(uint32_t), command->n_args);
    buffer_append_slice(out, command->args);
}

void command_put_nested(struct buffer *out, const struct command *command) {
    size_t size_at = out->size;
    buffer_put_u32(out, 0);
    command_copy(out, command);
    bytes_put_u32(out->data + size_at, (uint32_t)(out->size - size_at - sizeof(uint32_t)));
}

static bool has_flags(const struct command *command, unsigned flags) {
    return (command->flags & flags) == flags;
}

/* Whether flags of the command's kind contradict each other. */
static bool flags_exclude_each_other(const struct command *command) {
    const unsigned existence = COMMAND_FLAG_NX | COMMAND_FLAG_XX;
    bool conditional = (command->flags & COMMAND_CONDITIONS) != 0;
    if (has_flags(command, existence) || has_flags(command, COMMAND_CONDITIONS)) {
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
    default:
        return !conditional && command_has_trait(command->kind, TRAIT_CONDITIONAL);
    }
}

static enum error_code check_expiry(const struct command *command, const struct command_rule *rule,
                                    struct error *error) {
    bool persists = command->kind == COMMAND_GETEX && (command->flags & COMMAND_FLAG_PERSIST);
    bool keeps = command_keeps_expiry(command);
    bool tokenless =
        command->kind == COMMAND_PROJECT_CREATE && !(command->flags & COMMAND_FLAG_TOKEN);
    if (command->expiry_mode == COMMAND_EXPIRY_NONE) {
        if ((rule->traits & TRAIT_NEEDS_EXPIRY) && !persists) {
            return error_set(error, ERROR_INVALID, "malformed command: type %u requires an expiry",
                             (unsigned)command->kind);
        }
        return command->expiry_ms == 0
                   ? ERROR_NONE
                   : error_set(error, ERROR_INVALID,
                               "malformed command: it has an expiry time but no expiry mode");
    }
    if (!(rule->traits & TRAIT_EXPIRES) || tokenless) {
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

static bool may_use_hidden(struct slice name, const struct command_rule *rule) {
    bool purges = rule->kind == COMMAND_PURGE || rule->kind == COMMAND_FREE_PAGES;
    if (project_database(name) >= (purges ? DATABASE_NUMBERS : DATABASE_STAGED)) {
        return false;
    }
    switch (project_kinds[project_kind_of(name)].operations) {
    case ACCEPTS_ALL:
        return true;
    case ACCEPTS_DATA:
        return project_database(name) > 0 && (rule->traits & TRAIT_ADMINISTERS) == 0;
    case ACCEPTS_STRINGS:
        return !(rule->is_write && rule->level > 0);
    case ACCEPTS_FREE_PAGES:
        return rule->kind == COMMAND_FREE_PAGES;
    case ACCEPTS_SLOT_COMMANDS:
        return rule->kind == COMMAND_PURGE || rule->kind == COMMAND_TOKEN_OWNER;
    default:
        return false;
    }
}

static enum error_code check_project(const struct command *command, const struct command_rule *rule,
                                     struct error *error) {
    if (command->project.size == 0 && (rule->traits & TRAIT_PROJECTLESS)) {
        return ERROR_NONE;
    }
    struct slice name = command->project;
    if (project_is_hidden(name) && may_use_hidden(name, rule)) {
        return project_name_has_trait(name, KIND_OWNED)
                   ? project_name_check(project_owner(name), error)
                   : ERROR_NONE;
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
    case 'd':
    case 'r':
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

/* Returns the type letters of the arguments that the command's flags add. */
static const char *added_letters(const struct command *command) {
    if ((command->flags & COMMAND_CONDITIONS) != 0) {
        return (command->flags & COMMAND_FLAG_IFEQ) ? "v" : "n";
    }
    return command->kind == COMMAND_PROJECT_CREATE && command->flags != 0 ? TOKEN_ARGS : "";
}

static bool count_fits(uint32_t n_args, const struct command_rule *rule, const char *added) {
    if (rule->repeats == 0) {
        return n_args == rule->n_letters + (*added != '\0' ? strlen(added) : 0);
    }
    return n_args >= rule->n_letters && (n_args - rule->n_letters) % rule->repeats == 0 &&
           n_args <= LIMIT_LONG_COMMAND_ARGS;
}

uint64_t command_argument_cost(enum command_kind kind, uint32_t n_args) {
    return 1 + (uint64_t)n_args +
           (command_has_trait(kind, TRAIT_WALKS) ? LIMIT_TRANSACTION_SCAN_COST : 0);
}

/* Checks the flags and argument count of a command whose kind is allowed as a part of ATOMIC. */
static bool is_part(const struct command *command) {
    unsigned flags = command->kind == COMMAND_CHECK ? COMMAND_CONDITIONS
                     : command->kind == COMMAND_SET ? COMMAND_FLAG_KEEPTTL
                                                    : 0;
    return (command->flags & ~flags) == 0 &&
           (command->kind != COMMAND_DELETE || command->n_args == 1);
}

enum error_code command_decode_nested(const struct command *outer, struct slice bytes,
                                      struct command *nested, struct error *error) {
    /* Checking the kind before decoding bounds the nesting depth. */
    unsigned kind = bytes.size > 0 ? bytes.data[0] : 0;
    if (!may_hold(outer, (enum command_kind)kind)) {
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

static enum error_code check_transaction(struct command *command, struct error *error) {
    struct reader args = reader_make(command->args);
    uint32_t n_args = skip_reply(&args, command->kind, command->n_args);
    uint32_t n_watched;
    if (!read_watch_count(&args, n_args, &n_watched)) {
        return error_set(error, ERROR_INVALID,
                         "malformed transaction of %u arguments: cannot decode its watched keys",
                         command->n_args);
    }
    uint32_t n_nested = n_args - 1 - 2 * n_watched;
    bool may_be_empty = command_is_script_effects(command->kind);
    /* A read-only transaction may consist only of watched keys. */
    if (n_nested == 0 && !may_be_empty &&
        (n_watched == 0 || command->kind == COMMAND_TRANSACTION)) {
        return error_set(error, ERROR_INVALID, "the transaction has no commands");
    }
    enum error_code code = check_watches(&args, n_watched, error);
    uint64_t words = 2 * (uint64_t)n_watched;
    unsigned limit = LIMIT_LONG_COMMAND_ARGS;
    for (uint32_t i = 0; i < n_nested && code == ERROR_NONE; i++) {
        struct command decoded = {0};
        code = command_decode_nested(command, reader_bytes(&args), &decoded, error);
        words += command_argument_cost(decoded.kind, decoded.n_args);
        limit = command_has_trait(decoded.kind, TRAIT_WALKS) ? LIMIT_RESP_ARGS : limit;
        command->is_long |= decoded.is_long;
    }
    if (code != ERROR_NONE) {
        return code;
    }
    if (!reader_done(&args)) {
        return error_set(error, ERROR_INVALID,
                         "malformed transaction: its size does not match its arguments");
    }
    if (command->kind == COMMAND_SCRIPT_REPLAY) {
        return ERROR_NONE;
    }
    command->is_long = words > LIMIT_RESP_ARGS;
    if (words > limit) {
        return error_set(
            error, ERROR_TOOBIG,
            "transaction of %llu commands, arguments and watched keys exceeds the limit of %u",
            (unsigned long long)words, limit);
    }
    return ERROR_NONE;
}

static enum error_code check_nested(struct command *outer, struct slice bytes,
                                    struct error *error) {
    struct command nested = {0};
    enum error_code code = command_decode_nested(outer, bytes, &nested, error);
    outer->is_long |= nested.is_long;
    return code;
}

/* Whether the third argument of ONCE is a valid list of numbers, instead of a single one. */
static bool has_predecessors(struct slice arg) {
    return arg.size > sizeof(uint64_t) && arg.size % sizeof(uint64_t) == 0 &&
           arg.size <= (1 + LIMIT_ONCE_PREDECESSORS) * sizeof(uint64_t);
}

static enum error_code check_args(struct command *command, const struct command_rule *rule,
                                  struct error *error) {
    if (rule->traits & TRAIT_WATCHES) {
        return check_transaction(command, error);
    }
    const char *added = added_letters(command);
    if (!count_fits(command->n_args, rule, added)) {
        return error_set(error, ERROR_INVALID,
                         "malformed command: type %u does not accept %u arguments",
                         (unsigned)command->kind, command->n_args);
    }
    command->is_long = command->n_args > LIMIT_RESP_ARGS;
    struct reader args = reader_make(command->args);
    for (uint32_t i = 0; i < command->n_args; i++) {
        struct slice arg = reader_bytes(&args);
        if (args.failed) {
            break;
        }
        char letter = command_arg_letter(rule, i);
        if (letter == '\0') {
            letter = *added++;
        }
        if (command->kind == COMMAND_ONCE && i == 2 && has_predecessors(arg)) {
            continue;
        }
        enum error_code code =
            letter == 'c' ? check_nested(command, arg, error) : check_arg(letter, arg, error);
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

__attribute__((flatten)) struct command command_view(struct slice bytes) {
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

__attribute__((noinline)) static enum error_code
decode_any(struct slice bytes, struct command *command, struct error *error) {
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

/* Recognizes the most common valid commands, which have only short keys and values, and no options.
 */
static bool decode_plain(struct slice bytes, struct command *command) {
    const unsigned needs_checks = TRAIT_NEEDS_EXPIRY | TRAIT_CONDITIONAL | TRAIT_WATCHES;
    struct reader reader = reader_make(bytes);
    unsigned kind, mode;
    *command = read_header(&reader, &kind, &mode);
    const struct command_rule *rule = reader.failed ? NULL : command_rule_of(kind);
    if (rule == NULL || bytes.size > LIMIT_KEY_SIZE || command->flags != 0 ||
        mode != COMMAND_EXPIRY_NONE || command->expiry_ms != 0 ||
        (rule->traits & needs_checks) != 0 || command->n_args != rule->n_letters) {
        return false;
    }
    command->kind = rule->kind;
    for (unsigned i = 0; i < rule->n_letters; i++) {
        if ((rule->args[i] != 'k' && rule->args[i] != 'v') || reader_bytes(&reader).size == 0) {
            return false;
        }
    }
    return reader_done(&reader);
}

__attribute__((flatten)) enum error_code command_decode(struct slice bytes, struct command *command,
                                                        struct error *error) {
    return decode_plain(bytes, command) && !project_is_hidden(command->project) &&
                   project_name_check(command->project, NULL) == ERROR_NONE
               ? ERROR_NONE
               : decode_any(bytes, command, error);
}

struct slice command_next_arg(struct reader *args) {
    return reader_bytes(args);
}

void command_batch_begin(struct buffer *out, uint64_t time_ms, uint64_t default_quota) {
    ASSERT(out->size == 0);
    ASSERT(time_ms <= INT64_MAX);
    buffer_put_u8(out, BATCH_VERSION);
    buffer_put_u64(out, time_ms);
    buffer_put_u64(out, default_quota & BATCH_QUOTA_MASK);
    buffer_put_u16(out, 0);
}

void command_batch_add(struct buffer *out, struct gateway_request_id request_id,
                       struct slice command) {
    ASSERT(out->size >= COMMAND_BATCH_HEADER_SIZE);
    ASSERT(command.size <= UINT32_MAX - REQUEST_ID_SIZE);
    uint16_t count = bytes_get_u16(out->data + BATCH_COUNT_AT);
    ASSERT(count < UINT16_MAX);
    buffer_reserve(out, COMMAND_FRAME_SIZE + command.size);
    buffer_put_u32(out, (uint32_t)(REQUEST_ID_SIZE + command.size));
    buffer_put_u32(out, request_id.node);
    buffer_put_u64(out, request_id.boot);
    buffer_put_u64(out, request_id.sequence);
    buffer_append_slice(out, command);
    bytes_put_u16(out->data + BATCH_COUNT_AT, (uint16_t)(count + 1));
}

struct payload *command_batch_of_one(uint64_t default_quota, struct gateway_request_id request_id,
                                     struct slice command, struct payload *holder) {
    enum { HEADERS_SIZE = COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE };
    static_assert(HEADERS_SIZE <= (int)PAYLOAD_HEADROOM, "a large command has room for its head");
    struct payload *batch;
    if (payload_is_same_memory(holder, command) && payload_extend_front(holder, HEADERS_SIZE)) {
        batch = payload_ref(holder);
    } else {
        batch = payload_new(HEADERS_SIZE + command.size);
        memcpy(batch->data + HEADERS_SIZE, command.data, command.size);
    }
    struct buffer head = {0};
    command_batch_begin(&head, 0, default_quota);
    command_batch_add(&head, request_id, (struct slice){0});
    ASSERT(head.size == HEADERS_SIZE);
    bytes_put_u32(head.data + COMMAND_BATCH_HEADER_SIZE,
                  (uint32_t)(REQUEST_ID_SIZE + command.size));
    memcpy(batch->data, head.data, HEADERS_SIZE);
    buffer_free(&head);
    return batch;
}

void command_batch_set_time(struct payload *batch, uint64_t time_ms) {
    ASSERT(batch->size >= COMMAND_BATCH_HEADER_SIZE && time_ms <= INT64_MAX);
    bytes_put_u64(batch->data + BATCH_TIME_AT, time_ms);
}

void command_batch_set_budget(uint8_t *batch, uint64_t bytes) {
    uint64_t units = (bytes + COMMAND_BUDGET_UNIT - 1) / COMMAND_BUDGET_UNIT;
    batch[BATCH_BUDGET_AT] = units < UINT8_MAX ? (uint8_t)units : UINT8_MAX;
}

void command_batch_set_share(uint8_t *batch, unsigned share_shift) {
    batch[0] = (uint8_t)((batch[0] & BATCH_VERSION_MASK) | share_shift << BATCH_SHARE_SHIFT);
}

/* The steps from 1 on are 4, 5, 6, 8, 10, 12, 16 and so on times 128 KiB, up to 512 MiB. Above
 * that, LIMIT_ONCE_SHARD_BYTES is the lower limit. */
static uint64_t once_bytes_of_step(unsigned step) {
    return step == 0 ? 0 : (4 + (step - 1) % 3) * (MIB / 8) << (step - 1) / 3;
}

void command_batch_set_once_bytes(uint8_t *batch, uint64_t bytes) {
    unsigned step = 1;
    for (unsigned stride = 16; stride > 0; stride /= 2) {
        bool fits =
            step + stride <= BATCH_ONCE_STEP_MAX && once_bytes_of_step(step + stride) <= bytes;
        step += fits ? stride : 0;
    }
    unsigned quota_bits = batch[BATCH_ONCE_AT] & ((1U << BATCH_ONCE_SHIFT) - 1);
    batch[BATCH_ONCE_AT] = (uint8_t)(quota_bits | step << BATCH_ONCE_SHIFT);
}

struct payload *command_batch_with_wall(struct slice batch, uint64_t wall_ms) {
    ASSERT(batch.size >= COMMAND_BATCH_HEADER_SIZE &&
           (batch.data[0] & BATCH_VERSION_MASK) == BATCH_VERSION);
    struct payload *copy = payload_new(batch.size + BATCH_WALL_SIZE);
    memcpy(copy->data, batch.data, batch.size);
    copy->data[0] = (uint8_t)((batch.data[0] & ~BATCH_VERSION_MASK) | BATCH_VERSION_WALL);
    bytes_put_u64(copy->data + batch.size, wall_ms);
    return copy;
}

size_t command_batch_size_without_wall(struct slice batch) {
    bool has_wall =
        batch.size >= BATCH_WALL_SIZE && (batch.data[0] & BATCH_VERSION_MASK) == BATCH_VERSION_WALL;
    return has_wall ? batch.size - BATCH_WALL_SIZE : batch.size;
}

/* Validates the framing, so that decoding the commands cannot overrun the batch or leave bytes
 * unread. */
static enum error_code check_frames(struct reader frames, unsigned count, struct error *error) {
    for (unsigned i = 0; i < count; i++) {
        struct slice frame = reader_bytes(&frames);
        if (frames.failed || frame.size < REQUEST_ID_SIZE) {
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
    unsigned version = reader_u8(&reader) & BATCH_VERSION_MASK;
    uint64_t time_ms = reader_u64(&reader);
    uint64_t default_quota = reader_u64(&reader) & BATCH_QUOTA_MASK;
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
        *batch = (struct command_batch){
            time_ms,
            default_quota,
            count,
            bytes.data[0] >> BATCH_SHARE_SHIFT,
            reader,
            (int64_t)(wall_ms - time_ms),
            (uint64_t)bytes.data[BATCH_BUDGET_AT] * COMMAND_BUDGET_UNIT,
            once_bytes_of_step(bytes.data[BATCH_ONCE_AT] >> BATCH_ONCE_SHIFT)};
    }
    return code;
}

enum error_code command_batch_next(struct command_batch *batch,
                                   struct gateway_request_id *request_id, struct command *command,
                                   struct error *error) {
    struct reader frame = reader_make(reader_bytes(&batch->rest));
    request_id->node = reader_u32(&frame);
    request_id->boot = reader_u64(&frame);
    request_id->sequence = reader_u64(&frame);
    if (batch->rest.failed || frame.failed) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot decode a log entry: attempt to read past the last command");
    }
    struct error reason;
    if (command_decode(frame.rest, command, &reason) != ERROR_NONE) {
        return error_set(error, ERROR_CORRUPT, "cannot decode a log entry: %s", reason.message);
    }
    /* Only entries of level 6 have a budget. Older releases halt here, so this one must too. */
    if (command->is_long && batch->budget_bytes == 0) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot decode a log entry: more than %d words need feature level 6",
                         LIMIT_RESP_ARGS);
    }
    return ERROR_NONE;
}

struct slice command_batch_next_bytes(struct command_batch *batch) {
    struct slice frame = reader_bytes(&batch->rest);
    size_t request_id = COMMAND_FRAME_SIZE - sizeof(uint32_t);
    if (frame.size < request_id) {
        return (struct slice){0};
    }
    return slice_make(frame.data + request_id, frame.size - request_id);
}
