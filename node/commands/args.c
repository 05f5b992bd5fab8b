#include "node/commands/args.h"

#include "base/limits.h"
#include "base/number.h"
#include "node/commands/empty_key.h"

bool args_wrong_count(struct call *call) {
    return REJECT(call, "wrong number of arguments for '%s' command", call->verb->name);
}

int args_keyword(struct slice word, const char *const *keywords) {
    for (int i = 0; keywords[i] != NULL; i++) {
        if (slice_equal_nocase(word, keywords[i])) {
            return i;
        }
    }
    return -1;
}

static bool store_value(struct call *call, const struct arg_option *option, struct slice value) {
    if (option->text != NULL) {
        *option->text = value;
        return true;
    }
    return option->parse != NULL ? option->parse(call, value, option->integer)
                                 : args_integer(call, value, 0, option->integer);
}

bool args_take_options(struct call *call, unsigned *at, unsigned *flags,
                       const struct arg_option *options) {
    for (; *at < call->argc; ++*at) {
        const struct arg_option *option = options;
        while (option->name != NULL && !slice_equal_nocase(call->argv[*at], option->name)) {
            option++;
        }
        bool has_value = option->text != NULL || option->integer != NULL;
        if (option->name == NULL || (*flags & option->excludes) != 0 ||
            (has_value && *at + 1 == call->argc)) {
            break;
        }
        *flags |= option->flag;
        if (has_value && !store_value(call, option, call->argv[++*at])) {
            return false;
        }
    }
    return true;
}

bool args_options(struct call *call, unsigned first, unsigned *flags,
                  const struct arg_option *options) {
    unsigned ignored = 0;
    return args_take_options(call, &first, flags != NULL ? flags : &ignored, options) &&
           args_require(call, first >= call->argc);
}

bool args_single_option(struct call *call, unsigned at, const char *name, struct slice *value) {
    return args_options(call, at, NULL, OPTIONS({name, .flag = 1, .excludes = 1, .text = value}));
}

bool args_expiry(struct call *call, unsigned flags, struct slice time, int64_t min,
                 struct command *command) {
    bool is_relative = (flags & (OPTION_EX | OPTION_PX)) != 0;
    int64_t unit_ms = (flags & (OPTION_EX | OPTION_EXAT)) != 0 ? 1000 : 1;
    int64_t number;
    if ((flags & OPTION_EXPIRY) == 0) {
        return true;
    }
    if (!args_integer(call, time, INT64_MIN, &number)) {
        return false;
    }
    bool is_late = number > (is_relative ? EXPIRY_AFTER_MAX_MS : EXPIRY_AT_MAX_MS) / unit_ms;
    /* Redis refuses only a time that overflows, together with its clock if it is relative. */
    int64_t clock_ms = is_relative ? EXPIRY_AT_MAX_MS - EXPIRY_AFTER_MAX_MS : 0;
    bool is_limit = is_late && number <= (INT64_MAX - clock_ms) / unit_ms;
    if (is_late || number < min || number < INT64_MIN / unit_ms) {
        return REJECT_AS(call, is_limit ? ERROR_KIND_LEVEL_7_LIMIT : ERROR_KIND_ORDINARY,
                         "invalid expire time in '%s' command", call->verb->name);
    }
    command->expiry_mode = is_relative ? COMMAND_EXPIRY_AFTER : COMMAND_EXPIRY_AT;
    command->expiry_ms = number > 0 ? (uint64_t)(number * unit_ms) : 0;
    return true;
}

bool args_key(struct call *call, struct slice key) {
    if (key.size >= 1 && key.size <= LIMIT_KEY_SIZE) {
        return key.size != EMPTY_KEY_SUBSTITUTE_SIZE || !empty_key_is_reserved(key) ||
               REJECT(call, "this key name is reserved");
    }
    call_error(call, ERROR_TOOBIG, "key of %zu bytes is outside the limits of 1 to %d bytes",
               key.size, LIMIT_KEY_SIZE);
    return false;
}

