/* Parses and checks the arguments of a command. A function that takes a call and returns false has
 * already replied with an error. */
#pragma once

#include "node/sessions/call.h"

/* Clients that use doubles cannot represent times beyond 2^53 ms. The leader adds a relative expiry
 * to the cluster time, so its limit leaves room for any time up to the year 2200. */
#define EXPIRY_AT_MAX_MS ((int64_t)1 << 53)
#define EXPIRY_AFTER_MAX_MS (EXPIRY_AT_MAX_MS - ((int64_t)1 << 43))

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
/* Replies with an ERR error, and evaluates to false. */
#define REJECT(call, ...) (call_error(call, ERROR_GENERIC, __VA_ARGS__), false)
/* Like REJECT(), but with an explicit error_kind, for an error that Redis does not have. */
#define REJECT_AS(call, kind, ...) (call_error_as(call, kind, "ERR", __VA_ARGS__), false)
/* Expands to the arguments of "%.*s" that show the first `limit` bytes of a slice. */
#define EXCERPT(word, limit)                                                                       \
    (int)((word).size < (limit) ? (word).size : (limit)),                                          \
        (word).size > 0 ? (const char *)(word).data : ""

/* Replies with a syntax error unless the condition holds. */
static inline bool args_require(struct call *call, bool condition) {
    if (!condition) {
        call_syntax_error(call);
    }
    return condition;
}
bool args_wrong_count(struct call *call);

/* Returns the position of `word` among the keywords, ignoring case, or -1. */
#define ARGS_KEYWORD(word, ...) args_keyword(word, (const char *const[]){__VA_ARGS__, NULL})
int args_keyword(struct slice word, const char *const *keywords);

/* ---- options ---- */

/* A keyword, which is followed by a value if `text` or `integer` is set. Options may come in any
 * order, and the last of a repeated option takes effect. */
struct arg_option {
    const char *name;
    unsigned flag;     /* is added to the flags if the option is present */
    unsigned excludes; /* the flags of options that must not precede this one */
    struct slice *text;
    int64_t *integer;
    /* Parses each occurrence of `integer`. By default, any non-negative integer is accepted. */
    bool (*parse)(struct call *call, struct slice text, int64_t *integer);
};

#define OPTIONS(...) ((const struct arg_option[]){__VA_ARGS__, {.name = NULL}})

/* Consumes options from argv[*at] on. Stops at the first argument that is not an option, is
 * excluded or lacks its value. */
bool args_take_options(struct call *call, unsigned *at, unsigned *flags,
                       const struct arg_option *options);
/* Parses all arguments from argv[first] on as options. `flags` may be NULL. */
bool args_options(struct call *call, unsigned first, unsigned *flags,
                  const struct arg_option *options);
/* Parses "[name value]" from argv[at] on, for a command with one option that must not repeat.
 * Leaves *value unchanged if the option is absent. */
bool args_single_option(struct call *call, unsigned at, const char *name, struct slice *value);

/* The flags of the expiry options, which lie above enum command_flags. */
enum {
    OPTION_EX = 1 << 8,
    OPTION_PX = 1 << 9,
    OPTION_EXAT = 1 << 10,
    OPTION_PXAT = 1 << 11,
    OPTION_EXPIRY = OPTION_EX | OPTION_PX | OPTION_EXAT | OPTION_PXAT
};

#define EXPIRY_OPTION(name, time, excludes)                                                        \
    { #name, OPTION_##name, OPTION_EXPIRY | (excludes), .text = (time) }
#define EXPIRY_OPTIONS(...)                                                                        \
    EXPIRY_OPTION(EX, __VA_ARGS__), EXPIRY_OPTION(PX, __VA_ARGS__),                                \
        EXPIRY_OPTION(EXAT, __VA_ARGS__), EXPIRY_OPTION(PXAT, __VA_ARGS__)

/* Sets the command's expiry if `flags` has an expiry option. The time must be at least `min`. */
bool args_expiry(struct call *call, unsigned flags, struct slice time, int64_t min,
                 struct command *command);

/* ---- single arguments ---- */

bool args_key(struct call *call, struct slice key);
/* Checks the keys from argv[first] up to, but not including, argv[end]. */
bool args_keys(struct call *call, unsigned first, unsigned end);
bool args_pattern(struct call *call, struct slice pattern);
bool args_integer(struct call *call, struct slice text, int64_t min, int64_t *number);
/* Like args_integer(), with a different error message. */
bool args_at_least(struct call *call, struct slice text, int64_t min, int64_t *number,
                   const char *message);
/* Accepts any integer except INT64_MIN. */
bool args_negatable(struct call *call, struct slice text, int64_t *number);
/* Parses the COUNT of SCAN and its relatives. */
bool args_scan_count(struct call *call, struct slice text, int64_t *count);

/* Returns a seed for a random choice. It only has to differ between calls. */
static inline uint64_t call_seed(const struct call *call) {
    return (call->session->active_ms << 32) ^ call->session->host->stats.commands;
}

static inline uint64_t call_max_value(const struct call *call) {
    return call->session->host->limits.max_value;
}

/* Returns the operation of the command's table row, with further flags. */
static inline struct command call_operation(const struct call *call, unsigned flags) {
    return (struct command){.kind = call->verb->operation,
                            .flags = (uint8_t)(call->verb->operation_flags | flags)};
}

/* Returns an array of `first` and the `n` other words, which the caller frees with mem_free(). */
struct slice *args_prepend(struct slice first, const struct slice *rest, unsigned n);

/* Converts a client's words to the arguments that the table lists for the operation. `args` and
 * `numbers`, which holds the encoded integers, need one element more than there are words. */
bool args_convert(struct call *call, const struct command *command, const struct slice *words,
                  unsigned n_words, struct slice *args, uint64_t *numbers, unsigned *n_args);
