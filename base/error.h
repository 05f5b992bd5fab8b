/* The project's error codes, and errors with messages.
 *
 * A function that can fail returns an `enum error_code`, where 0 is success. If a message is
 * useful, it also fills a `struct error`, to which its callers add context. */
#pragma once

#include <stddef.h>

/* X(symbol, number, RESP prefix, description). Nodes exchange the numbers, so they must not
 * change. */
#define ERROR_LIST(X)                                                                              \
    X(ERROR_NONE, 0, "OK", "success")                                                              \
    X(ERROR_GENERIC, 1, "ERR", "request refused")                                                  \
    X(ERROR_NOMEM, 2, "BUSY", "out of memory")                                                     \
    X(ERROR_IO, 3, "ERR", "input/output error")                                                    \
    X(ERROR_CORRUPT, 4, "ERR", "corrupt data")                                                     \
    X(ERROR_NOSPACE, 5, "NOSPACE", "no space left on disk")                                        \
    X(ERROR_INVALID, 6, "ERR", "invalid argument")                                                 \
    X(ERROR_TOOBIG, 7, "TOOBIG", "size limit exceeded")                                            \
    X(ERROR_BUSY, 8, "BUSY", "the server is overloaded; try again later")                          \
    X(ERROR_NOLEADER, 9, "NOLEADER", "no leader is known; the request was not executed")           \
    X(ERROR_UNCERTAIN, 10, "UNCERTAIN", "the request may or may not have been executed")           \
    X(ERROR_QUOTA, 11, "QUOTA", "project quota exceeded")                                          \
    X(ERROR_STALE, 12, "STALE", "replica is too far behind")                                       \
    X(ERROR_NOAUTH, 13, "NOAUTH", "authentication required")                                       \
    X(ERROR_NOPERM, 14, "NOPERM", "not permitted")                                                 \
    X(ERROR_MISMATCH, 15, "ERR", "belongs to another cluster or node")                             \
    X(ERROR_LOCKED, 16, "ERR", "in use by another process")                                        \
    X(ERROR_VERSION, 17, "ERR", "unsupported format version")                                      \
    X(ERROR_SYNTAX, 18, "ERR", "syntax error")                                                     \
    X(ERROR_NOSESSION, 19, "NOSESSION", "the ONCE session does not exist")                         \
    X(ERROR_FORGOTTEN, 20, "FORGOTTEN", "the result of this ONCE write has been discarded")        \
    X(ERROR_WRONGPASS, 24, "WRONGPASS", "invalid project-token pair or credential")                \
    X(ERROR_NOPROJECT, 25, "NOPROJECT", "there is no such project")                                \
    X(ERROR_MISSING, 26, "ERR", "file not found")                                                  \
    X(ERROR_ELSEWHERE, 27, "ERR", "the project has moved to another shard")                        \
    X(ERROR_WRONGTYPE, 28, "WRONGTYPE", "the key holds another type of value")                     \
    X(ERROR_NOGROUP, 29, "NOGROUP", "there is no such consumer group")                             \
    X(ERROR_BUSYGROUP, 30, "BUSYGROUP", "the consumer group already exists")                       \
    X(ERROR_INVALIDOBJ, 31, "INVALIDOBJ", "the HyperLogLog is corrupt")

enum error_code {
#define ERROR_ENUM(symbol, number, prefix, description) symbol = number,
    ERROR_LIST(ERROR_ENUM)
#undef ERROR_ENUM
};

enum { ERROR_MESSAGE_SIZE = 512 };

/* The message is always NUL-terminated, and is truncated if it is too long. */
struct error {
    enum error_code code;
    char message[ERROR_MESSAGE_SIZE];
};

/* Returns a description of the code. Never returns NULL. */
const char *error_describe(enum error_code code);

/* Returns the code's RESP error prefix, such as "NOSPACE". */
const char *error_prefix(enum error_code code);

/* Returns true if `code` is in ERROR_LIST. Use it to validate untrusted numbers. */
int error_is_known(int code);

/* Sets code and message, and returns the code so that callers can `return error_set(...)`.
 * `error` may be NULL. */
enum error_code error_set(struct error *error, enum error_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Like error_set(), but appends ": " and the description of `errnum`. The code is ERROR_NOSPACE for
 * ENOSPC and EDQUOT, ERROR_NOMEM for ENOMEM, and ERROR_IO otherwise. */
enum error_code error_set_errno(struct error *error, int errnum, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Prepends the formatted text and ": " to the message. Returns the unchanged code. */
enum error_code error_wrap(struct error *error, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