bool args_keys(struct call *call, unsigned first, unsigned end) {
    ASSERT(first < end && end <= call->argc);
    for (unsigned i = first; i < end; i++) {
        if (!args_key(call, call->argv[i])) {
            return false;
        }
    }
    return true;
}

static bool check_value(struct call *call, struct slice value) {
    if (value.size <= call_max_value(call)) {
        return true;
    }
    call_error(call, ERROR_TOOBIG, "value of %zu bytes exceeds the limit of %llu bytes (max_value)",
               value.size, (unsigned long long)call_max_value(call));
    return false;
}

bool args_pattern(struct call *call, struct slice pattern) {
    if (pattern.size <= LIMIT_PATTERN_SIZE) {
        return true;
    }
    call_error(call, ERROR_TOOBIG, "pattern of %zu bytes exceeds the limit of %d bytes",
               pattern.size, LIMIT_PATTERN_SIZE);
    return false;
}

bool args_integer(struct call *call, struct slice text, int64_t min, int64_t *number) {
    return (number_parse_integer(text, number) && *number >= min) ||
           REJECT(call, "value is not an integer or out of range");
}

bool args_at_least(struct call *call, struct slice text, int64_t min, int64_t *number,
                   const char *message) {
    return (number_parse_integer(text, number) && *number >= min) || REJECT(call, "%s", message);
}

bool args_negatable(struct call *call, struct slice text, int64_t *number) {
    return args_integer(call, text, INT64_MIN, number) &&
           (*number != INT64_MIN || REJECT(call, "value is out of range"));
}

struct slice *args_prepend(struct slice first, const struct slice *rest, unsigned n) {
    struct slice *words = mem_alloc((1 + (size_t)n) * sizeof *words);
    words[0] = first;
    memcpy(words + 1, rest, n * sizeof *words);
    return words;
}

bool args_scan_count(struct call *call, struct slice text, int64_t *count) {
    return args_integer(call, text, INT64_MIN, count) && args_require(call, *count >= 1);
}

/* Checks a word against its type letter, and replaces an integer with its encoding. */
static bool convert(struct call *call, char letter, struct slice *arg, uint8_t *encoded) {
    long double real;
    double score;
    int64_t integer;
    switch (letter) {
    case 'k':
        return args_key(call, *arg);
    case 'v':
        return check_value(call, *arg);
    case 'p':
        return args_pattern(call, *arg);
    case 'f':
        return number_parse_float(*arg, &real) || REJECT(call, "value is not a valid float");
    case 'd':
        if (!number_parse_double(*arg, &score)) {
            return REJECT(call, "value is not a valid float");
        }
        *arg = slice_encode_u64(encoded, double_to_bits(score));
        return true;
    default:
        ASSERT(letter == 'i' || letter == 'o' || letter == 'n');
        if (!args_integer(call, *arg, letter == 'n' ? 0 : INT64_MIN, &integer)) {
            return false;
        }
        *arg = slice_encode_u64(encoded, (uint64_t)integer);
        return letter != 'o' || integer >= 0 || REJECT(call, "offset is out of range");
    }
}

bool args_convert(struct call *call, const struct command *command, const struct slice *words,
                  unsigned n_words, struct slice *args, uint64_t *numbers, unsigned *n_args) {
    const struct command_rule *rule = &command_rules[command->kind];
    unsigned n = 0;
    for (unsigned word = 0; word < n_words || n < rule->n_letters; n++) {
        char letter = command_arg_letter(rule, n);
        if (letter == 'l' || letter == 'r') {
            uint64_t added = letter == 'l' ? call_max_value(call) : call_seed(call);
            args[n] = slice_encode_u64((uint8_t *)&numbers[n], added);
            continue;
        }
        if (letter == '\0') {
            letter = (command->flags & COMMAND_FLAG_IFEQ) != 0 ? 'v' : 'n';
        }
        ASSERT(word < n_words); /* The arity guarantees this. */
        args[n] = words[word++];
        if (!convert(call, letter, &args[n], (uint8_t *)&numbers[n])) {
            return false;
        }
    }
    *n_args = n;
    return rule->repeats < 2 || (n - rule->n_letters) % rule->repeats == 0 ||
           args_wrong_count(call);
}
